//! Reads without an entry of the log: a quorum confirms them, or the lease that it has given.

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

pub(super) const BY_INDEX: Promise = Promise::new(
    "2b-store.md#ready",
    "the reads that a Ready confirms are served: with `ReadMode::Index`, as stores are run, no read is an entry of the log",
    "a store that passes all of its tests answers no read when it is started for real",
);

/// Peer 102 answers these messages.
fn two_answers(store: &Store, sent: &[Message]) {
    sent.iter().filter(|sent| sent.to == TWO).filter_map(answer_of).for_each(|answer| store.hears(answer));
}

/// Two reads of different ticks: the answer to the first question is none to the second, and both answers may come together.
pub(super) fn reads_are_confirmed_in_turn() -> Check {
    for together in [false, true] {
        let mut setup = Setup::new(3);
        setup.config.read_mode = ReadMode::Index;
        let mut store = setup.serving()?;
        let first = store.is_asked(command(&[get("a")]));
        store.runs()?;
        let questions = store.sends();
        store.ticks(1)?;
        let second = store.is_asked(command(&[get("a")]));
        store.runs()?;
        two_answers(&store, &questions);
        if together {
            two_answers(&store, &store.sends());
        } else {
            store.runs()?;
            ensure!(BY_INDEX, first.succeeded(), "102 has answered; the read heard {}", first.describe());
            let silent = second.answer().is_none();
            ensure!(
                BY_INDEX,
                silent,
                "102 has answered what it was sent before the second read came; that heard {}",
                second.describe()
            );
        }
        store.replicates_to(&[TWO])?;
        for (n, read) in [(1, first), (2, second)] {
            ensure!(BY_INDEX, read.succeeded(), "102 has answered all; read {n} heard {}", read.describe());
        }
    }
    Ok(())
}

/// A write is committed, and not applied yet, when a read comes.
pub(super) fn reads_wait_for_what_is_committed() -> Check {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Index;
    let mut store = setup.serving()?;
    let applies = |job: &Job| matches!(job, Job::Apply(_));
    store.is_asked(command(&[put("a", "1")]));
    store.runs()?;
    two_answers(&store, &store.sends());
    store.runs_but(applies)?;
    let read = store.is_asked(command(&[get("a")]));
    store.runs_but(applies)?;
    two_answers(&store, &store.sends());
    store.runs_but(applies)?;
    let silent = read.answer().is_none();
    ensure!(
        BY_INDEX,
        silent,
        "a put was committed before the read came, and is not applied; the read heard {}",
        read.describe()
    );
    store.replicates()?;
    ensure!(BY_INDEX, read.succeeded(), "then it is applied; the read heard {}", read.describe());
    Ok(())
}

const BY_LEASE: Promise = Promise::new(
    "2b-store.md#ready",
    "with `ReadMode::Lease`, a confirmed read lets others read on their own threads, as long as nobody else can lead, and no split \
     is under way",
    "each read costs a round of messages, or one of them sees what was overwritten elsewhere",
);

/// A client reads on its own thread. The store does not run meanwhile.
fn reads_by_itself(store: &Store, request: Request) -> Ask {
    let ask = Ask::default();
    let command = Command::parse(command(&[request])).expect("scenes ask for nothing else");
    let callback = ask.callback(store.disks.clone());
    store.call(|store| {
        store.local_reader().send_command(RaftCommand {
            command,
            guard_term: 0,
            callback: callback.into_inner(),
        })
    });
    ask
}

fn with_leases() -> Check<Store> {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Lease;
    setup.serving()
}

/// Whether this Raft core ever has a lease. One of the open level need not.
fn core_has_leases() -> bool {
    let config = raft::Config {
        check_quorum: true,
        is_new: true,
        read_mode: raft::ReadMode::Lease,
        ..raft::Config::new(1)
    };
    let Ok(mut alone) = raft::RawNode::new(&config, raft::MemStorage::new(&[1])) else { return false };
    (0..4 * config.election_ticks).any(|_| {
        alone.tick();
        let ready = alone.ready();
        alone.storage_mut().append(&ready.entries);
        let applied = ready.committed_entries.last().map(|entry| entry.index);
        alone.advance(ready);
        applied.into_iter().for_each(|index| alone.advance_apply(index));
        alone.lease_age().is_some()
    })
}

/// A read that is confirmed, one that needs nobody, and one after the leader was deposed.
pub(super) fn lease_is_shared() -> Check {
    let mut store = with_leases()?;
    store.is_asked(command(&[put("a", "1")]));
    store.replicates()?;
    store.wakes()?;
    let (term, applied) = (store.term(), store.last_index());
    let read = store.is_asked(command(&[get("a")]));
    store.replicates()?;
    ensure!(BY_LEASE, read.succeeded(), "all have answered; the read heard {}", read.describe());
    if !call(core_has_leases) {
        return Ok(());
    }
    let read = reads_by_itself(&store, snap());
    let Some(Answer::Said(result, _)) = read.answer() else {
        return Err(
            BY_LEASE.broken(format!("a read was just confirmed; the next one heard {}", read.describe()))
        );
    };
    let seen = result.snapshot.map(|view| (view.term, view.applied_index));
    ensure!(
        BY_LEASE,
        seen == Some((term, applied)),
        "entry {applied} is applied, in term {term}; a view by lease says (term, applied index) {seen:?}"
    );
    store.hears(msg::heartbeat(THREE, ME, term + 1, INIT));
    store.runs()?;
    let read = reads_by_itself(&store, get("a"));
    let silent = read.answer().is_none();
    ensure!(BY_LEASE, silent, "peer {THREE} leads; a read by lease heard {}", read.describe());
    Ok(())
}

/// A split is proposed, and may be committed elsewhere. How that is done is built in part 3b: until then there is nothing to see.
pub(super) fn lease_is_not_shared_in_a_split() -> Check {
    let mut store = with_leases()?;
    let last = store.last_index();
    let asked = panics::catch(|| {
        store.is_asked(split(&[("m", 8)], 3, false));
        store.runs()
    });
    if asked.is_err() || store.last_index() == last {
        return Ok(());
    }
    store.is_asked(command(&[get("a")]));
    store.runs()?;
    let mut sent = store.sends();
    sent.retain(|sent| sent.msg_type() == MessageType::MsgHeartbeat);
    two_answers(&store, &sent);
    store.runs()?;
    let read = reads_by_itself(&store, get("z"));
    let silent = read.answer().is_none();
    ensure!(
        BY_LEASE,
        silent,
        "the region is being split, and z may be led from elsewhere; a read by lease heard {}",
        read.describe()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn our_core_is_not_spared_the_test_of_leases() {
        assert!(super::core_has_leases());
    }
}
