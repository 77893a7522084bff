//! Whether a cluster in which everything works has come to rest, region by region; and if not, what keeps it.

use std::collections::BTreeMap;

use harness::rule::{Rule, Violation};
use kv::engine::Cf;
use kv::raftstore::context::PeerStatus;
use kv::raftstore::meta::region::{check_key_in_region, is_same_region};
use kv::raftstore::meta::states;
use proto::metapb::Region;
use raft::{Index, Role};
use raft_tests::check::role_name;

use crate::sim::World;
use crate::sim::world::laws;
use crate::sim::world::stop::Stop;
use crate::sim::world::story::of_region;

/// Entries that may be on their way in a region that makes some all the time.
const SPARE_ENTRIES: u64 = 8;

/// What keeps a cluster from being settled.
#[derive(Debug)]
pub enum Unrest {
    /// Nobody leads a region.
    NoLeader(u64),
    /// A peer does not follow the leader on another store.
    Strays(Box<PeerStatus>, u64),
    /// A peer has not got as far as its leader, or knows another region.
    Lags(Box<PeerStatus>),
    /// A member of a region is not there.
    Missing(u64, u64),
    /// A peer is there that is a member no more.
    Removed(Box<PeerStatus>),
    /// The regions do not cover all keys once.
    Gap(Vec<Region>),
    /// The scheduler does not know the region as it is.
    Unknown(Box<Region>),
}

impl World<'_> {
    /// What keeps the cluster from being settled: everybody follows one leader, has all of its log, and has applied it; the regions
    /// cover all keys; and the scheduler knows them.
    pub fn unrest(&self) -> Option<Unrest> {
        let mut regions: BTreeMap<u64, Vec<PeerStatus>> = BTreeMap::from([(self.region.id, Vec::new())]);
        for peer in self.statuses() {
            regions.entry(peer.region.id).or_default().push(peer);
        }
        let (mut found, mut lagging) = (Vec::new(), None);
        // Regions that compare their replicas all the time are never at rest all at once.
        let compares = self.plan.knobs.store.beyond.limits.contains_key("consistency_check_ticks");
        let spare = if compares { SPARE_ENTRIES } else { 0 };
        for (region_id, peers) in regions {
            let leading = peers.iter().filter(|peer| peer.raft.role == Role::Leader);
            let Some(leader) = leading.max_by_key(|peer| peer.raft.term) else {
                return Some(Unrest::NoLeader(region_id));
            };
            if let Some(unrest) = strangeness(leader, &peers) {
                return Some(unrest);
            }
            // Logs go on growing a little: who lags is nobody's fault as long as anything else is wrong.
            lagging = lagging.or_else(|| who_lags(leader, &peers, spare));
            found.push(Region::clone(&leader.region));
        }
        found.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        let ends = std::iter::once(&[][..]).chain(found.iter().map(|region| &region.end_key[..]));
        let starts = found.iter().map(|region| &region.start_key[..]).chain([&[][..]]);
        if !ends.eq(starts) {
            return Some(Unrest::Gap(found));
        }
        let Some(scheduler) = &self.scheduler else { return lagging };
        let known = scheduler.regions();
        let is_known =
            |region: &Region| known.iter().any(|info| info.region == *region && info.leader.is_some());
        let unknown = found.into_iter().find(|region| !is_known(region));
        unknown.map(|region| Unrest::Unknown(region.into())).or(lagging)
    }

    /// Stores that have applied the same of a region hold the same of it.
    pub fn check_replicas(&self) -> Result<(), Stop> {
        let mut seen: BTreeMap<(u64, u64), usize> = BTreeMap::new();
        for i in 0..self.stores.len() {
            let Some(machine) = &self.stores[i].machine else { continue };
            for peer in self.peers(i).iter().filter(|peer| !peer.applying_snapshot) {
                // Peers hear of what they have applied after it is written.
                let state = states::load_apply_state(&machine.kv.image(), peer.region.id).ok().flatten();
                let applied = state.unwrap_or_default().applied_index;
                if let Some(other) = seen.insert((peer.region.id, applied), i) {
                    self.check_equal(&peer.region, applied, other, i)?;
                }
            }
        }
        Ok(())
    }

    fn check_equal(&self, region: &Region, applied: Index, one: usize, other: usize) -> Result<(), Stop> {
        let image = |i: usize| self.stores[i].machine.as_ref().map(|machine| machine.kv.image());
        let (Some(left), Some(right)) = (image(one), image(other)) else { return Ok(()) };
        for cf in Cf::DATA {
            let [mut left, mut right] = [&left, &right].map(|image| {
                image.pairs(cf).filter(move |(key, _)| check_key_in_region(key, region).is_ok())
            });
            loop {
                let (left, right) = (left.next(), right.next());
                if left.is_none() && right.is_none() {
                    break;
                }
                if left != right {
                    let seen = format!(
                        "n{} and n{} have both applied {applied} entries of region {}, and differ in {}: {left:?} against {right:?}",
                        one + 1,
                        other + 1,
                        region.id,
                        cf.name()
                    );
                    return Err(Violation { rule: &laws::EQUAL, node: 0, seen }.into());
                }
            }
        }
        Ok(())
    }
}

/// Who of a region's peers should not be there, does not follow, or is missing.
fn strangeness(leader: &PeerStatus, peers: &[PeerStatus]) -> Option<Unrest> {
    for peer in peers {
        if leader.region.peers.iter().all(|member| member.id != peer.peer.id) {
            return Some(Unrest::Removed(peer.clone().into()));
        }
        if peer.raft.term != leader.raft.term || peer.raft.leader_id != leader.raft.id {
            return Some(Unrest::Strays(peer.clone().into(), leader.peer.store_id));
        }
    }
    let is_there = |id: u64| peers.iter().any(|peer| peer.peer.id == id);
    let missing = leader.region.peers.iter().find(|member| !is_there(member.id))?;
    Some(Unrest::Missing(leader.region.id, missing.store_id))
}

/// Who has not applied all of the leader's log, but for `spare` entries.
fn who_lags(leader: &PeerStatus, peers: &[PeerStatus], spare: u64) -> Option<Unrest> {
    let last = leader.raft.last;
    let has_all = |peer: &&PeerStatus| {
        let is_equal = peer.raft.last == last && peer.raft.commit == last.index;
        (is_equal || spare > 0)
            && peer.apply_state.applied_index + spare >= last.index
            && !peer.applying_snapshot
            && is_same_region(&peer.region, &leader.region)
    };
    peers.iter().find(|peer| !has_all(peer)).map(|peer| Unrest::Lags(peer.clone().into()))
}

impl Unrest {
    /// Which peer it is about, and how far that is: another place means that something has moved.
    pub fn place(&self) -> String {
        match self {
            Unrest::Lags(peer) => {
                format!("{} {} {}", peer.region.id, peer.peer.id, peer.apply_state.applied_index)
            }
            other => other.told().2,
        }
    }

    /// The promise that a cluster breaks which stays like that, whose fault it is, and what is wrong.
    pub fn told(&self) -> (&'static Rule, u64, String) {
        match self {
            Unrest::NoLeader(region) => (&laws::LEADER, 0, format!("region {region} has no leader")),
            Unrest::Strays(peer, leads) => {
                let node = peer.peer.store_id;
                (&laws::LEADER, node, format!("n{node} does not follow n{leads} ({})", describe(peer)))
            }
            Unrest::Lags(peer) => {
                let node = peer.peer.store_id;
                (&laws::CATCHES_UP, node, format!("n{node} does not catch up ({})", describe(peer)))
            }
            Unrest::Missing(region, node) => {
                (&laws::CATCHES_UP, *node, format!("n{node} has no peer of region {region}, and is a member"))
            }
            Unrest::Removed(peer) => {
                let (node, region) = (peer.peer.store_id, peer.region.id);
                let seen = format!(
                    "peer {} of region {region} on n{node} does not go, and is no member",
                    peer.peer.id
                );
                (&laws::GOES, node, seen)
            }
            Unrest::Gap(regions) => {
                let range = |region: &Region| format!("{:?}..{:?}", region.start_key, region.end_key);
                let ranges: Vec<String> = regions.iter().map(range).collect();
                (&laws::COVERS, 0, format!("the regions hold {}", ranges.join(", ")))
            }
            Unrest::Unknown(region) => (
                &laws::KNOWN,
                0,
                format!("the scheduler does not know region {} as it is: {region:?}", region.id),
            ),
        }
    }
}

/// A peer in words.
pub fn describe(peer: &PeerStatus) -> String {
    let raft = &peer.raft;
    let installing = if peer.applying_snapshot { ", installing a snapshot" } else { "" };
    format!(
        "{}n{} is {} of term {}, log {}..{}, commit {}, applied {}{installing}",
        of_region(peer.region.id),
        peer.peer.store_id,
        role_name(raft.role),
        raft.term,
        raft.first_index,
        raft.last.index,
        raft.commit,
        peer.apply_state.applied_index
    )
}
