//! Tests of the command-line options that the programs share, and of how a build finds its git commit in a
//! checkout, a source archive, a crate package or a student's copy of the course.

use std::fs;

use super::*;

const HASH: &str = "0123456789abcdef0123456789abcdef01234567";

#[derive(Debug, PartialEq, Parser)]
#[command(name = "tool")]
enum Tool {
    Fetch { key: String },
}

fn parse_line(line: &str) -> Result<Parsed<Tool>, clap::Error> {
    try_parse(line.split(' ').map(OsString::from).collect())
}

fn printed(line: &str) -> String {
    let Ok(Parsed::Print(text)) = parse_line(line) else { panic!("`{line}` prints nothing") };
    String::from_utf8(text).unwrap()
}

#[test]
fn the_shared_options_need_no_subcommand() {
    assert_eq!(printed("tool --version"), format!("tool {}\n", version()));
    for line in ["tool --completions bash", "tool --completions zsh", "tool --completions=fish"] {
        assert!(printed(line).contains("fetch"), "{line}");
    }
}

#[test]
fn other_command_lines_reach_the_program() {
    let Ok(Parsed::Run(tool)) = parse_line("tool fetch -- --completions") else { panic!("it is rejected") };
    assert_eq!(tool, Tool::Fetch { key: "--completions".into() });
    for line in ["tool", "tool --completions", "tool --completions dos", "tool --completions bash fetch a"] {
        assert_eq!(parse_line(line).err().map(|error| error.exit_code()), Some(2), "{line}");
    }
}

#[test]
fn commit_hash_is_found_for_each_kind_of_source_tree() {
    let tree = tempfile::tempdir().unwrap();
    let (root, package) = (tree.path(), tree.path().join("kv/cli"));
    let write = |file: &str, text: &str| {
        fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
        fs::write(root.join(file), text).unwrap();
        Origin::of(&package).commit()
    };
    assert_eq!(write("kv/cli/commit", "$Format:%H$\n"), "unknown commit");
    assert_eq!(write("kv/cli/commit", HASH), "0123456");

    // Each of the following takes precedence over everything before it.
    let git = |line: &str| origin::git(root, &line.split(' ').collect::<Vec<_>>()).unwrap();
    git("--work-tree=. init");
    git("-c user.name=a -c user.email=a@example.invalid -c commit.gpgsign=false commit --allow-empty -m a");
    assert_eq!(Origin::of(&package).commit(), git("rev-parse HEAD")[..7]);
    assert_eq!(write("labs/stamped.toml", "format = 1\nrelease = \"abcdef0-dirty\"\n"), "abcdef0-dirty");
    assert_eq!(write("kv/cli/Cargo.toml.orig", ""), "0123456");
    let vcs_info = format!("{{\"git\": {{\"sha1\": \"{}\"}}}}", "f".repeat(40));
    assert_eq!(write("kv/cli/.cargo_vcs_info.json", &vcs_info), "fffffff");
}
