//! Submissions that are damaged, ambiguous or hostile.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use labs::submission::Effect;

use crate::submissions::{GRADER, SOLVED_2AA, append, notes, on_disk};

fn rejection(path: &Path) -> String {
    notes(&GRADER.prepare(path, &["raft"]).unwrap(), Effect::Rejected)
}

/// Returns a tar archive with these names and contents. The names are not checked.
fn tar(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Returns a tar header that announces `size` bytes.
fn header(kind: tar::EntryType, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_path("target/zeros").unwrap();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

#[test]
fn an_unreadable_file_is_rejected_with_its_cause() {
    let source = "// A comment.\n".repeat(100);
    let long_name = [header(tar::EntryType::GNULongName, 1 << 30), vec![b'x'; 2 << 20]].concat();
    for (bytes, cause) in [
        (b"sorry".to_vec(), "neither a zip nor a tar"),
        (Vec::new(), "neither a zip nor a tar"),
        (b"PK\x03\x04 and no more".to_vec(), "damaged"),
        (b"7z\xbc\xaf\x27\x1c".to_vec(), "7z archive"),
        (b"Rar!\x1a\x07\x01".to_vec(), "RAR archive"),
        (tar(&[("raft/src/log.rs", &source)])[..700].to_vec(), "damaged"),
        (tar(&[("report.txt", "")]), "no source file"),
        (tar(&[("work.zip", "cut off")]), "cannot read work.zip"),
        (header(tar::EntryType::Regular, 30 << 30), "more than 16 GiB"),
        (long_name, "oversized header"),
        (tar(&[("old/raft/src/log.rs", ""), ("new/raft/src/log.rs", "//")]), "trees, `new` and `old`"),
        (tar(&[("raft/src/log.rs", ""), ("copy/raft/src/log.rs", "//")]), "the top folder and `copy`"),
        (tar(&[("election.rs", ""), ("election-1.rs", "//")]), "different versions of raft/src/election.rs"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        assert!(rejection(file.path()).contains(cause), "{cause}: {}", rejection(file.path()));
    }
}

#[test]
fn path_traversal_entries_stay_inside_the_archive() {
    for name in ["../../tinykv/raft/src/log.rs", "/srv/tinykv/raft/src/log.rs", ".\\raft\\src\\log.rs"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, tar(&[(name, "// mine")])).unwrap();
        let prepared = GRADER.prepare(file.path(), &["raft"]).unwrap();
        assert_eq!(prepared.assembly.files[Path::new("raft/src/log.rs")].bytes, b"// mine", "{name}");
    }
}

#[test]
fn links_pipes_and_huge_files_matter_only_if_they_are_compiled() {
    let link = |file: &Path| symlink("lib.rs", file).unwrap();
    let pipe = |file: &Path| assert!(Command::new("mkfifo").arg(file).status().unwrap().success());
    let huge = |file: &Path| fs::File::create(file).unwrap().set_len(1 << 36).unwrap();
    for (create, cause) in
        [(&link as &dyn Fn(&Path), "a link"), (&pipe, "special file"), (&huge, "larger than")]
    {
        let tree = on_disk(&SOLVED_2AA);
        create(&tree.path().join("raft/src/odd.rs"));
        assert_eq!(rejection(tree.path()), "");
        append(&tree.path().join("raft/src/lib.rs"), "mod odd;");
        assert!(rejection(tree.path()).contains(cause), "{}", rejection(tree.path()));
    }
    let tree = on_disk(&SOLVED_2AA);
    fs::rename(tree.path().join("raft/src"), tree.path().join("mine")).unwrap();
    symlink("../mine", tree.path().join("raft/src")).unwrap();
    assert!(rejection(tree.path()).starts_with("raft/src:1 This folder is a link"));
    let dir = tempfile::tempdir().unwrap();
    pipe(&dir.path().join("pipe.zip"));
    assert!(rejection(&dir.path().join("pipe.zip")).contains("not a regular file"));
}

#[test]
fn a_path_that_does_not_exist_is_the_instructors_error() {
    assert!(GRADER.prepare(Path::new("no/such.zip"), &["raft"]).is_err());
    for arguments in
        [["grade", "2aa", "no/such.zip"].as_slice(), &["grade-all", "2aa", "--from=no/such", "--out=x"]]
    {
        let output = Command::new(env!("CARGO_BIN_EXE_grader")).args(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert!(String::from_utf8_lossy(&output.stderr).contains("no/such"));
    }
}
