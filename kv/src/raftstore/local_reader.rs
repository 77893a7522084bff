//! Reads under a lease on the caller's own thread: no mailbox, no round, no message.
//!
//! A leader whose lease was just confirmed leaves a [`ReadDelegate`] in the store's metadata ([`super::peer::lease`]). Whoever finds one
//! that is valid may read at once.
//!
//! # Why the read is not stale
//! First the delegate is found and the clock is read, both under the lock of the metadata; then the view of the engine is taken,
//! in this order. At the moment of the clock the lease was not over, and it was not taken back, so that no message that ends it
//! had left. Hence nobody else had led until then: every write that was acknowledged by then was acknowledged here or by an earlier
//! leader, and was in this engine before. A view that is taken afterwards shows it, however much later: a thread may sleep between
//! the two. In the other order it could sleep with an old view in its hands, and find a delegate of a later lease.
//!
//! That holds as long as the data is here. A peer that is deposed may be removed, or get a snapshot, and its data goes: so a look at the end
//! makes sure that the delegate has not been taken back meanwhile.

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

/// Serves reads if a lease allows it, and passes everything else on. The one confirmed read that renews the lease goes the long
/// way, so the lease lives as long as there are reads.
#[derive(Clone)]
pub struct LocalReader {
    pub(super) store_id: StoreId,
    pub(super) store_meta: Arc<Mutex<StoreMeta>>,
    /// Weak: whoever keeps a reader must not keep a stopped store's directory locked.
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
        let meta = self.store_meta.lock().expect("nothing panics while it holds this lock");
        meta.writable_region(region_id, epoch, self.store_id)
    }
}

impl LocalReader {
    /// The result of a command that only reads, if there is a lease for it. All that is not as it should be is left to the peer,
    /// which knows what to say.
    fn read(&self, command: &RaftCommand) -> Option<CmdResult> {
        let (header, CommandBody::Read(reads)) = (&command.command.header, command.command.body()) else {
            return None;
        };
        if command.guard_term != 0 {
            return None;
        }
        let delegate = self.delegate(header, reads)?;
        let kv = self.kv.upgrade().filter(|_| !self.fatal.is_stopped())?;
        // After the lease was found valid, not before (see above).
        let view = kv.snapshot();
        if !self.is_whole(header.region_id, &delegate) {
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

    /// Whether the region's data was there all the time until now. Before it goes, with its peer or for a snapshot, the delegate does.
    fn is_whole(&self, region_id: RegionId, delegate: &ReadDelegate) -> bool {
        let meta = self.store_meta.lock().expect("nothing panics while it holds this lock");
        // A part that was split off may have gone without the rest.
        let what = |delegate: &ReadDelegate| {
            let version = delegate.region.region_epoch.map(|epoch| epoch.version);
            (delegate.peer_id, delegate.term, version)
        };
        meta.any_reader(region_id).is_some_and(|now| what(now) == what(delegate))
    }

    fn delegate(&self, header: &CommandHeader, reads: &[ReadOp]) -> Option<ReadDelegate> {
        let meta = self.store_meta.lock().expect("nothing panics while it holds this lock");
        let delegate = meta.reader(header.region_id, self.clock.now())?;
        let region = &delegate.region;
        let is_right = (header.peer.store_id, header.peer.id) == (self.store_id, delegate.peer_id)
            && !is_term_stale(header.term, delegate.term)
            && check_region_epoch(header.epoch, EpochParts::RANGE, region, false).is_ok()
            && check_reads(reads, region).is_ok();
        is_right.then(|| delegate.clone())
    }
}
