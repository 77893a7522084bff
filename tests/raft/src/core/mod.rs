//! A uniform interface to the Raft implementation under test (the core), for all parts of the course.
//!
//! Parts 2aa and 2ab are graded before students write `RawNode::ready`. For them, [`Bare`] drives `Raft`
//! directly and builds the `Ready`s itself.
//!
//! All calls to the core go through this module, and every return value can be recorded
//! ([`harness::evidence`]).

mod answer;
mod bare;

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use harness::evidence::{self, Mode};
use proto::eraftpb::{ConfChange, ConfState, Message};
use raft::{Config, Index, LogId, PeerId, ProgressStatus, RawNode, Ready, SnapshotStatus, Status, Term};

use crate::disk::Disk;
use answer::record_or_replay;
pub use bare::Bare;

/// The API through which a test drives the Raft implementation: `Raft` directly, or `RawNode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CoreApi {
    /// The test calls the `Raft` struct directly, without `RawNode`.
    Bare,
    /// The test drives the peer through `RawNode`, as a real store does.
    Raw,
}

/// One call to a peer's Raft implementation.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The peer starts from its disk.
    Start,
    /// One tick passes.
    Tick,
    /// A message arrives.
    Step(&'a Message),
    /// The caller tells the peer to campaign.
    Campaign,
    /// A client proposes a command.
    Propose(&'a Bytes),
    /// A client proposes a membership change.
    ProposeConfChange(&'a ConfChange),
    /// The membership change in the committed entry at the given index is applied.
    ApplyConfChange(Index, &'a ConfChange),
    /// A client requests a leader transfer to the given peer.
    TransferLeader(PeerId),
    /// A client asks for a read index.
    ReadIndex(&'a Bytes),
    /// The transport reports the outcome of a snapshot sent to the given peer.
    ReportSnapshot(PeerId, SnapshotStatus),
    /// The transport reports that the given peer is unreachable.
    ReportUnreachable(PeerId),
    /// The caller takes a `Ready`.
    Ready,
    /// The caller is done with a `Ready`.
    Advance,
    /// The state machine has applied everything up to that index.
    AdvanceApply(Index),
}

/// The Raft implementation under test for one peer, or a stand-in that replays its recorded return values.
#[derive(Clone, Debug)]
pub enum Core {
    /// A peer whose `Raft` struct the test calls directly, without `RawNode`.
    Bare(Box<Bare>),
    /// A peer that the test drives through `RawNode`, as a real store does.
    Raw(Box<RawNode<Disk>>),
    /// A stand-in that runs no Raft code, and is used to verify an earlier test run. Each call returns the
    /// value that the real implementation returned in that run, read from a recording. The variant itself
    /// holds only the peer's disk.
    Replayed(Box<Disk>),
}

/// Makes one call into the Raft implementation under test. `$call` is evaluated with `$inner` bound to the
/// peer's `RawNode`. In tests that run without `RawNode`, `$inner` is a `Bare`, which offers the same methods
/// on top of `Raft`.
///
/// The grader verifies a run by repeating it with recorded return values. In that case, the macro skips the
/// call and returns the recorded value.
macro_rules! ask {
    ($core:expr, $inner:ident => $call:expr) => {
        record_or_replay(|| match $core {
            Core::Bare($inner) => $call,
            Core::Raw($inner) => $call,
            Core::Replayed(_) => {
                unreachable!("a peer whose return values are replayed has no Raft core to call")
            }
        })
    };
}

impl Core {
    /// Starts a peer from `disk`. `api` selects whether it is driven through `Raft` directly or through
    /// `RawNode`.
    ///
    /// # Errors
    /// The errors of `RawNode::new`.
    pub fn start(api: CoreApi, config: &Config, disk: Disk) -> raft::Result<Core> {
        if evidence::mode() == Mode::Read {
            record_or_replay::<raft::Result<()>>(|| Ok(()))?;
            return Ok(Core::Replayed(Box::new(disk)));
        }
        let mut started = None;
        record_or_replay::<raft::Result<()>>(|| {
            started = Some(match api {
                CoreApi::Bare => Core::Bare(Box::new(Bare::new(config, disk)?)),
                CoreApi::Raw => Core::Raw(Box::new(RawNode::new(config, disk)?)),
            });
            Ok(())
        })?;
        Ok(started.expect("there was no error"))
    }

    /// Calls `RawNode::tick`, or its equivalent if the test drives `Raft` directly.
    pub fn tick(&mut self) {
        ask!(self, core => core.tick());
    }

    /// Tells the peer to start an election. This calls `RawNode::campaign`, or goes directly to `Raft` in
    /// tests that run without `RawNode`.
    pub fn campaign(&mut self) -> raft::Result<()> {
        ask!(self, core => core.campaign())
    }

    /// Calls `RawNode::step`, or its equivalent if the test drives `Raft` directly.
    pub fn step(&mut self, message: Message) -> raft::Result<()> {
        ask!(self, core => core.step(message))
    }

    /// Calls `RawNode::propose`, or its equivalent if the test drives `Raft` directly.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> raft::Result<()> {
        ask!(self, core => core.propose(data))
    }

    /// Calls `RawNode::propose_conf_change`, or its equivalent if the test drives `Raft` directly.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> raft::Result<()> {
        ask!(self, core => core.propose_conf_change(change))
    }

    /// Calls `RawNode::apply_conf_change`. Does nothing if the test drives `Raft` directly.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        ask!(self, core => core.apply_conf_change(index, change))
    }

    /// Calls `RawNode::transfer_leader`. Not supported if the test drives `Raft` directly.
    pub fn transfer_leader(&mut self, target: PeerId) {
        ask!(self, core => core.transfer_leader(target));
    }

    /// Calls `RawNode::read_index`. Not supported if the test drives `Raft` directly.
    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        ask!(self, core => core.read_index(context));
    }

    /// Calls `RawNode::lease_age`, which is in ticks. A peer that is driven without `RawNode` reports no
    /// lease.
    pub fn lease_age(&self) -> Option<u32> {
        ask!(self, core => core.lease_age().map(|ticks| ticks.0))
    }

    /// Calls `RawNode::report_snapshot`. Does nothing if the test drives `Raft` directly.
    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        ask!(self, core => core.report_snapshot(peer, status));
    }

    /// Calls `RawNode::report_unreachable`, or its equivalent if the test drives `Raft` directly.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        ask!(self, core => core.report_unreachable(peer));
    }

    /// Returns the index and term of each entry that is not persisted yet.
    pub fn unwritten(&self) -> Vec<LogId> {
        record_or_replay(|| {
            let entries = match self {
                Core::Bare(core) => core.unpersisted_entries(),
                Core::Raw(core) => core.clone().ready().entries,
                Core::Replayed(_) => {
                    unreachable!("a peer whose return values are replayed has no Raft core to call")
                }
            };
            entries.iter().map(|entry| LogId { term: entry.term, index: entry.index }).collect()
        })
    }

    /// Calls `RawNode::has_ready`, or its equivalent if the test drives `Raft` directly.
    pub fn has_ready(&self) -> bool {
        ask!(self, core => core.has_ready())
    }

    /// Calls `RawNode::ready`, or its equivalent if the test drives `Raft` directly.
    pub fn ready(&mut self) -> Ready {
        ask!(self, core => core.ready())
    }

    /// Calls `RawNode::advance`, or its equivalent if the test drives `Raft` directly.
    pub fn advance(&mut self, ready: Ready) {
        ask!(self, core => core.advance(ready));
    }

    /// Calls `RawNode::advance_apply`, or its equivalent if the test drives `Raft` directly.
    pub fn advance_apply(&mut self, index: Index) {
        ask!(self, core => core.advance_apply(index));
    }

    /// Calls `RawNode::status`, or its equivalent if the test drives `Raft` directly.
    pub fn status(&self) -> Status {
        ask!(self, core => core.status())
    }

    /// Returns the leader's replication progress for `peer`, such as its match index. This calls
    /// `RawNode::progress`, or goes directly to `Raft` in tests that run without `RawNode`.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        ask!(self, core => core.progress(peer))
    }

    /// Calls `RawNode::log_term`, or its equivalent if the test drives `Raft` directly.
    pub fn log_term(&self, index: Index) -> Option<Term> {
        ask!(self, core => core.log_term(index))
    }

    /// Calls `RawNode::conf_state`. A peer that is driven without `RawNode` never sees membership changes, so
    /// it returns the membership on disk.
    pub fn conf_state(&self) -> ConfState {
        ask!(self, core => core.conf_state())
    }

    /// Calls `RawNode::storage`, or its equivalent if the test drives `Raft` directly.
    pub fn storage(&self) -> &Disk {
        match self {
            Core::Bare(core) => core.storage(),
            Core::Raw(core) => core.storage(),
            Core::Replayed(disk) => disk,
        }
    }

    /// Returns the peer's simulated disk, so that the test can write to it or inject faults.
    pub fn storage_mut(&mut self) -> &mut Disk {
        match self {
            Core::Bare(core) => core.storage_mut(),
            Core::Raw(core) => core.storage_mut(),
            Core::Replayed(disk) => disk,
        }
    }

    /// Returns how often the peer's fields and its disk hold `data`. The derived `Hash` visits all of them.
    pub fn copies_of(&self, data: &[u8]) -> u64 {
        struct Counter<'a>(&'a [u8], u64);
        impl Hasher for Counter<'_> {
            fn write(&mut self, bytes: &[u8]) {
                self.1 += u64::from(bytes == self.0);
            }

            fn finish(&self) -> u64 {
                self.1
            }
        }
        record_or_replay(|| {
            let mut counter = Counter(data, 0);
            self.hash_into(&mut counter);
            counter.finish()
        })
    }

    fn hash_into(&self, state: &mut impl Hasher) {
        std::mem::discriminant(self).hash(state);
        match self {
            Core::Bare(core) => core.hash(state),
            Core::Raw(core) => core.hash(state),
            Core::Replayed(disk) => disk.hash(state),
        }
    }
}

impl Hash for Core {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if evidence::mode() == Mode::Used {
            return self.hash_into(state);
        }
        let digest = record_or_replay(|| {
            let mut hasher = DefaultHasher::new();
            self.hash_into(&mut hasher);
            hasher.finish()
        });
        digest.hash(state);
    }
}
