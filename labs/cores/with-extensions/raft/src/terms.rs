//! An in-memory index of the terms in a log, so that comparing logs never reads the disk.

use crate::error::Result;
use crate::storage::Storage;
use crate::types::{Index, LogId, Term};

/// The first known entry of each term, in log order. It is never empty.
#[derive(Clone, Debug, Hash)]
pub(crate) struct TermIndex(Vec<LogId>);

impl TermIndex {
    /// Creates the index of a log that knows only the position `base`.
    pub fn starting_at(base: LogId) -> TermIndex {
        TermIndex(vec![base])
    }

    /// Reads the terms of `base..=last`. Terms never decrease, so each change is found by bisection.
    pub fn load(storage: &impl Storage, base: Index, last: Index) -> Result<TermIndex> {
        let mut start = LogId { term: storage.term(base)?, index: base };
        let mut starts = vec![start];
        let last_term = storage.term(last)?;
        while start.term < last_term {
            let (mut same, mut later) = (start.index, last);
            while later - same > 1 {
                let middle = same + (later - same) / 2;
                if storage.term(middle)? > start.term {
                    later = middle;
                } else {
                    same = middle;
                }
            }
            start = LogId { term: storage.term(later)?, index: later };
            starts.push(start);
        }
        Ok(TermIndex(starts))
    }

    /// Returns the lowest index whose term is known.
    pub fn base(&self) -> Index {
        self.0[0].index
    }

    /// Returns the term at `index`, which must not be below the base.
    pub fn term(&self, index: Index) -> Term {
        self.0[self.0.partition_point(|start| start.index <= index) - 1].term
    }

    /// Returns the highest index up to `limit.index` whose term may be at most `limit.term`.
    pub fn last_within(&self, limit: LogId) -> Index {
        let too_new = self.0.iter().find(|start| start.term > limit.term);
        too_new.map_or(limit.index, |start| limit.index.min(start.index.saturating_sub(1)))
    }

    /// Records that the log now ends with the entry `id`, which lies above the base.
    pub fn end_with(&mut self, id: LogId) {
        self.0.truncate(self.0.partition_point(|start| start.index < id.index));
        if self.term(id.index) != id.term {
            self.0.push(id);
        }
    }

    /// Forgets the terms that end before `index`.
    pub fn forget_before(&mut self, index: Index) {
        let ended = self.0.partition_point(|start| start.index <= index).saturating_sub(1);
        self.0.drain(..ended);
    }
}
