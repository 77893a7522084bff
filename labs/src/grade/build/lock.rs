//! The lock that lets one build at a time use a profile's folder.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

/// The name of the lock that builds share while they wait for another one.
const WAITING: &str = "waiting";

/// Takes the lock that a build holds until it has saved its executable. Cargo writes every selection of a
/// suite to the same file, and releases its own lock earlier. Returns `None` if the file system has no locks,
/// or if the build is cancelled.
pub(super) fn lock_profile(
    target: &Path,
    profile: &str,
    in_background: bool,
    is_cancelled: &dyn Fn() -> bool,
) -> Option<File> {
    std::fs::create_dir_all(target).ok()?;
    let file = lock_file(target, profile)?;
    // This makes a build in the background give way.
    let _waiting = lock_file(target, WAITING).filter(|file| !in_background && file.lock_shared().is_ok());
    for attempt in 0.. {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) if !is_cancelled() => {}
            Err(_) => return None,
        }
        if attempt == 20 && !in_background {
            eprintln!("waiting for another build in {}", target.display());
            eprintln!("If you have suspended that build with Ctrl-Z, press Ctrl-C and run `fg`.");
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Some(file)
}

/// Returns whether a build in the foreground waits for another one in cargo's `target` folder.
pub(crate) fn is_a_build_waiting(target: &Path) -> bool {
    lock_file(target, WAITING).is_some_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

fn lock_file(target: &Path, name: &str) -> Option<File> {
    File::options().append(true).read(true).create(true).open(target.join(format!("{name}.lock"))).ok()
}
