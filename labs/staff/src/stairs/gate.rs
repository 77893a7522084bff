//! Makes a complete Raft core behave like that of a student who has not reached the later tasks. `stairs.rs` adds
//! this module to the core, and lists what to withhold in `TINYKV_WITHHELD`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use proto::eraftpb::{Message, MessageType};

static WITHHELD: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| std::env::var("TINYKV_WITHHELD").unwrap_or_default().lines().map(String::from).collect());

thread_local! {
    /// The number of calls to the core's public functions that are in progress.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Returns whether a function, a type of message or a behaviour is withheld.
pub fn is_withheld(item: &str) -> bool {
    WITHHELD.contains(item)
}

/// A call of a public function that is in progress.
pub struct Call;

impl Call {
    /// Starts a call of the function with this `label`. Only the core itself may call a withheld function.
    pub fn enter(label: &str) -> Call {
        if DEPTH.get() == 0 && is_withheld(label) {
            todo!("{label}");
        }
        DEPTH.set(DEPTH.get() + 1);
        Call
    }

    /// Returns the message that a peer in `term` handles in place of `message`. Of a withheld type, only the
    /// message's term has an effect.
    pub fn receive(&self, message: Message, term: u64) -> Option<Message> {
        let is_stale = message.term != 0 && message.term < term;
        if is_stale || !is_withheld(&format!("receive {:?}", message.msg_type())) {
            return Some(message);
        }
        let (msg_type, Message { from, to, .. }) = (MessageType::MsgRequestVoteResponse.into(), &message);
        let rejection = Message { msg_type, from: *from, to: *to, reject: true, ..Message::default() };
        (message.term > term).then_some(Message { term: message.term, ..rejection })
    }

    /// Returns `messages` without those of withheld types.
    pub fn send(&self, mut messages: Vec<Message>) -> Vec<Message> {
        messages.retain(|message| !is_withheld(&format!("send {:?}", message.msg_type())));
        messages
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}
