//! Tests of a whole store under restarts, power losses and disk failures.

use std::collections::BTreeMap;

use kv::engine::Cf;
use raft_tests::unit::msg;

use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::power::{Db, Tail};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{INIT, ME, command, data, delete_cf, entries, get, pairs, put};
use crate::unit::{Check, Promise, ensure, story};

/// > A restarting store reads each region's metadata, Raft state and apply state from disk, and recreates its
/// > peers.
///
/// > Every acknowledged write is therefore recovered, however much unsynced data each database has lost.
const RESUMES_SERVING: Promise = Promise::new(
    "2b-store.md#restart",
    "a restarted store has every acknowledged write, and resumes serving",
    "clients would lose acknowledged writes",
);

/// Tests that a store resumes serving after each of three restarts that lose no unsynced writes.
pub fn store_goes_on_after_a_restart() -> Check {
    let mut store = Setup::new(1).start_as_leader()?;
    let mut expected = BTreeMap::new();
    for round in 1..=3 {
        for n in 1..=3 {
            let (key, value) = (format!("k{n}"), format!("{round}.{n}"));
            let reply = store.submit(command(&[put(&key, &value), delete_cf("", "gone"), put("gone", "1")]));
            store.run_until_idle()?;
            ensure!(
                RESUMES_SERVING,
                reply.succeeded(),
                "in run {round} of the store, a put got {}",
                reply.describe()
            );
            expected.insert(key, value);
            expected.insert("gone".to_owned(), "1".to_owned());
        }
        store = store.restart(Tail::Kept, Tail::Kept)?;
        store.win_election()?;
        store.run_until_idle()?;
        let found = data(&store.data(), Cf::Default);
        ensure!(
            RESUMES_SERVING,
            found == expected,
            "after restart {round} the data is {found:?}, not {expected:?}"
        );
    }
    Ok(())
}

/// > Every acknowledged write is therefore recovered, however much unsynced data each database has lost.
const WRITES_SURVIVE: Promise = Promise::new(
    "2b-store.md#restart",
    "acknowledged writes survive a power loss at any moment, whichever unsynced writes the two databases \
     lose",
    "an acknowledged write would be lost",
);

/// Sends four commands to a single-peer leader, running the store after each.
fn submit_four_commands(store: &mut Store) -> Check<Vec<Ask>> {
    let mut replies = Vec::new();
    for n in 1..=4 {
        replies.push(store.submit(command(&[put("k", &n.to_string()), put(&format!("k{n}"), "v")])));
        store.run_until_idle()?;
    }
    Ok(replies)
}

/// The test sends four write commands, and cuts the power after each of the resulting disk writes and fsyncs
/// in turn. At each point, it tries every combination of unsynced writes that may survive.
pub fn acknowledged_writes_survive_power_cuts() -> Check {
    let mut baseline = Setup::new(1).start_as_leader()?;
    baseline.disks.power.forget();
    submit_four_commands(&mut baseline)?;
    let calls = baseline.disks.power.calls();
    for cut in 0..=calls {
        let mut store = Setup::new(1).start_as_leader()?;
        store.disks.power.forget();
        store.disks.power.cut_after(cut);
        story::note(format!("power fails after {cut} writes and syncs"));
        let replies = submit_four_commands(&mut store)?;
        // Responses sent after the power loss never reach a client, so they do not count.
        let acknowledged = count_responses_before_crash(&replies);
        for raft in Tail::ALL {
            for kv in Tail::ALL {
                let mut restarted = store.copy_after_power_loss(raft, kv)?;
                restarted.win_election()?;
                restarted.run_until_idle()?;
                let found = data(&restarted.data(), Cf::Default);
                let last: usize = found.get("k").and_then(|value| value.parse().ok()).unwrap_or(0);
                ensure!(
                    WRITES_SURVIVE,
                    last >= acknowledged
                        && (1..=4).all(|n| found.contains_key(&format!("k{n}")) == (n <= last)),
                    "{acknowledged} puts were acknowledged before the power loss (unsynced writes: raftdb \
                     {raft:?}, kvdb {kv:?}); the data is {found:?}"
                );
            }
        }
    }
    Ok(())
}

fn count_responses_before_crash(replies: &[Ask]) -> usize {
    replies.iter().filter(|reply| reply.succeeded() && !reply.was_late()).count()
}

/// > If the applied index is behind the commit index, Raft returns the entries in between, and they are
/// > applied again.
const REPLAYS_LOG: Promise = Promise::new(
    "2b-store.md#restart",
    "a follower that lost unsynced data reapplies it from its log as soon as a leader reports the commit \
     index",
    "the follower's data would lack committed writes",
);

/// The test restarts a follower that has lost all, or all but the first, of its unsynced kvdb batches.
pub fn follower_replays_its_log() -> Check {
    for kv in [Tail::Lost, Tail::First] {
        let mut store = Setup::new(3).follower()?;
        store.deliver_append(6, (INIT, 5), &entries(6, &[6, 6, 6, 6]), INIT);
        store.run_until_idle()?;
        for commit in 6..=8 {
            store.deliver_append(6, (commit, 6), &[], commit);
            store.run_until_idle()?;
        }
        let mut store = store.restart(Tail::Lost, kv)?;
        store.deliver_append(6, (9, 6), &[], 9);
        store.run_until_idle()?;
        let found = data(&store.data(), Cf::Default);
        ensure!(
            REPLAYS_LOG,
            found == pairs(&[("k", "9@6")]),
            "entries 6 to 9 are committed; the data is {found:?}"
        );
    }
    Ok(())
}

/// > If a write or a sync fails, the store stops, and sends no more messages or responses.
const FAIL_STOP: Promise = Promise::new(
    "2b-store.md#ready, 2b-store.md#sync, 2b-store.md#batch",
    "after a failed write or sync, the store sends no more messages or responses",
    "the contents of the disk are unknown, so anything that the store reports may be false",
);

/// The test runs eight times: either raftdb or kvdb fails, after 0, 1, 2 or 3 more successful disk
/// operations.
pub fn failing_disk_silences_the_store() -> Check {
    for db in [Db::Raft, Db::Kv] {
        for after in 0..4 {
            let mut store = Setup::new(1).start_as_leader()?;
            store.disks.power.fail_after(db, after);
            story::note(format!("{db:?}'s disk fails after {after} more writes and syncs"));
            let mut replies = Vec::new();
            for n in 1..=6 {
                replies.push(store.submit(command(&[put("k", &n.to_string())])));
                replies.push(store.submit(command(&[get("k")])));
                store.run_until_idle()?;
            }
            ensure!(
                FAIL_STOP,
                store.disks.power.is_off(),
                "6 puts arrived, but the database {db:?} was written fewer than {after} times, so the \
                 injected disk failure never occurred"
            );
            let late = replies.iter().find(|reply| reply.was_late());
            if let Some(late) = late {
                return Err(
                    FAIL_STOP.broken(format!("{db:?}'s disk failed; then a client got {}", late.describe()))
                );
            }
        }
    }
    Ok(())
}

/// Fails a follower's raftdb, and checks that the follower then sends no acknowledgement or vote.
pub fn failing_disk_silences_a_follower() -> Check {
    for after in 0..3 {
        let mut store = Setup::new(3).follower()?;
        store.disks.power.fail_after(Db::Raft, after);
        story::note(format!("raftdb's disk fails after {after} more writes and syncs"));
        for (n, prev) in (6..=9).zip([(5, 5), (6, 6), (7, 6), (8, 6)]) {
            store.deliver_append(6, prev, &entries(n, &[6]), INIT);
            store.run_until_idle()?;
        }
        store.deliver(msg::vote(crate::unit::fixture::words::THREE, ME, 9, msg::at(20, 6)));
        store.run_until_idle()?;
        store.has_not_lied()?;
        let has_failed = store.disks.power.is_off();
        ensure!(
            FAIL_STOP,
            has_failed,
            "entries arrived, but raftdb was written fewer than {after} times, so the injected disk failure \
             never occurred"
        );
        let late_messages = store.sent_late();
        ensure!(
            FAIL_STOP,
            late_messages.is_empty(),
            "raftdb's disk failed; then the store sent {}",
            late_messages.join("; ")
        );
    }
    Ok(())
}
