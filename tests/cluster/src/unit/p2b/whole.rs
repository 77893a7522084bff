//! Tests of a store under production conditions: read index, several regions, and load.

use std::collections::BTreeMap;

use kv::config::ReadMode;
use kv::engine::Cf;
use kv::raftstore::context::{Commands as _, StoreEvent};
use kv::raftstore::system::Job;
use raft::Role;
use raft_tests::unit::msg;

use super::by_quorum::{self, READ_INDEX_READS};
use crate::unit::fixture::ask::{Answer, Ask};
use crate::unit::fixture::power::{Db, DiskOp, Tail};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, THREE, TWO, apply_state, command, command_to, data, entry, get, put, put_entry, region,
    region_beside, snap, text,
};
use crate::unit::{Check, Promise, ensure};

/// Tests reads that bypass the Raft log. Such a read must be served once a quorum has confirmed the leader,
/// and must be rejected if the leader is deposed first.
///
/// This graded test also includes the checks of read index and lease reads that are defined in
/// `by_quorum.rs`. It needs a Raft core with the extensions.
pub fn confirmed_reads_are_served() -> Check {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Index;
    let mut store = setup.start_as_leader()?;
    for n in 1..=3 {
        let value = n.to_string();
        let write = store.submit(command(&[put("a", &value)]));
        store.replicate()?;
        ensure!(READ_INDEX_READS, write.succeeded(), "put {n} got {}", write.describe());
        let reads = [store.submit(command(&[get("a")])), store.submit(command(&[snap()]))];
        store.run_until_idle()?;
        let are_pending = reads.iter().all(|read| read.answer().is_none());
        ensure!(
            READ_INDEX_READS,
            are_pending,
            "no follower has responded since the reads arrived, but a read already got a response"
        );
        store.replicate()?;
        let found = reads[0].response().and_then(|response| response.responses.into_iter().next());
        let found = found.and_then(|response| response.get).map(|get| get.value);
        ensure!(
            READ_INDEX_READS,
            found.as_ref().is_some_and(|found| *found == value),
            "the key a is {value}, and all followers have responded; the read got {}",
            reads[0].describe()
        );
        let view = matches!(reads[1].answer(), Some(Answer::Said(result, _)) if result.snapshot.is_some());
        ensure!(READ_INDEX_READS, view, "all followers have responded; a Snap got {}", reads[1].describe());
    }
    // The second read arrives while the first is being confirmed. Only one follower responds, and no tick
    // passes.
    let reads = [1, 2].map(|_| {
        let read = store.submit(command(&[get("a")]));
        store.run_until_idle().map(|()| read)
    });
    store.replicate_to(&[TWO])?;
    for (n, read) in (1..).zip(reads) {
        let read = read?;
        ensure!(
            READ_INDEX_READS,
            read.succeeded(),
            "two of three peers have confirmed the reads; read {n} of 2 got {}",
            read.describe()
        );
    }
    let (term, base) = (store.term(), store.last_index());
    let read = store.submit(command(&[get("a")]));
    store.run_until_idle()?;
    store.deliver_append(term + 1, (base, term), &[put_entry(base + 1, term + 1, "a", "new")], base + 1);
    store.run_until_idle()?;
    let is_rejected = read.response().is_some() && !read.succeeded();
    ensure!(
        READ_INDEX_READS,
        is_rejected,
        "another peer became leader after the read arrived; the client got {}",
        read.describe()
    );
    by_quorum::reads_are_confirmed_in_order()?;
    by_quorum::reads_wait_for_what_is_committed()?;
    by_quorum::lease_is_shared()?;
    by_quorum::lease_is_not_shared_in_a_split()
}

/// > The read lease, the leader's timers and the rest of the store follow any change of leader or role.
///
/// > records the new leader in the store's shared metadata
const REPORTS_LEADER: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::handle_raft_ready_append, \
     kv::raftstore::operation::ready::Peer::on_role_changed",
    "the store's metadata names a region's new leader as soon as a Ready reports it",
    "clients would wait for a leader that was replaced long ago, and writes would queue up where they can \
     never succeed",
);

/// Tests that the store learns of a new leader as soon as a `Ready` reports it. The test moves a peer from
/// follower to leader to follower, and checks the store's metadata and events.
pub fn new_leaders_are_known() -> Check {
    let mut store = Setup::new(3).follower()?;
    let leader_of = |store: &Store| -> Option<u64> {
        let writable =
            store.call(|store| store.local_reader().writable_region(REGION, region(3).region_epoch));
        match writable {
            Ok(Some(_)) => Some(ME),
            Ok(None) => None,
            Err(kv::raftstore::Error::NotLeader { leader, .. }) => Some(leader.map_or(0, |peer| peer.id)),
            Err(_) => None,
        }
    };
    let reported = leader_of(&store);
    ensure!(
        REPORTS_LEADER,
        reported == Some(TWO),
        "peer {TWO} is the leader, but the store's metadata names {reported:?}"
    );
    store.win_election()?;
    store.replicate()?;
    let reported = leader_of(&store);
    ensure!(
        REPORTS_LEADER,
        reported == Some(ME),
        "the store's own peer {ME} is the leader, but the store's metadata names {reported:?}"
    );
    store.deliver(msg::heartbeat(THREE, ME, store.term() + 1, INIT));
    store.run_until_idle()?;
    let reported = leader_of(&store);
    ensure!(
        REPORTS_LEADER,
        reported == Some(THREE),
        "peer {THREE} is the new leader, but the store's metadata names {reported:?}"
    );
    let term = store.term();
    let changed = |term, role, leader_id| StoreEvent::RoleChanged {
        region_id: REGION,
        peer_id: ME,
        term,
        role,
        leader_id,
    };
    let events = store.events();
    for event in [changed(term - 1, Role::Leader, ME), changed(term, Role::Follower, THREE)] {
        ensure!(
            REPORTS_LEADER,
            events.contains(&event),
            "the store did not report {event:?}; it reported {events:?}"
        );
    }
    store.deliver(msg::heartbeat(TWO, ME, term + 1, INIT));
    store.run_until_idle()?;
    check_role_is_reported(&store, "another leader has replaced the follower's leader")?;
    store.run_ticks(20)?;
    check_role_is_reported(&store, "the leader has been silent for 20 ticks")?;
    leader_runs_periodic_jobs()
}

/// Checks that the store's latest `RoleChanged` event has the role and the leader that Raft has now.
fn check_role_is_reported(store: &Store, when: &str) -> Check {
    let reported = store.events().into_iter().rev().find_map(|event| match event {
        StoreEvent::RoleChanged { role, leader_id, .. } => Some((role, leader_id)),
        _ => None,
    });
    let actual = store.status().map(|status| (status.raft.role, status.raft.leader_id));
    ensure!(
        REPORTS_LEADER,
        reported == actual,
        "{when}; Raft's role and leader are {actual:?}, but `on_role_changed` was last called with {reported:?}"
    );
    Ok(())
}

/// > The read lease, the leader's timers and the rest of the store follow any change of leader or role.
///
/// > If this peer is now the leader, starts its timers for log compaction, split checks and consistency
/// > checks.
const STARTS_JOBS: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::handle_raft_ready_append, \
     kv::raftstore::operation::ready::Peer::on_role_changed",
    "a new leader starts its periodic jobs: the split check and, if configured, the consistency check",
    "regions would grow without limit, and a diverged replica would go unnoticed",
);

/// Tests that a leader runs its periodic jobs: the split check, and the consistency check if it is enabled.
/// The jobs must also start in a one-peer region, whose peer wins its election at once, so that the store
/// never sees it in the candidate role.
fn leader_runs_periodic_jobs() -> Check {
    for (peers, interval, expects_check) in [(3, 0, false), (3, 1, true), (1, 1, true)] {
        let mut setup = Setup::new(peers);
        setup.config.split_check_ticks = 2;
        setup.config.consistency_check_ticks = interval;
        let mut store = setup.start_as_leader()?;
        store.submit(command(&[put("a", &"v".repeat(1_000))]));
        store.replicate()?;
        let last = store.last_index();
        for _ in 0..6 {
            store.run_ticks(1)?;
            store.replicate()?;
        }
        let log_grew = store.last_index() > last;
        ensure!(
            STARTS_JOBS,
            log_grew == expects_check,
            "the consistency check should propose an entry every {interval} ticks (0 means never); in 6 \
             ticks, the last log index went from {last} to {}",
            store.last_index()
        );
        store.submit(command(&[put("b", "1")]));
        store.replicate()?;
        let bytes = store.status().map_or(0, |status| status.approximate_bytes);
        ensure!(
            STARTS_JOBS,
            bytes >= 1_000,
            "the region holds 1000 bytes and the split check has had time to run, but the size estimate is \
             {bytes}"
        );
    }
    Ok(())
}

/// > All regions in the round share the batch, so a rejected command must not remove anything from it.
///
/// > `KeyNotInRegion` | The command reads or writes a key outside the region.
///
/// > Every acknowledged write is therefore recovered, however much unsynced data each database has lost.
const REGIONS_ISOLATED: Promise = Promise::new(
    "2b-store.md#apply, kv::raftstore::operation::check::Peer::pre_propose_raft_command, 2b-store.md#restart",
    "regions on one store share its write batches and databases, but a command's outcome in one region never \
     affects another",
    "with a second region on the store, acknowledged writes would vanish, or old values would reappear \
     after a restart",
);

/// The test sends valid and invalid commands for two regions in the same poller iterations, and then injects
/// a power loss.
pub fn regions_share_a_store() -> Check {
    let mut setup = Setup::new(1);
    setup.region.end_key = text("m");
    setup.beside = Some(region_beside());
    let mut store = setup.start_as_leader()?;
    let neighbour = region_beside();
    let mut valid: Vec<Ask> = Vec::new();
    for n in 1..=4 {
        let value = n.to_string();
        valid.push(store.submit(command(&[put("a", &value), put(&format!("a{n}"), "v")])));
        let invalid = [
            store.submit(command(&[put("a", "wrong"), put("x", "wrong")])),
            store.submit(command_to(&neighbour, &[put("x", "wrong"), put("a", "wrong")])),
        ];
        valid.push(store.submit(command_to(&neighbour, &[put("x", &value), put(&format!("x{n}"), "v")])));
        store.run_until_idle()?;
        for (label, reply) in [("m", &invalid[0]), ("beside", &invalid[1])] {
            let is_rejected = reply.response().is_some() && !reply.succeeded();
            ensure!(
                REGIONS_ISOLATED,
                is_rejected,
                "a command put a key that belongs to the store's other region (case {label}), so it should \
                 be rejected; the client got {}",
                reply.describe()
            );
        }
    }
    for reply in &valid {
        ensure!(
            REGIONS_ISOLATED,
            reply.succeeded(),
            "a put to the key's own region got {}",
            reply.describe()
        );
    }
    let expected: BTreeMap<String, String> = (1..=4)
        .flat_map(|n| [(format!("a{n}"), "v".to_owned()), (format!("x{n}"), "v".to_owned())])
        .chain(["a", "x"].map(|key| (key.to_owned(), "4".to_owned())))
        .collect();
    let found = data(&store.data(), Cf::Default);
    ensure!(
        REGIONS_ISOLATED,
        found == expected,
        "both regions put their keys four times; the data is {found:?}"
    );
    for kv in Tail::ALL {
        let mut restarted = store.copy_after_power_loss(Tail::Lost, kv)?;
        restarted.win_election()?;
        restarted.run_ticks(30)?;
        let found = data(&restarted.data(), Cf::Default);
        ensure!(
            REGIONS_ISOLATED,
            found == expected,
            "after a power loss (unsynced writes of kvdb: {kv:?}), the data is {found:?}"
        );
    }
    Ok(())
}

/// > A lagging follower is no reason to reject a command, because a majority is enough to commit it.
const MAJORITY_SERVES: Promise = Promise::new(
    "2b-store.md#propose",
    "a majority that is connected serves its clients, however far one follower has fallen behind",
    "the failure of one store would stop all of them, which defeats replication",
);

pub fn majority_serves_while_a_follower_is_away() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    for n in 1..=300 {
        let request = if n % 10 == 0 { get("k") } else { put("k", &n.to_string()) };
        let reply = store.submit(command(&[request]));
        store.replicate_to(&[TWO])?;
        ensure!(
            MAJORITY_SERVES,
            reply.succeeded(),
            "two of three peers are healthy, and the third lacks {n} entries; the client got {}",
            reply.describe()
        );
    }
    Ok(())
}

/// > Work that Raft still has is done even if no further message or tick arrives.
///
/// > Also records the entries in `self.handed`
const NEEDS_NO_TICK: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, \
     kv::raftstore::operation::ready::Peer::apply_committed",
    "committed entries are applied and acknowledged without waiting for a tick, however many arrive at once",
    "Raft limits the bytes of committed entries that it has handed out but not seen applied, so the rest of \
     a burst of writes would stall until the next tick or message",
);

/// Tests that a burst of writes that exceeds Raft's limit on unapplied bytes is applied without waiting for a
/// tick.
pub fn a_burst_is_applied_at_once() -> Check {
    let mut setup = Setup::new(1);
    setup.config.raft_unapplied_bytes_max = 2 << 20;
    let mut store = setup.start_as_leader()?;
    let value = "v".repeat(400 << 10);
    let replies: Vec<Ask> = (0..12).map(|n| store.submit(command(&[put(&n.to_string(), &value)]))).collect();
    store.run_until_idle()?;
    for (n, reply) in (1..).zip(&replies) {
        ensure!(
            NEEDS_NO_TICK,
            reply.succeeded(),
            "12 puts of 400 KiB arrived at once, with a limit of 2 MiB of unapplied entries; put {n} got {}",
            reply.describe()
        );
    }
    let replies: Vec<Ask> = (0..1_500).map(|n| store.submit(command(&[put(&n.to_string(), "1")]))).collect();
    store.run_until_idle()?;
    let failed = replies.iter().find(|reply| !reply.succeeded());
    ensure!(
        NEEDS_NO_TICK,
        failed.is_none(),
        "1500 short puts arrived at once; one of them got {}",
        failed.map_or(String::new(), Ask::describe)
    );
    // Raft returns the short entry alone, which is too small to trigger a report. Only the peer knows that
    // more is pending.
    store.run_ticks(1)?;
    let [_, long] = [1, 3 << 20].map(|bytes| store.submit(command(&[put("k", &"v".repeat(bytes))])));
    store.run_until_idle()?;
    ensure!(
        NEEDS_NO_TICK,
        long.succeeded(),
        "a short put and a put of 3 MiB arrived together; the large one should succeed, but got {}",
        long.describe()
    );
    follower_applies_a_burst()
}

/// Checks that a follower applies a burst without a tick, even if its apply FSM starts late. The commands
/// have a wrong epoch, so applying them writes no data.
fn follower_applies_a_burst() -> Check {
    let mut setup = Setup::new(3);
    setup.config.raft_unapplied_bytes_max = 2 << 20;
    let mut store = setup.follower()?;
    let mut request = command(&[put("k", &"v".repeat(400 << 10))]);
    request.header.get_or_insert_default().region_epoch.get_or_insert_default().version += 1;
    // The apply FSM reports the first entry of a term without being asked, so that entry comes separately.
    store.deliver_append(6, (INIT, INIT), &[put_entry(6, 6, "k", "1")], 6);
    store.run_until_idle()?;
    let log: Vec<_> = (7..=13).map(|index| entry(index, 6, &request)).collect();
    store.deliver_append(6, (6, 6), &log, 13);
    store.run_except(|job| matches!(job, Job::Apply(_)))?;
    store.run_until_idle()?;
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        NEEDS_NO_TICK,
        applied == 13,
        "a follower received 7 committed entries of 400 KiB, with a limit of 2 MiB of unapplied entries; its \
         applied index should be 13, but is {applied}"
    );
    // As on the leader, Raft may return the short entry alone.
    store.wake_peer()?;
    store.deliver_append(
        6,
        (13, 6),
        &[put_entry(14, 6, "k", "1"), put_entry(15, 6, "k", &"v".repeat(3 << 20))],
        15,
    );
    store.run_until_idle()?;
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        NEEDS_NO_TICK,
        applied == 15,
        "a follower received a short and a long committed entry; its applied index should be 15, but is {applied}"
    );
    Ok(())
}

/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
///
/// > Once the FSM has written `apply_round_bytes_max`, its remaining messages wait until it is polled again
const YIELDS_AT_LIMIT: Promise = Promise::new(
    "kv::raftstore::operation::write::Apply::exec_write, \
     kv::raftstore::fsm::handler::ApplyPoller::handle_normal",
    "a command's changes go into the shared batch, where they are counted; a region that reaches its byte \
     limit for one iteration of the apply poller defers its other entries to the next iteration",
    "one region with many writes would delay all other regions of its store",
);

/// Tests that a region with many writes yields the apply poller to other regions. A region may write only a
/// limited number of bytes per iteration of that poller. The test queues four batches of committed entries
/// that each exceed the limit, and checks that one iteration does not apply them all.
pub fn a_region_takes_turns() -> Check {
    let mut setup = Setup::new(3);
    setup.config.apply_round_bytes_max = 1_000;
    let mut store = setup.follower()?;
    let value = "v".repeat(2_000);
    let entries: Vec<_> = (6..=9).map(|index| put_entry(index, 6, &format!("k{index}"), &value)).collect();
    store.deliver_append(6, (INIT, 5), &entries, INIT);
    store.run_until_idle()?;
    for commit in 6..=9 {
        store.deliver_append(6, (commit, 6), &[], commit);
        store.run_except(|job| matches!(job, Job::Apply(_)))?;
    }
    store.apply_round();
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        YIELDS_AT_LIMIT,
        (6..9).contains(&applied),
        "four committed batches of 2000 bytes are waiting, and a region's limit per iteration of the apply \
         poller is 1000 bytes, but one iteration applied up to index {applied}"
    );
    store.run_until_idle()?;
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        YIELDS_AT_LIMIT,
        applied == 9,
        "after the store has become idle, the applied index should be 9, but is {applied}"
    );
    Ok(())
}

/// > For one entry, a store is expected to write raftdb twice (the entry itself once, and later the commit
/// > index), sync raftdb once, write kvdb once, and send each message once.
///
/// > A test fails only if they are several times higher than expected, or if the store keeps sending its
/// > messages twice.
const LINEAR_WORK: Promise = Promise::new(
    "2b-store.md#costs",
    "a store's work is proportional to its entries: for each entry it writes and syncs a few times, and \
     sends each message once",
    "a store that does everything twice has half the throughput",
);

/// Checks that a store has not needed too many disk writes, syncs or messages for `entries` log entries. The
/// limits are generous. `sent` is the number of messages that it sent, and `role` names its role in the
/// failure message.
fn check_io_cost(store: &Store, entries: usize, sent: usize, role: &str) -> Check {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for disk_op in store.disks.power.disk_ops() {
        let kind = match disk_op {
            DiskOp::Wrote(Db::Raft, batch) => {
                *counts.entry("bytes in raftdb").or_default() += batch.bytes();
                "writes of raftdb"
            }
            DiskOp::Wrote(Db::Kv, _) => "writes of kvdb",
            DiskOp::Synced(Db::Raft) => "syncs of raftdb",
            DiskOp::Synced(Db::Kv) => "syncs of kvdb",
        };
        *counts.entry(kind).or_default() += 1;
    }
    counts.insert("messages", sent);
    // The limits per entry, several times what the reference needs.
    let limits = [
        ("bytes in raftdb", 1_000),
        ("writes of raftdb", 6),
        ("writes of kvdb", 4),
        ("syncs of raftdb", 6),
        ("syncs of kvdb", 2),
        ("messages", 20),
    ];
    for (kind, limit) in limits {
        let count = counts.get(kind).copied().unwrap_or(0);
        ensure!(
            LINEAR_WORK,
            count <= limit * entries,
            "a {role} needed {count} {kind} for {entries} entries, which is too many; all its counts are \
             {counts:?}"
        );
    }
    Ok(())
}

/// Tests that the number of writes, fsyncs and messages is proportional to the number of entries, for 60
/// single entries on a leader and on a follower.
pub fn work_is_in_proportion() -> Check {
    const ENTRIES: usize = 60;
    let mut leader = Setup::new(3).start_as_leader()?;
    leader.disks.power.forget();
    let mut sent = 0;
    for n in 0..ENTRIES {
        leader.submit(command(&[put("k", &n.to_string())]));
        sent += leader.replicate()?;
    }
    check_io_cost(&leader, ENTRIES, sent, "leader")?;
    let mut follower = Setup::new(3).follower()?;
    follower.disks.power.forget();
    let (mut sent, mut repeated) = (0, 0);
    for index in 6..6 + ENTRIES as u64 {
        let prev = (index - 1, if index == 6 { 5 } else { 6 });
        follower.deliver_append(6, prev, &[put_entry(index, 6, "k", &index.to_string())], index - 1);
        follower.run_until_idle()?;
        let responses = follower.take_messages();
        sent += responses.len();
        repeated += usize::from((1..responses.len()).any(|n| responses[..n].contains(&responses[n])));
    }
    ensure!(
        LINEAR_WORK,
        2 * repeated < ENTRIES,
        "{ENTRIES} appends arrived one by one, and the follower sent the same response twice to {repeated} \
         of them"
    );
    check_io_cost(&follower, ENTRIES, sent, "follower")
}
