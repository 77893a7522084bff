//! Tests how `open` handles a directory that is in use, holds unrelated files, has a newer format, or is
//! damaged.

use std::fs;
use std::path::{Path, PathBuf};

use super::super::{Cf, Engine, Error, FjallEngine, Read, WriteBatch};
use super::{copy_directory, flush_and_compact};

fn open(path: &Path) -> Result<FjallEngine, Error> {
    FjallEngine::open(path, &Cf::ALL)
}

fn open_error(path: &Path) -> Error {
    match open(path) {
        Ok(_) => panic!("{} was opened", path.display()),
        Err(error) => error,
    }
}

fn put(engine: &FjallEngine, key: &str) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, key.to_owned(), "value");
    engine.write(batch).unwrap();
}

/// Creates an engine with `batches` synced batches, closes it, and returns its directory.
fn closed_engine(batches: usize) -> (tempfile::TempDir, PathBuf) {
    let root = super::directory();
    let path = root.path().join("kv");
    let engine = open(&path).unwrap();
    for n in 0..batches {
        put(&engine, &format!("{n:03}"));
    }
    engine.sync().unwrap();
    (root, path)
}

#[test]
fn a_copy_without_the_empty_lock_file_opens() {
    let (_root, path) = closed_engine(3);
    fs::remove_file(path.join("data/db/lock")).unwrap();
    assert!(open(&path).unwrap().get(Cf::Default, b"002").unwrap().is_some());
}

#[test]
fn directory_in_use_is_rejected_until_the_last_handle_is_dropped() {
    let (_root, path) = closed_engine(1);
    let engine = open(&path).unwrap();
    let snapshot = engine.snapshot();
    assert!(matches!(open_error(&path), Error::Locked(at) if at == path));
    drop(engine);
    let error = open_error(&path);
    assert!(matches!(error, Error::Locked(_)), "a snapshot keeps the database open: {error}");
    assert!(error.to_string().contains("in use by another process"), "{error}");
    drop(snapshot);
    assert!(open(&path).is_ok());
}

#[test]
fn a_foreign_directory_is_rejected_and_left_unchanged() {
    let root = super::directory();
    fs::write(root.path().join("thesis.tex"), "years of work").unwrap();
    let error = open_error(root.path());
    assert!(matches!(error, Error::Foreign { .. }), "{error}");
    assert!(error.to_string().contains("holds thesis.tex"), "{error}");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1, "something was written into it");
}

#[test]
fn macos_metadata_files_are_ignored() {
    fn add_macos_files(folder: &Path) {
        for path in Vec::from_iter(fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())) {
            fs::write(folder.join(format!("._{}", path.file_name().unwrap().display())), b"\0\xff").unwrap();
            if path.is_dir() {
                add_macos_files(&path);
            }
        }
        fs::write(folder.join(".DS_Store"), b"\0\xff").unwrap();
    }
    let empty = super::directory();
    add_macos_files(empty.path());
    open(empty.path()).unwrap();

    let (_root, path) = closed_engine(1);
    add_macos_files(&path);
    fs::write(path.join("notes.txt"), "an engine that exists ignores any other file").unwrap();
    open(&path).unwrap();
}

#[test]
fn the_other_database_of_a_store_is_not_mistaken_for_this_one() {
    let root = super::directory();
    drop(FjallEngine::open(root.path(), &[Cf::Raft]).unwrap());
    let error = open_error(root.path());
    assert!(matches!(error, Error::Foreign { .. }), "{error}");
    assert!(error.to_string().contains("holds raft, not default lock write raft"), "{error}");
    assert!(FjallEngine::open(root.path(), &[Cf::Raft]).is_ok());
}

#[test]
fn newer_format_version_is_rejected() {
    let (_root, path) = closed_engine(1);
    let file = path.join("data/format");
    let newer = fs::read_to_string(&file).unwrap().replace("format 1", "format 2");
    fs::write(&file, newer + "and something that we do not know\n").unwrap();
    let error = open_error(&path);
    assert!(matches!(error, Error::NewerFormat { found: 2, known: 1, .. }), "{error}");
}

#[test]
fn a_damaged_format_file_is_corrupt() {
    let (_root, path) = closed_engine(1);
    let file = path.join("data/format");
    for damage in
        ["", "tinykv engin", "tinykv engine\n", "tinykv engine\nformat x\n", "tinykv engine\nformat 1\n"]
    {
        fs::write(&file, damage).unwrap();
        assert!(matches!(open_error(&path), Error::Corrupt { .. }), "{damage:?}");
    }
    fs::write(&file, [0xff, 0xfe]).unwrap();
    assert!(matches!(open_error(&path), Error::Corrupt { .. }));
    fs::remove_file(&file).unwrap();
    assert!(matches!(open_error(&path), Error::Corrupt { .. }));
}

#[test]
fn an_interrupted_creation_is_restarted() {
    let (root, path) = closed_engine(0);
    for stage in ["nothing but a lock", "nothing made", "a database without format", "all but complete"] {
        let half_created = root.path().join(stage);
        fs::create_dir(&half_created).unwrap();
        fs::write(half_created.join("lock"), "").unwrap();
        match stage {
            "nothing but a lock" => {}
            "nothing made" => fs::write(half_created.join("making"), "").unwrap(),
            _ => {
                fs::write(half_created.join("making"), "").unwrap();
                copy_directory(&path.join("data"), &half_created.join("data"));
            }
        }
        if stage == "a database without format" {
            fs::remove_file(half_created.join("data/format")).unwrap();
        }
        put(&open(&half_created).unwrap(), "a");
        let engine = open(&half_created).unwrap();
        assert!(engine.get(Cf::Default, b"a").unwrap().is_some(), "{stage}");
        assert!(!half_created.join("making").exists());
    }
}

#[test]
fn missing_file_is_reported_as_corruption() {
    let (_root, path) = closed_engine(10);
    for file in ["version", "0.jnl", "keyspaces/0/current", "keyspaces/1/current"] {
        let damaged = path.with_file_name(file.replace('/', "-"));
        copy_directory(&path, &damaged);
        fs::remove_file(damaged.join("data/db").join(file)).unwrap();
        let error = open_error(&damaged);
        assert!(matches!(error, Error::Corrupt { .. }), "{file}: {error}");
        assert!(damaged.join("data/db/keyspaces/1").exists(), "{file}: the data was deleted");
    }
    fs::remove_dir_all(path.join("data/db")).unwrap();
    let error = open_error(&path);
    assert!(matches!(error, Error::Corrupt { .. }), "everything: {error}");
}

#[test]
fn an_open_engine_notices_a_deleted_table_and_overwritten_files() {
    let (root, path) = closed_engine(1);
    let (engine, copy) = (open(&path).unwrap(), root.path().join("copy"));
    copy_directory(&path, &copy);
    put(&engine, "new");
    engine.sync().unwrap();
    flush_and_compact(&engine, Cf::Default);
    engine.check_health().unwrap();
    fs::remove_dir_all(engine.keyspace_of(Cf::Default).path().join("tables")).unwrap();
    assert!(matches!(engine.check_health(), Err(Error::Corrupt { .. })));
    copy_directory(&copy, &path);
    assert!(engine.check_health().unwrap_err().to_string().contains("overwritten"));
    assert!(engine.sync().unwrap_err().to_string().contains("overwritten"));
}
