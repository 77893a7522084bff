//! Three stores with the default configuration and the production engine, which one thread runs.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use anyhow::{Context as _, Result, ensure};
use kv::client::Call;
use kv::clock::ManualClock;
use kv::config::RaftStoreConfig;
use kv::engine::{Cf, Engines, FjallEngine};
use kv::raftstore::bootstrap::{bootstrap_store, bootstrap_region};
use kv::raftstore::context::{Mailboxes, NoPlacement, Observer, PeerStatus, StoreEvent, Transport};
use kv::raftstore::msg::{CasualMsg, PeerMsg};
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::system::{ManualStore, StoreBuilder};
use kv::service::{KvService, TimestampOracle};
use kv::snap::MemFiles;
use kv::storage::raft::RaftStorage;
use proto::kvrpcpb::{Context, PrewriteRequest};
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::raft_serverpb::RaftMessage;

/// The messages in flight.
#[derive(Default)]
struct Network(Mutex<VecDeque<RaftMessage>>);

impl Network {
    fn receive(&self) -> Option<RaftMessage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }
}

impl Transport for Network {
    fn send(&self, message: RaftMessage) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_back(message);
    }
}

struct NoObserver;

impl Observer for NoObserver {
    fn on_event(&self, _: StoreEvent) {}

    fn on_peer(&self, _: PeerStatus) {}
}

/// The first key of the second region.
pub const SPLIT_KEY: &str = "remote";

/// A counter in place of the scheduler's timestamps.
#[derive(Default)]
pub struct Oracle(AtomicU64);

impl Oracle {
    /// Returns a new timestamp.
    pub fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl TimestampOracle for Oracle {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        done(Some(self.next()));
    }
}

/// A cluster of two regions, whose leaders are on one store. Its time stands still.
pub struct Cluster {
    stores: Vec<ManualStore>,
    network: Arc<Network>,
    service: KvService,
    contexts: [Context; 2],
    pub oracle: Arc<Oracle>,
}

impl Cluster {
    /// Starts the stores with their data below `dir`.
    pub fn start(dir: &Path) -> Result<Cluster> {
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 1 });
        let regions = [(10, "", SPLIT_KEY), (20, SPLIT_KEY, "")].map(|(id, start, end)| {
            let peers = (1..=3).map(|store| Peer::voter(id + store, store)).collect();
            Region { id, start_key: start.into(), end_key: end.into(), region_epoch, peers }
        });
        let (network, mut stores) = (Arc::new(Network::default()), Vec::new());
        for id in 1..=3 {
            let open =
                |name: &str, cfs| FjallEngine::open(dir.join(format!("{name}{id}")), cfs).map(Arc::new);
            let engines = Engines { raft: open("raft", &[Cf::Raft])?, kv: open("kv", &Cf::ALL)? };
            bootstrap_store(&engines, 1, id)?;
            regions.iter().try_for_each(|region| bootstrap_region(&engines, region))?;
            let builder = StoreBuilder {
                config: RaftStoreConfig { seed: 1, ..RaftStoreConfig::default() },
                store: Store { id, ..Store::default() },
                engines,
                snap_files: Arc::new(MemFiles::default()),
                transport: network.clone(),
                placement: Arc::new(NoPlacement),
                clock: Arc::new(ManualClock::default()),
                observer: Arc::new(NoObserver),
            };
            stores.push(builder.start_manual()?);
        }
        let service = KvService::new(Arc::new(RaftStorage::new(Arc::new(stores[0].local_reader()))));
        let oracle = Arc::new(Oracle::default());
        let service = service.with_oracle(oracle.clone());
        let contexts = regions.map(|region| Context {
            region_id: region.id,
            region_epoch,
            peer: Some(region.peers[0]),
            ..Context::default()
        });
        let mut cluster = Cluster { stores, network, service, contexts, oracle };
        // Store 1 campaigns until it leads.
        for _ in 0..15 {
            for Context { region_id, .. } in contexts {
                _ = cluster.stores[0].router().send_peer(region_id, PeerMsg::CasualMsg(CasualMsg::Campaign));
            }
            cluster.stores.iter().for_each(|store| store.router().tick());
            cluster.run_until_idle()?;
        }
        Ok(cluster)
    }

    /// Sends `requests` to the region with the index `region`, `in_flight` of them at a time, and returns the
    /// responses.
    pub fn call<C: Call>(
        &mut self,
        region: usize,
        requests: Vec<C>,
        in_flight: usize,
    ) -> Result<Vec<C::Answer>> {
        let (count, (sender, receiver)) = (requests.len(), mpsc::sync_channel(requests.len()));
        for (sent, mut request) in (1..).zip(requests) {
            let sender = sender.clone();
            request.set_context(self.contexts[region]);
            request.serve(&self.service, Box::new(move |response| drop(sender.send(response))));
            if sent % in_flight == 0 || sent == count {
                self.run_until_idle()?;
            }
        }
        let receive = |_| {
            let mut response = receiver.try_recv().context("a request has no response")??;
            let error = C::take_region_error(&mut response);
            ensure!(error.is_none(), "a request has failed: {error:?}");
            Ok(response)
        };
        (0..count).map(receive).collect()
    }

    /// Sends all `requests` to the first region at once, and checks that each commits in one phase.
    pub fn commit_in_one_phase(&mut self, requests: Vec<PrewriteRequest>) -> Result<()> {
        let (count, (sender, receiver)) = (requests.len(), mpsc::sync_channel(requests.len()));
        for request in requests {
            let sender = sender.clone();
            let request = PrewriteRequest { context: Some(self.contexts[0]), try_one_pc: true, ..request };
            self.service
                .kv_prewrite_or_commit(request, Box::new(move |response| drop(sender.send(response))));
        }
        self.run_until_idle()?;
        let committed = receiver.try_iter().flatten().filter(|response| response.one_pc_commit_ts > 0);
        ensure!(committed.count() == count, "a transaction has not committed in one phase");
        Ok(())
    }

    fn run_until_idle(&mut self) -> Result<()> {
        while self.stores.iter_mut().any(|store| store.has_jobs().contains(&true)) {
            for store in &mut self.stores {
                store.jobs().iter().for_each(|job| store.run(job));
            }
            while let Some(message) = self.network.receive() {
                let store_id = message.to_peer.unwrap_or_default().store_id;
                self.stores[store_id as usize - 1]
                    .router()
                    .send_raft_message(PeerMessage::parse(message, store_id)?);
            }
        }
        Ok(())
    }
}
