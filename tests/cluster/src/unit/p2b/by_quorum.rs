//! Tests of reads that bypass the log: read index and lease reads.

use harness::panics;
use kv::config::ReadMode;
use kv::raftstore::command::Command;
use kv::raftstore::context::Commands as _;
use kv::raftstore::msg::RaftCommand;
use kv::raftstore::system::Job;
use proto::eraftpb::{Message, MessageType};
use proto::raft_cmdpb::Request;
use raft_tests::unit::msg;

use crate::unit::fixture::ask::{Answer, Ask};
use crate::unit::fixture::store::{Setup, Store, answer_of};
use crate::unit::fixture::words::{INIT, ME, THREE, TWO, command, get, put, snap, split};
use crate::unit::{Check, Promise, ensure};
use crate::witness::call;

/// > The reads that it confirms no longer wait for Raft.
///
/// > With read index, the leader confirms its leadership with a round of heartbeats, and then reads locally,
/// > once it has applied everything that was committed when the read arrived.
pub(super) const READ_INDEX_READS: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, 2b-store.md#read",
    "the reads that a Ready confirms are served; with `ReadMode::Index` or `ReadMode::Lease`, reads do \
     not go through the log",
    "a store that served reads only through the log would pass the other tests, but serve no read in \
     production",
);

/// Plays the follower with id 102. For each message in `sent` that is addressed to that follower, delivers a
/// successful response to the leader on `store`.
fn respond_as_peer_102(store: &Store, sent: &[Message]) {
    sent.iter()
        .filter(|sent| sent.to == TWO)
        .filter_map(answer_of)
        .for_each(|response| store.deliver(response));
}

/// Tests that with read index, a heartbeat quorum for one read does not also confirm a read that arrived
/// later. The test sends two reads, one tick apart.
///
/// It runs twice. First, the leader receives the follower's two heartbeat responses separately. Then it
/// receives both at once.
pub(super) fn reads_are_confirmed_in_order() -> Check {
    for is_batched in [false, true] {
        let mut setup = Setup::new(3);
        setup.config.read_mode = ReadMode::Index;
        let mut store = setup.start_as_leader()?;
        let first = store.submit(command(&[get("a")]));
        store.run_until_idle()?;
        let heartbeats = store.take_messages();
        store.run_ticks(1)?;
        let second = store.submit(command(&[get("a")]));
        store.run_until_idle()?;
        respond_as_peer_102(&store, &heartbeats);
        if is_batched {
            respond_as_peer_102(&store, &store.take_messages());
        } else {
            store.run_until_idle()?;
            ensure!(
                READ_INDEX_READS,
                first.succeeded(),
                "peer 102 has confirmed the read, but it got {}",
                first.describe()
            );
            let is_pending = second.answer().is_none();
            ensure!(
                READ_INDEX_READS,
                is_pending,
                "peer 102 has responded only to messages from before the second read, so that read should \
                 still wait, but it got {}",
                second.describe()
            );
        }
        store.replicate_to(&[TWO])?;
        for (n, read) in [(1, first), (2, second)] {
            ensure!(
                READ_INDEX_READS,
                read.succeeded(),
                "peer 102 has responded to all messages; read {n} got {}",
                read.describe()
            );
        }
    }
    Ok(())
}

/// Tests that with read index, a read waits until an earlier committed write has been applied.
pub(super) fn reads_wait_for_what_is_committed() -> Check {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Index;
    let mut store = setup.start_as_leader()?;
    let applies = |job: &Job| matches!(job, Job::Apply(_));
    store.submit(command(&[put("a", "1")]));
    store.run_until_idle()?;
    respond_as_peer_102(&store, &store.take_messages());
    store.run_except(applies)?;
    let read = store.submit(command(&[get("a")]));
    store.run_except(applies)?;
    respond_as_peer_102(&store, &store.take_messages());
    store.run_except(applies)?;
    let is_pending = read.answer().is_none();
    ensure!(
        READ_INDEX_READS,
        is_pending,
        "a put was committed before the read arrived, but is not applied yet; the read should wait, but got \
         {}",
        read.describe()
    );
    store.replicate()?;
    ensure!(READ_INDEX_READS, read.succeeded(), "the put is now applied; the read got {}", read.describe());
    Ok(())
}

/// > With a lease, it skips even the heartbeats for a limited time after a majority has responded.
///
/// > The read lease, the leader's timers and the rest of the store follow any change of leader or role.
///
/// > Revokes this peer's read lease
///
/// > Does nothing if there is no lease, if the leader has not applied an entry of its own term yet, or if it
/// > has proposed a split that is not applied yet.
const LEASE_READS: Promise = Promise::new(
    "2b-store.md#read, kv::raftstore::operation::ready::Peer::handle_raft_ready_append, \
     kv::raftstore::operation::ready::Peer::on_role_changed, \
     kv::raftstore::operation::read::Peer::renew_lease",
    "with `ReadMode::Lease`, a confirmed read allows later reads on the caller's thread, while no other \
     peer can be leader and no split is in progress",
    "every read would cost a round trip, or a read could return stale data",
);

/// Sends a read to the store's local reader, which serves it on the calling thread if the leader holds a
/// lease. The store's pollers are not run, so a read that needs them stays pending.
fn try_local_read(store: &Store, request: Request) -> Ask {
    let reply = Ask::default();
    let command = Command::parse(command(&[request])).expect("tests send only well-formed commands");
    let callback = reply.callback(store.disks.clone());
    store.call(|store| {
        store.local_reader().send_command(RaftCommand {
            command,
            guard_term: 0,
            callback: callback.into_inner(),
        })
    });
    reply
}

fn leader_with_leases() -> Check<Store> {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Lease;
    setup.start_as_leader()
}

/// Returns whether the Raft core under test implements leases. A core that a student designed from scratch
/// (the course's `open` level) need not.
fn core_has_leases() -> bool {
    let config = raft::Config {
        check_quorum: true,
        is_new: true,
        read_mode: raft::ReadMode::Lease,
        ..raft::Config::new(1)
    };
    let Ok(mut node) = raft::RawNode::new(&config, raft::MemStorage::new(&[1])) else { return false };
    (0..4 * config.election_ticks).any(|_| {
        node.tick();
        let ready = node.ready();
        node.storage_mut().append(&ready.entries);
        let applied = ready.committed_entries.last().map(|entry| entry.index);
        node.advance(ready);
        applied.into_iter().for_each(|index| node.advance_apply(index));
        node.lease_age().is_some()
    })
}

/// Tests that after a quorum has confirmed a read, the leader's lease lets the next read be served on the
/// caller's thread, and that lease reads stop once the leader is deposed.
pub(super) fn lease_is_shared() -> Check {
    let mut store = leader_with_leases()?;
    store.submit(command(&[put("a", "1")]));
    store.replicate()?;
    store.wake_peer()?;
    let (term, applied) = (store.term(), store.last_index());
    let read = store.submit(command(&[get("a")]));
    store.replicate()?;
    ensure!(LEASE_READS, read.succeeded(), "all followers have responded; the read got {}", read.describe());
    if !call(core_has_leases) {
        return Ok(());
    }
    let read = try_local_read(&store, snap());
    let Some(Answer::Said(result, _)) = read.answer() else {
        return Err(LEASE_READS.broken(format!(
            "a quorum has just confirmed a read, so the lease should serve the next read; that read got {}",
            read.describe()
        )));
    };
    let seen = result.snapshot.map(|view| (view.term, view.applied_index));
    ensure!(
        LEASE_READS,
        seen == Some((term, applied)),
        "entry {applied} is applied in term {term}, but a lease read reports (term, applied index) {seen:?}"
    );
    store.deliver(msg::heartbeat(THREE, ME, term + 1, INIT));
    store.run_until_idle()?;
    let read = try_local_read(&store, get("a"));
    let is_pending = read.answer().is_none();
    ensure!(
        LEASE_READS,
        is_pending,
        "peer {THREE} is now the leader, but a lease read got {}",
        read.describe()
    );
    Ok(())
}

/// Checks that lease reads stop once a split is proposed. Other stores may apply the split first and elect a
/// leader for the new region, whose writes a lease read here would miss. Passes trivially until part 3b
/// implements splits.
pub(super) fn lease_is_not_shared_in_a_split() -> Check {
    let mut store = leader_with_leases()?;
    let last = store.last_index();
    let result = panics::catch(|| {
        store.submit(split(&[("m", 8)], 3, false));
        store.run_until_idle()
    });
    if result.is_err() || store.last_index() == last {
        return Ok(());
    }
    store.submit(command(&[get("a")]));
    store.run_until_idle()?;
    let mut sent = store.take_messages();
    sent.retain(|sent| sent.msg_type() == MessageType::MsgHeartbeat);
    respond_as_peer_102(&store, &sent);
    store.run_until_idle()?;
    let read = try_local_read(&store, get("z"));
    let is_pending = read.answer().is_none();
    ensure!(
        LEASE_READS,
        is_pending,
        "the region is being split, so the key z may soon have another leader, but a lease read got {}",
        read.describe()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn lease_test_is_not_skipped_for_the_reference_core() {
        assert!(super::core_has_leases());
    }
}
