//! The peers that a leader has sent a snapshot to: the log behind it has to be there when they have installed it.

use std::collections::BTreeMap;

/// Peers that have been sent a snapshot in the present term, and have not caught up since. Volatile: after a change of leaders such
/// a peer may need another snapshot.
#[derive(Debug, Default)]
pub struct CatchingUp {
    term: u64,
    /// By peer: index of the last snapshot.
    snapshots: BTreeMap<u64, u64>,
    /// What this peer had applied at its last periodic look at the log, in whichever term.
    applied_at_look: u64,
}

impl CatchingUp {
    /// The leader of `term` sends the snapshot at `index` to a peer.
    pub fn sent(&mut self, term: u64, peer_id: u64, index: u64) {
        self.enter(term);
        self.snapshots.insert(peer_id, index);
    }

    /// Last entry that none of them needs; `None` if all entries are like that. Forgets whoever has come to `caught_up`, and
    /// whoever the log cannot help any more, as it begins behind `truncated`. `matched` is what the leader of `term` knows a
    /// peer to hold; `None` if it is no member.
    ///
    /// A peer that installs a snapshot says nothing meanwhile, so here it makes no difference whether it seems to be alive.
    pub fn log_floor(
        &mut self,
        term: u64,
        (truncated, caught_up): (u64, u64),
        matched: impl Fn(u64) -> Option<u64>,
    ) -> Option<u64> {
        self.enter(term);
        let mut floor = None;
        self.snapshots.retain(|&peer_id, &mut index| {
            let Some(matched) = matched(peer_id).filter(|matched| *matched < caught_up) else { return false };
            let holds = index.max(matched);
            if holds < truncated {
                return false;
            }
            floor = Some(floor.map_or(holds, |floor: u64| floor.min(holds)));
            true
        });
        floor
    }

    /// Returns whether the leader of `term` has sent `peer_id` a snapshot beyond its `matched` index.
    pub fn awaits_snapshot(&self, term: u64, peer_id: u64, matched: u64) -> bool {
        self.term == term && self.snapshots.get(&peer_id).is_some_and(|index| matched < *index)
    }

    /// This peer has its periodic look at the log, and has applied so much.
    pub fn on_look(&mut self, applied_index: u64) {
        self.applied_at_look = applied_index;
    }

    /// Whether a peer that holds the log up to `matched` lacks what others have had for a while.
    pub fn is_far_behind(&self, matched: u64) -> bool {
        matched < self.applied_at_look
    }

    fn enter(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            self.snapshots.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two peers, sent the snapshots at 20 and 30 in term 6; what they hold, how far the log reaches.
    fn floor(matched: [Option<u64>; 2], truncated: u64, caught_up: u64) -> Option<u64> {
        let mut peers = CatchingUp::default();
        peers.sent(6, 2, 10);
        peers.sent(6, 2, 20);
        peers.sent(6, 3, 30);
        peers.log_floor(6, (truncated, caught_up), |peer_id| matched[peer_id as usize - 2])
    }

    #[test]
    fn the_log_is_kept_behind_the_snapshot_and_then_behind_what_its_peer_holds() {
        assert_eq!(floor([Some(0), Some(0)], 5, 90), Some(20));
        assert_eq!(floor([Some(25), Some(0)], 5, 90), Some(25));
        assert_eq!(floor([Some(60), Some(40)], 5, 90), Some(40));
    }

    #[test]
    fn whoever_has_caught_up_or_is_gone_or_too_late_keeps_nothing() {
        assert_eq!(floor([Some(90), Some(0)], 5, 90), Some(30));
        assert_eq!(floor([None, Some(0)], 5, 90), Some(30));
        assert_eq!(floor([Some(0), Some(0)], 20, 90), Some(20), "the log begins right behind it");
        assert_eq!(floor([Some(0), Some(0)], 21, 90), Some(30));
        assert_eq!(floor([Some(0), Some(95)], 21, 90), None);
    }

    #[test]
    fn a_peer_that_has_caught_up_stays_so_and_a_new_term_knows_nothing() {
        let mut peers = CatchingUp::default();
        peers.sent(6, 2, 20);
        assert_eq!(peers.log_floor(6, (5, 40), |_| Some(40)), None);
        assert_eq!(peers.log_floor(6, (5, 90), |_| Some(40)), None);
        peers.sent(6, 2, 20);
        assert_eq!(peers.log_floor(7, (5, 90), |_| Some(0)), None);
    }
}
