//! Tests a bootstrap that is interrupted at any point, and the start, stop and restart of threaded stores.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};

use crate::raftstore::common::apply::NoopTransport;
use crate::raftstore::common::{Cluster, REGION, config, first_region, memory, put, take};
use bytes::Bytes;
use kv::clock::ManualClock;
use kv::config::ReadMode;
use kv::engine::{self, Cf, Engine, Engines, FjallEngine, Iter, MemEngine, Read, Snapshot, WriteBatch};
use kv::raftstore::bootstrap::{bootstrap_region, bootstrap_store, check_store_ident};
use kv::raftstore::context::{NoPlacement, Observer, PeerStatus, StoreEvent};
use kv::raftstore::meta::states::{load_raft_state, load_region_state};
use kv::raftstore::restore_guard::RestoreGuard;
use kv::raftstore::system::{StoreBuilder, ThreadStore};
use kv::raftstore::{Error, RAFT_INIT_LOG_INDEX};
use kv::snap::MemFiles;
use kv::storage::raft::RaftStorage;
use kv::storage::{Callback, Storage};
use proto::eraftpb::ConfChangeType;
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Store};
use proto::raft_serverpb::StoreIdent;

fn bootstrap(engines: &Engines) -> kv::raftstore::Result<()> {
    bootstrap_store(engines, 7, 1)?;
    bootstrap_region(engines, &first_region(1))
}

#[test]
fn bootstrap_persists_the_store_ident_and_first_region() {
    let engines = memory();
    assert_eq!(check_store_ident(&engines).unwrap(), None);
    bootstrap(&engines).unwrap();
    assert_eq!(check_store_ident(&engines).unwrap(), Some(StoreIdent { cluster_id: 7, store_id: 1 }));
    let raft = load_raft_state(&*engines.raft, REGION).unwrap().unwrap();
    assert_eq!(raft.last_index, RAFT_INIT_LOG_INDEX);
}

#[test]
fn bootstrap_rejects_databases_of_another_or_unknown_store() {
    let engines = memory();
    bootstrap_store(&engines, 7, 1).unwrap();
    for (cluster, store) in [(8, 1), (7, 2)] {
        assert!(matches!(bootstrap_store(&engines, cluster, store), Err(Error::Corrupt(_))));
    }
    let other = memory();
    bootstrap_store(&other, 7, 2).unwrap();
    let mixed = Engines { raft: engines.raft.clone(), kv: other.kv };
    assert!(check_store_ident(&mixed).unwrap_err().to_string().contains("store 2"));

    let lost = Engines { raft: memory().raft, kv: engines.kv };
    let error = bootstrap_store(&lost, 7, 1).unwrap_err().to_string();
    assert!(error.contains("raftdb is empty"), "it would vote again: {error}");

    let foreign = memory();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "a", "1");
    foreign.kv.write(batch).unwrap();
    assert!(matches!(bootstrap_store(&foreign, 7, 1), Err(Error::Corrupt(_))));
}

#[test]
fn repeated_bootstrap_leaves_an_active_region_unchanged() {
    let mut cluster = Cluster::new(1, config(ReadMode::Log));
    cluster.settle();
    cluster.must_put(1, "a", "1");
    cluster.stop(1);
    let engines = cluster.nodes[&1].engines.clone();
    let before = load_raft_state(&*engines.raft, REGION).unwrap();
    bootstrap_region(&engines, &first_region(1)).unwrap();
    assert_eq!(load_raft_state(&*engines.raft, REGION).unwrap(), before);
    cluster.start(1);
    cluster.settle();
    assert_eq!(cluster.must_get(1, "a").unwrap(), "1");
}

/// A release before 0.10 wrote this record with the first region, and deleted it afterwards unless it crashed.
#[test]
fn store_with_the_bootstrap_marker_of_an_old_release_starts() {
    let mut cluster = Cluster::new(1, config(ReadMode::Log));
    cluster.stop(1);
    let mut batch = WriteBatch::new();
    batch.put_msg(Cf::Raft, &[1, 2][..], &first_region(1));
    cluster.nodes[&1].engines.kv.write(batch).unwrap();
    cluster.start(1);
    cluster.settle();
    cluster.must_put(1, "a", "1");
    assert_eq!(cluster.must_get(1, "a").unwrap(), "1");
}

/// Checks that a store can install a snapshot of a region whose bootstrap it left incomplete. The store loses
/// power between the bootstrap's writes to the two databases, and the region starts on other stores.
#[test]
fn half_bootstrapped_region_is_restored_by_a_snapshot() {
    let engines = memory();
    bootstrap_store(&engines, 1, 4).unwrap();
    let kv = Arc::new(MemEngine::new());
    bootstrap_region(&Engines { raft: engines.raft.clone(), kv }, &first_region(1)).unwrap();
    let (mut cluster, _) = Cluster::with_data(3, config(ReadMode::Index));
    cluster.add_store_on(4, engines);
    cluster.must_change(REGION, ConfChangeType::AddNode, Peer::voter(40, 4));
    cluster.until("the data is there", |cluster| cluster.on_disk(4, "a").is_some());
}

/// A test engine that simulates a power loss. `calls_left` counts down the calls that may still succeed, and
/// is shared with the store's other engine. When it runs out, all writes and fsyncs fail, and unsynced data
/// is lost.
struct PowerLossEngine {
    synced: MemEngine,
    unsynced: std::sync::Mutex<Vec<WriteBatch>>,
    calls_left: Arc<AtomicUsize>,
}

impl PowerLossEngine {
    fn consume_call(&self) -> engine::Result<()> {
        let left = self.calls_left.load(Ordering::SeqCst);
        self.calls_left.store(left.saturating_sub(1), Ordering::SeqCst);
        if left == 0 { Err(engine::Error::Poisoned) } else { Ok(()) }
    }
}

impl Read for PowerLossEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.synced.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.synced.range(cf, lower, upper)
    }
}

impl Engine for PowerLossEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        self.consume_call()?;
        self.unsynced.lock().unwrap().push(batch);
        Ok(())
    }

    fn sync(&self) -> engine::Result<()> {
        self.consume_call()?;
        let batches = std::mem::take(&mut *self.unsynced.lock().unwrap());
        batches.into_iter().try_for_each(|batch| self.synced.write(batch))
    }

    fn snapshot(&self) -> Snapshot {
        self.synced.snapshot()
    }
}

#[test]
fn bootstrap_interrupted_at_any_call_can_be_retried() {
    for cut in 0.. {
        let calls_left = Arc::new(AtomicUsize::new(cut));
        let engine = || {
            let (synced, unsynced) = (MemEngine::new(), std::sync::Mutex::default());
            Arc::new(PowerLossEngine { synced, unsynced, calls_left: calls_left.clone() })
        };
        let (raft, kv) = (engine(), engine());
        let engines = Engines { raft: raft.clone(), kv: kv.clone() };
        let done = bootstrap(&engines).and_then(|()| RestoreGuard::open(&engines)?.checkpoint()).is_ok();
        // Power returns, and unsynced data is lost.
        raft.unsynced.lock().unwrap().clear();
        kv.unsynced.lock().unwrap().clear();
        calls_left.store(usize::MAX, Ordering::SeqCst);
        check_store_ident(&engines).unwrap();
        bootstrap(&engines).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
        RestoreGuard::open(&engines).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
        assert!(load_region_state(&*engines.kv, REGION).unwrap().is_some(), "cut at {cut}");
        assert!(load_raft_state(&*engines.raft, REGION).unwrap().is_some(), "cut at {cut}");
        if done {
            assert!(cut >= 8, "there are fewer seam calls than there should be");
            return;
        }
    }
}

/// An observer that signals when the peer has become the leader.
struct ElectionObserver(std::sync::Mutex<Sender<()>>);

impl Observer for ElectionObserver {
    fn on_event(&self, event: StoreEvent) {
        if let StoreEvent::RoleChanged { role: raft::Role::Leader, .. } = event {
            self.0.lock().unwrap().send(()).unwrap();
        }
    }

    fn on_peer(&self, _: PeerStatus) {}
}

/// Returns a builder for store 1, which has neither a network nor a scheduler.
fn builder(engines: Engines, files: MemFiles, observer: Arc<dyn Observer>) -> StoreBuilder {
    StoreBuilder {
        config: config(ReadMode::Index),
        store: Store { id: 1, ..Store::default() },
        engines,
        snap_files: Arc::new(files),
        transport: Arc::new(NoopTransport),
        placement: Arc::new(NoPlacement),
        clock: Arc::new(ManualClock::default()),
        observer,
    }
}

/// Starts one store on its own threads, and waits until it leads its region.
fn start_threads(engines: Engines, files: &MemFiles) -> ThreadStore {
    let (sender, receiver) = channel();
    let observer = Arc::new(ElectionObserver(std::sync::Mutex::new(sender)));
    let store = builder(engines, files.clone(), observer).start_threads().unwrap();
    receiver.recv().unwrap();
    store
}

fn context() -> Context {
    let region = first_region(1);
    let peer = region.peers.first().copied();
    Context { region_id: REGION, region_epoch: region.region_epoch, peer, term: 0 }
}

#[test]
fn threaded_store_serves_requests_and_releases_its_databases_on_drop() {
    let dir = tempfile::tempdir().unwrap();
    let files = MemFiles::default();
    for round in 0..3 {
        // Reopening the databases proves that no handle to them has leaked.
        let open = |name: &str| Arc::new(FjallEngine::open(dir.path().join(name), &Cf::ALL).unwrap());
        let engines = Engines { raft: open("raft"), kv: open("kv") };
        bootstrap(&engines).unwrap();
        let store = start_threads(engines, &files);
        let storage = RaftStorage::new(Arc::new(store.router()));
        let write = |key: &str| {
            let (sender, receiver) = channel();
            let callback: Callback<()> = Box::new(move |result| sender.send(result).unwrap());
            storage.async_write(&context(), 0, vec![put(key, "x")], callback);
            receiver.recv().unwrap()
        };
        write(&format!("k{round}")).unwrap();
        let (sender, receiver) = channel();
        storage.async_snapshot(&context(), Box::new(move |result| sender.send(result).unwrap()));
        let reader = receiver.recv().unwrap().unwrap();
        for earlier in 0..=round {
            let key = format!("k{earlier}");
            assert_eq!(reader.get_cf(Cf::Default, key.as_bytes()).unwrap().unwrap(), "x");
        }
        drop(reader);
        drop(store);

        assert!(write("late").is_err(), "a store that has stopped refuses");
    }
}

#[test]
fn store_does_not_start_on_empty_or_foreign_databases() {
    let start = |engines: &Engines| {
        let observer = Arc::new(crate::raftstore::common::Recorder::default());
        let started = builder(engines.clone(), MemFiles::default(), observer).start_manual();
        started.err().map(|error| error.to_string())
    };
    let engines = memory();
    assert!(start(&engines).unwrap().contains("not been bootstrapped"));
    bootstrap_store(&engines, 7, 2).unwrap();
    assert!(start(&engines).unwrap().contains("store 2"));
}

#[test]
fn data_outside_all_regions_is_deleted_at_startup() {
    let mut cluster = Cluster::new(1, config(ReadMode::Log));
    cluster.settle();
    cluster.must_put(1, "a", "1");
    cluster.stop(1);
    let engines = cluster.nodes[&1].engines.clone();
    // Shrink the region on disk, as a snapshot would. The store has stopped before the data outside the new
    // range was deleted.
    let mut state = load_region_state(&*engines.kv, REGION).unwrap().unwrap();
    state.region.as_mut().unwrap().end_key = Bytes::from_static(b"m");
    let mut batch = WriteBatch::new();
    batch.put_msg(Cf::Raft, kv::raftstore::meta::keys::region_state_key(REGION), &state);
    batch.put(Cf::Default, "m", "ghost");
    batch.put(Cf::Lock, "z", "ghost");
    engines.kv.write(batch).unwrap();
    cluster.start(1);
    cluster.settle();
    assert_eq!(engines.kv.get(Cf::Default, b"m").unwrap(), None);
    assert_eq!(engines.kv.get(Cf::Lock, b"z").unwrap(), None);
    assert_eq!(engines.kv.get(Cf::Default, b"a").unwrap().unwrap(), "1");
    let slot = cluster.put(1, "z", "x");
    cluster.settle();
    let Err(kv::storage::Error::Region(error)) = take(&slot) else { panic!("taken") };
    assert_eq!(error.key_not_in_region.unwrap().end_key, "m");
}
