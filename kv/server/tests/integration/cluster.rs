//! Tests a cluster in one process over real gRPC: requests, restarts, address changes, lagging followers, and
//! foreign or malformed messages.

use kv::engine::{Cf, Engine, FjallEngine, Read, WriteBatch};
use kv::raftstore::meta::{keys, states};
use launcher::SmallDisk;
use proto::eraftpb;
use proto::kvrpcpb::*;
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::{RaftMessage, SnapshotChunk};
use rpc::tikvpb::tikv_client::TikvClient;
use server::server::Running;
use tonic::Code;
use tonic::transport::Channel;
use tools::inspect::inspect;

use crate::support::cluster::Cluster;
use crate::support::raw_codec::{send_bytes, stream_of};
use crate::support::wait::{TIMEOUT, poll, until};
use crate::support::{Rng, assert_contains, channel};

fn put(context: &Context, key: &str) -> RawPutRequest {
    let (key, context) = (key.to_owned().into(), Some(*context));
    RawPutRequest { context, key, value: "v".into(), ..RawPutRequest::default() }
}

/// Waits for a leader, and returns the index of its store.
async fn leader(cluster: &Cluster) -> usize {
    let is_leader =
        |store: &Running| store.board.peers().iter().any(|peer| peer.raft.role == raft::Role::Leader);
    poll("a store leads", async || {
        cluster.stores.iter().position(|store| store.as_ref().is_some_and(is_leader))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_stores_elect_a_leader_and_serve_requests() {
    let cluster = Cluster::start(3).await;
    let mut client = cluster.client().await;
    client.put("", b"k", b"v").await.unwrap();
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    for n in 0..100 {
        client.put("", format!("n{n:03}").as_bytes(), b"x").await.unwrap();
    }
    assert_eq!(client.scan("", b"n", b"o", 1000).await.unwrap().len(), 100);
    client.delete("", b"k").await.unwrap();
    assert_eq!(client.get("", b"k").await.unwrap(), None);
    assert_eq!(client.compare_and_swap("", b"k", None, b"1").await.unwrap(), (true, None));
    assert_eq!(client.compare_and_swap("", b"k", None, b"2").await.unwrap(), (false, Some("1".into())));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_keeps_its_data_when_all_stores_restart_on_new_ports() {
    let mut cluster = Cluster::start(3).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    for index in 0..3 {
        cluster.stop_store(index).await;
    }
    // Each store restarts on a new port, which the others must discover.
    for index in 0..3 {
        cluster.start_store(index).await;
    }
    let mut client = cluster.client().await;
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    client.put("", b"k", b"w").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_with_cached_routes_works_while_the_scheduler_is_down() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client().await;
    client.put("", b"k", b"1").await.unwrap();
    cluster.stop_scheduler().await;
    client.put("", b"k", b"2").await.unwrap();
    cluster.start_scheduler(3).await;
    // The restarted scheduler knows no leader until it receives a heartbeat.
    let mut new_client = cluster.client().await;
    assert_eq!(new_client.get("", b"k").await.unwrap().as_deref(), Some(&b"2"[..]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn majority_serves_writes_and_a_lagging_follower_gets_a_snapshot() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.raftstore.raft_log_gc_ticks = 2;
        config.raftstore.raft_log_gc_count_limit = 20;
        config.raftstore.raft_log_gc_threshold = 5;
    })
    .await;
    let mut client = cluster.client().await;
    let lagging = (leader(&cluster).await + 1) % 3;
    cluster.stop_store(lagging).await;
    for n in 0..200 {
        client.put("", format!("k{n:03}").as_bytes(), &[b'v'; 1000]).await.unwrap();
    }
    let leader = leader(&cluster).await;
    until("the log is compacted", async || {
        cluster.stores[leader].as_ref().unwrap().board.peers()[0].raft.first_index > 100
    })
    .await;
    cluster.start_store(lagging).await;
    until("the straggler installs a snapshot", async || {
        let events = cluster.stores[lagging].as_ref().unwrap().board.events();
        events.iter().any(|event| event.text.contains("snapshot installed"))
    })
    .await;
    // With another store stopped, the quorum needs the store that has caught up.
    let other = 3 - lagging - leader;
    cluster.stop_store(other).await;
    client.put("", b"last", b"1").await.unwrap();
    assert_eq!(client.scan("", b"k", b"l", 1000).await.unwrap().len(), 200);
    let applied =
        |index: usize| cluster.stores[index].as_ref().unwrap().board.peers()[0].apply_state.applied_index;
    let committed = |index: usize| cluster.stores[index].as_ref().unwrap().board.peers()[0].raft.commit;
    until("the straggler applies the last write", async || {
        applied(lagging) >= committed(leader).max(committed(lagging))
    })
    .await;
    cluster.stop_store(lagging).await;
    let report = inspect(&cluster.path(lagging), 10).unwrap();
    assert!(report.contains("default 201 keys") && report.contains("put default \"last\""), "{report}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn region_errors_are_returned_in_kvproto_format() {
    // The leader of a single store cannot change.
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, valid) = cluster.connect(0).await;
    let region_error = async |client: &mut TikvClient<Channel>, context: Context| {
        client.raw_put(put(&context, "k")).await.unwrap().into_inner().region_error.unwrap()
    };
    let newer = Context { region_epoch: Some(RegionEpoch { conf_ver: 9, version: 9 }), ..valid };
    let older = Context { region_epoch: Some(RegionEpoch { conf_ver: 0, version: 0 }), ..valid };
    for context in [newer, older] {
        let error = region_error(&mut client, context).await;
        assert_eq!(error.epoch_not_match.unwrap().current_regions[0].id, valid.region_id);
    }
    let error = region_error(&mut client, Context { region_id: 99, ..valid }).await;
    assert_eq!(error.region_not_found.unwrap().region_id, 99);
    let wrong_peer = Peer { store_id: 99, ..valid.peer.unwrap() };
    let error = region_error(&mut client, Context { peer: Some(wrong_peer), ..valid }).await;
    assert_eq!(error.store_not_match.unwrap().request_store_id, 99);
    assert!(region_error(&mut client, Context::default()).await.region_not_found.is_some());
    client.raw_put(put(&valid, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_rejects_a_write_and_names_the_leader() {
    let cluster = Cluster::start(3).await;
    until("every store has a peer", async || {
        cluster.stores.iter().flatten().all(|store| !store.board.peers().is_empty())
    })
    .await;
    until("a follower names the current leader", async || {
        let leader = leader(&cluster).await;
        let (mut follower, context) = cluster.connect((leader + 1) % 3).await;
        let error = follower.raw_put(put(&context, "k")).await.unwrap().into_inner().region_error;
        error.and_then(|error| error.not_leader?.leader) == cluster.connect(leader).await.1.peer
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_too_large_for_a_raft_entry_is_rejected() {
    let cluster = Cluster::start_with(1, |config| config.raftstore.raft_entry_bytes_max = 4096).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let large = RawPutRequest { value: vec![b'x'; 5000].into(), ..put(&context, "large") };
    let error = client.raw_put(large).await.unwrap().into_inner().region_error.unwrap();
    assert_eq!(error.raft_entry_too_large.unwrap().region_id, context.region_id);
    cluster.stop().await;
}

fn cluster_id(cluster: &Cluster) -> u64 {
    cluster.stores[0].as_ref().unwrap().board.identity().cluster_id
}

fn message(store_id: u64) -> RaftMessage {
    RaftMessage {
        region_id: 99,
        from_peer: Some(Peer::voter(1, 77)),
        to_peer: Some(Peer::voter(2, store_id)),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        message: Some(eraftpb::Message::default()),
        ..RaftMessage::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_of_another_cluster_are_rejected_before_their_first_message() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let (store_id, local_cluster_id) = (context.peer.unwrap().store_id, cluster_id(&cluster));
    let append = || RaftMessage {
        region_id: context.region_id,
        to_peer: context.peer,
        message: Some(eraftpb::Message {
            msg_type: eraftpb::MessageType::MsgAppend as i32,
            from: 1,
            to: context.peer.unwrap().id,
            term: 1_000_000,
            ..eraftpb::Message::default()
        }),
        ..message(store_id)
    };
    let messages = || tokio_stream::once(append());
    let chunks = || tokio_stream::once(SnapshotChunk { message: Some(append()), data: bytes::Bytes::new() });
    let rejections = [
        client.raft(stream_of(local_cluster_id + 1, messages())).await.unwrap_err(),
        client.raft(messages()).await.unwrap_err(),
        client.snapshot(stream_of(local_cluster_id + 1, chunks())).await.unwrap_err(),
        client.snapshot(chunks()).await.unwrap_err(),
    ];
    for status in rejections {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        let expected = format!("this store belongs to cluster {local_cluster_id}, and the stream to ");
        assert!(status.message().starts_with(&expected), "{status}");
    }
    client.raw_put(put(&context, "k")).await.unwrap();
    let term = cluster.stores[0].as_ref().unwrap().board.peers()[0].raft.term;
    assert!(term < 1_000_000, "no message of a stranger has reached Raft");
    // The same messages with this cluster's id do reach Raft.
    client.raft(stream_of(local_cluster_id, messages())).await.unwrap();
    until("the message is heard", async || {
        cluster.stores[0].as_ref().unwrap().board.peers()[0].raft.term >= 1_000_000
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_raft_messages_close_only_their_stream() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let (store_id, local_cluster_id) = (context.peer.unwrap().store_id, cluster_id(&cluster));
    let malformed = [
        RaftMessage::default(),
        RaftMessage { region_epoch: None, ..message(store_id) },
        RaftMessage { message: None, ..message(store_id) },
        RaftMessage { from_peer: None, ..message(store_id) },
        RaftMessage { region_id: 0, ..message(store_id) },
    ];
    for message in malformed {
        let status = client.raft(stream_of(local_cluster_id, tokio_stream::once(message))).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }
    let status = client
        .raft(stream_of(local_cluster_id, tokio_stream::once(message(store_id + 1))))
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert_eq!(
        status.message(),
        format!("the Raft message is addressed to store {}, but this is store {store_id}", store_id + 1)
    );
    // An unknown region, a future term and extreme numbers: the store only has to survive them.
    let extreme = eraftpb::Message {
        term: u64::MAX,
        index: u64::MAX,
        commit: u64::MAX,
        log_term: u64::MAX,
        from: u64::MAX,
        to: 2,
        ..eraftpb::Message::default()
    };
    let unknown_region_messages = (0..20).map(move |kind| RaftMessage {
        region_id: 98,
        message: Some(eraftpb::Message { msg_type: kind, ..extreme.clone() }),
        ..message(store_id)
    });
    let unknown_region_messages = tokio_stream::iter(unknown_region_messages.collect::<Vec<_>>());
    client.raft(stream_of(local_cluster_id, unknown_region_messages)).await.unwrap();
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bytes_close_only_their_stream() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let addr = cluster.stores[0].as_ref().unwrap().addr;
    let mut rng = Rng(5);
    for path in ["/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot", "/tikvpb.Tikv/Nothing"] {
        for length in [1, 10, 1000, 100_000] {
            let channel = channel(addr).await;
            let garbage: Vec<u8> = (0..length).map(|_| rng.below(256) as u8).collect();
            // Any error code is acceptable, as long as garbage is not accepted as a message.
            let status = send_bytes(channel, path, garbage.into(), cluster_id(&cluster)).await;
            assert_ne!(status.code(), Code::FailedPrecondition, "{status}");
        }
    }
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshots_are_rejected_and_leave_no_files() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let store_id = context.peer.unwrap().store_id;
    let garbage = bytes::Bytes::from_static(b"\xff\xfe garbage \x00");
    let with_garbage = eraftpb::Message {
        msg_type: eraftpb::MessageType::MsgSnapshot as i32,
        snapshot: Some(eraftpb::Snapshot { data: garbage.clone(), ..eraftpb::Snapshot::default() }),
        ..eraftpb::Message::default()
    };
    let first_chunk = |message| SnapshotChunk { message: Some(message), data: bytes::Bytes::new() };
    let streams = [
        vec![],
        vec![SnapshotChunk { message: None, data: garbage.clone() }],
        vec![first_chunk(message(store_id))],
        vec![
            first_chunk(RaftMessage { message: Some(with_garbage), ..message(store_id) }),
            SnapshotChunk::default(),
        ],
    ];
    for chunks in streams {
        let status =
            client.snapshot(stream_of(cluster_id(&cluster), tokio_stream::iter(chunks))).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }
    assert_eq!(std::fs::read_dir(cluster.path(0).join("snap")).unwrap().count(), 0);
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_with_a_nearly_full_disk_rejects_writes_and_serves_reads() {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    cluster.stop_store(0).await;
    cluster.start_store_with(0, |config| config.server.reserve_bytes = u64::MAX).await;
    let mut client = cluster.client().await;
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    let (mut store, context) = cluster.connect(0).await;
    let error = store.raw_put(put(&context, "k")).await.unwrap().into_inner().region_error.unwrap();
    assert!(error.message.contains("reserve_bytes"), "{}", error.message);
    assert_eq!(error.disk_full.unwrap().store_id, [context.peer.unwrap().store_id]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_of_another_cluster_is_rejected() {
    let mut cluster = Cluster::start(1).await;
    let other = Cluster::start(1).await;
    cluster.stop_store(0).await;
    let mut config = cluster.config(0);
    config.server.scheduler = other.scheduler_addr();
    let error = format!("{:#}", server::server::start(config).await.err().unwrap());
    assert!(error.contains("belongs to cluster") && error.contains("--scheduler"), "{error}");
    cluster.start_store(0).await;
    cluster.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_entry_keeps_the_store_from_starting_and_is_named() {
    let mut cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    for n in 0..20 {
        client.put("", format!("k{n}").as_bytes(), b"v").await.unwrap();
    }
    let region_id = cluster.stores[0].as_ref().unwrap().board.peers()[0].region.id;
    cluster.stop_store(0).await;
    let index = damage_last_entry(&cluster.path(0).join("raft"), region_id);
    let error = format!("{:#}", server::server::start(cluster.config(0)).await.err().unwrap());
    assert_contains(&error, &["corrupt", &format!("region {region_id}"), &index.to_string()]);
    assert_contains(&error, &["keep its directory", "start a new store", "recover-store.md"]);
    inspect(&cluster.path(0), u64::MAX).unwrap();
    let report = inspect(&cluster.path(0), 3).unwrap();
    assert!(report.contains("BROKEN") && report.contains(&index.to_string()), "{report}");
    assert!(report.contains("keep this directory"), "{report}");
    cluster.stop().await;
}

/// Corrupts the last Raft log entry of the region `region_id` in the database at `path`, by flipping one bit.
/// Returns the entry's index.
fn damage_last_entry(path: &std::path::Path, region_id: u64) -> u64 {
    let engine = FjallEngine::open(path, &[Cf::Raft]).unwrap();
    let last = states::load_raft_state(&engine, region_id).unwrap().unwrap().last_index;
    let key = keys::raft_log_key(region_id, last);
    let mut value = engine.get(Cf::Raft, &key).unwrap().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, key, value);
    engine.write(batch).unwrap();
    engine.sync().unwrap();
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stops_the_store_without_data_loss() {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"first", b"v").await.unwrap();
    cluster.stop_store(0).await;
    let (path, backup_path) = (cluster.path(0), cluster.path(1));
    std::fs::rename(&path, &backup_path).unwrap();
    let Ok(disk) = SmallDisk::mount(&path, 24).map_err(|error| launcher::skip(format!("{error:#}"))) else {
        return cluster.stop().await;
    };
    // Journals are sparse files, and only fit if they stay sparse.
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.args(["-a", "--sparse=always"]).arg(backup_path.join(".")).arg(path).status().unwrap().success()
    );
    cluster.start_store(0).await;
    let (mut client, mut stopped) = (cluster.client().await, cluster.stores[0].take().unwrap());
    let mut acknowledged = 0;
    // Only the store can say that its disk is full. A put may also fail because it is slow.
    let fill = async {
        loop {
            let put = client.put("", format!("k{acknowledged:04}").as_bytes(), &[7; 100_000]).await;
            acknowledged += u32::from(put.is_ok());
        }
    };
    let failure = tokio::select! {
        failure = tokio::time::timeout(TIMEOUT, stopped.failed()) => failure.expect("the store does not stop"),
        never = fill => never,
    };
    let message = format!("{:#}", failure.unwrap_err());
    assert!(message.contains("the store cannot continue"), "{message}");
    drop((stopped, client));
    disk.resize(512).unwrap();
    until("the connection ends, and with it the last use of the directory", async || {
        cluster.stores[0] = server::server::start(cluster.config(0)).await.ok();
        cluster.stores[0].is_some()
    })
    .await;
    let mut client = cluster.client().await;
    for n in 0..acknowledged {
        let found = client.get("", format!("k{n:04}").as_bytes()).await.unwrap();
        assert_eq!(found.map(|value| value.len()), Some(100_000), "key {n} of {acknowledged}");
    }
    assert_eq!(client.get("", b"first").await.unwrap().as_deref(), Some(&b"v"[..]));
    cluster.stop().await;
}
