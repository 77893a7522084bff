//! Tests of commands that a store must reject, such as those with the wrong store, peer, epoch or key,
//! and those that Raft does not accept. They also check how a rejection affects the store's other commands.

use harness::panics;
use kv::engine::Cf;
use proto::errorpb;
use proto::metapb::Region;
use proto::raft_cmdpb::{RaftCmdRequest, Request};

use super::propose::{PRECEDENCE, check_rejected_at_once};
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    REGION, TWO, command, data, delete_cf, delete_range_cf, error_of, get, pairs, put, region, text,
    transfer_leader,
};
use crate::unit::{Check, Promise, ensure, story};

/// A reason for a store to reject a command, such as a wrong store or epoch. The variants are in the order in
/// which the store must check for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// The command is addressed to the wrong store: it names store 9, but store 1 receives it.
    Store,
    /// The peer that receives the command is not the leader. It must reject the command with `NotLeader`, and
    /// name peer 102 as the leader.
    NoLeader,
    /// The command is addressed to another peer.
    Peer,
    /// The command's region version is wrong.
    Epoch,
    /// The key is not in the region.
    Key,
}

const OF_THE_COMMAND: [Fault; 4] = [Fault::Store, Fault::Peer, Fault::Epoch, Fault::Key];

/// Returns the configuration of a test store whose region covers the keys from `b` to `m`.
fn bounded_region_setup() -> Setup {
    let mut setup = Setup::new(3);
    (setup.region.start_key, setup.region.end_key) = (text("b"), text("m"));
    setup
}

/// Builds a deliberately invalid command. `faults` lists the mistakes to put into it, such as a wrong store
/// id.
///
/// The command normally contains the request `good`. If `faults` includes `Fault::Key`, it contains
/// `outside`, a request for a key outside the region.
fn invalid_command(faults: &[Fault], (good, outside): (&Request, &Request)) -> RaftCmdRequest {
    let mut command = command(&[if faults.contains(&Fault::Key) { outside.clone() } else { good.clone() }]);
    let header = command.header.get_or_insert_default();
    for fault in faults {
        match fault {
            Fault::Store => header.peer.get_or_insert_default().store_id = 9,
            Fault::Peer => header.peer.get_or_insert_default().id = 999,
            Fault::Epoch => header.region_epoch.get_or_insert_default().version += 1,
            Fault::NoLeader | Fault::Key => {}
        }
    }
    command
}

/// Builds the region error that the store must return for a command with the mistake `fault`, such as a wrong
/// store id. The error's human-readable `message` field is left empty.
fn expected_error(fault: Fault, region: &Region, key: &str) -> errorpb::Error {
    let mut told = errorpb::Error::default();
    match fault {
        Fault::Store => {
            told.store_not_match = Some(errorpb::StoreNotMatch { request_store_id: 9, actual_store_id: 1 });
        }
        Fault::NoLeader => {
            told.not_leader = Some(errorpb::NotLeader { region_id: REGION, leader: Some(region.peers[1]) });
        }
        Fault::Peer | Fault::Epoch => {
            told.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: vec![region.clone()] });
        }
        Fault::Key => {
            told.key_not_in_region = Some(errorpb::KeyNotInRegion {
                key: text(key),
                region_id: REGION,
                start_key: region.start_key.clone(),
                end_key: region.end_key.clone(),
            });
        }
    }
    told
}

/// > `EpochNotMatch` | The command is for another peer.
///
/// > Each `EpochNotMatch` carries the current region.
///
/// > `KeyNotInRegion` | The command reads or writes a key outside the region.
const IN_ORDER: Promise = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "an invalid command is rejected, and one with a wrong header before it is proposed; the error names a \
     defect, and has all its fields set",
    "a command for another peer would be executed, or the client would react to the wrong error",
);

/// Tests that every kind of invalid command is rejected with the matching error. Covers each defect alone and
/// in pairs, for each request type, on a leader and on a follower.
pub fn every_fault_is_refused() -> Check {
    let requests = [
        (put("c", "1"), put("z", "1"), "z"),
        (get("c"), get("a"), "a"),
        (delete_cf("lock", "c"), delete_cf("lock", "m"), "m"),
        (delete_range_cf("", "c", "d"), delete_range_cf("", "c", "z"), "z"),
    ];
    let (mut leader, mut follower) =
        (bounded_region_setup().start_as_leader()?, bounded_region_setup().follower()?);
    for (n, first) in OF_THE_COMMAND.iter().enumerate() {
        for second in &OF_THE_COMMAND[n..] {
            for (good, outside, key) in &requests {
                let faults = if first == second { vec![*first] } else { vec![*first, *second] };
                check_rejection(&mut leader, faults.clone(), (good, outside), key)?;
                check_rejection(
                    &mut follower,
                    [faults, vec![Fault::NoLeader]].concat(),
                    (good, outside),
                    key,
                )?;
            }
        }
    }
    for (good, outside, key) in &requests {
        check_rejection(&mut follower, vec![Fault::NoLeader], (good, outside), key)?;
    }
    Ok(())
}

fn check_rejection(
    store: &mut Store,
    faults: Vec<Fault>,
    requests: (&Request, &Request),
    key: &str,
) -> Check {
    let term = store.term();
    let command = invalid_command(&faults, requests);
    let response = if faults == [Fault::Key] {
        // The keys may be checked only when the entry is applied.
        let (last, ask) = (store.last_index(), store.submit(command));
        store.run_until_idle()?;
        if store.last_index() > last {
            store.replicate()?;
        }
        ask.response().unwrap_or_default()
    } else {
        check_rejected_at_once(store, &IN_ORDER, command)?
    };
    let Some(error) = error_of(&response) else {
        return Err(
            IN_ORDER.broken(format!("the key {key} is outside the region, but the client got no error"))
        );
    };
    let Some(first) = faults.iter().min() else { return Ok(()) };
    let told = errorpb::Error { message: String::new(), ..error.clone() };
    let is_told = |fault: &Fault| told == expected_error(*fault, &bounded_region_setup().region, key);
    ensure!(
        if !is_told(first) && faults.iter().any(is_told) { PRECEDENCE } else { IN_ORDER },
        is_told(first) && !error.message.is_empty(),
        "the command's defects are {faults:?}; the client got {error:?}"
    );
    let told = response.header.as_ref().map_or(0, |header| header.current_term);
    ensure!(IN_ORDER, told == term, "the peer is in term {term}, but the rejection carries term {told}");
    Ok(())
}

/// > If the command cannot be proposed, responds immediately with an error.
///
/// > If Raft rejects the proposal, `Peer::proposal_refused` converts its error.
const BY_RAFT: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal",
    "a command whose proposal Raft drops gets an immediate error",
    "the command's callback would wait for an entry that was never proposed, and the client would time out",
);

/// Checks that the command `ask` was not silently dropped: either the log has grown beyond the index
/// `last_before`, or the client got an error. Returns whether the client got an error. `when` starts the
/// failure message.
fn check_not_dropped(store: &Store, last_before: u64, ask: &Ask, when: &str) -> Check<bool> {
    let proposed = store.last_index() > last_before;
    let answered = ask.response().is_some_and(|response| error_of(&response).is_some());
    ensure!(
        BY_RAFT,
        proposed || answered,
        "{when}; the log has not grown, and the client got {}",
        ask.describe()
    );
    Ok(answered)
}

/// Tests that a command whose proposal Raft drops gets an error response. The test proposes on a leader with
/// too many uncommitted bytes, and during a leader transfer.
pub fn refused_by_raft_is_answered() -> Check {
    let mut setup = Setup::new(3);
    setup.config.raft_uncommitted_bytes_max = 1_000;
    let mut store = setup.start_as_leader()?;
    let value = "v".repeat(700);
    let first = store.submit(command(&[put("a", &value)]));
    store.run_until_idle()?;
    let last = store.last_index();
    let second = store.submit(command(&[put("b", &value)]));
    store.run_until_idle()?;
    let when = "700 bytes are uncommitted, the limit is 1000 bytes, and a command adds 700 more";
    if check_not_dropped(&store, last, &second, when)? {
        let error = second.response().and_then(|response| error_of(&response).cloned()).unwrap_or_default();
        let why = error.server_is_busy.map_or(String::new(), |busy| busy.reason);
        ensure!(
            BY_RAFT,
            !why.is_empty(),
            "{when}; the response should be ServerIsBusy with a reason; the client got {}",
            second.describe()
        );
    }
    store.replicate()?;
    ensure!(
        NEIGHBOURS,
        first.succeeded(),
        "the first command, which fits within the limit on uncommitted bytes, got {}",
        first.describe()
    );
    check_rejected_during_transfer()
}

/// Checks that a leader rejects commands during a leader transfer. Passes trivially until part 3a implements
/// transfers.
fn check_rejected_during_transfer() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let asked = panics::catch(|| {
        store.submit(transfer_leader(region(3).peers[1]));
        store.run_until_idle()
    });
    if asked.is_err() {
        return Ok(());
    }
    story::note(format!("a leader transfer to {TWO} is in progress"));
    for key in ["a", "b"] {
        let last = store.last_index();
        let ask = store.submit(command(&[put(key, "1")]));
        store.run_until_idle()?;
        if check_not_dropped(&store, last, &ask, "a command arrives during a leader transfer")? {
            let told = ask.response().and_then(|response| error_of(&response).cloned()).unwrap_or_default();
            let expected = errorpb::NotLeader { region_id: REGION, leader: None };
            ensure!(
                BY_RAFT,
                told.not_leader == Some(expected),
                "during a leader transfer the response should be NotLeader without a leader; the client \
                 got {}, with {:?}",
                ask.describe(),
                told.not_leader
            );
        }
    }
    Ok(())
}

/// > Rejecting one command must not affect the other commands that the poller handles in the same round.
///
/// > A rejected command gets its error immediately.
const NEIGHBOURS: Promise = Promise::new(
    "2b-store.md#propose",
    "a rejected command does not affect the other commands that the peer handles together with it",
    "one client's mistake would cost other clients their writes or responses",
);

/// Tests that a rejected command does not affect the valid commands that are submitted around it in the same
/// poller iteration.
pub fn refused_commands_leave_the_others_alone() -> Check {
    let mut setup = bounded_region_setup();
    setup.config.raft_entry_bytes_max = 5_000;
    let mut store = setup.start_as_leader()?;
    let requests = (&put("c", "1"), &put("z", "1"));
    let mut bad = OF_THE_COMMAND.map(|fault| invalid_command(&[fault], requests)).to_vec();
    bad.push(command(&[put("d", &"v".repeat(9_000))]));
    let mut expected = Vec::new();
    let (mut good, mut refused) = (Vec::new(), Vec::new());
    for (n, bad) in bad.into_iter().enumerate() {
        expected.push(format!("k{n}"));
        good.push(store.submit(command(&[put(&format!("k{n}"), "1")])));
        refused.push(store.submit(bad));
    }
    good.push(store.submit(command(&[put("last", "1")])));
    store.replicate()?;
    for (n, ask) in refused.iter().enumerate() {
        let told = ask.response().is_some_and(|response| error_of(&response).is_some());
        ensure!(
            NEIGHBOURS,
            told,
            "valid and invalid commands were sent together; invalid command {n} got {}",
            ask.describe()
        );
    }
    for (n, ask) in good.iter().enumerate() {
        ensure!(
            NEIGHBOURS,
            ask.succeeded(),
            "valid and invalid commands were sent together; valid command {n} got {}",
            ask.describe()
        );
    }
    let expected: Vec<(&str, &str)> = expected.iter().map(|key| (key.as_str(), "1")).collect();
    let expected = pairs(&[&expected[..], &[("last", "1")]].concat());
    let found = data(&store.data(), Cf::Default);
    ensure!(NEIGHBOURS, found == expected, "the valid commands put {expected:?}; the data is {found:?}");
    Ok(())
}
