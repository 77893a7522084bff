//! Tests of leader transfer.

use proto::eraftpb::MessageType;
use raft_tests::unit::msg;

use super::identity::check_every_transfer_target;
use crate::unit::fixture::store::{Setup, answer_of};
use crate::unit::fixture::stores::Stores;
use crate::unit::fixture::words::{REGION, TWO, command, put, region, transfer_leader};
use crate::unit::{Check, Promise, ensure};

/// > A leader transfer changes no replicated state, so it is not written to the log. The leader passes the
/// > request to its Raft core and responds immediately.
///
/// > `callback` is called before this function returns
const NO_ENTRY: Promise = Promise::new(
    "3b-regions.md#transfer, kv::raftstore::operation::transfer_leader::Peer::propose_transfer_leader",
    "a leader transfer request is passed to Raft and gets an immediate response, without a log entry",
    "if the transfer were a log entry, every peer would repeat the transfer whenever it replays its log \
     after a restart",
);

/// The test transfers leadership to peer 102, which is up to date and only needs `MsgTimeoutNow`.
pub fn transfer_is_no_entry() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    store.take_messages();
    let last = store.last_index();
    let reply = store.submit(transfer_leader(region(3).peers[1]));
    store.run_until_idle()?;
    ensure!(
        NO_ENTRY,
        store.last_index() == last,
        "a leader transfer should add no log entry, but the last index went from {last} to {}",
        store.last_index()
    );

    ensure!(NO_ENTRY, reply.succeeded(), "the client got {}", reply.describe());
    let sent = store.take_messages();
    let recipients: Vec<u64> =
        msg::of_kind(&sent, MessageType::MsgTimeoutNow).iter().map(|message| message.to).collect();
    ensure!(
        NO_ENTRY,
        !recipients.is_empty() && recipients.iter().all(|id| *id == TWO),
        "the transfer target {TWO} is up to date, but MsgTimeoutNow was sent to the peers {recipients:?}"
    );
    Ok(())
}

/// Tests that a leader transfer proceeds even if it is requested while an entry is in flight to the target,
/// as is usual under a write load.
fn lagging_peer_can_become_leader() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(command(&[put("a", "1")]));
    store.run_until_idle()?;
    let reply = store.submit(transfer_leader(region(3).peers[1]));
    let mut got_timeout_now = false;
    for _ in 0..5 {
        store.run_until_idle()?;
        let sent = store.take_messages();
        got_timeout_now |=
            msg::of_kind(&sent, MessageType::MsgTimeoutNow).iter().any(|message| message.to == TWO);
        sent.iter().filter_map(answer_of).for_each(|response| store.deliver(response));
        store.run_ticks(1)?;
    }
    ensure!(
        LEADERSHIP_MOVES,
        got_timeout_now,
        "the transfer to {TWO} was requested while an entry was in flight; the target has now caught up, \
         but got no MsgTimeoutNow; the client got {}",
        reply.describe()
    );
    Ok(())
}

pub fn only_a_voter_is_asked_to_lead() -> Check {
    check_every_transfer_target()
}

/// > Normally the transferee becomes the leader shortly afterwards, once it has caught up with the log.
const LEADERSHIP_MOVES: Promise = Promise::new(
    "3b-regions.md#transfer",
    "leadership moves to the requested peer, and the region keeps serving",
    "a draining or overloaded store would keep its load",
);

pub fn leadership_moves() -> Check {
    let mut stores = Stores::start(3)?;
    for n in 0..3 {
        let leader = stores.leader(REGION)?;
        let to = region(3).peers[leader as usize % 3];
        stores.request_ok(&LEADERSHIP_MOVES, REGION, &transfer_leader(to))?;
        let goal = format!("leadership to move from store {leader} to store {}", to.store_id);
        stores
            .tick_until(&LEADERSHIP_MOVES, &goal, |stores| stores.leader_of(REGION) == Some(to.store_id))?;
        stores.request_ok(&LEADERSHIP_MOVES, REGION, &command(&[put("a", &n.to_string())]))?;
    }
    lagging_peer_can_become_leader()
}
