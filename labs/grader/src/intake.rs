//! What was handed in, as files in memory. Archives are never unpacked, links never followed, and nothing is read that nobody wants.

use std::collections::BTreeMap;
use std::fs::{File, FileType};
use std::io::{Read, Seek};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use flate2::read::GzDecoder;

use crate::Objection;

/// Longest file, in bytes: the longest of ours has a twentieth of it.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// All files that are wanted, in bytes.
const WANTED_BYTES_MAX: usize = 32 << 20;
/// Files that are wanted: ours are some two hundred.
const WANTED_MAX: usize = 2_000;
/// Everything that a tar unpacks to, in bytes: fifty times a student's tree. All of it has to be read, several times.
const ARCHIVE_BYTES_MAX: u64 = 256 << 20;
/// Files and folders, those that nobody wants included.
const ENTRIES_MAX: usize = 1_000_000;
/// What an archive says about one entry, in bytes, such as a long name.
const ABOUT_BYTES_MAX: u64 = 64 << 10;
/// Folders in each other.
const DEPTH_MAX: usize = 64;

/// A submission.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Submission {
    /// The wanted files, by their path in the course's tree.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// What does not belong.
    pub objections: Vec<Objection>,
}

/// What an entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    File,
    Folder,
    /// A link, a device, a pipe.
    Other,
}

/// Takes entries one after the other, as they come.
struct Taker<'a> {
    /// The folder in the submission that is the course's tree.
    top: PathBuf,
    wanted: &'a dyn Fn(&Path) -> bool,
    taken: Submission,
    /// Their names, as somebody sees them who does not tell `A` from `a`.
    names: BTreeMap<String, PathBuf>,
    bytes: usize,
}

/// Reads a folder, or a `.tar`, `.tar.gz`, `.tgz` or `.zip`: of the course's tree in it, the files that are `wanted`.
///
/// # Errors
/// What cannot be read, or holds no such tree.
pub fn read(path: &Path, wanted: &dyn Fn(&Path) -> bool) -> Result<Submission> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_lowercase();
    let open = || {
        let unreadable = || format!("cannot open {}", path.display());
        // Whoever opens a pipe waits until somebody writes to it.
        ensure!(
            path.metadata().with_context(unreadable)?.is_file(),
            "it is no file: hand in the archive itself"
        );
        File::open(path).with_context(unreadable)
    };
    // Twice: where the tree is in there is known only when all names are.
    if path.is_dir() {
        let mut top = Top::default();
        walk(path, Path::new(""), &mut |name, _| top.note(name))?;
        let mut taker = Taker::new(top, wanted)?;
        walk(path, Path::new(""), &mut |name, kind| {
            taker.take(name, kind, &mut || Ok(Box::new(File::open(path.join(name))?)))
        })?;
        Ok(taker.taken)
    } else if name.ends_with(".zip") {
        let mut top = Top::default();
        unzip(open()?, &mut |name, _, _| top.note(name))?;
        let mut taker = Taker::new(top, wanted)?;
        unzip(open()?, &mut |name, kind, content| taker.take_from(name, kind, content))?;
        Ok(taker.taken)
    } else if name.ends_with(".tar") {
        tarred(open, wanted)
    } else if name.ends_with(".tar.gz") || name.ends_with(".tgz") {
        tarred(|| Ok(GzDecoder::new(open()?)), wanted)
    } else {
        bail!("it is neither a folder nor a .tar, .tar.gz, .tgz or .zip: pack it as one of these")
    }
}

fn tarred<R: Read>(open: impl Fn() -> Result<R>, wanted: &dyn Fn(&Path) -> bool) -> Result<Submission> {
    // By the sizes that entries name, before any of them is read.
    for entry in tar::Archive::new(open()?).entries()?.raw(true) {
        let entry = entry.context("the archive is damaged, or cut off")?;
        if entry.raw_file_position().saturating_add(entry.size()) > ARCHIVE_BYTES_MAX {
            bail!("it unpacks to more than {} MiB: leave `target` and `.git` out", ARCHIVE_BYTES_MAX >> 20);
        }
        // What stands there about an entry is read whole, however long it says to be.
        let kind = entry.header().entry_type();
        let is_file = kind.is_file() || kind.is_dir() || kind.is_contiguous();
        if !is_file && entry.size() > ABOUT_BYTES_MAX {
            bail!("an entry of the archive has a name of {} bytes", entry.size());
        }
    }
    // An entry may name another size in what stands about it.
    let open = || open().map(|archive| archive.take(ARCHIVE_BYTES_MAX));
    let mut top = Top::default();
    untar(open()?, &mut |name, _, _| top.note(name))?;
    let mut taker = Taker::new(top, wanted)?;
    untar(open()?, &mut |name, kind, content| taker.take_from(name, kind, content))?;
    Ok(taker.taken)
}

/// Looks for the course's tree, which may lie in a folder of its own, as hosts of repositories pack it.
#[derive(Default)]
struct Top {
    entries: usize,
    /// The folder nearest to the top that looks like it.
    folder: Option<PathBuf>,
}

/// A file that every tree has.
const MARK: &str = "raft/src/lib.rs";

impl Top {
    fn note(&mut self, name: &Path) -> Result<()> {
        self.entries += 1;
        if self.entries > ENTRIES_MAX {
            bail!("there are more than {ENTRIES_MAX} files: leave `target` and `.git` out");
        }
        let depth = |folder: &Path| folder.components().count();
        if let Some(folder) = name.ancestors().nth(3).filter(|_| name.ends_with(MARK))
            && self.folder.as_ref().is_none_or(|known| depth(folder) < depth(known))
        {
            self.folder = Some(folder.to_owned());
        }
        Ok(())
    }
}

type OnEntry<'a> = dyn FnMut(&Path, Kind, &mut dyn Read) -> Result<()> + 'a;

fn untar(archive: impl Read, on_entry: &mut OnEntry<'_>) -> Result<()> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry.context("the archive is damaged, or cut off")?;
        let name = entry.path()?.into_owned();
        let kind = match entry.header().entry_type() {
            tar::EntryType::Regular | tar::EntryType::Continuous => Kind::File,
            tar::EntryType::Directory => Kind::Folder,
            // What git says of the commit.
            tar::EntryType::XGlobalHeader => continue,
            _ => Kind::Other,
        };
        on_entry(&name, kind, &mut entry)?;
    }
    Ok(())
}

fn unzip(archive: impl Read + Seek, on_entry: &mut OnEntry<'_>) -> Result<()> {
    let mut archive = zip::ZipArchive::new(archive).context("this is no zip, or it is damaged")?;
    for n in 0..archive.len() {
        let mut entry = archive.by_index(n).context("the archive is damaged")?;
        let name = PathBuf::from(entry.name());
        let kind = if entry.is_symlink() {
            Kind::Other
        } else if entry.is_dir() {
            Kind::Folder
        } else {
            Kind::File
        };
        on_entry(&name, kind, &mut entry)?;
    }
    Ok(())
}

/// Tells every file and folder below `root`, without following a link.
fn walk(root: &Path, folder: &Path, on_entry: &mut dyn FnMut(&Path, Kind) -> Result<()>) -> Result<()> {
    if folder.components().count() > DEPTH_MAX {
        bail!("{} lies more than {DEPTH_MAX} folders deep", folder.display());
    }
    let path = root.join(folder);
    for entry in std::fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))? {
        let entry = entry?;
        let (name, kind) = (folder.join(entry.file_name()), kind_of(entry.file_type()?));
        if [".git", "target"].iter().any(|skipped| entry.file_name() == *skipped) {
            continue;
        }
        on_entry(&name, kind)?;
        if kind == Kind::Folder {
            walk(root, &name, on_entry)?;
        }
    }
    Ok(())
}

fn kind_of(file_type: FileType) -> Kind {
    if file_type.is_file() {
        Kind::File
    } else if file_type.is_dir() {
        Kind::Folder
    } else {
        Kind::Other
    }
}

/// The same path without `.`, as which `tar` packs the folder that it is in.
fn plain(path: &Path) -> PathBuf {
    path.components().filter(|part| *part != Component::CurDir).collect()
}

impl<'a> Taker<'a> {
    fn new(top: Top, wanted: &'a dyn Fn(&Path) -> bool) -> Result<Taker<'a>> {
        let top = top.folder.with_context(|| {
            format!(
                "there is no {MARK} in it: hand in the whole tree, or at least `raft`, `kv` and `scheduler`"
            )
        })?;
        Ok(Taker { top: plain(&top), wanted, taken: Submission::default(), names: BTreeMap::new(), bytes: 0 })
    }

    fn take_from(&mut self, name: &Path, kind: Kind, content: &mut dyn Read) -> Result<()> {
        let mut content = Some(content);
        self.take(name, kind, &mut || Ok(Box::new(content.take().context("it is read once")?)))
    }

    /// Takes an entry, if it is wanted; `open` is called then.
    fn take<'r>(
        &mut self,
        name: &Path,
        kind: Kind,
        open: &mut dyn FnMut() -> Result<Box<dyn Read + 'r>>,
    ) -> Result<()> {
        if !name.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
            self.object(name, "it lies outside the tree: pack the tree from its top folder");
            return Ok(());
        }
        let name = plain(name);
        let Ok(name) = name.strip_prefix(&self.top) else { return Ok(()) };
        if name.to_str().is_none() || !(self.wanted)(name) || kind == Kind::Folder {
            return Ok(());
        }
        if kind == Kind::Other {
            self.object(name, "it is a link, or no file at all: put the file itself there");
            return Ok(());
        }
        if self.names.len() == WANTED_MAX {
            bail!("it has more than {WANTED_MAX} source files: hand in only what you have written");
        }
        if let Some(known) = self.names.insert(name.display().to_string().to_lowercase(), name.to_owned()) {
            let why = format!("it is there twice, also as {}: keep one of them", known.display());
            self.object(name, &why);
            return Ok(());
        }
        let mut bytes = Vec::new();
        open()?
            .take(FILE_BYTES_MAX + 1)
            .read_to_end(&mut bytes)
            .with_context(|| format!("cannot read {}", name.display()))?;
        self.bytes += bytes.len();
        if bytes.len() as u64 > FILE_BYTES_MAX || self.bytes > WANTED_BYTES_MAX {
            self.object(name, "it is too long for source text that somebody has written: make it shorter");
            return Ok(());
        }
        self.taken.files.insert(name.to_owned(), bytes);
        Ok(())
    }

    fn object(&mut self, name: &Path, why: &str) {
        self.taken.objections.push(Objection::new(name.display().to_string(), why));
    }
}
