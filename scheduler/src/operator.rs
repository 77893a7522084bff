//! Operators. An operator is a list of steps that changes the peers or the leader of one region.
//!
//! The scheduler never changes a region itself. It responds to the leader's heartbeat with the next step, and
//! later heartbeats show whether the step was taken. A lost response only causes the step to be sent again,
//! and no step takes effect twice.

use proto::eraftpb::ConfChangeType;
use proto::metapb::Peer;

use crate::regions::RegionInfo;
use crate::view::View;

/// One step of an operator. The region's heartbeats show when it is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Add a learner, which receives the data but does not vote.
    AddLearner(Peer),
    /// Promote a learner to a voter.
    Promote(Peer),
    /// Transfer leadership to this peer.
    TransferLeader(Peer),
    /// Remove this peer, and delete its data.
    RemovePeer(Peer),
}

/// A command for a region's leader, sent in the response to its heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instruction {
    /// Propose this membership change.
    ChangePeer(ConfChangeType, Peer),
    /// Transfer leadership to this peer.
    TransferLeader(Peer),
}

impl Step {
    /// Returns whether the region's state shows that this step is complete.
    fn is_done(self, info: &RegionInfo) -> bool {
        let find = |peer: Peer| info.region.peers.iter().find(|other| other.id == peer.id);
        match self {
            // A learner that is down or still catching up would not help to form a quorum.
            Step::AddLearner(peer) => find(peer).is_some() && info.is_fit(&peer),
            Step::Promote(peer) => find(peer).is_some_and(|known| !known.is_learner()),
            Step::TransferLeader(peer) => info.leader.is_some_and(|leader| leader.id == peer.id),
            Step::RemovePeer(peer) => find(peer).is_none(),
        }
    }

    /// Returns the instruction that the region's leader needs for this step, or `None` if the step cannot
    /// proceed now. If the step removes the leader itself, the instruction is a leader transfer. `may_lead`
    /// returns whether the store with a given id may receive a leader.
    fn instruction(self, info: &RegionInfo, may_lead: &dyn Fn(u64) -> bool) -> Option<Instruction> {
        Some(match self {
            Step::RemovePeer(peer) if info.leader.is_some_and(|leader| leader.id == peer.id) => {
                let is_fit = |other: &Peer| !other.is_learner() && info.is_fit(other);
                let can_take_over =
                    |other: &&Peer| other.id != peer.id && is_fit(other) && may_lead(other.store_id);
                Instruction::TransferLeader(info.region.peers.iter().find(can_take_over).copied()?)
            }
            Step::AddLearner(peer) => Instruction::ChangePeer(ConfChangeType::AddLearnerNode, peer),
            Step::Promote(peer) => Instruction::ChangePeer(ConfChangeType::AddNode, peer),
            // Without this check, the leader would keep trying to transfer to a store that has died.
            Step::TransferLeader(peer) if !may_lead(peer.store_id) => return None,
            Step::TransferLeader(peer) => Instruction::TransferLeader(peer),
            Step::RemovePeer(peer) => Instruction::ChangePeer(ConfChangeType::RemoveNode, peer),
        })
    }

    fn changes_members(self) -> bool {
        !matches!(self, Step::TransferLeader(_))
    }
}

/// The purpose of an operator, in order of increasing urgency. A replica repair can replace a less urgent
/// operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Moves a leader to a store with fewer leaders.
    BalanceLeader,
    /// Moves a replica to a store with less data.
    BalanceRegion,
    /// Moves a region to the least loaded stores, at the request of a client or an administrator.
    Scatter,
    /// Adds, replaces or removes a replica, so that the region has the configured number on live stores.
    Replica,
}

/// A list of steps that changes the peers or the leader of one region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    /// The id of the region.
    pub region_id: u64,
    /// The reason why the scheduler is making this change to the region, such as repair or balancing.
    pub kind: Kind,
    /// The steps that make up this change to the region, such as adding a learner or removing a peer, in the
    /// order of execution. Completed steps stay in the list.
    steps: Vec<Step>,
    /// The number of completed steps.
    completed_steps: usize,
    /// The region's expected `conf_ver` before the next step. Any other value means that its members were
    /// changed outside this operator.
    conf_ver: u64,
    /// The region's `version` when the operator was created. It changes when the region splits.
    version: u64,
    /// The time at which the operator was created, on the caller's clock.
    pub began_ms: u64,
    /// The extra milliseconds that this operator gets for copying the region's data, on top of the usual
    /// timeout [`Options::operator_ms`](crate::placement::Options::operator_ms).
    copy_allowance_ms: u64,
}

/// The slowest expected rate of copying a region, in bytes per millisecond.
const COPY_BYTES_PER_MS_MIN: u64 = 1_000;

/// How far an operator has got, judged by the region's latest heartbeat. An operator is the scheduler's
/// step-by-step plan for changing one region's replicas or leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The region's leader should execute this instruction next. The scheduler may already have sent the same
    /// instruction in response to an earlier heartbeat.
    Next(Instruction),
    /// The scheduler has no instruction for the region's leader now. The operator is waiting for a new peer
    /// to catch up, or for a peer that can take over leadership.
    Waits,
    /// The region has completed all steps of the planned change to its replicas or leader.
    Finished,
    /// The region has split or changed its members outside the operator, so the remaining steps no longer
    /// apply.
    Overtaken,
}

impl Operator {
    /// Creates an operator for the region in its current state `info`.
    pub fn new(info: &RegionInfo, kind: Kind, steps: Vec<Step>, now_ms: u64) -> Operator {
        let epoch = info.region.region_epoch.unwrap_or_default();
        Operator {
            region_id: info.region.id,
            kind,
            steps,
            completed_steps: 0,
            conf_ver: epoch.conf_ver,
            version: epoch.version,
            began_ms: now_ms,
            copy_allowance_ms: info.bytes / COPY_BYTES_PER_MS_MIN,
        }
    }

    /// Skips the steps that `info` shows as complete, and returns what happens next. `may_lead` returns
    /// whether the store with a given id may receive a leader.
    pub fn advance(&mut self, info: &RegionInfo, may_lead: &dyn Fn(u64) -> bool) -> Progress {
        let epoch = info.region.region_epoch.unwrap_or_default();
        if epoch.version != self.version {
            return Progress::Overtaken;
        }
        while let Some(step) = self.steps.get(self.completed_steps).copied() {
            let is_complete = step.is_done(info);
            // The learner has been added, but may still be catching up.
            let is_in_progress = matches!(step, Step::AddLearner(peer) if info.region.peers.iter().any(|other| other.id == peer.id));
            let changed = u64::from(step.changes_members() && (is_complete || is_in_progress));
            if epoch.conf_ver < self.conf_ver + changed
                || (!is_complete && epoch.conf_ver != self.conf_ver + changed)
            {
                return Progress::Overtaken;
            }
            if is_in_progress && !is_complete {
                return Progress::Waits;
            }
            if !is_complete {
                return step.instruction(info, may_lead).map_or(Progress::Waits, Progress::Next);
            }
            self.conf_ver += changed;
            self.completed_steps += 1;
        }
        if epoch.conf_ver == self.conf_ver { Progress::Finished } else { Progress::Overtaken }
    }

    /// Returns whether the operator has not yet timed out.
    pub fn is_within_timeout(&self, view: View<'_>) -> bool {
        view.now_ms.saturating_sub(self.began_ms)
            < view.options.operator_ms.saturating_add(self.copy_allowance_ms)
    }

    /// Returns one pair for each remaining step that adds or removes a peer: the id of the peer's store, and
    /// `true` for an addition or `false` for a removal.
    pub fn moves(&self) -> impl Iterator<Item = (u64, bool)> + '_ {
        self.steps[self.completed_steps..].iter().filter_map(|step| match step {
            Step::AddLearner(peer) => Some((peer.store_id, true)),
            Step::RemovePeer(peer) => Some((peer.store_id, false)),
            Step::Promote(_) | Step::TransferLeader(_) => None,
        })
    }

    /// Returns the stores that the operator depends on: those that have received or will receive a peer, and
    /// those that will receive the leadership.
    pub fn targets(&self) -> impl Iterator<Item = u64> + '_ {
        self.steps.iter().filter_map(|step| match step {
            Step::AddLearner(peer) | Step::Promote(peer) | Step::TransferLeader(peer) => Some(peer.store_id),
            Step::RemovePeer(_) => None,
        })
    }

    /// Returns the stores to which the remaining steps transfer leadership.
    pub fn transfer_targets(&self) -> impl Iterator<Item = u64> + '_ {
        self.steps[self.completed_steps..].iter().filter_map(|step| match step {
            Step::TransferLeader(peer) => Some(peer.store_id),
            _ => None,
        })
    }

    /// Returns a human-readable description of all steps.
    pub fn describe(&self) -> String {
        let step = |step: &Step| match step {
            Step::AddLearner(peer) => format!("add learner {} on store {}", peer.id, peer.store_id),
            Step::Promote(peer) => format!("promote learner {} to voter", peer.id),
            Step::TransferLeader(peer) => format!("transfer leadership to store {}", peer.store_id),
            Step::RemovePeer(peer) => format!("remove peer {} from store {}", peer.id, peer.store_id),
        };
        self.steps.iter().map(step).collect::<Vec<String>>().join(", then ")
    }
}

/// Returns the steps that replace the peer `old` by the peer `new`.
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
    fn replacing_a_leader_repeats_each_of_four_steps_until_it_takes_effect() {
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::voter(30, 3));
        let learner = Peer::learner(30, 3);
        let initial = info(&[a, b], a, 5, &[]);
        let mut operator = Operator::new(&initial, Kind::BalanceRegion, replace(a, c), 0);
        assert_eq!(operator.moves().collect::<Vec<_>>(), [(3, true), (1, false)]);
        let add = Progress::Next(Instruction::ChangePeer(ConfChangeType::AddLearnerNode, c));
        assert_eq!(operator.advance(&initial, &|_| true), add);
        assert_eq!(operator.advance(&initial, &|_| true), add, "the answer may have got lost");
        assert_eq!(operator.advance(&info(&[a, b, learner], a, 6, &[30]), &|_| true), Progress::Waits);
        let promote = Progress::Next(Instruction::ChangePeer(ConfChangeType::AddNode, c));
        assert_eq!(operator.advance(&info(&[a, b, learner], a, 6, &[]), &|_| true), promote);
        let with_down_peer = RegionInfo { down: vec![b.id], ..info(&[a, b, c], a, 7, &[]) };
        assert_eq!(
            operator.advance(&with_down_peer, &|_| true),
            Progress::Next(Instruction::TransferLeader(c))
        );
        let transfer = Progress::Next(Instruction::TransferLeader(b));
        assert_eq!(operator.advance(&info(&[a, b, c], a, 7, &[]), &|_| true), transfer);
        let remove = Progress::Next(Instruction::ChangePeer(ConfChangeType::RemoveNode, a));
        assert_eq!(operator.advance(&info(&[a, b, c], b, 7, &[]), &|_| true), remove);
        assert_eq!(operator.advance(&info(&[b, c], b, 8, &[]), &|_| true), Progress::Finished);
    }

    #[test]
    fn external_region_change_cancels_its_operator() {
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::voter(30, 3));
        let initial = info(&[a, b], a, 5, &[]);
        let operator = Operator::new(&initial, Kind::BalanceRegion, replace(b, c), 0);
        for changed in [
            info(&[a], a, 6, &[]),
            info(&[a, b, Peer::voter(40, 4)], a, 6, &[]),
            info(&[a, b, Peer::learner(30, 3)], a, 7, &[]),
        ] {
            assert_eq!(operator.clone().advance(&changed, &|_| true), Progress::Overtaken, "{changed:?}");
        }
        let mut split = initial;
        split.region.region_epoch.as_mut().unwrap().version = 2;
        assert_eq!(operator.clone().advance(&split, &|_| true), Progress::Overtaken);
    }
}
