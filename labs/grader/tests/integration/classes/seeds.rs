//! An output folder keeps its seeds and its course, whichever optional arguments a later command leaves out.

use std::path::Path;

use course::tree;
use grader::class::remembered::{self, keep_seeds};
use grader::results::store::ResultStore;
use grader::submission::key::{Key, Seeds};
use labs::grade::Graded;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use crate::classes::root;
use crate::classes::stub::Term;

const TARGETS: [&str; 2] = ["project2aa", "project2ab"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Argument {
    None,
    Key(&'static str),
    Base(u64),
}

fn term_with_keys() -> Term {
    let term = Term::new("");
    ["a.key", "b.key"].iter().for_each(|file| Key::make(&term.path(file)).unwrap());
    term
}

/// Stores a result for `target` with `seeds`. Returns its base seed and its signature.
pub fn store(out: &Path, target: &str, seeds: &Seeds) -> (u64, String) {
    let (mut results, base) = (ResultStore::open(out).unwrap(), seeds.base("code"));
    let result = json!({ "schema": "tinykv/result/2", "target": target, "points": 0, "max": 1, "status": 1,
        "whole": true, "base": base, "tests": [] });
    results
        .add("ann", "digest", &Graded { max: 1, ..Graded::new(target) }, &result.to_string(), seeds)
        .unwrap();
    (base, results.grade_for("ann", target).unwrap().seal.clone())
}

fn grade(term: &Term, target: &str, argument: Argument) -> anyhow::Result<(u64, String)> {
    let (key, base) = match argument {
        Argument::None => (None, None),
        Argument::Key(file) => (Some(term.path(file)), None),
        Argument::Base(base) => (None, Some(base)),
    };
    let out = term.path("out");
    Ok(store(&out, target, &keep_seeds(&out, target, key.as_deref(), base)?))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_later_command_changes_the_seeds_or_the_signature_of_a_stored_result(
        commands in proptest::collection::vec((0..TARGETS.len(), 0..6usize), 1..10),
    ) {
        use Argument::{Base, Key, None};
        let (term, mut first) = (term_with_keys(), [const { Option::None }; TARGETS.len()]);
        for (target, argument) in commands {
            let argument = [None, None, Key("a.key"), Key("b.key"), Base(1), Base(7)][argument];
            let result = grade(&term, TARGETS[target], argument);
            let Some((first_argument, stored)) = &first[target] else {
                let (base, seal) = result.unwrap();
                prop_assert_eq!(base >= 1 << 31 && !seal.is_empty(), !matches!(argument, Base(_)));
                first[target] = Some((argument, (base, seal)));
                continue;
            };
            match result {
                Ok(result) => prop_assert_eq!(&result, stored),
                Err(error) => prop_assert!(![None, *first_argument].contains(&argument), "{error}"),
            }
        }
    }
}

#[test]
fn a_folder_of_an_earlier_release_keeps_its_seeds() {
    let term = term_with_keys();
    let signed =
        store(&term.path("out"), TARGETS[0], &Seeds::Hidden(Key::read(&term.path("a.key")).unwrap()));
    let public = store(&term.path("out"), TARGETS[1], &Seeds::Open(1));
    let error = |target, argument| grade(&term, target, argument).unwrap_err().to_string();
    assert!(error(TARGETS[0], Argument::None).contains("pass its file as KEY"));
    assert!(error(TARGETS[0], Argument::Key("b.key")).contains("keeps the seeds of the other key"));
    assert!(error(TARGETS[1], Argument::Key("a.key")).contains("leave out KEY"));
    for argument in [Argument::Key("a.key"), Argument::None] {
        assert_eq!(grade(&term, TARGETS[0], argument).unwrap(), signed);
    }
    assert_eq!(grade(&term, TARGETS[1], Argument::None).unwrap(), public);
    std::fs::rename(term.path("a.key"), term.path("moved.key")).unwrap();
    assert!(error(TARGETS[0], Argument::None).contains("no longer there"));
    assert_eq!(grade(&term, TARGETS[0], Argument::Key("moved.key")).unwrap(), signed);
}

#[test]
fn a_replaced_key_file_is_refused_for_the_next_part() {
    let term = term_with_keys();
    grade(&term, TARGETS[0], Argument::Key("a.key")).unwrap();
    term.put("a.key", term.read("b.key"));
    for argument in [Argument::Key("a.key"), Argument::None] {
        assert!(grade(&term, TARGETS[1], argument).unwrap_err().to_string().contains("restore that key"));
    }
}

#[test]
fn a_folder_remembers_its_course() {
    let term = Term::new("");
    let (out, course) = (term.path("out"), term.put("course/course.toml", "").path("course"));
    assert_eq!(remembered::course(&out).unwrap(), None);
    remembered::keep_course(&out, &course).unwrap();
    assert_eq!(remembered::course(&out).unwrap().as_ref(), Some(&course));
    std::fs::remove_dir_all(course).unwrap();
    assert!(remembered::course(&out).unwrap_err().to_string().contains("pass its folder as COURSE"));
}

#[test]
fn a_folder_of_format_7_keeps_its_own_key() {
    let (term, golden) = (term_with_keys(), root().join("labs/grader/tests/golden/grades-format-7"));
    tree::write(&tree::files(&golden, &[]).unwrap(), &term.path("out"), false).unwrap();
    let signature = ResultStore::open(&term.path("out")).unwrap().grade("ann").unwrap().seal.clone();
    assert!(grade(&term, TARGETS[0], Argument::Key("a.key")).is_err());
    assert_eq!(grade(&term, TARGETS[0], Argument::None).unwrap().1, signature);
}

/// Rustup may have no default toolchain, and a student's checkout may select another.
#[test]
fn rustc_is_asked_only_in_the_folder_of_the_course() {
    let term = term_with_keys();
    term.put("bin/rustc", "#!/bin/sh\n[ -e rust-toolchain.toml ] && echo /usr");
    let script = r#"chmod +x bin/rustc; PATH=$PWD/bin:$PATH "$0" grade 9z bin --key a.key --course "$1""#;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_grader")]).arg(root()).current_dir(term.path(""));
    let errors = String::from_utf8(shell.output().unwrap().stderr).unwrap();
    assert!(errors.contains("9z") || errors.contains("does not offer Landlock"), "{errors}");
}
