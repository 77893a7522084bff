//! A fixture for placement decisions: stores and regions as the scheduler sees them.

use std::collections::BTreeMap;

use proto::disk_usage::DiskUsage;
use proto::metapb::{Peer, Region, RegionEpoch, Store, StoreState};
use proto::pdpb::StoreStats;
use scheduler::balance;
use scheduler::liveness::Liveness;
use scheduler::operator::{Instruction, Operator, Progress};
use scheduler::placement::{Options, Placement, View};
use scheduler::regions::{RegionInfo, Regions};

use super::heartbeats::accept_heartbeat;
use crate::unit::story;
use crate::witness::{Tested, call};

/// One mebibyte, the unit of region sizes in these tests.
pub const MIB: u64 = 1 << 20;
/// A balancer may leave a region where it is if the loads differ by at most this many times its size.
pub(super) const TOLERANCE: u64 = 3;
/// The scheduler's current time, in milliseconds.
const NOW_MS: u64 = 1_000_000;
/// The number of consecutive milliseconds in which the balancer is asked for a move. As in a real scheduler,
/// one that examines only some regions in each call gets further calls.
const ATTEMPTS: u64 = 200;

/// Ids allocated for new peers are greater than this.
const FIRST_ID: u64 = 1000;

/// The scheduler's view of a test cluster with two replicas per region, unless a test sets another number.
pub struct TestCluster {
    stores: BTreeMap<u64, Store>,
    stats: BTreeMap<u64, StoreStats>,
    liveness: Liveness,
    regions: Tested<Regions>,
    replicas: usize,
    options: Options,
    /// The scheduler's record of the operators in progress. An operator is a series of steps that changes one
    /// region, for example to move a peer.
    pub placement: Placement,
    last_id: u64,
    attempts: u64,
    now_ms: u64,
}

/// A way in which a store can be unhealthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreProblem {
    /// The store is being decommissioned.
    Leaves,
    /// The store has sent no heartbeat for a while.
    Silent,
    /// The store reports that it is overloaded.
    Busy,
    /// The store's disk is nearly full.
    Full,
    /// The store has less free disk space than its reserve.
    BelowReserve,
    /// The store has sent no heartbeat for so long that it counts as failed.
    Down,
    /// The store is shutting down.
    Stopping,
    /// The store has just restarted.
    Restarted,
}

impl StoreProblem {
    /// All problems. Each of them makes a store ineligible as the target of a move.
    pub const ALL: [StoreProblem; 8] = {
        use StoreProblem::{BelowReserve, Busy, Down, Full, Leaves, Restarted, Silent, Stopping};
        [Leaves, Silent, Busy, Full, BelowReserve, Down, Stopping, Restarted]
    };

    /// Returns whether a store with this problem still counts as working ([`View::is_working`]).
    pub fn keeps_working(self) -> bool {
        matches!(self, StoreProblem::Busy | StoreProblem::Full | StoreProblem::Restarted)
    }
}

impl TestCluster {
    /// Returns a cluster of the stores `1..=stores`, without regions. A new cluster begins a new test case,
    /// so it clears the event log.
    pub fn new(stores: u64) -> TestCluster {
        story::forget();
        let mut cluster = TestCluster {
            stores: BTreeMap::new(),
            stats: BTreeMap::new(),
            liveness: Liveness::default(),
            regions: call(|| Tested::new(Regions::default())),
            replicas: 2,
            options: default_options(),
            placement: Placement::default(),
            last_id: FIRST_ID,
            attempts: ATTEMPTS,
            now_ms: NOW_MS,
        };
        for id in 1..=stores {
            cluster.stores.insert(id, Store { id, address: format!("n{id}"), ..Store::default() });
            let (capacity, available) = (100 * MIB, 60 * MIB);
            cluster
                .stats
                .insert(id, StoreStats { store_id: id, capacity, available, ..StoreStats::default() });
            cluster.liveness.record_heartbeat(id, NOW_MS);
        }
        cluster
    }

    /// Adds a region of `mib` MiB with peers on the stores `peers`. The first peer is the leader.
    pub fn with(mut self, peers: &[u64], mib: u64) -> TestCluster {
        let number = self.regions.call(Regions::len) as u64 + 1;
        story::note(format!("region {number} has {mib} MiB, on the stores {peers:?}"));
        self.learns(region(number, peers, mib));
        self
    }

    /// Applies a region heartbeat, which must be accepted.
    pub fn learns(&mut self, info: RegionInfo) {
        accept_heartbeat(&mut self.regions, &info);
    }

    /// Returns what the scheduler knows about region `id`.
    pub fn known(&self, id: u64) -> Option<RegionInfo> {
        self.regions.call(|regions| regions.get(id).cloned())
    }

    /// Lets the scheduler move at most `moves_max` regions to or from each store at a time.
    pub fn limited(mut self, moves_max: usize) -> TestCluster {
        self.options.moves_max = moves_max;
        self
    }

    /// Makes each request for a move a single call of the balancer.
    pub(super) fn without_retries(mut self) -> TestCluster {
        self.attempts = 1;
        self
    }

    /// Returns the most moves that a store may take part in at a time.
    pub(super) fn moves_max(&self) -> usize {
        self.options.moves_max
    }

    /// Makes store `id` unhealthy in the given way.
    pub fn in_trouble(mut self, id: u64, problem: StoreProblem) -> TestCluster {
        story::note(format!("store {id} is unhealthy: {problem:?}"));
        let stats = self.stats.entry(id).or_default();
        match problem {
            StoreProblem::Leaves => {
                self.stores.entry(id).or_default().set_state(StoreState::Offline);
            }
            StoreProblem::Silent => self.set_last_heartbeat_age(id, self.options.disconnected_ms),
            StoreProblem::Down => self.set_last_heartbeat_age(id, self.options.down_ms),
            StoreProblem::Busy => stats.is_busy = true,
            StoreProblem::Full => stats.available = MIB,
            StoreProblem::BelowReserve => stats.set_disk_usage(DiskUsage::AlmostFull),
            StoreProblem::Stopping => stats.is_stopping = true,
            StoreProblem::Restarted => self.liveness.record_restart(id, NOW_MS),
        }
        self
    }

    /// Moves the last heartbeat of store `id` to `silent_ms` milliseconds ago.
    fn set_last_heartbeat_age(&mut self, id: u64, silent_ms: u64) {
        let old = std::mem::take(&mut self.liveness);
        let silent_ms_of = |other: u64| if other == id { silent_ms } else { old.silent_ms(other, NOW_MS) };
        let mut ids: Vec<u64> = self.stores.keys().copied().collect();
        // The latest heartbeats come first, because `Liveness` treats a jump forward in time as a pause.
        ids.sort_by_key(|other| silent_ms_of(*other));
        for other in ids {
            self.liveness.record_heartbeat(other, NOW_MS - silent_ms_of(other));
            if old.has_restarted(other, NOW_MS, 1) {
                self.liveness.record_restart(other, NOW_MS);
            }
        }
    }

    /// Sets the number of peers that each region should have.
    pub fn with_replicas(mut self, replicas: usize) -> TestCluster {
        self.replicas = replicas;
        self
    }

    /// Returns the scheduler's view of stores and regions, on which it bases placement decisions. Use it only
    /// inside a [`call`], the wrapper that records results of the code under test.
    pub fn view(&self) -> View<'_> {
        View {
            stores: &self.stores,
            stats: &self.stats,
            liveness: &self.liveness,
            regions: self.regions.inner(),
            replicas: self.replicas,
            options: &self.options,
            now_ms: self.now_ms,
        }
    }

    /// Records the scheduler's options for the failure report.
    pub(super) fn note_options(&self) {
        story::note_options("the scheduler", &self.options, &default_options());
    }

    /// Returns the balancer's next move as (region, source store, target store).
    pub fn next_move(&mut self) -> Option<(u64, u64, u64)> {
        let operator = self.propose();
        let found = operator.as_ref().map(move_of);
        story::note(match found {
            Some((region, from, to)) => {
                format!("the balancer moves region {region} from store {from} to store {to}")
            }
            None => "the balancer moves nothing".to_owned(),
        });
        found
    }

    /// Asks the balancer for its next move. Returns the operator, the series of steps that performs the move,
    /// or `None` if no region should move.
    pub fn propose(&mut self) -> Option<Tested<Operator>> {
        self.note_options();
        let (operator, (last_id, now_ms)) = call(|| {
            let (mut last_id, mut view) = (self.last_id, self.view());
            let operator = (NOW_MS..NOW_MS + self.attempts).find_map(|now_ms| {
                view.now_ms = now_ms;
                balance::region(view, &self.placement, &mut || {
                    last_id += 1;
                    last_id
                })
            });
            (operator.map(Tested::new), (last_id, view.now_ms))
        });
        (self.last_id, self.now_ms) = (last_id, now_ms);
        operator
    }

    /// Lets the scheduler start as many moves of replicas as it can. Returns their operators in the order in
    /// which the balancer proposed them.
    pub fn start_moves(&mut self) -> Vec<Tested<Operator>> {
        self.options.balances_leaders = false;
        self.note_options();
        let mut placement = std::mem::take(&mut self.placement);
        let (region_ids, last_id): (Vec<u64>, u64) = call(|| {
            let mut last_id = self.last_id;
            placement.balance(self.view(), &mut || {
                last_id += 1;
                last_id
            });
            // The ids of the new peers reveal the order.
            let new_id = |operator: &&Operator| {
                let info = self.regions.inner().get(operator.region_id)?;
                match Operator::clone(operator).advance(info, &|_| true) {
                    Progress::Next(Instruction::ChangePeer(_, peer)) => Some(peer.id),
                    _ => None,
                }
            };
            let mut operators: Vec<&Operator> = placement.operators().collect();
            operators.sort_by_key(new_id);
            (operators.iter().map(|operator| operator.region_id).collect(), last_id)
        });
        self.last_id = last_id;
        region_ids
            .into_iter()
            .filter_map(|id| call(|| placement.operator(id).cloned().map(Tested::new)))
            .collect()
    }

    /// Returns whether this test cluster has given out `id` in response to a request for a new peer id.
    pub fn has_given_id(&self, id: u64) -> bool {
        (FIRST_ID + 1..=self.last_id).contains(&id)
    }

    /// Moves the peer of `region` from store `from` to store `to` in one step, and reports the changed region
    /// to the scheduler.
    pub fn carry_out(&mut self, (region, from, to): (u64, u64, u64)) {
        let Some(mut info) = self.known(region) else { return };
        for peer in info.region.peers.iter_mut().filter(|peer| peer.store_id == from) {
            self.last_id += 1;
            *peer = Peer::voter(self.last_id, to);
        }
        info.leader = info.region.peers.first().copied();
        info.region.region_epoch.get_or_insert_default().conf_ver += 3;
        self.learns(info);
    }
}

/// Returns the move that `operator` makes, as (region, source store, target store).
pub(super) fn move_of(operator: &Tested<Operator>) -> (u64, u64, u64) {
    let (region, moves) = operator.call(|operator| (operator.region_id, Vec::from_iter(operator.moves())));
    let store =
        |is_target: bool| moves.iter().find(|(_, other)| *other == is_target).map_or(0, |(id, _)| *id);
    (region, store(false), store(true))
}

/// Returns region `number` with `mib` MiB, peers on the stores `peers`, and a key range derived from its
/// number.
pub fn region(number: u64, peers: &[u64], mib: u64) -> RegionInfo {
    let key = |number: u64| format!("{number:04}").into();
    let peers: Vec<Peer> = peers.iter().map(|store| Peer::voter(number * 10 + store, *store)).collect();
    let region = Region {
        id: number,
        start_key: key(number),
        end_key: key(number + 1),
        region_epoch: Some(RegionEpoch { version: 1, conf_ver: 1 }),
        peers,
    };
    RegionInfo {
        leader: region.peers.first().copied(),
        region,
        bytes: mib * MIB,
        term: 7,
        ..RegionInfo::default()
    }
}

fn default_options() -> Options {
    Options { down_ms: NOW_MS / 2, ..Options::default() }
}
