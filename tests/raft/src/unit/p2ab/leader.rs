//! Tests of the entries that a leader appends and sends.

use proto::eraftpb::MessageType::{MsgAppend, MsgPropose};
use proto::eraftpb::{Entry, EntryType, Message};
use raft::{Error, Term};

use crate::unit::fixture::Setup;
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{at, ids};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// > A new leader immediately appends an empty entry of its own term, and sends it to all other members.
const EMPTY_ENTRY: Promise = Promise::new(
    "§8, 2a-replication.md#append",
    "a new leader appends an empty entry of its own term to its log",
    "entries of earlier terms could not be committed before a client writes again, and reads would hang",
);
/// > A new leader immediately appends an empty entry of its own term, and sends it to all other members.
const SENT_AT_ONCE: Promise = Promise::new(
    "§5.3, §8, 2a-replication.md#append",
    "a new leader sends its empty entry to all others at once",
    "until the next heartbeat, nothing is committed and no peer learns of the new leader",
);
/// > A new leader starts each follower with `matched` 0, and with `next` just after the last index of the log
/// > with which it was elected.
const STARTS_AT_ITS_END: Promise = Promise::new(
    "§5.3, 2a-replication.md#progress",
    "a new leader starts each follower's `next` after its last index, which may differ from its number of entries",
    "it would look for entries that it does not have, and its followers would get nothing",
);

/// The test elects leaders with logs of several lengths, and one whose log does not start at index 1.
pub fn new_leader_appends_an_empty_entry() -> Check {
    let logs: [&[Term]; 4] = [&[], &[1], &[1, 1, 2], &[3, 3, 3, 5]];
    for log in logs {
        let mut peer = Setup::bare(1, 3).log(log).start()?;
        peer.win_election()?;
        let (term, mut expected) = (peer.term(), ids(log));
        expected.push(at(log.len() as u64 + 1, term));
        let (log_text, before) = (msg::describe_log(&peer.log()), msg::describe_log(&ids(log)));
        ensure!(
            EMPTY_ENTRY,
            peer.log() == expected,
            "the leader was elected in term {term} with the log {before}; now its disk holds {log_text}"
        );
        let entry = peer.disk_entries().pop().unwrap_or_default();
        let empty = entry.data.is_empty() && entry.entry_type() == EntryType::EntryNormal;
        ensure!(
            EMPTY_ENTRY,
            empty,
            "the new leader appended an entry of type {:?} with {} bytes",
            entry.entry_type(),
            entry.data.len()
        );
        let mut models = [ModelFollower::new(2, log), ModelFollower::new(3, log)];
        peer.exchange_with(&mut models)?;
        for model in &models {
            let log_text = msg::describe_log(&model.log());
            ensure!(
                SENT_AT_ONCE,
                model.log() == expected,
                "the leader of term {term} was just elected; before any tick, follower {} holds {log_text}",
                model.id
            );
        }
    }
    let mut peer = Setup::bare(1, 3).compacted(at(5, 1)).log(&[1]).start()?;
    peer.win_election()?;
    let sent = peer.take_messages();
    ensure!(
        STARTS_AT_ITS_END,
        sent.iter().any(|sent| msg::is(sent, MsgAppend) && sent.index >= 5),
        "the log starts at index 6, and ended there when the leader was elected; it sent {}",
        msg::describe_all(&sent)
    );
    situations::owned_in_elections()
}

/// > A leader gives each proposed entry, even one without data, the next index and the current term, appends
/// > it to its log, and sends it to all other members.
const PROPOSED: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "the leader appends a proposal to its log as a new entry of its term, then sends it to all others",
    "writes would be lost, or reach the logs of only some peers",
);

/// The test makes three proposals in sequence, one of them without data.
pub fn proposal_is_appended_and_sent() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1]).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[1]), ModelFollower::new(3, &[1])];
    peer.exchange_with(&mut models)?;
    for (index, data) in [(3, "a"), (4, ""), (5, "c")] {
        peer.propose(data)?;
        ensure!(
            PROPOSED,
            peer.answer.is_ok(),
            "the leader rejected the proposal \"{data}\": {:?}",
            peer.answer
        );
        let entry = peer.disk_entries().pop().unwrap_or_default();
        let is_expected_entry = (entry.index, entry.term, &entry.data[..]) == (index, 2, data.as_bytes());
        let log_text = msg::describe_log(&peer.log());
        ensure!(
            PROPOSED,
            is_expected_entry,
            "\"{data}\" was proposed to the leader of term 2; its log is {log_text}, and the last entry \
             holds {:?}",
            entry.data
        );
        peer.exchange_with(&mut models)?;
        for model in &models {
            let is_replicated = model.entries().last() == Some(&entry);
            let log_text = msg::describe_log(&model.log());
            ensure!(
                PROPOSED,
                is_replicated,
                "\"{data}\" was proposed at index {index}; before any tick, follower {} holds {log_text}; {}",
                model.id,
                msg::compare_entries(&peer.disk_entries(), model.entries())
            );
        }
    }
    Ok(())
}

/// > A leader gives each proposed entry, even one without data, the next index and the current term, appends
/// > it to its log, and sends it to all other members.
///
/// > The ten entries of one proposal get ten consecutive indexes.
const BATCH: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "entries that are proposed together get consecutive indexes in their order",
    "all but one of the proposals would be lost",
);

/// The test proposes four entries in one `MsgPropose`.
pub fn proposals_in_one_message_follow_each_other() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    let data = ["a", "b", "c", "d"];
    let entries =
        data.iter().map(|data| Entry { data: data.as_bytes().into(), ..Entry::default() }).collect();
    peer.receive(Message { entries, ..msg::local(MsgPropose, 1) })?;
    let log_text = msg::describe_log(&peer.log());
    ensure!(
        BATCH,
        peer.log() == ids(&[1, 1, 1, 1, 1]),
        "the leader should hold its empty entry and 4 proposals; its log is {log_text}"
    );
    let disk_entries = peer.disk_entries();
    let in_order = disk_entries[1..].iter().zip(data).all(|(entry, data)| entry.data == data.as_bytes());
    ensure!(
        BATCH,
        in_order,
        "the commands {data:?} were proposed in one message, but the log has them in another order: {:?}",
        Vec::from_iter(disk_entries[1..].iter().map(|entry| &entry.data))
    );
    peer.exchange_with(&mut models)?;
    for model in &models {
        let log_text = msg::describe_log(&model.log());
        ensure!(
            BATCH,
            model.entries() == disk_entries,
            "the leader holds entries 1 to 5; follower {} holds {log_text}; {}",
            model.id,
            msg::compare_entries(&disk_entries, model.entries())
        );
    }
    Ok(())
}

/// > Any other peer must not append a proposal.
const LEADERS_ONLY: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "only a leader appends proposals",
    "two logs could have different entries with the same index and term",
);
/// > A peer that neither appends nor forwards a proposal returns `ProposalDropped`
const DROPPED: Convention = Convention::new(
    "conventions.md#replication",
    "a peer that neither appends nor forwards a proposal returns ProposalDropped",
    "the caller would wait for a timeout before it tries another peer",
);

/// Tests that a peer that is not the leader rejects or forwards proposals. The test proposes to a follower, a
/// candidate and a deposed leader.
pub fn only_a_leader_takes_proposals() -> Check {
    for role in ["follower", "follower without a leader", "candidate", "deposed leader"] {
        let mut peer = Setup::bare(1, 3).log(&[1]).start()?;
        match role {
            "follower" => peer.receive(msg::heartbeat(2, 1, 1, 0))?,
            "candidate" => peer.campaign()?,
            "deposed leader" => {
                peer.win_election()?;
                peer.receive(msg::heartbeat(3, 1, 5, 0))?;
            }
            _ => {}
        }
        let before = peer.log();
        peer.propose("a")?;
        let (log_before, log_after) = (msg::describe_log(&before), msg::describe_log(&peer.log()));
        ensure!(
            LEADERS_ONLY,
            peer.log() == before,
            "a {role} was asked to propose, and its log changed from {log_before} to {log_after}"
        );
        let forwards = !peer.take_messages_of_type(MsgPropose).is_empty();
        advise!(
            DROPPED,
            forwards || matches!(peer.answer, Err(Error::ProposalDropped)),
            "a {role} was asked to propose, and returned {:?}",
            peer.answer
        );
    }
    situations::check_proposals()
}

/// > A peer starts with the log and the commit index on its disk, an empty tail, and `Config::applied` as its
/// > applied index.
const RESTORES_LOG: Promise = Promise::new(
    "§5.3, figure 2, 2a-replication.md#log",
    "a restarted peer has exactly the entries, terms and commit index that are on its disk, and applies \
     no entry again",
    "committed entries would be lost, or missing entries would be treated as present",
);

pub fn restart_keeps_the_log() -> Check {
    let log = [1, 1, 2, 4];
    let peer = Setup::bare(1, 3).log(&log).hard(5, 0, 2).start()?;
    let status = peer.status();
    let is_restored = (status.last, status.commit, status.first_index, status.term) == (at(4, 4), 2, 1, 5);
    ensure!(
        RESTORES_LOG,
        is_restored,
        "the disk holds the log {}, commit index 2 and term 5, but the status is {status:?}",
        msg::describe_log(&ids(&log))
    );
    for id in ids(&log) {
        let term = peer.core.log_term(id.index);
        ensure!(
            RESTORES_LOG,
            term == Some(id.term),
            "entry {} has term {} on disk, but `RaftLog::term` gives {term:?}",
            id.index,
            id.term
        );
    }
    ensure!(
        RESTORES_LOG,
        peer.log() == ids(&log),
        "nothing happened, yet the disk now holds {}",
        msg::describe_log(&peer.log())
    );
    let peer = Setup::bare(1, 3).log(&log).hard(5, 0, 3).applied(2).start()?;
    let applied = Vec::from_iter(peer.applied.iter().map(|entry| entry.index));
    ensure!(
        RESTORES_LOG,
        applied.iter().all(|&index| index > 2),
        "Config::applied is 2, but the peer returned the entries {applied:?} for applying"
    );
    Ok(())
}

/// > `Compacted` for an earlier index, and `Unavailable` for an index after the last entry.
const NOTHING_PAST_LAST_INDEX: Promise = Promise::new(
    "§5.3, 2a-replication.md#log, raft::log::RaftLog::term",
    "the log has no entries and no terms past its last index",
    "an append past the end of the log would seem to match, and leave a gap",
);

/// The test queries terms past the end of the log, before and after an append.
pub fn no_term_behind_the_end() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1]).start()?;
    for index in [3, 4, 100] {
        let term = peer.core.log_term(index);
        ensure!(
            NOTHING_PAST_LAST_INDEX,
            term.is_none(),
            "the log ends at index 2, but returns the term {term:?} for entry {index}"
        );
    }
    peer.win_election()?;
    let terms = [1, 2, 3, 4].map(|index| peer.core.log_term(index));
    ensure!(
        NOTHING_PAST_LAST_INDEX,
        terms == [Some(1), Some(1), Some(2), None],
        "the leader of term 2 has the log 1@1 2@1 3@2 (index@term), but returns the terms {terms:?}"
    );
    Ok(())
}
