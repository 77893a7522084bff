//! The behavior of peers, with one operation per file. An operation that goes through the log has three stages, which
//! share its file although they run in different FSMs: *propose* (peer FSM of the leader), *apply* (apply FSM of
//! every replica) and *after apply* (peer FSM of every replica).
//!
//! | operation | file |
//! |---|---|
//! | checking a command and proposing it to Raft | [`propose`], [`check`] |
//! | put, delete, delete range | [`mod@write`] |
//! | get, and taking a view of the data | [`read`] |
//! | status queries, which need no log entry | [`status`] |
//! | receiving Raft messages | [`step`] |
//! | role changes, and passing on messages and committed entries | [`ready`] |
//! | applying committed entries | [`apply_committed`] |
//! | log compaction | [`compact_log`], [`idle_log`] |
//! | generating, receiving and installing snapshots | [`snapshot`] |
//! | handling disks that are almost full | [`room`] |
//! | leader transfer | [`transfer_leader`], [`hand_over`], [`live_target`] |
//! | membership changes | [`change_peer`], [`live_quorum`] |
//! | region splits and split checks | [`split`], [`size`] |
//! | consistency checks | [`consistency`], [`halt`] |
//! | starting a peer, and its base ticks | [`life`] |
//! | hibernation of idle regions, and fewer ticks for lightly used ones | [`hibernate`], `slow_ticks` |
//! | creating and destroying peers | [`create`], [`destroy`] |
//!
//! The files add methods to `Peer` and `Apply`. [`super::peer_msg_handler`] and the apply FSM dispatch
//! their messages to these methods.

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
pub mod idle_log;
pub mod life;
pub mod live_quorum;
pub mod live_target;
pub mod propose;
pub mod read;
#[allow(unused_imports, reason = "students' solutions of the guided level use them")]
pub mod ready;
pub mod room;
pub mod size;
mod slow_ticks;
pub mod snapshot;
pub mod split;
pub mod status;
pub mod step;
pub mod transfer_leader;
pub mod write;
