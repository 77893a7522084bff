//! Tests of confirmed reads in a `Ready`, and of backpressure from a lagging state machine.

use proto::eraftpb::{Message, MessageType::MsgReadIndexResp};
use raft::{Index, Ready};

use super::{expect_ready, pending_ready, persist_and_advance};
use crate::unit::fixture::Setup;
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > Once a majority of the voters, including the leader, has repeated it, that read and all earlier ones are
/// > confirmed.
///
/// > A follower keeps no record of its requests, and treats every such response as a confirmed read.
///
/// > The next `Ready` returns all confirmed reads in `read_states`, in order and only once, even if there is
/// > no other work.
const CONFIRMED: Promise = Promise::new(
    "thesis §6.4, 2a-extensions.md#read-index",
    "a confirmed read is in the next Ready, even if that contains nothing else, and in no later one",
    "the client that reads would wait forever, or be answered twice",
);

/// Returns the context and index of each read in a `Ready`.
fn read_states(ready: &Ready) -> Vec<(String, Index)> {
    let name = |context: &[u8]| String::from_utf8_lossy(context).into_owned();
    ready.read_states.iter().map(|read| (name(&read.context), read.index)).collect()
}

/// The test covers a single voter, a leader whose followers respond, and a follower whose leader responds.
pub fn confirmed_read_is_handed_out_once() -> Check {
    let mut single_voter = Setup::raw(1, 1).leader()?;
    let mut leader = Setup::raw(1, 3).start()?;
    leader.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    leader.exchange_with(&mut models)?;
    let mut follower = Setup::raw(1, 3).hard(1, 0, 0).start()?;
    follower.receive(msg::heartbeat(2, 1, 1, 0))?;
    for name in ["a", "b"] {
        single_voter.call().read_index(name);
        leader.call().read_index(name);
    }
    leader.handle_readys()?;
    ensure!(
        CONFIRMED,
        leader.reads.is_empty(),
        "no peer has responded, but a read is already confirmed: {:?}",
        leader.reads
    );
    for heartbeat in leader.take_messages().into_iter().filter(|message| message.to == 2) {
        if let Some(response) = models[0].answer(&heartbeat)? {
            leader.answer = leader.call().step(response);
        }
    }
    for name in ["a", "b"] {
        let response = Message { index: 1, ..msg::read_index(2, 1, 1, name) };
        follower.answer = follower.call().step(Message { msg_type: MsgReadIndexResp as i32, ..response });
    }
    for (name, mut peer) in [
        ("alone", single_voter),
        ("a leader whose heartbeats got responses", leader),
        ("a follower", follower),
    ] {
        let ready = expect_ready(
            CONFIRMED,
            &mut peer,
            &format!("{name}: reads were confirmed, and nothing else changed"),
        )?;
        let confirmed = read_states(&ready);
        let is_expected = confirmed == [("a".to_owned(), 1), ("b".to_owned(), 1)];
        ensure!(
            CONFIRMED,
            is_expected,
            "{name}: the reads \"a\" and \"b\" were confirmed at index 1; the Ready has {confirmed:?}"
        );
        persist_and_advance(&mut peer, ready);
        let repeated = read_states(&pending_ready(&mut peer));
        ensure!(
            CONFIRMED,
            repeated.is_empty(),
            "{name}: one Ready had the reads \"a\" and \"b\", and the next Ready should have none, but had \
             {repeated:?}"
        );
    }
    situations::check_reads()
}

/// > No more committed entries are returned while those that the caller has not applied yet total
/// > `max_unapplied_bytes`.
///
/// > The entry that crosses it is still returned, but no later one.
const UNAPPLIED_BYTES_LIMIT: Promise = Promise::new(
    "2a-rawnode.md#ready, raft::config::Config",
    "a Ready contains no committed entries while those that were returned but not yet applied total \
     max_unapplied_bytes. The entry that reaches the limit is still returned, and the rest follow as soon \
     as the total drops",
    "a state machine that is slower than the log would fill the memory",
);

/// Tests that `Ready`s stop returning committed entries while too many bytes are waiting to be applied. The
/// test commits nine entries of 3 bytes each, and applies a few at a time.
pub fn slow_state_machine_is_not_buried() -> Check {
    for limit in [1, 6, 7] {
        let mut setup = Setup::raw(1, 3).log(&[1; 9]);
        setup.config.max_unapplied_bytes = limit;
        let mut peer = setup.start()?;
        peer.answer = peer.call().step(msg::append(2, 1, 1, msg::at(9, 1), &[], 9));
        let (mut returned, mut applied): (Vec<Index>, Index) = (Vec::new(), 0);
        while applied < 9 {
            for _ in 0..20 {
                if peer.core.has_ready() {
                    let ready = peer.call().ready();
                    returned.extend(ready.committed_entries.iter().map(|entry| entry.index));
                    persist_and_advance(&mut peer, ready);
                }
            }
            let last = returned.last().copied().unwrap_or(0);
            let unapplied_bytes = 3 * (last - applied);
            let is_within_limit = last > applied && unapplied_bytes < limit + 3;
            ensure!(
                UNAPPLIED_BYTES_LIMIT,
                is_within_limit,
                "max_unapplied_bytes is {limit}, and the applied index is {applied}; {unapplied_bytes} \
                 unapplied bytes were returned: {returned:?}"
            );
            ensure!(
                UNAPPLIED_BYTES_LIMIT,
                !peer.core.has_ready(),
                "max_unapplied_bytes ({limit}) is reached, but has_ready() is true"
            );
            applied = last;
            peer.call().advance_apply(applied);
        }
        ensure!(
            UNAPPLIED_BYTES_LIMIT,
            returned.iter().copied().eq(1..=9),
            "max_unapplied_bytes is {limit}, and 9 entries are committed; returned for applying: {returned:?}"
        );
    }
    Ok(())
}
