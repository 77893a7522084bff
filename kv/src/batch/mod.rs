//! The batch system, which runs thousands of state machines on a few threads, or without threads. It is
//! independent of Raft.
//!
//! Each peer of a store is an [`Fsm`], which works like an actor: its state changes only while it is polled
//! with messages, so it needs no lock and never blocks. Every FSM has a mailbox. The mailbox owns the FSM
//! while it is idle, and an arriving message moves the FSM to a poller.
//!
//! ```text
//!             send                  idle FSM + message
//!   Router ──────────▶ mailbox ─────────────────────────▶ ready list
//!                        ▲                                    │ fetch: up to batch_size_max
//!                        │ release: no more messages          ▼
//!                        └────────────────────────────────  Poller: begin, handle …, end
//!                                                             │ ▲
//!                                                             └─┘ next round: messages left
//! ```
//!
//! Each FSM is a single `Box`, so it has exactly one owner at a time. [`fsm`] describes the ownership states
//! and their transitions.
//!
//! A poller works in *rounds*, each over a *batch* of FSMs, which allows group commit. The handler collects
//! the writes of all FSMs in the batch, and writes and fsyncs them together in [`PollHandler::end`].
//!
//! | file | content |
//! |---|---|
//! | [`fsm`] | the FSM trait, and the ownership states of an FSM |
//! | `mailbox` | an FSM's message queue, and the transfer of the FSM between mailbox and poller |
//! | [`router`] | the map from addresses to mailboxes |
//! | `ready` | the queue of FSMs that wait for a poller |
//! | [`poller`] | one round, and whether each FSM is then kept, released, rescheduled or dropped |
//! | [`threads`] | the driver for production: a thread pool with one poller per thread |
//! | [`manual`] | the driver for simulations, in which the caller chooses the FSMs to poll |
//!
//! # Fairness
//! In one round, an FSM receives at most [`BatchConfig::messages_per_round`] messages, and no further ones
//! once their payload reaches [`BatchConfig::bytes_per_round`]. The batch is refilled from the ready list
//! after each round. An FSM that is polled in many consecutive rounds is *hot*, and every second hot FSM is
//! moved to the end of the ready list.
//!
//! # Differences from TiKV
//! There is no low-priority queue, no resizable thread pool, and no mailbox cache in each clone of the
//! router.

pub mod fsm;
mod mailbox;
pub mod manual;
pub mod poller;
mod ready;
pub mod router;
pub mod threads;

pub use fsm::{Address, Fsm};
pub use mailbox::{Capacity, SendError};
pub use manual::ManualPoller;
pub use poller::PollHandler;
pub use router::Router;
pub use threads::Threads;

/// The size limits of a batch system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchConfig {
    /// Maximum number of FSMs that a polling thread handles together, not counting the control FSM. Must be
    /// at least 1.
    pub batch_size_max: usize,
    /// Maximum number of messages that an FSM receives each time it is polled. Must be at least 1.
    pub messages_per_round: usize,
    /// The limit on the total size of the messages that an FSM receives each time it is polled, in bytes.
    /// Once the limit is reached, the remaining messages wait for the next poll.
    pub bytes_per_round: u64,
    /// The capacity of the control FSM's mailbox.
    pub control_capacity: Capacity,
}

/// A batch system that has not been started. FSMs can be registered and can be sent messages, but are not
/// polled yet.
pub struct BatchSystem<N: Fsm, C: Fsm> {
    router: Router<N, C>,
    config: BatchConfig,
}

/// Creates a batch system with the control FSM `control`. Returns its router, and the system, which is not
/// started yet.
pub fn create<N: Fsm, C: Fsm>(control: Box<C>, config: &BatchConfig) -> (Router<N, C>, BatchSystem<N, C>) {
    assert!(config.batch_size_max > 0, "batch_size_max must be at least 1");
    assert!(config.messages_per_round > 0, "messages_per_round must be at least 1");
    let router = Router::new(control, config.control_capacity);
    (router.clone(), BatchSystem { router, config: *config })
}

#[cfg(test)]
mod tests;
