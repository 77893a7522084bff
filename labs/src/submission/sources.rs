//! An in-memory copy of the files in a student's tree that the submission rules examine.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::handout;

/// Maximum size in bytes of a submitted text file: about twenty times that of the course's longest source
/// file.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// Maximum size in bytes of `labs/handout.zip`, the archive of the files that the student received.
const HANDOUT_BYTES_MAX: u64 = 16 << 20;
/// The maximum total size, in bytes, of the files read from one submission. This is about fifty times the
/// size of the starter code.
const TOTAL_BYTES_MAX: usize = 256 << 20;
/// Maximum number of files.
const FILES_MAX: usize = 50_000;
/// Folders nested more deeply than this are not read.
const DEPTH_MAX: usize = 64;

/// Folders that hold build output, history or third-party code. Below `src`, these are ordinary module names.
const SKIPPED_FOLDERS: [&str; 6] = ["target", ".git", "vendor", "node_modules", "registry", "__MACOSX"];

/// An in-memory copy of a student's files, by their path relative to the top folder of the student's
/// repository. Text is normalized to Unix line endings, without a byte order mark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The contents of each file, or the reason why it cannot be used. An unusable file matters only if the
    /// graded part compiles it.
    pub files: BTreeMap<PathBuf, Result<Vec<u8>, String>>,
    bytes: usize,
}

impl Sources {
    /// Reads a student's source and build files, such as `.rs` and `.toml` files, from the folder `root` and
    /// its subfolders. Symbolic links are not followed.
    ///
    /// # Errors
    /// A folder cannot be read, there are too many files, or their total size is too large.
    pub fn read(root: &Path) -> Result<Sources> {
        let mut sources = Sources::default();
        sources.add_folder(root, &mut |_| Ok(()))?;
        Ok(sources)
    }

    /// Reads the source and build files below `root`, such as `.rs` and `.toml` files, into this set of
    /// submitted files. Calls `other` with the relative path of every other regular file.
    ///
    /// # Errors
    /// As for [`Sources::read`], and the errors of `other`.
    pub fn add_folder(&mut self, root: &Path, other: &mut dyn FnMut(&Path) -> Result<()>) -> Result<()> {
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            let path = root.join(&folder);
            for entry in
                std::fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))?
            {
                let entry = entry?;
                let (name, kind) = (folder.join(entry.file_name()), entry.file_type()?);
                if kind.is_dir() {
                    folders.extend((!is_skipped(&name)).then_some(name));
                } else if !kind.is_file() {
                    self.add_link(&name)?;
                } else if is_relevant(&name) {
                    let unreadable = || format!("cannot read {}", entry.path().display());
                    self.add(&name, &mut File::open(entry.path()).with_context(unreadable)?)?;
                } else {
                    other(&name)?;
                }
            }
        }
        Ok(())
    }

    /// Reads `content` into this set of submitted files, under the path `name`.
    ///
    /// # Errors
    /// `content` cannot be read, or the submission now exceeds the limit on its number of files or on its
    /// total size.
    pub fn add(&mut self, name: &Path, content: &mut dyn Read) -> Result<()> {
        let is_handout = name.ends_with(handout::FILE);
        let limit = if is_handout { HANDOUT_BYTES_MAX } else { TEXT_BYTES_MAX };
        let mut bytes = Vec::new();
        content.take(limit + 1).read_to_end(&mut bytes).with_context(|| format!("in {}", name.display()))?;
        self.bytes += bytes.len();
        let content = if bytes.len() as u64 > limit {
            Err(format!("The file is larger than {} MiB. Split it, or remove generated text.", limit >> 20))
        } else {
            Ok(if is_handout { bytes } else { normalize(bytes) })
        };
        self.insert(name, content)
    }

    /// Adds `name` to this set of submitted files as an unusable entry, because it is a link, a pipe or a
    /// device.
    ///
    /// # Errors
    /// The submission now exceeds the limit on its number of files or on its total size.
    pub fn add_link(&mut self, name: &Path) -> Result<()> {
        self.insert(
            name,
            Err("This is a link or a special file. Put a regular file in its place.".to_owned()),
        )
    }

    fn insert(&mut self, name: &Path, content: Result<Vec<u8>, String>) -> Result<()> {
        self.files.insert(name.to_owned(), content);
        ensure!(
            self.files.len() <= FILES_MAX && self.bytes <= TOTAL_BYTES_MAX,
            "there are more than {FILES_MAX} source files or {} MiB of source code: remove code that is not \
             yours, and submit the archive that `make handin` writes",
            TOTAL_BYTES_MAX >> 20
        );
        Ok(())
    }

    /// Returns the contents of the submitted `file`. Returns `None` if it is missing, too large, or not a
    /// regular file.
    pub fn get(&self, file: impl AsRef<Path>) -> Option<&[u8]> {
        self.files.get(file.as_ref())?.as_deref().ok()
    }

    /// Returns the usable files with their contents.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &[u8])> {
        self.files.iter().filter_map(|(file, content)| Some((file.as_path(), content.as_deref().ok()?)))
    }
}

/// Returns whether `folder` is skipped when a submission is read: it is nested too deeply, or holds build
/// output, history or third-party code.
pub fn is_skipped(folder: &Path) -> bool {
    let mut above_sources = folder.iter().take_while(|name| *name != "src");
    folder.iter().count() > DEPTH_MAX
        || above_sources.any(|name| SKIPPED_FOLDERS.iter().any(|skipped| name == *skipped))
}

/// Returns whether the submission rules examine a file of this name. Other files are not read.
pub fn is_relevant(file: &Path) -> bool {
    let Some(name) = file.file_name().and_then(|name| name.to_str()) else { return false };
    // Editors and archivers leave copies such as `._log.rs` and `.#log.rs`.
    let is_text = !name.starts_with('.') && [".rs", ".toml", ".proto"].iter().any(|end| name.ends_with(end));
    is_text
        || ["Makefile", "rust-toolchain", ".cargo/config", handout::FILE]
            .iter()
            .any(|end| file.ends_with(end))
}

/// Removes a byte order mark and the carriage returns of Windows line endings, as the compiler does.
pub(crate) fn normalize(bytes: Vec<u8>) -> Vec<u8> {
    match String::from_utf8(bytes) {
        Ok(text) => text.trim_start_matches('\u{feff}').replace("\r\n", "\n").into_bytes(),
        Err(error) => error.into_bytes(),
    }
}
