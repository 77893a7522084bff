//! Writes student trees that hold an alternative solution, or the reference solution at the open level.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use course::tree;
use serde::Deserialize;
use stamper::{Level, Open, Stamper};

/// The folder of alternative solutions (*cores*), which show that the tests accept designs other
/// than the reference. Each has a subfolder, whose files are copied over a student tree.
const CORES: &str = "labs/cores";
/// The name of the file that describes an alternative solution, in that implementation's folder.
const CORE_MANIFEST: &str = "core.toml";
/// The name of the optional file with the solver's edits to the starter code.
const PATCH: &str = "solution.patch";

/// The description of an alternative solution that is used to test the course's tests. It is read
/// from `core.toml` in that implementation's folder.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Core {
    /// The course parts that this alternative solution solves.
    parts: Vec<String>,
    /// Whether the solution is a student's tree that ends after `parts`. The later parts are then neither
    /// solved nor tested.
    #[serde(default)]
    stops: bool,
    /// Whether the solution is for the guided level.
    #[serde(default)]
    guided: bool,
    /// Whether the solution is for an open tree without the level's exchanges, in which the store's loop is given.
    #[serde(default)]
    without_exchanges: bool,
}

/// Returns the names of the alternative solutions in `labs/cores`, sorted.
pub fn cores(root: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(root.join(CORES)).with_context(|| format!("cannot read {CORES}"))? {
        let entry = entry?;
        if entry.path().join(CORE_MANIFEST).exists() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Overwrites the starter code in the folder `out` with the source files of the reference solution. To get
/// those files, asks the starter code generator `guided` for a version in which all course parts are solved.
pub(crate) fn restore_reference_files(root: &Path, guided: &Stamper, out: &Path) -> Result<()> {
    let solved = root.join("target/stamped/solved");
    let all = guided.course().parts.iter().map(|part| part.id.clone()).collect();
    guided.stamp(&Open::AllBut(all), &solved, true)?;
    for name in guided.course().student_crates() {
        let folder = guided
            .crates()
            .folder(name)
            .context("cannot find the source folder of a crate that students edit")?;
        copy_files_over(&solved.join(folder), &out.join(folder))?;
    }
    Ok(())
}

/// Writes a student tree with the alternative solution `labs/cores/<name>` to `out`. Returns the tree's stamper,
/// and the ids of the parts that can run the solution's code.
pub fn write_core_tree(root: &Path, name: &str, out: &Path) -> Result<(Stamper, Vec<String>)> {
    let folder = root.join(CORES).join(name);
    let core: Core = toml::from_str(&course::read_text(folder.join(CORE_MANIFEST))?)
        .with_context(|| format!("in {CORES}/{name}/{CORE_MANIFEST}"))?;
    let level = if core.guided { Level::Guided } else { Level::Open };
    let stamper = level.stamper(root)?.in_one_place("stamped");
    let stamper = if core.without_exchanges { stamper.without_exchanges() } else { stamper };
    let mut parts: Vec<String> = stamper.course().parts.iter().map(|part| part.id.clone()).collect();
    if let Some(last) = parts.iter().rposition(|part| core.parts.contains(part)).filter(|_| core.stops) {
        parts.truncate(last + 1);
    }
    let solved = parts.iter().filter(|part| !core.parts.contains(part)).cloned().collect();
    stamper.stamp(&Open::AllBut(solved), out, true)?;
    copy_files_over(&folder, out)?;
    if folder.join(PATCH).exists() {
        // Inside a repository, git would resolve the patch's paths from that repository's top folder.
        let mut git = Command::new("git");
        git.arg("apply").arg(folder.join(PATCH)).current_dir(out).env("GIT_DIR", "/dev/null");
        ensure!(git.status()?.success(), "the starter code has changed: update {CORES}/{name}/{PATCH}");
    }
    Ok((stamper, parts.into_iter().skip_while(|part| !core.parts.contains(part)).collect()))
}

/// Copies the files of the folder `from` into the folder `to`.
fn copy_files_over(from: &Path, to: &Path) -> Result<()> {
    for (name, content) in tree::files(from, &[CORE_MANIFEST.into(), PATCH.into()])? {
        let path = to.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(to))?;
        std::fs::write(path, content.bytes)?;
    }
    Ok(())
}
