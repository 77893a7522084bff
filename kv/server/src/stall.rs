//! Takes a store out of its cluster while one of its threads makes no progress.
//!
//! Other stores and clients judge a store by its connections, which stay healthy while a disk hangs or a
//! thread is deadlocked. So the store watches its own threads ([`kv::watchdog`]). While it is *stalled*, it
//! acts as if it were down:
//!
//! | the store | so that |
//! |---|---|
//! | sends no Raft messages | the other stores elect new leaders |
//! | rejects commands with `NotLeader` | clients try other replicas at once |
//! | sends the scheduler no heartbeats | the scheduler wakes its regions' other replicas, and reports the store |
//! | fails its health checks | the administrator is alerted |
//!
//! To Raft, this is a network partition, so the store can simply rejoin when the thread continues.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use kv::raftstore::context::{Commands, Transport};
use kv::raftstore::msg::{RaftCommand, RegionSnapshot};
use kv::raftstore::{Error, RegionId, cmd_resp};
use kv::watchdog::Watchdog;
use proto::metapb::{Region, RegionEpoch};
use proto::raft_serverpb::RaftMessage;
use tokio::sync::watch;

use crate::periodic::Periodic;

/// The time without progress after which a thread is stalled, in seconds. It leaves time for an election
/// within half a minute, and is far longer than a busy disk takes for one operation.
const STALL_SECONDS: u32 = 15;

/// Whether the store is stalled, and why. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stall(watch::Sender<Option<String>>);

impl Stall {
    /// Starts the thread that keeps this state up to date.
    pub(crate) fn start_watchdog(&self) -> io::Result<Periodic> {
        let (stall, mut watchdog) = (self.clone(), Watchdog::default());
        Periodic::start("watchdog", Duration::from_secs(1), move || {
            stall.update(watchdog.stalled_threads(STALL_SECONDS));
            ControlFlow::Continue(())
        })
    }

    /// Records the names of the threads that are stalled now.
    fn update(&self, mut threads: Vec<String>) {
        threads.sort();
        threads.dedup();
        let reason = (!threads.is_empty()).then(|| {
            format!(
                "stalled: no progress for {STALL_SECONDS} s in thread {}. Check the disk; if it works, \
                 restart the store",
                threads.join(", ")
            )
        });
        if reason == self.reason() {
            return;
        }
        // The state changes first, because the log may be on the disk that hangs.
        self.0.send_replace(reason.clone());
        match reason {
            Some(reason) => log::error!("the store serves no requests, because it is {reason}"),
            None => log::warn!("the stalled threads have continued, and the store serves requests again"),
        }
    }

    /// Returns the description of the stall, if there is one.
    pub(crate) fn reason(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    fn is_stalled(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Waits until the store is stalled.
    pub(crate) async fn wait_for_stall(&self) {
        // The sender is `self`, so the channel cannot close.
        _ = self.0.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits until the store is not stalled.
    pub(crate) async fn wait_for_progress(&self) {
        _ = self.0.subscribe().wait_for(Option::is_none).await;
    }

    /// Wraps a transport or a receiver of commands, so that nothing passes it during a stall.
    pub(crate) fn fence<T>(&self, inner: Arc<T>) -> Arc<Fenced<T>> {
        Arc::new(Fenced { inner, stall: self.clone() })
    }
}

/// The result of [`Stall::fence`].
pub(crate) struct Fenced<T> {
    inner: Arc<T>,
    stall: Stall,
}

impl<T: Transport> Transport for Fenced<T> {
    fn send(&self, message: RaftMessage) {
        // A snapshot passes, because Raft waits until the transport reports its outcome.
        if !self.stall.is_stalled() || message.message.as_ref().is_some_and(|raft| raft.snapshot.is_some()) {
            self.inner.send(message);
        }
    }
}

impl<T: Commands> Commands for Fenced<T> {
    fn send_command(&self, command: RaftCommand) {
        if !self.stall.is_stalled() {
            return self.inner.send_command(command);
        }
        let error = Error::NotLeader { region_id: command.command.header.region_id, leader: None };
        command.callback.respond(cmd_resp::new_error(&error, 0));
    }

    fn writable_region(
        &self,
        region_id: RegionId,
        epoch: Option<RegionEpoch>,
    ) -> Result<Option<Arc<Region>>, Error> {
        if self.stall.is_stalled() {
            return Err(Error::NotLeader { region_id, leader: None });
        }
        self.inner.writable_region(region_id, epoch)
    }

    fn unconfirmed_snapshot(&self, region_id: RegionId, epoch: RegionEpoch) -> Option<RegionSnapshot> {
        (!self.stall.is_stalled()).then(|| self.inner.unconfirmed_snapshot(region_id, epoch))?
    }
}
