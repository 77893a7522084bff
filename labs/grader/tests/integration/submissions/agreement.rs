//! A property test: after random edits to a student tree, the check that students run locally and the
//! instructor's grader must agree on whether the submission is rejected.

use std::fs;
use std::path::Path;

use course::handout;
use course::tree::{self, Files};
use labs::home::StudentTree;
use labs::submission::Note;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::submissions::code::{FORBIDDEN, ORDINARY};
use crate::submissions::{GRADER, SOLVED_2AA, append, on_disk};

/// The source files that the test edits at random. Some contain functions that students write, and some are
/// provided complete by the course. Others are outside the Raft crate, and so are not compiled for the Raft
/// tests.
const FILES: [&str; 9] = [
    "raft/src/election.rs",
    "raft/src/log.rs",
    "raft/src/lib.rs",
    "raft/src/role.rs",
    "raft/src/types.rs",
    "kv/src/service/raw.rs",
    "kv/src/raftstore/peer.rs",
    "kv/percolator/src/client.rs",
    "kv/percolator/src/cluster.rs",
];
const SETTINGS: [&str; 5] =
    ["Cargo.toml", ".cargo/config.toml", "rustfmt.toml", "raft/build.rs", "raft/Cargo.toml"];

#[derive(Clone, Debug)]
enum Edit {
    Append(&'static str, Code),
    /// Adds a file beside `raft/src/lib.rs`. The second field is an optional attribute for the file's `mod`
    /// declaration.
    NewFile(Code, Option<&'static str>),
    Setting(&'static str),
    WindowsText(&'static str),
}

/// A snippet of Rust code, and whether the submission rules forbid it.
type Code = (&'static str, bool);

fn edit() -> impl Strategy<Value = Edit> {
    let code = || {
        prop_oneof![
            3 => prop::sample::select(ORDINARY).prop_map(|text| (text, false)),
            1 => prop::sample::select(FORBIDDEN).prop_map(|(text, _)| (text, true)),
        ]
    };
    let declaration = prop::sample::select(&[None, Some(""), Some("#[cfg(test)]")][..]);
    prop_oneof![
        3 => (prop::sample::select(&FILES[..]), code()).prop_map(|(file, code)| Edit::Append(file, code)),
        2 => (code(), declaration).prop_map(|(code, declaration)| Edit::NewFile(code, declaration)),
        1 => prop::sample::select(&SETTINGS[..]).prop_map(Edit::Setting),
        1 => prop::sample::select(&FILES[..]).prop_map(Edit::WindowsText),
    ]
}

/// Makes the change `edit` to the student's files in the folder `tree`. Any new module or file has `n` in its
/// name, to make the name unique.
///
/// Returns whether the grader must reject the edit: it adds code that the submission rules forbid, in a file
/// that the test suite `suite` compiles.
fn apply(tree: &Path, n: usize, edit: &Edit, suite: &str) -> bool {
    match edit {
        Edit::Append(file, (text, is_forbidden)) => {
            append(&tree.join(file), &format!("mod own{n} {{ {text}\n}}"));
            *is_forbidden && is_compiled(file, suite)
        }
        Edit::NewFile((text, is_forbidden), declaration) => {
            append(&tree.join(format!("raft/src/new{n}.rs")), text);
            declaration.iter().for_each(|attribute| {
                append(&tree.join("raft/src/lib.rs"), &format!("{attribute} mod new{n};"))
            });
            *is_forbidden && *declaration == Some("") && is_compiled("raft/src/lib.rs", suite)
        }
        Edit::Setting(file) => {
            append(&tree.join(file), &format!("[setting{n}]"));
            false
        }
        Edit::WindowsText(file) => {
            let text = fs::read_to_string(tree.join(file)).unwrap().replace(['\r', '\u{feff}'], "");
            fs::write(tree.join(file), format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
            false
        }
    }
}

/// Returns whether the test suite `suite` compiles the source file `file`.
fn is_compiled(file: &str, suite: &str) -> bool {
    match suite {
        "raft" => file.starts_with("raft/src"),
        "cluster" => file.starts_with("raft/src") || file.starts_with("kv/src"),
        _ => file.starts_with("kv/percolator/src"),
    }
}

fn rejections(notes: &[Note]) -> Vec<&Note> {
    notes.iter().filter(|note| note.is_rejection()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn local_check_and_grader_accept_the_same_submissions(
        edits in prop::collection::vec(edit(), 1..5),
        suite in prop::sample::select(&["raft", "raft", "cluster", "client"][..]),
        only_changed_files in any::<bool>(),
    ) {
        let home = on_disk(&SOLVED_2AA);
        let mut is_forbidden = false;
        for (n, edit) in edits.iter().enumerate() {
            is_forbidden |= apply(home.path(), n, edit, suite);
        }
        let at_home = StudentTree::open(home.path()).unwrap().unwrap().assemble(&[suite]).unwrap();
        prop_assert_eq!(at_home.is_rejected(), is_forbidden, "{:?}", at_home.notes);

        let mut files: Files = tree::files(home.path(), &[]).unwrap();
        let is_needed = |file: &Path| file == Path::new(handout::FILE) || file.ends_with("raft/src/raft.rs");
        files.retain(|file, content| !only_changed_files || is_needed(file) || SOLVED_2AA.get(file) != Some(content));
        let archive = tempfile::NamedTempFile::new().unwrap();
        fs::write(&archive, handout::zip(&files).unwrap()).unwrap();
        let graded = GRADER.prepare(archive.path(), &[suite]).unwrap().assembly;
        prop_assert_eq!(rejections(&graded.notes), rejections(&at_home.notes));
        if !is_forbidden {
            let compiled = GRADER.rules.folders_of(suite).unwrap();
            for (file, content) in graded.files.iter().filter(|(file, _)| compiled.iter().any(|of| file.starts_with(of))) {
                prop_assert!(at_home.files.get(file) == Some(content), "{} differs", file.display());
            }
        }
    }
}
