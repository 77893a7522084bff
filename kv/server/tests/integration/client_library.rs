//! Tests the client's interface for applications, and runs the example in its documentation.

#[allow(dead_code)]
#[path = "../../../client/examples/transfer.rs"]
mod transfer;

use client::{Client, TransactError};
use kv::codec::encode_key;
use tools::regions::Regions;

use crate::support::cluster::Cluster;
use crate::support::wait::TIMEOUT;

/// Starts a cluster whose regions meet at the keys `b` and `m`, and returns it with a client.
pub async fn three_regions() -> (Cluster, Client) {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    regions.split(&[b"b", b"m"].map(|key| encode_key(key).into())).await.unwrap();
    (cluster, client)
}

async fn count_locks(client: &mut Client) -> usize {
    client.wait_for_cleanup().await;
    client.scan("lock", b"", b"", 100).await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_example_runs() {
    let (cluster, client) = three_regions().await;
    transfer::run(&cluster.scheduler_addr()).await.unwrap();
    assert_eq!(client.begin().await.unwrap().get("bob").await.unwrap().unwrap(), "80");
    cluster.stop().await;
}

#[test]
fn book_quotes_the_transfer_example() {
    let (_, program) = include_str!("../../../client/examples/transfer.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../../docs/src/clients.md").contains(program), "update docs/src/clients.md");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_lock_outlives_its_transaction() {
    let (cluster, mut client) = three_regions().await;
    let mut txn = client.begin().await.unwrap();
    ["a", "c", "z"].into_iter().for_each(|key| txn.put(key, "value"));
    txn.commit().await.unwrap();
    assert_eq!(count_locks(&mut client).await, 0, "after a commit");

    let mut txn = client.begin().await.unwrap();
    txn.set_lock_ttl(600_000);
    txn.get_for_update("a").await.unwrap();
    assert_eq!(count_locks(&mut client).await, 1);
    drop(txn);
    assert_eq!(count_locks(&mut client).await, 0, "after a drop");

    let aborted = client.transact::<()>(async |txn| {
        txn.get_for_update("a").await?;
        txn.delete("a");
        Err("the application has changed its mind".into())
    });
    assert!(matches!(aborted.await, Err(TransactError::Aborted(_))));
    assert_eq!(count_locks(&mut client).await, 0, "after an error of the closure");
    assert_eq!(client.begin().await.unwrap().scan("", "", 10).await.unwrap().len(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_closures_are_retried_until_each_has_committed_once() {
    const KEYS: [&str; 3] = ["a", "c", "z"];
    let (cluster, client) = three_regions().await;
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let client = client.clone();
        tasks.spawn(async move {
            for _ in 0..5 {
                let append = client.transact(async |txn| {
                    let values = txn.get_all(&KEYS).await?;
                    for (key, value) in KEYS.into_iter().zip(values) {
                        txn.put(key, [&value.unwrap_or_default()[..], b"1"].concat());
                    }
                    Ok(())
                });
                append.await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    let values = client.begin().await.unwrap().get_all(&KEYS).await.unwrap();
    assert_eq!(values, vec![Some("1".repeat(20).into()); 3]);
    cluster.stop().await;
}
