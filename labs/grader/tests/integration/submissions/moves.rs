//! Tests submissions based on release 50af263. The course has since moved, split and renamed files that it
//! provided in that release.

use std::collections::BTreeMap;
use std::path::Path;

use labs::stamp::tree::{Content, Files};
use labs::submission::{Effect, handout, layout};

use crate::submissions::{GRADER, notes, on_disk, text};

/// Returns the starter code that students received in the old course release 50af263, with no exercise
/// solved. If `has_handout` is set, an archive of that starter code is added as one more file. Later releases
/// ship such an archive, so that the grader can tell what a student has changed.
fn old_tree(has_handout: bool) -> Files {
    let mut files = handout::unpack(include_bytes!("../../../releases/50af263.zip")).unwrap();
    files.insert("labs/stamped.toml".into(), Content::new("level = 'guided'"));
    if has_handout { handout::add_to(files).unwrap() } else { files }
}

/// Imitates a student who extends a course-provided source file. Returns the file's `text` with a new field
/// in every struct, a new method in every inherent `impl` block, and a new function at the end.
fn extend(text: &str) -> String {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().enumerate().map(|(n, line)| {
        let opens_block = line.ends_with(" {") && !line.starts_with(' ');
        if opens_block && line.contains("struct ") {
            format!("{line}\nadded_{n}: u8,\n")
        } else if opens_block && line.starts_with("impl") && !line.contains(" for ") {
            format!("{line}\nfn added_{n}() {{}}\n")
        } else {
            format!("{line}\n")
        }
    });
    lines.collect::<String>() + "fn added_last() {}\n"
}

#[test]
fn additions_to_every_given_file_stay_in_their_module() {
    for has_handout in [false, true] {
        let (mut files, mut added) = (old_tree(has_handout), BTreeMap::new());
        let is_given = |file: &Path| GRADER.rules.is_source(file) && !GRADER.rules.is_students(file);
        // The conformance suite of the engines is behind a feature, so it is not compiled.
        for (file, content) in files.iter_mut().filter(|(f, _)| is_given(f) && !f.ends_with("conformance.rs"))
        {
            let extended = extend(std::str::from_utf8(&content.bytes).unwrap());
            added.insert(file.clone(), extended.matches("added_").count());
            *content = Content::new(extended);
        }
        let assembly = GRADER.prepare(on_disk(&files).path(), &["cluster"]).unwrap().assembly;
        let is_completion = |note: &labs::submission::Note| note.message.contains("was completed for");
        assert!(
            assembly.notes.iter().all(is_completion),
            "list moved code in labs/src/submission/layout.rs: {:?}",
            assembly.notes
        );
        assert!(added.contains_key(Path::new("kv/src/raftstore/heirs.rs")));
        for (file, count) in added {
            let kept_count = text(&assembly.files, &file).matches("added_").count();
            assert!(kept_count >= count, "{} has {kept_count} of {count} additions", file.display());
        }
    }
}

#[test]
fn a_changed_file_gets_the_current_code_under_its_old_path() {
    let (mut files, old) = (old_tree(true), "kv/src/raftstore/silences.rs");
    files.insert(old.into(), Content::new(extend(text(&files, old))));
    let graded = GRADER.prepare(on_disk(&files).path(), &["cluster"]).unwrap().assembly.files;
    let new = "kv/src/raftstore/peer/down_peers.rs";
    assert_eq!(text(&graded, old).lines().next(), text(GRADER.rules.files(), new).lines().next());
    assert!(text(&graded, old).contains("pub use self::DownPeers as Silences;"));
    assert!(text(&graded, new).ends_with("pub use crate::raftstore::silences::*;\n"));
    let parent = text(&graded, "kv/src/raftstore/mod.rs");
    assert!(parent.contains("pub mod silences;") && !parent.contains("as silences"), "{parent}");
    assert!(!graded.contains_key(Path::new("kv/src/raftstore/heirs.rs")), "unchanged files stay moved");
}

#[test]
fn additions_follow_the_renames_of_the_course() {
    let (mut files, given_file, student_file) =
        (old_tree(true), "scheduler/src/liveness.rs", "scheduler/src/lib.rs");
    let changed = text(&files, given_file).replace("\nstruct Heard", "\npub struct Heard")
        + "impl Liveness { fn added(&mut self) -> String { self.hear(OWN_SILENCE_MS); other.hear() } }";
    files.insert(given_file.into(), Content::new(changed.clone()));
    files.insert(student_file.into(), Content::new(format!("{}mod mine;", text(&files, student_file))));
    files.insert("scheduler/src/mine.rs".into(), Content::new("use crate::liveness::Heard;"));
    let assembly = GRADER.prepare(on_disk(&files).path(), &["cluster"]).unwrap().assembly;
    assert!(assembly.notes.is_empty(), "{:?}", assembly.notes);
    let graded = text(&assembly.files, given_file);
    assert!(
        graded.contains("-> String { self.record_contact(SCHEDULER_PAUSE_MS); other.hear() }"),
        "{graded}"
    );
    assert!(graded.contains("pub struct StoreLiveness"), "{graded}");
    assert_eq!(text(&assembly.files, "scheduler/src/mine.rs"), "use crate::liveness::StoreLiveness;");
    assert_eq!(text(&assembly.own, given_file), changed, "the submission is recorded as it came");
}

#[test]
fn moved_modules_use_no_super_paths() {
    for (old, new) in layout::MOVES {
        let depth = |file: &str| file.trim_end_matches("/mod.rs").matches('/').count();
        for new in new.iter().filter(|new| depth(new) != depth(old)) {
            let code = text(GRADER.rules.files(), new).split("#[cfg(test)]").next().unwrap();
            assert!(!code.contains("super::"), "{new}: start paths with `crate`, so that they work in {old}");
        }
    }
}

#[test]
fn a_change_to_a_removed_file_is_reported() {
    let (mut files, removed) = (old_tree(false), Path::new("kv/src/raftstore/removed.rs"));
    files.insert(removed.into(), Content::new("struct Given;"));
    let mut files = handout::add_to(files).unwrap();
    files.insert(removed.into(), Content::new("struct Given; fn added() {}"));
    let replaced_notes =
        notes(&GRADER.prepare(on_disk(&files).path(), &["cluster"]).unwrap(), Effect::Replaced);
    assert!(
        replaced_notes.starts_with("kv/src/raftstore/removed.rs:1 The course no longer has this file"),
        "{replaced_notes}"
    );
}
