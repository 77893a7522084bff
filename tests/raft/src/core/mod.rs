//! One face for the core, however far the student has come.
//!
//! Parts 2aa and 2ab are graded before `RawNode::ready` is written: there, [`Bare`] drives `Raft` directly, and makes the
//! `Ready`s itself.
//!
//! Nothing is asked of the core but through here, and every answer is one that can be written down
//! ([`harness::evidence`]).

mod answer;
mod bare;

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use harness::evidence::{self, Mode};
use proto::eraftpb::{ConfChange, ConfState, Message};
use raft::{Config, Index, LogId, PeerId, ProgressStatus, RawNode, Ready, SnapshotStatus, Status, Term};

use crate::disk::Disk;
use answer::answer;
pub use bare::Bare;

/// Which face of the core is under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Face {
    /// `Raft`, driven directly.
    Bare,
    /// `RawNode`.
    Raw,
}

/// One call to the core.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The peer starts from its disk.
    Start,
    /// One tick passes.
    Tick,
    /// A message arrives.
    Step(&'a Message),
    /// The caller wants it to campaign.
    Campaign,
    /// A client proposes a command.
    Propose(&'a Bytes),
    /// Somebody proposes a membership change.
    ProposeConfChange(&'a ConfChange),
    /// A membership change is carried out, as its entry at that index is applied.
    ApplyConfChange(Index, &'a ConfChange),
    /// Somebody wants that peer to lead.
    TransferLeader(PeerId),
    /// A client asks for a read index.
    ReadIndex(&'a Bytes),
    /// Sending a snapshot to that peer ended.
    ReportSnapshot(PeerId, SnapshotStatus),
    /// That peer could not be reached.
    ReportUnreachable(PeerId),
    /// The caller takes a `Ready`.
    Ready,
    /// The caller is done with a `Ready`.
    Advance,
    /// The state machine has applied everything up to that index.
    AdvanceApply(Index),
}

/// The core of one peer.
#[derive(Clone, Debug)]
pub enum Core {
    /// `Raft`, driven directly.
    Bare(Box<Bare>),
    /// `RawNode`.
    Raw(Box<RawNode<Disk>>),
    /// None is here: its answers were written down. This is its disk.
    Told(Box<Disk>),
}

/// Calls the same method on either face, and passes its answer on; or reads that answer.
macro_rules! ask {
    ($core:expr, $inner:ident => $call:expr) => {
        answer(|| match $core {
            Core::Bare($inner) => $call,
            Core::Raw($inner) => $call,
            Core::Told(_) => unreachable!("its answers are read"),
        })
    };
}

impl Core {
    /// Starts a peer from what is on disk.
    ///
    /// # Errors
    /// As `RawNode::new`.
    pub fn start(face: Face, config: &Config, disk: Disk) -> raft::Result<Core> {
        if evidence::mode() == Mode::Read {
            answer::<raft::Result<()>>(|| Ok(()))?;
            return Ok(Core::Told(Box::new(disk)));
        }
        let mut started = None;
        answer::<raft::Result<()>>(|| {
            started = Some(match face {
                Face::Bare => Core::Bare(Box::new(Bare::new(config, disk)?)),
                Face::Raw => Core::Raw(Box::new(RawNode::new(config, disk)?)),
            });
            Ok(())
        })?;
        Ok(started.expect("there was no error"))
    }

    /// As `RawNode::tick`.
    pub fn tick(&mut self) {
        ask!(self, core => core.tick());
    }

    /// As `RawNode::campaign`.
    pub fn campaign(&mut self) -> raft::Result<()> {
        ask!(self, core => core.campaign())
    }

    /// As `RawNode::step`.
    pub fn step(&mut self, message: Message) -> raft::Result<()> {
        ask!(self, core => core.step(message))
    }

    /// As `RawNode::propose`.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> raft::Result<()> {
        ask!(self, core => core.propose(data))
    }

    /// As `RawNode::propose_conf_change`.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> raft::Result<()> {
        ask!(self, core => core.propose_conf_change(change))
    }

    /// As `RawNode::apply_conf_change`.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        ask!(self, core => core.apply_conf_change(index, change))
    }

    /// As `RawNode::transfer_leader`.
    pub fn transfer_leader(&mut self, target: PeerId) {
        ask!(self, core => core.transfer_leader(target));
    }

    /// As `RawNode::read_index`.
    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        ask!(self, core => core.read_index(context));
    }

    /// As `RawNode::lease_age`, in ticks. The bare core does not tell.
    pub fn lease_age(&self) -> Option<u32> {
        ask!(self, core => core.lease_age().map(|ticks| ticks.0))
    }

    /// As `RawNode::report_snapshot`.
    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        ask!(self, core => core.report_snapshot(peer, status));
    }

    /// As `RawNode::report_unreachable`.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        ask!(self, core => core.report_unreachable(peer));
    }

    /// Entries that are still to be written, by index and term.
    pub fn unwritten(&self) -> Vec<LogId> {
        answer(|| {
            let entries = match self {
                Core::Bare(core) => core.unwritten(),
                Core::Raw(core) => core.clone().ready().entries,
                Core::Told(_) => unreachable!("its answers are read"),
            };
            entries.iter().map(|entry| LogId { term: entry.term, index: entry.index }).collect()
        })
    }

    /// As `RawNode::has_ready`.
    pub fn has_ready(&self) -> bool {
        ask!(self, core => core.has_ready())
    }

    /// As `RawNode::ready`.
    pub fn ready(&mut self) -> Ready {
        ask!(self, core => core.ready())
    }

    /// As `RawNode::advance`.
    pub fn advance(&mut self, ready: Ready) {
        ask!(self, core => core.advance(ready));
    }

    /// As `RawNode::advance_apply`.
    pub fn advance_apply(&mut self, index: Index) {
        ask!(self, core => core.advance_apply(index));
    }

    /// As `RawNode::status`.
    pub fn status(&self) -> Status {
        ask!(self, core => core.status())
    }

    /// As `RawNode::progress`.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        ask!(self, core => core.progress(peer))
    }

    /// As `RawNode::log_term`.
    pub fn log_term(&self, index: Index) -> Option<Term> {
        ask!(self, core => core.log_term(index))
    }

    /// As `RawNode::conf_state`. The bare face is never used with membership changes: it says what is on disk.
    pub fn conf_state(&self) -> ConfState {
        ask!(self, core => core.conf_state())
    }

    /// As `RawNode::storage`.
    pub fn storage(&self) -> &Disk {
        match self {
            Core::Bare(core) => core.storage(),
            Core::Raw(core) => core.storage(),
            Core::Told(disk) => disk,
        }
    }

    /// As `RawNode::storage_mut`.
    pub fn storage_mut(&mut self) -> &mut Disk {
        match self {
            Core::Bare(core) => core.storage_mut(),
            Core::Raw(core) => core.storage_mut(),
            Core::Told(disk) => disk,
        }
    }

    fn hash_into(&self, state: &mut impl Hasher) {
        std::mem::discriminant(self).hash(state);
        match self {
            Core::Bare(core) => core.hash(state),
            Core::Raw(core) => core.hash(state),
            Core::Told(disk) => disk.hash(state),
        }
    }
}

impl Hash for Core {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if evidence::mode() == Mode::Used {
            return self.hash_into(state);
        }
        let digest = answer(|| {
            let mut hasher = DefaultHasher::new();
            self.hash_into(&mut hasher);
            hasher.finish()
        });
        digest.hash(state);
    }
}
