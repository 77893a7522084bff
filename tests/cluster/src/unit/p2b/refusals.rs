//! Tests of commands that a store must reject, such as those with the wrong store, peer, epoch or key,
//! and those that Raft does not accept. They also check how a rejection affects the store's other commands.

use harness::panics;
use harness::scope::{Scoped, only_owned};
use kv::engine::Cf;
use proto::errorpb;
use proto::metapb::Region;
use proto::raft_cmdpb::{RaftCmdRequest, Request};

use super::errors::{ERROR_KIND, is_retried, submit};
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    ME, REGION, TWO, command, data, delete_cf, delete_range_cf, describe_region, get, put, region, text,
    transfer_leader,
};
use crate::unit::{Check, Promise, advise, ensure, story};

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

const COMMAND_FAULTS: [Fault; 4] = [Fault::Store, Fault::Peer, Fault::Epoch, Fault::Key];

/// Returns the configuration of a test store whose region covers the keys from `b` to `m`.
fn bounded_region_setup() -> Setup {
    let mut setup = Setup::new(3);
    (setup.region.start_key, setup.region.end_key) = (text("b"), text("m"));
    setup
}

/// Builds a deliberately invalid command. `faults` lists the mistakes to put into it, such as a wrong store
/// id.
///
/// The command normally contains the request `valid`. If `faults` includes `Fault::Key`, it contains
/// `outside`, a request for a key outside the region.
fn invalid_command(faults: &[Fault], (valid, outside): (&Request, &Request)) -> RaftCmdRequest {
    let mut command = command(&[if faults.contains(&Fault::Key) { outside.clone() } else { valid.clone() }]);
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
    let mut error = errorpb::Error::default();
    match fault {
        Fault::Store => {
            error.store_not_match = Some(errorpb::StoreNotMatch { request_store_id: 9, actual_store_id: 1 });
        }
        Fault::NoLeader => {
            error.not_leader = Some(errorpb::NotLeader { region_id: REGION, leader: Some(region.peers[1]) });
        }
        Fault::Peer | Fault::Epoch => {
            error.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions: vec![region.clone()] });
        }
        Fault::Key => {
            error.key_not_in_region = Some(errorpb::KeyNotInRegion {
                key: text(key),
                region_id: REGION,
                start_key: region.start_key.clone(),
                end_key: region.end_key.clone(),
            });
        }
    }
    error
}

/// > `StoreNotMatch` | The command is for another store.
const REJECTS_STORE: Scoped = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "a command that is meant for another store is rejected before it is proposed, with an error that the \
     client retries",
    "after an address is reassigned, a client could be served by a store of another cluster",
)
.owned_by("2b::other_store_is_refused");

/// > `EpochNotMatch` | The command is for another peer.
const REJECTS_PEER: Scoped = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "a command that is meant for another peer is rejected before it is proposed, with an error that the \
     client retries",
    "the client would keep an outdated list of the region's peers",
)
.owned_by("2b::every_fault_is_refused");

/// > `EpochNotMatch` | The epoch differs from the region's in a part that the command depends on.
///
/// > Each `EpochNotMatch` carries the current region.
const REJECTS_EPOCH: Scoped = Promise::new(
    "kv::raftstore::operation::check::Peer::pre_propose_raft_command",
    "a command whose region version differs from the current one is rejected before it is proposed, with an \
     EpochNotMatch error that carries the current region",
    "the client could not correct its region cache without a wasted log entry or a request to the scheduler",
)
.owned_by("2b::other_epoch_is_refused");

/// > Only the leader accepts it.
///
/// > A rejected command gets its error immediately.
const NOT_LEADER: Scoped = Promise::new(
    "2b-store.md#propose",
    "a follower rejects every command immediately, with an error that the client retries",
    "the client would wait for its timeout, or give up a command that the leader would serve",
)
.needed();

/// > Reads and writes depend on the range (`version`).
const IGNORES_CONF_VER: Promise = Promise::new(
    "kv::raftstore::command::CommandBody::epoch_parts",
    "a write whose epoch differs only in its conf_ver is served",
    "after every membership change, the requests in flight would have to be retried",
);

pub fn other_store_is_refused() -> Check {
    only_owned(check_single_faults)
}

/// Tests that a command with an older or a newer region version is rejected, and that the error carries the
/// current region. A different `conf_ver` does not affect the key range.
pub fn other_epoch_is_refused() -> Check {
    only_owned(check_single_faults)?;
    let mut store = Setup::new(3).start_as_leader()?;
    for conf_ver in [0, 9] {
        let mut request = command(&[put("a", "1")]);
        request.header.get_or_insert_default().region_epoch.get_or_insert_default().conf_ver = conf_ver;
        let reply = store.submit(request);
        store.replicate()?;
        ensure!(
            IGNORES_CONF_VER,
            reply.succeeded(),
            "a put with conf_ver {conf_ver} should succeed; the client got {}",
            reply.describe()
        );
    }
    Ok(())
}

/// Tests that a leader rejects a command for another peer, and that a follower rejects every command. Also
/// compares the errors for each defect alone and in pairs with the doc comment.
pub fn every_fault_is_refused() -> Check {
    check_single_faults()?;
    let (mut leader, mut follower) =
        (bounded_region_setup().start_as_leader()?, bounded_region_setup().follower()?);
    for (valid, outside, key) in &requests() {
        for (n, first) in COMMAND_FAULTS.iter().enumerate() {
            for second in &COMMAND_FAULTS[n..] {
                let mut faults = vec![*first, *second];
                faults.dedup();
                let (reply, _) = submit(&mut leader, invalid_command(&faults, (valid, outside)))?;
                advise_error(&reply, &faults, key);
                faults.push(Fault::NoLeader);
                let reply =
                    check_rejection(&mut follower, NOT_LEADER, invalid_command(&faults, (valid, outside)))?;
                advise_error(&reply, &faults, key);
            }
        }
        check_rejection(&mut follower, NOT_LEADER, command(std::slice::from_ref(valid)))?;
    }
    Ok(())
}

/// Returns a valid request of each type, one with a key outside the region, and that key.
fn requests() -> [(Request, Request, &'static str); 4] {
    [
        (put("c", "1"), put("z", "1"), "z"),
        (get("c"), get("a"), "a"),
        (delete_cf("lock", "c"), delete_cf("lock", "m"), "m"),
        (delete_range_cf("", "c", "d"), delete_range_cf("", "c", "z"), "z"),
    ]
}

/// Sends a leader each type of request with each single defect of the header.
fn check_single_faults() -> Check {
    let mut leader = bounded_region_setup().start_as_leader()?;
    for (valid, outside, _) in &requests() {
        check_rejection(&mut leader, REJECTS_STORE, invalid_command(&[Fault::Store], (valid, outside)))?;
        check_rejection(&mut leader, REJECTS_PEER, invalid_command(&[Fault::Peer], (valid, outside)))?;
        for version in [0, 2] {
            let mut request = command(std::slice::from_ref(valid));
            request.header.get_or_insert_default().region_epoch.get_or_insert_default().version = version;
            let reply = check_rejection(&mut leader, REJECTS_EPOCH, request)?;
            let regions =
                reply.error().and_then(|error| error.epoch_not_match).unwrap_or_default().current_regions;
            ensure!(
                REJECTS_EPOCH,
                regions == [bounded_region_setup().region],
                "the region has version 1, and the command {version}; the client got {}, with the regions \
                 {regions:?}",
                reply.describe()
            );
        }
    }
    Ok(())
}

fn check_rejection(store: &mut Store, promise: Scoped, request: RaftCmdRequest) -> Check<Ask> {
    story::forget();
    story::note(format!("store 1 holds peer {ME} of {}", describe_region(&bounded_region_setup().region)));
    let (reply, is_proposed) = submit(store, request)?;
    ensure!(promise, !is_proposed, "the command should be rejected without being proposed, but the log grew");
    ensure!(
        promise,
        is_retried(&reply),
        "the client should get an error and retry, but got {}",
        reply.describe()
    );
    Ok(reply)
}

/// Compares the error of `reply`, if it has one, with that of the first of its `faults`.
fn advise_error(reply: &Ask, faults: &[Fault], key: &str) {
    let Some((error, first)) = reply.error().zip(faults.iter().min()) else { return };
    let expected = expected_error(*first, &bounded_region_setup().region, key);
    advise!(
        ERROR_KIND,
        errorpb::Error { message: String::new(), ..error } == expected,
        "the command's defects are {faults:?}; the client got {}",
        reply.describe()
    );
}

/// > If the command cannot be proposed, responds immediately with an error.
///
/// > If Raft rejects the proposal, `Peer::proposal_refused` converts its error.
const DROPPED_PROPOSAL: Promise = Promise::new(
    "kv::raftstore::operation::propose::Peer::propose_normal",
    "a command whose proposal Raft drops immediately gets an error that the client retries",
    "the command's callback would wait for an entry that was never proposed, and the client would time out",
);

/// Checks that the command `reply` was not silently dropped: either the log has grown beyond the index
/// `last_before`, or the client got an error. Returns whether the client got an error. `when` starts the
/// failure message.
fn check_not_dropped(store: &Store, last_before: u64, reply: &Ask, when: &str) -> Check<bool> {
    let proposed = store.last_index() > last_before;
    let is_rejected = is_retried(reply);
    ensure!(
        DROPPED_PROPOSAL,
        proposed || is_rejected,
        "{when}; the log has not grown, and the client got {}",
        reply.describe()
    );
    Ok(is_rejected)
}

/// The test proposes on a leader with too many uncommitted bytes, and during a leader transfer.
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
        advise!(
            ERROR_KIND,
            second.error().is_some_and(|error| error.server_is_busy.is_some()),
            "{when}; the client got {} instead of ServerIsBusy",
            second.describe()
        );
    }
    store.replicate()?;
    ensure!(
        REJECTION_IS_ISOLATED,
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
    let result = panics::catch(|| {
        store.submit(transfer_leader(region(3).peers[1]));
        store.run_until_idle()
    });
    if result.is_err() {
        return Ok(());
    }
    story::note(format!("a leader transfer to {TWO} is in progress"));
    for key in ["a", "b"] {
        let last = store.last_index();
        let reply = store.submit(command(&[put(key, "1")]));
        store.run_until_idle()?;
        if check_not_dropped(&store, last, &reply, "a command arrives during a leader transfer")? {
            advise!(
                ERROR_KIND,
                reply.error().and_then(|error| error.not_leader)
                    == Some(errorpb::NotLeader { region_id: REGION, leader: None }),
                "during a leader transfer, the client got {} instead of NotLeader without a leader",
                reply.describe()
            );
        }
    }
    Ok(())
}

/// > Rejecting one command must not affect the other commands that the poller handles in the same round.
///
/// > A rejected command gets its error immediately.
const REJECTION_IS_ISOLATED: Promise = Promise::new(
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
    let mut bad = COMMAND_FAULTS.map(|fault| invalid_command(&[fault], requests)).to_vec();
    bad.push(command(&[put("d", &"v".repeat(9_000))]));
    let (mut valid, mut invalid) = (Vec::new(), Vec::new());
    for (n, bad) in bad.into_iter().enumerate() {
        valid.push(store.submit(command(&[put(&format!("k{n}"), "1")])));
        invalid.push(store.submit(bad));
    }
    valid.push(store.submit(command(&[put(&format!("k{}", valid.len()), "1")])));
    store.replicate()?;
    let scenario = "valid and invalid commands were sent together";
    // Other tests check that each invalid command is rejected.
    for (n, reply) in invalid.iter().enumerate() {
        ensure!(
            REJECTION_IS_ISOLATED,
            reply.response().is_some(),
            "{scenario}; invalid command {n} got {}",
            reply.describe()
        );
    }
    let found = data(&store.data(), Cf::Default);
    for (n, reply) in valid.iter().enumerate() {
        ensure!(
            REJECTION_IS_ISOLATED,
            reply.succeeded(),
            "{scenario}; valid command {n} got {}",
            reply.describe()
        );
        ensure!(
            REJECTION_IS_ISOLATED,
            found.contains_key(&format!("k{n}")),
            "{scenario}; valid command {n} put k{n}, but the keys are {:?}",
            found.keys()
        );
    }
    Ok(())
}
