//! What peers do, one operation a file, each told from its beginning to its end although several state machines run its
//! parts: *propose* (peer FSM, on the leader), *apply* (apply FSM, on every replica), *after apply* (peer FSM again).
//!
//! | operation | file |
//! |---|---|
//! | the way into the log: checks, policy, proposal | [`propose`], [`check`] |
//! | put, delete, delete range | [`mod@write`] |
//! | get, snapshot of the data | [`read`] |
//! | questions to this store alone | [`status`] |
//! | messages of other peers | [`step`] |
//! | a `Ready`: write, send, hand on | [`ready`] |
//! | committed entries | [`apply_committed`] |
//! | shortening the log | [`compact_log`] |
//! | snapshots: making, receiving, installing | [`snapshot`] |
//! | disks that are almost full | [`room`] |
//! | handing over leadership | [`transfer_leader`], [`hand_over`] |
//! | members that come and go | [`change_peer`], [`live_quorum`] |
//! | one region becomes several | [`split`], [`size`] |
//! | comparing the replicas | [`consistency`], [`halt`] |
//! | start and base ticks of a peer | [`life`] |
//! | idle regions | [`hibernate`] |
//! | peers that come into being, and that end | [`create`], [`destroy`] |
//!
//! Each is an `impl Peer` or an `impl Apply` block: the tables in [`super::fsm`] call them and hold no logic of their own.

pub mod admin;
pub mod apply_committed;
pub mod change_peer;
pub mod check;
pub mod compact_log;
pub mod consistency;
pub mod create;
pub mod destroy;
pub mod halt;
pub mod hand_over;
pub mod hibernate;
pub mod life;
pub mod live_quorum;
pub mod propose;
pub mod read;
pub mod ready;
pub mod room;
pub mod size;
pub mod snapshot;
pub mod split;
pub mod status;
pub mod step;
pub mod transfer_leader;
pub mod write;
