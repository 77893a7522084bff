//! The raftstore, which runs many Raft groups on one store (multi-Raft).
//!
//! A *region* is a key range that is replicated as a unit. A *peer* is the replica of a region on one store.
//! The peers of a region form a Raft group: they replicate one log, and each peer applies the log to its own
//! copy of the data. A store holds peers of many regions. To keep that cheap, all regions share a few threads
//! and two databases: *raftdb* for the Raft logs and *kvdb* for the data. A polling thread (*poller*) handles
//! a batch of regions in each *round*, with one write and one fsync for all of them.
//!
//! # Ownership
//!
//! There are three kinds of finite state machines (FSMs). Each FSM is owned by the thread that is polling it
//! ([`crate::batch`]), and FSMs communicate only through messages:
//!
//! ```text
//!  commands, raft messages, ticks            committed entries, proposals, snapshot tasks
//!      │                                         ┌──────────────────────────┐
//!      ▼                                         │                          ▼
//!  PeerFsm (one per region: Raft, log) ──────────┘        ApplyFsm (one per region: data)
//!      ▲   │ StoreMsg: create, destroy                          │
//!      │   ▼                                                    │ ApplyRes
//!  StoreFsm (one: messages without a peer)        ◄─────────────┘ (to the PeerFsm)
//! ```
//!
//! | on disk | written by | when | fsync |
//! |---|---|---|---|
//! | raftdb: log entries, `RaftLocalState` | the raft poller, in one batch per round | for each `Ready` | if the term, the vote or the entries changed |
//! | kvdb: data, `RaftApplyState` | the apply poller, in one batch per round | entries are applied | not needed, because the Raft log is the write-ahead log |
//! | kvdb: `RegionLocalState`, states of new regions | the apply poller, in the same batch | a split or a membership change is applied | yes, before any response |
//! | kvdb: `RegionLocalState`, states from a snapshot | the raft poller | a `Ready` contains a snapshot | yes, before raftdb is written |
//! | kvdb: tombstone | the raft poller | a peer is destroyed | yes, before raftdb is written |
//! | kvdb: snapshot data, state *Normal* | the region worker | a snapshot is installed | yes |
//! | raftdb: deletion of old entries | the raftlog-gc worker | the log was compacted | kvdb is synced first |
//!
//! # A write, from end to end
//!
//! ```text
//!  1  RaftStorage::async_write        builds a command from the request              client's thread
//!  2  RaftRouter::send_command        puts it into the mailbox of the PeerFsm
//!  3  Peer::propose_raft_command      checks it and proposes it to Raft              raft poller, leader
//!  4  Peer::send_proposals            sends its callback to the ApplyFsm
//!  5  Peer::handle_raft_ready_append  adds its entry to the round's write batch
//!  6  Peer::end_round                 writes and fsyncs once for the whole round
//!  7  Peer::send_messages             sends it to the followers, which do 5 and 6
//!  8  Peer::post_raft_ready           sends it to the ApplyFsm once it is committed
//!  9  Apply::apply_entry              rechecks epoch and range, adds it to a batch   apply poller
//! 10  ApplyContext::write             writes data and applied index atomically
//! 11  Callback::invoke                responds to the client
//! 12  Peer::on_apply_res              reports the applied index to Raft              raft poller
//! ```
//!
//! A leader may do 7 before 6, so that all disks work at the same time.
//!
//! # Files
//!
//! | file | content |
//! |---|---|
//! | `peer_msg_handler.rs` | the loop of a peer, and the dispatch of its messages: start here |
//! | `command.rs`, `peer_message.rs` | requests and Raft messages, validated once when they enter the store |
//! | `msg.rs`, `task.rs` | the messages between FSMs, and the tasks of background workers |
//! | `context.rs`, `router.rs` | the store's dependencies (engines, network, clock, workers), and message routing |
//! | `operation/` | the behavior of peers, one operation per file |
//! | `peer.rs`, `peer/` | the state of a peer, with one file for each of its parts |
//! | `work.rs`, `reads.rs` | the `Ready` that a peer is processing, and its pending `ReadIndex` reads |
//! | `apply.rs` | the state of an apply FSM |
//! | `cache_budget.rs` | the memory limit that all entry caches share |
//! | `disk.rs` | free disk space on this store and on the other stores |
//! | `proposals.rs` | proposed commands that wait to be applied, each of which gets exactly one response |
//! | `local_reader.rs` | lease reads, served on the caller's thread |
//! | `fsm/` | the three FSMs, and the round of a poller |
//! | `peer_storage/` | one peer's log and states on disk, and the snapshot that it generates or installs |
//! | `meta/` | region metadata: keys, values, and checks of ranges and epochs |
//! | `runner/` | background workers for snapshots, range deletion and log garbage collection |
//! | `ticker.rs` | timers for periodic jobs |
//! | `bootstrap.rs`, `system.rs` | initializing a new store, and starting a store with or without threads |
//! | `restore_guard.rs`, `forced.rs` | detection of restored directories, and recovery after the loss of a quorum |
//!
//! # Invariants
//!
//! 1. The state that a message or a response depends on is durable on this store before it is sent.
//! 2. For each peer, the log indexes satisfy `truncated ≤ applied ≤ sent to the apply FSM ≤ committed ≤
//!    last`. `applied ≤ last` also holds after a power loss.
//! 3. A region's data and its applied index are written atomically, so each entry takes effect exactly once.
//! 4. Log entries are deleted only after their effects are durable in kvdb.
//! 5. Each command gets exactly one response: its result, a rejection, or *outcome unknown*.
//! 6. After a failed write or fsync, a store sends no more messages or results.
//!
//! # Differences from TiKV
//!
//! This raftstore has no region merge, no asynchronous log writes and no SST ingestion.

pub mod apply;
pub mod bootstrap;
pub mod cache_budget;
pub mod cmd_resp;
pub mod command;
pub mod context;
pub mod disk;
pub mod error;
pub mod forced;
pub mod fsm;
pub mod local_reader;
pub mod meta;
pub mod msg;
pub mod operation;
pub mod peer;
pub mod peer_message;
pub mod peer_msg_handler;
pub mod peer_storage;
pub mod proposals;
pub mod reads;
pub mod restore_guard;
pub mod router;
pub mod runner;
pub mod system;
pub mod task;
pub mod ticker;
pub mod work;

pub use context::StoreContext;
pub use error::{Error, Result};

/// The id of a region. 0 means no region.
pub type RegionId = u64;
/// The id of a store. 0 means no store.
pub type StoreId = u64;

/// The initial log index of a region that was created by bootstrap or by a split. The region's last, applied
/// and truncated indexes all start here. A peer that was created by a Raft message starts at 0 instead.
pub const RAFT_INIT_LOG_INDEX: u64 = 5;
/// The term of the initial log position, [`RAFT_INIT_LOG_INDEX`].
pub const RAFT_INIT_LOG_TERM: u64 = 5;
/// The `conf_ver` in the epoch of a cluster's first region.
pub const INIT_EPOCH_CONF_VER: u64 = 1;
/// The `version` in the epoch of a cluster's first region.
pub const INIT_EPOCH_VERSION: u64 = 1;
