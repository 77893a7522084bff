//! Reads a source tree into memory, adds extra files to it, and writes the result to disk.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::read_text;
use crate::syntax::Crates;

/// The file that marks a folder as a generated student tree, and lists the parts that the student must write.
pub const MARK: &str = "labs/stamped.toml";

/// The files and folders at the repository's root that belong to the course. When the course is copied, only
/// these and the folders of its crates are included.
pub const TOP: [&str; 17] = [
    ".cargo",
    ".ci",
    ".gitattributes",
    ".gitignore",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "Makefile",
    "README.md",
    "clippy.toml",
    "course.toml",
    "docs",
    "labs",
    "rust-toolchain.toml",
    "rustfmt.toml",
];

/// The file into which `git archive` writes the commit hash, so that an exported copy of the course knows its
/// version. See `.gitattributes`.
pub const COMMIT_FILE: &str = "kv/cli/commit";

/// Files by their path below the root.
pub type Files = BTreeMap<PathBuf, Content>;

/// The contents and the executable bit of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// The file's contents.
    pub bytes: Vec<u8>,
    /// Whether the file is executable.
    pub executable: bool,
}

impl Content {
    /// Creates a non-executable file with the contents `text`.
    pub fn new(text: impl Into<Vec<u8>>) -> Content {
        Content { bytes: text.into(), executable: false }
    }
}

/// Lists the files of the tree at `root` that git tracks or would track, or all files if it is not a
/// repository. Skips generated student trees inside it, and the entries of `leave_out`, which are files, or
/// folders with a trailing slash.
pub fn names(root: &Path, leave_out: &[String]) -> Result<Vec<PathBuf>> {
    let names = if root.join(".git").exists() {
        list_with_git(root, &["--cached", "--others", "--exclude-standard"])?
    } else {
        let mut names = Vec::new();
        walk(root, Path::new(""), &mut names)?;
        names
    };
    let nested: Vec<PathBuf> = names
        .iter()
        .filter(|name| name.ends_with(MARK) && name.as_path() != Path::new(MARK))
        .filter_map(|name| name.ancestors().nth(2).map(Path::to_path_buf))
        .collect();
    let mut kept: Vec<PathBuf> = names
        .into_iter()
        .filter(|name| !left_out(name, leave_out) && !nested.iter().any(|folder| name.starts_with(folder)))
        .filter(|name| root.join(name).is_file())
        .collect();
    kept.sort();
    kept.dedup();
    Ok(kept)
}

/// Returns the files below `root` that `git ls-files` lists with `options`.
pub fn list_with_git(root: &Path, options: &[&str]) -> Result<Vec<PathBuf>> {
    let output = Command::new("git")
        .args(["ls-files", "-z"])
        .args(options)
        .current_dir(root)
        .output()
        .context("cannot run git, which is needed to list the repository's files")?;
    ensure!(output.status.success(), "git: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    let listed = output.stdout.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    Ok(listed
        .map(|name| OsStr::from_bytes(name).into())
        .filter(|name: &PathBuf| !is_metadata(name))
        .collect())
}

/// Returns whether a desktop has written `file` to describe a folder or another file, as macOS writes
/// `.DS_Store` and `._lib.rs`.
fn is_metadata(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("._") || [".DS_Store", "Thumbs.db", "desktop.ini"].contains(&&*name)
}

/// Returns whether `file` is an editor's swap, lock or backup file.
fn is_editor_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(".#") || ["~", "#", "swp", ".swo", ".swn"].iter().any(|end| name.ends_with(end))
}

/// Returns the abbreviated commit of the course at `root`, which is a git checkout or the output of
/// `git archive`.
pub fn commit(root: &Path) -> Option<String> {
    if !root.join(".git").exists() {
        let text = std::fs::read_to_string(root.join(COMMIT_FILE)).ok()?;
        return text.get(..7).filter(|hash| hash.chars().all(|c| c.is_ascii_hexdigit())).map(str::to_owned);
    }
    let mut git = Command::new("git");
    git.args(["describe", "--always", "--dirty", "--abbrev=7", "--exclude=*"]).current_dir(root);
    let output = git.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the name of the course release from which `files` were generated: the commit at `root`, or a
/// content hash if there is no commit.
pub fn release(root: &Path, files: &Files) -> String {
    commit(root).unwrap_or_else(|| {
        let mut hasher = blake3::Hasher::new();
        for content in files.values() {
            hasher.update(&content.bytes);
        }
        hasher.finalize().to_hex()[..7].to_owned()
    })
}

/// Returns whether `leave_out` lists `file` or a folder that contains it.
pub fn left_out(file: &Path, leave_out: &[String]) -> bool {
    leave_out.iter().any(|entry| match entry.strip_suffix('/') {
        Some(folder) => file.starts_with(folder),
        None => file == Path::new(entry),
    })
}

/// Reads into memory the files below `root` that [`names`] lists: those that git tracks or would track,
/// or all files if `root` is not a git repository, except for the paths in `leave_out`.
pub fn files(root: &Path, leave_out: &[String]) -> Result<Files> {
    read(root, names(root, leave_out)?)
}

/// Reads the course's own files from the repository at `root`, except the paths in `leave_out`.
///
/// Unknown files and folders directly in `root` are skipped. An instructor may keep submissions, grades or a
/// secret grading key there, and these must not reach students.
pub fn of_course(root: &Path, leave_out: &[String]) -> Result<Files> {
    read(root, names_of_course(root, leave_out)?)
}

/// Lists the files that [`of_course`] reads.
pub fn names_of_course(root: &Path, leave_out: &[String]) -> Result<Vec<PathBuf>> {
    let crates = Crates::find(root)?;
    let is_course_entry = |top: &OsStr| {
        TOP.iter().any(|known| top == *known) || crates.folders().any(|folder| folder.starts_with(top))
    };
    let mut names = names(root, leave_out)?;
    names.retain(|name| name.iter().next().is_some_and(is_course_entry));
    Ok(names)
}

fn read(root: &Path, names: Vec<PathBuf>) -> Result<Files> {
    let read = |name: PathBuf| {
        let path = root.join(&name);
        let bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let executable = path.metadata()?.permissions().mode() & 0o111 != 0;
        Ok((name, Content { bytes, executable }))
    };
    names.into_iter().map(read).collect()
}

/// Reads the files below `folder` and adds them to `files`. The placeholder `{{part}}` in their text is
/// replaced with `part`, the id of a course part.
pub fn overlay(folder: &Path, part: &str, files: &mut Files) -> Result<()> {
    overlay_selected(folder, part, &|_| true, files)
}

/// Does what [`overlay`] does, for the files whose paths below `folder` are selected.
pub fn overlay_selected(
    folder: &Path,
    part: &str,
    is_selected: &dyn Fn(&Path) -> bool,
    files: &mut Files,
) -> Result<()> {
    let mut names = Vec::new();
    if folder.is_dir() {
        walk(folder, Path::new(""), &mut names)?;
    }
    for name in names.into_iter().filter(|name| !is_editor_file(name) && is_selected(name)) {
        let text = read_text(folder.join(&name))?;
        files.insert(name, Content::new(text.replace("{{part}}", part)));
    }
    Ok(())
}

/// Writes `files` to the folder `out`. Without `overwrite`, `out` must be new or empty. With `overwrite`,
/// unchanged files are left untouched, so that cargo does not rebuild them, and other files are deleted,
/// except below `target`.
pub fn write(files: &Files, out: &Path, overwrite: bool) -> Result<()> {
    let mut old = Vec::new();
    if out.is_dir() {
        walk(out, Path::new(""), &mut old)?;
        ensure!(overwrite || old.is_empty(), "{} is not empty: choose a new or empty folder", out.display());
    }
    for name in old.iter().filter(|name| !files.contains_key(*name) && !name.starts_with("target")) {
        std::fs::remove_file(out.join(name))?;
    }
    for (name, content) in files {
        let path = out.join(name);
        if std::fs::read(&path).is_ok_and(|bytes| bytes == content.bytes) {
            continue;
        }
        let Some(folder) = path.parent() else { bail!("{} has no parent folder", path.display()) };
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        std::fs::write(&path, &content.bytes).with_context(|| format!("cannot write {}", path.display()))?;
        if content.executable {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

/// Appends `-label` to the version of a workspace's packages. Cargo identifies a package by its name, version
/// and path *within* the workspace, so two copies that share a target folder would otherwise use each other's
/// libraries.
///
/// The copy cannot be published. Its path dependencies lose their version requirements, which the new version
/// would not meet.
pub fn relabel(files: &mut Files, label: &str) -> Result<()> {
    let text = |files: &Files, name: &str| -> Result<String> {
        let content = files.get(Path::new(name)).with_context(|| {
            format!("cannot set package versions: the copied workspace has no {name} file")
        })?;
        Ok(std::str::from_utf8(&content.bytes)?.to_string())
    };
    let manifest = text(files, "Cargo.toml")?;
    let Some(version) =
        manifest.lines().find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'))
    else {
        return Ok(());
    };
    let old = format!("version = \"{version}\"");
    let new = format!("version = \"{version}-{label}\"");
    let relabel_line = |line: &str| match line.trim_end() {
        "publish = true" => line.replace("true", "false"),
        key if key == old => line.replace(&old, &new),
        key if key.contains("path = ") => line.replace(&format!(", {old}"), ""),
        _ => line.to_owned(),
    };
    let relabeled: String = manifest.split_inclusive('\n').map(relabel_line).collect();
    files.insert("Cargo.toml".into(), Content::new(relabeled));
    if let Ok(lock) = text(files, "Cargo.lock") {
        let is_workspace_package = |block: &str| !block.contains("\nsource = ");
        let blocks = lock
            .split("\n\n")
            .map(|block| if is_workspace_package(block) { block.replace(&old, &new) } else { block.into() });
        files.insert("Cargo.lock".into(), Content::new(blocks.collect::<Vec<_>>().join("\n\n")));
    }
    Ok(())
}

/// Adds the paths of all files below `root/folder` to `names`, skipping `.git`, `target` and a desktop's
/// metadata.
fn walk(root: &Path, folder: &Path, names: &mut Vec<PathBuf>) -> Result<()> {
    let path = root.join(folder);
    for entry in std::fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))? {
        let entry = entry?;
        let name = folder.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_file() && !is_metadata(&name) {
            names.push(name);
        } else if kind.is_dir() && entry.file_name() != ".git" && entry.file_name() != "target" {
            walk(root, &name, names)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overlay_keeps_hidden_files_except_those_of_editors_and_desktops() {
        let (folder, mut files) = (tempfile::tempdir().unwrap(), Files::new());
        for name in [".gitlab-ci.yml", ".a.swp", ".#a", "#a#", "a~", ".DS_Store"] {
            std::fs::write(folder.path().join(name), "{{part}}").unwrap();
        }
        overlay(folder.path(), "2b", &mut files).unwrap();
        assert_eq!(files, Files::from([(".gitlab-ci.yml".into(), Content::new("2b"))]));
    }

    #[test]
    fn a_relabeled_workspace_requires_no_version_of_its_own_packages() {
        let before = "version = \"1.2.0\"\npublish = true\nown = { path = \"own\", version = \"1.2.0\" }\n";
        let after = "version = \"1.2.0-copy\"\npublish = false\nown = { path = \"own\" }\n";
        let foreign = "foreign = { optional = true, version = \"1.2.0\" }\n";
        let mut files = Files::from([("Cargo.toml".into(), Content::new([before, foreign].concat()))]);
        relabel(&mut files, "copy").unwrap();
        assert_eq!(files[Path::new("Cargo.toml")], Content::new([after, foreign].concat()));
    }
}
