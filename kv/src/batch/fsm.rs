//! The trait for the state machines that a batch system runs, and the ownership states of such a machine.

/// A finite state machine (FSM), whose state changes only while a poller passes messages to it.
pub trait Fsm: Send + 'static {
    /// The type of the messages that the FSM receives.
    type Message: Send + 'static;

    /// Returns the approximate size of the message's payload in bytes. A size of 0 marks a *control message*,
    /// such as a tick, which a mailbox still accepts when it is too full for data ([`super::Capacity`]).
    fn bytes_of(message: &Self::Message) -> u64;

    /// Returns whether `message` can be queued without waking the idle FSM, because the FSM will soon be
    /// polled for another reason. Waking an FSM costs more than handling most messages. Messages stay in
    /// order either way.
    fn can_wait(&self, _message: &Self::Message) -> bool {
        false
    }

    /// Returns whether the FSM is hibernating, so that it needs no ticks until another message arrives.
    /// [`super::Router::tick`] skips an idle, hibernating FSM at no cost.
    fn is_asleep(&self) -> bool {
        false
    }

    /// Lets the idle FSM decline a tick of [`super::Router::tick_bounded`] by returning `true`, so that it is
    /// not woken. `awake_fsms` is the number of FSMs that are not hibernating.
    fn try_skip_tick(&mut self, _awake_fsms: usize) -> bool {
        false
    }

    /// Returns whether the FSM has stopped permanently. It still receives its queued messages, and is then
    /// dropped.
    fn is_stopped(&self) -> bool;
}

/// The address of an FSM within its batch system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Address {
    /// The control FSM, which handles messages for the system as a whole. Each batch system has exactly one.
    Control,
    /// Any FSM other than the control FSM, identified by the number under which it was registered.
    Normal(u64),
}

/// The current owner of a mailbox's FSM. The FSM is a single `Box`, so it can never have two owners.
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
    /// The FSM has nothing to do, and the mailbox owns it.
    Idle(Box<F>),
    /// The FSM has work: it is queued for a polling thread, or such a thread owns it.
    Notified,
    /// The FSM has been dropped.
    Dropped,
}

impl<F> FsmState<F> {
    /// Returns whether `message` can be queued without waking the FSM. That is the case if the FSM is idle,
    /// and its own `can_wait` method says that the message is not urgent.
    pub(crate) fn can_wait(&self, message: &F::Message) -> bool
    where
        F: Fsm,
    {
        matches!(self, FsmState::Idle(fsm) if fsm.can_wait(message))
    }

    /// Takes the FSM out of the mailbox if it is idle. The caller must pass it to a poller.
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
