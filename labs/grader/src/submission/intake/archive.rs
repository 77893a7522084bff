//! Reads archives. The format is detected from the content, because students rename files.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use labs::submission::sources;

use super::{ARCHIVES_MAX, Listing};

/// Maximum number of bytes to unpack from one submission. The entries of a tar archive cannot be skipped
/// without unpacking them, so files that the grader ignores, such as build output, count too.
const UNPACKED_BYTES_MAX: u64 = 16 << 30;
/// Maximum size of a nested archive, which is copied to a temporary file.
const NESTED_BYTES_MAX: u64 = 2 << 30;
/// Maximum size of the headers of one tar entry. The tar reader holds them in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// Memory that the xz decoder may use, in KiB.
const XZ_MEMORY_KIB_MAX: u32 = 256 << 10;

const DAMAGED: &str = "the archive is damaged or incomplete: submit it again";

/// File name extensions of office documents and similar files, which are zip archives internally.
const DOCUMENTS: [&str; 10] = ["docx", "xlsx", "pptx", "odt", "ods", "odp", "pages", "epub", "jar", "crate"];
/// File name extensions that suggest that a file is an archive.
const EXTENSIONS: [&str; 4] = ["zip", "tar", "tgz", "gz"];

#[derive(Clone, Copy)]
enum Format {
    Zip,
    Tar,
    Gzip,
    Bzip2,
    Xz,
    Zstd,
    /// An archive format that the grader recognizes but cannot unpack. The value is the format's name.
    Other(&'static str),
}

/// The magic bytes that identify each archive format, each with its offset in the file.
const SIGNATURES: [(usize, &[u8], Format); 9] = [
    (257, b"ustar", Format::Tar),
    (0, b"PK\x03\x04", Format::Zip),
    (0, b"PK\x05\x06", Format::Zip),
    (0, b"\x1f\x8b", Format::Gzip),
    (0, b"BZh", Format::Bzip2),
    (0, b"\xfd7zXZ\0", Format::Xz),
    (0, b"\x28\xb5\x2f\xfd", Format::Zstd),
    (0, b"7z\xbc\xaf\x27\x1c", Format::Other("7z")),
    (0, b"Rar!\x1a\x07", Format::Other("RAR")),
];

fn detect_format(head: &[u8]) -> Option<Format> {
    let matches = |(offset, bytes, _): &&(usize, &[u8], _)| {
        head.get(*offset..).is_some_and(|rest| rest.starts_with(bytes))
    };
    SIGNATURES.iter().find(matches).map(|(.., format)| *format)
}

/// Returns whether a file that starts with `head` is an archive.
pub fn is_archive(head: &[u8]) -> bool {
    detect_format(head).is_some()
}

/// Reads enough of the beginning of a file to detect its format.
pub fn read_head(content: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    content.take(512).read_to_end(&mut head)?;
    Ok(head)
}

/// Returns whether a file inside a submission is an archive, or is named like one and probably damaged.
pub fn may_be_archive(name: &Path, head: &[u8]) -> bool {
    let has_extension = |list: &[&str]| {
        name.extension().is_some_and(|end| list.iter().any(|extension| end.eq_ignore_ascii_case(extension)))
    };
    let is_hidden = name.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    !is_hidden && !has_extension(&DOCUMENTS) && (detect_format(head).is_some() || has_extension(&EXTENSIONS))
}

impl Listing {
    /// Adds the files of an archive to this listing, as if the archive were a folder at the path `prefix`.
    pub(super) fn add_archive(&mut self, prefix: &Path, mut file: File) -> Result<()> {
        file.rewind()?;
        let format = detect_format(&read_head(&mut file)?);
        file.rewind()?;
        let file = BufReader::new(file);
        let mut unpacked: Box<dyn Read> = match format {
            Some(Format::Zip) => return self.add_zip(prefix, file),
            Some(Format::Tar) => Box::new(file),
            Some(Format::Gzip) => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
            Some(Format::Bzip2) => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
            Some(Format::Xz) => Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, XZ_MEMORY_KIB_MAX)),
            Some(Format::Zstd) => Box::new(ruzstd::decoding::StreamingDecoder::new(file).context(DAMAGED)?),
            Some(Format::Other(name)) => {
                bail!(
                    "the submission is a {name} archive, which is not supported: submit a zip, as `make \
                     handin` writes it"
                )
            }
            None => {
                bail!(
                    "the submission is neither a zip nor a tar archive: submit the archive that `make \
                     handin` writes"
                )
            }
        };
        let head = read_head(&mut unpacked).context(DAMAGED)?;
        let is_tar = matches!(self::detect_format(&head), Some(Format::Tar));
        let mut content = Cursor::new(head).chain(unpacked);
        // Some browsers compress a download a second time.
        if is_tar {
            self.add_tar(prefix, content)
        } else {
            self.add_entry(&prefix.join("unpacked"), &mut content)
        }
    }

    fn add_zip(&mut self, prefix: &Path, file: impl Read + Seek) -> Result<()> {
        let mut archive = zip::ZipArchive::new(file).context(DAMAGED)?;
        for index in 0..archive.len() {
            let entry = archive.by_index_raw(index).context(DAMAGED)?;
            let Some(name) = file_name(prefix, &entry.name().context(DAMAGED)?) else { continue };
            ensure!(!entry.encrypted(), "the archive has a password: submit it without one");
            if entry.is_symlink() {
                self.sources.add_link(&name)?;
                continue;
            }
            drop(entry);
            let unsupported = "the archive uses an unsupported compression method: submit a plain zip";
            self.add_entry(&name, &mut archive.by_index(index).context(unsupported)?)?;
        }
        Ok(())
    }

    fn add_tar(&mut self, prefix: &Path, content: impl Read) -> Result<()> {
        let allowance = Cell::new(HEADER_BYTES_MAX);
        let mut archive = tar::Archive::new(LimitedReader { content, bytes_left: &allowance });
        for entry in archive.entries()? {
            let mut entry = entry.context(DAMAGED)?;
            self.count_unpacked_bytes(entry.size().saturating_add(512))?;
            allowance.set(entry.size() + HEADER_BYTES_MAX);
            let Some(name) = file_name(prefix, &String::from_utf8_lossy(&entry.path_bytes())) else {
                continue;
            };
            match entry.header().entry_type() {
                tar::EntryType::Regular | tar::EntryType::Continuous => self.add_entry(&name, &mut entry)?,
                tar::EntryType::Directory | tar::EntryType::XGlobalHeader => {}
                _ => self.sources.add_link(&name)?,
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, name: &Path, content: &mut dyn Read) -> Result<()> {
        if sources::is_relevant(name) {
            return self.sources.add(name, content).map_err(|error| match error.is::<io::Error>() {
                true => error.context(DAMAGED),
                false => error,
            });
        }
        let head = read_head(content).context(DAMAGED)?;
        if self.pending_archives.len() < ARCHIVES_MAX && may_be_archive(name, &head) {
            let mut copy = tempfile::tempfile()?;
            let bytes_left = NESTED_BYTES_MAX.saturating_sub(self.copied_bytes);
            self.copied_bytes += io::copy(&mut Cursor::new(head).chain(content).take(bytes_left), &mut copy)
                .context(DAMAGED)?;
            ensure!(self.copied_bytes < NESTED_BYTES_MAX, too_large_message(NESTED_BYTES_MAX));
            self.pending_archives.push((name.to_owned(), copy));
        }
        Ok(())
    }

    fn count_unpacked_bytes(&mut self, bytes: u64) -> Result<()> {
        self.unpacked_bytes = self.unpacked_bytes.saturating_add(bytes);
        ensure!(self.unpacked_bytes <= UNPACKED_BYTES_MAX, too_large_message(UNPACKED_BYTES_MAX));
        Ok(())
    }
}

fn too_large_message(limit: u64) -> String {
    format!(
        "the archive unpacks to more than {} GiB: submit the archive that `make handin` writes",
        limit >> 30
    )
}

/// Returns the path of an archive entry below `prefix`, or `None` for a folder or a file in a skipped folder.
///
/// Backslashes count as separators, because Windows tools write them. The components `.` and `..` and a
/// leading `/` are dropped, because they only reflect the folder in which the archive was made.
fn file_name(prefix: &Path, entry: &str) -> Option<PathBuf> {
    let parts = entry.split(['/', '\\']).filter(|part| !["", ".", ".."].contains(part));
    let name: PathBuf = parts.collect();
    let is_wanted = !entry.ends_with(['/', '\\']) && !sources::is_skipped(name.parent()?);
    is_wanted.then(|| prefix.join(name))
}

/// A reader that fails once more bytes have been read than `allowance` permits.
struct LimitedReader<'a, R> {
    content: R,
    bytes_left: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.content.read(buffer)?;
        let bytes_left = self.bytes_left.get().checked_sub(length as u64);
        self.bytes_left.set(bytes_left.ok_or_else(|| {
            io::Error::other(
                "an entry of the archive has an oversized \
                 header: submit the archive that `make handin` writes",
            )
        })?);
        Ok(length)
    }
}
