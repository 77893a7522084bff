//! Lease reads, which run on the caller's thread and bypass the peer's mailbox and Raft.
//!
//! When a leader's lease is confirmed, the leader publishes a [`ReadDelegate`] in the store's metadata
//! ([`super::peer::lease`]). Any thread that finds a valid delegate may read immediately.
//!
//! # Why the read is not stale
//! 1. The reader finds the delegate and reads the clock, both under the metadata lock. At that instant the
//!    lease has neither expired nor been revoked, so the leader has sent no message that would end it. Hence
//!    no newer leader exists yet. Every write that was acknowledged by then was acknowledged by this leader
//!    or an earlier one, and is already in this engine.
//! 2. The reader takes an engine snapshot. The snapshot contains all those writes, even if the thread was
//!    suspended between the two steps. In the opposite order, a thread could be suspended while it holds an
//!    old snapshot, and then find the delegate of a later lease.
//! 3. The reader checks that the delegate has not been revoked. A deposed leader may be removed or may
//!    install a Raft snapshot, and both delete its data.

use std::sync::{Arc, Mutex, Weak};

use proto::metapb::{Region, RegionEpoch};

use super::command::{CommandBody, CommandHeader, EpochParts, ReadOp};
use super::context::{Commands, Fatal};
use super::meta::region::check_region_epoch;
use super::meta::store_meta::{ReadDelegate, StoreMeta};
use super::msg::{CmdResult, RaftCommand, RegionSnapshot};
use super::operation::check::{check_reads, is_term_stale};
use super::operation::read::serve;
use super::router::RaftRouter;
use super::{RegionId, Result, StoreId};
use crate::clock::Clock;
use crate::engine::Engine;

/// Serves reads directly while the leader has a lease, and forwards all other commands to the peer. When the
/// lease has expired, a read goes through the peer and renews it, so the lease stays alive as long as reads
/// arrive.
#[derive(Clone)]
pub struct LocalReader {
    pub(super) store_id: StoreId,
    pub(super) store_meta: Arc<Mutex<StoreMeta>>,
    /// A weak reference to kvdb, so that a leftover reader does not keep a stopped store's directory locked.
    pub(super) kv: Weak<dyn Engine>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) fatal: Arc<Fatal>,
    pub(super) router: RaftRouter,
}

impl Commands for LocalReader {
    fn send_command(&self, command: RaftCommand) {
        match self.read(&command) {
            Some(result) => command.callback.invoke(result),
            None => self.router.send_command(command),
        }
    }

    fn writable_region(
        &self,
        region_id: RegionId,
        epoch: Option<RegionEpoch>,
    ) -> Result<Option<Arc<Region>>> {
        let meta = self.store_meta.lock().expect("the lock is not poisoned");
        meta.writable_region(region_id, epoch, self.store_id)
    }

    fn unconfirmed_snapshot(&self, region_id: RegionId, epoch: RegionEpoch) -> Option<RegionSnapshot> {
        let led = self.store_meta.lock().expect("the lock is not poisoned").led_region(region_id);
        let (region, applied) = led?;
        check_region_epoch(epoch, EpochParts::RANGE, &region, false).ok()?;
        // The snapshot is taken last, so that it contains the entry `applied`.
        let snapshot = self.kv.upgrade().filter(|_| !self.fatal.is_stopped())?.snapshot();
        Some(RegionSnapshot { snapshot, region, term: applied.term, applied_index: applied.index })
    }
}

impl LocalReader {
    /// Serves a read-only command under the leader's lease. Returns `None` if there is no valid lease or any
    /// check fails. The peer then handles the command and produces the proper error.
    fn read(&self, command: &RaftCommand) -> Option<CmdResult> {
        let (header, CommandBody::Read(reads)) = (&command.command.header, command.command.body()) else {
            return None;
        };
        if command.guard_term != 0 {
            return None;
        }
        let delegate = self.delegate(header, reads)?;
        let kv = self.kv.upgrade().filter(|_| !self.fatal.is_stopped())?;
        // The snapshot must be taken after the lease was checked (see the module documentation).
        let view = kv.snapshot();
        if !self.is_data_intact(header.region_id, &delegate) {
            return None;
        }
        let snapshot = RegionSnapshot {
            snapshot: view,
            region: delegate.region,
            term: delegate.term,
            applied_index: delegate.applied_index,
        };
        serve(reads, snapshot).ok()
    }

    /// Returns whether the region's data is still on this store. A thread that reads under the leader's lease
    /// uses this to rule out that the data was deleted, or replaced by a snapshot, in the meantime.
    ///
    /// `delegate` is the thread's earlier copy of the lease. A peer always withdraws its lease before its
    /// data is removed. So the data is intact if the store still has a lease for the same peer, term and key
    /// range (epoch version).
    fn is_data_intact(&self, region_id: RegionId, delegate: &ReadDelegate) -> bool {
        let meta = self.store_meta.lock().expect("the lock is not poisoned");
        // Compare the version as well: a part of the range may have been split off and then deleted.
        let identity = |delegate: &ReadDelegate| {
            let version = delegate.region.region_epoch.map(|epoch| epoch.version);
            (delegate.peer_id, delegate.term, version)
        };
        meta.reader_even_if_expired(region_id).is_some_and(|current| identity(current) == identity(delegate))
    }

    fn delegate(&self, header: &CommandHeader, reads: &[ReadOp]) -> Option<ReadDelegate> {
        let meta = self.store_meta.lock().expect("the lock is not poisoned");
        let delegate = meta.reader(header.region_id, self.clock.now())?;
        let region = &delegate.region;
        let is_valid = (header.peer.store_id, header.peer.id) == (self.store_id, delegate.peer_id)
            && !is_term_stale(header.term, delegate.term)
            && check_region_epoch(header.epoch, EpochParts::RANGE, region, false).is_ok()
            && check_reads(reads, region).is_ok();
        is_valid.then(|| delegate.clone())
    }
}
