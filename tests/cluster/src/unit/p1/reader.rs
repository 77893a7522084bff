//! A wrapper around a reader of the storage under test. It runs every read and every step of a scan through
//! [`call`], which records the result so that the grader can verify the test without the student's code.

use bytes::Bytes;
use kv::engine::{self, Cf, Iter};
use kv::storage::{Callback, Reader, Result, Storage};
use proto::kvrpcpb::Context;

use crate::witness::{Tested, call};

/// Opens a reader on `storage`, and passes it to `callback`.
pub fn open(storage: &dyn Storage, callback: Callback<Tested<Box<dyn Reader>>>) {
    storage.async_snapshot(&Context::default(), Box::new(|reader| callback(reader.map(Tested::new))));
}

/// A wrapper around a storage reader that the student's code has returned, or around one of that reader's
/// scans. During grading, it records the result of each read. The grader uses the recording to repeat the
/// test without the student's code.
pub struct Witnessed<T>(Tested<T>);

impl Witnessed<Box<dyn Reader>> {
    /// Wraps `reader` as the trait object that tests use.
    pub fn boxed(reader: Tested<Box<dyn Reader>>) -> Box<dyn Reader> {
        Box::new(Witnessed(reader))
    }
}

impl Reader for Witnessed<Box<dyn Reader>> {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.call(|reader| reader.get_cf(cf, key))
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        let pairs = call(|| self.0.inner().scan_cf(cf, start, end).map(Tested::new))?;
        Ok(Box::new(Witnessed(pairs)))
    }

    fn term(&self) -> u64 {
        self.0.call(|reader| reader.term())
    }
}

impl Iterator for Witnessed<Iter<'_>> {
    type Item = engine::Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.call_mut(Iterator::next)
    }
}

impl DoubleEndedIterator for Witnessed<Iter<'_>> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.call_mut(DoubleEndedIterator::next_back)
    }
}
