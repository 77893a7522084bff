//! The simulation's record of one store, across all its restarts.

use kv::raftstore::{INIT_EPOCH_CONF_VER, INIT_EPOCH_VERSION};
use proto::metapb::{Peer, Region, RegionEpoch};

use super::event::{Duty, Event};
use super::machine::Machine;
use super::process::Disks;
use crate::files::Directory;

/// The id of the first region in a run without a scheduler.
pub const REGION: u64 = 7;

/// The simulation's state of one store, across restarts.
#[derive(Default)]
pub struct Store {
    /// The store id.
    pub id: u64,
    /// The running machine; `None` while the store is down.
    pub machine: Option<Machine>,
    /// The store's disks while it is down; `None` while it runs.
    pub disks: Option<Disks>,
    /// The store's snapshot files.
    pub snapshot_dir: Directory,
    /// The store's incarnation: the number of times that it has been started.
    pub incarnation: u64,
    /// The number of pause faults currently in effect.
    pub pause_count: u32,
    /// The events deferred while the store is paused.
    pub backlog: Vec<Event>,
    /// The number of faults that currently hold back the store's messages.
    pub hold_fault_count: u32,
    /// The messages that a fault is holding back, as indexes into the network's table of messages in flight.
    pub held_messages: Vec<usize>,
    /// One flag for each of the store's pollers and background workers, which is set while the simulation's
    /// queue holds an event that will run it.
    pub is_work_scheduled: [bool; Duty::ALL.len()],
    /// The downtime after an injected crash or disk failure, in milliseconds.
    pub down_ms: u64,
    /// The interval between the store's ticks, in microseconds.
    pub tick_us: u64,
    /// The simulated microseconds that really pass while the store's own clock measures `TICK_US`
    /// microseconds. A value above `TICK_US` means that the clock is slow. It stays fixed for the whole run.
    pub clock_us: u64,
    /// The number of poller and worker iterations since the store last received input or applied an entry.
    /// Used to detect busy loops.
    pub busy_rounds: u32,
    /// The sum of the applied indexes of all peers on this store. The simulation updates it each time that
    /// one of the store's threads has run. A change shows that the store is making progress and is not stuck
    /// in a busy loop.
    pub applied_index_sum: u64,
    /// A counter from which the simulation derives its random choices for this store's threads, such as how
    /// long a thread waits to be scheduled. It increases with each choice, so that successive choices differ.
    pub draw_count: u64,
    /// The injected duration of each disk write of the Raft poller, in microseconds; 0 if the disk is not
    /// slow.
    pub slow_write_us: u64,
    /// The injected delay before each iteration of the apply poller, in microseconds; 0 if there is none.
    pub slow_apply_us: u64,
    /// The times at which snapshots were sent to the store.
    pub snapshot_send_times: Vec<u64>,
    /// The time at which the store last stopped with a fatal error.
    pub stopped_at: Option<u64>,
    /// Whether the store is permanently lost and never restarts.
    pub is_lost: bool,
}

/// Returns the first region, with a voter on each of `stores` stores. Peer ids differ from store ids, to
/// expose mix-ups.
pub fn first_region(stores: u64) -> Region {
    Region {
        id: REGION,
        region_epoch: Some(RegionEpoch { conf_ver: INIT_EPOCH_CONF_VER, version: INIT_EPOCH_VERSION }),
        peers: (1..=stores).map(|store_id| Peer::voter(first_peer_id(store_id), store_id)).collect(),
        ..Region::default()
    }
}

/// Returns the id of the first region's peer on `store`.
pub fn first_peer_id(store: u64) -> u64 {
    store + 100
}

impl Store {
    /// Returns whether the store's process is running, paused or not.
    pub fn is_up(&self) -> bool {
        self.machine.is_some()
    }
}
