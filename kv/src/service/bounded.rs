//! Size limits for responses. Every pair that a handler reads is counted before the handler can keep it.
//!
//! A RawScan response cannot signal that more pairs follow. The official Rust and Go clients take a response
//! with fewer pairs than requested to mean the end of the region, and continue in the next one, so truncating
//! a response would silently lose pairs. An oversized response is therefore an error. The error says how many
//! pairs fit, so that the client can retry with that limit.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::KvPair;

use super::budget::Reservation;
use crate::engine::{self, Cf, Iter};
use crate::storage::{Error, Reader, Result};

/// The size in bytes below which a key or value is copied into a response, so that it does not keep a whole
/// block of the storage engine in memory. The limit is several times the size of a block.
const COPY_BELOW_BYTES: usize = 16 << 10;

/// Returns a copy of `bytes` if it is short, and otherwise `bytes` itself.
///
/// The engine returns keys and values as slices of its blocks. Without the copy, a short slice would keep its
/// whole block in memory, including any large value in that block. The memory budget for responses does not
/// count such blocks.
pub(super) fn copy_if_short(bytes: Bytes) -> Bytes {
    if bytes.len() < COPY_BELOW_BYTES { Bytes::copy_from_slice(&bytes) } else { bytes }
}

/// Limits on the size of one response. A response may always hold its first key-value pair, even if that pair
/// exceeds `bytes_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseLimits {
    /// The maximum total size of all keys and values in one response, in bytes.
    pub bytes_max: u64,
    /// Maximum number of pairs. Each pair takes memory in addition to its key and value.
    pub pairs_max: u64,
}

impl ResponseLimits {
    /// Checks that a batch read asks for at most `pairs_max` keys. Keys that do not exist count too, because
    /// each costs a lookup.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if `count` exceeds the limit.
    pub fn check_keys(&self, count: usize) -> Result<()> {
        if count as u64 <= self.pairs_max {
            return Ok(());
        }
        Err(Error::TooLarge(format!(
            "{count} keys exceed the limit: ask for {} or fewer per request",
            self.pairs_max
        )))
    }
}

/// The parts of each key-value pair that a response includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Projection {
    /// Both the key and the value.
    Pairs,
    /// The response includes only the key of each key-value pair, without the value.
    Keys,
}

/// A reader that counts the pairs it returns against the response limits. A scan that exceeds them ends as if
/// there were no more pairs, so the caller must use [`BoundedReader::check_limits`] to detect truncation.
pub struct BoundedReader {
    reader: Box<dyn Reader>,
    meter: ResponseMeter,
}

/// A counter of the pairs and bytes in one response, which enforces the response limits.
pub struct ResponseMeter {
    limits: ResponseLimits,
    projection: Projection,
    reservation: Arc<Reservation>,
    size: Mutex<ResponseSize>,
}

#[derive(Default)]
struct ResponseSize {
    bytes: u64,
    pairs: u64,
    error: Option<Error>,
}

impl BoundedReader {
    /// Wraps `reader` to enforce the size limits of a response. Each key-value pair that is read is added to
    /// `meter`, which tracks the size of the response so far.
    pub fn new(reader: Box<dyn Reader>, meter: ResponseMeter) -> BoundedReader {
        BoundedReader { reader, meter }
    }

    /// Checks that everything read so far fits into the response.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the response exceeds its limits. The region error `ServerIsBusy` if other
    /// responses have used up the store's memory budget for responses.
    pub fn check_limits(&self) -> Result<()> {
        self.meter.size().error.clone().map_or(Ok(()), Err)
    }
}

impl ResponseMeter {
    /// Creates a counter for the size of one response.
    ///
    /// - `limits` gives the maximum number of bytes and pairs in the response.
    /// - `projection` says whether the response includes the values, or only the keys.
    /// - `reservation` reserves the counted bytes from the store's memory budget. The caller must keep it for
    ///   as long as the response is in memory.
    pub fn new(
        limits: ResponseLimits,
        projection: Projection,
        reservation: Arc<Reservation>,
    ) -> ResponseMeter {
        ResponseMeter { limits, projection, reservation, size: Mutex::default() }
    }

    /// Counts a pair that is about to be added to the response. After one pair is rejected, all later pairs
    /// are too.
    ///
    /// # Errors
    /// The same as [`BoundedReader::check_limits`].
    pub fn count(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let value = if self.projection == Projection::Pairs { value.len() } else { 0 };
        self.count_bytes(key.len() + value)
    }

    /// Adds one key-value pair of `bytes` bytes to the size of the response. All of `bytes` is counted, even
    /// if the response is set to include only keys.
    ///
    /// # Errors
    /// Fails if the response would exceed its size limits, or the store's memory budget for responses.
    /// [`BoundedReader::check_limits`] returns the same errors.
    pub fn count_bytes(&self, bytes: usize) -> Result<()> {
        let mut size = self.size();
        if let Some(error) = &size.error {
            return Err(error.clone());
        }
        let bytes = bytes as u64;
        let (all_bytes, all_pairs) = (size.bytes + bytes, size.pairs + 1);
        let is_too_large = all_bytes > self.limits.bytes_max || all_pairs > self.limits.pairs_max;
        let (memory, budget) = (bytes + size_of::<KvPair>() as u64, self.reservation.budget_bytes());
        let outcome = if is_too_large && size.pairs > 0 {
            Err(self.too_large(size.pairs))
        } else if self.reservation.bytes() + memory > budget {
            // Waiting for other responses would not help.
            Err(Error::TooLarge(format!(
                "the response would need more than the {budget} bytes of memory that the store allows for \
                 responses: raise the store option answers_bytes_max, or ask for {} or fewer pairs per \
                 request",
                size.pairs
            )))
        } else if self.reservation.grow(memory) {
            Ok(())
        } else {
            Err(busy("responses in flight have used up the memory budget (answers_bytes_max)"))
        };
        match &outcome {
            Ok(()) => (size.bytes, size.pairs) = (all_bytes, all_pairs),
            Err(error) => {
                size.error = Some(error.clone());
                // The pairs read so far will not be sent, so release their memory.
                self.reservation.clear();
            }
        }
        outcome
    }

    fn too_large(&self, fitting_pairs: u64) -> Error {
        let ResponseLimits { bytes_max, pairs_max } = self.limits;
        Error::TooLarge(format!(
            "the response would exceed {bytes_max} bytes or {pairs_max} pairs: raise the store's options \
             answer_bytes_max and answers_bytes_max, or ask for {fitting_pairs} or fewer per request"
        ))
    }

    /// Locks the counts of the response's pairs and bytes. Poisoning is ignored, because they are consistent
    /// after every update.
    fn size(&self) -> MutexGuard<'_, ResponseSize> {
        self.size.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reader for BoundedReader {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.reader.get_cf(cf, key)?;
        if let Some(value) = &value {
            self.meter.count(key, value)?;
        }
        Ok(value.map(copy_if_short))
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        Ok(Box::new(MeteredIter { meter: &self.meter, pairs: self.reader.scan_cf(cf, start, end)? }))
    }

    fn term(&self) -> u64 {
        self.reader.term()
    }
}

/// An iterator that counts the pairs of a scan, and ends at the first pair that would exceed the response's
/// size limits or the memory budget.
struct MeteredIter<'a> {
    meter: &'a ResponseMeter,
    pairs: Iter<'a>,
}

type Pair = engine::Result<(Bytes, Bytes)>;

impl MeteredIter<'_> {
    fn count_pair(&self, pair: Option<Pair>) -> Option<Pair> {
        match pair? {
            Ok((key, value)) => {
                self.meter.count(&key, &value).ok()?;
                let value =
                    if self.meter.projection == Projection::Pairs { copy_if_short(value) } else { value };
                Some(Ok((Bytes::copy_from_slice(&key), value)))
            }
            error => Some(error),
        }
    }
}

impl Iterator for MeteredIter<'_> {
    type Item = Pair;

    fn next(&mut self) -> Option<Pair> {
        let pair = self.pairs.next();
        self.count_pair(pair)
    }
}

impl DoubleEndedIterator for MeteredIter<'_> {
    fn next_back(&mut self) -> Option<Pair> {
        let pair = self.pairs.next_back();
        self.count_pair(pair)
    }
}

/// Returns a `ServerIsBusy` region error, which tells the client to back off and retry.
pub fn busy(reason: &str) -> Error {
    let server_is_busy =
        errorpb::ServerIsBusy { reason: reason.to_owned(), ..errorpb::ServerIsBusy::default() };
    let message = format!("the store is busy: {reason}");
    let error = errorpb::Error { message, server_is_busy: Some(server_is_busy), ..errorpb::Error::default() };
    Error::Region(Box::new(error))
}
