//! Operators: a region's way to another placement, one step at a time.
//!
//! Regions change themselves: the scheduler only answers a leader's heartbeat with the next step, and sees by the following ones whether
//! it was taken. So nothing is lost if an answer is, and nothing is done twice.

use proto::eraftpb::ConfChangeType;
use proto::metapb::Peer;

use crate::regions::RegionInfo;
use crate::view::View;

/// One step. Each can be seen in the region once it is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A new peer gets the data, and does not vote yet.
    AddLearner(Peer),
    /// It votes.
    Promote(Peer),
    /// A peer leads.
    TransferLeader(Peer),
    /// A peer goes, with its data.
    RemovePeer(Peer),
}

/// What a leader is told to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instruction {
    /// Change a member.
    ChangePeer(ConfChangeType, Peer),
    /// Hand over.
    TransferLeader(Peer),
}

impl Step {
    /// Whether a region looks as it does after this step.
    fn is_done(self, info: &RegionInfo) -> bool {
        let find = |peer: Peer| info.region.peers.iter().find(|other| other.id == peer.id);
        match self {
            // One that still waits for its data, or is silent, would be no help if it voted.
            Step::AddLearner(peer) => find(peer).is_some() && info.is_fit(&peer),
            Step::Promote(peer) => find(peer).is_some_and(|known| !known.is_learner()),
            Step::TransferLeader(peer) => info.leader.is_some_and(|leader| leader.id == peer.id),
            Step::RemovePeer(peer) => find(peer).is_none(),
        }
    }

    /// What its leader is to do; `None` if nothing can be done now. One that has to go hands over first.
    fn instruction(self, info: &RegionInfo, may_lead: &dyn Fn(u64) -> bool) -> Option<Instruction> {
        Some(match self {
            Step::RemovePeer(peer) if info.leader.is_some_and(|leader| leader.id == peer.id) => {
                let is_fit = |other: &Peer| !other.is_learner() && info.is_fit(other);
                let could = |other: &&Peer| other.id != peer.id && is_fit(other) && may_lead(other.store_id);
                Instruction::TransferLeader(info.region.peers.iter().find(could).copied()?)
            }
            Step::AddLearner(peer) => Instruction::ChangePeer(ConfChangeType::AddLearnerNode, peer),
            Step::Promote(peer) => Instruction::ChangePeer(ConfChangeType::AddNode, peer),
            // To a store that has died since, it would be handed over again and again.
            Step::TransferLeader(peer) if !may_lead(peer.store_id) => return None,
            Step::TransferLeader(peer) => Instruction::TransferLeader(peer),
            Step::RemovePeer(peer) => Instruction::ChangePeer(ConfChangeType::RemoveNode, peer),
        })
    }

    fn changes_members(self) -> bool {
        !matches!(self, Step::TransferLeader(_))
    }
}

/// Why a region is to change. Later ones are more urgent, and take the place of earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Another store has fewer leaders.
    BalanceLeader,
    /// Another store has less data.
    BalanceRegion,
    /// Somebody wants it elsewhere.
    Scatter,
    /// A replica is missing, or is about to be.
    Replica,
}

/// A region's way to another placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    /// Which region.
    pub region_id: u64,
    /// Why.
    pub kind: Kind,
    /// All that it takes.
    steps: Vec<Step>,
    /// How many of them are taken.
    taken: usize,
    /// Members of the region before the next step: any other number means that somebody else has changed them.
    conf_ver: u64,
    /// Its range; another one is another region.
    version: u64,
    /// When it began, by the caller's clock.
    pub began_ms: u64,
    /// What it may take beyond [`Options::operator_ms`](crate::placement::Options::operator_ms), for all that must be copied.
    copying_ms: u64,
}

/// A store that gets its data more slowly than this, in bytes a millisecond, is in trouble.
const SLOWEST_COPY: u64 = 1_000;

/// Where an operator stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The leader is to do this, perhaps again.
    Next(Instruction),
    /// Nothing: a new peer gets its data.
    Waits,
    /// All steps are taken.
    Finished,
    /// The region has changed by itself: what was planned does not suit it any more.
    Overtaken,
}

impl Operator {
    /// For `info` as it is now.
    pub fn new(info: &RegionInfo, kind: Kind, steps: Vec<Step>, now_ms: u64) -> Operator {
        let epoch = info.region.region_epoch.unwrap_or_default();
        Operator {
            region_id: info.region.id,
            kind,
            steps,
            taken: 0,
            conf_ver: epoch.conf_ver,
            version: epoch.version,
            began_ms: now_ms,
            copying_ms: info.bytes / SLOWEST_COPY,
        }
    }

    /// Moves on over all steps that the region shows. `may_lead` tells which stores may.
    pub fn advance(&mut self, info: &RegionInfo, may_lead: &dyn Fn(u64) -> bool) -> Progress {
        let epoch = info.region.region_epoch.unwrap_or_default();
        if epoch.version != self.version {
            return Progress::Overtaken;
        }
        while let Some(step) = self.steps.get(self.taken).copied() {
            let is_taken = step.is_done(info);
            // It is there, but waits for its data.
            let is_under_way = matches!(step, Step::AddLearner(peer) if info.region.peers.iter().any(|other| other.id == peer.id));
            let changed = u64::from(step.changes_members() && (is_taken || is_under_way));
            if epoch.conf_ver < self.conf_ver + changed
                || (!is_taken && epoch.conf_ver != self.conf_ver + changed)
            {
                return Progress::Overtaken;
            }
            if is_under_way && !is_taken {
                return Progress::Waits;
            }
            if !is_taken {
                return step.instruction(info, may_lead).map_or(Progress::Waits, Progress::Next);
            }
            self.conf_ver += changed;
            self.taken += 1;
        }
        if epoch.conf_ver == self.conf_ver { Progress::Finished } else { Progress::Overtaken }
    }

    /// Whether it may go on.
    pub fn is_in_time(&self, view: View<'_>) -> bool {
        view.now_ms.saturating_sub(self.began_ms) < view.options.operator_ms.saturating_add(self.copying_ms)
    }

    /// The stores where a peer comes, or goes, by steps that are still to be taken: `(store, comes)`.
    pub fn moves(&self) -> impl Iterator<Item = (u64, bool)> + '_ {
        self.steps[self.taken..].iter().filter_map(|step| match step {
            Step::AddLearner(peer) => Some((peer.store_id, true)),
            Step::RemovePeer(peer) => Some((peer.store_id, false)),
            Step::Promote(_) | Step::TransferLeader(_) => None,
        })
    }

    /// The stores that get the leader, or lose it.
    pub fn leads(&self) -> impl Iterator<Item = u64> + '_ {
        self.steps[self.taken..].iter().filter_map(|step| match step {
            Step::TransferLeader(peer) => Some(peer.store_id),
            _ => None,
        })
    }

    /// All steps, in words.
    pub fn describe(&self) -> String {
        let step = |step: &Step| match step {
            Step::AddLearner(peer) => format!("add peer {} on store {}", peer.id, peer.store_id),
            Step::Promote(peer) => format!("have peer {} vote", peer.id),
            Step::TransferLeader(peer) => format!("lead from store {}", peer.store_id),
            Step::RemovePeer(peer) => format!("remove peer {} from store {}", peer.id, peer.store_id),
        };
        self.steps.iter().map(step).collect::<Vec<String>>().join(", then ")
    }
}

/// Steps that put `new` in the place of `old`.
pub fn replace(old: Peer, new: Peer) -> Vec<Step> {
    vec![Step::AddLearner(new), Step::Promote(new), Step::RemovePeer(old)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::metapb::{Region, RegionEpoch};

    fn info(peers: &[Peer], leader: Peer, conf_ver: u64, pending: &[u64]) -> RegionInfo {
        let region_epoch = Some(RegionEpoch { conf_ver, version: 1 });
        let region = Region { id: 1, region_epoch, peers: peers.to_vec(), ..Region::default() };
        RegionInfo { region, leader: Some(leader), pending: pending.to_vec(), ..RegionInfo::default() }
    }

    #[test]
    fn a_leader_is_replaced_in_four_steps_each_repeated_until_it_shows() {
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::voter(30, 3));
        let learner = Peer::learner(30, 3);
        let begin = info(&[a, b], a, 5, &[]);
        let mut operator = Operator::new(&begin, Kind::BalanceRegion, replace(a, c), 0);
        assert_eq!(operator.moves().collect::<Vec<_>>(), [(3, true), (1, false)]);
        let add = Progress::Next(Instruction::ChangePeer(ConfChangeType::AddLearnerNode, c));
        assert_eq!(operator.advance(&begin, &|_| true), add);
        assert_eq!(operator.advance(&begin, &|_| true), add, "the answer may have got lost");
        assert_eq!(operator.advance(&info(&[a, b, learner], a, 6, &[30]), &|_| true), Progress::Waits);
        let promote = Progress::Next(Instruction::ChangePeer(ConfChangeType::AddNode, c));
        assert_eq!(operator.advance(&info(&[a, b, learner], a, 6, &[]), &|_| true), promote);
        let deaf = RegionInfo { down: vec![b.id], ..info(&[a, b, c], a, 7, &[]) };
        assert_eq!(operator.advance(&deaf, &|_| true), Progress::Next(Instruction::TransferLeader(c)));
        let hand_over = Progress::Next(Instruction::TransferLeader(b));
        assert_eq!(operator.advance(&info(&[a, b, c], a, 7, &[]), &|_| true), hand_over);
        let remove = Progress::Next(Instruction::ChangePeer(ConfChangeType::RemoveNode, a));
        assert_eq!(operator.advance(&info(&[a, b, c], b, 7, &[]), &|_| true), remove);
        assert_eq!(operator.advance(&info(&[b, c], b, 8, &[]), &|_| true), Progress::Finished);
    }

    #[test]
    fn whoever_changes_a_region_by_hand_ends_its_operator() {
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::voter(30, 3));
        let begin = info(&[a, b], a, 5, &[]);
        let operator = Operator::new(&begin, Kind::BalanceRegion, replace(b, c), 0);
        for changed in [
            info(&[a], a, 6, &[]),
            info(&[a, b, Peer::voter(40, 4)], a, 6, &[]),
            info(&[a, b, Peer::learner(30, 3)], a, 7, &[]),
        ] {
            assert_eq!(operator.clone().advance(&changed, &|_| true), Progress::Overtaken, "{changed:?}");
        }
        let mut split = begin;
        split.region.region_epoch.as_mut().unwrap().version = 2;
        assert_eq!(operator.clone().advance(&split, &|_| true), Progress::Overtaken);
    }
}
