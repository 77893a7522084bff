//! Tests of the log's tail: the entries that are not persisted yet.

use proto::eraftpb::Message;
use raft::{LogId, Term};

use crate::unit::fixture::Setup;
use crate::unit::msg::{at, describe_log, ids};
use crate::unit::{Check, Promise, ensure, msg};

/// > When the caller reports them as persisted, they leave the tail. Entries that were appended in the
/// > meantime stay in it.
///
/// > `stable_to`, which handles the report, must compare both with the log.
const PERSISTED_ENTRIES_LEAVE_TAIL: Promise = Promise::new(
    "2a-replication.md#log",
    "persisted entries are removed from the log's in-memory tail; entries that arrived or were replaced \
     during the write stay in that tail",
    "entries would be written repeatedly, or be acknowledged without being persisted",
);

/// A test case in which a follower may receive an append while it writes entries to disk. The fields are:
///
/// 1. the terms of the entries being written, from index 2 on;
/// 2. the append that arrives during the write, if any;
/// 3. the entries that must remain in memory, unpersisted, after the write;
/// 4. the terms of all entries in the expected final log.
type Case = (&'static [Term], Option<Message>, Vec<LogId>, &'static [Term]);

/// The test covers writes during which nothing arrives, more entries arrive, all entries are replaced, or the
/// last two are replaced.
pub fn written_entries_leave_the_tail() -> Check {
    let cases: [Case; 4] = [
        (&[5], None, vec![], &[1, 5]),
        (&[5], Some(msg::append(2, 1, 5, at(2, 5), &[5, 5], 0)), vec![at(3, 5), at(4, 5)], &[1, 5, 5, 5]),
        (&[5, 5], Some(msg::append(3, 1, 9, at(1, 1), &[9, 9], 0)), vec![at(2, 9), at(3, 9)], &[1, 9, 9]),
        (&[5, 5, 5], Some(msg::append(3, 1, 9, at(2, 5), &[9], 0)), vec![at(3, 9)], &[1, 5, 9]),
    ];
    for (written, concurrent_append, expected_tail, log) in cases {
        let mut peer = Setup::bare(1, 3).log(&[1]).hard(5, 0, 0).start()?;
        peer.answer = peer.call().step(msg::append(2, 1, 5, at(1, 1), written, 0));
        let ready = peer.call().ready();
        let append_text = concurrent_append.as_ref().map_or("nothing".to_owned(), msg::describe);
        if let Some(message) = concurrent_append {
            peer.answer = peer.call().step(message);
        }
        peer.persist_ready(&ready);
        peer.call().advance(ready);
        let tail = peer.core.unwritten();
        // If the last written entry was replaced, the written entries that were not replaced may stay in the
        // tail.
        let may_remain = |id: &LogId| id.term == 5 && log.len() < written.len() + 1;
        let is_expected_tail =
            tail.ends_with(&expected_tail) && tail[..tail.len() - expected_tail.len()].iter().all(may_remain);
        ensure!(
            PERSISTED_ENTRIES_LEAVE_TAIL,
            is_expected_tail,
            "the follower received {append_text} while it was writing its log up to index {}; after the \
             write, the log's in-memory tail was {}",
            written.len() + 1,
            describe_log(&tail)
        );
        peer.handle_readys()?;
        let tail = peer.core.unwritten();
        ensure!(
            PERSISTED_ENTRIES_LEAVE_TAIL,
            tail.is_empty(),
            "all entries are persisted, but the in-memory tail is {}",
            describe_log(&tail)
        );
        ensure!(
            PERSISTED_ENTRIES_LEAVE_TAIL,
            peer.log() == ids(log),
            "the follower then received {append_text}; its disk holds {}",
            describe_log(&peer.log())
        );
    }
    Ok(())
}
