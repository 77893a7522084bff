//! Tests that the commands, flags, metrics, routes and other public names of earlier releases still work.
//! Each release lists them in its fixture `names.txt`, one per line: first the kind, such as `flag`, and then
//! the name.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use crate::site::{Site, until};
use crate::support::{fixture, http, program, read, releases, root};

/// Checks that the public names of one `kind`, such as `flag` or `metric`, that earlier releases offered
/// still exist. Panics with a list of those for which `exists` returns false.
fn expect_all(kind: &str, mut exists: impl FnMut(&str) -> bool) {
    let all: String = releases().map(|release| read(&fixture(release, "names.txt"))).collect();
    let names: BTreeSet<&str> =
        all.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' ')).collect();
    assert!(!names.is_empty(), "no release has a name of the kind `{kind}`");
    let missing: Vec<&str> = names.into_iter().filter(|name| !exists(name)).collect();
    assert!(missing.is_empty(), "released names of the kind `{kind}` no longer work: {missing:#?}");
}

/// Runs `command` with `--help` appended, so that it has no other effect. Returns its standard output and
/// standard error.
fn help(command: &str) -> String {
    let mut words: Vec<&str> = command.split(' ').collect();
    // `lab` hands the commands that it does not list to `lab-staff`, which it would build first.
    if words[0] == "lab" && words.len() > 1 && !help("lab").contains(&format!("\n  {} ", words[1])) {
        words[0] = "lab-staff";
    }
    let output = Command::new(program(words[0])).args(&words[1..]).arg("--help").output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn released_commands_flags_and_environment_variables_still_exist() {
    expect_all("command", |command| {
        // A command with a positional argument takes an unknown subcommand for that, and prints its own help.
        let (command_help, parent) =
            (help(command), command.rsplit_once(' ').map(|(parent, _)| help(parent)));
        !command_help.starts_with("error") && parent != Some(command_help)
    });
    expect_all("flag", |command| !help(command).contains("unexpected argument"));
    expect_all("environment", |name| {
        let (program, variable) = name.split_once(' ').unwrap();
        help(program).contains(&format!("{variable}="))
    });
}

#[test]
fn released_make_targets_and_variables_still_exist() {
    let database = Command::new("make").args(["-pq", "help"]).current_dir(root()).output().unwrap().stdout;
    let database = String::from_utf8_lossy(&database);
    expect_all("make-target", |target| {
        // A target that is only listed under `.PHONY` has neither prerequisites nor a recipe.
        database.split("\n\n").any(|rule| {
            let prerequisites = rule.lines().find_map(|line| line.strip_prefix(target)?.strip_prefix(':'));
            prerequisites.is_some_and(|prerequisites| !prerequisites.is_empty() || rule.contains("\n\t"))
        })
    });
    let list = |start: &str| database.lines().find_map(|line| line.strip_prefix(start)).unwrap().split(' ');
    let exported = Vec::from_iter(list("INPUTS := ").chain(list("PATHS := ")));
    expect_all("make-variable", |name| exported.contains(&name) || database.contains(&format!("$({name})")));
}

#[test]
fn released_rpc_methods_still_exist() {
    let files = std::fs::read_dir(root().join("proto/proto")).unwrap();
    let files = files.flatten().filter(|file| !file.file_name().as_encoded_bytes().starts_with(b"."));
    let files: Vec<String> = files.map(|file| read(&file.path())).collect();
    expect_all("rpc", |name| {
        let [package, service, method] = name.split(['.', '/']).collect::<Vec<_>>()[..] else { return false };
        let files = files.iter().filter(|text| text.contains(&format!("package {package};")));
        let mut services = files.flat_map(|text| text.split("\nservice "));
        services
            .any(|text| text.starts_with(&format!("{service} ")) && text.contains(&format!("rpc {method}(")))
    });
}

/// Returns whether `value` has the fields in `path`, one inside the other. Arrays are searched.
fn has_path(value: &Value, path: &[&str]) -> bool {
    match (value, path) {
        (_, []) => true,
        (Value::Array(items), _) => items.iter().any(|item| has_path(item, path)),
        (_, [field, rest @ ..]) => value.get(field).is_some_and(|inner| has_path(inner, rest)),
    }
}

#[test]
fn released_routes_metrics_and_json_fields_still_exist() {
    let site = Site::start(1, "");
    site.put_letters("1");
    let page =
        |server: &str, path: &str| http(site.address(if server == "store" { 20181 } else { 2379 }), path);
    until("the scheduler has the store's heartbeat", || {
        page("scheduler", "/metrics")
            .and_then(|text| if text.contains("{store=") { Ok(()) } else { Err(text) })
    });
    expect_all("route", |name| name.split_once(' ').is_some_and(|(server, path)| page(server, path).is_ok()));
    for server in ["store", "scheduler"] {
        let metrics = page(server, "/metrics").unwrap();
        expect_all(&format!("metric {server}"), |metric| {
            let (name, labels) = metric.trim_end_matches('}').split_once('{').unwrap_or((metric, ""));
            let mut samples = metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
            samples
                .any(|line| labels.split_terminator(',').all(|label| line.contains(&format!("{label}=\""))))
        });
    }
    expect_all("json", |name| {
        let (command, path) = name.rsplit_once(' ').unwrap();
        has_path(&site.json(command).unwrap().into(), &path.split('.').collect::<Vec<_>>())
    });
}

/// Tests that the JSON schema of grading results still has every field that earlier releases wrote. Checking
/// the schema is enough, because a test in `labs` checks that it describes exactly the fields that results
/// have.
#[test]
fn released_result_fields_are_still_in_the_schema() {
    let schema: Value = serde_json::from_str(&read(&root().join("docs/src/result.schema.json"))).unwrap();
    let test = &schema["properties"]["tests"]["items"];
    let test = test["$ref"].as_str().map_or(test, |name| schema.pointer(&name[1..]).unwrap());
    expect_all("result", |name| match name.strip_prefix("tests.") {
        Some(field) => has_path(test, &["properties", field]),
        None => has_path(&schema, &["properties", name]),
    });
}
