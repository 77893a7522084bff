//! Ghost state: the history of the whole group, which only the checker keeps and no single peer knows.

use std::hash::{Hash, Hasher};

use raft::{Index, Term};

use super::peers::PerPeer;

/// One committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommittedEntry {
    /// The entry's term.
    pub term: Term,
    /// Digest of the log up to and including the entry.
    pub prefix_digest: u64,
    /// The checker's estimate of the term in which the entry became committed. This may be later than the
    /// term in which the entry was created.
    ///
    /// The estimate is a lower bound. It is based on the peers that apply the entry or announce it as
    /// committed, and is at least the term of the first peer that does so.
    pub commit_term: Term,
}

/// The history of the whole group, collected from the peers' inputs and outputs.
#[derive(Clone, Debug, Default)]
pub struct GroupHistory {
    /// The leader of each term as (term, leader id), sorted by term.
    leaders: Vec<(Term, u64)>,
    /// (index, term, digest of the log up to that entry) for every entry seen in any log, sorted by index and
    /// term.
    prefix_digests: Vec<(Index, Term, u64)>,
    /// The committed entries. `committed[i]` is the entry at log index `i + 1`.
    committed: Vec<CommittedEntry>,
    /// The votes that were sent, as (voter, term, candidate), sorted by voter and term.
    votes: Vec<(u64, Term, u64)>,
    /// For each peer, the highest term in any message that it has sent.
    pub max_sent_terms: PerPeer,
}

// The hash omits history that does not affect future checks, so that a search treats such states as equal.
impl Hash for GroupHistory {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.leaders.last().hash(state);
        self.committed.hash(state);
        self.votes.hash(state);
    }
}

impl GroupHistory {
    /// Returns the peer that was seen to lead `term`.
    pub fn leader_of(&self, term: Term) -> Option<u64> {
        self.leaders.binary_search_by_key(&term, |&(term, _)| term).ok().map(|at| self.leaders[at].1)
    }

    /// Returns the number of terms that have had a leader.
    pub fn leader_count(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// Records the leader of `term`. If a different leader was already recorded for it, returns that one.
    pub fn record_leader(&mut self, term: Term, leader: u64) -> Option<u64> {
        match self.leaders.binary_search_by_key(&term, |&(term, _)| term) {
            Ok(at) => Some(self.leaders[at].1).filter(|&other| other != leader),
            Err(at) => {
                self.leaders.insert(at, (term, leader));
                None
            }
        }
    }

    /// Returns the digest of the log up to the entry with this index and term, if such an entry was seen. The
    /// empty log has digest 0.
    pub fn prefix_digest(&self, index: Index, term: Term) -> Option<u64> {
        if index == 0 {
            return Some(0);
        }
        let position =
            self.prefix_digests.binary_search_by_key(&(index, term), |&(index, term, _)| (index, term));
        position.ok().map(|at| self.prefix_digests[at].2)
    }

    /// Records `chain`, the hash of a log whose last entry has this `index` and `term`. Returns `false` if a
    /// log with the same last index and term had a different hash. That violates Raft's Log Matching
    /// property.
    pub fn record_prefix_digest(&mut self, index: Index, term: Term, chain: u64) -> bool {
        // Most new prefixes belong at the end of the list.
        let key = (index, term);
        if self.prefix_digests.last().is_none_or(|&(index, term, _)| (index, term) < key) {
            self.prefix_digests.push((index, term, chain));
            return true;
        }
        match self.prefix_digests.binary_search_by_key(&key, |&(index, term, _)| (index, term)) {
            Ok(at) => self.prefix_digests[at].2 == chain,
            Err(at) => {
                self.prefix_digests.insert(at, (index, term, chain));
                true
            }
        }
    }

    /// Returns the highest index known to be committed.
    pub fn commit(&self) -> Index {
        self.committed.len() as Index
    }

    /// Returns the entry committed at `index`, if one is known.
    pub fn committed_entry(&self, index: Index) -> Option<&CommittedEntry> {
        self.committed.get(index.checked_sub(1)? as usize)
    }

    /// Returns the highest index that was committed in a term before `term`.
    pub fn commit_before_term(&self, term: Term) -> Index {
        let later_count = self.committed.iter().rev().take_while(|entry| entry.commit_term >= term).count();
        (self.committed.len() - later_count) as Index
    }

    /// Records `entry` as committed at the index after the highest known one.
    pub fn record_committed(&mut self, entry: CommittedEntry) {
        self.committed.push(entry);
    }

    /// Records a vote that was sent. If the voter already voted for a different candidate in that term,
    /// returns that one.
    pub fn record_vote(&mut self, voter: u64, term: Term, candidate: u64) -> Option<u64> {
        match self.votes.binary_search_by_key(&(voter, term), |&(voter, term, _)| (voter, term)) {
            Ok(at) => Some(self.votes[at].2).filter(|&other| other != candidate),
            Err(at) => {
                self.votes.insert(at, (voter, term, candidate));
                None
            }
        }
    }
}
