//! Tests of the batch in which the apply FSM writes kvdb: when it is written and synced, and what waits for that.

use kv::config::RaftStoreConfig;
use kv::engine::Cf;

use crate::unit::fixture::applying::Applying;
use crate::unit::fixture::ask::Answer;
use crate::unit::fixture::power::{Db, DiskOp};
use crate::unit::fixture::words::{apply_state, data, put_entry, region};
use crate::unit::{Check, Promise, ensure};

/// > The callbacks are called only after that batch has been written.
const RESPONDS_AFTER_WRITE: Promise = Promise::new(
    "2b-store.md#batch",
    "a response is sent only after the command's batch is written, so the client can then read the data",
    "an acknowledged write would be missing for a reader, or after a crash",
);

/// Tests that a command's changes are already in kvdb at the moment when its response is sent.
pub fn answers_come_after_the_write() -> Check {
    let mut fsm = Applying::of(region(3))?;
    let replies = [6, 7, 8].map(|index| (index, fsm.add_pending_command(index, 6)));
    fsm.apply_entries(6, &[6, 7, 8].map(|index| put_entry(index, 6, &format!("k{index}"), "v")));
    for (index, reply) in replies {
        let Some(Answer::Said(_, image)) = reply.answer() else {
            return Err(RESPONDS_AFTER_WRITE.broken(format!("the put of k{index} got {}", reply.describe())));
        };
        ensure!(
            RESPONDS_AFTER_WRITE,
            data(&image, Cf::Default).contains_key(&format!("k{index}")),
            "the put of k{index} was acknowledged before it was written to the engine"
        );
    }
    Ok(())
}

/// > An apply FSM that has applied nothing since the last call adds nothing.
const IDLE_WRITES_NOTHING: Promise = Promise::new(
    "kv::raftstore::apply::Apply::put_apply_state",
    "an apply FSM that has applied no entry in a round does not write its apply state",
    "it could overwrite the newer apply state of a snapshot, and the store would apply entries that it no longer has",
);

pub fn idle_apply_fsm_writes_nothing() -> Check {
    let mut fsm = Applying::of(region(3))?;
    fsm.apply_entries(6, &[put_entry(6, 6, "a", "1")]);
    fsm.take_disk_ops();
    fsm.apply_entries(6, &[]);
    let is_write = |disk_op: &DiskOp| matches!(disk_op, DiskOp::Wrote(_, batch) if !batch.is_empty());
    ensure!(
        IDLE_WRITES_NOTHING,
        !fsm.take_disk_ops().iter().any(is_write),
        "entry 6 was applied and written; in the next round, which had no entries, kvdb was written again"
    );
    Ok(())
}

/// > To bound the memory, the batch is also written once it has reached the option `apply_batch_bytes_max`.
///
/// > Applies committed `entries`, each once and in order.
const BOUNDED: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entries",
    "a long run of entries is applied completely, in batches of a bounded size",
    "a store that catches up would hold all of its backlog in memory twice",
);

/// The entries are five times as large as the limit, and a batch may exceed it by half.
pub fn large_rounds_are_written_in_batches() -> Check {
    let limit = RaftStoreConfig::default().apply_batch_bytes_max;
    let (mut fsm, value) = (Applying::of(region(3))?, "v".repeat(limit / 4));
    fsm.take_disk_ops();
    fsm.apply_entries(6, &Vec::from_iter((6..=25).map(|index| put_entry(index, 6, "k", &value))));
    for disk_op in fsm.take_disk_ops() {
        let DiskOp::Wrote(Db::Kv, batch) = disk_op else { continue };
        ensure!(
            BOUNDED,
            batch.bytes() <= limit + limit / 2,
            "20 entries of {} bytes each were applied, and one batch had {} bytes; apply_batch_bytes_max is {limit}",
            value.len(),
            batch.bytes()
        );
    }
    let applied = apply_state(&fsm.data()).applied_index;
    ensure!(
        BOUNDED,
        applied == 25,
        "entries 6 to 25 are committed, but the applied index on disk is {applied}"
    );
    Ok(())
}

/// > The exception is a batch for which `must_sync` is set: it is durable before any response
const SYNCED_ON_REQUEST: Promise = Promise::new(
    "kv::raftstore::apply::ApplyContext::write_and_respond",
    "a batch for which `must_sync` is set is written and then synced",
    "from part 3B on, a power loss would undo a split whose new peers have already voted",
);

pub fn marked_batch_is_synced() -> Check {
    let mut fsm = Applying::of(region(3))?;
    fsm.take_disk_ops();
    fsm.store_region();
    fsm.apply_entries(6, &[put_entry(6, 6, "a", "1")]);
    let disk_ops = fsm.take_disk_ops();
    let mut after_write = disk_ops.iter().skip_while(|disk_op| !matches!(disk_op, DiskOp::Wrote(Db::Kv, _)));
    ensure!(
        SYNCED_ON_REQUEST,
        after_write.any(|disk_op| matches!(disk_op, DiskOp::Synced(Db::Kv))),
        "must_sync was set, and entry 6 was applied, but no sync of kvdb followed the write"
    );
    Ok(())
}
