//! Simulated snapshot files that lose unsynced state in a power loss.
//!
//! As the contract of [`SnapFiles`] allows, a file that was never renamed may vanish, a deleted file may
//! reappear, and only a prefix of the unsynced bytes survives. A process crash loses nothing.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::sync::{Arc, Mutex, MutexGuard};

use kv::snap::{SnapFile, SnapFiles};

use crate::check::observe::{FileEvent, SnapshotFile};
use crate::disk::Passage;

/// Hooks that observe a store's file operations and inject faults into them.
pub trait FileGate: Send + Sync {
    /// Returns whether the disk has space for this many more bytes.
    fn has_room(&self, _bytes: u64) -> bool {
        true
    }
    /// Returns the free disk space, in bytes.
    fn free_bytes(&self) -> u64 {
        u64::MAX
    }
    /// Decides whether the store's next change to a simulated file or directory succeeds, returns an error,
    /// or is dropped because the store has crashed.
    fn before_change(&self) -> Passage;
    /// Observes that a snapshot file is opened, closed or deleted.
    fn on_file(&self, file: SnapshotFile, event: FileEvent);
}

/// A directory of simulated files, which outlives the store's process.
#[derive(Clone, Debug, Default)]
pub struct Directory(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    files: BTreeMap<String, Entry>,
    /// The files deleted since the last power loss, which may reappear after the next one.
    deleted: BTreeMap<String, Entry>,
}

#[derive(Clone, Debug)]
struct Entry {
    data: Arc<Mutex<Data>>,
    /// Whether this simulated file has been renamed since it was created. The simulated file system treats a
    /// file's name as durable only after a rename.
    renamed: bool,
}

#[derive(Debug, Default)]
struct Data {
    bytes: Vec<u8>,
    /// The length of the durable prefix of `bytes`.
    synced_len: usize,
}

impl Directory {
    /// Simulates a power loss, which discards a random part of the unsynced changes. `draw` returns a random
    /// number below its argument.
    pub fn lose_power(&self, mut draw: impl FnMut(u64) -> u64) {
        let mut contents = lock(&self.0);
        let deleted = std::mem::take(&mut contents.deleted);
        for (name, entry) in deleted {
            if draw(2) == 0 {
                contents.files.entry(name).or_insert(entry);
            }
        }
        contents.files.retain(|_, entry| entry.renamed || draw(2) == 0);
        for entry in contents.files.values() {
            let mut data = lock(&entry.data);
            let unsynced = (data.bytes.len() - data.synced_len) as u64;
            let keep = data.synced_len + draw(unsynced + 1) as usize;
            data.bytes.truncate(keep);
            data.synced_len = keep;
        }
    }

    /// Returns the total size of all files, in bytes.
    pub fn bytes(&self) -> u64 {
        lock(&self.0).files.values().map(|entry| lock(&entry.data).bytes.len() as u64).sum()
    }
}

/// A running store's access to its snapshot directory.
pub struct SimFiles {
    directory: Directory,
    gate: Arc<dyn FileGate>,
}

impl SimFiles {
    /// Opens `directory`, with `gate` deciding the outcome of each change.
    pub fn open(directory: Directory, gate: Arc<dyn FileGate>) -> SimFiles {
        SimFiles { directory, gate }
    }

    /// Returns whether the next change to a file or the directory takes effect. No change does once the store
    /// has crashed.
    fn admit_change(&self) -> io::Result<bool> {
        match self.gate.before_change() {
            Passage::Open => Ok(true),
            Passage::Shut => Ok(false),
            Passage::Fails => Err(simulated_io_error()),
        }
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        lock(&self.directory.0)
    }
}

impl SnapFiles for SimFiles {
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.gate.free_bytes())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>> {
        let data = Arc::<Mutex<Data>>::default();
        if self.admit_change()? {
            let entry = Entry { data: data.clone(), renamed: false };
            self.contents().files.insert(name.to_owned(), entry);
        }
        Ok(Box::new(Writer { data, gate: self.gate.clone() }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let contents = self.contents();
        let entry = contents.files.get(name).ok_or(io::ErrorKind::NotFound)?;
        let bytes = lock(&entry.data).bytes.clone();
        drop(contents);
        let file = parse(name);
        if let Some(file) = file {
            self.gate.on_file(file, FileEvent::Opened);
        }
        Ok(Box::new(Reader { bytes: Cursor::new(bytes), file, gate: self.gate.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if !self.admit_change()? {
            return Ok(());
        }
        let mut contents = self.contents();
        let entry = contents.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        let renamed = true;
        contents.deleted.remove(to);
        contents.files.insert(to.to_owned(), Entry { renamed, ..entry });
        Ok(())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        if !self.admit_change()? {
            return Ok(());
        }
        let mut contents = self.contents();
        let Some(entry) = contents.files.remove(name) else { return Ok(()) };
        contents.deleted.insert(name.to_owned(), entry);
        drop(contents);
        if let Some(file) = parse(name) {
            self.gate.on_file(file, FileEvent::Deleted);
        }
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let contents = self.contents();
        let size = |entry: &Entry| lock(&entry.data).bytes.len() as u64;
        Ok(contents.files.iter().map(|(name, entry)| (name.clone(), size(entry))).collect())
    }
}

struct Writer {
    data: Arc<Mutex<Data>>,
    gate: Arc<dyn FileGate>,
}

impl SnapFile for Writer {
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        if !self.gate.has_room(data.len() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        match self.gate.before_change() {
            Passage::Open => lock(&self.data).bytes.extend_from_slice(data),
            Passage::Shut => {}
            Passage::Fails => return Err(simulated_io_error()),
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        match self.gate.before_change() {
            Passage::Open => {
                let mut data = lock(&self.data);
                data.synced_len = data.bytes.len();
            }
            Passage::Shut => {}
            Passage::Fails => return Err(simulated_io_error()),
        }
        Ok(())
    }
}

struct Reader {
    bytes: Cursor<Vec<u8>>,
    file: Option<SnapshotFile>,
    gate: Arc<dyn FileGate>,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(buffer)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Some(file) = self.file {
            self.gate.on_file(file, FileEvent::Closed);
        }
    }
}

/// Parses a snapshot file name: `gen_1_6_20.snap` was generated here, and `rev_1_6_20.snap` was received from
/// another store.
fn parse(name: &str) -> Option<SnapshotFile> {
    let (kind, rest) = name.strip_suffix(".snap")?.split_once('_')?;
    let received = match kind {
        "gen" => false,
        "rev" => true,
        _ => return None,
    };
    let mut numbers = rest.split('_').map(|number| number.parse().ok());
    let (region_id, term, index) = (numbers.next()??, numbers.next()??, numbers.next()??);
    Some(SnapshotFile { region_id, term, index, received })
}

fn simulated_io_error() -> io::Error {
    io::Error::other("input/output error (simulated)")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code under test runs under this lock")
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoFaults;

    impl FileGate for NoFaults {
        fn before_change(&self) -> Passage {
            Passage::Open
        }

        fn on_file(&self, _: SnapshotFile, _: FileEvent) {}
    }

    fn text(files: &SimFiles, name: &str) -> Option<String> {
        let mut text = String::new();
        files.open(name).ok()?.read_to_string(&mut text).expect("it is text");
        Some(text)
    }

    fn write(files: &SimFiles, name: &str, synced: &str, unsynced: &str) {
        let mut file = files.create(name).expect("the gate is open");
        file.append(synced.as_bytes()).expect("the gate is open");
        file.sync().expect("the gate is open");
        file.append(unsynced.as_bytes()).expect("the gate is open");
    }

    #[test]
    fn power_loss_may_discard_unsynced_file_changes() {
        for draw in 0..4 {
            let directory = Directory::default();
            let files = SimFiles::open(directory.clone(), Arc::new(NoFaults));
            write(&files, "a.tmp", "one", "two");
            files.rename("a.tmp", "a").expect("the gate is open");
            write(&files, "b", "three", "");
            write(&files, "c.tmp", "four", "");
            files.rename("c.tmp", "c").expect("the gate is open");
            files.delete("c").expect("the gate is open");
            directory.lose_power(|bound| draw.min(bound - 1));
            let surviving = text(&files, "a").expect("its name is safe");
            assert_eq!(surviving, format!("one{}", &"two"[..draw as usize]));
            assert_eq!(text(&files, "b").is_some(), draw == 0);
            assert_eq!(text(&files, "c").is_some(), draw == 0);
        }
    }

    #[test]
    fn snapshot_file_names_are_parsed() {
        let file = SnapshotFile { region_id: 1, term: 6, index: 20, received: true };
        assert_eq!(parse("rev_1_6_20.snap"), Some(file));
        assert_eq!(parse("gen_1_6_20.snap"), Some(SnapshotFile { received: false, ..file }));
        assert_eq!(parse("rev_1_6_20.snap.tmp"), None);
        assert_eq!(parse("other"), None);
    }
}
