//! A faster iterator for the most frequent range: the MVCC versions of one key.
//!
//! lsm-tree seeks *both* bounds of a range in every table that overlaps it, and the upper bound costs more than
//! the lower one. A transactional read usually wants only the first pair, so this iterator gives the tables no
//! upper bound.
//!
//! Without a bound, the search for the next live pair could step over any number of tombstones beyond the
//! range. So the iterator merges in a *sentinel*, a live pair at the upper bound, at which that search ends.

use std::iter;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use fjall::{AbstractTree as _, AnyTree, SeqNo, Slice};
use lsm_tree::{Guard as _, InternalValue, IterGuardImpl, KvPair, Memtable, Result, ValueType};

use crate::engine::KEY_BYTES_MAX;

type Pairs = Box<dyn DoubleEndedIterator<Item = IterGuardImpl> + Send>;

/// Returns whether `start..end` is a range of valid keys that differ only in a timestamp at their end.
pub(super) fn is_one_key(start: &[u8], end: &[u8]) -> bool {
    let Some(length) = start.len().checked_sub(size_of::<u64>()) else { return false };
    start.len() == end.len() && end.len() <= KEY_BYTES_MAX && start[..length] == end[..length] && start < end
}

/// An iterator over a short range of a snapshot.
pub(super) struct Versions<'a> {
    tree: &'a AnyTree,
    /// The sequence number of the snapshot, which must stay open.
    seqno: SeqNo,
    pairs: Pairs,
    end: Slice,
    /// The start of the unread range, as long as `pairs` has no upper bound.
    open_start: Option<Bound<Slice>>,
}

impl<'a> Versions<'a> {
    /// Returns the pairs from `start` (inclusive) to `end` (exclusive) in the snapshot at `seqno`.
    pub(super) fn new(tree: &'a AnyTree, seqno: SeqNo, start: &[u8], end: &[u8]) -> Versions<'a> {
        let (sentinel, end) = (Memtable::new(0), Slice::from(end));
        sentinel.insert(InternalValue::from_components(end.clone(), Slice::empty(), seqno, ValueType::Value));
        let sentinel = Some((Arc::new(sentinel), SeqNo::MAX));
        let pairs = tree.range::<&[u8], _>((Included(start), Unbounded), seqno, sentinel);
        Versions { tree, seqno, pairs, end, open_start: Some(Included(start.into())) }
    }
}

impl Iterator for Versions<'_> {
    type Item = Result<KvPair>;

    fn next(&mut self) -> Option<Result<KvPair>> {
        let pair = self.pairs.next()?.into_inner();
        if let (Ok((key, _)), Some(start)) = (&pair, &mut self.open_start) {
            if *key >= self.end {
                (self.pairs, self.open_start) = (Box::new(iter::empty()), None);
                return None;
            }
            *start = Excluded(key.clone());
        }
        Some(pair)
    }
}

impl DoubleEndedIterator for Versions<'_> {
    fn next_back(&mut self) -> Option<Result<KvPair>> {
        if let Some(start) = self.open_start.take() {
            self.pairs = self.tree.range::<Slice, _>((start, Excluded(self.end.clone())), self.seqno, None);
        }
        Some(self.pairs.next_back()?.into_inner())
    }
}
