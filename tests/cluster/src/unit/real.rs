//! The real thing: what the parts build, put together as a server puts it together, and asked for data.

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

const TRUE: Promise = Promise::new(
    "2b-store.md#the-real-thing",
    "what stores answer, as they are run, is what was written to them, whoever of them was away meanwhile",
    "everything is green, and the server that the code is for loses data",
);

const SHORT: Promise = Promise::new(
    "2c-store.md#the-real-thing",
    "stores keep their logs short as they are run, and who has missed more than that comes back by a snapshot",
    "the disk fills, though every test is green",
);

/// A client, and what it has been told.
struct Client {
    cluster: Tested<Cluster>,
    written: BTreeMap<String, String>,
}

/// The answer, if it has no error in it.
macro_rules! served {
    ($answer:expr, $served:expr) => {
        Box::new(move |result: StorageResult<_>| {
            $answer(result.ok().filter(|said| said.region_error.is_none()).map($served));
        })
    };
}

impl Client {
    fn start(config: RaftStoreConfig) -> Check<Client> {
        Ok(Client { cluster: call(|| Cluster::start(config).map(Tested::new))?, written: BTreeMap::new() })
    }

    fn puts(&mut self, key: &str, value: &str) -> Check {
        let (key_of, value_of) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
        self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("put {key}={value}"), |service, context, answer| {
                let request = RawPutRequest {
                    context: Some(context),
                    key: key_of.clone(),
                    value: value_of.clone(),
                    ..RawPutRequest::default()
                };
                service.raw_put(request, served!(answer, |_: RawPutResponse| ()));
            })
        })?;
        self.written.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    fn deletes(&mut self, key: &str) -> Check {
        let key_of = Bytes::from(key.to_owned());
        self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("delete {key}"), |service, context, answer| {
                let (context, key) = (Some(context), key_of.clone());
                let request = RawDeleteRequest { context, key, ..RawDeleteRequest::default() };
                service.raw_delete(request, served!(answer, |_: RawDeleteResponse| ()));
            })
        })?;
        self.written.remove(key);
        Ok(())
    }

    /// One key, which must be what was written last.
    fn gets(&mut self, key: &str) -> Check {
        let key_of = Bytes::from(key.to_owned());
        let found = self.cluster.call_mut(|cluster| {
            cluster.serves(&format!("get {key}"), |service, context, answer| {
                let (context, key) = (Some(context), key_of.clone());
                let request = RawGetRequest { context, key, ..RawGetRequest::default() };
                service.raw_get(
                    request,
                    served!(answer, |got: RawGetResponse| (!got.not_found).then_some(got.value)),
                );
            })
        })?;
        let found = found.map(|value| String::from_utf8_lossy(&value).into_owned());
        let expected = self.written.get(key);
        ensure!(TRUE, found.as_ref() == expected, "{key} is {expected:?}; a get finds {found:?}");
        Ok(())
    }

    /// All keys.
    fn scans(&mut self) -> Check {
        let found = self.cluster.call_mut(|cluster| {
            cluster.serves("scan everything", |service, context, answer| {
                let request =
                    RawScanRequest { context: Some(context), limit: 1_000, ..RawScanRequest::default() };
                service.raw_scan(request, served!(answer, |got: RawScanResponse| got.kvs));
            })
        })?;
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let found: BTreeMap<String, String> =
            found.iter().map(|pair| (text(&pair.key), text(&pair.value))).collect();
        ensure!(TRUE, found == self.written, "there is {:?}; a scan finds {found:?}", self.written);
        Ok(())
    }

    /// Some of everything.
    fn works(&mut self, round: u32) -> Check {
        for n in 0..4 {
            self.puts(&format!("k{n}"), &format!("{round}.{n}"))?;
        }
        self.gets("k1")?;
        self.deletes(&format!("k{}", round % 4))?;
        self.gets(&format!("k{}", round % 4))?;
        self.scans()
    }
}

/// Each store is away once, the leader first; in the end all of them are, at once.
pub fn stores_serve_as_they_are_run() -> Check {
    let mut client = Client::start(course_config())?;
    client.works(0)?;
    let first = client.cluster.call(|cluster| cluster.believed());
    for round in 1..=3 {
        // Two of three serve: so whoever was away before must have come back for good.
        let away = (first + u64::from(round)) % 3 + 1;
        client.cluster.call_mut(|cluster| cluster.stops(away));
        client.works(round)?;
        client.cluster.call_mut(|cluster| cluster.starts(away))?;
    }
    (1..=3).for_each(|id| client.cluster.call_mut(|cluster| cluster.stops(id)));
    (1..=3).try_for_each(|id| client.cluster.call_mut(|cluster| cluster.starts(id)))?;
    client.scans()?;
    client.works(4)
}

/// A store is away until the log does not reach back to it; then it is needed for a majority.
pub fn store_comes_back_by_a_snapshot() -> Check {
    // All else is as an operator finds it.
    let config = RaftStoreConfig {
        raft_log_gc_ticks: 2,
        raft_log_gc_threshold: 5,
        raft_log_gc_count_limit: 10,
        ..course_config()
    };
    let mut client = Client::start(config)?;
    client.works(0)?;
    let leader = client.cluster.call(|cluster| cluster.believed());
    let (away, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    client.cluster.call_mut(|cluster| cluster.stops(away));
    for n in 0..30 {
        client.puts(&format!("while-away-{n}"), "1")?;
    }
    // Time for those who are there to shorten their logs.
    client.cluster.call_mut(|cluster| cluster.rests(20))?;
    client.cluster.call_mut(|cluster| cluster.starts(away))?;
    client.works(1)?;
    client.cluster.call_mut(|cluster| cluster.stops(other));
    client.works(2)?;
    ensure!(
        SHORT,
        client.cluster.call(|cluster| cluster.has_installed(away)),
        "store {away} missed 30 writes, logs keep about 10, and it came back without a snapshot"
    );
    client.scans()
}
