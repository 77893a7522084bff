//! An in-memory reader, for testing handlers without a storage.

use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kv::engine::{Cf, Error as EngineError, Iter, is_empty_range};
use kv::storage::{Error, Modify, Reader, Result};
use proto::errorpb;

use super::bench::{Table, changed, describe_table, table_of};
use crate::unit::story;
use crate::witness::call;

/// A fake storage reader for tests. It serves gets and scans from a fixed in-memory map of key-value pairs,
/// and can be set up to return errors.
pub struct TableReader {
    table: Table,
    /// The number of key-value pairs that scans have read from this reader so far.
    pairs_read: AtomicUsize,
    fault: ReadFault,
}

/// An error that a test makes its fake storage reader (`TableReader`) return, to check how the code under
/// test handles it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// No fault.
    None,
    /// The fake storage reader fails every get and scan with a region error.
    Region,
    /// A scan returns a corruption error instead of the pair at this position, counted from 0.
    Corrupt(usize),
}

impl TableReader {
    /// Returns a reader over `pairs`.
    pub fn holding(pairs: &[(Cf, &str, &str)]) -> TableReader {
        TableReader::of(table_of(pairs))
    }

    /// Creates a fake storage reader that serves the key-value pairs in `table`. Also logs those pairs, so
    /// that they appear in the report if the test fails.
    pub fn of(table: Table) -> TableReader {
        story::note(format!("the data is: {}", describe_table(&table)));
        TableReader { table, pairs_read: AtomicUsize::new(0), fault: ReadFault::None }
    }

    /// Returns a reader over `table` that injects the fault `fault` into reads. Unlike `TableReader::of`,
    /// this constructor does not print the data to the test's event log.
    pub fn silent(table: Table, fault: ReadFault) -> TableReader {
        TableReader { table, pairs_read: AtomicUsize::new(0), fault }
    }

    /// Returns this reader with the fault `fault` injected.
    pub fn with_fault(self, fault: ReadFault) -> TableReader {
        story::note(format!("the reader injects a fault: {fault:?}"));
        TableReader { fault, ..self }
    }

    /// Returns the number of pairs that the reader's iterators have returned so far.
    pub fn taken(&self) -> usize {
        call(|| self.pairs_read.load(Ordering::SeqCst))
    }

    /// Returns a copy of this reader's data with the changes `modifies` applied.
    pub fn after(&self, modifies: &[Modify]) -> Table {
        changed(self.table.clone(), modifies)
    }

    fn check_region(&self) -> Result<()> {
        if self.fault != ReadFault::Region {
            return Ok(());
        }
        Err(elsewhere())
    }
}

/// Returns the `RegionNotFound` error with which a `TableReader` fails its reads when a test injects a region
/// error.
pub fn elsewhere() -> Error {
    let message = "that key is in another region".to_owned();
    let region_not_found = Some(errorpb::RegionNotFound { region_id: 7 });
    Error::Region(Box::new(errorpb::Error { message, region_not_found, ..errorpb::Error::default() }))
}

impl Reader for TableReader {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.check_region()?;
        Ok(self.table.get(&(cf, key.to_vec())).map(|value| Bytes::copy_from_slice(value)))
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        self.check_region()?;
        let upper = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) };
        if is_empty_range(Bound::Included(start), upper) {
            return Ok(Box::new(std::iter::empty()));
        }
        // Opening a scan must be cheap, as it is in a real engine: its time counts against the code under
        // test.
        let upper = match upper {
            Bound::Excluded(end) => Bound::Excluded((cf, end.to_vec())),
            _ => Cf::ALL
                .into_iter()
                .filter(|other| *other > cf)
                .min()
                .map_or(Bound::Unbounded, |next| Bound::Excluded((next, Vec::new()))),
        };
        let rows = self.table.range((Bound::Included((cf, start.to_vec())), upper));
        let pairs =
            rows.map(|((_, key), value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        let taken = move |(key, value)| {
            let nth = self.pairs_read.fetch_add(1, Ordering::SeqCst);
            if self.fault == ReadFault::Corrupt(nth) {
                return Err(EngineError::Corrupt { place: "a block".to_owned(), what: "bits".to_owned() });
            }
            Ok((key, value))
        };
        Ok(Box::new(pairs.map(taken)))
    }

    fn term(&self) -> u64 {
        0
    }
}
