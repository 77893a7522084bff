//! Tests of proposing commands, and of rejecting them before they enter the log.

use kv::engine::Cf;
use prost::Message as _;
use proto::raft_cmdpb::RaftCmdRequest;

use super::errors::{ERROR_KIND, check_rejected_at_once, is_retried, submit, submit_and_commit};
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{REGION, TWO, command, data, get, log, put, text};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};

/// > `NotLeader` | This peer is not the leader. The error names the leader if it is known.
///
/// > A rejected command gets its error immediately.
const NOT_LEADER: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, 2b-store.md#propose",
    "a peer that is not the leader rejects a command immediately, and names the leader in a NotLeader error \
     if it knows one",
    "the client would have to search for the leader, or wait for its timeout",
);

/// Tests that a follower responds with `NotLeader`, and names the leader if it knows one. A peer that has
/// just started knows none.
pub fn follower_names_the_leader() -> Check {
    let setup = || {
        let mut setup = Setup::new(3);
        setup.config.raft_entry_bytes_max = 100;
        setup
    };
    let leader_hint = |reply: &Ask| reply.error()?.not_leader?.leader.map(|peer| (peer.id, peer.store_id));
    let mut follower = setup().follower()?;
    let reply = check_rejected_at_once(&mut follower, &NOT_LEADER, command(&[put("a", "1")]))?;
    ensure!(
        NOT_LEADER,
        leader_hint(&reply) == Some((TWO, 2)),
        "peer {TWO} on store 2 is the leader; the client got {}, which names {:?}",
        reply.describe(),
        leader_hint(&reply)
    );
    advise_not_leader(&mut follower, "a follower")?;

    let mut store = setup().start()?;
    let reply = check_rejected_at_once(&mut store, &NOT_LEADER, command(&[get("a")]))?;
    ensure!(
        NOT_LEADER,
        is_retried(&reply) && leader_hint(&reply).is_none_or(|(id, _)| id == 0),
        "there is no leader yet; the client got {}, which names {:?}",
        reply.describe(),
        leader_hint(&reply)
    );
    store.run_ticks(20)?;
    advise_not_leader(&mut store, "a peer that campaigns")
}

/// Checks that `NotLeader` takes precedence over the command's size. `role` describes the store's peer.
fn advise_not_leader(store: &mut Store, role: &str) -> Check {
    let reply = check_rejected_at_once(store, &NOT_LEADER, command(&[put("a", &"v".repeat(500))]))?;
    advise!(
        ERROR_KIND,
        reply.error().is_some_and(|error| error.not_leader.is_some()),
        "{role} received a put that is too long, and responded with {} instead of NotLeader",
        reply.describe()
    );
    Ok(())
}

/// > A command from two or more terms ago is rejected.
const STALE_TERM: Convention = Convention::new(
    "conventions.md#commands",
    "a command whose term is more than one behind the peer's is rejected before it is proposed",
    "a client could not use the term to keep a delayed command from being served",
);

/// > `StaleCommand` | The sender gave a term, and it is more than one behind this peer's.
///
/// > A `request_term` of 0 means that the sender gave no term.
const CURRENT_TERM: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, \
     kv::raftstore::operation::check::is_term_stale",
    "a command with the current term, or with none, is served. One with an old term is served, or gets an \
     error that the client retries",
    "a client's valid command would never succeed",
);

pub fn old_term_is_stale() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let term = store.term();
    let cases = [(1, false), (term - 2, false), (term, true), (0, true)];
    for ((header_term, is_valid), request) in
        cases.into_iter().flat_map(|case| [(case, put("a", "1")), (case, get("a"))])
    {
        let mut request = command(&[request]);
        request.header.get_or_insert_default().term = header_term;
        let (reply, is_proposed) = submit_and_commit(&mut store, request)?;
        let seen = format!(
            "the leader is in term {term}, and the command's header has term {header_term}; the client got {}",
            reply.describe()
        );
        ensure!(CURRENT_TERM, reply.succeeded() || (!is_valid && is_retried(&reply)), "{seen}");
        advise!(STALE_TERM, is_valid || !is_proposed, "{seen}");
    }
    Ok(())
}

/// > The keys are checked before the proposal too
const REJECTS_KEY: Convention = Convention::new(
    "conventions.md#commands",
    "a command with any key outside its region is rejected before it is proposed",
    "every peer would have to persist the command, only to reject it when applying it",
);

/// > `KeyNotInRegion` | The command reads or writes a key outside the region.
///
/// > The command is atomic: if one of its changes is invalid, none of them is made.
const KEY_OUTSIDE_REGION: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command, 2b-store.md#write",
    "a command with any key outside its region changes nothing, and gets an error that the client retries",
    "the region would hold a key that clients look for in another region",
);

/// Tests that a command with a key outside the region is rejected, even if a valid request precedes that key.
pub fn impossible_keys_are_refused() -> Check {
    for key in ["a", "m", "z"] {
        let mut setup = Setup::new(3);
        (setup.region.start_key, setup.region.end_key) = (text("b"), text("m"));
        let mut store = setup.start_as_leader()?;
        let scenario = format!("the region covers b..m, and the command has the key {key}");
        for requests in [vec![put(key, "1")], vec![put("c", "1"), put(key, "1")]] {
            let (reply, is_proposed) = submit_and_commit(&mut store, command(&requests))?;
            let found = data(&store.data(), Cf::Default);
            ensure!(
                KEY_OUTSIDE_REGION,
                is_retried(&reply) && found.is_empty(),
                "{scenario}; the client got {}, and the data is {found:?}",
                reply.describe()
            );
            advise!(REJECTS_KEY, !is_proposed, "{scenario}, but it was appended to the log");
        }
        // The get is not committed, because executing it belongs to a later task.
        let (reply, is_proposed) = submit(&mut store, command(&[get(key)]))?;
        ensure!(
            KEY_OUTSIDE_REGION,
            is_proposed || is_retried(&reply),
            "{scenario}; the client got {}",
            reply.describe()
        );
        advise!(REJECTS_KEY, !is_proposed, "{scenario}, but the get was appended to the log");
    }
    Ok(())
}

/// > The error is `RaftEntryTooLarge` if the encoded command is longer than `raft_entry_bytes_max`.
const TOO_LARGE: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal",
    "a command whose encoding is longer than raft_entry_bytes_max is rejected with RaftEntryTooLarge; a \
     shorter one is accepted",
    "an entry that fits into no message would block the log, and after another error the client would retry \
     in vain",
);

/// Tests that a command is rejected if it exceeds the entry size limit by even one byte, and accepted just
/// below the limit. The limit applies to reads too.
pub fn too_large_is_refused() -> Check {
    let value = "v".repeat(500);
    let limit = command(&[put("a", &value)]).encoded_len() as u64;
    // Only `entry_holds_the_command` fails a leader that adds a field to the header.
    for (limit, fits) in [(limit + 16, true), (limit - 1, false), (100, false)] {
        let mut setup = Setup::new(3);
        setup.config.raft_entry_bytes_max = limit;
        let mut store = setup.start_as_leader()?;
        let request = command(&[put("a", &value)]);
        let bytes = request.encoded_len();
        if fits {
            let reply = store.submit(request);
            store.replicate()?;
            ensure!(
                TOO_LARGE,
                reply.succeeded(),
                "the command has {bytes} bytes, and the limit is {limit}; the client got {}",
                reply.describe()
            );
        } else {
            let reply = check_rejected_at_once(&mut store, &TOO_LARGE, request)?;
            let fields = reply.error().and_then(|error| error.raft_entry_too_large);
            let seen = format!(
                "the command has {bytes} bytes, and the limit is {limit}; the client got {}, with {fields:?}",
                reply.describe()
            );
            ensure!(TOO_LARGE, !is_retried(&reply), "{seen}");
            let fields = fields.map(|fields| (fields.region_id, fields.entry_size));
            advise!(ERROR_KIND, fields == Some((REGION, bytes as u64)), "{seen}");
        }
    }
    let mut setup = Setup::new(3);
    setup.config.raft_entry_bytes_max = 100;
    let mut store = setup.start_as_leader()?;
    story::note("reads go through the log, whose entries are limited to 100 bytes".to_owned());
    check_rejected_at_once(&mut store, &TOO_LARGE, command(&[get(&"k".repeat(100))])).map(drop)
}

/// > The entry contains the whole command, including its header
const COMMAND_UNCHANGED: Promise = Promise::new(
    "2b-store.md#propose",
    "the entry holds the unchanged command, including its header",
    "the command's epoch could not be checked when it is applied",
);

pub fn entry_holds_the_command() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let mut request = command(&[put("a", "1"), put("b", "2")]);
    request.header.get_or_insert_default().uuid = text("a name for this command");
    store.submit(request.clone());
    store.run_until_idle()?;
    let log = log(&store.disks.raft.image());
    let last = log.last().map(|entry| RaftCmdRequest::decode(&entry.data[..]));
    ensure!(
        COMMAND_UNCHANGED,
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
const WAITS_FOR_ITS_ENTRY: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::write::Apply::exec_write",
    "each command waits for its own entry, however many are proposed together, and gets its response when \
     that entry is applied",
    "clients would get each other's responses, or wait until another command arrives",
);

/// The test proposes one command, then four together, and then 500.
pub fn each_command_waits_for_its_entry() -> Check {
    let mut setup = Setup::new(3);
    setup.config.messages_per_round = 1_000;
    let mut store = setup.start_as_leader()?;
    let reply = store.submit(command(&[put("a", "0")]));
    store.replicate()?;
    ensure!(
        WAITS_FOR_ITS_ENTRY,
        reply.succeeded(),
        "a put was replicated to all peers; the client got {}",
        reply.describe()
    );
    let replies: Vec<Ask> = (1..=4)
        .map(|n| {
            let value = n.to_string();
            let requests = if n % 2 == 0 { vec![get("a")] } else { vec![put("a", &value); n] };
            store.submit(command(&requests))
        })
        .collect();
    store.replicate()?;
    for (n, reply) in (1..=4).zip(replies) {
        let responses = reply.response().unwrap_or_default().responses;
        let values = Vec::from_iter(responses.into_iter().filter_map(|item| Some(item.get?.value)));
        ensure!(
            WAITS_FOR_ITS_ENTRY,
            reply.succeeded(),
            "four commands were proposed together; the client of command {n} got {}",
            reply.describe()
        );
        let gets = usize::from(n % 2 == 0);
        ensure!(
            WAITS_FOR_ITS_ENTRY,
            values.len() == gets,
            "command {n} has {gets} gets, but got the values {values:?}"
        );
    }
    let puts: Vec<Ask> = (0..500).map(|_| store.submit(command(&[put("a", "1")]))).collect();
    store.replicate()?;
    let failed = puts.iter().find(|reply| !reply.succeeded()).map(Ask::describe);
    ensure!(
        WAITS_FOR_ITS_ENTRY,
        failed.is_none(),
        "500 puts were proposed together; one of the clients got {failed:?}"
    );
    Ok(())
}

/// > A proposed command gets its result only after its entry has been committed and applied.
const WAITS_FOR_MAJORITY: Promise = Promise::new(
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
    for (name, reply) in [("put", &write), ("get", &read)] {
        let is_pending = reply.answer().is_none();
        ensure!(
            WAITS_FOR_MAJORITY,
            is_pending,
            "no follower has responded to the leader; the client's {name} got {}",
            reply.describe()
        );
    }
    store.replicate()?;
    let both_ok = write.succeeded() && read.succeeded();
    ensure!(
        WAITS_FOR_ITS_ENTRY,
        both_ok,
        "all followers have now responded; the put got {}, and the get {}",
        write.describe(),
        read.describe()
    );
    Ok(())
}
