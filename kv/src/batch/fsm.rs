//! What the batch system runs, and where it is at any time.

/// A finite state machine: something that changes only when it is polled with messages.
pub trait Fsm: Send + 'static {
    /// What it is told.
    type Message: Send + 'static;

    /// About how many bytes of its sender's data a message holds. 0 means a word that holds none, such as a tick: words are taken
    /// where data is refused ([`super::Capacity`]).
    fn bytes_of(message: &Self::Message) -> u64;

    /// Whether this message may wait until the FSM is polled for another reason, which is near: to wake an idle FSM up costs more
    /// than most messages do. Messages keep their order in any case.
    fn can_wait(&self, _message: &Self::Message) -> bool {
        false
    }

    /// Whether time means nothing to it until another message comes: as long as it is idle, it is left out of
    /// [`super::Router::tick`], and costs that nothing.
    fn is_asleep(&self) -> bool {
        false
    }

    /// Whether it is done for good. It still gets the messages that wait for it, then it is dropped.
    fn is_stopped(&self) -> bool;
}

/// The name of an FSM within its batch system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Address {
    /// The one control FSM.
    Control,
    /// A normal FSM, by the number under which it is registered.
    Normal(u64),
}

/// Who owns the FSM of a mailbox. There is one `Box`, so it can never be in two places.
///
/// ```text
///              a message arrives: to the ready list
///            ┌─────────────────────────────────────┐
///            │                                     ▼
///   Idle (the mailbox owns it)        Notified (the ready list or a poller owns it)
///            │          ▲                          │ │
///            │          └──────────────────────────┘ │
///            │            released by the poller     │ stopped, or the mailbox is closed,
///            │                                       │ and no message waits
///            │  the mailbox is closed                ▼
///            └────────────────────────────────▶ Dropped
/// ```
#[derive(Debug)]
pub(crate) enum FsmState<F> {
    /// Nothing to do: the mailbox keeps it.
    Idle(Box<F>),
    /// Waiting for a poller, or with one.
    Notified,
    /// Gone.
    Dropped,
}

impl<F> FsmState<F> {
    /// Whether the mailbox has it, and it need not be woken up for `message`.
    pub(crate) fn can_wait(&self, message: &F::Message) -> bool
    where
        F: Fsm,
    {
        matches!(self, FsmState::Idle(fsm) if fsm.can_wait(message))
    }

    /// Takes the FSM out if the mailbox has it; whoever gets it must bring it to a poller.
    pub(crate) fn notify(&mut self) -> Option<Box<F>> {
        match std::mem::replace(self, FsmState::Notified) {
            FsmState::Idle(fsm) => Some(fsm),
            other => {
                *self = other;
                None
            }
        }
    }
}
