//! The service `tikvpb.Tikv`: what clients and other stores send to this process.
//!
//! | file | what it tells |
//! |---|---|
//! | `admission.rs` | the checks of a request against the key format and the bounds |
//! | `bounds.rs` | the bounds on timestamps and lock TTLs |
//! | `views.rs` | how raw requests and transactions skip each other's records |
//! | `answer.rs` | how an answer that comes by callback becomes an answer on the wire; counting, giving up |
//! | `coming.rs` | what requests take of memory while they come in |
//! | `held.rs` | what an answer takes of the memory for answers, until its last byte is sent |
//! | `frames.rs` | how both of them look at each frame |
//! | `commands.rs` | many requests on one stream |
//! | `streams.rs` | messages and snapshots of other stores |
//! | `off_thread.rs` | reading and answering on the server's threads instead of the store's |
//! | `ways.rs` | which requests do so |
//! | `gate.rs` | counting what is under way, and giving up what does not come |
//! | `tikv.rs` | the table of requests |
//! | this one | the state that all requests share |
//!
//! Errors travel in the fields that kvproto has for them; what has no field is a gRPC status: `InvalidArgument` for a request
//! that is wrong, `OutOfRange` for one that is too large or whose answer would be, `DeadlineExceeded` for an answer that did not come in time (whether a write takes effect is then
//! unknown), `Unavailable` from a store that stops.

mod admission;
mod answer;
mod bounds;
mod coming;
mod commands;
mod frames;
mod gate;
mod held;
mod off_thread;
mod streams;
mod tikv;
mod views;
mod ways;

pub use coming::Coming;
pub use commands::Commands;
pub use gate::{Gate, Work};
pub use held::Held;
pub use off_thread::{LongReads, OffThread};
pub use streams::RaftStreams;
pub use ways::Ways;

pub(crate) use admission::Admission;
pub(crate) use views::View;

use std::sync::Arc;
use std::time::Duration;

use crate::control::Control;
use crate::metrics::Metrics;
use crate::stopping::Stopping;

/// Serves clients, and other stores if there are any. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    ways: Ways,
    streams: Option<Arc<RaftStreams>>,
    control: Option<Arc<Control>>,
    metrics: Arc<Metrics>,
    timeout: Duration,
    commands: CommandStreams,
    admission: Option<Arc<Admission>>,
}

/// The settings of all `BatchCommands` streams.
#[derive(Clone, Debug)]
pub struct CommandStreams {
    /// Requests in one message. While so many are under way, no other message is read.
    pub requests_max: usize,
    /// Streams end then, once all is answered that they have brought.
    pub stopping: Stopping,
}

impl Service {
    /// A service that gives a request up after `timeout`. Without `streams` and `control`, it refuses other stores, and has no
    /// regions. `commands` holds for streams of clients.
    pub fn new(
        ways: Ways,
        streams: Option<Arc<RaftStreams>>,
        control: Option<Arc<Control>>,
        metrics: Arc<Metrics>,
        timeout: Duration,
        commands: CommandStreams,
    ) -> Service {
        Service { ways, streams, control, metrics, timeout, commands, admission: None }
    }

    /// Returns this service with `admission` checking every request.
    pub(crate) fn with_admission(self, admission: Admission) -> Service {
        Service { admission: Some(Arc::new(admission)), ..self }
    }
}
