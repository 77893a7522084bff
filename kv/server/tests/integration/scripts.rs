//! Tests `tinykv-ctl` as shell scripts use it: it stores what was typed, and reports every failure.

use std::path::Path;

use crate::support::assert_contains;
use crate::support::site::Site;

fn start() -> Site {
    let site = Site::start(1, "");
    site.ctl("put first 1");
    site
}

#[test]
fn the_first_error_of_a_script_rolls_back_and_fails() {
    let mut site = start();
    for (script, error) in [
        ("begin\nput a 1\nput b Ada Lovelace\ncommit\n", "line 3: "),
        ("begin\nput a 1\nput b \"Ada\ncommit\n", "closing quote"),
        ("begin\nput a 1\nput \"b\"c\ncommit\n", "closing quote"),
        ("begin\nput a 1\nput b \\q\ncommit\n", "not a valid escape"),
        ("begin\nput a 1\nscan z a\ncommit\n", "must be before the end key"),
        ("begin\nput a 1\nbegin\ncommit\n", "already open"),
        ("begin\nput a 1\nput '' 1\ncommit\n", "line 4: "),
        ("put a 1\nbegin\nput b 1\ncommit\n", "no transaction is open"),
        ("begin\nput a 1\n", "without `commit`"),
        ("begin\nput a 1\nquit\n", "without `commit`"),
    ] {
        assert_contains(&site.run_with_input("tinykv-ctl txn", script).expect_err(script), &[error]);
    }
    let remaining = site.run_with_input("tinykv-ctl txn", "begin\nscan\nrollback\n").unwrap();
    assert!(!remaining.contains('\t'), "{remaining}");

    let conflict = r"{
        echo begin; until grep -qs started log; do sleep 0.05; done
        printf 'begin\nput a 2\ncommit\n' | tinykv-ctl txn >/dev/null
        printf 'put a 1\ncommit\n'
    } | tinykv-ctl txn >log";
    assert_contains(&site.run(conflict).unwrap_err(), &["line 3: conflict"]);

    let closed_output = r"set -o pipefail
        { until [ -e closed ]; do sleep 0.05; done; printf 'begin\nput a 3\ncommit\n'; } |
        tinykv-ctl txn | { exec <&-; touch closed; }";
    assert_contains(&site.run(closed_output).unwrap_err(), &["Broken pipe"]);
}

#[test]
fn a_script_that_loses_no_write_succeeds() {
    let mut site = start();
    let script =
        "# It's a comment.\nbegin # So's this.\nput #a #fff # A colour.\ncommit\n  #\nbegin\nget #a\n";
    assert_contains(&site.run_with_input("tinykv-ctl txn", script).unwrap(), &["> #fff\n"]);
    site.ctl("status");
    let other_commands = [r"txn <<<$'begin\nget a'", "--completions bash", "get absent 2>&1 || [ $? = 1 ]"];
    for command in
        ["status", "--json status", "scan", "compact", "locks resolve"].iter().chain(&other_commands)
    {
        let closed_output = format!(
            "set -o pipefail; rm -f closed
            {{ until [ -e closed ]; do sleep 0.05; done; tinykv-ctl {command}; }} | {{ exec <&-; touch closed; }}"
        );
        site.run(&closed_output).expect(command);
    }
    site.run("set -o pipefail; for n in $(seq 30); do tinykv-ctl status | grep -q healthy; done").unwrap();
}

#[test]
fn the_raw_commands_work_on_a_standalone_store() {
    let mut site = start();
    let server =
        "tinykv-server --config store.toml --standalone --path alone --addr 127.0.0.1:20162 --status-addr ''";
    site.spawn("alone", server);
    for command in ["put a 1", "put b 2", "cas a 3 --expect 1", "delete b"] {
        site.ctl(&format!("--standalone 127.0.0.1:20162 {command}"));
    }
    site.kill("alone");
    site.spawn("alone", server);
    assert_eq!(site.ctl("-u 127.0.0.1:20162 scan"), "a\t3\n");
    assert_contains(&site.run("tinykv-ctl -u 127.0.0.1:20162 txn").unwrap_err(), &["is a standalone store"]);
    assert_contains(
        &site.run("tinykv-ctl -u 127.0.0.1:20161 get a").unwrap_err(),
        &["is a store of a cluster"],
    );
}

#[test]
fn quoted_script_text_is_stored_verbatim() {
    let mut site = start();
    let lines = [r#"put a "Ada \"L\"\x21""#, r"put b 'C:\temp\new'", r#"put c {"it's":1}"#, "put 'd e' ''"];
    let script = format!("\u{feff}begin\r\n{}\r\ncommit", lines.join("\r\n"));
    site.run_with_input("tinykv-ctl txn", &script).unwrap();
    let stored = site.run_with_input("tinykv-ctl txn", "begin\nscan\ncommit\n").unwrap();
    assert_contains(&stored, &["a\tAda \"L\"!\nb\tC:\\\\temp\\\\new\nc\t{\"it's\":1}\nd e\t\n"]);

    site.ctl(r"put --literal 'p\q' 'C:\temp\new'");
    assert_eq!(site.ctl(r"get --raw 'p\\q'"), r"C:\temp\new");
}

#[test]
fn incomplete_output_is_reported() {
    let mut site = start();
    site.ctl("put second 2");
    assert_contains(&site.ctl("scan --limit 1 2>&1 >/dev/null"), &["raise --limit"]);
    assert_eq!(site.ctl("scan --limit 2 2>&1 >/dev/null"), "");
    let puts: String = (0..101).map(|key| format!("put {key} v\n")).collect();
    let warning = site.run_with_input("tinykv-ctl txn >/dev/null", &format!("begin\n{puts}scan\nrollback\n"));
    assert_contains(&warning.unwrap(), &["more than 100 pairs"]);
    if !Path::new("/dev/full").exists() {
        return launcher::skip("this system has no /dev/full");
    }
    assert_contains(&site.run("tinykv-ctl get first --raw >/dev/full").unwrap_err(), &["No space left"]);
}

#[test]
fn region_takes_a_key_without_a_subcommand() {
    let site = Site::start(1, "");
    site.ctl("region split --raw m");
    let id = |arguments: &str| site.ctl(arguments).split_whitespace().nth(1).unwrap().to_owned();
    let [left, right] = ["region show a", "region show x"].map(id);
    assert_ne!(left, right);
    assert_eq!(id("region"), left);
    assert_eq!(id(&format!("region --id {right}")), right);
    assert_eq!(id("region x"), right);
    // A key that is also the name of a subcommand follows `--`.
    assert_eq!(id("region -- show"), right);
}

#[test]
fn endless_input_is_rejected_at_a_limit() {
    let site = start();
    for command in ["put key", "txn"] {
        // Only a reader that stops at the limit leaves something for `wc`.
        let script = format!("head -c 40000000 /dev/zero | {{ tinykv-ctl {command}; [ $(wc -c) = 0 ]; }}");
        assert_contains(&site.run(&script).unwrap_err(), &["larger than 32MiB", "--input-bytes-max"]);
    }
    site.run("printf 12345 | tinykv-ctl put key --input-bytes-max 5").unwrap();
    site.run("printf 123456 | tinykv-ctl put key --input-bytes-max 5").unwrap_err();
    assert_eq!(site.ctl("get key"), "12345\n");
}
