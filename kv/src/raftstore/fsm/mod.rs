//! The three kinds of FSMs that the batch systems run. The peer FSM's messages are handled in
//! [`super::peer_msg_handler`].
//!
//! | file | content | polled by |
//! |---|---|---|
//! | `peer.rs` | the peer FSM, one per region, which drives Raft and writes the log | the raft pollers |
//! | `store.rs` | the store FSM, which handles messages without a peer and store-wide timers | the raft pollers, as their control FSM |
//! | `apply.rs` | the apply FSM, one per region, which writes the data | the apply pollers |
//! | `handler.rs` | one round of a poller, including the write that persists all its `Ready`s | |
//! | `round.rs` | the limit on the bytes that a raft poller handles in one round | |

pub mod apply;
pub mod handler;
pub mod peer;
pub mod round;
pub mod store;
