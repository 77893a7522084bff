//! The problems that a store can see by itself. Only the scheduler knows the health of the whole cluster.

use std::time::Duration;

use kv::raftstore::context::PeerStatus;
use kv::raftstore::meta::region::check_key_in_region;
use proto::metapb::Store;
use rpc::conditions::{RESTORE_MARKER, unfinished_restore};
use runtime::disk::capacity;
use runtime::page::{Severity, age, size};

use super::sources::Status;

/// The time without a heartbeat from another store, or without a response from the scheduler, after which the
/// status page shows a problem. It covers several store heartbeats.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a sentence for each problem, the worst first, each with its severity.
pub fn find(status: &Status) -> Vec<(Severity, String)> {
    let (board, mut problems) = (&status.board, Vec::new());
    if let Some(reason) = board.stall.reason() {
        // The stall explains why the other servers seem silent.
        return vec![(Severity::Bad, format!("The store is {reason}."))];
    }
    let (peers, leaderless) = (board.peers(), board.leaderless_regions().len());
    if leaderless > 0 {
        problems.push((
            Severity::Bad,
            format!("Regions in which this store knows no leader: {leaderless} of {}.", peers.len()),
        ));
    }
    let free = capacity(&status.disk.path).map_or(u64::MAX, |(_, free)| free);
    let reserve = board.merges.reserve(status.disk.reserve_bytes);
    if free < reserve {
        let (free, reserve) = (size(free.max(1)), size(reserve));
        problems.push((
            Severity::Bad,
            format!("The disk is full: {free} are free, and the store needs {reserve}."),
        ));
    }
    // A follower may not have applied the end of the restore yet.
    let leads_marker = |peer: &PeerStatus| {
        peer.raft.role == raft::Role::Leader
            && check_key_in_region(RESTORE_MARKER.as_bytes(), &peer.region).is_ok()
    };
    if board.has_restore_marker() && peers.iter().any(leads_marker) {
        problems.push((Severity::Warn, unfinished_restore()));
    }
    problems.extend(
        board.security.expiries().iter().filter_map(|expiry| Some((Severity::Warn, expiry.problem()?))),
    );
    problems.extend(board.unsplittable_regions().into_iter().map(|problem| (Severity::Warn, problem)));
    let incomplete = peers.iter().filter(|peer| !peer.down.is_empty()).count();
    if incomplete > 0 {
        problems.push((
            Severity::Warn,
            format!("Regions that this store leads, with a follower that is down: {incomplete}."),
        ));
    }
    match board.heartbeat_age().filter(|time| *time >= HEARTBEAT_TIMEOUT) {
        Some(time) => {
            problems.push((Severity::Warn, format!("The scheduler has not responded for {}.", age(time))))
        }
        None => problems
            .extend(stores_without_heartbeats(&board.stores()).map(|problem| (Severity::Warn, problem))),
    }
    problems
}

/// Returns a warning for each store in `stores` that has not sent the scheduler a heartbeat for a while.
///
/// Heartbeat times come from the scheduler's clock, so the newest one stands in for the current time. It is
/// always recent, because this store sends its own heartbeat just before it fetches `stores`.
fn stores_without_heartbeats(stores: &[Store]) -> impl Iterator<Item = String> + '_ {
    let latest = stores.iter().map(|store| store.last_heartbeat).max().unwrap_or_default();
    stores.iter().filter_map(move |store| {
        let heartbeat_age = Duration::from_nanos(latest.abs_diff(store.last_heartbeat));
        let (id, address) = (store.id, &store.address);
        (heartbeat_age >= HEARTBEAT_TIMEOUT).then(|| {
            format!("Store {id} at {address} has sent the scheduler no heartbeat for {}.", age(heartbeat_age))
        })
    })
}
