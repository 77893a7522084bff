//! Tests how the on-disk engine handles a full disk and a failed write. Each test needs a process of its own,
//! so it runs the test binary again with the name of that one test. An environment variable tells the child
//! process which directory to use.

use std::assert_matches;
use std::path::PathBuf;
use std::process::{Command, Output};

use super::super::{Cf, Engine, Error, FjallEngine, Read, WriteBatch};

const CHILD: &str = "TINYKV_ENGINE_TEST_DIRECTORY";

/// Returns the directory that the child process works in, or `None` in the parent process.
pub(super) fn child_directory() -> Option<PathBuf> {
    std::env::var_os(CHILD).map(PathBuf::from)
}

/// Returns a shell command that runs this test program with only the test `name`.
fn this_test(name: &str) -> String {
    let program = std::env::current_exe().unwrap();
    format!("'{}' --exact engine::tests::{name} --nocapture", program.display())
}

fn shell(script: &str, directory: &std::path::Path) -> Output {
    Command::new("sh").args(["-c", script]).env(CHILD, directory).output().unwrap()
}

fn check_child(output: &Output) {
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "the child says: {text}");
    assert!(text.contains("1 passed"), "the child ran nothing: {text}");
}

fn batch(key: &str, value_bytes: usize) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, key.to_owned(), vec![7; value_bytes]);
    batch
}

/// Writes batches until a write fails. Returns the number of batches that were written, and the error.
fn write_until_it_fails(engine: &FjallEngine) -> (usize, Error) {
    const VALUE_BYTES: usize = 64 << 10;
    // This loop writes more data than any disk of these tests can hold.
    for n in 0..4096 {
        if let Err(error) = engine.write(batch(&format!("{n:04}"), VALUE_BYTES)).and_then(|()| engine.sync())
        {
            return (n, error);
        }
    }
    panic!("the disk takes everything");
}

fn check_stopped(engine: &FjallEngine) {
    assert_matches!(engine.write(batch("later", 1)), Err(Error::Poisoned));
    assert_matches!(engine.sync(), Err(Error::Poisoned));
    assert_matches!(engine.get(Cf::Default, b"0000"), Err(Error::Poisoned));
    assert_matches!(engine.snapshot().get(Cf::Default, b"0000"), Err(Error::Poisoned));
}

fn check_kept(engine: &FjallEngine, batches: usize) {
    for n in 0..batches {
        assert!(engine.get(Cf::Default, format!("{n:04}").as_bytes()).unwrap().is_some(), "batch {n}");
    }
}

/// A write fails because it exceeds the process's file size limit. Setting that limit needs no privileges, so
/// this test runs everywhere.
#[test]
fn after_a_failed_write_fjall_stops_and_keeps_what_was_synced() {
    if let Some(path) = child_directory() {
        let engine = FjallEngine::open(&path, &Cf::ALL).unwrap();
        let (written, error) = write_until_it_fails(&engine);
        assert!(!matches!(error, Error::Poisoned), "the first error says what happened: {error}");
        check_stopped(&engine);
        std::fs::write(path.with_extension("written"), written.to_string()).unwrap();
        return;
    }
    let root = super::directory();
    let path = root.path().join("kv");
    // A new journal is preallocated with 64 MiB. Reopening the engine truncates it to its contents.
    drop(FjallEngine::open(&path, &Cf::ALL).unwrap());
    // Limit every file to 1 MiB, and ignore `SIGXFSZ`, so that exceeding the limit returns an error.
    let limit_file_size = "trap '' XFSZ; ulimit -f 2048 && exec ";
    let test = this_test("resources::after_a_failed_write_fjall_stops_and_keeps_what_was_synced");
    check_child(&shell(&format!("{limit_file_size}{test}"), &path));
    let written: usize = std::fs::read_to_string(path.with_extension("written")).unwrap().parse().unwrap();
    assert!(written > 0);
    check_kept(&FjallEngine::open(&path, &Cf::ALL).unwrap(), written);
}

#[test]
fn full_disk_is_reported_and_loses_no_data() {
    if let Some(path) = child_directory() {
        let engine = FjallEngine::open(&path, &Cf::ALL).unwrap();
        let (written, error) = write_until_it_fails(&engine);
        assert_matches!(&error, Error::Full(full_path) if *full_path == path);
        assert!(error.to_string().contains("no space left for"), "{error}");
        check_stopped(&engine);
        drop(engine);
        std::fs::remove_file(path.with_file_name("ballast")).unwrap();
        check_kept(&FjallEngine::open(&path, &Cf::ALL).unwrap(), written);

        // A new engine cannot be created on a disk that is already full.
        let filler = vec![1; 5 << 20];
        let _full = std::fs::write(path.with_file_name("ballast"), filler);
        let new_path = path.with_file_name("late");
        match FjallEngine::open(&new_path, &Cf::ALL) {
            Err(Error::Full(full_path)) => assert!(full_path.starts_with(&new_path)),
            Err(error) => panic!("{error}"),
            Ok(_) => panic!("an engine was made on a full disk"),
        }
        std::fs::remove_file(path.with_file_name("ballast")).unwrap();
        assert!(FjallEngine::open(&new_path, &Cf::ALL).is_ok());
        return;
    }
    run_on_small_disk("resources::full_disk_is_reported_and_loses_no_data", 4);
}

/// Runs the test `name` in a child process, on a file system of `mib` MiB that only the child sees. A file
/// named `ballast` takes 1 MiB of it. Linux lets any user mount a file system in a private namespace. On a
/// machine that forbids this, the test is skipped.
pub(super) fn run_on_small_disk(name: &str, mib: u64) {
    let root = super::directory();
    let mount = format!("mount -t tmpfs -o size={mib}m none '{}' && ", root.path().display());
    let ballast =
        format!("dd if=/dev/zero of='{}/ballast' bs=1024 count=1024 2>/dev/null && ", root.path().display());
    let test = this_test(name);
    for unshare in ["unshare --map-root-user --mount", "unshare --mount"] {
        // In a user namespace, root cannot enter another user's private folder, which may hold this program.
        if !shell(&format!("{unshare} sh -c \"{mount}{test} --list\""), root.path()).status.success() {
            continue;
        }
        let script = format!("{unshare} sh -c \"{mount}{ballast}exec {test}\"");
        check_child(&shell(&script, &root.path().join("kv")));
        return;
    }
    // This does what `launcher::skip` does. A dependency on that crate would add it to the students' builds.
    let requirement = format!("{name} needs `unshare` from util-linux, with user namespaces or as root");
    assert!(
        std::env::var_os("TINYKV_NO_SKIPS").is_none(),
        "this test must not be skipped in CI: {requirement}"
    );
    std::io::Write::write_all(&mut std::io::stderr(), format!("SKIPPED: {requirement}\n").as_bytes())
        .unwrap();
}
