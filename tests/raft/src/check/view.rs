//! The checker's view of one running peer: a mirror of its log, and a record of what it has received and
//! sent.

use proto::eraftpb::HardState;
use raft::{Index, LogId, Ready, Role, SoftState, Status, Term};

use super::peers::{Group, PeerSet, PerPeer};
use crate::disk::Image;

/// A special index that means "nothing to persist". The checker uses it in place of the index of a peer's
/// first new log entry once the peer has returned all new entries in a `Ready`.
pub const CLEAN: Index = Index::MAX;

/// The checker's copy of a log: each entry's term, and a digest of each prefix whose contents are known.
#[derive(Clone, Debug, Default)]
pub struct ShadowLog {
    base_index: Index,
    /// The entries' terms. `terms[i]` is the term at index `base + i`.
    terms: Vec<Term>,
    /// Digests of the log's prefixes. `prefix_digests[i]` is the digest of all entries up to index `base +
    /// i`.
    prefix_digests: Vec<u64>,
}

impl ShadowLog {
    /// Creates the checker's copy of an empty log that starts after the entry `base`. `chain` is the digest
    /// of all entries up to and including `base`.
    pub fn new(base: LogId, chain: u64) -> ShadowLog {
        ShadowLog { base_index: base.index, terms: vec![base.term], prefix_digests: vec![chain] }
    }

    /// Returns the index before the first entry.
    pub fn base_index(&self) -> Index {
        self.base_index
    }

    /// Returns the index and term of the last entry.
    pub fn last_id(&self) -> LogId {
        let term = self.terms.last().copied().unwrap_or_default();
        LogId { term, index: self.base_index + self.terms.len() as u64 - 1 }
    }

    /// Returns the term at `index`, or `None` if the index is outside the log.
    pub fn term(&self, index: Index) -> Option<Term> {
        self.terms.get(index.checked_sub(self.base_index)? as usize).copied()
    }

    /// Returns the digest of all entries up to `index`, or `None` if the checker does not know it. The
    /// checker learns an entry's data only when a `Ready` returns it.
    pub fn prefix_digest(&self, index: Index) -> Option<u64> {
        self.prefix_digests.get(index.checked_sub(self.base_index)? as usize).copied()
    }

    /// Drops everything from `index` on.
    pub fn truncate(&mut self, index: Index) {
        let keep = (index.saturating_sub(self.base_index) as usize).max(1);
        self.terms.truncate(keep);
        self.prefix_digests.truncate(keep);
    }

    /// Appends an entry of `term` to the checker's copy of the log. Its contents are unknown until a `Ready`
    /// returns it.
    pub fn push(&mut self, term: Term) {
        self.terms.push(term);
    }

    /// Records `chain` as the digest of all entries up to `index`, and forgets the digests of later indexes.
    /// Those of all earlier indexes must already be recorded.
    pub fn set_prefix_digest(&mut self, index: Index, chain: u64) {
        self.prefix_digests.truncate(index.saturating_sub(self.base_index) as usize);
        self.prefix_digests.push(chain);
    }
}

/// The checker's copy of a peer's durable state, as of its last refresh from the disk.
#[derive(Clone, Debug, Default)]
pub struct DurableState {
    /// The durable term, vote and commit index.
    pub hard_state: HardState,
    /// The index before the first entry.
    base_index: Index,
    /// The terms of the durable entries. `terms[i]` is the term at index `base + i`.
    terms: Vec<Term>,
}

impl DurableState {
    /// Updates the checker's copy of a peer's durable state from `image`, the contents of its disk. `from` is
    /// the lowest log index that may have changed since the last update.
    pub fn refresh(&mut self, image: &Image, from: Index) {
        self.hard_state = image.hard_state;
        if from == Index::MAX {
            return;
        }
        if self.terms.is_empty()
            || from <= self.base_index.max(image.base.index)
            || from > self.last_index() + 1
        {
            self.base_index = image.base.index;
            self.terms.clear();
            self.terms.push(image.base.term);
            self.terms.extend(image.entries.iter().map(|entry| entry.term));
            return;
        }
        self.terms.truncate((from - self.base_index) as usize);
        let new = &image.entries[(from - image.base.index - 1) as usize..];
        self.terms.extend(new.iter().map(|entry| entry.term));
    }

    /// Returns the index of the last durable entry.
    pub fn last_index(&self) -> Index {
        self.base_index + (self.terms.len() as u64).saturating_sub(1)
    }

    /// Returns the term of the durable entry at `index`, if the log has one.
    pub fn term(&self, index: Index) -> Option<Term> {
        self.terms.get(index.checked_sub(self.base_index)? as usize).copied()
    }

    /// Returns whether entry `id` is durable, either in the log or in a snapshot.
    pub fn contains_entry(&self, id: LogId) -> bool {
        match id.index.checked_sub(self.base_index) {
            None => true,
            Some(nth) => self.terms.get(nth as usize) == Some(&id.term),
        }
    }
}

/// The checker's record of what one peer did in one term: whom it voted for, whether it campaigned, and how
/// much of its log is known to match the leader's.
#[derive(Clone, Copy, Debug, Default)]
pub struct TermRecord {
    /// The Raft term in which the peer cast the vote and did the other things that this struct records.
    pub term: Term,
    /// The candidate that the peer voted for.
    pub vote: u64,
    /// The peer's last entry when it campaigned, if it was a candidate in this term.
    pub last_id_at_campaign: Option<LogId>,
    /// The index up to which the peer's log is known to match the log of the leader of `term`. The checker
    /// derives it from the appends and snapshots that the peer has accepted from that leader.
    pub proven_match_index: Index,
}

/// The checker's record of a peer's time as leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaderRecord {
    /// The term that the peer leads or last led.
    pub term: Term,
    /// The highest index that each follower has acknowledged to this leader.
    pub acked: PerPeer,
    /// The peers that were fully caught up while they were the target of a leader transfer.
    pub caught_up: PeerSet,
    /// For each peer, the number of ticks since the leader last sent it a message that only leaders send,
    /// such as a heartbeat or an append.
    pub ticks_since_sent: PerPeer,
    /// Whether the leader's latest input was a tick, which came when it had nothing left to persist.
    pub has_just_ticked: bool,
}

/// The checker's own copies of a peer's timers. They count the ticks on the peer's election timer and in its
/// leader transfer, so that the checker can tell whether a timeout comes too early or too late.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    /// Ticks since the last event after which the peer is required to reset its election timer.
    pub since_required_reset: u32,
    /// Ticks since the last event after which the peer is allowed to reset its election timer.
    pub since_allowed_reset: u32,
    /// Ticks since the leader started the transfer to its current target.
    pub since_transfer_start: u32,
}

/// The checker's record of the state, entries and messages that a peer has returned in its `Ready`s, and of
/// those that it must still return.
#[derive(Clone, Debug, Default)]
pub struct ReadyRecord {
    /// The peer's latest hard state that is on disk, or that a `Ready` has asked to persist.
    pub hard_state: HardState,
    /// The role and leader id that a `Ready` last reported, or `None` before the first `Ready`.
    pub soft_state: Option<SoftState>,
    /// The allowed range for the index of the first entry in the peer's next `Ready`, as (lowest, highest).
    /// The highest is [`CLEAN`] if the peer need not persist any entries, and the lowest if it must not.
    pub unstable_from: (Index, Index),
    /// The first index and the last entry of the `Ready` that has been taken but not advanced yet.
    pub outstanding_entries: Option<(Index, LogId)>,
    /// Whether a `Ready` has been taken but not advanced yet.
    pub is_outstanding: bool,
    /// Index of the last committed entry that a `Ready` has returned.
    pub committed: Index,
    /// The index and term of a snapshot that the peer has accepted, but has not yet passed to the application
    /// in a `Ready`.
    pub snapshot: Option<LogId>,
    /// The append acknowledgements in the last `Ready`, as (term of the message, acknowledged index, term of
    /// that entry).
    pub acks: Vec<(Term, Index, Term)>,
    /// Hashes of the vote and heartbeat messages in the peer's last `Ready`. The checker uses them to detect
    /// a peer that returns the same message again in its next `Ready`. They are cleared when the peer gets
    /// new input, because it may then have a reason to resend.
    pub vote_and_heartbeat_hashes: Vec<u64>,
    /// Whether the next `Ready` is the first since the peer started.
    pub is_first_ready: bool,
    /// Whether the peer has yet to respond to a vote request that was not stale.
    pub owes_vote_response: bool,
    /// Whether the peer has yet to respond to an append that was not stale.
    pub owes_append_response: bool,
}

/// Everything that the checker has recorded about one running peer.
#[derive(Clone, Debug, Default)]
pub struct PeerView {
    /// The peer's most recent status.
    pub now: Status,
    /// The membership according to the peer.
    pub group: Group,
    /// The checker's copy of the peer's log: the term of each entry, and digests of their contents.
    pub log: ShadowLog,
    /// The peer's durable state.
    pub durable: DurableState,
    /// One record for each term that the peer has been in since it started, sorted by term. Each holds the
    /// peer's vote, its campaign, and how far its log matches the leader's.
    pub term_records: Vec<TermRecord>,
    /// The peers that granted this peer their vote in the current term.
    pub votes_granted: PeerSet,
    /// The checker's record of the term in which the peer leads or last led. It includes what each follower
    /// has acknowledged, and how long ago the leader last contacted it.
    pub leader_record: LeaderRecord,
    /// The voters at the time when the peer last raised its commit index.
    pub commit_voters: PeerSet,
    /// The ticks that have passed on the peer's election timer and in its leader transfer.
    pub timers: Timers,
    /// What the peer has returned in its `Ready`s so far, and what it must still return.
    pub ready_record: ReadyRecord,
    /// The peers that were named as the target in leader transfer requests to this peer. This includes
    /// requests that it only has to forward to the leader.
    pub requested_transferees: PeerSet,
    /// Indexes of the membership changes among the entries that the peer's `Ready`s have returned.
    pub conf_changes: Vec<Index>,
    /// The requested reads, as (context, the group's commit index at the time of the request).
    pub reads: Vec<(Vec<u8>, Index)>,
}

impl PeerView {
    /// Returns whether `peer` is a voter that has acknowledged the whole log of this leader, which has `status`.
    pub fn is_caught_up(&self, peer: u64, status: &Status) -> bool {
        self.group.voters.contains(peer) && self.leader_record.acked.get(peer) >= status.last.index
    }

    /// Returns the index of a committed but unapplied membership change in the peer's log, if any.
    pub fn unapplied_conf_change(&self) -> Option<Index> {
        let is_unapplied = |&index: &Index| self.now.applied < index && index <= self.now.commit;
        self.conf_changes.iter().copied().find(is_unapplied)
    }

    /// Returns the record of the peer's actions in `term`, if it was in that term.
    pub fn term_record(&self, term: Term) -> Option<&TermRecord> {
        // Search backwards, because the requested term is almost always the last.
        self.term_records.iter().rev().find(|record| record.term <= term).filter(|record| record.term == term)
    }

    /// Returns the checker's record of the peer's vote, campaign and replicated log in `term`, which is the
    /// peer's current term. Creates the record if necessary.
    pub fn term_record_mut(&mut self, term: Term) -> &mut TermRecord {
        if self.term_records.last().is_none_or(|record| record.term < term) {
            self.term_records.push(TermRecord { term, ..TermRecord::default() });
        }
        let at = self.term_records.iter().rposition(|record| record.term <= term).unwrap_or(0);
        &mut self.term_records[at]
    }

    /// Records that the peer's log entries from index `from` on are new or changed. The peer's next `Ready`
    /// must return them for persisting.
    ///
    /// That `Ready` is allowed to start earlier and repeat unchanged entries. `lowest` is the earliest index
    /// at which it may start.
    pub fn mark_dirty(&mut self, lowest: Index, from: Index) {
        let ready_record = &mut self.ready_record;
        let mut low = lowest.min(from);
        if let Some((first, last)) = ready_record.outstanding_entries.filter(|_| ready_record.is_outstanding)
            && from <= last.index
        {
            // Entries of the outstanding write were replaced. The core cannot tell how much of that write is
            // valid, so it may repeat all of it.
            low = low.min(first);
        }
        ready_record.unstable_from =
            (ready_record.unstable_from.0.min(low), ready_record.unstable_from.1.min(from));
    }

    /// Returns whether the peer is the leader.
    pub fn is_leader(&self) -> bool {
        self.now.role == Role::Leader
    }

    /// Records that `ready` has been taken but not advanced yet.
    pub fn set_outstanding_ready(&mut self, ready: &Ready) {
        let first_and_last = ready.entries.first().zip(ready.entries.last());
        self.ready_record.outstanding_entries =
            first_and_last.map(|(first, last)| (first.index, LogId { term: last.term, index: last.index }));
        self.ready_record.is_outstanding = true;
    }

    /// Records that the outstanding `Ready` has been advanced, while the log ends at `last_index`.
    pub fn advance(&mut self, last_index: Index) {
        self.ready_record.is_outstanding = false;
        // If the written entries were replaced and then restored, the disk has them. The peer may write them
        // again, but need not, unless a snapshot is about to replace the log on disk.
        if let Some((_, written)) = self.ready_record.outstanding_entries
            && self.ready_record.unstable_from.1 <= written.index
            && self.ready_record.snapshot.is_none()
            && self.log.term(written.index) == Some(written.term)
        {
            self.ready_record.unstable_from.1 =
                if written.index < last_index { written.index + 1 } else { CLEAN };
        }
    }
}
