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
use crate::support::{Draws, assert_contains, channel};

fn put(context: &Context, key: &str) -> RawPutRequest {
    let (key, context) = (key.to_owned().into(), Some(*context));
    RawPutRequest { context, key, value: "v".into(), ..RawPutRequest::default() }
}

/// Waits for a leader, and returns the index of its store.
async fn leader(cluster: &Cluster) -> usize {
    let leads = |store: &Running| store.board.peers().iter().any(|peer| peer.raft.role == raft::Role::Leader);
    poll("a store leads", async || cluster.stores.iter().position(|store| store.as_ref().is_some_and(leads)))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_stores_elect_and_serve() {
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
async fn a_cluster_comes_back_whole_and_a_store_may_move() {
    let mut cluster = Cluster::start(3).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    for place in 0..3 {
        cluster.stop_store(place).await;
    }
    // Each store restarts on a new port, which the others must discover.
    for place in 0..3 {
        cluster.start_store(place).await;
    }
    let mut client = cluster.client().await;
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    client.put("", b"k", b"w").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scheduler_may_be_away_for_those_who_know_their_way() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client().await;
    client.put("", b"k", b"1").await.unwrap();
    cluster.stop_scheduler().await;
    client.put("", b"k", b"2").await.unwrap();
    cluster.start_scheduler(3).await;
    // The restarted scheduler knows no leader until it receives a heartbeat.
    let mut newcomer = cluster.client().await;
    assert_eq!(newcomer.get("", b"k").await.unwrap().as_deref(), Some(&b"2"[..]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_may_be_away_and_a_straggler_gets_a_snapshot() {
    let mut cluster = Cluster::start_with(3, |config| {
        config.raftstore.raft_log_gc_ticks = 2;
        config.raftstore.raft_log_gc_count_limit = 20;
        config.raftstore.raft_log_gc_threshold = 5;
    })
    .await;
    let mut client = cluster.client().await;
    let away = (leader(&cluster).await + 1) % 3;
    cluster.stop_store(away).await;
    for n in 0..200 {
        client.put("", format!("k{n:03}").as_bytes(), &[b'v'; 1000]).await.unwrap();
    }
    let leader = leader(&cluster).await;
    until("the log is compacted", async || {
        cluster.stores[leader].as_ref().unwrap().board.peers()[0].raft.first_index > 100
    })
    .await;
    cluster.start_store(away).await;
    until("the straggler installs a snapshot", async || {
        let events = cluster.stores[away].as_ref().unwrap().board.events();
        events.iter().any(|event| event.text.contains("snapshot installed"))
    })
    .await;
    // With another store stopped, the quorum needs the store that has caught up.
    let other = 3 - away - leader;
    cluster.stop_store(other).await;
    client.put("", b"last", b"1").await.unwrap();
    assert_eq!(client.scan("", b"k", b"l", 1000).await.unwrap().len(), 200);
    let applied =
        |place: usize| cluster.stores[place].as_ref().unwrap().board.peers()[0].apply_state.applied_index;
    let committed = |place: usize| cluster.stores[place].as_ref().unwrap().board.peers()[0].raft.commit;
    until("the straggler applies the last write", async || {
        applied(away) >= committed(leader).max(committed(away))
    })
    .await;
    cluster.stop_store(away).await;
    let told = inspect(&cluster.path(away), 10).unwrap();
    assert!(told.contains("default 201 keys") && told.contains("put default \"last\""), "{told}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn region_errors_are_told_as_kvproto_has_them() {
    // The leader of a single store cannot change.
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, right) = cluster.connect(0).await;
    let told = async |client: &mut TikvClient<Channel>, context: Context| {
        client.raw_put(put(&context, "k")).await.unwrap().into_inner().region_error.unwrap()
    };
    let newer = Context { region_epoch: Some(RegionEpoch { conf_ver: 9, version: 9 }), ..right };
    let older = Context { region_epoch: Some(RegionEpoch { conf_ver: 0, version: 0 }), ..right };
    for context in [newer, older] {
        let error = told(&mut client, context).await;
        assert_eq!(error.epoch_not_match.unwrap().current_regions[0].id, right.region_id);
    }
    let error = told(&mut client, Context { region_id: 99, ..right }).await;
    assert_eq!(error.region_not_found.unwrap().region_id, 99);
    let elsewhere = Peer { store_id: 99, ..right.peer.unwrap() };
    let error = told(&mut client, Context { peer: Some(elsewhere), ..right }).await;
    assert_eq!(error.store_not_match.unwrap().request_store_id, 99);
    assert!(told(&mut client, Context::default()).await.region_not_found.is_some());
    client.raw_put(put(&right, "k")).await.unwrap();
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
async fn a_command_that_fits_no_entry_is_refused() {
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
async fn streams_of_another_cluster_are_refused_before_their_first_message() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let (own, ours) = (context.peer.unwrap().store_id, cluster_id(&cluster));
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
        ..message(own)
    };
    let messages = || tokio_stream::once(append());
    let chunks = || tokio_stream::once(SnapshotChunk { message: Some(append()), data: bytes::Bytes::new() });
    let refused = [
        client.raft(stream_of(ours + 1, messages())).await.unwrap_err(),
        client.raft(messages()).await.unwrap_err(),
        client.snapshot(stream_of(ours + 1, chunks())).await.unwrap_err(),
        client.snapshot(chunks()).await.unwrap_err(),
    ];
    for status in refused {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        let expected = format!("this store belongs to cluster {ours}, and the stream to ");
        assert!(status.message().starts_with(&expected), "{status}");
    }
    client.raw_put(put(&context, "k")).await.unwrap();
    let term = cluster.stores[0].as_ref().unwrap().board.peers()[0].raft.term;
    assert!(term < 1_000_000, "no message of a stranger has reached Raft");
    // The same messages with this cluster's id do reach Raft.
    client.raft(stream_of(ours, messages())).await.unwrap();
    until("the message is heard", async || {
        cluster.stores[0].as_ref().unwrap().board.peers()[0].raft.term >= 1_000_000
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn senseless_raft_messages_end_the_stream_and_nothing_else() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let (own, ours) = (context.peer.unwrap().store_id, cluster_id(&cluster));
    let senseless = [
        RaftMessage::default(),
        RaftMessage { region_epoch: None, ..message(own) },
        RaftMessage { message: None, ..message(own) },
        RaftMessage { from_peer: None, ..message(own) },
        RaftMessage { region_id: 0, ..message(own) },
    ];
    for message in senseless {
        let refused = client.raft(stream_of(ours, tokio_stream::once(message))).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    let refused = client.raft(stream_of(ours, tokio_stream::once(message(own + 1)))).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(
        refused.message(),
        format!("the Raft message is addressed to store {}, but this is store {own}", own + 1)
    );
    // An unknown region, a future term and extreme numbers: the store only has to survive them.
    let ends = eraftpb::Message {
        term: u64::MAX,
        index: u64::MAX,
        commit: u64::MAX,
        log_term: u64::MAX,
        from: u64::MAX,
        to: 2,
        ..eraftpb::Message::default()
    };
    let strangers = (0..20).map(move |kind| RaftMessage {
        region_id: 98,
        message: Some(eraftpb::Message { msg_type: kind, ..ends.clone() }),
        ..message(own)
    });
    let strangers = tokio_stream::iter(strangers.collect::<Vec<_>>());
    client.raft(stream_of(ours, strangers)).await.unwrap();
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_the_streams_ends_them_and_nothing_else() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let addr = cluster.stores[0].as_ref().unwrap().addr;
    let mut draws = Draws(5);
    for path in ["/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot", "/tikvpb.Tikv/Nothing"] {
        for length in [1, 10, 1000, 100_000] {
            let channel = channel(addr).await;
            let garbage: Vec<u8> = (0..length).map(|_| draws.below(256) as u8).collect();
            // Any error code is acceptable, as long as garbage is not accepted as a message.
            let refused = send_bytes(channel, path, garbage.into(), cluster_id(&cluster)).await;
            assert_ne!(refused.code(), Code::FailedPrecondition, "{refused}");
        }
    }
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshots_are_refused_and_leave_nothing() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let own = context.peer.unwrap().store_id;
    let garbage = bytes::Bytes::from_static(b"\xff\xfe garbage \x00");
    let with_garbage = eraftpb::Message {
        msg_type: eraftpb::MessageType::MsgSnapshot as i32,
        snapshot: Some(eraftpb::Snapshot { data: garbage.clone(), ..eraftpb::Snapshot::default() }),
        ..eraftpb::Message::default()
    };
    let first = |message| SnapshotChunk { message: Some(message), data: bytes::Bytes::new() };
    let streams = [
        vec![],
        vec![SnapshotChunk { message: None, data: garbage.clone() }],
        vec![first(message(own))],
        vec![first(RaftMessage { message: Some(with_garbage), ..message(own) }), SnapshotChunk::default()],
    ];
    for chunks in streams {
        let refused =
            client.snapshot(stream_of(cluster_id(&cluster), tokio_stream::iter(chunks))).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    assert_eq!(std::fs::read_dir(cluster.path(0).join("snap")).unwrap().count(), 0);
    client.raw_put(put(&context, "k")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_nearly_full_takes_no_writes_and_serves_reads() {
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
async fn a_store_of_another_cluster_is_refused() {
    let mut cluster = Cluster::start(1).await;
    let other = Cluster::start(1).await;
    cluster.stop_store(0).await;
    let mut config = cluster.config(0);
    config.server.scheduler = other.scheduler_addr();
    let refused = format!("{:#}", server::server::start(config).await.err().unwrap());
    assert!(refused.contains("belongs to cluster") && refused.contains("--scheduler"), "{refused}");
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
    let refused = format!("{:#}", server::server::start(cluster.config(0)).await.err().unwrap());
    assert_contains(&refused, &["corrupt", &format!("region {region_id}"), &index.to_string()]);
    assert_contains(&refused, &["keep its directory", "start a new store", "tinykv-ctl inspect"]);
    inspect(&cluster.path(0), u64::MAX).unwrap();
    let told = inspect(&cluster.path(0), 3).unwrap();
    assert!(told.contains("BROKEN") && told.contains(&index.to_string()), "{told}");
    assert!(told.contains("keep this directory"), "{told}");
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
async fn a_disk_that_is_full_stops_the_store_and_loses_nothing() {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"first", b"v").await.unwrap();
    cluster.stop_store(0).await;
    let (path, aside) = (cluster.path(0), cluster.path(1));
    std::fs::rename(&path, &aside).unwrap();
    let Ok(disk) = SmallDisk::mount(&path, 24).map_err(|error| launcher::skip(format!("{error:#}"))) else {
        return cluster.stop().await;
    };
    // Journals are sparse files, and only fit if they stay sparse.
    let mut copy = std::process::Command::new("cp");
    assert!(copy.args(["-a", "--sparse=always"]).arg(aside.join(".")).arg(path).status().unwrap().success());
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
    let why = format!("{:#}", failure.unwrap_err());
    assert!(why.contains("the store cannot continue"), "{why}");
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
