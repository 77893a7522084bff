//! The limit on the size of a leader's uncommitted entries.
//!
//! A partitioned leader keeps accepting proposals until it notices, and a slow majority may never catch up.
//! Without a limit, the uncommitted entries would fill the leader's memory, and eventually every peer's disk.

use proto::eraftpb::Entry;

use crate::budget::Held;
use crate::error::{Error, Result};
use crate::raft::Raft;
use crate::storage::{Storage, data_bytes};

/// The number of bytes of log that a new leader reads at a time while it adds up the sizes of its uncommitted
/// entries. It needs that sum to enforce the limit on uncommitted bytes.
const PAGE_BYTES: u64 = 1 << 20;

impl<S: Storage> Raft<S> {
    /// Appends proposed entries, if the limit on uncommitted bytes allows it.
    ///
    /// # Errors
    /// `TooMuchUncommitted` if they would exceed `Config::max_uncommitted_bytes` while earlier proposals are
    /// uncommitted. Otherwise the errors of [`Raft::handle_propose`] or of the storage. Nothing is appended
    /// if an error is returned.
    pub(crate) fn propose(&mut self, entries: Vec<Entry>) -> Result<()> {
        if entries.is_empty() {
            return Err(Error::ProposalDropped);
        }
        let bytes = data_bytes(&entries);
        let limited = self.config.max_uncommitted_bytes != u64::MAX && self.is_leader();
        if limited {
            let uncommitted = self.uncommitted_bytes()?;
            if uncommitted > 0 && uncommitted.saturating_add(bytes) > self.config.max_uncommitted_bytes {
                return Err(Error::TooMuchUncommitted(uncommitted));
            }
        }
        self.handle_propose(entries)?;
        let last = self.log.last_index();
        if limited
            && let Some(uncommitted) = self.role.leader_mut().and_then(|leader| leader.uncommitted.as_mut())
        {
            uncommitted.add(last, bytes);
        }
        Ok(())
    }

    /// Returns the data size of the leader's uncommitted entries, or 0 if this peer is not the leader.
    fn uncommitted_bytes(&mut self) -> Result<u64> {
        let committed = self.log.committed;
        let Some(leader) = self.role.leader_mut() else { return Ok(0) };
        let mut uncommitted = match leader.uncommitted.take() {
            Some(uncommitted) => uncommitted,
            // The first proposal of the term.
            None => self.count_inherited_bytes()?,
        };
        uncommitted.free_to(committed);
        let bytes = uncommitted.bytes();
        if let Some(leader) = self.role.leader_mut() {
            leader.uncommitted = Some(uncommitted);
        }
        Ok(bytes)
    }

    /// Adds up the sizes of the uncommitted entries that a new leader has inherited from earlier leaders.
    /// They count towards the limit on uncommitted bytes.
    ///
    /// Empty entries, such as the one that each new leader appends, are skipped, because each would count as
    /// one byte. That byte matters: a proposal that is larger than the whole limit is accepted only while the
    /// sum is exactly zero.
    fn count_inherited_bytes(&self) -> Result<Held> {
        let mut inherited = Held::default();
        let (mut from, until) = (self.log.committed + 1, self.log.last_index() + 1);
        while from < until {
            let mut page = self.log.slice(from, until, PAGE_BYTES)?;
            from += page.len() as u64;
            page.retain(|entry| !entry.data.is_empty());
            inherited.add_each(&page);
        }
        Ok(inherited)
    }
}
