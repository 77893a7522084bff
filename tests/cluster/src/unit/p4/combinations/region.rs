//! The fixture on which the enumerations run a command: one region, whose reads can be made to fail.

use std::cell::OnceCell;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use harness::answers;
use kv::codec::encode_key;
use kv::engine::{self, Cf, Iter};
use kv::storage::{KeyRange, Modify, Reader, Result};
use kv::txn::mvcc::MvccReader;

use super::command::Command;
use super::reply::Reply;
use super::states::KeyState;
use crate::unit::p1::bench::{changed, show};
use crate::unit::p1::table_reader::{ReadFault, TableReader, elsewhere};
use crate::unit::p4::mvcc_rows::{MvccRows, Row};
use crate::unit::story;
use crate::witness::{OfCluster, call};

/// The maximum number of reads that are recorded for one command.
const READS_MAX: usize = 64;

/// A call to the storage that can fail.
#[derive(Clone, Copy, Debug)]
pub enum Read {
    Get(Cf),
    /// The opening of a scan.
    Seek(Cf),
    /// One step of a scan, including the step that finds its end.
    Step(Cf),
}

answers! { OfCluster, enums: Read { 0 Get(cf) 1 Seek(cf) 2 Step(cf) } }

/// The observed result of a command.
pub struct Execution {
    pub replies: Vec<Reply>,
    pub writes: Vec<Modify>,
    /// The command's reads, in order.
    pub reads: Vec<Read>,
}

/// A region that holds MVCC data.
pub struct Region {
    pub data: MvccRows,
    table: TableReader,
    /// The start (inclusive) and end (exclusive) of the region, as user keys.
    bounds: (String, String),
    /// The formatted data and bounds, which many cases share.
    description: OnceCell<[String; 2]>,
}

/// Returns the data that stores `keys`.
pub fn data_of(keys: &[KeyState]) -> MvccRows {
    MvccRows::of(&keys.iter().flat_map(KeyState::rows).collect::<Vec<Row>>())
}

/// Returns the error of a read that was made to fail.
pub fn read_error() -> engine::Error {
    engine::Error::Other("the test made this read fail".to_owned())
}

impl Region {
    /// Returns the smallest region that contains `keys`, with `data` in its store.
    pub fn around(keys: &[KeyState], data: MvccRows) -> Region {
        let names = keys.iter().map(|state| state.key);
        let (first, last) = (names.clone().min().unwrap_or_default(), names.max().unwrap_or_default());
        Region::between(first, &format!("{last}\0"), data)
    }

    /// Returns the region from `start` (inclusive) to `end` (exclusive), with `data` in its store.
    pub fn between(start: &str, end: &str, data: MvccRows) -> Region {
        let table = TableReader::silent(data.0.clone(), ReadFault::None);
        Region { data, table, bounds: (start.to_owned(), end.to_owned()), description: OnceCell::new() }
    }

    /// Runs `command` for `keys`, and replaces the event log with this case. `failing` is the position and
    /// kind of a read that fails, counted from 0.
    pub fn run(&self, command: &Command, keys: &[KeyState], failing: Option<(usize, Read)>) -> Execution {
        let (start, end) = (self.bounds.0.as_bytes(), self.bounds.1.as_bytes());
        let description = self.description.get_or_init(|| {
            let bounds = format!("the region is from {} to {} (exclusive)", show(start), show(end));
            [bounds, format!("the data is: {}", self.data)]
        });
        story::forget();
        description.iter().cloned().for_each(story::note);
        story::note(format!("the request is: {}", command.describe(keys)));
        if let Some((position, read)) = failing {
            let (label, cf) = match read {
                Read::Get(cf) => ("get_cf", cf),
                Read::Seek(cf) => ("scan_cf", cf),
                Read::Step(cf) => ("a step of a scan", cf),
            };
            story::note(format!("read number {} fails: {label} in `{}`", position + 1, cf.name()));
        }
        let ((replies, writes), reads) = call(|| {
            let reader = FallibleReader {
                table: &self.table,
                range: KeyRange { start: encode_key(start).into(), end: encode_key(end).into() },
                failing_read: failing.map(|(position, _)| position),
                reads: Mutex::default(),
            };
            let result = command.run(MvccReader::new(&reader), keys);
            (result, std::mem::take(&mut *reader.lock_reads()))
        });
        Execution { replies, writes, reads }
    }

    /// Returns the data after `writes`.
    pub fn after(&self, writes: &[Modify]) -> MvccRows {
        MvccRows(changed(self.data.0.clone(), writes))
    }
}

/// A reader with the bounds of the store's [`RegionReader`](kv::storage::region_reader::RegionReader): a get
/// outside the region fails, and a scan is cut off at the region's bounds.
struct FallibleReader<'a> {
    table: &'a TableReader,
    range: KeyRange,
    /// The position of the read that fails, counted from 0.
    failing_read: Option<usize>,
    reads: Mutex<Vec<Read>>,
}

impl FallibleReader<'_> {
    fn lock_reads(&self) -> MutexGuard<'_, Vec<Read>> {
        self.reads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records `read`, and returns an error if it is the one that fails.
    fn record_read(&self, read: Read) -> engine::Result<()> {
        let mut reads = self.lock_reads();
        let position = reads.len();
        if position < READS_MAX {
            reads.push(read);
        }
        if self.failing_read == Some(position) { Err(read_error()) } else { Ok(()) }
    }
}

impl Reader for FallibleReader<'_> {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        if !self.range.contains(key) {
            return Err(elsewhere());
        }
        self.record_read(Read::Get(cf))?;
        self.table.get_cf(cf, key)
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        self.record_read(Read::Seek(cf))?;
        let end = if end.is_empty() { &self.range.end[..] } else { end.min(&self.range.end[..]) };
        let pairs = self.table.scan_cf(cf, start.max(&self.range.start[..]), end)?;
        Ok(Box::new(FallibleIter { reader: self, cf, pairs }))
    }

    fn term(&self) -> u64 {
        0
    }
}

/// A scan in which each step counts as a read. A failed step loses its pair, like a damaged block.
struct FallibleIter<'a> {
    reader: &'a FallibleReader<'a>,
    cf: Cf,
    pairs: Iter<'a>,
}

type Pair = engine::Result<(Bytes, Bytes)>;

impl FallibleIter<'_> {
    fn step(&self, pair: Option<Pair>) -> Option<Pair> {
        self.reader.record_read(Read::Step(self.cf)).err().map(Err).or(pair)
    }
}

impl Iterator for FallibleIter<'_> {
    type Item = Pair;

    fn next(&mut self) -> Option<Pair> {
        let pair = self.pairs.next();
        self.step(pair)
    }
}

impl DoubleEndedIterator for FallibleIter<'_> {
    fn next_back(&mut self) -> Option<Pair> {
        let pair = self.pairs.next_back();
        self.step(pair)
    }
}
