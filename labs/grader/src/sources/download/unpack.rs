//! Unpacks a zipped bulk download. A broken or oversized entry affects only the student who submitted it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use progress::Progress;
use zip::ZipArchive;

use super::content::DEPTH_MAX;
use super::names::{is_document, is_hidden, shorten};
use crate::text::plain;

/// Maximum unpacked size of one student's files, in bytes.
const STUDENT_BYTES_MAX: u64 = 512 << 20;
/// Maximum number of files of one student.
const STUDENT_FILES_MAX: usize = 50_000;
/// Maximum unpacked size of a download, in bytes.
const TOTAL_BYTES_MAX: u64 = 32 << 30;
/// Maximum number of files that are unpacked from a download.
const TOTAL_FILES_MAX: usize = 2_000_000;

/// The entries of a zipped bulk download that were skipped or could not be unpacked.
#[derive(Default)]
pub struct UnpackProblems {
    /// Archive entries that were skipped because unpacking them is unsafe, each with the reason.
    pub skipped: Vec<(String, String)>,
    /// Files that could not be unpacked and were left empty, each with the cause.
    pub failed: Vec<(PathBuf, String)>,
}

/// Unpacks `archive` into the empty folder `destination`, without links, `.git` folders and build output.
pub fn unpack(archive: &Path, destination: &Path) -> Result<UnpackProblems> {
    unpack_within(archive, destination, STUDENT_BYTES_MAX)
}

fn unpack_within(archive: &Path, destination: &Path, student_bytes_max: u64) -> Result<UnpackProblems> {
    let mut zip = ZipArchive::new(io::BufReader::new(File::open(archive)?))?;
    let mut problems = UnpackProblems::default();
    let mut files = Vec::new();
    for index in 0..zip.len() {
        let name = zip.name_for_index(index).and_then(Result::ok).unwrap_or_default().into_owned();
        let is_link = zip.by_index_raw(index).is_ok_and(|entry| entry.is_symlink());
        match components(&name) {
            None => problems.skipped.push((name, "the entry's path points outside the download".into())),
            Some(path) if name.ends_with(['/', '\\']) || is_unwanted(&path) => {}
            Some(_) if is_link => problems.skipped.push((name, "a symbolic link".into())),
            Some(path) => files.push((index, path)),
        }
    }
    ensure!(files.len() <= TOTAL_FILES_MAX, "the download has more than {TOTAL_FILES_MAX} files");
    let depth = common_prefix_depth(&files);
    let (mut used, mut total) = (BTreeMap::<&str, (u64, usize)>::new(), 0);
    let progress = Progress::new("unpacking", files.len() as u64);
    for (position, (index, path)) in files.iter().enumerate() {
        progress.update(position as u64, format!("{position} of {} files", files.len()));
        let (bytes, count) = used.entry(&path[depth]).or_default();
        let file = destination.join(path.iter().collect::<PathBuf>());
        *count += 1;
        if *count > STUDENT_FILES_MAX {
            let reason = format!("the submission has more than {STUDENT_FILES_MAX} files");
            problems.failed.extend((*count == STUDENT_FILES_MAX + 1).then_some((file, reason)));
            continue;
        }
        let bytes_left = student_bytes_max - *bytes;
        match create_file(&file).and_then(|out| copy_limited(zip.by_index(*index)?, out, bytes_left)) {
            Ok(written) => (*bytes, total) = (*bytes + written, total + written),
            Err(error) => {
                // The empty file keeps the student in the listing.
                let _ = File::create(&file);
                let name = plain(&path.join("/"));
                let reason = format!("cannot unpack {name}: {error:#}. Unpack the download yourself");
                problems.failed.extend((!is_document(&name)).then_some((file, reason)));
            }
        }
        ensure!(total <= TOTAL_BYTES_MAX, "the download unpacks to more than {} GiB", TOTAL_BYTES_MAX >> 30);
    }
    Ok(problems)
}

fn create_file(file: &Path) -> Result<File> {
    fs::create_dir_all(file.parent().context("the archive entry has no file name")?)?;
    Ok(File::create(file)?)
}

fn copy_limited(entry: impl Read, mut out: File, bytes_left: u64) -> Result<u64> {
    let written = io::copy(&mut entry.take(bytes_left + 1), &mut out)?;
    ensure!(written <= bytes_left, "the submission is larger than {} MiB", STUDENT_BYTES_MAX >> 20);
    Ok(written)
}

/// Splits the path of a file in an archive into its components, at both `/` and `\`. Returns `None` if a
/// component is `..`, because the file could then be unpacked outside the destination folder.
fn components(name: &str) -> Option<Vec<String>> {
    let parts = name.split(['/', '\\']).filter(|part| !matches!(*part, "" | "."));
    let mut path: Vec<_> =
        parts.map(|part| (part != "..").then(|| shorten(&part.replace('\0', " ")))).collect();
    // A few levels more than are ever read show that the folder is too deep.
    path.drain((2 * DEPTH_MAX).min(path.len().saturating_sub(1))..path.len().saturating_sub(1));
    path.into_iter().collect()
}

fn is_unwanted(path: &[String]) -> bool {
    let Some((_, folders)) = path.split_last() else { return true };
    // A top folder may be a student's name, and a folder below `src` may be a module.
    let mut outside_sources = folders.iter().skip(1).take_while(|name| *name != "src");
    folders.iter().any(|name| name == ".git" || name == "__MACOSX")
        || outside_sources.any(|name| name == "target")
        || (folders.is_empty() && is_hidden(&path[0]))
}

/// Returns the number of leading folders that the paths of all `files` have in common. The path component
/// after those folders identifies the student.
fn common_prefix_depth(files: &[(usize, Vec<String>)]) -> usize {
    let Some((_, first)) = files.first() else { return 0 };
    let is_shared = |n: &usize| files.iter().all(|(_, path)| path.len() > n + 1 && path[*n] == first[*n]);
    (0..first.len()).take_while(is_shared).count()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn an_oversized_entry_affects_only_its_student() {
        let dir = tempfile::tempdir().unwrap();
        let (archive, destination) = (dir.path().join("all.zip"), dir.path().join("out"));
        let mut zip = zip::ZipWriter::new(File::create(&archive).unwrap());
        for (name, size) in [("all/alice/a.rs", 60), ("all/alice/b.rs", 60), ("all/bob/a.rs", 100)] {
            zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
            zip.write_all(&vec![b'x'; size]).unwrap();
        }
        zip.finish().unwrap();
        let problems = unpack_within(&archive, &destination, 100).unwrap();
        let failed: Vec<_> = problems.failed.into_iter().map(|(file, _)| file).collect();
        assert_eq!(failed, [destination.join("all/alice/b.rs")]);
        assert_eq!(fs::read(destination.join("all/bob/a.rs")).unwrap().len(), 100);
    }
}
