//! End-to-end tests: the student's code runs on real threads and disks, assembled as in a server, and serves
//! client requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::config::RaftStoreConfig;
use kv::storage::Result as StorageResult;
use proto::kvrpcpb::{
    RawDeleteRequest, RawDeleteResponse, RawGetRequest, RawGetResponse, RawPutRequest, RawPutResponse,
    RawScanRequest, RawScanResponse,
};

use super::fixture::real::Cluster;
use super::{Check, Promise, ensure};
use crate::config::course_config;
use crate::witness::{Tested, call};

/// > The other two must keep serving, and reads must return the data that was written.
const READS_MATCH_WRITES: Promise = Promise::new(
    "2b-store.md#the-real-thing",
    "stores on real threads and disks return the data that was written, whichever store was down in between",
    "the other tests would pass, but a real server would lose data",
);

/// > One store falls behind, and the other two delete the log entries that it lacks.
///
/// > it can continue only if the store catches up from a snapshot.
const LOGS_ARE_COMPACTED: Promise = Promise::new(
    "2c-store.md#the-real-thing",
    "running stores compact their logs, and a store that missed compacted entries catches up from a snapshot",
    "the other tests would pass, but a real server would fill its disk",
);

/// A client that remembers its acknowledged writes.
struct Client {
    cluster: Tested<Cluster>,
    written: BTreeMap<String, String>,
}

/// Builds the callback that receives a store's response to a request. Both arguments are functions.
/// `$extract` extracts a value from a successful response. `$callback` is then called with `Some(value)`, or
/// with `None` if the request failed or got a region error.
macro_rules! served {
    ($callback:expr, $extract:expr) => {
        Box::new(move |result: StorageResult<_>| {
            $callback(result.ok().filter(|response| response.region_error.is_none()).map($extract));
        })
    };
}

impl Client {
    fn start(config: RaftStoreConfig) -> Check<Client> {
        Ok(Client { cluster: call(|| Cluster::start(config).map(Tested::new))?, written: BTreeMap::new() })
    }

    fn put(&mut self, key: &str, value: &str) -> Check {
        let (key_of, value_of) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
        self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("put {key}={value}"), |service, context, callback| {
                let request = RawPutRequest {
                    context: Some(context),
                    key: key_of.clone(),
                    value: value_of.clone(),
                    ..RawPutRequest::default()
                };
                service.raw_put(request, served!(callback, |_: RawPutResponse| ()));
            })
        })?;
        self.written.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    fn delete(&mut self, key: &str) -> Check {
        let key_of = Bytes::from(key.to_owned());
        self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("delete {key}"), |service, context, callback| {
                let (context, key) = (Some(context), key_of.clone());
                let request = RawDeleteRequest { context, key, ..RawDeleteRequest::default() };
                service.raw_delete(request, served!(callback, |_: RawDeleteResponse| ()));
            })
        })?;
        self.written.remove(key);
        Ok(())
    }

    /// Reads `key`, and checks that it has the value written last.
    fn check_get(&mut self, key: &str) -> Check {
        let key_of = Bytes::from(key.to_owned());
        let found = self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("get {key}"), |service, context, callback| {
                let (context, key) = (Some(context), key_of.clone());
                let request = RawGetRequest { context, key, ..RawGetRequest::default() };
                service.raw_get(
                    request,
                    served!(callback, |get: RawGetResponse| (!get.not_found).then_some(get.value)),
                );
            })
        })?;
        let found = found.map(|value| String::from_utf8_lossy(&value).into_owned());
        let expected = self.written.get(key);
        ensure!(
            READS_MATCH_WRITES,
            found.as_ref() == expected,
            "{key} should be {expected:?}, but a get returns {found:?}"
        );
        Ok(())
    }

    /// Scans all keys, and checks them against the acknowledged writes.
    fn check_scan(&mut self) -> Check {
        let found = self.cluster.call_mut(|cluster| {
            cluster.serves("scan everything", |service, context, callback| {
                let request =
                    RawScanRequest { context: Some(context), limit: 1_000, ..RawScanRequest::default() };
                service.raw_scan(request, served!(callback, |scan: RawScanResponse| scan.kvs));
            })
        })?;
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let found: BTreeMap<String, String> =
            found.iter().map(|pair| (text(&pair.key), text(&pair.value))).collect();
        ensure!(
            READS_MATCH_WRITES,
            found == self.written,
            "the data should be {:?}, but a scan returns {found:?}",
            self.written
        );
        Ok(())
    }

    /// Sends four puts, two gets, a delete and a scan, and checks what the reads return. The number `round`
    /// varies the written values and the deleted key.
    fn run_workload(&mut self, round: u32) -> Check {
        for n in 0..4 {
            self.put(&format!("k{n}"), &format!("{round}.{n}"))?;
        }
        self.check_get("k1")?;
        self.delete(&format!("k{}", round % 4))?;
        self.check_get(&format!("k{}", round % 4))?;
        self.check_scan()
    }
}

/// The test stops and restarts each store in turn, and finally all of them at once.
pub fn stores_serve_as_they_are_run() -> Check {
    let mut client = Client::start(course_config())?;
    client.run_workload(0)?;
    let first = client.cluster.call(|cluster| cluster.believed());
    for round in 1..=3 {
        // Two of three stores are needed, so the previously stopped store must have fully recovered.
        let stopped = (first + u64::from(round)) % 3 + 1;
        client.cluster.call_mut(|cluster| cluster.stops(stopped));
        client.run_workload(round)?;
        client.cluster.call_mut(|cluster| cluster.starts(stopped))?;
    }
    (1..=3).for_each(|id| client.cluster.call_mut(|cluster| cluster.stops(id)));
    (1..=3).try_for_each(|id| client.cluster.call_mut(|cluster| cluster.starts(id)))?;
    client.check_scan()?;
    client.run_workload(4)
}

/// The test stops one of three stores, and writes until the others have compacted the entries that it lacks.
/// It then restarts that store and stops another one. From then on, writes can commit only if the restarted
/// store has caught up.
pub fn store_comes_back_by_a_snapshot() -> Check {
    // All other options keep the course's defaults.
    let config = RaftStoreConfig {
        raft_log_gc_ticks: 2,
        raft_log_gc_threshold: 5,
        raft_log_gc_count_limit: 10,
        ..course_config()
    };
    let mut client = Client::start(config)?;
    client.run_workload(0)?;
    let leader = client.cluster.call(|cluster| cluster.believed());
    let (stopped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    client.cluster.call_mut(|cluster| cluster.stops(stopped));
    for n in 0..30 {
        client.put(&format!("while-away-{n}"), "1")?;
    }
    // Give the running stores time to compact their logs.
    client.cluster.call_mut(|cluster| cluster.rests(20))?;
    client.cluster.call_mut(|cluster| cluster.starts(stopped))?;
    client.run_workload(1)?;
    client.cluster.call_mut(|cluster| cluster.stops(other));
    client.run_workload(2)?;
    ensure!(
        LOGS_ARE_COMPACTED,
        client.cluster.call(|cluster| cluster.has_installed(stopped)),
        "store {stopped} missed 30 writes while logs keep about 10 entries, but it installed no snapshot"
    );
    client.check_scan()
}
