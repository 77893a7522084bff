//! The state of the `Ready` that a peer is processing.

use proto::eraftpb::{Entry, Message};
use raft::Ready;

use crate::raftstore::peer_storage::InvokeContext;

/// The work that a peer has taken from Raft and not finished yet. The peer takes its next `Ready` only when there
/// is none.
///
/// - `Idle`: no `Ready` is in progress. `begin` starts one, and leads to `Writing`.
/// - `Postponed`: the `Ready` has a snapshot, and must wait until the apply FSM is idle. `take_postponed`
///   returns to `Idle`, so that the `Ready` can begin.
/// - `Writing`: the writes of the `Ready` are not durable yet. `finish` returns to `Idle`. If the `Ready` has
///   a snapshot, `hold` then leads to `Installing`.
/// - `Installing`: the snapshot is being installed. `take_held` returns to `Idle`.
#[derive(Debug, Default)]
pub struct ReadyState {
    state: State,
}

#[derive(Debug, Default)]
#[expect(
    clippy::large_enum_variant,
    reason = "each peer has only one, and a box would cost an allocation per round"
)]
enum State {
    /// No `Ready` is being processed.
    #[default]
    Idle,
    /// The `Ready` contains a snapshot, and waits until the apply FSM is idle.
    Postponed(Ready),
    /// The writes of the `Ready` have been added to the write batches that all polled peers share, but are
    /// not durable yet.
    Writing(Writing),
    /// Raft's `Ready` contained a snapshot, which is now being installed. The outgoing messages and committed
    /// entries of the same `Ready` are held here until the installation ends.
    Installing(Held),
}

/// A `Ready` whose writes have been added to the shared write batches, but are not durable yet.
#[derive(Debug)]
pub struct Writing {
    /// The `Ready` that is being persisted.
    pub ready: Ready,
    /// The peer's Raft state and apply state as they will be once the writes are durable.
    pub invoke: InvokeContext,
}

/// The parts of a `Ready` that are deferred until its snapshot is installed.
#[derive(Debug, Default)]
pub struct Held {
    /// The Raft messages to send once the received snapshot is installed.
    pub messages: Vec<Message>,
    /// The committed entries that follow the snapshot, to be applied after the installation.
    pub committed: Vec<Entry>,
}

impl ReadyState {
    /// Returns the state of a starting peer, which has no `Ready` in progress.
    ///
    /// `is_installing` is set only from part 2C on. The peer then resumes the installation of a snapshot that a
    /// crash interrupted. The messages and committed entries that waited for it are lost, which is harmless:
    /// Raft tolerates lost messages, and the entries are still in the log.
    pub fn at_start(is_installing: bool) -> ReadyState {
        ReadyState { state: if is_installing { State::Installing(Held::default()) } else { State::Idle } }
    }

    /// Stores a `Ready` whose writes have been added to the pending write batches. Panics if another `Ready`
    /// is in progress.
    pub fn begin(&mut self, writing: Writing) {
        self.leave_idle(State::Writing(writing));
    }

    /// Takes the `Ready` that [`ReadyState::begin`] stored, if there is one, once its writes are durable.
    pub fn finish(&mut self) -> Option<Writing> {
        match std::mem::take(&mut self.state) {
            State::Writing(writing) => Some(writing),
            other => {
                self.state = other;
                None
            }
        }
    }

    /// Returns the `Ready` whose writes are in the pending write batches and are not durable yet, if there is
    /// one.
    pub fn writing_mut(&mut self) -> Option<&mut Writing> {
        match &mut self.state {
            State::Writing(writing) => Some(writing),
            State::Idle | State::Postponed(_) | State::Installing(_) => None,
        }
    }

    /// Stores a `Ready` with a snapshot, which must wait until the apply FSM is idle.
    pub fn postpone(&mut self, ready: Ready) {
        self.leave_idle(State::Postponed(ready));
    }

    /// Takes the `Ready` that was waiting for the apply FSM to become idle, if there is one.
    pub fn take_postponed(&mut self) -> Option<Ready> {
        match std::mem::take(&mut self.state) {
            State::Postponed(ready) => Some(ready),
            other => {
                self.state = other;
                None
            }
        }
    }

    /// Stores the messages and committed entries of a persisted `Ready` until its snapshot is installed.
    pub fn hold(&mut self, held: Held) {
        self.leave_idle(State::Installing(held));
    }

    /// Takes the deferred messages and committed entries after the snapshot is installed. Panics if no
    /// snapshot was being installed.
    pub fn take_held(&mut self) -> Held {
        match std::mem::take(&mut self.state) {
            State::Installing(held) => held,
            other => panic!(
                "expected a snapshot installation in progress, but the ready state is {other:?}; \
                 `on_snapshot_applied` must take the held work once"
            ),
        }
    }

    /// Returns whether a snapshot is waiting for the apply FSM to become idle. The peer does not tick meanwhile,
    /// and is polled again when the apply FSM has made progress.
    pub fn is_postponed(&self) -> bool {
        matches!(self.state, State::Postponed(_))
    }

    /// Returns whether a snapshot is being installed. That begins when its `Ready` is durable, and ends when the
    /// peer resumes in `on_snapshot_applied`.
    pub fn is_installing(&self) -> bool {
        matches!(self.state, State::Installing(_))
    }

    fn leave_idle(&mut self, next: State) {
        assert!(
            matches!(self.state, State::Idle),
            "a peer must finish one Ready before it takes the next: its ReadyState cannot become {:?}, \
             because the current state is {:?} instead of Idle; `post_raft_ready` must finish the Ready that \
             `handle_raft_ready_append` has begun",
            next,
            self.state
        );
        self.state = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writing() -> Writing {
        let invoke = InvokeContext {
            region_id: 7,
            raft_state: Default::default(),
            apply_state: Default::default(),
            last_term: 5,
            snap_region: None,
        };
        Writing { ready: Ready::default(), invoke }
    }

    #[test]
    fn ready_passes_through_postponed_writing_and_installing() {
        let mut state = ReadyState::at_start(false);
        assert!(state.finish().is_none() && state.take_postponed().is_none());
        state.postpone(Ready::default());
        assert!(state.is_postponed() && state.finish().is_none() && state.writing_mut().is_none());
        assert!(state.take_postponed().is_some());
        state.begin(writing());
        assert!(state.writing_mut().is_some() && state.take_postponed().is_none());
        assert!(state.finish().is_some());
        state.hold(Held { messages: vec![Message::default()], committed: Vec::new() });
        assert!(state.is_installing() && !state.is_postponed());
        assert!(state.finish().is_none() && state.take_postponed().is_none());
        assert_eq!(state.take_held().messages.len(), 1);
        assert!(!state.is_installing());
    }

    #[test]
    fn interrupted_snapshot_installation_resumes_without_deferred_messages() {
        let mut state = ReadyState::at_start(true);
        assert!(state.is_installing());
        assert!(state.take_held().messages.is_empty());
        state.begin(writing());
    }

    #[test]
    #[should_panic(expected = "the current state is Installing")]
    fn beginning_a_ready_during_snapshot_installation_panics() {
        ReadyState::at_start(true).begin(writing());
    }

    #[test]
    #[should_panic(expected = "the current state is Postponed")]
    fn beginning_a_ready_while_another_is_postponed_panics() {
        let mut state = ReadyState::at_start(false);
        state.postpone(Ready::default());
        state.begin(writing());
    }

    #[test]
    #[should_panic(expected = "expected a snapshot installation")]
    fn taking_a_deferred_ready_without_an_installation_panics() {
        ReadyState::at_start(false).take_held();
    }
}
