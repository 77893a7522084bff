//! A simulated disk that distinguishes durable writes from unsynced ones.
//!
//! Writes enter a queue and are visible to the peer immediately. [`Disk::sync`] makes all of them durable,
//! and a crash keeps a *prefix* of the queue, like a write-ahead log that ends at its first corrupt record.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use harness::rng;
use prost::Message as _;
use proto::eraftpb::{ConfState, Entry, HardState, Message, Snapshot, SnapshotMetadata};
use raft::{Index, LogId, NONE, RaftState, Ready, Storage, StorageError, Term, limit_bytes};

/// Everything that one peer keeps on disk: its log, its hard state, and its state machine.
///
/// The state machine is a digest of all commands applied so far (see [`chain`]): two peers that applied the
/// same commands have the same digest. A snapshot carries it as its data.
#[derive(Clone, Debug, Default, Hash)]
pub struct Image {
    /// Term, vote and commit index.
    pub hard_state: HardState,
    /// The index and term of the last entry that was compacted or replaced by a snapshot. The log starts
    /// right after it.
    pub base: LogId,
    /// The log; `entries[0]` has index `base.index + 1`.
    pub entries: Vec<Entry>,
    /// The last entry that the state machine has applied.
    pub applied: LogId,
    /// The state machine's whole state: a digest of all commands that it has applied.
    pub digest: u64,
    /// Membership as of `applied`.
    pub conf_state: Arc<ConfState>,
}

/// Returns the digest of a log that ends with `entry`, where `before` is the digest of all earlier entries.
/// Equal digests mean equal logs.
pub fn chain(before: u64, entry: &Entry) -> u64 {
    let mut digest = before ^ 0x9e37_79b9_7f4a_7c15;
    for part in [entry.index, entry.term, entry.entry_type as u64, entry.data.len() as u64] {
        digest = mix(digest ^ part);
    }
    let (chunks, rest) = entry.data.as_chunks();
    for chunk in chunks {
        digest = mix(digest ^ u64::from_le_bytes(*chunk));
    }
    rest.iter().fold(digest, |digest, &byte| mix(digest ^ u64::from(byte)))
}

/// Returns a digest of a message's contents.
pub fn message_digest(message: &Message) -> u64 {
    let Message {
        msg_type,
        to,
        from,
        term,
        log_term,
        index,
        ref entries,
        commit,
        ref snapshot,
        reject,
        reject_hint,
        ref context,
        commit_term,
    } = *message;
    let kind = (msg_type as u64) << 1 | u64::from(reject);
    let numbers = [from << 32 | to, term, log_term, index, commit, commit_term, reject_hint];
    let mut digest = entries.iter().fold(numbers.into_iter().fold(kind, rng::fold), chain);
    if !context.is_empty() {
        digest = rng::fold_bytes(digest, context);
    }
    snapshot.iter().fold(digest, |digest, snapshot| rng::fold_bytes(digest, &snapshot.encode_to_vec()))
}

/// Hashes a 64-bit value, so that a change of any input bit affects all output bits.
pub fn mix(bits: u64) -> u64 {
    let bits = (bits ^ (bits >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    let bits = (bits ^ (bits >> 29)).wrapping_mul(0xa076_1d64_78bd_642f);
    bits ^ (bits >> 32)
}

/// Returns the state machine digest that `snapshot` carries, or `None` if its data is not an 8-byte digest.
pub fn snapshot_digest(snapshot: &Snapshot) -> Option<u64> {
    Some(u64::from_be_bytes(snapshot.data.as_ref().try_into().ok()?))
}

/// Returns the index and term of the last entry that `snapshot` covers, or zeros if it has no metadata.
pub fn snapshot_id(snapshot: &Snapshot) -> LogId {
    snapshot.metadata.as_ref().map_or(LogId::default(), |meta| LogId { term: meta.term, index: meta.index })
}

/// One write to the simulated disk, which stays queued until the next sync.
#[derive(Clone, Debug, Hash)]
enum Write {
    Append(Vec<Entry>),
    HardState(HardState),
    Install(Snapshot),
    Compact(LogId),
    Applied {
        id: LogId,
        digest: u64,
        conf_state: Arc<ConfState>,
    },
    /// Several writes of which a crash keeps all or none.
    Batch(Vec<Write>),
}

impl Image {
    /// Index of the last entry.
    pub fn last_index(&self) -> Index {
        self.base.index + self.entries.len() as u64
    }

    /// Returns the term at `index`, if that index is in the log or is the one just before it.
    pub fn term(&self, index: Index) -> Option<Term> {
        match index.checked_sub(self.base.index)? {
            0 => Some(self.base.term),
            nth => self.entries.get(nth as usize - 1).map(|entry| entry.term),
        }
    }

    /// Applies `write` to the disk's contents. Returns the lowest log index that it may have changed, or
    /// `Index::MAX` if it wrote no entries and no snapshot.
    fn apply(&mut self, write: &Write) -> Index {
        match write {
            Write::Append(entries) => return self.append(entries),
            Write::HardState(hard_state) => self.hard_state = *hard_state,
            Write::Install(snapshot) => return self.install_snapshot(snapshot),
            Write::Compact(id) => self.compact(*id),
            Write::Applied { id, digest, conf_state } => {
                (self.applied, self.digest, self.conf_state) = (*id, *digest, conf_state.clone());
            }
            Write::Batch(writes) => {
                return writes.iter().fold(Index::MAX, |first, write| first.min(self.apply(write)));
            }
        }
        Index::MAX
    }

    fn append(&mut self, entries: &[Entry]) -> Index {
        let Some(first) = entries.first() else { return Index::MAX };
        // Rules check what a Ready hands out before it is written: these cases never get here with the checks
        // on.
        let keep = first.index.saturating_sub(self.base.index + 1) as usize;
        self.entries.truncate(keep);
        self.entries.extend(entries.iter().filter(|entry| entry.index > self.base.index).cloned());
        first.index
    }

    fn install_snapshot(&mut self, snapshot: &Snapshot) -> Index {
        self.base = snapshot_id(snapshot);
        self.entries.clear();
        self.applied = self.base;
        self.digest = snapshot_digest(snapshot).unwrap_or_default();
        let conf_state = snapshot.metadata.as_ref().and_then(|meta| meta.conf_state.clone());
        self.conf_state = Arc::new(conf_state.unwrap_or_default());
        self.hard_state.term = self.hard_state.term.max(self.base.term);
        self.hard_state.commit = self.hard_state.commit.max(self.base.index);
        0
    }

    fn compact(&mut self, id: LogId) {
        let drop = id.index.saturating_sub(self.base.index) as usize;
        self.entries.drain(..drop.min(self.entries.len()));
        self.base = id;
    }
}

/// A simulated disk, with a durable image and a queue of unsynced writes.
#[derive(Clone, Debug, Hash)]
pub struct Disk {
    unsynced_image: Image,
    durable_image: Image,
    unsynced_writes: VecDeque<Write>,
    /// The lowest index of the durable log that may have changed since the checker last read it.
    lowest_changed_index: Index,
    /// Whether [`Storage::snapshot`] reports that the snapshot is still being generated.
    pub snapshot_busy: bool,
    /// An injected fault: while this is true, every attempt to read log entries from this disk returns an
    /// error.
    pub unreadable: bool,
    /// Whether reading the term of any entry fails.
    pub terms_unreadable: bool,
}

impl Disk {
    /// Returns the disk of a peer in a new group with these `voters`.
    pub fn new(voters: &[u64]) -> Disk {
        Disk::with_conf_state(ConfState { voters: voters.to_vec(), learners: Vec::new() })
    }

    /// Returns a disk with an empty log and the membership `conf_state`. Pass an empty membership for a peer
    /// that joins the group later.
    pub fn with_conf_state(conf_state: ConfState) -> Disk {
        let image = Image { conf_state: Arc::new(conf_state), ..Image::default() };
        Disk::from_image(image)
    }

    /// Returns the disk of a peer whose current term is `term`, in a group of `voters`. Its log has one
    /// uncommitted entry for each element of `terms`, with that term.
    pub fn with_log(voters: &[u64], term: Term, terms: &[Term]) -> Disk {
        // Give each entry some data, because empty entries do not count towards a message's size limit.
        let entry = |(index, &term): (u64, &Term)| {
            let data = Bytes::copy_from_slice(&term.to_be_bytes());
            Entry { index, term, data, ..Entry::default() }
        };
        let entries = (1..).zip(terms).map(entry).collect();
        let hard_state = HardState { term, vote: NONE, commit: 0 };
        Disk::from_image(Image { hard_state, entries, ..Disk::new(voters).durable().clone() })
    }

    /// Returns a disk on which `image` is durable.
    fn from_image(image: Image) -> Disk {
        Disk {
            unsynced_image: image.clone(),
            durable_image: image,
            unsynced_writes: VecDeque::new(),
            lowest_changed_index: 0,
            snapshot_busy: false,
            unreadable: false,
            terms_unreadable: false,
        }
    }

    fn push(&mut self, write: Write) {
        self.unsynced_image.apply(&write);
        self.unsynced_writes.push_back(write);
    }

    /// Writes entries, replacing all existing entries from the first new index on.
    pub fn append(&mut self, entries: &[Entry]) {
        if !entries.is_empty() {
            self.push(Write::Append(entries.to_vec()));
        }
    }

    /// Writes term, vote and commit index.
    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.push(Write::HardState(hard_state));
    }

    /// Writes the state that `ready` asks to persist, as one batch. A crash keeps all of it or none.
    pub fn write_ready(&mut self, ready: &Ready) {
        let mut batch = Vec::new();
        batch.extend(ready.snapshot.clone().map(Write::Install));
        if !ready.entries.is_empty() {
            batch.push(Write::Append(ready.entries.clone()));
        }
        batch.extend(ready.hard_state.map(Write::HardState));
        if !batch.is_empty() {
            self.push(Write::Batch(batch));
        }
    }

    /// Writes a snapshot: it replaces log, state machine and membership.
    pub fn install_snapshot(&mut self, snapshot: Snapshot) {
        self.push(Write::Install(snapshot));
    }

    /// Atomically writes the state machine's applied position `id`, its `digest` and, if given, the changed
    /// membership `conf_state`.
    pub fn set_applied(&mut self, id: LogId, digest: u64, conf_state: Option<ConfState>) {
        let conf_state = conf_state.map_or_else(|| self.unsynced_image.conf_state.clone(), Arc::new);
        self.push(Write::Applied { id, digest, conf_state });
    }

    /// Drops the entries up to `index`, which must be applied.
    pub fn compact(&mut self, index: Index) {
        assert!(
            index <= self.unsynced_image.applied.index,
            "cannot compact up to index {index}, which is not applied"
        );
        if index > self.unsynced_image.base.index
            && let Some(term) = self.unsynced_image.term(index)
        {
            self.push(Write::Compact(LogId { term, index }));
        }
    }

    /// Makes every write so far durable.
    pub fn sync(&mut self) {
        self.persist_writes(usize::MAX);
    }

    /// Returns the number of unsynced writes, which a crash may lose.
    pub fn unsynced(&self) -> usize {
        self.unsynced_writes.len()
    }

    /// Simulates a crash in which the first `keep` unsynced writes survive.
    pub fn crash(&mut self, keep: usize) {
        self.persist_writes(keep);
        self.unsynced_writes.clear();
        self.unsynced_image = self.durable_image.clone();
        self.lowest_changed_index = 0;
    }

    fn persist_writes(&mut self, writes: usize) {
        for write in self.unsynced_writes.drain(..writes.min(self.unsynced_writes.len())) {
            self.lowest_changed_index = self.lowest_changed_index.min(self.durable_image.apply(&write));
        }
    }

    /// Returns the durable state, which survives any crash.
    pub fn durable(&self) -> &Image {
        &self.durable_image
    }

    /// Returns the state that the peer sees, including unsynced writes.
    pub fn view(&self) -> &Image {
        &self.unsynced_image
    }

    /// Returns the lowest index of the durable log that may have changed since the last call.
    pub(crate) fn take_lowest_changed_index(&mut self) -> Index {
        std::mem::replace(&mut self.lowest_changed_index, Index::MAX)
    }
}

impl Storage for Disk {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let conf_state = self.unsynced_image.conf_state.as_ref().clone();
        Ok(RaftState { hard_state: self.unsynced_image.hard_state, conf_state })
    }

    fn entries(&self, low: Index, high: Index, max_bytes: u64) -> raft::Result<Vec<Entry>> {
        if self.unreadable {
            return Err(StorageError::Failed("simulated read error (bad sector)".to_owned()).into());
        }
        if low <= self.unsynced_image.base.index {
            return Err(StorageError::Compacted.into());
        }
        if low.max(high) > self.unsynced_image.last_index() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let base = self.unsynced_image.base.index + 1;
        let requested = &self.unsynced_image.entries[(low - base) as usize..(high.max(low) - base) as usize];
        Ok(requested[..limit_bytes(requested, max_bytes)].to_vec())
    }

    fn term(&self, index: Index) -> raft::Result<Term> {
        if index < self.unsynced_image.base.index {
            return Err(StorageError::Compacted.into());
        }
        if self.terms_unreadable && index > self.unsynced_image.base.index {
            return Err(StorageError::Failed("simulated read error (bad sector)".to_owned()).into());
        }
        Ok(self.unsynced_image.term(index).ok_or(StorageError::Unavailable)?)
    }

    fn first_index(&self) -> raft::Result<Index> {
        Ok(self.unsynced_image.base.index + 1)
    }

    fn last_index(&self) -> raft::Result<Index> {
        Ok(self.unsynced_image.last_index())
    }

    fn snapshot(&self) -> raft::Result<Snapshot> {
        if self.snapshot_busy {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let LogId { term, index } = self.unsynced_image.applied;
        let metadata = SnapshotMetadata {
            conf_state: Some(self.unsynced_image.conf_state.as_ref().clone()),
            index,
            term,
        };
        Ok(Snapshot {
            data: Bytes::copy_from_slice(&self.unsynced_image.digest.to_be_bytes()),
            metadata: Some(metadata),
        })
    }
}
