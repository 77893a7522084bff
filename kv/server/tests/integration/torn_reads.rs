//! Tests that a read from a standalone store never sees only part of a write batch, even while the engine
//! flushes and compacts.
//!
//! This test covers the whole path from gRPC to the engine. It can miss a bug in flushing, because the
//! server's large memtables are rarely flushed. The engine's own tests are more likely to find such a bug.

use std::net::SocketAddr;

use bytes::Bytes;
use proto::kvrpcpb::{KvPair, RawBatchGetRequest, RawBatchPutRequest, RawBatchPutResponse};
use rpc::tikvpb::tikv_client::TikvClient;
use tokio::task::JoinHandle;

use crate::support;
use crate::support::channel;

const WRITERS: usize = 3;
const ROUNDS: u8 = 24;
/// Keys per batch. Many keys make it likely that a flush finishes while a batch is applied.
const KEYS: usize = 10_000;
/// The size of each value, in bytes. With this size, four batches fill a memtable.
const VALUE_BYTES: usize = 300;

fn key(writer: usize, index: usize) -> Bytes {
    format!("{writer}/{index:04}").into()
}

/// Overwrites all keys of the client `writer` `ROUNDS` times, each time in one batch. In the nth batch, every
/// byte of every value is n, so that a reader can detect a mix of two batches.
async fn write_rounds(addr: SocketAddr, writer: usize) {
    let mut client = TikvClient::new(channel(addr).await);
    let keys: Vec<Bytes> = (0..KEYS).map(|index| key(writer, index)).collect();
    for round in 1..=ROUNDS {
        let value = Bytes::from(vec![round; VALUE_BYTES]);
        let pair = |key: &Bytes| KvPair { key: key.clone(), value: value.clone(), ..KvPair::default() };
        let request = RawBatchPutRequest { pairs: keys.iter().map(pair).collect(), ..Default::default() };
        assert_eq!(client.raw_batch_put(request).await.unwrap().into_inner(), RawBatchPutResponse::default());
    }
}

// With this many threads, the reader does not queue behind the encoding and decoding of batches.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn a_batch_get_sees_all_of_a_batch_put_or_none_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(support::standalone(dir.path())).await.unwrap();
    let writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(write_rounds(running.addr, writer))).collect();
    let mut client = TikvClient::new(channel(running.addr).await);
    let keys: Vec<Bytes> = (0..WRITERS).flat_map(|writer| [key(writer, 0), key(writer, KEYS - 1)]).collect();
    let rounds = loop {
        let is_last_read = writers.iter().all(JoinHandle::is_finished);
        let request = RawBatchGetRequest { keys: keys.clone(), ..Default::default() };
        let pairs = client.raw_batch_get(request).await.unwrap().into_inner().pairs;
        let round_of = |key| pairs.iter().find(|pair| pair.key == key).map(|pair| pair.value[0]);
        let rounds: Vec<Option<u8>> = keys.iter().cloned().map(round_of).collect();
        for first_and_last in rounds.chunks(2) {
            assert_eq!(
                first_and_last[0], first_and_last[1],
                "the first and the last key of a batch are from different rounds"
            );
        }
        if is_last_read {
            break rounds;
        }
    };
    for writer in writers {
        writer.await.unwrap();
    }
    assert_eq!(rounds, [Some(ROUNDS); 2 * WRITERS]);
    drop(client);
    running.stop().await.unwrap();
}
