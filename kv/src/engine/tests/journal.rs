//! Tests that `open` tells a damaged journal from the torn tail that a power failure leaves.

use std::fs;
use std::ops::Bound::Unbounded;
use std::path::{Path, PathBuf};

use fjall::AbstractTree as _;

use super::super::{Cf, Engine, Error, FjallEngine, Read, WriteBatch};
use super::{copy_directory, flush_and_compact, journals, wait_until, written_length};

const SECTOR_BYTES: usize = 512;

/// The directory of an engine whose process was killed. Batch `n` has put `value` under the key `[n]`, and has
/// overwritten a counter.
struct Image {
    root: tempfile::TempDir,
    value: Vec<u8>,
    journal: Vec<u8>,
    batch_bytes: usize,
}

impl Image {
    fn new(batches: u8, synced: u8, value: &[u8]) -> Image {
        let root = super::directory();
        let engine = FjallEngine::open(root.path().join("live"), &[Cf::Default]).unwrap();
        for n in 1..=batches {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Default, vec![n], value.to_vec());
            batch.put(Cf::Default, vec![0], vec![n]);
            engine.write(batch).unwrap();
            if n == synced {
                engine.sync().unwrap();
            }
        }
        copy_directory(&root.path().join("live"), &root.path().join("image"));
        let file = journals(&root.path().join("image")).pop().unwrap();
        let journal = fs::read(&file).unwrap()[..written_length(&file) as usize].to_vec();
        fs::remove_file(file).unwrap();
        Image { root, value: value.to_vec(), batch_bytes: journal.len() / usize::from(batches), journal }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.root.path().join("image/data/db").join(name)
    }

    /// Opens a copy that has `journal` under this `name`. Returns the number of its batches, or `None` if it is
    /// rejected as corrupt.
    fn open(&self, name: &str, journal: &[u8]) -> Option<usize> {
        let copy = super::directory();
        copy_directory(&self.root.path().join("image"), copy.path());
        let (file, padded) = (copy.path().join("data/db").join(name), [journal, &[0; SECTOR_BYTES]].concat());
        fs::write(&file, &padded).unwrap();
        let engine = match FjallEngine::open(copy.path(), &[Cf::Default]) {
            Err(Error::Corrupt { place, .. }) => {
                assert_eq!(place, copy.path().display().to_string());
                assert!(fs::read(&file).unwrap() == padded, "the damaged journal was changed");
                return None;
            }
            opened => opened.unwrap(),
        };
        let count = engine.get(Cf::Default, &[0]).unwrap().map_or(0, |counter| counter[0]);
        let pairs = engine.range(Cf::Default, Unbounded, Unbounded).unwrap().skip(1).map(Result::unwrap);
        assert!(pairs.eq((1..=count).map(|n| (vec![n].into(), self.value.clone().into()))));
        Some(count.into())
    }

    /// Flips each bit of the first `length` bytes in turn. The engine must be corrupt, or have all its batches.
    fn check_flips(&self, name: &str, length: usize) {
        for bit in 0..8 * length {
            let mut journal = self.journal.clone();
            journal[bit / 8] ^= 1 << (bit % 8);
            let Some(count) = self.open(name, &journal) else { continue };
            let is_in_seqno = (5..13).contains(&(bit / 8 % self.batch_bytes));
            assert!(
                is_in_seqno && count * self.batch_bytes == journal.len(),
                "{name}, bit {bit}: {count} batches"
            );
        }
    }
}

#[test]
fn a_flipped_bit_in_the_journal_never_changes_what_is_read() {
    let image = Image::new(4, 4, b"value");
    // A database has the second name once its first journals are flushed and deleted.
    for name in ["0.jnl", "7.jnl"] {
        image.check_flips(name, image.journal.len());
    }
}

#[test]
fn a_flipped_bit_is_also_found_without_a_sync_mark() {
    let image = Image::new(3, 3, b"value");
    fs::remove_file(image.file("synced")).unwrap();
    image.check_flips("0.jnl", 2 * image.batch_bytes);
    // Only the newest journal can have a torn tail.
    fs::write(image.file("1.jnl"), "").unwrap();
    image.check_flips("0.jnl", image.journal.len());
}

#[test]
fn gap_in_synced_journal_data_is_reported_as_corruption() {
    let image = Image::new(4, 4, &[7; 700]);
    for sector in 0..image.journal.len() / SECTOR_BYTES {
        let mut journal = image.journal.clone();
        journal[sector * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        assert_eq!(image.open("0.jnl", &journal), None, "sector {sector}");
        journal[sector * SECTOR_BYTES..].fill(0xa5);
        assert_eq!(image.open("0.jnl", &journal), None, "garbage from sector {sector} on");
    }
}

#[test]
fn journal_opens_with_any_subset_of_unsynced_sectors_lost() {
    let stored_journal = Image::new(9, 9, b"value").journal;
    for (name, batches, synced, value) in [
        ("0.jnl", 30, 3, &[7; 30][..]),
        ("0.jnl", 3, 1, &[7; 1300]),
        ("0.jnl", 4, 1, &stored_journal),
        ("0.jnl", 4, 0, &[7; 600]),
        ("7.jnl", 6, 2, &[7; 600]),
    ] {
        let image = Image::new(batches, synced, value);
        let synced_bytes = usize::from(synced) * image.batch_bytes;
        let first = synced_bytes / SECTOR_BYTES;
        for lost_mask in 0..1 << (image.journal.len().div_ceil(SECTOR_BYTES) - first) {
            let is_lost = |offset: usize| {
                offset >= synced_bytes && lost_mask >> (offset / SECTOR_BYTES - first) & 1 == 1
            };
            let kept = |(offset, byte): (usize, &u8)| if is_lost(offset) { 0 } else { *byte };
            let journal = Vec::from_iter(image.journal.iter().enumerate().map(kept));
            let intact =
                journal.iter().zip(&image.journal).take_while(|(actual, written)| actual == written).count();
            // Here the synced batches are in an older journal, and the newest one has no intact batch to go by.
            let older = if name == "7.jnl" { synced_bytes } else { 0 };
            if older > 0 {
                fs::write(image.file("6.jnl"), &journal[..older]).unwrap();
            }
            assert_eq!(
                image.open(name, &journal[older..]),
                Some(intact / image.batch_bytes),
                "{batches}, {lost_mask:b}"
            );
        }
    }
}

#[test]
fn a_truncated_journal_opens_only_if_it_has_all_synced_batches() {
    let image = Image::new(3, 2, b"value");
    for name in ["0.jnl", "7.jnl"] {
        for length in 0..image.journal.len() {
            let batches = Some(length / image.batch_bytes).filter(|batches| *batches >= 2);
            assert_eq!(image.open(name, &image.journal[..length]), batches, "{length} bytes of {name}");
        }
    }
}

#[test]
fn accepting_a_loss_keeps_the_batches_before_any_damaged_byte() {
    let image = Image::new(3, 3, b"value");
    for (name, later) in [("0.jnl", None), ("7.jnl", None), ("7.jnl", Some("8.jnl"))] {
        // No checksum covers the sequence numbers.
        for byte in
            (0..image.journal.len()).step_by(5).filter(|byte| !(5..13).contains(&(byte % image.batch_bytes)))
        {
            let (copy, mut journal) = (super::directory(), image.journal.clone());
            copy_directory(&image.root.path().join("image"), copy.path());
            journal[byte] ^= 0x10;
            fs::write(copy.path().join("data/db").join(name), &journal).unwrap();
            later.inspect(|later| fs::write(copy.path().join("data/db").join(later), "").unwrap());
            let kept = FjallEngine::accept_loss(copy.path(), &[Cf::Default]).unwrap().unwrap();
            assert_eq!(fs::read(kept.copy.join(name)).unwrap(), journal);
            let engine = FjallEngine::open(copy.path(), &[Cf::Default]).unwrap();
            let count = engine.get(Cf::Default, &[0]).unwrap().map_or(0, |counter| counter[0]);
            assert_eq!(usize::from(count), byte / image.batch_bytes, "byte {byte} of {name}");
        }
    }
}

const CFS: [Cf; 2] = [Cf::Default, Cf::Lock];

fn put(engine: &FjallEngine, cf: Cf, key: &'static str, value: Vec<u8>) {
    let mut batch = WriteBatch::new();
    batch.put(cf, key, value);
    engine.write(batch).unwrap();
    engine.sync().unwrap();
}

/// Returns an engine with two journals. The older one ends with the only copy of the key `old` of `Cf::Lock`.
fn with_two_journals(path: &Path) -> FjallEngine {
    let engine = FjallEngine::open(path, &CFS).unwrap();
    // A flush starts a new journal above 64 MB. This batch causes a flush, so it stays below that.
    let mut batch = WriteBatch::new();
    (0..61).for_each(|_| batch.put(Cf::Default, "filler", vec![1; 1 << 20]));
    engine.write(batch).unwrap();
    super::flush_in_background(&engine, Cf::Default);
    wait_until("the batch is flushed", || engine.keyspace_of(Cf::Default).table_count() > 0);
    put(&engine, Cf::Default, "filler", vec![1; 1 << 20]);
    put(&engine, Cf::Lock, "old", vec![1]);
    super::flush_in_background(&engine, Cf::Default);
    wait_until("fjall starts a new journal", || journals(path).len() == 2);
    put(&engine, Cf::Lock, "new", vec![2]);
    engine
}

#[test]
fn a_needed_journal_is_missed_until_the_loss_is_accepted() {
    let dir = super::directory();
    let old_batch_bytes = 13 + 21 + "old".len() as u64 + 1 + 13;
    let damages: [&dyn Fn(&Path); 2] = [&|journal| fs::remove_file(journal).unwrap(), &|journal| {
        let file = fs::File::options().write(true).open(journal).unwrap();
        file.set_len(written_length(journal) - old_batch_bytes).unwrap();
    }];
    for (number, damage) in damages.into_iter().enumerate() {
        let path = dir.path().join(number.to_string());
        drop(with_two_journals(&path));
        damage(&journals(&path)[0]);
        for _ in 0..2 {
            let error = FjallEngine::open(&path, &CFS).err().expect("the engine has opened").to_string();
            assert!(error.contains("missing write batches: 1") && error.contains("accept-loss"), "{error}");
        }
        assert!(FjallEngine::accept_loss(&path, &CFS).unwrap().is_some());
        assert_eq!(FjallEngine::accept_loss(&path, &CFS).unwrap(), None);
        let engine = FjallEngine::open(&path, &CFS).unwrap();
        assert_eq!(engine.get(Cf::Lock, b"old").unwrap(), None);
        assert_eq!(engine.get(Cf::Lock, b"new").unwrap().unwrap(), [2][..]);
        fs::remove_dir_all(path).unwrap();
    }
}

#[test]
fn a_journal_is_not_missed_after_a_crash_that_follows_its_flush() {
    let dir = super::directory();
    let engine = with_two_journals(dir.path());
    let file = dir.path().join("data/db/unflushed");
    let outdated = fs::read(&file).unwrap();
    // The merge leaves no table, so nothing but the keyspace's version shows that it was flushed.
    let mut batch = WriteBatch::new();
    ["old", "new"].into_iter().for_each(|key| batch.delete(Cf::Lock, key));
    engine.write(batch).unwrap();
    engine.sync().unwrap();
    flush_and_compact(&engine, Cf::Lock);
    drop(engine);
    if let [older, _] = &journals(dir.path())[..] {
        fs::remove_file(older).unwrap();
    }
    fs::write(file, outdated).unwrap();
    let engine = FjallEngine::open(dir.path(), &CFS).unwrap();
    assert_eq!(engine.get(Cf::Default, b"filler").unwrap().unwrap().len(), 1 << 20);
}

#[test]
fn an_emptied_journal_is_missed_right_after_a_flush() {
    let dir = super::directory();
    let engine = with_two_journals(dir.path());
    // No sync follows this flush, so the requirements of the last one have lapsed.
    super::flush_in_background(&engine, Cf::Lock);
    wait_until("fjall deletes the older journal", || journals(dir.path()).len() == 1);
    drop(engine);
    fs::write(&journals(dir.path())[0], "").unwrap();
    let error = FjallEngine::open(dir.path(), &CFS).err().expect("the engine has opened").to_string();
    assert!(error.contains("lost writes"), "{error}");
}

#[test]
fn an_older_journal_is_missed_once_the_table_files_are_maintained_after_a_merge() {
    let dir = super::directory();
    let engine = with_two_journals(dir.path());
    engine.maintain_table_files().unwrap();
    // A merge changes the keyspace's version, and flushes nothing.
    let lock = engine.keyspace_of(Cf::Lock);
    lock.tree.drop_range("x".."y").unwrap();
    engine.maintain_table_files().unwrap();
    drop(engine);
    fs::remove_file(&journals(dir.path())[0]).unwrap();
    let error = FjallEngine::open(dir.path(), &CFS).err().expect("the engine has opened").to_string();
    assert!(error.contains("lost writes"), "{error}");
}
