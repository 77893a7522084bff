//! Chooses the peers to which a leader tries to transfer its leadership before a graceful shutdown, and
//! remembers those that it has tried.

/// The peers that were already tried as targets of a leader transfer. A peer is tried again only after all
/// other voters were tried. Not persisted.
#[derive(Debug, Default)]
pub struct TransferTargets(Vec<u64>);

impl TransferTargets {
    /// Picks and records the next target of a leader transfer: the voter with the highest `rank` among those
    /// that have not been tried. Starts over once all have been tried.
    pub fn pick_next<R: Ord>(&mut self, voters: &[u64], rank: impl Fn(u64) -> R) -> Option<u64> {
        if voters.iter().all(|id| self.was_tried(*id)) {
            self.0.clear();
        }
        let target = voters.iter().copied().filter(|id| !self.was_tried(*id)).max_by_key(|id| rank(*id))?;
        self.record(target);
        Some(target)
    }

    /// Records that `peer_id` has been chosen as the target of a leader transfer.
    pub fn record(&mut self, peer_id: u64) {
        if !self.was_tried(peer_id) {
            self.0.push(peer_id);
        }
    }

    /// Returns whether `peer_id` has been tried as the target of a leader transfer. The record is cleared
    /// once all voters have been tried.
    pub fn was_tried(&self, peer_id: u64) -> bool {
        self.0.contains(&peer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_targets_are_tried_best_first_then_cyclically() {
        let mut targets = TransferTargets::default();
        assert_eq!([(); 4].map(|()| targets.pick_next(&[2, 4, 3], |id| id)), [4, 3, 2, 4].map(Some));
        assert_eq!(targets.pick_next(&[], |id| id), None);
    }
}
