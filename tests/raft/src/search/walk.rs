//! Random walks, which take one randomly chosen possible step after another.
//!
//! Half of the walks choose uniformly among all in-flight messages. The others rank the links at random and
//! deliver from the highest-ranked link that has a message, changing the ranks a few times. That finds bugs
//! that need one slow link. The kinds and rates of faults are drawn for each walk.

use proto::eraftpb::ConfChangeType;
use raft::Role;

use super::act::{Act, CrashBefore, Step};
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
        let mut draw_weight = |allowed: bool, max: usize| {
            if allowed && rng.percent_chance(60) { rng.below(max + 1) } else { 0 }
        };
        let weights = StepWeights {
            campaign: 20 + draw_weight(true, 120),
            heartbeat: 30 + draw_weight(true, 80),
            propose: if scope.proposals { 30 + draw_weight(true, 150) } else { 0 },
            crash: draw_weight(true, 40),
            stall_disk: draw_weight(true, 60),
            stall_apply: draw_weight(scope.proposals, 60),
            wait: draw_weight(scope.transfers, 20),
            drop_message: draw_weight(true, 120),
            compact: draw_weight(scope.snapshots, 120),
            transfer: draw_weight(scope.transfers, 60),
            conf_change: draw_weight(scope.membership, 60),
            report: draw_weight(scope.snapshots, 40),
            duplicate: draw_weight(true, 150),
            crash_in_ready: draw_weight(true, 60),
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
        Walker { rng, scope, link_priorities: ranks, weights, length, start, tuning }
    }

    /// Chooses the next step of the random walk, given the state `world` of the Raft group. The step may
    /// include a crash while the peer handles it.
    pub fn choose(&mut self, world: &World) -> Step {
        let act = self.choose_action(world);
        let crash_point =
            (self.rng.below(1000) < self.weights.crash_in_ready).then(|| match self.rng.below(4) {
                0 => CrashBefore::Write,
                1 => CrashBefore::Sync(self.rng.below(4) as u8),
                2 => CrashBefore::Send,
                _ => CrashBefore::Apply,
            });
        Step { act, fuse: crash_point }
    }

    fn choose_action(&mut self, world: &World) -> Act {
        let StepWeights {
            campaign,
            heartbeat,
            propose,
            crash,
            stall_disk,
            stall_apply: lag,
            wait,
            drop_message,
            compact,
            transfer,
            conf_change: change,
            report,
            ..
        } = self.weights;
        let mut draw = self.rng.below(1000);
        let mut is_chosen = |weight: usize| {
            let is_hit = draw < weight;
            draw = draw.wrapping_sub(weight);
            is_hit
        };
        if is_chosen(campaign) {
            return Act::Campaign(self.choose_peer(world));
        }
        if is_chosen(heartbeat) {
            return Act::Beat(self.leader(world));
        }
        if is_chosen(propose) {
            return Act::Propose(self.leader(world));
        }
        if is_chosen(crash) {
            return Act::Crash { node: self.choose_peer(world), keep: self.rng.below(4) as u8 };
        }
        if is_chosen(stall_disk) {
            let node = self.choose_peer(world);
            return if world.has_unsynced_ready(node) { Act::Release(node) } else { Act::Hold(node) };
        }
        if is_chosen(lag) {
            return Act::Lag(self.choose_peer(world));
        }
        if is_chosen(wait) {
            return Act::Wait(self.leader(world));
        }
        if is_chosen(compact) {
            return Act::Compact(self.choose_peer(world));
        }
        if is_chosen(transfer) {
            return Act::Transfer { at: self.leader(world), to: self.choose_peer(world) };
        }
        if is_chosen(change) {
            return self.choose_conf_change(world);
        }
        if is_chosen(report) {
            let (leader_id, peer, failed) =
                (self.leader(world), self.choose_peer(world), self.rng.percent_chance(50));
            return Act::Report { at: leader_id, peer, failed };
        }
        let Some(key) = self.choose_message(world) else { return Act::Campaign(self.choose_peer(world)) };
        if is_chosen(drop_message) {
            return Act::Lose { key };
        }
        Act::Deliver { key, again: self.rng.below(1000) < self.weights.duplicate }
    }

    fn choose_conf_change(&mut self, world: &World) -> Act {
        let kinds = [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
        let leader_id = self.leader(world);
        let node = self.choose_peer(world);
        let mut kind = kinds[self.rng.below(3)];
        let voters = world.host(leader_id).conf_state().voters;
        if voters.len() <= 2 && kind != ConfChangeType::AddNode {
            kind = ConfChangeType::AddNode;
        }
        if kind == ConfChangeType::AddLearnerNode && voters.contains(&node) {
            kind = ConfChangeType::RemoveNode;
        }
        Act::Change { at: leader_id, kind: kind as i32, node }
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
