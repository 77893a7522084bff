//! Watches the problems that heartbeats do not reveal: an expired certificate, an unfinished restore, and
//! replicas that disagree.
//!
//! A store whose certificate has expired keeps its connections, but no new client can reach it. It therefore
//! transfers its leaderships, and declines new ones. If the certificates of all stores have expired, every
//! transfer is declined, and the connected clients are not disturbed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kv::engine::{Cf, Engine};
use kv::raftstore::context::{PeerStatus, StoreStats};
use proto::pdpb::{RegionHeartbeatResponse, TransferLeader};
use rpc::conditions::RESTORE_MARKER;
use tokio::time::sleep;

use crate::control::Control;
use crate::status::Board;
use crate::stopping::Stopping;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between two failed attempts to find out whether a restore is unfinished.
const GATE_BACKOFF_MAX: Duration = Duration::from_secs(8);
/// The interval between the consistency checks of a region whose replicas disagree, which notice its repair.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The first pause between two attempts to transfer the leaderships. It doubles while no transfer succeeds.
const TRANSFER_BACKOFF_MIN: Duration = Duration::from_secs(2);
const TRANSFER_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The parts of a store that the checks need.
pub(crate) struct Monitor {
    pub(crate) board: Arc<Board>,
    pub(crate) control: Arc<Control>,
    pub(crate) stats: Arc<StoreStats>,
    pub(crate) kvdb: Weak<dyn Engine>,
}

impl Monitor {
    /// Runs the checks until `stopping` fires.
    pub(crate) async fn run(self, stopping: Stopping) {
        tokio::select! {
            () = stopping.wait() => {}
            never = self.check_periodically() => match never {},
            never = self.transfer_leaders_while_expired() => match never {},
            never = self.update_restore_gate() => match never {},
            never = self.recheck_mismatches() => match never {},
        }
    }

    async fn check_periodically(&self) -> ! {
        loop {
            self.stats.set_declines_leaders(self.board.security.blocking_expiry().is_some());
            let kvdb = self.kvdb.clone();
            let read = move || kvdb.upgrade()?.get(Cf::Default, RESTORE_MARKER.as_bytes()).ok();
            if let Ok(Some(marker)) = tokio::task::spawn_blocking(read).await {
                self.board.set_has_restore_marker(marker.is_some());
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn update_restore_gate(&self) -> ! {
        let (gate, mut pause) = (&self.control.restore_gate, CHECK_INTERVAL);
        loop {
            sleep(pause).await;
            // After an error, the gate stays as it is.
            let has_failed =
                (self.board.has_restore_marker() || gate.is_closed()) && gate.read_marker().await.is_err();
            pause = if has_failed { (2 * pause).min(GATE_BACKOFF_MAX) } else { CHECK_INTERVAL };
        }
    }

    async fn recheck_mismatches(&self) -> ! {
        loop {
            sleep(RECHECK_INTERVAL).await;
            let region_ids = self.board.mismatches().region_ids();
            region_ids.into_iter().for_each(|region_id| self.control.check_consistency(region_id));
        }
    }

    async fn transfer_leaders_while_expired(&self) -> ! {
        let (mut attempt, mut previous_count, mut backoff) = (0, 0, CHECK_INTERVAL);
        loop {
            let leaders = if self.stats.declines_leaders() { self.board.leaders() } else { Vec::new() };
            backoff = match leaders.len() {
                0 => CHECK_INTERVAL,
                count if count == previous_count => (2 * backoff).min(TRANSFER_BACKOFF_MAX),
                _ => TRANSFER_BACKOFF_MIN,
            };
            (attempt, previous_count) = (attempt + 1, leaders.len());
            for step in leaders
                .iter()
                .zip(attempt..)
                .filter_map(|(leader, rotation)| transfer_leader_step(leader, rotation))
            {
                self.control.execute_operator_step(step);
            }
            sleep(backoff).await;
        }
    }
}

/// Returns the step that transfers the leadership to another voter. Each `rotation` chooses the next one.
fn transfer_leader_step(leader: &PeerStatus, rotation: usize) -> Option<RegionHeartbeatResponse> {
    let voters = leader.region.peers.iter().filter(|peer| !peer.is_learner() && peer.id != leader.peer.id);
    let target = voters.clone().nth(rotation.checked_rem(voters.count())?)?;
    Some(RegionHeartbeatResponse {
        region_id: leader.region.id,
        region_epoch: leader.region.region_epoch,
        target_peer: Some(leader.peer),
        transfer_leader: Some(TransferLeader { peer: Some(*target) }),
        ..RegionHeartbeatResponse::default()
    })
}
