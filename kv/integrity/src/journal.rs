//! Finds where the intact batches of a journal end, and whether the rest is a torn tail or damage.
//!
//! fjall's own reader is private, and truncates the file. A journal is a sequence of batches, followed by zeros.
//! Numbers are little-endian, and their sizes are given in bytes:
//!
//! ```text
//! batch   0x01, item count (4), sequence number (8), items, 0x03, XXH3 of the items (8), TRAILER
//! item    0x02, type (1), compression (1), keyspace (8), key length (2), value length (4), stored length (4),
//!         key, stored value
//! ```

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_64;

use crate::paths::list_journals;

const BATCH_HEADER_BYTES: usize = 13;
const BATCH_FOOTER_BYTES: usize = 13;
const ITEM_HEADER_BYTES: usize = 21;
const TRAILER: [u8; 4] = *b"FJL\x03";
/// fjall panics at this sequence number.
const SEQNO_LIMIT: u64 = 1 << 63;
/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
static ZEROS: [u8; 64 << 10] = [0; _];

/// A journal, divided at its first invalid batch.
pub(crate) struct Journal {
    pub id: u64,
    pub path: PathBuf,
    /// The sequence numbers of the intact batches.
    pub seqnos: Vec<u64>,
    /// The offset at which each batch with a valid checksum ends. Those after a wrong sequence number are not intact.
    ends: Vec<usize>,
    /// The bytes after the last of `ends`, without the zeros at their end.
    tail: Vec<u8>,
}

impl Journal {
    /// Reads the journals of the database in `db`, oldest first.
    pub fn read_all(db: &Path) -> io::Result<Vec<Journal>> {
        let journals = list_journals(db)?.into_iter().map(|(id, path)| Journal::read(id, path));
        let mut journals = journals.collect::<io::Result<Vec<_>>>()?;
        while let Some(mut index) = find_wrong_seqno(&seqnos_of(&journals)) {
            for journal in &mut journals {
                let Some(later_index) = index.checked_sub(journal.seqnos.len()) else {
                    journal.seqnos.truncate(index);
                    break;
                };
                index = later_index;
            }
        }
        Ok(journals)
    }

    /// Reads one journal, and takes its sequence numbers for correct.
    pub fn read(id: u64, path: PathBuf) -> io::Result<Journal> {
        let mut bytes = read_without_padding(&path)?;
        let (mut end, mut seqnos, mut ends) = (0, Vec::new(), Vec::new());
        while let Ok((seqno, length)) = parse_batch(&bytes[end..]) {
            end += length;
            seqnos.push(seqno);
            ends.push(end);
        }
        Ok(Journal { id, path, seqnos, ends, tail: bytes.split_off(end) })
    }

    pub fn intact_bytes(&self) -> usize {
        self.ends[..self.seqnos.len()].last().copied().unwrap_or(0)
    }

    /// Returns the sequence number of the last intact batch, or 0 before a database's first. It is `None` if that batch
    /// was in an earlier journal.
    pub fn last_seqno(&self) -> Option<u64> {
        self.seqnos.last().copied().or((self.id == 0).then_some(0))
    }

    /// Returns whether anything follows the intact batches.
    pub fn has_tail(&self) -> bool {
        self.seqnos.len() < self.ends.len() || !self.tail.is_empty()
    }

    /// Returns the number of batches after the first invalid one that have a valid checksum.
    pub fn count_later_batches(&self) -> usize {
        let (mut count, mut at) = ((self.ends.len() - self.seqnos.len()).saturating_sub(1), 0);
        while at < self.tail.len() {
            let length = parse_batch(&self.tail[at..]).ok().map(|(_, length)| length);
            (count, at) = (count + usize::from(length.is_some()), at + length.unwrap_or(1));
        }
        count
    }

    /// Returns the intact batches, with only the items that `keep` accepts. Its arguments are an item's keyspace and
    /// sequence number.
    pub fn filter(&self, keep: impl Fn(u64, u64) -> bool) -> io::Result<Vec<u8>> {
        let (bytes, mut kept, mut start) = (read_without_padding(&self.path)?, Vec::new(), 0);
        for (&seqno, &end) in self.seqnos.iter().zip(&self.ends) {
            let batch = &bytes[std::mem::replace(&mut start, end)..end];
            let items = items_of(batch).flatten().map(|item| &batch[item]);
            let items: Vec<&[u8]> = items.filter(|item| keep(little_endian(&item[3..11]), seqno)).collect();
            if !items.is_empty() {
                let (count, items) = ((items.len() as u32).to_le_bytes(), items.concat());
                let (seqno, checksum) = (seqno.to_le_bytes(), xxh3_64(&items).to_le_bytes());
                kept.extend([&[1][..], &count, &seqno, &items, &[3], &checksum, &TRAILER].concat());
            }
        }
        Ok(kept)
    }

    /// Returns whether no crash can have left this tail. `synced` is the value of the sync mark.
    pub fn is_damaged(&self, synced: Option<u64>) -> bool {
        let (true, Err(error)) = (self.seqnos.len() == self.ends.len(), parse_batch(&self.tail)) else {
            return true;
        };
        let trailers =
            self.tail.windows(TRAILER.len()).zip(TRAILER.len()..).filter(|(word, _)| *word == TRAILER);
        let mut batch_ends = trailers.map(|(_, end)| end).peekable();
        // A wrong length also leads past the end of the file, but leaves the trailer.
        if matches!(error, BatchError::Truncated) && batch_ends.peek().is_none() {
            return false;
        }
        // The damage may be in the trailer itself.
        let batch_end = if let BatchError::WrongFooter { length } = error { Some(length) } else { None };
        let intact_at = |at: usize| Some((at, parse_batch(&self.tail[at..]).ok()?.0));
        let next_intact = batch_end.into_iter().chain(batch_ends).find_map(intact_at);
        match (synced, self.last_seqno()) {
            (Some(synced), Some(last)) => last < synced,
            (Some(0), None) => false,
            (Some(synced), None) => {
                seqno_of(&self.tail) == Some(synced) || next_intact.is_some_and(|(_, seqno)| seqno <= synced)
            }
            (None, last) => {
                next_intact.is_some_and(|(at, seqno)| Some(seqno) > last && !self.may_lack_sector(at))
            }
        }
    }

    /// Returns whether a power failure may have lost a sector among the first `length` bytes of the tail. That
    /// sector would still end in the zeros that it had before the write.
    fn may_lack_sector(&self, length: usize) -> bool {
        let first_end = SECTOR_BYTES - 1 - self.intact_bytes() % SECTOR_BYTES;
        self.tail[..length].iter().skip(first_end).step_by(SECTOR_BYTES).any(|byte| *byte == 0)
    }
}

/// Returns the sequence numbers of the intact batches of all `journals`.
pub(crate) fn seqnos_of(journals: &[Journal]) -> Vec<u64> {
    journals.iter().flat_map(|journal| &journal.seqnos).copied().collect()
}

/// Returns the index of the first of `seqnos` that may be wrong. No checksum covers them, but they must rise.
///
/// If two neighbours are in the wrong order, the earlier one is blamed unless it cannot have been raised. fjall replays
/// a batch if its number is above those in the tables, so a raised batch would overwrite newer values.
fn find_wrong_seqno(seqnos: &[u64]) -> Option<usize> {
    let next = |index: usize| seqnos.get(index + 1).map_or(SEQNO_LIMIT, |next| SEQNO_LIMIT.min(*next));
    let index = (0..seqnos.len()).find(|index| seqnos[*index] >= next(*index))?;
    let may_be_raised = seqnos[index] >= SEQNO_LIMIT || index == 0 || seqnos[index - 1] + 1 < next(index);
    Some(if may_be_raised { index } else { index + 1 })
}

/// The reason why a batch is not intact.
enum BatchError {
    Truncated,
    WrongTag,
    /// The batch has `length` bytes, and a wrong checksum or trailer.
    WrongFooter {
        length: usize,
    },
}

/// Returns the sequence number and the length of the batch at the start of `bytes`.
fn parse_batch(bytes: &[u8]) -> Result<(u64, usize), BatchError> {
    let header = record(bytes, 1, 0, BATCH_HEADER_BYTES)?;
    let end = items_of(bytes).try_fold(BATCH_HEADER_BYTES, |_, item| item.map(|item| item.end))?;
    let (checksum, trailer) = record(bytes, 3, end, BATCH_FOOTER_BYTES)?[1..].split_at(8);
    let is_intact = trailer == TRAILER && little_endian(checksum) == xxh3_64(&bytes[BATCH_HEADER_BYTES..end]);
    let length = end + BATCH_FOOTER_BYTES;
    seqno_of(header)
        .filter(|_| is_intact)
        .map(|seqno| (seqno, length))
        .ok_or(BatchError::WrongFooter { length })
}

/// Returns the bytes of each item of the batch whose header is at the start of `bytes`.
fn items_of(bytes: &[u8]) -> impl Iterator<Item = Result<Range<usize>, BatchError>> {
    let mut end = BATCH_HEADER_BYTES;
    (0..little_endian(&bytes[1..5])).map(move |_| {
        let (start, item) = (end, record(bytes, 2, end, ITEM_HEADER_BYTES)?);
        end += ITEM_HEADER_BYTES + (little_endian(&item[11..13]) + little_endian(&item[17..])) as usize;
        Ok(start..end)
    })
}

/// Returns the `length` bytes from `at` on, which must start with `tag`.
fn record(bytes: &[u8], tag: u8, at: usize, length: usize) -> Result<&[u8], BatchError> {
    match bytes.get(at..at + length) {
        Some(record) if record[0] == tag => Ok(record),
        Some(_) => Err(BatchError::WrongTag),
        None => Err(BatchError::Truncated),
    }
}

/// Returns the sequence number of the first batch of the journal at `path`, if it has one that can be read.
pub(crate) fn first_seqno(path: &Path) -> Option<u64> {
    let mut header = [0; BATCH_HEADER_BYTES];
    File::open(path).and_then(|mut file| file.read_exact(&mut header)).ok()?;
    seqno_of(&header).filter(|_| header[0] == 1)
}

fn seqno_of(batch: &[u8]) -> Option<u64> {
    batch.get(5..BATCH_HEADER_BYTES).map(little_endian)
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Reads a file up to its last byte that is not zero. A new journal is 64 MiB of zeros, which need no memory here.
pub(crate) fn read_without_padding(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut chunk) = (File::open(path)?, ZEROS.to_vec());
    let (mut bytes, mut offset) = (Vec::new(), 0);
    while let length @ 1.. = file.read(&mut chunk)? {
        if chunk[..length] != ZEROS[..length] {
            bytes.resize(offset, 0);
            bytes.extend_from_slice(&chunk[..length]);
        }
        offset += length;
    }
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    Ok(bytes)
}
