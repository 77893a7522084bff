//! A store of the simulation of rebuilds: the real raftstore and restore guard, started as the server starts
//! them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kv::clock::ManualClock;
use kv::config::RaftStoreConfig;
use kv::engine::Engines;
use kv::raftstore::context::{NoPlacement, Observer, PeerStatus, StoreEvent, Transport};
use kv::raftstore::restore_guard::RestoreGuard;
use kv::raftstore::system::{ManualStore, StoreBuilder};
use kv::snap::MemFiles;
use proto::metapb::{Region, Store};
use proto::raft_serverpb::RaftMessage;
use proto::recoverypb::ReportResponse;
use scheduler::Cluster;

use crate::config::course_config;
use crate::disk::{OpenGate, SimEngine};
use crate::sim::world::process::Disks;

/// The messages that a process has sent, and the latest status of each of its peers.
#[derive(Default)]
pub struct Output {
    pub messages: Mutex<Vec<RaftMessage>>,
    pub peers: Mutex<BTreeMap<u64, PeerStatus>>,
}

impl Transport for Output {
    fn send(&self, message: RaftMessage) {
        self.messages.lock().unwrap().push(message);
    }
}

impl Observer for Output {
    fn on_event(&self, event: StoreEvent) {
        if let StoreEvent::PeerDestroyed { region_id, .. } = event {
            self.peers.lock().unwrap().remove(&region_id);
        }
    }

    fn on_peer(&self, status: PeerStatus) {
        self.peers.lock().unwrap().insert(status.region.id, status);
    }
}

/// A store's directory, and its process if it runs.
pub struct Node {
    pub meta: Store,
    pub engines: Engines,
    pub guard: RestoreGuard,
    /// The raftstore, once the scheduler has admitted the store.
    pub process: Option<(ManualStore, Arc<Output>)>,
    /// The time from which the store reaches the scheduler, or `None` while it is switched off.
    pub reports_from_ms: Option<u64>,
}

impl Node {
    /// Creates a store that has never run. It holds `first_region` if it is a member of it.
    pub fn new(meta: Store, first_region: &Region) -> Node {
        let disks = Disks::new(meta.id, first_region);
        let [raft, kv] =
            [disks.raft, disks.kv].map(|disk| Arc::new(SimEngine::open(disk, Arc::new(OpenGate))));
        let engines = Engines { raft, kv };
        let guard = RestoreGuard::open(&engines).unwrap();
        Node { meta, engines, guard, process: None, reports_from_ms: Some(0) }
    }

    /// Reports to the scheduler, and starts or stops the raftstore as the response says. Returns whether the
    /// store may now send heartbeats. `age_ms` is the time since the scheduler started.
    pub fn report(&mut self, scheduler: &mut Cluster, age_ms: u64, seed: u64) -> bool {
        let Some(response) = self.report_to_scheduler(scheduler, age_ms) else { return false };
        if self.guard.on_response(&response).is_err() || response.is_tombstone {
            self.process = None;
            return false;
        }
        if self.process.is_none() {
            self.guard.checkpoint().unwrap();
            self.report_to_scheduler(scheduler, age_ms);
            self.start(seed);
        }
        true
    }

    fn report_to_scheduler(&self, scheduler: &mut Cluster, age_ms: u64) -> Option<ReportResponse> {
        let mut reports = [false, true]
            .into_iter()
            .map(|with_decisions| self.guard.report(&self.meta, self.process.is_none(), with_decisions));
        let report = reports.find(|report| scheduler.on_report(report, age_ms).unwrap())?;
        scheduler.check_ready(age_ms).ok()?;
        Some(scheduler.report_response(&report, age_ms))
    }

    fn start(&mut self, seed: u64) {
        let output = Arc::new(Output::default());
        let config = RaftStoreConfig {
            raft_election_timeout_ticks: 4,
            raft_heartbeat_ticks: 2,
            seed,
            ..course_config()
        };
        let builder = StoreBuilder {
            config,
            store: self.meta.clone(),
            engines: self.engines.clone(),
            snap_files: Arc::new(MemFiles::default()),
            transport: output.clone(),
            placement: Arc::new(NoPlacement),
            clock: Arc::new(ManualClock::default()),
            observer: output.clone(),
        };
        self.process = Some((builder.start_manual().unwrap(), output));
    }

    /// Runs the raftstore until it is idle, and returns the messages that it has sent.
    pub fn work(&mut self) -> Vec<RaftMessage> {
        let Some((store, output)) = &mut self.process else { return Vec::new() };
        while let Some(job) = store.jobs().first() {
            store.run(job);
        }
        std::mem::take(&mut output.messages.lock().unwrap())
    }

    /// Returns the status of the store's peers that are leaders.
    pub fn leaders(&self) -> Vec<PeerStatus> {
        let Some((_, output)) = &self.process else { return Vec::new() };
        let peers = output.peers.lock().unwrap();
        peers.values().filter(|peer| peer.raft.role == raft::Role::Leader).cloned().collect()
    }
}
