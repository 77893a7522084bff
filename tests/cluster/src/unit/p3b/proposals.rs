//! Tests that an admin command gets the result of its own entry, even if earlier entries are still pending.

use kv::raftstore::system::Job;
use proto::raft_cmdpb::RaftCmdRequest;

use crate::unit::fixture::store::{Setup, answer_of};
use crate::unit::fixture::words::{command, put};
use crate::unit::{Check, Promise, ensure, story};

/// The number of message exchanges in which the followers acknowledge a new leader's first entry.
const EXCHANGES: usize = 5;

/// Checks the response to the valid admin command `request` when the leader's log ends with an entry that is
/// not committed yet, and when it ends with one that is not applied yet.
pub(super) fn check_proposal_after_pending_entry(promise: &Promise, request: &RaftCmdRequest) -> Check {
    check_after_uncommitted_put(promise, request)?;
    check_before_first_entry_is_applied(promise, request)
}

/// Proposes a put and `request` in one round, so that the put is neither persisted nor committed when
/// `request` is appended.
fn check_after_uncommitted_put(promise: &Promise, request: &RaftCmdRequest) -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let write = store.submit(command(&[put("a", "1")]));
    let admin = store.submit(request.clone());
    store.replicate()?;
    // A leader may hold entries back until its next heartbeat.
    store.run_ticks(3)?;
    store.replicate()?;
    ensure!(
        promise,
        write.succeeded() && admin.succeeded(),
        "a put and an admin command were proposed together, and both should succeed; the put got {}, and the \
         admin command got {}",
        write.describe(),
        admin.describe()
    );
    Ok(())
}

/// Proposes `request` on a new leader that has not applied any entry of its own term. The leader may reject
/// the command. But if it appends an entry, the command must succeed.
fn check_before_first_entry_is_applied(promise: &Promise, request: &RaftCmdRequest) -> Check {
    let is_apply = |job: &Job| matches!(job, Job::Apply(_));
    let mut store = Setup::new(3).leader()?;
    story::note("the apply FSM of the new leader is paused".to_owned());
    for _ in 0..EXCHANGES {
        store.take_messages().iter().filter_map(answer_of).for_each(|response| store.deliver(response));
        store.run_except(is_apply)?;
    }
    let last = store.last_index();
    let admin = store.submit(request.clone());
    store.run_except(is_apply)?;
    let is_appended = store.last_index() > last;
    story::note("the apply FSM resumes".to_owned());
    store.replicate()?;
    store.run_ticks(3)?;
    store.replicate()?;
    ensure!(
        promise,
        !is_appended || admin.succeeded(),
        "the admin command was appended as entry {}, and the followers have acknowledged it, but the client \
         got {}",
        last + 1,
        admin.describe()
    );
    Ok(())
}
