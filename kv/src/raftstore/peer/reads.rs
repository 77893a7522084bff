//! Reads that do not go through the log, and where they wait.

use std::collections::VecDeque;

use crate::raftstore::command::{CommandHeader, ReadOp};
use crate::raftstore::msg::Callback;

/// A read that does not go through the log.
#[derive(Debug)]
pub struct PendingRead {
    /// For whom it is meant.
    pub header: CommandHeader,
    /// What to read.
    pub reads: Vec<ReadOp>,
    /// Gets it.
    pub callback: Callback,
}

/// Reads that do not go through the log, on their way.
///
/// ```text
///   push ──▶ gathered ── one question to Raft at a time ──▶ asked ── confirmed at an index ──▶ confirmed ──▶ served
///                │                                           │                                    │
///                └───────────── this peer leads no more: `NotLeader` ─────────────────────────────┘
/// ```
///
/// A question costs a message to each other peer and back, however many reads it is for. So those that come in while Raft is being
/// asked wait for the answer, and then go together: the busier the store, the fewer questions a read.
#[derive(Debug, Default)]
pub struct PendingReads {
    gathered: Vec<PendingRead>,
    /// In the order of their numbers.
    asked: VecDeque<Asked>,
    /// By the index that each waits for; it rises.
    confirmed: VecDeque<(u64, Vec<PendingRead>)>,
    last_number: u64,
}

/// Reads that Raft was asked about together.
#[derive(Debug)]
struct Asked {
    /// Names them; rises.
    number: u64,
    /// Base tick of the question.
    at: u64,
    reads: Vec<PendingRead>,
}

impl PendingReads {
    /// Adds a read.
    pub fn push(&mut self, read: PendingRead) {
        self.gathered.push(read);
    }

    /// Whether Raft is about to answer a question. An answer that does not come within a base tick may have got lost, and keeps
    /// nobody waiting.
    pub fn expect_answer(&self, now: u64) -> bool {
        self.asked.back().is_some_and(|last| last.at == now)
    }

    /// Whether reads wait for the answer to a question, of whatever tick: it is what they are served by.
    pub fn await_answer(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Whether Raft is to be asked for the gathered reads.
    pub fn are_to_be_asked(&self, now: u64) -> bool {
        !self.gathered.is_empty() && !self.expect_answer(now)
    }

    /// Gives the gathered reads a number, if they are to be asked for.
    pub fn ask(&mut self, now: u64) -> Option<u64> {
        if !self.are_to_be_asked(now) {
            return None;
        }
        self.last_number += 1;
        let (number, reads) = (self.last_number, std::mem::take(&mut self.gathered));
        self.asked.push_back(Asked { number, at: now, reads });
        Some(number)
    }

    /// Raft has confirmed the reads of this number, and with them all that were asked before.
    pub fn confirm(&mut self, number: u64, index: u64) {
        while let Some(asked) = self.asked.pop_front_if(|asked| asked.number <= number) {
            self.confirmed.push_back((index, asked.reads));
        }
    }

    /// Takes out those that Raft was not asked about.
    pub fn take_gathered(&mut self) -> Vec<PendingRead> {
        std::mem::take(&mut self.gathered)
    }

    /// Whether no read waits for anything.
    pub fn is_empty(&self) -> bool {
        self.gathered.is_empty() && self.asked.is_empty() && self.confirmed.is_empty()
    }

    /// Whether confirmed reads wait until more is applied.
    pub fn wait_for_apply(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// Takes out the reads that wait for nothing behind `applied`.
    pub fn take_ready(&mut self, applied: u64) -> Vec<PendingRead> {
        let mut ready = Vec::new();
        while let Some((_, reads)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            ready.extend(reads);
        }
        ready
    }

    /// Takes out all.
    pub fn take_all(&mut self) -> Vec<PendingRead> {
        let asked = self.asked.drain(..).flat_map(|asked| asked.reads);
        let mut all: Vec<PendingRead> = asked.collect();
        all.extend(self.confirmed.drain(..).flat_map(|(_, reads)| reads));
        all.append(&mut self.gathered);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds reads, and returns what Raft is asked then, in this base tick.
    fn ask_after(reads: &mut PendingReads, count: usize, now: u64) -> Option<u64> {
        let read = || PendingRead {
            header: CommandHeader::default(),
            reads: vec![ReadOp::Snap],
            callback: Callback::none(),
        };
        (0..count).for_each(|_| reads.push(read()));
        reads.ask(now)
    }

    #[test]
    fn reads_wait_for_the_answer_to_those_before_them_and_go_together() {
        let mut reads = PendingReads::default();
        assert_eq!(ask_after(&mut reads, 0, 1), None);
        assert_eq!(ask_after(&mut reads, 1, 1), Some(1));
        assert_eq!(ask_after(&mut reads, 2, 1), None);
        assert_eq!(ask_after(&mut reads, 1, 1), None);
        reads.confirm(1, 7);
        assert!(reads.are_to_be_asked(1));
        assert_eq!(reads.take_ready(7).len(), 1, "the answer is for the first alone");
        assert_eq!(ask_after(&mut reads, 0, 1), Some(2));
        reads.confirm(2, 7);
        assert_eq!(reads.take_ready(7).len(), 3);
        assert!(!reads.are_to_be_asked(1));
    }

    #[test]
    fn an_answer_that_got_lost_is_waited_for_until_the_next_tick() {
        let mut reads = PendingReads::default();
        assert_eq!(ask_after(&mut reads, 1, 1), Some(1));
        assert_eq!(ask_after(&mut reads, 1, 1), None);
        assert!(!reads.expect_answer(2) && reads.await_answer(), "a late answer is an answer");
        assert_eq!(ask_after(&mut reads, 0, 2), Some(2));
        reads.confirm(2, 7);
        assert!(!reads.await_answer());
        assert_eq!(reads.take_ready(7).len(), 2, "the later answer counts for both");
    }
}
