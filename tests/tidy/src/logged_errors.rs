//! Lists the errors and warnings that a server logs. One that means damaged or missing data must also stop
//! the server, or reach `tinykv-ctl status`, a metric and an alert. A new message fails this test until it is
//! classified here.

use crate::tree::{Tree, assert_no_problems};

/// The folders of the servers' code.
const SERVERS: [&str; 6] =
    ["raft/src", "kv/src", "kv/runtime/src", "kv/server/src", "scheduler/src", "scheduler/server/src"];

/// The messages, each by the end of its file's path, with the alert that reports it.
#[rustfmt::skip]
const ALERTED_MESSAGES: &[(&str, &str)] = &[
    ("operation/consistency.rs", "TinyKVReplicasDisagree"), // No majority agrees.
    ("raft/src/follower.rs", "TinyKVReplicasDisagree"), // A term has two leaders.
    ("operation/consistency.rs", "TinyKVReplicaHalted"), ("operation/halt.rs", "TinyKVReplicaHalted"),
    // A follower lacks data for as long as its snapshots fail.
    ("peer_storage/snapshot.rs", "TinyKVReplicaLagging"), ("runner/snapshot.rs", "TinyKVReplicaLagging"),
    ("snap/manager.rs", "TinyKVReplicaLagging"), ("transport/snapshot.rs", "TinyKVReplicaLagging"),
    // The scheduler's state is outdated, or may be because stores are missing.
    ("cluster/reports.rs", "TinyKVRebuildWaiting"), ("cluster/reports.rs", "TinyKVStoreDown"),
    // A store has lost its disk, or runs on an old copy.
    ("scheduler/src/cluster.rs", "TinyKVStoreDown"), ("service/recovery.rs", "TinyKVStoreDown"),
];

/// The other messages, by what they are about.
#[rustfmt::skip]
const OTHER_MESSAGES: &[(&str, &[&str])] = &[
    ("the server stops", &[
        "program.rs", "program.rs", "status/board.rs", "raftstore/context.rs", "kv/server/src/server.rs",
    ]),
    ("a read fails, which stops the store if its data is the cause", &[
        "raft/src/election.rs", "raft/src/raft.rs", "raft/src/replication.rs", "operation/life.rs", "compaction.rs",
    ]),
    ("a disk is slow or full", &[
        "stall.rs", "stall.rs", "fsm/handler.rs", "raftstore/disk.rs", "operation/room.rs", "compaction.rs",
        "scheduler/server/src/server.rs", "restore_gate.rs",
    ]),
    ("a connection fails", &[
        "connections.rs", "tls/accept.rs", "tls/accept.rs", "src/heartbeat.rs", "transport/cluster.rs",
        "transport/reach.rs", "kv/server/src/server.rs", "kv/server/src/server.rs", "server/src/election.rs", "etcd.rs",
    ]),
    ("a setting, a certificate or a clock is questionable", &[
        "runtime/src/descriptors.rs", "tls/credentials.rs", "tls/monitor.rs", "key_format.rs", "kv/server/src/main.rs",
        "kv/server/src/main.rs", "kv/server/src/service/streams.rs", "durable.rs", "scheduler/server/src/main.rs",
        "src/service.rs", "cluster/stored.rs",
    ]),
    ("a command or a check has had no effect", &[
        "kv/server/src/control.rs", "operation/live_quorum.rs", "operation/propose.rs", "operation/consistency.rs",
    ]),
    ("a region cannot be split, which `tinykv-ctl status` reports", &["status/unsplittable.rs"]),
    ("a needless file remains", &["snap/registry.rs", "snap/registry.rs", "snap/transfer.rs"]),
];

#[test]
fn every_logged_error_is_classified() {
    let tree = Tree::read();
    let alerts = tree.text("deploy/alerts.yml").unwrap();
    let missing = ALERTED_MESSAGES.iter().filter(|(_, alert)| !alerts.contains(&format!("alert: {alert}\n")));
    assert_no_problems(missing.map(|(_, alert)| format!("deploy/alerts.yml has no alert {alert}")));
    let path_suffixes = ALERTED_MESSAGES
        .iter()
        .map(|(suffix, _)| suffix)
        .chain(OTHER_MESSAGES.iter().flat_map(|(_, path_suffixes)| *path_suffixes));
    let files = tree.rust().filter(|file| SERVERS.iter().any(|folder| file.path.starts_with(folder)));
    assert_no_problems(files.filter(|file| !file.path.contains("/tests/")).filter_map(|file| {
        let found = file.text.matches("log::error!").count() + file.text.matches("log::warn!").count();
        let listed = path_suffixes.clone().filter(|suffix| file.path.ends_with(**suffix)).count();
        (found != listed)
            .then(|| format!("{} logs {found} errors, and {} lists {listed}", file.path, file!()))
    }));
}
