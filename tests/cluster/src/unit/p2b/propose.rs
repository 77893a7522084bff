//! Tests of proposing commands, and of rejecting them before they enter the log.

use prost::Message as _;
use proto::raft_cmdpb::{RaftCmdRequest, RaftCmdResponse};

use super::answers::TERM;
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{REGION, TWO, command, describe, error_of, get, log, put, region, text};
use crate::unit::{Check, Promise, ensure, story};

/// Submits a command, and checks that the store rejects it immediately, without appending it to the Raft log.
/// Returns the error response.
pub(in crate::unit) fn check_rejected_at_once(
    store: &mut Store,
    promise: &Promise,
    request: RaftCmdRequest,
) -> Check<RaftCmdResponse> {
    let before = store.last_index();
    let ask = store.submit(request);
    store.run_until_idle()?;
    let last = store.last_index();
    ensure!(
        promise,
        last == before,
        "the command should be rejected without being proposed, but the log grew from index {before} to \
         {last}"
    );
    let Some(response) = ask.response() else {
        return Err(promise.broken(format!(
            "the command should be rejected immediately; the client got {}",
            ask.describe()
        )));
    };
    ensure!(
        promise,
        error_of(&response).is_some(),
        "the command should be rejected; the client got {}",
        describe(&response)
    );
    Ok(response)
}

/// > If a command has several defects, the error reports by convention the first
pub(super) const PRECEDENCE: Promise = Promise::new(
    "2b-store.md#propose",
    "by convention, a command with several defects gets the error of the first one in the table of \
     `pre_propose_raft_command`, and its size is checked last",
    "the client would act on the opinion of a peer that may be out of date, and need another round trip",
);

/// > `NotLeader` | This peer is not the leader. The error names the leader if it is known.
///
/// > A rejected command gets its error immediately.
const NOT_LEADER: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, 2b-store.md#propose",
    "a peer that is not the leader rejects a command immediately with NotLeader, and names the leader if \
     it knows one",
    "the client would wait for its timeout, and then try the same store again",
);

/// Tests that a follower responds with `NotLeader`, and names the leader if it knows one. A peer that has
/// just started knows none.
pub fn follower_names_the_leader() -> Check {
    let setup = || {
        let mut setup = Setup::new(3);
        setup.config.raft_entry_bytes_max = 100;
        setup
    };
    let mut store = setup().follower()?;
    let response = check_rejected_at_once(&mut store, &NOT_LEADER, command(&[put("a", "1")]))?;
    let told = error_of(&response).and_then(|error| error.not_leader);
    let leader = told.and_then(|told| told.leader).map(|peer| (peer.id, peer.store_id));
    ensure!(
        NOT_LEADER,
        told.is_some(),
        "peer {TWO} leads, so the response should be NotLeader; the client got {}",
        describe(&response)
    );
    ensure!(
        NOT_LEADER,
        leader == Some((TWO, 2)),
        "peer {TWO} on store 2 is the leader, but the NotLeader error names {leader:?}"
    );
    // NotLeader takes precedence over the command's size.
    let response = check_rejected_at_once(&mut store, &NOT_LEADER, command(&[put("a", &"v".repeat(500))]))?;
    let is_told = error_of(&response).is_some_and(|error| error.not_leader.is_some());
    ensure!(
        PRECEDENCE,
        is_told,
        "peer {TWO} is the leader; a put that is too long was sent to a follower, and got {}",
        describe(&response)
    );

    let mut store = setup().start()?;
    let response = check_rejected_at_once(&mut store, &NOT_LEADER, command(&[get("a")]))?;
    let told = error_of(&response).and_then(|error| error.not_leader);
    ensure!(
        NOT_LEADER,
        told.is_some(),
        "there is no leader yet, so the response should be NotLeader; the client got {}",
        describe(&response)
    );
    let leader = told.and_then(|told| told.leader).map_or(0, |peer| peer.id);
    ensure!(NOT_LEADER, leader == 0, "there is no leader yet, but NotLeader names {leader}");

    // A peer that campaigns is no leader either.
    store.run_ticks(20)?;
    let response = check_rejected_at_once(&mut store, &NOT_LEADER, command(&[put("a", &"v".repeat(500))]))?;
    ensure!(
        PRECEDENCE,
        error_of(&response).is_some_and(|error| error.not_leader.is_some()),
        "the peer is campaigning; a put that is too long got {}",
        describe(&response)
    );
    Ok(())
}

/// > `StaleCommand` | The sender gave a term, and it is more than one behind this peer's.
///
/// > A `known` of 0 means that the sender gave no term.
const STALE_TERM: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, \
     kv::raftstore::operation::check::is_term_stale",
    "by convention, a command whose term is more than one behind the peer's is rejected with StaleCommand; \
     one with the current term, or 0, is accepted",
    "a client could not use the term to keep a delayed command from being served",
);

/// Tests that a leader rejects a command with `StaleCommand` if the term in its header is too old.
pub fn old_term_is_stale() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let term = store.term();
    let cases = [(1, false), (term - 2, false), (term, true), (0, true)];
    for ((header_term, fine), request) in
        cases.into_iter().flat_map(|case| [(case, put("a", "1")), (case, get("a"))])
    {
        let mut request = command(&[request]);
        request.header.get_or_insert_default().term = header_term;
        if fine {
            let ask = store.submit(request);
            store.replicate()?;
            ensure!(
                STALE_TERM,
                ask.succeeded(),
                "the leader is in term {term}, and the command's header has term {header_term}; the client \
                 got {}",
                ask.describe()
            );
        } else {
            let response = check_rejected_at_once(&mut store, &STALE_TERM, request)?;
            let stale = error_of(&response).is_some_and(|error| error.stale_command.is_some());
            ensure!(
                STALE_TERM,
                stale,
                "the leader is in term {term}, and the command's header has term {header_term}; the client \
                 got {}",
                describe(&response)
            );
        }
    }
    Ok(())
}

/// > `StoreNotMatch` | The command is for another store.
const STORE: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "a command that is meant for another store is rejected with StoreNotMatch",
    "after an address is reassigned to another machine, clients would write to the wrong cluster",
);

/// Tests that store 1 rejects a command that is addressed to store 9.
pub fn other_store_is_refused() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let mut request = command(&[put("a", "1")]);
    request.header.get_or_insert_default().peer.get_or_insert_default().store_id = 9;
    let response = check_rejected_at_once(&mut store, &STORE, request)?;
    let told = error_of(&response).and_then(|error| error.store_not_match);
    let told = told.map(|told| (told.request_store_id, told.actual_store_id));
    ensure!(
        STORE,
        told == Some((9, 1)),
        "the command is addressed to store 9, and this is store 1, so the response should be \
         StoreNotMatch; the client got {}, with the store ids {told:?}",
        describe(&response)
    );
    Ok(())
}

/// > `EpochNotMatch` | The epoch differs from the region's in a part that the command depends on.
///
/// > Each `EpochNotMatch` carries the current region.
///
/// > Reads and writes depend on the range (`version`).
const EPOCH: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, \
     kv::raftstore::command::CommandBody::epoch_parts",
    "a command whose region version differs from the current one is rejected with EpochNotMatch, which \
     carries the current region",
    "after a split, a client with a stale region cache would write to a region that no longer owns its keys",
);

/// Tests that a command with an older or a newer region version is rejected, and that the error carries the
/// current region.
pub fn other_epoch_is_refused() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    for version in [0, 2] {
        let mut request = command(&[put("a", "1")]);
        let header = request.header.get_or_insert_default();
        header.region_epoch.get_or_insert_default().version = version;
        let response = check_rejected_at_once(&mut store, &EPOCH, request)?;
        let Some(told) = error_of(&response).and_then(|error| error.epoch_not_match.clone()) else {
            return Err(EPOCH.broken(format!(
                "the command's header has version {version}, but the region has version 1, so the response \
                 should be EpochNotMatch; the client got {}",
                describe(&response)
            )));
        };
        let regions = told.current_regions;
        ensure!(
            EPOCH,
            regions == [region(3)],
            "the EpochNotMatch error should carry the current region, but lists the regions {regions:?}"
        );
    }
    // A different `conf_ver` does not affect the key range, so puts must still succeed.
    for conf_ver in [0, 9] {
        let mut request = command(&[put("a", "1")]);
        request.header.get_or_insert_default().region_epoch.get_or_insert_default().conf_ver = conf_ver;
        let ask = store.submit(request);
        store.replicate()?;
        ensure!(
            EPOCH,
            ask.succeeded(),
            "a put with conf_ver {conf_ver} should succeed; the client got {}",
            ask.describe()
        );
    }
    Ok(())
}

/// > `KeyNotInRegion` | The command reads or writes a key outside the region.
const KEY: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "by convention, a command with any key outside its region is rejected before it is proposed",
    "every peer would have to persist the command, only to reject it when applying it",
);

/// Tests that a command with a key outside the region is never appended to the log, even if a valid request
/// precedes that key.
pub fn impossible_keys_are_refused() -> Check {
    let mut setup = Setup::new(3);
    setup.region.start_key = text("b");
    setup.region.end_key = text("m");
    let mut store = setup.start_as_leader()?;
    for key in ["a", "m", "z"] {
        for requests in [vec![put(key, "1")], vec![put("c", "1"), put(key, "1")], vec![get(key)]] {
            let response = check_rejected_at_once(&mut store, &KEY, command(&requests))?;
            let told = error_of(&response).is_some_and(|error| error.key_not_in_region.is_some());
            ensure!(
                KEY,
                told,
                "the region covers b..m, and the command has the key {key}; the client got {}",
                describe(&response)
            );
        }
    }
    Ok(())
}

/// > The error is `RaftEntryTooLarge` if the encoded command is longer than `raft_entry_bytes_max`.
const TOO_LARGE: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal",
    "a command whose encoding is longer than raft_entry_bytes_max is rejected with RaftEntryTooLarge; a \
     shorter one is accepted",
    "Raft never splits an entry, so one that fits into no message blocks the log forever",
);

/// Tests that a command is rejected if it exceeds the entry size limit by even one byte, and accepted just
/// below the limit. The limit applies to reads too.
pub fn too_large_is_refused() -> Check {
    let value = "v".repeat(500);
    let limit = command(&[put("a", &value)]).encoded_len() as u64;
    for (limit, fits) in [(limit + 1, true), (limit - 1, false), (100, false)] {
        let mut setup = Setup::new(3);
        setup.config.raft_entry_bytes_max = limit;
        let mut store = setup.start_as_leader()?;
        let request = command(&[put("a", &value)]);
        let bytes = request.encoded_len();
        if fits {
            let ask = store.submit(request);
            store.replicate()?;
            ensure!(
                TOO_LARGE,
                ask.succeeded(),
                "the command has {bytes} bytes, and the limit is {limit}; the client got {}",
                ask.describe()
            );
        } else {
            let response = check_rejected_at_once(&mut store, &TOO_LARGE, request)?;
            let told = error_of(&response).and_then(|error| error.raft_entry_too_large);
            ensure!(
                TOO_LARGE,
                told.is_some_and(|told| (told.region_id, told.entry_size) == (REGION, bytes as u64)),
                "the command has {bytes} bytes, and the limit is {limit}; the client got {}, with \
                 {told:?}",
                describe(&response)
            );
        }
    }
    let mut setup = Setup::new(3);
    setup.config.raft_entry_bytes_max = 100;
    let mut store = setup.start_as_leader()?;
    story::note("reads go through the log, whose entries are limited to 100 bytes".to_owned());
    check_rejected_at_once(&mut store, &TOO_LARGE, command(&[get(&"k".repeat(100))])).map(drop)
}

/// > The entry contains the whole command, including its header
const AS_IT_CAME: Promise = Promise::new(
    "2b-store.md#propose",
    "the entry holds the unchanged command, including its header",
    "the command's epoch could not be checked when it is applied",
);

/// Tests that a proposed log entry decodes to the unchanged command.
pub fn entry_holds_the_command() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let mut request = command(&[put("a", "1"), put("b", "2")]);
    request.header.get_or_insert_default().uuid = text("a name for this command");
    store.submit(request.clone());
    store.run_until_idle()?;
    let log = log(&store.disks.raft.image());
    let last = log.last().map(|entry| RaftCmdRequest::decode(&entry.data[..]));
    ensure!(
        AS_IT_CAME,
        last.as_ref().is_some_and(|last| last.as_ref() == Ok(&request)),
        "the log entry should hold the unchanged command, but holds {last:?}"
    );
    Ok(())
}

/// > Records `callback` with the index and term of that entry, for the apply FSM.
///
/// > The command that waits for exactly this entry gets the result, once the batch is written
///
/// > Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
/// > type for each.
const ITS_OWN: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::write::Apply::exec_write",
    "each command waits for its own entry, however many are proposed together, and gets its response when \
     that entry is applied",
    "clients would get each other's responses, or wait until another command arrives",
);

/// Tests that each command gets the response for its own log entry. The test proposes one command, then four
/// together, and then 500.
pub fn each_command_waits_for_its_entry() -> Check {
    let mut setup = Setup::new(3);
    setup.config.messages_per_round = 1_000;
    let mut store = setup.start_as_leader()?;
    let ask = store.submit(command(&[put("a", "0")]));
    store.replicate()?;
    ensure!(ITS_OWN, ask.succeeded(), "a put was replicated to all peers; the client got {}", ask.describe());
    let asks: Vec<Ask> = (1..=4)
        .map(|n| {
            let value = n.to_string();
            let requests = if n % 2 == 0 { vec![get("a")] } else { vec![put("a", &value); n] };
            store.submit(command(&requests))
        })
        .collect();
    store.replicate()?;
    for (n, ask) in (1..=4).zip(asks) {
        let count = ask.response().map_or(0, |response| response.responses.len());
        let expected = if n % 2 == 0 { 1 } else { n };
        ensure!(
            ITS_OWN,
            ask.succeeded(),
            "four commands were proposed together; the client of command {n} got {}",
            ask.describe()
        );
        ensure!(ITS_OWN, count == expected, "command {n} has {expected} requests, but got {count} responses");
        let told =
            ask.response().and_then(|response| response.header).map_or(0, |header| header.current_term);
        ensure!(
            TERM,
            told == store.term(),
            "the peer is in term {}, but the response carries term {told}",
            store.term()
        );
    }
    let many: Vec<Ask> = (0..500).map(|_| store.submit(command(&[put("a", "1")]))).collect();
    store.replicate()?;
    let unlucky = many.iter().find(|ask| !ask.succeeded()).map(Ask::describe);
    ensure!(
        ITS_OWN,
        unlucky.is_none(),
        "500 puts were proposed together; one of the clients got {unlucky:?}"
    );
    Ok(())
}

/// > A proposed command gets its result only after its entry has been committed and applied.
const NOT_BEFORE: Promise = Promise::new(
    "2b-store.md#propose",
    "a command gets no response before a majority holds its entry",
    "an acknowledged write would be lost if the leader failed",
);

/// Tests that a leader does not respond to a client before a majority has the command in its log. The test
/// sends a put and a get to the leader of three peers. Both must stay pending until the followers have
/// acknowledged their entries.
pub fn nothing_is_answered_before_a_majority_has_it() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let write = store.submit(command(&[put("a", "1")]));
    let read = store.submit(command(&[get("a")]));
    store.run_until_idle()?;
    for (name, ask) in [("put", &write), ("get", &read)] {
        let silent = ask.answer().is_none();
        ensure!(
            NOT_BEFORE,
            silent,
            "no follower has responded to the leader; the client's {name} got {}",
            ask.describe()
        );
    }
    store.replicate()?;
    let both = write.succeeded() && read.succeeded();
    ensure!(
        ITS_OWN,
        both,
        "all followers have now responded; the put got {}, and the get {}",
        write.describe(),
        read.describe()
    );
    Ok(())
}
