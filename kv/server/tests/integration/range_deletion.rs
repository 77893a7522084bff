//! Tests that deleting a transactional key range harms no key in another region.

use bytes::Bytes;
use client::Client;
use kv::client::{Call, Link};
use kv::codec::encode_key;
use proto::kvrpcpb::*;
use tools::regions::Regions;

use crate::support::cluster::Cluster;
use crate::support::one_store::{commit, read};
use crate::support::wait::{TIMEOUT, poll};

async fn send<C: Call>(client: &mut Client, key: &str, request: C) -> C::Answer {
    poll("a response", async || client.send(&encode_key(key.as_bytes()), request.clone()).await.ok()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_transaction_keeps_its_other_keys_when_its_primary_key_is_deleted() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    commit(&mut client, "z", b"old").await.unwrap();
    Regions::new(client.pd().clone(), TIMEOUT).split(&[encode_key(b"m").into()]).await.unwrap();
    // The client crashes after it has committed the primary key.
    let (start_version, primary) = (client.pd().timestamp().await.unwrap(), Bytes::from("a"));
    for key in ["a", "z"] {
        let mutations = vec![Mutation { key: key.into(), value: "new".into(), ..Mutation::default() }];
        let prewrite =
            PrewriteRequest { mutations, primary_lock: primary.clone(), start_version, ..Default::default() };
        assert_eq!(send(&mut client, key, prewrite).await.errors, []);
    }
    let commit_version = client.pd().timestamp().await.unwrap();
    let commit = CommitRequest { start_version, keys: vec![primary], commit_version, ..Default::default() };
    assert_eq!(send(&mut client, "a", commit.clone()).await.error, None);

    let deletion = DeleteRangeRequest { start_key: "a".into(), end_key: "b".into(), ..Default::default() };
    assert_eq!(send(&mut client, "a", deletion).await.error, "");
    assert_eq!(read(&mut client, "a").await, None);
    assert_eq!(send(&mut client, "a", commit).await.error, None, "a repeated commit gets the same response");
    assert_eq!(read(&mut client, "z").await.unwrap(), b"new");
    cluster.stop().await;
}
