//! The world's record of one store, through all its restarts.

use kv::raftstore::{INIT_EPOCH_CONF_VER, INIT_EPOCH_VERSION};
use proto::metapb::{Peer, Region, RegionEpoch};

use super::event::{Duty, Event};
use super::machine::Machine;
use super::process::Disks;
use crate::files::Directory;

/// The region that all stores hold.
pub const REGION: u64 = 7;

/// A store through all its lives.
pub struct Store {
    /// Its id.
    pub id: u64,
    /// None while it is down.
    pub machine: Option<Machine>,
    /// What is left of its databases; none while it runs.
    pub disks: Option<Disks>,
    /// Its snapshot files.
    pub directory: Directory,
    /// How often it was started.
    pub life: u64,
    /// How many pauses hold it at the moment.
    pub paused: u32,
    /// What came up while it was paused.
    pub backlog: Vec<Event>,
    /// How many clogs hold its messages back at the moment.
    pub clogs: u32,
    /// Slots of the messages that are held back.
    pub clogged: Vec<usize>,
    /// What it is about to do.
    pub due: [bool; Duty::ALL.len()],
    /// For how long it will be down when its fuse has burnt down, or its disk has failed.
    pub down_ms: u64,
    /// Length of its ticks.
    pub tick_us: u64,
    /// Its clock runs as if its ticks were always so long.
    pub clock_us: u64,
    /// Work done since something last came in from outside or was applied.
    pub busy_rounds: u32,
    /// What it had applied then.
    pub applied: u64,
    /// Draws made for its duties.
    pub draws: u64,
    /// What a round writes takes so long to be written.
    pub slow_write_us: u64,
    /// A round of applying waits so long.
    pub slow_apply_us: u64,
    /// When snapshots were sent to it.
    pub snapshots: Vec<u64>,
    /// When it last stopped by itself.
    pub stopped_at: Option<u64>,
    /// It never starts again.
    pub is_lost: bool,
}

/// The first region of a cluster with so many stores. A peer's id is never that of its store.
pub fn first_region(stores: u64) -> Region {
    Region {
        id: REGION,
        region_epoch: Some(RegionEpoch { conf_ver: INIT_EPOCH_CONF_VER, version: INIT_EPOCH_VERSION }),
        peers: (1..=stores).map(|store_id| Peer::voter(peer_of(store_id), store_id)).collect(),
        ..Region::default()
    }
}

/// Id of the peer that a store has.
pub fn peer_of(store: u64) -> u64 {
    store + 100
}

impl Store {
    /// A store that has never run.
    pub fn new(id: u64, disks: Disks, tick_us: u64) -> Store {
        Store {
            id,
            machine: None,
            disks: Some(disks),
            directory: Directory::default(),
            life: 0,
            paused: 0,
            backlog: Vec::new(),
            clogs: 0,
            clogged: Vec::new(),
            due: [false; Duty::ALL.len()],
            down_ms: 0,
            tick_us,
            clock_us: tick_us,
            busy_rounds: 0,
            applied: 0,
            draws: 0,
            slow_write_us: 0,
            slow_apply_us: 0,
            snapshots: Vec::new(),
            stopped_at: None,
            is_lost: false,
        }
    }

    /// Whether its process runs, paused or not.
    pub fn is_up(&self) -> bool {
        self.machine.is_some()
    }
}
