//! Tests for bulk downloads, rosters and gradebooks. None of them runs a compiler.

mod authorship;
mod candidates;
mod changes;
mod copies;
mod decisions;
mod downloads;
mod evidence;
mod generated;
mod git;
mod gradebooks;
mod imports;
mod job;
mod limits;
mod pages;
mod platforms;
mod policies;
mod pushes;
mod repositories;
mod rosters;
mod rows;
mod seeds;
mod servers;
mod storage;
mod stub;
mod terms;
mod web;

use std::fs;
use std::io::{Cursor, Write as _};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn write(file: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, content).unwrap();
}

/// Creates a folder with these files. Each file contains its own name.
fn folder(files: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    files.iter().for_each(|file| write(&dir.path().join(file), file));
    dir
}

/// Returns an uncompressed zip archive with these files. Each file contains `content of ` and its name.
fn zipped(files: &[&str]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    for file in files {
        zip.start_file(*file, options).unwrap();
        write!(zip, "content of {file}").unwrap();
    }
    zip.finish().unwrap().into_inner()
}
