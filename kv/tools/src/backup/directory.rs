//! A backup directory: its lock, its files, and the order in which they become durable.
//!
//! A backup consists of data files (*chunks*), and a *manifest* file that describes the backup and counts its
//! chunks. A chunk and its directory entry are synced before the manifest counts the chunk, and the manifest
//! is replaced atomically. After a crash, the directory therefore holds a valid unfinished backup, plus at
//! most one uncounted chunk and a temporary manifest.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use progress::Progress;
use runtime::disk::{exists, is_system_entry, replace_file};

use super::chunk::{self, Record};
use super::manifest::{DAMAGE_ADVICE, Manifest, extend_digest};

const MANIFEST: &str = "backup.manifest";
const NEW_MANIFEST: &str = "backup.manifest.tmp";
/// The maximum size of a manifest, in bytes. That of an unfinished backup holds keys.
const MANIFEST_BYTES_MAX: u64 = 64 << 20;

/// A locked backup directory. The lock is on the directory itself, so a reader needs no write permission.
pub(super) struct Directory {
    path: PathBuf,
    handle: File,
}

impl Directory {
    /// Opens a complete backup for reading. Its chunks are not checked yet.
    pub fn open_complete(path: &Path) -> Result<(Directory, Manifest)> {
        let directory = Directory::lock(path, File::try_lock_shared)?;
        let name = path.display();
        let Some(manifest) = directory.read_manifest()? else {
            bail!("{name} is not a backup, or a damaged one: {MANIFEST} is missing. Check the path");
        };
        ensure!(
            manifest.unfinished.is_none(),
            "the backup in {name} is unfinished: run `tinykv-ctl backup {name}` again to complete it"
        );
        Ok((directory, manifest))
    }

    /// Creates or opens a directory to write a backup into. If the directory holds an unfinished backup, also
    /// returns that backup's description (manifest), so that it can be resumed.
    pub fn open_for_backup(path: &Path) -> Result<(Directory, Option<Manifest>)> {
        let name = path.display();
        runtime::mounts::check_mounted(path)?;
        create_durably(path).with_context(|| format!("cannot create the directory {name}"))?;
        let directory = Directory::lock(path, File::try_lock)?;
        let manifest = directory.read_manifest()?;
        if let Some(Manifest { unfinished: None, snapshot_ts, .. }) = manifest {
            bail!(
                "{name} already holds a complete backup (snapshot timestamp {snapshot_ts}): \
                 choose a new directory"
            );
        }
        let is_backup_chunk = |file: &str| {
            let number = file.split('.').next().and_then(|number| number.parse().ok());
            let counted = number.zip(manifest.as_ref());
            counted.is_some_and(|(number, manifest)| number <= manifest.chunks && file == chunk_name(number))
        };
        for entry in fs::read_dir(path).with_context(|| format!("cannot list {name}"))? {
            let file = entry.with_context(|| format!("cannot list {name}"))?.file_name();
            if is_system_entry(&file) {
                continue;
            }
            let file = file.to_string_lossy();
            ensure!(
                file == MANIFEST || file == NEW_MANIFEST || is_backup_chunk(&file),
                "{name} contains {file:?}, which is not part of an unfinished backup: \
                 choose an empty directory"
            );
        }
        Ok((directory, manifest))
    }

    fn lock(path: &Path, try_lock: fn(&File) -> Result<(), TryLockError>) -> Result<Directory> {
        let name = path.display();
        let handle = File::open(path).with_context(|| format!("cannot open the backup directory {name}"))?;
        ensure!(handle.metadata()?.is_dir(), "{name} is a file: name the directory of the backup");
        match try_lock(&handle) {
            Ok(()) => Ok(Directory { path: path.to_owned(), handle }),
            Err(TryLockError::WouldBlock) => {
                bail!("{name} is in use by another tinykv-ctl: wait until that command has ended")
            }
            Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {name}")),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn read_manifest(&self) -> Result<Option<Manifest>> {
        let path = self.path.join(MANIFEST);
        let manifest = match read_at_most(&path, MANIFEST_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.into()),
            Ok(bytes) => Manifest::decode(&bytes),
        };
        manifest.map(Some).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Reads and verifies the data file (chunk) with the sequence number `number`, of the backup that
    /// `manifest` describes. Returns the file's records and its checksum.
    pub fn read_chunk(&self, manifest: &Manifest, number: u64) -> Result<(Vec<Record>, blake3::Hash)> {
        let path = self.path.join(chunk_name(number));
        // One more byte makes the checksum fail if the largest chunk was extended.
        let decoded = match read_at_most(&path, manifest.chunk_bytes_max.saturating_add(1)) {
            Ok(bytes) => chunk::decode(manifest, number, bytes.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(anyhow!("the file is missing")),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        decoded.map_err(|reason| {
            anyhow!("the backup is damaged at {}, because {reason}: {DAMAGE_ADVICE}", path.display())
        })
    }

    /// Reads every data file (chunk) of the backup that `manifest` describes, and checks that together they
    /// match the hash that `manifest` records.
    pub async fn verify(&self, manifest: &Manifest) -> Result<()> {
        let progress = Progress::new("verifying", manifest.chunks);
        let mut digest = String::new();
        for number in 0..manifest.chunks {
            digest = extend_digest(&digest, &self.read_chunk(manifest, number)?.1);
            progress.update(number + 1, format!("{} of {} chunks", number + 1, manifest.chunks));
            // Connections and the GC hold are kept alive on this thread.
            tokio::task::yield_now().await;
        }
        ensure!(
            digest == manifest.digest,
            "the backup in {} is damaged, because its chunks do not match the manifest file's hash of them: \
             {DAMAGE_ADVICE}",
            self.path.display()
        );
        Ok(())
    }

    /// Writes the encoded `records`, if there are any, as the backup's next data file (chunk). Then adds that
    /// chunk to `manifest`, the description of the backup, and replaces the manifest on disk. Both files are
    /// durable when this returns.
    pub fn commit(&self, manifest: &mut Manifest, records: &[u8]) -> Result<()> {
        self.write_chunk(manifest, records).and_then(|()| self.write_manifest(manifest)).map_err(|error| {
            let name = self.path.display();
            anyhow!(
                "cannot write to {name}: {error}. Fix the cause, then run the same command again to resume"
            )
        })
    }

    fn write_chunk(&self, manifest: &mut Manifest, records: &[u8]) -> Result<()> {
        let path = self.path.join(chunk_name(manifest.chunks));
        // An interrupted run may have left an uncounted chunk.
        if path.try_exists()? {
            fs::remove_file(&path)?;
        }
        if records.is_empty() {
            return Ok(());
        }
        let checksum = chunk::checksum(manifest, manifest.chunks, records);
        write_synced(&path, &[records, checksum.as_bytes()])?;
        self.handle.sync_all()?;
        let bytes = (records.len() + blake3::OUT_LEN) as u64;
        manifest.chunks += 1;
        manifest.bytes += bytes;
        manifest.chunk_bytes_max = manifest.chunk_bytes_max.max(bytes);
        manifest.digest = extend_digest(&manifest.digest, &checksum);
        Ok(())
    }

    fn write_manifest(&self, manifest: &Manifest) -> Result<()> {
        Ok(replace_file(&self.path, MANIFEST, NEW_MANIFEST, manifest.encode()?)?)
    }
}

fn chunk_name(number: u64) -> String {
    format!("{number:08}.chunk")
}

/// Creates a directory and its missing parents, and syncs the entry of each.
fn create_durably(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let mut missing = 0;
    for ancestor in path.ancestors() {
        missing += usize::from(!exists(ancestor)?);
    }
    fs::create_dir_all(&path)?;
    path.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

fn write_synced(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let mut file = File::create(path)?;
    parts.iter().try_for_each(|part| file.write_all(part))?;
    file.sync_all()
}

fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = Vec::with_capacity(file.metadata()?.len().min(bytes_max) as usize);
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
