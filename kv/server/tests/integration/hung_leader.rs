//! Tests that the client gets past a leader that accepts requests and never responds, or that has stepped
//! down, although the scheduler keeps naming that leader.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::pd::Pd;
use client::{Client, Options};
use kv::engine::MemEngine;
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, StandaloneStorage, Storage};
use proto::errorpb::{self, NotLeader};
use proto::kvrpcpb::Context;
use proto::metapb::Store;
use proto::pdpb::RegionHeartbeatRequest;
use scheduler_server::server as scheduler;
use server::metrics::Metrics;
use server::service::{CommandStreams, Service};

use crate::support;

const HOUR: Duration = Duration::from_secs(3_600);
/// The number of requests that the next leader gets before it has won the election.
const REQUESTS_UNTIL_ELECTED: usize = 2;

/// The storage of a fake store.
enum Replica {
    /// Keeps the callbacks of all requests, and never calls them.
    Hung(Mutex<Vec<Box<dyn Send>>>),
    /// Rejects requests as a follower does. After the given number of them, it serves them as the leader.
    Follower(AtomicUsize, StandaloneStorage),
}

impl Replica {
    fn follower(requests_until_elected: usize) -> Replica {
        Replica::Follower(requests_until_elected.into(), StandaloneStorage::new(Arc::new(MemEngine::new())))
    }

    fn serve<T: 'static>(
        &self,
        callback: Callback<T>,
        as_leader: impl FnOnce(&StandaloneStorage, Callback<T>),
    ) {
        match self {
            Replica::Hung(callbacks) => callbacks.lock().unwrap().push(Box::new(callback)),
            Replica::Follower(requests_left, storage) => {
                if requests_left
                    .try_update(Ordering::SeqCst, Ordering::SeqCst, |requests_left| {
                        requests_left.checked_sub(1)
                    })
                    .is_err()
                {
                    return as_leader(storage, callback);
                }
                callback(Err(errorpb::Error {
                    not_leader: Some(NotLeader::default()),
                    ..Default::default()
                }
                .into()));
            }
        }
    }
}

impl Storage for Replica {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        self.serve(callback, |storage, callback| storage.async_snapshot(context, callback));
    }

    fn async_write(&self, context: &Context, term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        self.serve(callback, |storage, callback| storage.async_write(context, term, modifies, callback));
    }

    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_finds_the_next_leader_with_any_attempt_timeout() {
    let hung_cases = [Duration::from_millis(300), Options::default().attempt_timeout, HOUR]
        .map(|attempt_timeout| (Replica::Hung(Mutex::default()), attempt_timeout));
    for (old_leader, attempt_timeout) in hung_cases.into_iter().chain([(Replica::follower(usize::MAX), HOUR)])
    {
        let dir = tempfile::tempdir().unwrap();
        let scheduler = scheduler::start(support::scheduler_options(dir.path(), 3)).await.unwrap();
        let mut pd = Pd::connect(&scheduler.addr.to_string()).await.unwrap();
        let (_running, stopping) = server::stopping::channel();
        let mut ids = Vec::new();
        for replica in [old_leader, Replica::follower(usize::MAX), Replica::follower(REQUESTS_UNTIL_ELECTED)]
        {
            let streams = CommandStreams { requests_max: 128, stopping: stopping.clone() };
            let (pools, metrics) = (support::read_pools(Arc::new(replica)), Arc::new(Metrics::default()));
            let address =
                support::serve(Service::new(pools, None, None, metrics, HOUR, streams)).await.to_string();
            let id = pd.alloc_id().await.unwrap();
            pd.put_store(Store { id, address, ..Store::default() }).await.unwrap();
            ids.push(id);
        }
        let region = pd.region_at(b"").await.unwrap().region;
        let leader = region.peers.iter().find(|peer| peer.store_id == ids[0]).copied();
        let heartbeat =
            RegionHeartbeatRequest { region: Some(region), leader, term: 6, ..Default::default() };
        pd.open_heartbeats().await.unwrap().exchange(vec![heartbeat]).await.unwrap();

        let mut client = Client::new(pd, Options { timeout: HOUR, attempt_timeout, repeat_unknown: true });
        let put = tokio::time::timeout(support::wait::TIMEOUT, client.put("", b"k", b"v")).await;
        assert!(matches!(put, Ok(Ok(()))), "{attempt_timeout:?}: {put:?}");
        assert_eq!(client.get("", b"k").await.unwrap().unwrap(), "v");
        scheduler.stop().await.unwrap();
    }
}
