//! Tests the units, errors and warnings of every option of the store and the scheduler, and checks the
//! reference page that lists the options. The tests enumerate the options from the configuration types, so a
//! new option is covered without a change here.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --test integration configuration::` rewrites the tables of the page.

use std::fs;
use std::path::Path;
use std::process::Command;

use clap::{CommandFactory, Parser};
use runtime::units::Unit;
use scheduler::options::{Options, TUNABLES};
use scheduler_server::flags::{CommandLine, DURATIONS, Flags};
use serde_json::Value;
use server::config::Config;

use crate::support::assert_contains;

/// The sections of a store's TOML configuration file. Each entry has the section's name, the name of the
/// struct that it is parsed into, and the source code that defines this struct.
const SECTIONS: [(&str, &str, &str); 3] = [
    ("server", "ServerConfig", include_str!("../../src/config.rs")),
    ("raftstore", "RaftStoreConfig", include_str!("../../../src/config.rs")),
    ("security", "SecurityConfig", include_str!("../../src/config/security.rs")),
];

/// Returns the section, key and default of every numeric option of the store.
fn numeric_options() -> Vec<(String, String, u64)> {
    let defaults = serde_json::to_value(Config::default()).unwrap();
    let mut options = Vec::new();
    for (section, keys) in defaults.as_object().unwrap() {
        for (key, default) in keys.as_object().unwrap() {
            options.extend(default.as_u64().map(|default| (section.clone(), key.clone(), default)));
        }
    }
    assert!(options.len() > 50, "{options:?}");
    options
}

fn parse(section: &str, key: &str, value: &str) -> Result<Config, String> {
    Config::parse(&format!("[{section}]\n{key} = {value}\n")).map_err(|error| format!("{error:#}"))
}

#[test]
fn every_numeric_option_takes_its_own_unit_and_no_other() {
    for (section, key, _) in numeric_options() {
        let unit = Unit::of_option(&key);
        let (written, number, wrong) = match unit {
            Unit::Bytes | Unit::BytesPerSecond => ("\"1.5MiB\"", 3 << 19, ["\"10m\"", "\"10s\"", "\"0.1B\""]),
            Unit::Millis => ("\"10m\"", 600_000, ["\"1MiB\"", "\"0.5ms\"", "\"999999999999d\""]),
            _ => ("\"7\"", 7, ["\"1MiB\"", "\"2s\"", "1.5"]),
        };
        let plain = parse(&section, &key, &number.to_string()).unwrap();
        assert_eq!(serde_json::to_value(&plain).unwrap()[&section][&key], number);
        assert_eq!(parse(&section, &key, written).unwrap(), plain);
        for value in wrong.into_iter().chain(["-1", "\"-1\"", "\"99999999999999999999\"", "true", "[1]"]) {
            let error = parse(&section, &key, value).unwrap_err();
            assert_contains(&error, &[&format!("line 2: {key} = {value}: "), unit.describe_syntax()]);
        }
    }
    assert_contains(&parse("raftstore", "hibernate_ticks", "5000000000").unwrap_err(), &["too large"]);
    assert_eq!(parse("raftstore", "seed", &u64::MAX.to_string()).unwrap().raftstore.seed, u64::MAX);
}

#[test]
fn every_numeric_option_warns_outside_its_range() {
    assert_eq!(Config::default().warnings(), [""; 0]);
    // Any seed is as good as another.
    for (section, key, _) in numeric_options().into_iter().filter(|(_, key, _)| key != "seed") {
        let recommended =
            Config::recommended_range(&key).unwrap_or_else(|| panic!("add {key} to config/ranges.rs"));
        let warnings = |value: u64| parse(&section, &key, &value.to_string()).unwrap().warnings();
        let (low, high) = recommended.range.clone().into_inner();
        assert_eq!([warnings(low), warnings(high)].concat(), [""; 0]);
        for value in [low - 1, high + 1] {
            assert_contains(
                &warnings(value).concat(),
                &[&key, &recommended.unit.format(value), &recommended.describe()],
            );
        }
    }
    let hint = |key, value| parse("raftstore", key, value).unwrap().warnings().concat();
    assert_contains(&hint("region_bytes_max", "144"), &["did you mean \"144MiB\"?"]);
    assert_contains(&hint("snap_keep_ms", "4"), &["did you mean \"4m\"?"]);
    assert_contains(&hint("raft_election_timeout_ticks", "1000"), &["1000 ms are 10 ticks"]);
    assert_eq!(hint("region_bytes_max", "0"), "");
}

#[test]
fn unknown_option_names_get_a_suggestion() {
    for (section, key, _) in numeric_options() {
        let other_section = if section == "server" { "raftstore" } else { "server" };
        assert_contains(
            &parse(other_section, &key, "1").unwrap_err(),
            &[&format!("it belongs in [{section}]")],
        );
        for wrong in [key.replace('_', "-").to_uppercase(), key[1..].to_owned()] {
            assert_contains(&parse(&section, &wrong, "1").unwrap_err(), &[&format!("did you mean {key}?")]);
        }
    }
    for (text, expected) in [
        ("path = 'x'", "line 1: unknown key path outside a section: it belongs in [server]"),
        ("[raft-store]", "unknown section [raft-store]: did you mean [raftstore]?"),
        ("[coprocessor]\nregion-max-size = '1GiB'", "did you mean region_bytes_max in [raftstore]?"),
        ("[server.raftstore]", "did you mean [raftstore]?"),
        ("[[server]]", "server must be a section"),
        ("[server]\ncolour = 1", "--print-config"),
        ("[server]\nzz = 1\naddr = 5", "2 errors:\n  line 2: unknown key zz"),
        ("[server]\nreserve_bytes = 1GiB # spare", "need quotes: reserve_bytes = \"1GiB\""),
        ("[server]\npath = \"C:\\Users\"", "single quotes"),
        ("[server]\nstandalone = True", "write standalone = true"),
        (
            "[raftstore]\nhibernate_ticks = '10s'\nraft_base_tick_ms = '50ms'",
            "raft_base_tick_ms = 50, write 200",
        ),
    ] {
        assert_contains(&format!("{:#}", Config::parse(text).unwrap_err()), &[expected]);
    }
}

#[test]
fn certificate_options_are_read_in_both_spellings() {
    let native_spelling = "[security]\nca_path = 'a'\ncert_path = 'b'\nkey_path = 'c'\n";
    let security = Config::parse(native_spelling).unwrap().security;
    assert_eq!([&security.ca_path, &security.cert_path, &security.key_path], ["a", "b", "c"].map(Path::new));
    assert_eq!(Config::parse(&native_spelling.replace('_', "-")).unwrap().security, security);
    let restricted = Config::parse("[security]\ncert-allowed-cn = ['a']").unwrap_err();
    assert_contains(&restricted.to_string(), &["unknown key cert-allowed-cn"]);
}

#[test]
fn config_files_in_other_text_encodings_are_read() {
    let text = "\u{feff}raftstore = { snap_keep_ms = '1h' }\r\n[server]\r\npath = \"données\"\r\n";
    let utf16 = |to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>();
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        fs::write(&file, bytes).unwrap();
        let config = Config::read(file.path()).unwrap();
        assert_eq!(
            (config.server.path.to_str(), config.raftstore.snap_keep_ms),
            (Some("données"), 3_600_000)
        );
    }
    fs::write(&file, b"[server]\npath = 'donn\xe9es'").unwrap();
    assert_contains(&format!("{:#}", Config::read(file.path()).unwrap_err()), &["line 2 is not UTF-8"]);
}

#[test]
fn the_store_prints_warnings_and_errors_with_the_file_name() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (lines, status, expected) in [
        ("region_bytes_max = 144\nregion_split_bytes = 96", 0, "did you mean \"144MiB\"?"),
        // This one is also rejected, and the warning explains why.
        ("region_bytes_max = 144", 2, "did you mean \"144MiB\"?"),
        ("region_bytes_max = '10m'", 2, "line 2: region_bytes_max = '10m': the unit \"m\" is ambiguous"),
    ] {
        fs::write(&file, format!("[raftstore]\n{lines}")).unwrap();
        let mut server = Command::new(env!("CARGO_BIN_EXE_tinykv-server"));
        server.args(["--print-config", "--standalone", "--path", "unused", "--config"]).arg(file.path());
        let output = server.env_remove("LOG_LEVEL").output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{lines}");
        assert_contains(&String::from_utf8_lossy(&output.stderr), &[file.path().to_str().unwrap(), expected]);
    }
}

#[test]
fn every_numeric_flag_of_the_scheduler_takes_a_duration() {
    let command = CommandLine::command();
    let is_number = |value: &clap::builder::OsStr| value.to_str().unwrap().parse::<u64>().is_ok();
    let numeric = command.get_arguments().filter(|arg| arg.get_default_values().iter().any(is_number));
    let names: Vec<String> = numeric.map(|arg| format!("--{}", arg.get_long().unwrap())).collect();
    assert_eq!(names[0], "--replicas");
    assert_eq!(names[1..], DURATIONS.map(|flag| flag.name), "a new flag needs a unit and a range");
    let parse = |flag: &str, value: &str| Flags::try_parse_from(["scheduler", "--path", "x", flag, value]);
    for flag in &names[1..] {
        let options = |value| format!("{:?}", parse(flag, value).unwrap().options());
        assert_eq!(options("2m"), options("120"));
        assert_ne!(options("2m"), options("121"));
        for (wrong, reason) in
            [("5500ms", "whole number"), ("1MiB", "a size"), ("-5", "negative"), ("1s", "least 5s")]
        {
            assert_contains(&parse(flag, wrong).err().unwrap().to_string(), &[flag, wrong, reason]);
        }
    }
    assert_contains(&parse("--replace-after", "30").unwrap().warnings().concat(), &["did you mean \"30m\"?"]);
    assert_eq!(parse("--replicas", "3").unwrap().warnings(), [""; 0]);
}

#[test]
fn every_run_time_option_takes_its_unit_and_has_a_range() {
    for tunable in TUNABLES.iter().filter(|tunable| !tunable.is_switch()) {
        let recommended = tools::tuning::recommended_range(tunable.name).expect(tunable.name);
        assert_eq!(recommended.warning(tunable.name, recommended.default), None);
        assert!(tunable.range.0 <= *recommended.range.start() && *recommended.range.end() <= tunable.range.1);
        let duration = tools::tuning::parse(tunable.name, "10m").ok();
        assert_eq!(duration, tunable.name.ends_with("-ms").then_some(Some(600_000)));
        let error = tools::tuning::parse(tunable.name, "1MiB").unwrap_err().to_string();
        assert_contains(&error, &[tunable.name, "1MiB", recommended.unit.describe_syntax()]);
    }
}

/// Returns the fields of the struct `name` in `source` in order, each with its doc comment on one line.
fn documented_fields(source: &str, name: &str) -> Vec<(String, String)> {
    let (_, body) = source.split_once(&format!("pub struct {name} {{")).unwrap();
    let (mut fields, mut comment) = (Vec::new(), Vec::new());
    for line in body.lines().map(str::trim).take_while(|line| *line != "}") {
        comment.extend(line.strip_prefix("/// "));
        if let Some((field, _)) = line.strip_prefix("pub ").and_then(|rest| rest.split_once(':')) {
            fields.push((field.to_owned(), std::mem::take(&mut comment).join(" ")));
        }
    }
    fields
}

const HEADER: &str = "| option | default | sensible range | meaning |\n|---|---|---|---|\n";

fn row(name: &str, default: &str, range: &str, description: &str) -> String {
    assert!(description.split(' ').count() >= 4, "{name} lacks a description");
    format!("| `{name}` | {default} | {range} | {}. |\n", description.trim_end_matches('.'))
}

fn store_table((section, name, source): (&str, &str, &str)) -> String {
    let defaults = serde_json::to_value(Config::default()).unwrap();
    let defaults = defaults[section].as_object().unwrap();
    let mut fields = documented_fields(source, name);
    fields.retain(|(key, _)| defaults.contains_key(key));
    assert_eq!(fields.len(), defaults.len(), "[{section}] has a key that is not a field of {name}");
    let rows = fields.iter().map(|(key, description)| {
        let default = match (&defaults[key], Unit::of_option(key)) {
            (Value::Number(ticks), Unit::Ticks) if ticks.as_u64() > Some(0) => {
                let ms = ticks.as_u64().unwrap() * Config::default().raftstore.raft_base_tick_ms;
                format!("`{ticks}` ticks ({})", Unit::Millis.format(ms))
            }
            (Value::Number(number), unit) if !matches!(unit, Unit::Ticks | Unit::Count) => {
                format!("`\"{}\"`", unit.format(number.as_u64().unwrap()))
            }
            (value, _) if value.is_null() || value == "" => "none".to_owned(),
            (value, _) => format!("`{value}`"),
        };
        row(
            key,
            &default,
            &Config::recommended_range(key).map(|range| range.describe()).unwrap_or_default(),
            description,
        )
    });
    HEADER.to_owned() + &rows.collect::<String>()
}

fn accepted(unit: Unit, low: u64, high: u64) -> String {
    format!(" (accepted: {} to {})", unit.format(low), unit.format(high))
}

fn flags_table() -> String {
    let command = CommandLine::command();
    let rows = command.get_arguments().map(|arg| {
        let name = format!("--{}", arg.get_long().unwrap());
        let description = arg.get_help().map(ToString::to_string).unwrap_or_default();
        // Code spans keep the book from turning two hyphens into a dash.
        let quote = |word: &str| if word.starts_with("--") { format!("`{word}`") } else { word.to_owned() };
        let description = description.split(' ').map(quote).collect::<Vec<_>>().join(" ");
        if let Some(flag) = DURATIONS.iter().find(|flag| flag.name == name) {
            let range = flag.sensible.describe()
                + &accepted(Unit::Seconds, *flag.accepted.start(), *flag.accepted.end());
            return row(
                &name,
                &format!("`{}`", Unit::Seconds.format(flag.sensible.default)),
                &range,
                &description,
            );
        }
        let absent = if arg.get_action().takes_values() { "none" } else { "off" };
        let default = arg.get_default_values().first().map(|value| format!("`{}`", value.display()));
        row(&name, default.as_deref().unwrap_or(absent), "", &description)
    });
    HEADER.to_owned() + &rows.collect::<String>()
}

fn tunables_table() -> String {
    let rows = TUNABLES.iter().map(|tunable| {
        let (default, unit) = ((tunable.get)(&Options::default()), Unit::of_option(tunable.name));
        let (default, range) = match tools::tuning::recommended_range(tunable.name) {
            Some(range) => {
                (unit.format(default), range.describe() + &accepted(unit, tunable.range.0, tunable.range.1))
            }
            None => (["off", "on"][default as usize].to_owned(), String::new()),
        };
        row(tunable.name, &format!("`{default}`"), &range, tunable.what)
    });
    HEADER.to_owned() + &rows.collect::<String>()
}

fn limits_table() -> String {
    let limits = Config::default().limits();
    let total = kv::limits::human(limits.total(1, 2));
    format!(
        "{}\nWith one region and two other stores, the memory limits add up to {total}.\n",
        limits.table()
    )
}

#[test]
fn the_reference_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src/configuration.md");
    let page = fs::read_to_string(&path).unwrap();
    let store = SECTIONS.map(|section| (section.0, store_table(section)));
    let other_tables = [("flags", flags_table()), ("tunables", tunables_table()), ("limits", limits_table())];
    assert_eq!(serde_json::to_value(Config::default()).unwrap().as_object().unwrap().len(), SECTIONS.len());
    let mut expected = page.clone();
    for (name, table) in store.into_iter().chain(other_tables) {
        let marker = format!("<!-- options: {name} -->\n");
        let start = expected.find(&marker).expect(&marker) + marker.len();
        let end = start + expected[start..].find("<!-- end -->").unwrap();
        expected.replace_range(start..end, &format!("\n{table}\n"));
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return fs::write(&path, expected).unwrap();
    }
    assert!(page == expected, "{} is stale: run this test with UPDATE_GOLDEN=1", path.display());
    let example = page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let example = Config::parse(example).unwrap();
    example.validate().unwrap();
    assert_eq!(example.warnings(), [""; 0]);
}
