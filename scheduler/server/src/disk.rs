//! The scheduler's state on disk.

use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use integrity::{Commits, SyncMark, exists, name_denied_file};
use runtime::disk::{capacity, check_access, deny_other_users, replace_file};
use runtime::mounts::check_mounted;
use runtime::open_directory::OpenDirectory;
use scheduler::Change;
use scheduler::change::{self, FORMAT_VERSION, Pair};

use crate::durable::{Durable, check_format};

/// The name of the fjall keyspace that holds the state.
const KEYSPACE: &str = "scheduler";

/// The open database in which the scheduler persists its state, in a directory on the local disk.
pub struct Disk {
    database: Database,
    state: Keyspace,
    sync_mark: SyncMark,
    commits: Commits,
    path: PathBuf,
    directory: OpenDirectory,
    /// The directory lock. It is the last field, so that it is released after the database has closed.
    _lock: File,
}

/// The file that the scheduler locks while it has the directory open.
const LOCK: &str = "scheduler.lock";
/// The longest time to wait for the directory lock.
const LOCK_MAX: Duration = Duration::from_secs(1);
/// The pause between two attempts to lock the scheduler's data directory while another process holds the
/// lock.
const LOCK_PAUSE: Duration = Duration::from_millis(20);
/// A marker file that exists while a new database is being created. A half-created database cannot be opened
/// and holds no data, so a scheduler that finds the marker creates the database again.
const CREATING_MARKER: &str = "making";
/// The name of a text file with a copy of the format version of the scheduler's state. The version is checked
/// in this file before the database is opened, because opening already changes the database's files.
const FORMAT_FILE: &str = "format";
/// The names of folders whose presence shows that a directory belongs to a store, or is one of a store's
/// databases.
const STORE_FOLDERS: [&str; 3] = ["kv/", "raft/", "data/db/"];
/// The entries that fjall creates in a new database, except for its lock file.
const NEW_DATABASE: [&str; 3] = ["0.jnl", "keyspaces", "version"];

impl Disk {
    /// Opens the directory at `path`, and creates it if necessary.
    ///
    /// # Errors
    /// Fails if another process has the directory open, if it is not a scheduler's or is corrupt, or if a
    /// newer release wrote it.
    pub fn open(path: &Path) -> Result<Disk> {
        let open_context = || format!("cannot open {}", path.display());
        check_access(path)?;
        for folder in STORE_FOLDERS {
            let is_store = exists(&path.join(folder))?;
            ensure!(
                !is_store,
                "{} belongs to a store: give the scheduler a directory of its own",
                path.display()
            );
        }
        if !exists(&path.join("version"))? {
            check_mounted(path)?;
        }
        let lock = lock(path)?;
        let recorded = recorded_format(path)?;
        check_format(recorded).with_context(open_context)?;
        let marker = path.join(CREATING_MARKER);
        let is_new = needs_creation(path).with_context(open_context)?;
        if is_new {
            log::info!("creating a new, empty database in {}", std::path::absolute(path)?.display());
            File::create(&marker).and_then(|file| file.sync_all()).with_context(open_context)?;
            clear(path).with_context(open_context)?;
        }
        let opened = open_database(path, is_new).map_err(|error| match error.downcast() {
            Ok(error) => name_denied_file(path, error).into(),
            Err(error) => error,
        });
        let (database, mut sync_mark, mut commits) = opened.with_context(open_context)?;
        let state = database.keyspace(KEYSPACE, KeyspaceCreateOptions::default)?;
        commits.record_recovery([&state]);
        sync_mark.advance(&commits, [&state])?;
        if is_new {
            database.persist(PersistMode::SyncAll)?;
            fs::remove_file(&marker)
                .and_then(|()| File::open(path)?.sync_all())
                .with_context(open_context)?;
        }
        let directory = OpenDirectory::of_database(path)?;
        let mut disk =
            Disk { database, state, sync_mark, commits, path: path.to_owned(), directory, _lock: lock };
        if is_new || recorded < FORMAT_VERSION {
            check_format(change::format_of(&disk.read()?)?).with_context(open_context)?;
            replace_file(path, FORMAT_FILE, "format.tmp", format!("{FORMAT_VERSION}\n"))
                .with_context(open_context)?;
        }
        // Earlier releases created the directory for all users to read.
        deny_other_users(path);
        Ok(disk)
    }
}

/// Checks and opens the database in `path`. Creates it instead if `is_new` is set.
fn open_database(path: &Path, is_new: bool) -> Result<(Database, SyncMark, Commits)> {
    let corrupt = |cause: &dyn Display| {
        anyhow!(
            "the scheduler's state is corrupt: {cause}; keep the directory, and see docs/src/recover-scheduler.md"
        )
    };
    let open = || match Database::builder(path).worker_threads(1).open() {
        Ok(database) => Ok(database),
        Err(fjall::Error::Locked) => Err(in_use(path).into()),
        Err(fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error))) => {
            match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => {
                    Err(corrupt(&"a file is missing or too short"))
                }
                _ => Err(error.into()),
            }
        }
        Err(error) => Err(corrupt(&error)),
    };
    if is_new {
        return Ok((open()?, SyncMark::create(path)?, Commits::default()));
    }
    let (sync_mark, commits) = match integrity::check(path) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(corrupt(&error)),
        checked => checked?,
    };
    let database = open()?;
    ensure!(database.keyspace_exists(KEYSPACE), corrupt(&"its keyspace is missing"));
    Ok((database, sync_mark, commits))
}

/// Returns the format version of the state directory `path`, as recorded in [`FORMAT_FILE`]. Returns 1 if
/// that file is missing, because format 1 did not have it.
fn recorded_format(path: &Path) -> Result<u64> {
    let file = path.join(FORMAT_FILE);
    let text = match fs::read_to_string(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(1),
        read => read.with_context(|| format!("cannot read {}", file.display()))?,
    };
    text.trim().parse().with_context(|| {
        format!("the file {} is damaged: delete it, and restart the scheduler", file.display())
    })
}

fn lock(path: &Path) -> Result<File> {
    let created = fs::create_dir_all(path).and_then(|()| File::create(path.join(LOCK)));
    let lock = created.with_context(|| format!("cannot use {}", path.display()))?;
    let started = Instant::now();
    loop {
        match lock.try_lock() {
            Ok(()) => return Ok(lock),
            // A previous scheduler may still be shutting down.
            Err(TryLockError::WouldBlock) if started.elapsed() < LOCK_MAX => thread::sleep(LOCK_PAUSE),
            Err(TryLockError::WouldBlock) => bail!(in_use(path)),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
    }
}

/// Returns an I/O error, which is not permanent, because the other scheduler may be about to exit.
fn in_use(path: &Path) -> io::Error {
    let message =
        format!("{} is in use: stop the other scheduler first, or use another --path", path.display());
    io::Error::new(io::ErrorKind::ResourceBusy, message)
}

/// Returns whether the directory `path` holds no database, or only a half-created one.
fn needs_creation(path: &Path) -> io::Result<bool> {
    let has = |name| exists(&path.join(name));
    let is_unfinished = has(CREATING_MARKER)? || !(has("keyspaces")? || has("version")?);
    Ok(is_unfinished && !has(FORMAT_FILE)? && !integrity::has_writes(path)?)
}

/// Deletes the files of a half-created database. The directory is synced first, so that the marker survives a
/// crash during the deletion.
fn clear(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()?;
    for entry in NEW_DATABASE.map(|name| path.join(name)) {
        if exists(&entry)? {
            if entry.ends_with("keyspaces") { fs::remove_dir_all(entry)? } else { fs::remove_file(entry)? }
        }
    }
    Ok(())
}

impl Durable for Disk {
    fn read(&mut self) -> Result<Vec<Pair>> {
        let pairs = self.state.iter().map(|pair| pair.into_inner());
        let pairs = pairs.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())));
        pairs.collect::<Result<_, _>>().with_context(|| format!("cannot read {}", self.path.display()))
    }

    fn write(&mut self, changes: Vec<Change>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for change in changes {
            match change.value {
                Some(value) => batch.insert(&self.state, change.key, value),
                None => batch.remove(&self.state, change.key),
            }
        }
        let seqno = self.database.supervisor.seqno.get();
        let committed = batch.commit().map_err(anyhow::Error::from).and_then(|()| {
            self.commits.record(seqno..self.database.supervisor.seqno.get(), [&self.state]);
            Ok(self.sync_mark.advance(&self.commits, [&self.state])?)
        });
        committed.with_context(|| format!("cannot write to {}", self.path.display()))
    }

    fn probe(&mut self) -> Result<Option<u64>> {
        self.directory.check()?;
        self.sync_mark.check()?;
        // This also fails if the database's background thread has failed.
        let synced = self.database.persist(PersistMode::SyncData);
        synced.with_context(|| format!("cannot write to {}", self.path.display()))?;
        Ok(capacity(&self.path).ok().map(|(_, free)| free))
    }
}

#[cfg(test)]
mod tests {
    use scheduler::cluster::ClusterConfig;

    use super::*;
    use crate::durable::load;

    const CONFIG: ClusterConfig = ClusterConfig { cluster_id: 7, replicas: 1 };

    #[test]
    fn restart_keeps_the_cluster_id_and_repeats_no_id_or_timestamp() {
        let dir = tempfile::tempdir().unwrap();
        let (id, before) = {
            let mut disk = Disk::open(dir.path()).unwrap();
            let mut cluster = load(&mut disk, CONFIG).unwrap();
            let allocated = (cluster.alloc_id(), cluster.timestamp(3, 9_000).unwrap());
            disk.write(cluster.take_changes()).unwrap();
            allocated
        };
        let mut disk = Disk::open(dir.path()).unwrap();
        let mut cluster = load(&mut disk, ClusterConfig { cluster_id: 8, ..CONFIG }).unwrap();
        assert_eq!(cluster.config(), CONFIG, "the identity of a directory does not change");
        assert!(cluster.alloc_id() > id);
        let after = cluster.timestamp(1, 1).unwrap();
        assert!((after.physical, after.logical) > (before.physical, before.logical));
    }

    #[test]
    fn replicas_flag_does_not_change_an_existing_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = Disk::open(dir.path()).unwrap();
        load(&mut disk, CONFIG).unwrap();
        let reloaded = load(&mut disk, ClusterConfig { replicas: 3, ..CONFIG }).unwrap();
        assert_eq!(reloaded.config().replicas, 1);
    }

    #[test]
    fn a_newer_format_is_rejected_and_not_called_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = Disk::open(dir.path()).unwrap();
        load(&mut disk, CONFIG).unwrap();
        let put = |key: &str| Change { key: key.into(), value: Some(3u64.to_be_bytes().into()) };
        disk.write(vec![put("format"), put("a key of format 3")]).unwrap();
        let before = disk.read().unwrap();
        let rejected = load(&mut disk, CONFIG).err().unwrap();
        assert!(rejected.to_string().contains("has format 3"), "{rejected}");
        assert_eq!(disk.read().unwrap(), before);
    }

    #[test]
    fn macos_metadata_files_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        for _ in ["new", "existing"] {
            for name in [".DS_Store", "._0.jnl"] {
                fs::write(dir.path().join(name), b"\0\xff").unwrap();
            }
            Disk::open(dir.path()).unwrap();
        }
    }

    #[test]
    fn a_damaged_directory_never_starts_a_new_cluster() {
        for damage in [
            "rm keyspaces/0/current",
            "rm keyspaces/1/current",
            "rm -r keyspaces/1",
            "rm keyspaces/1/v0",
            ": >keyspaces/1/current",
            "rm 0.jnl",
            ": >0.jnl",
            "dd if=/dev/null of=0.jnl bs=512 seek=1",
            "rm 0.jnl; : >1.jnl",
            "rm -r 0.jnl keyspaces version",
            "dd if=/dev/zero of=0.jnl bs=512 seek=1 count=1 conv=notrunc",
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mut disk = Disk::open(dir.path()).unwrap();
            for key in 0..30 {
                disk.write(vec![Change { key: vec![key], value: Some(vec![key; 10]) }]).unwrap();
            }
            drop(disk);
            let damaged = std::process::Command::new("sh").args(["-c", damage]).current_dir(&dir).output();
            assert!(damaged.unwrap().status.success());
            for _ in 0..2 {
                let error = format!("{:#}", Disk::open(dir.path()).err().expect(damage));
                assert!(error.contains("is corrupt"), "{damage}: {error}");
            }
        }
    }

    #[test]
    fn directory_in_use_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let _first = Disk::open(dir.path()).unwrap();
        let error = Disk::open(dir.path()).err().unwrap();
        assert!(error.to_string().contains("in use"), "{error}");
    }
}
