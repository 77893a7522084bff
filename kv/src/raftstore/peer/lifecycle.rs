//! A peer's stages from creation to destruction, and its last contact with the leader.

/// The stage between a peer's creation and its destruction.
///
/// ```text
///            removed from       its last words       the apply side     its states are       that is
///            its region         have gone out        has ended          being deleted        durable
///   Alive ──────────────► Leaving ──────────► Ending ──────────► Ended ──────────► Fading ──────────► Destroyed
///     │ │                                       ▲
///     │ └───────────────────────────────────────┤
///     │   told that it is gone, or replaced     │
///     └─────────► Halted ───────────────────────┘
///      its data is wrong
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Lifecycle(Stage);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It takes part.
    Alive,
    /// It hears nobody any more, and says only what it has to: who has led a region until its own removal tells the others that this is
    /// committed.
    Leaving,
    /// Its data is not what it should be: it does nothing any more, and stays for somebody to look at it.
    Halted,
    /// It is silent, and waits for its apply side to end.
    Ending,
    /// Nobody touches its data any more: its states may be deleted.
    Ended,
    /// The deletion of its states is in the batches of the current round.
    Fading,
    /// Nothing of it is left but messages that still wait in its mailbox.
    Destroyed,
}

impl Lifecycle {
    /// Of a peer that starts; `differs` if its data has been found wrong before.
    pub fn at_start(differs: bool) -> Lifecycle {
        Lifecycle(if differs { Stage::Halted } else { Stage::Alive })
    }

    /// It has applied its own removal.
    pub fn leave(&mut self) {
        self.advance(Stage::Alive, Stage::Leaving);
    }

    /// Its data is wrong.
    pub fn halt(&mut self) {
        self.advance(Stage::Alive, Stage::Halted);
    }

    /// It asks its apply side to end.
    pub fn begin_end(&mut self) {
        if !self.has_begun_to_end() {
            self.0 = Stage::Ending;
        }
    }

    /// The apply side has ended. That brings a peer on which has asked for it, and is nothing to any other.
    pub fn on_apply_ended(&mut self) {
        self.advance(Stage::Ending, Stage::Ended);
    }

    /// The deletion of its states is in the batches of the round.
    pub fn fade(&mut self) {
        self.advance(Stage::Ended, Stage::Fading);
    }

    /// A round is durable. Returns whether that was the end of it: true once.
    pub fn maybe_finish(&mut self) -> bool {
        self.advance(Stage::Fading, Stage::Destroyed)
    }

    /// Whether it takes part.
    pub fn is_alive(self) -> bool {
        self.0 == Stage::Alive
    }

    /// Whether it only says what it has to still.
    pub fn is_leaving(self) -> bool {
        self.0 == Stage::Leaving
    }

    /// Whether it waits for somebody to look at its data.
    pub fn is_halted(self) -> bool {
        self.0 == Stage::Halted
    }

    /// Whether it writes and sends what Raft wants.
    pub fn speaks(self) -> bool {
        matches!(self.0, Stage::Alive | Stage::Leaving)
    }

    /// Whether it matters to a peer that it is none of its region's members: one that is on its way out knows.
    pub fn hears_of_its_end(self) -> bool {
        matches!(self.0, Stage::Alive | Stage::Halted)
    }

    /// Whether it is being destroyed, or has been.
    pub fn has_begun_to_end(self) -> bool {
        !self.speaks() && !self.is_halted()
    }

    /// Whether its states may be deleted now.
    pub fn may_fade(self) -> bool {
        self.0 == Stage::Ended
    }

    /// Whether nothing of it is left, or will be after this round.
    pub fn is_destroyed(self) -> bool {
        matches!(self.0, Stage::Fading | Stage::Destroyed)
    }

    /// News may come late: of a removal, when others have told the peer of it already. It changes nothing then.
    fn advance(&mut self, from: Stage, to: Stage) -> bool {
        let is_due = self.0 == from;
        if is_due {
            self.0 = to;
        }
        is_due
    }
}

/// A peer's last contact with its region. Volatile; both figures only grow.
#[derive(Debug, Default)]
pub struct LeaderContact {
    /// Base tick at which it last led, heard its leader, or asked the scheduler for want of one.
    at: u64,
    /// Before its first snapshot: the latest `conf_ver` as of which somebody has counted it as a member.
    counted_at: u64,
}

impl LeaderContact {
    /// It has been in touch at this base tick.
    pub fn renew(&mut self, now: u64) {
        self.at = self.at.max(now);
    }

    /// Base ticks since then.
    pub fn silence(&self, now: u64) -> u64 {
        now - self.at
    }

    /// Somebody who knows the members as of `conf_ver` speaks to it as to one of them.
    pub fn on_counted(&mut self, conf_ver: u64) {
        self.counted_at = self.counted_at.max(conf_ver);
    }

    /// The latest such `conf_ver`; 0 if nobody has.
    pub fn counted_at(&self) -> u64 {
        self.counted_at
    }
}

#[doc(hidden)]
pub use self::Lifecycle as Life;

#[doc(hidden)]
pub use self::LeaderContact as Contact;

#[cfg(test)]
mod tests {
    use super::Stage::{Alive, Destroyed, Ended, Ending, Fading, Halted, Leaving};
    use super::*;

    #[test]
    fn there_are_no_ways_but_those_of_the_picture() {
        let ways = |news: fn(&mut Lifecycle)| {
            let after = |stage| {
                let mut life = Lifecycle(stage);
                news(&mut life);
                (stage != life.0).then_some((stage, life.0))
            };
            let all = [Alive, Leaving, Halted, Ending, Ended, Fading, Destroyed];
            all.into_iter().filter_map(after).collect::<Vec<_>>()
        };
        assert_eq!(ways(Lifecycle::leave), [(Alive, Leaving)]);
        assert_eq!(ways(Lifecycle::halt), [(Alive, Halted)]);
        assert_eq!(ways(Lifecycle::begin_end), [(Alive, Ending), (Leaving, Ending), (Halted, Ending)]);
        assert_eq!(ways(Lifecycle::on_apply_ended), [(Ending, Ended)]);
        assert_eq!(ways(Lifecycle::fade), [(Ended, Fading)]);
        assert_eq!(ways(|life| _ = life.maybe_finish()), [(Fading, Destroyed)]);
    }
}
