//! Examines the contents of an uploaded file or folder: whether it has code, and which version it is.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use labs::submission::sources;

use super::names;
use crate::submission::intake;

/// Maximum depth of the folders in a submission. The submission rules read no deeper.
pub const DEPTH_MAX: usize = 64;
/// The number of bytes of a text in which links and code are searched.
const TEXT_BYTES_MAX: u64 = 64 << 10;
/// The number of bytes of each file that its hash covers.
const HASHED_BYTES_MAX: u64 = 64 << 20;

/// What an upload contains. A folder contains the greatest of what its entries contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// A report, a picture, a log or the like.
    NoCode,
    /// A text with a link, a patch or pasted code, which only a person can follow up.
    Pointer,
    /// Folders that are nested more than [`DEPTH_MAX`] deep.
    TooDeep,
    /// Rust source, or an archive that has some or cannot be read.
    Code,
}

/// Examines the upload at `path`, whose original file name is `name`. Archives are opened only if
/// `open_archives` is set, and otherwise count as code.
pub fn classify_upload(path: &Path, name: &str, open_archives: bool) -> Content {
    if !path.is_dir() {
        return classify_file(path, name, open_archives);
    }
    // The grader reports the error of a folder that cannot be read.
    let Ok((files, is_too_deep)) = list_files(path) else { return Content::Code };
    let mut content = if is_too_deep { Content::TooDeep } else { Content::NoCode };
    for file in files.iter().map(|file| path.join(file)) {
        let name = names::name_to_string(file.file_name().unwrap_or_default());
        content = content.max(if file.is_symlink() {
            Content::Code
        } else {
            classify_file(&file, &name, open_archives)
        });
        if content == Content::Code {
            break;
        }
    }
    content
}

fn classify_file(path: &Path, name: &str, open_archives: bool) -> Content {
    let mut head = Vec::new();
    // Opening a pipe would block.
    let read_result = path.is_file().then(|| File::open(path)?.take(TEXT_BYTES_MAX).read_to_end(&mut head));
    if !matches!(read_result, Some(Ok(_))) || names::is_rust(name) {
        return Content::Code;
    }
    if intake::is_archive(&head) || names::is_archive(name) {
        // Office documents are zip archives too.
        let is_document = names::is_document(name);
        let has_code = !open_archives && !is_document || intake::has_rust(path).unwrap_or(!is_document);
        return if has_code { Content::Code } else { Content::NoCode };
    }
    let text = String::from_utf8_lossy(&head);
    let is_text = !head.contains(&0) && !text.starts_with("%PDF");
    let has_link = ["http://", "https://", "github.com", "gitlab.com"].iter().any(|link| text.contains(link));
    let has_code = text.contains("diff --git") || text.contains("fn ") && text.contains('{');
    let is_pointer = is_text && (has_link || has_code)
        || text.lines().next().is_some_and(|line| line.ends_with("git bundle"));
    if is_pointer { Content::Pointer } else { Content::NoCode }
}

/// Returns a hash of the file or folder at `path`, which is the same for each copy of it.
pub fn hash(path: &Path) -> String {
    let mut files = if path.is_dir() { list_files(path).unwrap_or_default().0 } else { vec![PathBuf::new()] };
    // Classroom 50 rewrites these files in each clone.
    files.retain(|file| !["result.json", "results.json"].map(Path::new).contains(&&**file));
    let mut hasher = blake3::Hasher::new();
    for name in files {
        let file = if path.is_dir() { path.join(&name) } else { path.to_owned() };
        hasher.update(name.as_os_str().as_encoded_bytes()).update(&[0]);
        let is_regular = file.is_file() && (file == path || !file.is_symlink());
        if let Some(Ok(file)) = is_regular.then(|| File::open(file)) {
            // The grader reports a file that cannot be read.
            let _ = hasher.update_reader(file.take(HASHED_BYTES_MAX));
        }
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

/// Lists the files below `root`, without hidden files and build output. Also returns whether folders were
/// left out because of their depth.
fn list_files(root: &Path) -> std::io::Result<(Vec<PathBuf>, bool)> {
    let (mut files, mut folders, mut is_too_deep) = (Vec::new(), vec![PathBuf::new()], false);
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let name = folder.join(entry.file_name());
            if names::is_hidden(&entry.file_name().to_string_lossy()) {
                continue;
            }
            match entry.file_type()?.is_dir() {
                false => files.push(name),
                true if name.iter().count() > DEPTH_MAX => is_too_deep = true,
                true => folders.extend((!sources::is_skipped(&name)).then_some(name)),
            }
        }
    }
    files.sort();
    Ok((files, is_too_deep))
}
