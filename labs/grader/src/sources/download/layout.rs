//! Lists folders, and classifies each as a folder of submissions, a folder that only wraps another one, or
//! one student's source tree.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::gradescope;
use super::names::{self, Site};

/// An entry of a folder.
pub struct Item {
    pub name: String,
    pub path: PathBuf,
}

impl Item {
    /// Returns whether the entry may be a submission, or may contain submissions.
    pub fn is_candidate(&self) -> bool {
        !names::is_hidden(&self.name) && (self.path.is_dir() || !names::is_document(&self.name))
    }
}

/// Lists `folder` in the order of names, without the canonical paths in `ignored`.
pub fn list(folder: &Path, ignored: &[PathBuf]) -> Result<Vec<Item>> {
    let unreadable = || format!("cannot list {}", folder.display());
    let mut items = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let path = entry.path().canonicalize().unwrap_or_else(|_| entry.path());
        // A folder that contains nothing but the output folder is not a submission either.
        let is_parent =
            !entry.path().is_symlink() && ignored.iter().any(|ignored_path| ignored_path.starts_with(&path));
        if !(ignored.contains(&path) || (is_parent && list(&path, ignored)?.is_empty())) {
            items.push(Item { name: names::name_to_string(&entry.file_name()), path: entry.path() });
        }
    }
    items.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(items)
}

/// Returns whether `folder` is a bulk download from a platform such as Canvas, judging by its name and the
/// names of its entries `items`.
pub fn is_platform_download(folder: &Path, items: &[Item]) -> bool {
    classroom_prefix(folder, items).is_some()
        || items.iter().any(|item| item.name == gradescope::FILE || names::parse(&item.name).is_some())
}

/// Returns whether the file names in `items` match Canvas's naming pattern only by accident, as
/// `raft_2026_12_alice.zip` and `raft_2026_12_bob.zip` do. The sign is that different files would have the
/// same user id and attachment id, which never happens in a real Canvas download.
pub fn only_resembles_canvas(items: &[Item]) -> bool {
    let mut files = BTreeMap::new();
    let parsed = items.iter().filter(|item| item.is_candidate()).filter_map(|item| names::parse(&item.name));
    parsed.filter(|parsed| parsed.site == Site::Canvas).any(|parsed| {
        let stem = names::stem(&parsed.original_name).to_owned();
        *files.entry((parsed.submitter, parsed.id, parsed.upload_order)).or_insert(stem.clone()) != stem
    })
}

/// Returns the prefix `NAME-` of the students' repositories if `folder` is a GitHub Classroom download, which
/// is named `NAME-submissions`.
pub fn classroom_prefix(folder: &Path, items: &[Item]) -> Option<String> {
    let prefix = folder.file_name()?.to_str()?.strip_suffix("submissions")?;
    let is_used = prefix.ends_with('-') && items.iter().any(|item| item.name.starts_with(prefix));
    is_used.then(|| prefix.to_owned())
}

/// Returns whether `folder` is a single submission, as opposed to a folder with the submissions of a whole
/// class. It is a single submission if it looks like the course's source tree, or a part of it. `items` lists
/// the folder's contents.
pub fn is_single_submission(folder: &Path, items: &[Item]) -> bool {
    let mut candidates = items.iter().filter(|item| item.is_candidate()).peekable();
    let is_loose = |item: &Item| names::is_source(&item.name) && names::parse(&item.name).is_none();
    ["raft/src", "kv/src", "scheduler/src", "src"].iter().any(|sources| folder.join(sources).is_dir())
        || (candidates.peek().is_some() && candidates.all(is_loose))
}

/// Returns whether `path` is a file that starts like a zip archive.
pub fn is_zip(path: &Path) -> bool {
    let mut magic = [0; 2];
    path.is_file()
        && std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
        && magic == *b"PK"
}
