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
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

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
    pub intact_bytes: usize,
    /// The sequence numbers of the intact batches.
    pub seqnos: Vec<u64>,
    /// The sequence number of the last intact batch, or 0 before a database's first. It is `None` if that batch
    /// was in an earlier journal.
    pub last_seqno: Option<u64>,
    /// The bytes after the intact batches, without the zeros at their end.
    tail: Vec<u8>,
}

impl Journal {
    pub fn read(id: u64, path: &Path) -> io::Result<Journal> {
        let mut bytes = read_without_padding(path)?;
        let (mut intact_bytes, mut seqnos) = (0, Vec::new());
        while let Ok((seqno, length)) = parse_batch(&bytes[intact_bytes..])
            && Some(&seqno) > seqnos.last()
            && seqno < SEQNO_LIMIT
        {
            intact_bytes += length;
            seqnos.push(seqno);
        }
        let last_seqno = seqnos.last().copied().or((id == 0).then_some(0));
        Ok(Journal { intact_bytes, seqnos, last_seqno, tail: bytes.split_off(intact_bytes) })
    }

    pub fn has_tail(&self) -> bool {
        !self.tail.is_empty()
    }

    /// Returns whether no crash can have left this tail. `synced` is the value of the sync mark.
    pub fn is_damaged(&self, synced: Option<u64>) -> bool {
        // If the batch is whole, a sequence number is wrong. No checksum covers those.
        let Err(error) = parse_batch(&self.tail) else { return true };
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
        match (synced, self.last_seqno) {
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
        let first_end = SECTOR_BYTES - 1 - self.intact_bytes % SECTOR_BYTES;
        self.tail[..length].iter().skip(first_end).step_by(SECTOR_BYTES).any(|byte| *byte == 0)
    }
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
    let record = |tag: u8, at: usize, length: usize| match bytes.get(at..at + length) {
        Some(record) if record[0] == tag => Ok(record),
        Some(_) => Err(BatchError::WrongTag),
        None => Err(BatchError::Truncated),
    };
    let (header, mut end) = (record(1, 0, BATCH_HEADER_BYTES)?, BATCH_HEADER_BYTES);
    for _ in 0..little_endian(&header[1..5]) {
        let item = record(2, end, ITEM_HEADER_BYTES)?;
        let (key_bytes, value_bytes) = (little_endian(&item[11..13]), little_endian(&item[17..]));
        end += ITEM_HEADER_BYTES + (key_bytes + value_bytes) as usize;
    }
    let (checksum, trailer) = record(3, end, BATCH_FOOTER_BYTES)?[1..].split_at(8);
    let is_intact = trailer == TRAILER && little_endian(checksum) == xxh3_64(&bytes[BATCH_HEADER_BYTES..end]);
    let length = end + BATCH_FOOTER_BYTES;
    seqno_of(header)
        .filter(|_| is_intact)
        .map(|seqno| (seqno, length))
        .ok_or(BatchError::WrongFooter { length })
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
fn read_without_padding(path: &Path) -> io::Result<Vec<u8>> {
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
