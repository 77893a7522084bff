//! Tests of reads and writes in every role, with a lagging apply FSM, and with hibernation.

use kv::engine::Cf::{Default, Lock, Write};
use proto::metapb::Region;

use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::Step::{self, Delete, DeleteRange, Get, Put, Restart};
use crate::unit::fixture::replica::check_histories;
use crate::unit::fixture::words::{region, text};
use crate::unit::{Check, Promise};

/// > Every peer applies each entry once, in log order, with the same result.
///
/// > The command that waits for exactly this entry gets the result, once the batch is written
///
/// > The read lease, the leader's timers and the rest of the store follow any change of leader or role.
const SAME_IN_EVERY_ROLE: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::ready::Peer::handle_raft_ready_append",
    "a command has the same effect and the same response whatever the peer's role is, and however late the \
     peer applies it",
    "the replicas would diverge, and clients would see other data after a change of the leader",
);

/// Tests each kind of command twice in every mode, next to commands that are rejected, and across restarts.
/// The key `z` is outside the region.
pub fn commands_apply_in_every_role() -> Check {
    let histories: [&[Step]; 5] = [
        &[Put(Lock, &["m", "n"]), Get(Lock, "m"), Put(Lock, &["m"]), Get(Lock, "m"), Put(Write, &["m"])],
        &[Put(Write, &["c"]), Delete(Write, "c"), Delete(Lock, "d"), Get(Lock, "d"), Delete(Default, "f")],
        &[Put(Lock, &["c"]), DeleteRange(Lock, "b", "f"), Put(Write, &["u"]), DeleteRange(Write, "t", "x")],
        &[Put(Default, &["b"]), Put(Default, &["d", "z"]), Get(Lock, "z"), DeleteRange(Lock, "t", "z")],
        &[Put(Default, &["c"]), Restart, Delete(Default, "b"), Restart, Get(Default, "c")],
    ];
    let region = Region { start_key: text("a"), end_key: text("y"), ..region(3) };
    check_histories(&SAME_IN_EVERY_ROLE, &region, &Mode::VOTERS, &histories)
}
