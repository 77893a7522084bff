//! Reads a submission into memory: a folder, an archive, or archives nested in either.
//!
//! Nothing is unpacked to a path that the student chose, and links are never followed.

mod archive;
mod locate;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use course::syntax::is_rust;
use labs::submission::sources::Sources;
use labs::submission::{Note, Rules};

pub(crate) use archive::is_archive;
pub(crate) use locate::UNUSED_CODE;

/// Maximum number of archives inside each other.
const NESTING_MAX: usize = 4;
/// Maximum number of archives in one submission.
const ARCHIVES_MAX: usize = 200;
/// The maximum size of an archive inside the course tree that is searched for unused code.
const INNER_ARCHIVE_BYTES_MAX: u64 = 32 << 20;

/// Reads the submission at `path` and finds the course tree in it. Returns the files by their path in that
/// tree, with notes about how the submission was interpreted.
///
/// # Errors
/// The submission is damaged, ambiguous or has no source files, or the operating system cannot read it.
/// `is_system_error` tells the last case from the others.
pub fn open(path: &Path, rules: &Rules) -> Result<(Sources, Vec<Note>)> {
    let listing = Listing::read(path, &|sources| locate::candidate_roots(sources, rules))?;
    match (locate::find_course_tree(&listing.sources, rules)?, listing.failure) {
        (Some((mut tree, notes)), None) => {
            add_inner_archives(&mut tree, listing.inner_archives);
            Ok((tree, notes))
        }
        // The unreadable archive may hold the real work, and the readable files only an old copy.
        (_, Some(error)) => Err(error),
        (None, None) => bail!(
            "the submission contains no source file of the course: submit the archive that `make handin` \
             writes, or the whole tree"
        ),
    }
}

/// Adds the Rust files of the `archives` in the course `tree`, as if each archive were a folder. They are never compiled,
/// but may be the student's finished work, so the submission rules compare them with the tree's own files.
fn add_inner_archives(tree: &mut Sources, archives: Vec<(PathBuf, File)>) {
    let mut listing = Listing::default();
    for (name, file) in archives {
        if file.metadata().is_ok_and(|metadata| metadata.len() <= INNER_ARCHIVE_BYTES_MAX) {
            // A damaged backup costs no points.
            let _ = listing.add_archive(&name, file);
        }
    }
    tree.files
        .extend(listing.sources.files.into_iter().filter(|(file, content)| is_rust(file) && content.is_ok()));
}

/// Returns whether the archive at `path`, or an archive in it, has a Rust source file.
///
/// # Errors
/// An archive cannot be read.
pub(crate) fn has_rust(path: &Path) -> Result<bool> {
    let has_rust = |sources: &Sources| sources.files.keys().any(|file| is_rust(file));
    let listing = Listing::read(path, &|sources| has_rust(sources).then(PathBuf::new).into_iter().collect())?;
    let has_rust_files = has_rust(&listing.sources);
    listing.failure.filter(|_| !has_rust_files).map_or(Ok(has_rust_files), Err)
}

/// Returns whether the operating system caused `error`. Such an error is not the student's fault.
pub(crate) fn is_system_error(error: &anyhow::Error) -> bool {
    error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>())
        .any(|io| io.raw_os_error().is_some())
}

/// The files of a submission. The files of a nested archive are listed as if the archive were a folder.
#[derive(Default)]
struct Listing {
    sources: Sources,
    /// Nested archives that have not been read yet.
    pending_archives: Vec<(PathBuf, File)>,
    /// The archives inside a course tree, by their paths in that tree.
    inner_archives: Vec<(PathBuf, File)>,
    /// Why a nested archive could not be read.
    failure: Option<anyhow::Error>,
    /// Bytes that have been unpacked, including those that were skipped.
    unpacked_bytes: u64,
    /// Bytes of nested archives that have been copied to temporary files.
    copied_bytes: u64,
}

impl Listing {
    /// Lists the submission at `path`. `roots` returns the course trees among the files that are listed so
    /// far.
    fn read(path: &Path, roots: &dyn Fn(&Sources) -> BTreeSet<PathBuf>) -> Result<Listing> {
        let mut listing = Listing::default();
        let kind = path.metadata().with_context(|| format!("cannot open {}", path.display()))?.file_type();
        if kind.is_dir() {
            listing.add_folder(path)?;
        } else {
            // Opening a pipe would block until another process writes to it.
            ensure!(kind.is_file(), "the submission is not a regular file: submit the archive itself");
            let mut file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
            match path.file_name().filter(|name| Path::new(name).extension().is_some_and(|end| end == "rs")) {
                Some(name) => listing.sources.add(Path::new(name), &mut file)?,
                None => listing.add_archive(Path::new(""), file)?,
            }
        }
        for _ in 0..NESTING_MAX {
            let roots = roots(&listing.sources);
            for (name, file) in std::mem::take(&mut listing.pending_archives) {
                if let Some(path_in_tree) = roots.iter().find_map(|root| name.strip_prefix(root).ok()) {
                    listing.inner_archives.push((path_in_tree.to_owned(), file));
                    continue;
                }
                let read_result = listing.add_archive(&name, file);
                let failure = read_result.with_context(|| format!("cannot read {}", name.display())).err();
                listing.failure = listing.failure.or(failure);
            }
        }
        Ok(listing)
    }

    fn add_folder(&mut self, root: &Path) -> Result<()> {
        let archives = &mut self.pending_archives;
        self.sources.add_folder(root, &mut |name| {
            let path = root.join(name);
            let mut file = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
            if archives.len() < ARCHIVES_MAX && archive::may_be_archive(name, &archive::read_head(&mut file)?)
            {
                archives.push((name.to_owned(), file));
            }
            Ok(())
        })?;
        archives.sort_by(|(left, _), (right, _)| left.cmp(right));
        Ok(())
    }
}
