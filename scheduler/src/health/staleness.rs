//! Estimates how many acknowledged writes a surviving replica lacks, for the plan of a forced recovery.
//!
//! The lost replicas cannot be asked, so the only evidence is their last heartbeats. A write is missing only if
//! a quorum of lost voters acknowledged it without the survivor.

use proto::recoverypb::Replica;

use super::evidence::{Evidence, STORE_INTERVAL_MS};
use crate::regions::Regions;

/// The milliseconds that a store is assumed to need to catch up after an outage.
const CATCH_UP_MS: u64 = 5000;

/// What the scheduler knows about the writes that a surviving replica has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Staleness {
    /// The replica has every acknowledged write: it was the last leader, or the lost voters were no quorum.
    Complete,
    /// The replica was a follower that ran until the lost voters stopped, and was not reported as lagging.
    Current,
    /// The region went on without the replica.
    Stale {
        /// An estimate of how long that lasted at most, in milliseconds, or `None` if that is unknown.
        missed_ms: Option<u64>,
    },
    /// The scheduler has not heard from the region or its lost stores since it started.
    Unknown,
}

/// Assesses `replica`, whose region has lost its replicas on the stores `lost`.
pub(crate) fn assess(regions: &Regions, evidence: &Evidence, replica: &Replica, lost: &[u64]) -> Staleness {
    let (region, survivor) = (replica.region.clone().unwrap_or_default(), replica.peer.unwrap_or_default());
    let voters = region.peers.iter().filter(|peer| !peer.is_learner());
    let quorum = voters.clone().count() / 2 + 1;
    let lost_voters: Vec<u64> = voters.map(|peer| peer.store_id).filter(|id| lost.contains(id)).collect();

    // The lost voters could acknowledge writes on their own until too few of them were running.
    let mut last_heartbeats_ms: Vec<u64> =
        lost_voters.iter().filter_map(|id| evidence.stores.get(id).copied()).collect();
    last_heartbeats_ms.sort_unstable_by(|a, b| b.cmp(a));
    let lost_at_ms = last_heartbeats_ms.get(quorum - 1).map(|at_ms| at_ms + STORE_INTERVAL_MS);
    let outage = lost_at_ms.and_then(|lost_at_ms| {
        let mut outages = evidence.outages.get(&survivor.store_id)?.iter();
        let outage =
            outages.find(|outage| lost_at_ms < outage.end + CATCH_UP_MS && outage.start < lost_at_ms)?;
        // An outage that starts at 0 began before the scheduler did.
        Some((outage.start > 0).then(|| lost_at_ms - outage.start))
    });
    let stale = Staleness::Stale { missed_ms: outage.flatten() };

    let epoch = region.region_epoch.unwrap_or_default();
    let has_missed_change = regions.scan(&region.start_key, &region.end_key, usize::MAX).any(|known| {
        let known_epoch = known.region.region_epoch.unwrap_or_default();
        known_epoch.version > epoch.version
            || (known.region.id == region.id && known_epoch.conf_ver > epoch.conf_ver)
    });
    let known = regions.get(region.id).filter(|known| known.leader.is_some());
    match known {
        _ if has_missed_change => stale,
        None => Staleness::Unknown,
        Some(_) if lost_voters.len() < quorum && !survivor.is_learner() => Staleness::Complete,
        Some(known) if known.leader == Some(survivor) && known.term == replica.last_term => {
            Staleness::Complete
        }
        Some(known) if outage.is_some() || known.term > replica.last_term || !known.is_fit(&survivor) => {
            stale
        }
        Some(_) if lost_at_ms.is_none() => Staleness::Unknown,
        Some(_) => Staleness::Current,
    }
}
