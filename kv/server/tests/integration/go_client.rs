//! Replays the loop in which TiKV's Go client, client-go, retries a read that has met locks.
//!
//! The client checks the status of each lock's transaction, lists the finished ones in the next request's
//! context, and retries without a backoff. It resolves their locks in the background. Here that never
//! happens, as when the store rejects writes.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{bytes as encoded_bytes, uint64};
use proto::kvrpcpb::*;
use proto::tikvpb::BatchCommandsResponse;
use rpc::fields::Listed;
use rpc::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;

use crate::support::raw_codec::call;
use crate::support::{self, channel};

/// The timestamp of reads. Transactions that commit do so 5 after their start.
const READ_TS: u64 = 100;

/// The state of one snapshot in client-go.
struct Snapshot {
    store: Channel,
    is_batched: bool,
    resolved_locks: Vec<u64>,
    committed_locks: Vec<u64>,
}

fn encode_nested(tag: u32, inner: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    encoded_bytes::encode(tag, &inner, &mut encoded);
    encoded
}

impl Snapshot {
    fn new(store: &Channel, is_batched: bool) -> Snapshot {
        Snapshot { store: store.clone(), is_batched, resolved_locks: Vec::new(), committed_locks: Vec::new() }
    }

    /// Sends `request` with this snapshot's lock hints.
    async fn send<C: kv::client::Call + Listed>(&self, request: &C) -> C::Answer {
        let mut context = Vec::new();
        uint64::encode_packed(13, &self.resolved_locks, &mut context);
        uint64::encode_packed(22, &self.committed_locks, &mut context);
        let request = [encode_nested(1, context), request.encode_to_vec()].concat();
        if !self.is_batched {
            return C::Answer::decode(call(self.store.clone(), C::PATH, request).await.unwrap()).unwrap();
        }
        let mut batch = encode_nested(1, encode_nested(C::FIELDS.command, request));
        uint64::encode(2, &1, &mut batch);
        let response = call(self.store.clone(), "/tikvpb.Tikv/BatchCommands", batch).await.unwrap();
        let response = BatchCommandsResponse::decode(response).unwrap().responses.remove(0).cmd.unwrap();
        let mut encoded = Vec::new();
        response.encode(&mut encoded);
        // Skip the number and the length of the field that holds the response.
        let mut encoded = &encoded[..];
        prost::encoding::decode_key(&mut encoded).unwrap();
        C::Answer::decode_length_delimited(encoded).unwrap()
    }

    /// Checks the status of the transaction that holds `lock`, which must have finished, and lists it.
    async fn on_lock(&mut self, lock: LockInfo, read_ts: u64) {
        let (primary_key, lock_ts) = (lock.primary_lock.clone(), lock.lock_version);
        let is_listed = self.resolved_locks.contains(&lock_ts) || self.committed_locks.contains(&lock_ts);
        assert!(!is_listed, "the client would spin, because the store reports a lock again: {lock:?}");
        let status = self.send(&CheckTxnStatusRequest { primary_key, lock_ts, ..Default::default() }).await;
        assert_eq!((status.error, status.lock_ttl), (None, 0));
        let is_visible = (1..=read_ts).contains(&status.commit_version);
        if is_visible { &mut self.committed_locks } else { &mut self.resolved_locks }.push(lock_ts);
    }

    async fn get(&mut self, key: &Bytes, version: u64) -> Option<Bytes> {
        let mut first_lock = None;
        loop {
            let response = self.send(&GetRequest { key: key.clone(), version, context: None }).await;
            let Some(error) = response.error else { return (!response.not_found).then_some(response.value) };
            let lock = error.locked.unwrap();
            let first_ts = *first_lock.get_or_insert(lock.lock_version);
            if version == u64::MAX && first_ts != lock.lock_version {
                assert!(
                    !self.resolved_locks.contains(&lock.lock_version),
                    "the client would spin on {lock:?}"
                );
                self.resolved_locks.push(lock.lock_version);
                continue;
            }
            self.on_lock(lock.clone(), version).await;
            if version == u64::MAX {
                // Before the retry, the lock is resolved, and a second transaction locks the key.
                resolve(&self.store, &lock).await;
                prewrite(&self.store, 90, key, Some("second")).await;
            }
        }
    }

    /// Repeats a batch get or a scan until none of its pairs is a lock.
    async fn read_pairs<C: kv::client::Call + Listed>(
        &mut self,
        request: C,
        pairs_of: fn(C::Answer) -> Vec<KvPair>,
    ) -> Vec<(Bytes, Bytes)> {
        loop {
            let pairs = pairs_of(self.send(&request).await);
            match pairs.iter().find_map(|pair| pair.error.clone()) {
                Some(error) => self.on_lock(error.locked.unwrap(), READ_TS).await,
                None => return pairs.into_iter().map(|pair| (pair.key, pair.value)).collect(),
            }
        }
    }
}

fn primary_of(start_ts: u64) -> Bytes {
    format!("~{start_ts}").into()
}

/// Prewrites a put or a deletion of `key`, and a primary key of the transaction's own.
async fn prewrite(store: &Channel, start_version: u64, key: &Bytes, value: Option<&str>) {
    let (op, primary_lock) = (if value.is_some() { Op::Put } else { Op::Del }, primary_of(start_version));
    let mutations = vec![
        Mutation { op: op.into(), key: key.clone(), value: value.unwrap_or_default().to_owned().into() },
        Mutation { op: Op::Lock.into(), key: primary_lock.clone(), value: Bytes::new() },
    ];
    let request =
        PrewriteRequest { mutations, primary_lock, start_version, lock_ttl: 3_000, ..Default::default() };
    assert_eq!(TikvClient::new(store.clone()).kv_prewrite(request).await.unwrap().get_ref().errors, []);
}

async fn commit_primary(store: &Channel, start_version: u64) {
    let (keys, commit_version) = (vec![primary_of(start_version)], start_version + 5);
    let request = CommitRequest { start_version, keys, commit_version, context: None };
    assert_eq!(TikvClient::new(store.clone()).kv_commit(request).await.unwrap().get_ref().error, None);
}

async fn resolve(store: &Channel, lock: &LockInfo) {
    let (start_version, commit_version) = (lock.lock_version, lock.lock_version + 5);
    let request = ResolveLockRequest { start_version, commit_version, ..Default::default() };
    assert_eq!(TikvClient::new(store.clone()).kv_resolve_lock(request).await.unwrap().get_ref().error, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_at_the_maximum_timestamp_bypasses_the_lock_of_a_second_transaction() {
    for is_batched in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let running = server::server::start(support::standalone(dir.path())).await.unwrap();
        let (store, key) = (channel(running.addr).await, Bytes::from("k"));
        prewrite(&store, 10, &key, Some("first")).await;
        commit_primary(&store, 10).await;
        assert_eq!(Snapshot::new(&store, is_batched).get(&key, u64::MAX).await.unwrap(), "first");
        running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_bypass_the_locks_of_finished_transactions() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(support::standalone(dir.path())).await.unwrap();
    let (store, long_value) = (channel(running.addr).await, "long".repeat(100));
    // Columns: key, its old value, start timestamp, new value, whether that is committed, and the visible
    // value.
    let cases = [
        ("a", Some("old"), 20, None, true, None),
        ("b", Some("old"), 21, Some("new"), true, Some("new")),
        ("c", None, 22, Some("new"), false, None),
        ("d", None, 23, Some(&long_value[..]), true, Some(&long_value[..])),
        ("e", Some("old"), 24, None, false, Some("old")),
        ("f", Some("old"), READ_TS - 1, Some("too late"), true, Some("old")),
        ("g", None, READ_TS - 2, Some("too late"), true, None),
    ];
    let (mut keys, mut expected) = (Vec::new(), Vec::new());
    for (old_ts, (key, old, start_version, new, is_committed, visible)) in (1..).zip(cases) {
        let key = Bytes::from(key);
        prewrite(&store, old_ts, &key, old).await;
        resolve(&store, &LockInfo { lock_version: old_ts, ..Default::default() }).await;
        prewrite(&store, start_version, &key, new).await;
        if is_committed {
            commit_primary(&store, start_version).await;
        } else {
            let request =
                BatchRollbackRequest { start_version, keys: vec![primary_of(start_version)], context: None };
            TikvClient::new(store.clone()).kv_batch_rollback(request).await.unwrap();
        }
        expected.extend(visible.map(|value| (key.clone(), Bytes::from(value.to_owned()))));
        keys.push(key);
    }
    for is_batched in [false, true] {
        let snapshot = || Snapshot::new(&store, is_batched);
        for (key, case) in keys.iter().zip(cases) {
            assert_eq!(snapshot().get(key, READ_TS).await.as_deref(), case.5.map(str::as_bytes), "{key:?}");
        }
        let batch_get = BatchGetRequest { keys: keys.clone(), version: READ_TS, context: None };
        assert_eq!(snapshot().read_pairs(batch_get, |response| response.pairs).await, expected);
        for (reverse, limit) in
            [false, true].into_iter().flat_map(|reverse| (1..=5).map(move |n| (reverse, n)))
        {
            let (start_key, end_key) =
                if reverse { ("z".into(), "a".into()) } else { ("a".into(), "z".into()) };
            let scan =
                ScanRequest { start_key, end_key, limit, reverse, version: READ_TS, ..Default::default() };
            let mut expected = expected.clone();
            if reverse {
                expected.reverse();
            }
            expected.truncate(limit as usize);
            assert_eq!(snapshot().read_pairs(scan, |response| response.pairs).await, expected);
        }
    }
    running.stop().await.unwrap();
}
