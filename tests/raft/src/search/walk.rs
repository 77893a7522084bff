//! Random walks, which take one randomly chosen possible step after another.
//!
//! Half of the walks choose uniformly among all in-flight messages. The others rank the links at random and
//! deliver from the highest-ranked link that has a message, changing the ranks a few times. That finds bugs
//! that need one slow link. The kinds and rates of faults are drawn for each walk.

use proto::eraftpb::ConfChangeType;
use raft::Role;

use super::act::{Act, Fuse, Step};
use super::world::{Start, Tuning, World};
use super::{Scope, figures};
use crate::disk::mix;

/// A small seeded RNG that determines all steps of one random walk.
#[derive(Clone, Copy, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates the RNG that chooses the events of one random test run.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    /// Returns 64 random bits.
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a random number below `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        ((u128::from(self.next_u64()) * limit as u128) >> 64) as usize
    }

    fn percent_chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }
}

/// The generator of one random walk, which is a randomly chosen sequence of Raft events. It holds the
/// parameters drawn for that walk.
pub struct Walker {
    rng: Rng,
    scope: Scope,
    /// The priority of each network link, by sender and receiver. The next message to deliver is taken from
    /// the highest-priority link that has one in flight. If this is `None`, it is chosen uniformly among all
    /// in-flight messages.
    link_priorities: Option<[[u64; 8]; 8]>,
    /// How often this random walk takes each kind of step, such as a campaign or a crash.
    weights: StepWeights,
    /// Number of steps in this random walk, which is a test run that picks each next Raft event at random.
    pub length: usize,
    /// The initial state of the group.
    pub start: Start,
    /// The peers' flow control limits: the size of a message, and the number of appends in flight.
    pub tuning: Tuning,
}

/// How often a random walk takes each kind of step, such as a campaign or a crash, per 1,000 steps. The
/// remaining steps deliver messages.
#[derive(Clone, Copy, Debug)]
struct StepWeights {
    campaign: usize,
    heartbeat: usize,
    propose: usize,
    crash: usize,
    stall_disk: usize,
    stall_apply: usize,
    wait: usize,
    drop_message: usize,
    compact: usize,
    transfer: usize,
    conf_change: usize,
    report: usize,
    duplicate: usize,
    crash_in_ready: usize,
}

impl Walker {
    /// Creates the generator of a random walk, with parameters chosen from `seed` and only the kinds of
    /// events in `scope`.
    pub fn new(scope: &Scope, seed: u64) -> Walker {
        let mut rng = Rng::new(seed);
        let ranks = rng.percent_chance(50).then(|| {
            let mut ranks = [[0; 8]; 8];
            ranks.iter_mut().flatten().for_each(|rank| *rank = rng.next_u64());
            ranks
        });
        let mut some = |allowed: bool, most: usize| {
            if allowed && rng.percent_chance(60) { rng.below(most + 1) } else { 0 }
        };
        let odds = StepWeights {
            campaign: 20 + some(true, 120),
            heartbeat: 30 + some(true, 80),
            propose: if scope.proposals { 30 + some(true, 150) } else { 0 },
            crash: some(true, 40),
            stall_disk: some(true, 60),
            stall_apply: some(scope.proposals, 60),
            wait: some(scope.transfers, 20),
            drop_message: some(true, 120),
            compact: some(scope.snapshots, 120),
            transfer: some(scope.transfers, 60),
            conf_change: some(scope.membership, 60),
            report: some(scope.snapshots, 40),
            duplicate: some(true, 150),
            crash_in_ready: some(true, 60),
        };
        let tuning = Tuning {
            max_message_bytes: if rng.percent_chance(50) { 0 } else { 1 << 20 },
            max_inflight_messages: if rng.percent_chance(30) { 1 } else { 8 },
        };
        let start = if scope.proposals && rng.percent_chance(25) {
            figures::STARTS[rng.below(figures::STARTS.len())]
        } else {
            Start::Fresh
        };
        let length = 60 + rng.below(61);
        // Even group sizes expose implementations that treat half of the voters as a majority.
        let voters = match (start, rng.below(8)) {
            (Start::Fresh, 0) => 2,
            (Start::Fresh, 1) => 4,
            _ => scope.voters,
        };
        let scope = Scope { voters, ..*scope };
        Walker { rng, scope, link_priorities: ranks, weights: odds, length, start, tuning }
    }

    /// Chooses the next step of the random walk, given the state `world` of the Raft group. The step may
    /// include a crash while the peer handles it.
    pub fn choose(&mut self, world: &World) -> Step {
        let act = self.choose_action(world);
        let fuse = (self.rng.below(1000) < self.weights.crash_in_ready).then(|| match self.rng.below(4) {
            0 => Fuse::BeforeWrite,
            1 => Fuse::BeforeSync(self.rng.below(4) as u8),
            2 => Fuse::BeforeSend,
            _ => Fuse::BeforeApply,
        });
        Step { act, fuse }
    }

    fn choose_action(&mut self, world: &World) -> Act {
        let StepWeights {
            campaign,
            heartbeat: beat,
            propose,
            crash,
            stall_disk: hold,
            stall_apply: lag,
            wait,
            drop_message: lose,
            compact,
            transfer,
            conf_change: change,
            report,
            ..
        } = self.weights;
        let mut at = self.rng.below(1000);
        let mut hit = |odds: usize| {
            let hit = at < odds;
            at = at.wrapping_sub(odds);
            hit
        };
        if hit(campaign) {
            return Act::Campaign(self.choose_peer(world));
        }
        if hit(beat) {
            return Act::Beat(self.leader(world));
        }
        if hit(propose) {
            return Act::Propose(self.leader(world));
        }
        if hit(crash) {
            return Act::Crash { node: self.choose_peer(world), keep: self.rng.below(4) as u8 };
        }
        if hit(hold) {
            let node = self.choose_peer(world);
            return if world.has_unsynced_ready(node) { Act::Release(node) } else { Act::Hold(node) };
        }
        if hit(lag) {
            return Act::Lag(self.choose_peer(world));
        }
        if hit(wait) {
            return Act::Wait(self.leader(world));
        }
        if hit(compact) {
            return Act::Compact(self.choose_peer(world));
        }
        if hit(transfer) {
            return Act::Transfer { at: self.leader(world), to: self.choose_peer(world) };
        }
        if hit(change) {
            return self.choose_conf_change(world);
        }
        if hit(report) {
            let (at, peer, failed) =
                (self.leader(world), self.choose_peer(world), self.rng.percent_chance(50));
            return Act::Report { at, peer, failed };
        }
        let Some(key) = self.choose_message(world) else { return Act::Campaign(self.choose_peer(world)) };
        if hit(lose) {
            return Act::Lose { key };
        }
        Act::Deliver { key, again: self.rng.below(1000) < self.weights.duplicate }
    }

    fn choose_conf_change(&mut self, world: &World) -> Act {
        let kinds = [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
        let at = self.leader(world);
        let node = self.choose_peer(world);
        let mut kind = kinds[self.rng.below(3)];
        let voters = world.host(at).conf_state().voters;
        if voters.len() <= 2 && kind != ConfChangeType::AddNode {
            kind = ConfChangeType::AddNode;
        }
        if kind == ConfChangeType::AddLearnerNode && voters.contains(&node) {
            kind = ConfChangeType::RemoveNode;
        }
        Act::Change { at, kind: kind as i32, node }
    }

    fn choose_peer(&mut self, world: &World) -> u64 {
        1 + self.rng.below(world.ids().count()) as u64
    }

    /// Chooses the peer that gets the next request or heartbeat tick. It is usually a leader, but it is a
    /// random peer occasionally, and whenever there is no leader.
    fn leader(&mut self, world: &World) -> u64 {
        let first = self.choose_peer(world);
        if self.rng.percent_chance(8) {
            return first;
        }
        let count = world.ids().count() as u64;
        let after = |shift: u64| 1 + (first - 1 + shift) % count;
        (0..count).map(after).find(|&id| world.status(id).role == Role::Leader).unwrap_or(first)
    }

    /// Chooses an in-flight message to deliver, and returns the hash that identifies it. Returns `None` if no
    /// message is in flight.
    fn choose_message(&mut self, world: &World) -> Option<u64> {
        if world.net.is_empty() {
            return None;
        }
        let Some(ranks) = &mut self.link_priorities else {
            return Some(world.net[self.rng.below(world.net.len())].key);
        };
        if self.rng.below(100) < 4 {
            let (from, to) = (self.rng.below(8), self.rng.below(8));
            ranks[from][to] = self.rng.next_u64();
        }
        let rank = |at: &usize| {
            let message = &world.net[*at].message;
            // Choose the oldest message on the highest-ranked link. Links of equal rank count as one.
            (ranks[message.from as usize % 8][message.to as usize % 8], usize::MAX - at)
        };
        (0..world.net.len()).max_by_key(rank).map(|at| world.net[at].key)
    }

    /// Returns the kinds of Raft events, such as proposals or leader transfers, from which this random test
    /// run may pick its steps.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }
}
