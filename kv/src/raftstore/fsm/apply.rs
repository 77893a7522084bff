//! The apply FSM, which dispatches each of its messages to a handler.

use crate::batch::Fsm;
use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::msg::{ApplyMsg, Registration};

/// The FSM that applies one region's committed entries. It wraps an [`Apply`] for the batch system.
pub struct ApplyFsm {
    /// The state of the apply FSM, whose methods handle the messages.
    pub(super) apply: Apply,
}

impl Fsm for ApplyFsm {
    type Message = ApplyMsg;

    fn bytes_of(message: &ApplyMsg) -> u64 {
        message.bytes()
    }

    fn is_stopped(&self) -> bool {
        self.apply.is_destroyed()
    }
}

impl ApplyFsm {
    /// Creates the FSM that applies a peer's committed entries. `registration` holds the starting values that
    /// the peer supplies: its id, region and term, and how far it has applied its log.
    pub fn new(registration: Registration) -> ApplyFsm {
        ApplyFsm { apply: Apply::new(registration) }
    }

    /// Handles one message.
    pub fn on_msg(&mut self, ctx: &mut ApplyContext, message: ApplyMsg) {
        let apply = &mut self.apply;
        match message {
            ApplyMsg::Registration(registration) => apply.handle_registration(*registration),
            ApplyMsg::Proposals(proposals) => apply.handle_proposals(proposals),
            ApplyMsg::Apply { term, entries } => {
                apply.handle_committed_entries(ctx, term, entries);
                apply.count_user_bytes(ctx);
            }
            ApplyMsg::Report => apply.mark_report_urgent(),
            ApplyMsg::Abandon => apply.abandon_proposals(),
            ApplyMsg::Snapshot(task) => apply.handle_snapshot(ctx, task),
            ApplyMsg::Destroy => apply.handle_destroy(ctx),
            ApplyMsg::Noop => {}
        }
    }
}

/// A placeholder control FSM. The batch system requires one, but the apply pollers do not use it.
pub struct ApplyControl;

/// The message type of [`ApplyControl`]. It has no values, because that FSM receives no messages.
pub enum Never {}

impl Fsm for ApplyControl {
    type Message = Never;

    fn bytes_of(message: &Never) -> u64 {
        match *message {}
    }

    fn is_stopped(&self) -> bool {
        false
    }
}
