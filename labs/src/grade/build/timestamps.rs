//! Repairs the modification times from which cargo would wrongly conclude that a crate is up to date.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};

use super::messages::CargoMessage;
use crate::grade::cargo_dirs::CargoDirs;

/// Makes cargo rebuild the crates whose files have changed in the tree at `root`, whatever their dates. Trees
/// that [`course::tree::write`] keeps up to date, such as the grader's, do not need this.
pub(crate) fn touch_changed_crates(root: &Path, dirs: &CargoDirs) {
    // The build itself reports a missing shell.
    let _ = Command::new("sh").args([&root.join("labs/touch-changed"), &dirs.target, &dirs.build]).output();
}

/// Gives the metadata of each rebuilt crate a modification time of at least `started_at`, the start of its build.
///
/// The compiler may take that file from its incremental cache, with the old time. In the grader, this cache is from
/// another build than the libraries. Cargo would then not rebuild the crate's dependents for the next suite, which
/// would fail to link.
pub(super) fn redate_reused_metadata(lines: &[CargoMessage], started_at: SystemTime) -> Result<()> {
    let files = lines.iter().flat_map(CargoMessage::rebuilt_files);
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "rmeta")) {
        if file.metadata().and_then(|metadata| metadata.modified()).is_ok_and(|time| time < started_at) {
            let redated = File::open(file).and_then(|file| file.set_modified(started_at));
            redated.with_context(|| format!("cannot set the modification time of {}", file.display()))?;
        }
    }
    Ok(())
}
