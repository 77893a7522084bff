//! The Raft consensus algorithm, as a state machine driven by ticks and messages.
//!
//! Raft replicates a log of commands on several peers, so that a service survives the failure of some of
//! them. Comments cite "the paper" (*In Search of an Understandable Consensus Algorithm*, Ongaro and
//! Ousterhout, extended version) and "the thesis" (*Consensus: Bridging Theory and Practice*, Ongaro).
//!
//! This crate contains only the algorithm, and uses no threads, clocks, sockets or files. The caller supplies
//! the ticks, delivers the messages and writes to the disk. A test can therefore take the caller's place, and
//! control the order of all events.
//!
//! # The caller's loop
//!
//! Three nodes elect a leader, and apply one command:
//!
//! ```
//! use raft::{Config, MemStorage, RawNode};
//!
//! let ids = [1, 2, 3];
//! let mut nodes = ids.map(|id| RawNode::new(&Config::new(id), MemStorage::new(&ids)).unwrap());
//! let (mut is_proposed, mut applied) = (false, Vec::new());
//! for turn in 0..300 {
//!     // 1. Inputs, whenever they come: a tick every 10 ms, say, and commands, which only a leader accepts.
//!     let node = &mut nodes[turn % 3];
//!     node.tick();
//!     is_proposed = is_proposed || node.propose(b"hello".to_vec()).is_ok();
//!     if !node.has_ready() {
//!         continue;
//!     }
//!
//!     // 2. Write in one batch: any snapshot, the entries and the hard state. Sync if `must_sync`.
//!     let mut ready = node.ready();
//!     node.storage_mut().append(&ready.entries);
//!     if let Some(hard_state) = ready.hard_state {
//!         node.storage_mut().set_hard_state(hard_state);
//!     }
//!     let (messages, committed) = (std::mem::take(&mut ready.messages), ready.committed_entries.clone());
//!     node.advance(ready);
//!
//!     // 3. Apply, now or on another thread. A new leader's first entry is empty.
//!     for entry in committed {
//!         node.advance_apply(entry.index);
//!         applied.extend((!entry.data.is_empty()).then_some(entry.data));
//!     }
//!
//!     // 4. Send, only after the write: the state that a message depends on must be durable.
//!     for message in messages {
//!         nodes[message.to as usize - 1].step(message).unwrap();
//!     }
//! }
//! assert_eq!(applied, ["hello"; 3]);
//! ```
//!
//! Inputs may arrive while the caller processes a `Ready`. The caller must finish one `Ready` before it takes
//! the next.
//!
//! # Modules
//!
//! | file | contents |
//! |---|---|
//! | `raw_node.rs`, `ready.rs` | the public interface |
//! | `raft.rs` | the state of a peer, its timers, its role changes, and message dispatch |
//! | `election.rs` | requesting, granting and counting votes |
//! | `replication.rs` | the leader: appending and sending entries, handling responses |
//! | `follower.rs` | the follower: handling appends and heartbeats |
//! | `log.rs`, `unstable.rs` | the log, and its tail that is not persisted yet |
//! | `progress.rs`, `inflight.rs` | the leader's view of each follower's log, and flow control |
//! | `budget.rs`, `uncommitted.rs` | size limits for uncommitted and unapplied entries |
//! | `quorum.rs`, `membership.rs` | majorities; the voters and learners of the group |
//! | `snapshot.rs` | snapshots for peers that are too far behind |
//! | `leader_transfer.rs`, `conf_change.rs` | leader transfer; adding and removing peers |
//! | `read_index.rs`, `read_queue.rs` | reads without a log entry |
//! | `lease.rs` | leader leases |
//! | `malformed.rs` | validation of incoming messages |
//! | `config.rs`, `storage.rs`, `status.rs`, `types.rs`, `error.rs` | configuration, the storage trait, and other public types |
//!
//! # Messages
//!
//! | message | from → to | carries | causes |
//! |---|---|---|---|
//! | `MsgHup` | local | | a campaign |
//! | `MsgBeat` | local | | heartbeats to all |
//! | `MsgPropose` | local, at the leader | `entries` without index and term | appends to all |
//! | `MsgRequestVote` | candidate → voters | `index`, `log_term`: its last entry; `commit`, `commit_term`: its last committed entry | `MsgRequestVoteResponse` |
//! | `MsgRequestVoteResponse` | voter → candidate | `reject`; a rejection also has `commit`, `commit_term` | |
//! | `MsgAppend` | leader → member | `index`, `log_term`: the entry before; `entries`; `commit` | `MsgAppendResponse` |
//! | `MsgAppendResponse` | member → leader | `index`: the last matching entry; or `reject` with the rejected `index`, and a hint in `reject_hint` and `log_term` | more appends |
//! | `MsgHeartbeat` | leader → member | `commit`, capped at the member's matched index; `context` | `MsgHeartbeatResponse` |
//! | `MsgHeartbeatResponse` | member → leader | `context` | an append, if something is missing |
//! | `MsgSnapshot` | leader → member | `snapshot` | `MsgAppendResponse` |
//! | `MsgTransferLeader` | any peer → leader | `from`: the transferee | `MsgTimeoutNow`, once caught up |
//! | `MsgTimeoutNow` | leader → transferee | | a campaign |
//! | `MsgUnreachable`, `MsgSnapStatus` | local | `from`: the peer; `reject`: failed | |
//! | `MsgCheckQuorum` | local, at the leader | | stepping down, if no quorum has responded |
//! | `MsgRequestPreVote`, `MsgRequestPreVoteResponse` | as votes | `term`: the term of the planned campaign | |
//! | `MsgReadIndex`, `MsgReadIndexResp` | member → leader → member | `entries[0].data`: identifies the read; `index` | |
//!
//! The last three rows belong to the extensions (see [`Config::EXTENSIONS`]). `commit` and `commit_term` in
//! votes are needed only for membership changes.
//!
//! Every message from a peer carries the sender's term. If that term is higher, the receiver first becomes a
//! follower in it. A request with a lower term is rejected, so that its sender learns the current term. A
//! response with a lower term is dropped.
//!
//! # Invariants
//!
//! 1. A term has at most one leader (§5.2), because a peer votes once per term and persists its vote before
//!    sending it.
//! 2. A leader never changes or deletes an entry in its own log (§5.3).
//! 3. Two logs that have an entry with the same index and term are equal up to that entry (§5.3, Log
//!    Matching).
//! 4. A leader's log has every entry that was committed in an earlier term (§5.4, Leader Completeness).
//! 5. `applied ≤ commit ≤ last`, and only `last` can decrease.
//! 6. Acknowledged state is durable, because messages are sent after the writes that they depend on.
//!
//! With check-quorum, one more invariant holds:
//!
//! 7. A peer that has heard from a leader votes for no candidate, including itself, for `election_ticks` of
//!    its own clock, even if it sees higher terms. The only exception is a leader transfer (thesis §4.2.3,
//!    §6.4.1).
//!
//! Each type's doc lists its own invariants, and `check` asserts them in the same order.
//!
//! # How it differs from the paper
//!
//! - Heartbeats are separate messages without a log position, so a heartbeat never appends entries.
//! - A rejected append carries a hint, so that the leader can skip a whole conflicting term at once (end of
//!   §5.3).
//! - Appends are pipelined: the leader sends the next one before the previous one is acknowledged.
//! - A membership change takes effect when it is *applied*, whereas in thesis §4.1 it does so when it is
//!   appended. To keep changes from overlapping, the leader accepts a change only after it has applied the
//!   previous one, and a peer with a committed but unapplied change does not campaign.
//! - Vote requests and rejections carry the commit index, so that the group can recover if its leader fails
//!   during a membership change.
//!
//! # Not implemented
//!
//! - Joint consensus (§6). Single-server changes are sufficient.
//! - Sending snapshots in chunks (§7). The caller decides how to transfer them.
//! - Client sessions (§8). They belong in the state machine.
//! - Forwarding proposals to the leader. The caller can find out which peer is the leader.

mod budget;
mod conf_change;
mod config;
mod election;
mod error;
mod follower;
mod inflight;
mod leader_transfer;
mod lease;
mod log;
mod malformed;
mod membership;
mod outbox;
mod progress;
pub mod quorum;
mod raft;
mod raw_node;
mod read_index;
mod read_queue;
mod ready;
mod replication;
mod role;
mod snapshot;
mod status;
mod storage;
mod trace;
mod types;
mod uncommitted;
mod unstable;

pub use config::{Config, ReadMode};
pub use error::{Error, Result, StorageError};
pub use inflight::InflightMax;
pub use log::RaftLog;
pub use membership::Membership;
pub use progress::Progress;
pub use raft::Raft;
pub use raw_node::RawNode;
pub use ready::{ReadState, Ready, SnapshotStatus, SoftState};
pub use status::{ProgressState, ProgressStatus, Role, Status};
pub use storage::{MemStorage, RaftState, Storage, data_bytes, limit_bytes};
pub use trace::{Brief, brief};
pub use types::{Index, LogId, NONE, PeerId, Term, Ticks};
