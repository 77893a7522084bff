//! A minimal model follower for testing leaders. It follows figure 2 of the Raft paper and is short enough to
//! verify by reading.

use proto::eraftpb::{Entry, Message, MessageType};
use raft::{Index, LogId, PeerId, Term};

use super::msg::{self, at};
use super::{Check, Promise, Scoped, ensure};

/// > A leader gives each proposed entry, even one without data, the next index and the current term, appends
/// > it to its log, and sends it to all other members.
///
/// > An append message (`MsgAppend`) carries entries, and identifies the entry just before them by `index`
/// > and `log_term`.
const CONTIGUOUS: Scoped = Promise::new(
    "§5.3, 2a-replication.md#append",
    "the entries of an append have consecutive indexes that follow its previous entry. Their terms never \
     decrease and never exceed the leader's term",
    "a follower could not tell where the entries belong, and logs would diverge",
)
.needed();
/// > A leader has every entry that was committed in an earlier term (Leader Completeness, §5.4).
///
/// > If two logs contain an entry with the same index and term, they are identical up to that entry (Log
/// > Matching, §5.3).
const COMMITTED_ENTRIES_KEPT: Scoped = Promise::new(
    "§5.3, 2a-replication.md#invariants-to-keep-in-mind",
    "two logs that hold an entry of the same index and term are equal up to it, and what is committed is never replaced",
    "a committed entry would be lost",
).needed();

/// How helpful a test follower's hint is when it rejects an append. The hint tells the leader the index at
/// which their logs may match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hints {
    /// The follower gives helpful hints when it rejects an append, so that the leader can skip back quickly.
    /// If its log is too short, the hint is its last entry. Otherwise the hint is the entry before the
    /// rejected one.
    Good,
    /// The follower gives the least helpful hint when it rejects an append. The hint is always the index just
    /// before the rejected one. The leader can therefore move back by only one entry per rejection.
    Poor,
}

/// A minimal, correct Raft follower against which a leader is tested.
#[derive(Clone, Debug)]
pub struct ModelFollower {
    /// The follower's peer id.
    pub id: PeerId,
    /// The follower's current term.
    pub term: Term,
    /// The candidate that the follower voted for in its current term, or 0.
    pub vote: PeerId,
    /// The follower's commit index.
    pub commit: Index,
    /// The messages that the follower has received, oldest first.
    pub heard: Vec<Message>,
    /// The kind of hint that the follower puts in rejections.
    pub hints: Hints,
    snapshot_id: LogId,
    log: Vec<Entry>,
}

impl ModelFollower {
    /// Creates a follower whose log has entries with the given terms, starting at index 1.
    pub fn new(id: PeerId, terms: &[Term]) -> ModelFollower {
        let term = terms.last().copied().unwrap_or(0);
        let log = msg::entries(1, terms);
        ModelFollower {
            id,
            term,
            vote: 0,
            commit: 0,
            heard: Vec::new(),
            hints: Hints::Good,
            snapshot_id: at(0, 0),
            log,
        }
    }

    /// Works like [`ModelFollower::new`], but the follower's rejections let the leader back up by only one
    /// entry at a time.
    pub fn with_poor_hints(id: PeerId, terms: &[Term]) -> ModelFollower {
        ModelFollower { hints: Hints::Poor, ..ModelFollower::new(id, terms) }
    }

    /// Returns the index and term of each entry after the snapshot.
    pub fn log(&self) -> Vec<LogId> {
        self.log.iter().map(|entry| at(entry.index, entry.term)).collect()
    }

    /// Returns the entries after the snapshot.
    pub fn entries(&self) -> &[Entry] {
        &self.log
    }

    /// Returns the index and term of the last entry, or of the snapshot if the log is empty.
    pub fn last(&self) -> LogId {
        self.log.last().map_or(self.snapshot_id, |entry| at(entry.index, entry.term))
    }

    /// Returns the index and term of the snapshot, or (0, 0) if there is none.
    pub fn base(&self) -> LogId {
        self.snapshot_id
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.snapshot_id.index {
            return Some(self.snapshot_id.term);
        }
        let offset = index.checked_sub(self.snapshot_id.index + 1)?;
        self.log.get(offset as usize).map(|entry| entry.term)
    }

    /// Handles a message and returns the response, if any. Fails if no correct leader could have sent the
    /// message.
    pub fn answer(&mut self, message: &Message) -> Check<Option<Message>> {
        self.heard.push(message.clone());
        if message.term > self.term {
            self.term = message.term;
            self.vote = 0;
        }
        Ok(match message.msg_type() {
            MessageType::MsgRequestVote => Some(self.handle_vote_request(message)),
            MessageType::MsgHeartbeat if message.term == self.term => {
                self.commit = self.commit.max(message.commit.min(self.last().index));
                let context = message.context.clone();
                Some(Message { context, ..msg::heartbeat_ok(self.id, message.from, self.term) })
            }
            MessageType::MsgAppend if message.term == self.term => Some(self.handle_append(message)?),
            MessageType::MsgSnapshot if message.term == self.term => Some(self.handle_snapshot(message)),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => {
                Some(msg::append_reject(self.id, message.from, self.term, message.index, self.last()))
            }
            _ => None,
        })
    }

    fn handle_vote_request(&mut self, message: &Message) -> Message {
        let can_vote = self.vote == 0 || self.vote == message.from;
        let up_to_date = at(message.index, message.log_term) >= self.last();
        if message.term == self.term && can_vote && up_to_date {
            self.vote = message.from;
            return msg::grant(self.id, message.from, self.term);
        }
        msg::refuse(self.id, message.from, self.term)
    }

    fn handle_append(&mut self, message: &Message) -> Check<Message> {
        let ids: Vec<LogId> = message.entries.iter().map(|entry| at(entry.index, entry.term)).collect();
        let indexes_follow = ids.iter().zip(message.index + 1..).all(|(id, index)| id.index == index);
        let terms_follow = ids.windows(2).all(|pair| pair[0].term <= pair[1].term)
            && ids.iter().all(|id| id.term >= message.log_term && id.term <= message.term);
        ensure!(CONTIGUOUS, indexes_follow && terms_follow, "{}", msg::describe(message));
        if message.index < self.snapshot_id.index {
            return Ok(msg::append_ok(self.id, message.from, self.term, self.snapshot_id.index));
        }
        if self.term_at(message.index) != Some(message.log_term) {
            return Ok(self.reject(message));
        }
        for entry in &message.entries {
            if self.term_at(entry.index) == Some(entry.term) {
                continue;
            }
            let is_uncommitted = entry.index > self.commit;
            ensure!(
                COMMITTED_ENTRIES_KEPT,
                is_uncommitted,
                "peer {} with commit index {} received an append that conflicts with a committed entry: {}",
                self.id,
                self.commit,
                msg::describe(message)
            );
            self.log.truncate((entry.index - self.snapshot_id.index - 1) as usize);
            self.log.push(entry.clone());
        }
        self.commit = self.commit.max(message.commit.min(msg::end_of(message)));
        Ok(msg::append_ok(self.id, message.from, self.term, msg::end_of(message)))
    }

    fn reject(&self, message: &Message) -> Message {
        let before = message.index.saturating_sub(1).max(self.commit);
        let index = match self.hints {
            Hints::Good => before.min(self.last().index),
            Hints::Poor => before,
        };
        let hint = at(index, self.term_at(index).unwrap_or(0));
        msg::append_reject(self.id, message.from, self.term, message.index, hint)
    }

    fn handle_snapshot(&mut self, message: &Message) -> Message {
        let id = msg::snapshot_id(message);
        if id.index > self.commit {
            match self.term_at(id.index) == Some(id.term) {
                true => self.log.retain(|entry| entry.index > id.index),
                false => self.log.clear(),
            }
            self.snapshot_id = id;
            self.commit = id.index;
        }
        msg::append_ok(self.id, message.from, self.term, self.commit)
    }

    /// Formats the log and the commit index of each of `models`, for failure reports.
    pub fn describe_all(models: &[ModelFollower]) -> String {
        let describe = |model: &ModelFollower| {
            let log = msg::describe_log(&model.log());
            format!("follower {} holds {log} with commit index {}", model.id, model.commit)
        };
        models.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}
