//! One simulated process: a peer and its pending work.

use bytes::Bytes;
use proto::eraftpb::Entry;
use raft::{Ready, Role, Status};

use super::event::Event;
use crate::disk::Disk;
use crate::host::Host;

/// A simulated process that runs one peer, across all of its restarts.
#[derive(Default)]
pub struct Node {
    /// The peer's id.
    pub id: u64,
    /// The running peer; none while it is down.
    pub host: Option<Host>,
    /// The disk while the peer is down. It is `None` while the peer runs, because the peer then owns it.
    pub disk: Option<Disk>,
    /// The incarnation number: how many times the peer has been started.
    pub incarnation: u64,
    /// Whether the peer was removed and destroyed, or was never added.
    pub is_destroyed: bool,
    /// Whether the peer's destruction is scheduled.
    pub is_destroy_scheduled: bool,
    /// Number of pause faults that currently apply to the process.
    pub pause_count: u32,
    /// The events that arrived while the process was paused.
    pub backlog: Vec<Event>,
    /// The scheduled crash, if the process is set to crash at an I/O call.
    pub scheduled_crash: Option<ScheduledCrash>,
    /// The `Ready` that is written but not synced yet.
    pub unsynced_ready: Option<Box<Ready>>,
    /// Committed entries that the state machine has not applied yet.
    pub unapplied_entries: Vec<Entry>,
    /// Whether the peer is currently delaying the application of committed entries, to simulate a slow state
    /// machine.
    pub apply_busy: bool,
    /// In a step-by-step replay, the number of the peer's writes that complete before one stalls.
    pub slow_disk_after: Option<u32>,
    /// A countdown to an injected stall of the peer's state machine. The peer applies this many more batches
    /// of committed entries, and the batch after them is delayed. It is used only while a recorded run is
    /// replayed step by step.
    pub slow_apply_after: Option<u32>,
    /// Length of the peer's ticks, in microseconds.
    pub tick_us: u64,
    /// Counters of the simulation's random decisions about this peer, such as whether to delay an fsync. They
    /// are inputs to the RNG, so that each decision gets a new random value.
    pub draws: DrawCounters,
}

/// Counters of the simulation's random decisions about one peer, with one counter per kind of decision. They
/// are inputs to the RNG, so that each decision gets a new random value.
#[derive(Clone, Copy, Debug, Default)]
pub struct DrawCounters {
    /// Counts the simulation's random decisions on whether to delay one of this peer's fsyncs. The RNG is a
    /// pure function of its inputs, so it needs this count to give a different value each time.
    pub disk: u64,
    /// Number of times that the simulation has randomly decided whether this peer applies committed entries
    /// late. The count is an input to the RNG, so that each decision gets a new random value.
    pub apply: u64,
    /// Number of times that the peer has ticked. On a tick, the simulation may randomly make the peer's
    /// snapshot temporarily unavailable. It passes this count to the RNG to get a new random value each time.
    pub ticks: u64,
}

/// A scheduled crash that is triggered after a number of I/O calls (writes, syncs, sends and applies).
#[derive(Clone, Copy, Debug)]
pub struct ScheduledCrash {
    /// Number of I/O calls that still succeed before the crash.
    pub io_calls_left: u64,
    /// Downtime after the crash, in virtual milliseconds.
    pub down_ms: u64,
    /// Number of unsynced writes that survive. It is drawn at random if `None`.
    pub surviving_writes: Option<u64>,
}

impl Node {
    /// Whether the process runs, paused or not.
    pub fn is_up(&self) -> bool {
        self.host.is_some()
    }

    /// Returns the peer's status, if it is running.
    pub fn status(&self) -> Option<Status> {
        self.host.as_ref().map(Host::status)
    }

    /// Returns whether the peer is running and its role is leader.
    pub fn is_leader(&self) -> bool {
        self.status().is_some_and(|status| status.role == Role::Leader)
    }
}

/// Returns the data of the client command with the given `number`: that number, followed by padding whose
/// length varies between commands.
pub fn encode_command(number: u64) -> Bytes {
    let mut data = number.to_be_bytes().to_vec();
    data.resize(8 + (number % 5) as usize * 8, 0xC0);
    Bytes::from(data)
}

/// Returns the number of the command encoded in `data`, or `None` if no client could have sent these bytes.
pub fn decode_command_number(data: &[u8]) -> Option<u64> {
    let number = u64::from_be_bytes(data.get(..8)?.try_into().ok()?);
    (encode_command(number) == data).then_some(number)
}
