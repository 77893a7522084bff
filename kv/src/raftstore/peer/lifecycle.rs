//! A peer's stages from creation to destruction, and its last contact with the leader.

/// Tracks how far a peer is on its way from normal operation to destruction.
///
/// | from | to | when |
/// |---|---|---|
/// | `Alive` | `Leaving` | the peer has applied its own removal |
/// | `Alive` | `Halted` | the peer has failed a consistency check |
/// | `Leaving` | `Ending` | the peer has sent its last messages |
/// | `Alive`, `Halted` | `Ending` | the peer is notified that it was removed or replaced |
/// | `Ending` | `Ended` | the peer's apply FSM has stopped |
/// | `Ended` | `Fading` | the deletion of the peer's persisted state is added to a write batch |
/// | `Fading` | `Destroyed` | that deletion is durable |
#[derive(Clone, Copy, Debug)]
pub struct Lifecycle(Stage);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The peer operates normally.
    Alive,
    /// The peer has applied its own removal. It ignores incoming messages, but still sends its pending ones,
    /// so that a removed leader can tell the others that the removal is committed.
    Leaving,
    /// The peer has failed a consistency check. It does nothing, and its data is kept for inspection.
    Halted,
    /// The peer sends no more messages, and waits for its apply FSM to stop.
    Ending,
    /// The apply FSM has stopped, so the peer's persisted Raft state and metadata may be deleted.
    Ended,
    /// The deletion of the peer's persisted state has been added to a write batch, but is not durable yet.
    Fading,
    /// The peer's destruction is complete, and its persisted state is deleted. Its mailbox may still hold
    /// unhandled messages.
    Destroyed,
}

impl Lifecycle {
    /// Returns the initial lifecycle state of a peer. `is_inconsistent` says that the peer's data has failed
    /// a consistency check. The peer is then *halted*, and takes no part in Raft. Otherwise it operates
    /// normally.
    pub fn at_start(is_inconsistent: bool) -> Lifecycle {
        Lifecycle(if is_inconsistent { Stage::Halted } else { Stage::Alive })
    }

    /// Records that the peer has applied its own removal.
    pub fn mark_removed(&mut self) {
        self.advance(Stage::Alive, Stage::Leaving);
    }

    /// Records that the peer has failed a consistency check.
    pub fn halt(&mut self) {
        self.advance(Stage::Alive, Stage::Halted);
    }

    /// Records that the peer's destruction has begun, and that it is waiting for its apply FSM to stop.
    pub fn begin_destroy(&mut self) {
        if !self.has_begun_destroy() {
            self.0 = Stage::Ending;
        }
    }

    /// Records that the apply FSM has stopped. Has no effect unless the peer's destruction was waiting for
    /// that.
    pub fn on_apply_stopped(&mut self) {
        self.advance(Stage::Ending, Stage::Ended);
    }

    /// Records that the deletion of the peer's persisted state has been added to a write batch, which is not
    /// durable yet.
    pub fn on_tombstone_queued(&mut self) {
        self.advance(Stage::Ended, Stage::Fading);
    }

    /// Marks the peer as destroyed if it was only waiting for the deletion of its persisted state to become
    /// durable. Call this after the pending writes have been fsynced.
    ///
    /// Returns `true` if this call completed the destruction, which happens at most once.
    pub fn maybe_finish_destroy(&mut self) -> bool {
        self.advance(Stage::Fading, Stage::Destroyed)
    }

    /// Returns whether the peer is in service: it is not being removed or destroyed, and has not failed a
    /// consistency check.
    pub fn is_alive(self) -> bool {
        self.0 == Stage::Alive
    }

    /// Returns whether the peer has applied its own removal and is sending its last messages.
    pub fn is_pending_remove(self) -> bool {
        self.0 == Stage::Leaving
    }

    /// Returns whether the peer is halted, because it has failed a consistency check.
    pub fn is_halted(self) -> bool {
        self.0 == Stage::Halted
    }

    /// Returns whether the peer still processes `Ready`s, that is, persists Raft's state and sends its
    /// messages.
    pub fn handles_ready(self) -> bool {
        matches!(self.0, Stage::Alive | Stage::Leaving)
    }

    /// Returns whether the peer must act on a notice of its removal. A peer that is already leaving or being
    /// destroyed ignores it.
    pub fn accepts_removal_notice(self) -> bool {
        matches!(self.0, Stage::Alive | Stage::Halted)
    }

    /// Returns whether the peer is being destroyed or has been destroyed.
    pub fn has_begun_destroy(self) -> bool {
        !self.handles_ready() && !self.is_halted()
    }

    /// Returns whether the apply FSM has stopped and the peer's persisted state may be deleted now.
    pub fn can_write_tombstone(self) -> bool {
        self.0 == Stage::Ended
    }

    /// Returns whether the peer is destroyed, or will be once the pending write batches are written.
    pub fn is_destroyed(self) -> bool {
        matches!(self.0, Stage::Fading | Stage::Destroyed)
    }

    /// Moves the peer's lifecycle to stage `to` if it is at stage `from`, and returns whether it did. An
    /// event that comes too late thus has no effect. For example, a peer may apply its own removal when its
    /// destruction has already begun, because another peer told it of that removal.
    fn advance(&mut self, from: Stage, to: Stage) -> bool {
        let is_due = self.0 == from;
        if is_due {
            self.0 = to;
        }
        is_due
    }
}

/// The information that a peer uses to find out whether it has been removed from its region. It consists of
/// the time of the last contact with a leader, and the highest membership version in received messages. Both
/// values only increase, and neither is persisted.
#[derive(Debug, Default)]
pub struct LeaderContact {
    /// The time from which the peer measures how long it has been without a leader, in ticks of its clock. It
    /// is reset while the peer is the leader, when it hears from the leader, and when it asks the scheduler
    /// whether it is still a member.
    at: u64,
    /// The highest membership version (`conf_ver`) in the messages that this peer received while it was
    /// uninitialized.
    ///
    /// Other peers send messages only to members, so this peer was a member at that version. It therefore
    /// ignores a removal notice unless the notice has a higher version.
    member_conf_ver: u64,
}

impl LeaderContact {
    /// Restarts the measurement of how long this peer has been without a leader. `now` is the current time,
    /// in ticks of the peer's clock.
    pub fn renew(&mut self, now: u64) {
        self.at = self.at.max(now);
    }

    /// Returns the number of ticks for which this peer has had no contact with a leader. `now` is the current
    /// tick. The count starts again from 0 whenever the method `renew` is called.
    pub fn ticks_without_leader(&self, now: u64) -> u64 {
        now - self.at
    }

    /// Records the membership version `conf_ver` of a message that this uninitialized peer has received. The
    /// message shows that the peer was a member of the region at that version. Only the highest version is
    /// kept.
    pub fn record_member_conf_ver(&mut self, conf_ver: u64) {
        self.member_conf_ver = self.member_conf_ver.max(conf_ver);
    }

    /// Returns the highest membership version (`conf_ver`) in the messages that this peer received while it
    /// was uninitialized, or 0 if there were none. The peer is known to have been a member of the region at
    /// that version.
    pub fn member_conf_ver(&self) -> u64 {
        self.member_conf_ver
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::{Alive, Destroyed, Ended, Ending, Fading, Halted, Leaving};
    use super::*;

    #[test]
    fn only_the_documented_lifecycle_transitions_occur() {
        let transitions = |event: fn(&mut Lifecycle)| {
            let transition_from = |stage| {
                let mut lifecycle = Lifecycle(stage);
                event(&mut lifecycle);
                (stage != lifecycle.0).then_some((stage, lifecycle.0))
            };
            let stages = [Alive, Leaving, Halted, Ending, Ended, Fading, Destroyed];
            stages.into_iter().filter_map(transition_from).collect::<Vec<_>>()
        };
        assert_eq!(transitions(Lifecycle::mark_removed), [(Alive, Leaving)]);
        assert_eq!(transitions(Lifecycle::halt), [(Alive, Halted)]);
        assert_eq!(
            transitions(Lifecycle::begin_destroy),
            [(Alive, Ending), (Leaving, Ending), (Halted, Ending)]
        );
        assert_eq!(transitions(Lifecycle::on_apply_stopped), [(Ending, Ended)]);
        assert_eq!(transitions(Lifecycle::on_tombstone_queued), [(Ended, Fading)]);
        assert_eq!(transitions(|lifecycle| _ = lifecycle.maybe_finish_destroy()), [(Fading, Destroyed)]);
    }
}
