//! The host of one peer: the code that calls its Raft core, and persists, sends and applies the output.
//! Simulations and searches make all calls to a core through it, so that both apply the same checks.
//!
//! ```text
//! loop {
//!     host.call(input)                      // as often as there is input
//!     let ready = host.take_ready();        // at most one at a time
//!     host.write(&ready); host.sync();      // sync may be skipped unless ready.must_sync
//!     host.send(&ready.messages);           // after the sync
//!     host.apply(&ready.committed_entries); // now or later, in order
//!     host.advance(ready);
//! }
//! ```

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfState, Entry, EntryType, Message, MessageType};
use raft::{Config, Index, LogId, Ready, Status};

use crate::check::{Checker, Violation, rules};
use crate::core::{Core, CoreApi, Input};
use crate::disk::{Disk, chain};

/// The result of a call to a peer's Raft core. An error means that the core rejected the call and changed
/// nothing.
pub type CallResult = raft::Result<()>;

/// One running peer in a test, with its Raft implementation and its simulated disk. Tests call the
/// implementation through this type, which has the checker verify each call against the rules of Raft.
#[derive(Clone, Debug, Hash)]
pub struct Host {
    id: u64,
    core: Core,
}

impl Host {
    /// Starts a peer from `disk`. The applied index on the disk overrides `config.applied`.
    ///
    /// # Errors
    /// Returns a `Violation` if the peer fails to start, or if its initial state breaks a rule of Raft. For
    /// example, the state may differ from what is on the disk.
    pub fn boot(
        id: u64,
        api: CoreApi,
        config: &Config,
        disk: Disk,
        checker: &mut Checker,
    ) -> Result<Host, Violation> {
        let config = Config { id, applied: disk.view().applied.index, ..config.clone() };
        checker.before_boot(id, &disk, &config);
        let core = match Core::start(api, &config, disk) {
            Ok(core) => core,
            Err(error) => return Err(checker.boot_failed(id, &error)),
        };
        let mut host = Host { id, core };
        checker.after_boot(id, &host.core)?;
        host.report_durable_state(checker);
        Ok(host)
    }

    /// Passes one input to the peer's Raft core, and lets `checker` verify the effect.
    ///
    /// # Errors
    /// The first rule that the transition breaks.
    pub fn call(&mut self, input: Input<'_>, checker: &mut Checker) -> Result<CallResult, Violation> {
        let core = &mut self.core;
        let mut result = Ok(());
        match input {
            Input::Start | Input::Ready | Input::Advance => unreachable!(
                "{input:?} cannot be passed to `Host::call`: use `boot`, `take_ready` or `advance`"
            ),
            Input::Tick => core.tick(),
            Input::Step(message) => result = core.step(message.clone()),
            Input::Campaign => result = core.campaign(),
            Input::Propose(data) => result = core.propose(Bytes::clone(data)),
            Input::ProposeConfChange(change) => result = core.propose_conf_change(change),
            Input::ApplyConfChange(index, change) => {
                core.apply_conf_change(index, change);
            }
            Input::TransferLeader(target) => core.transfer_leader(target),
            Input::ReadIndex(context) => core.read_index(Bytes::clone(context)),
            Input::ReportSnapshot(peer, status) => core.report_snapshot(peer, status),
            Input::ReportUnreachable(peer) => core.report_unreachable(peer),
            Input::AdvanceApply(index) => core.advance_apply(index),
        }
        checker.after_call(self.id, input, &result, &self.core).map_err(|found| self.reword(found))?;
        Ok(result)
    }

    /// Takes the next `Ready`, if there is one. The previous `Ready` must have been passed to
    /// [`Host::advance`].
    ///
    /// # Errors
    /// The rule that the `Ready`, or the lack of one, violates.
    pub fn take_ready(&mut self, checker: &mut Checker) -> Result<Option<Ready>, Violation> {
        if !self.core.has_ready() {
            checker.check_no_pending_work(self.id, &self.core).map_err(|found| self.reword(found))?;
            return Ok(None);
        }
        let mut ready = self.core.ready();
        checker.on_ready(self.id, &ready, &self.core).map_err(|found| self.reword(found))?;
        // A proposal that a follower forwards counts as lost.
        ready.messages.retain(|message| message.msg_type() != MessageType::MsgPropose);
        Ok(Some(ready))
    }

    /// Words `violation` for the API that the test drives, so that a report cites no later chapter.
    fn reword(&self, violation: Violation) -> Violation {
        match self.core {
            Core::Bare(_) => Violation { rule: rules::without_raw_node(violation.rule), ..violation },
            Core::Raw(_) | Core::Replayed(_) => violation,
        }
    }

    /// Writes the state that `ready` asks to persist, without syncing it.
    pub fn write(&mut self, ready: &Ready) {
        self.core.storage_mut().write_ready(ready);
    }

    /// Makes everything written durable.
    pub fn sync(&mut self) {
        self.core.storage_mut().sync();
    }

    /// Checks that `messages` may be sent, given the state that is durable at this moment.
    ///
    /// # Errors
    /// The rule that one of the messages violates.
    pub fn send(&mut self, messages: &[Message], checker: &mut Checker) -> Result<(), Violation> {
        self.report_durable_state(checker);
        messages.iter().try_for_each(|message| checker.on_send(self.id, message))
    }

    /// Applies committed entries to the state machine, and carries out the membership changes among them.
    /// Then reports the new applied index to the peer's Raft implementation. Entries that an installed
    /// snapshot covers are skipped.
    ///
    /// # Errors
    /// The rule that is broken: two state machines apply different entries, or a membership change has the
    /// wrong effect.
    pub fn apply(&mut self, entries: &[Entry], checker: &mut Checker) -> Result<(), Violation> {
        self.report_durable_state(checker);
        let view = self.core.storage().view();
        let (mut applied, mut digest) = (view.applied, view.digest);
        let before = applied;
        for entry in entries {
            if entry.index <= applied.index {
                continue;
            }
            applied = LogId { term: entry.term, index: entry.index };
            digest = chain(digest, entry);
            checker.on_apply(self.id, entry, digest)?;
            if entry.entry_type() == EntryType::EntryConfChange {
                let change = ConfChange::decode(entry.data.as_ref()).unwrap_or_default();
                self.call(Input::ApplyConfChange(entry.index, &change), checker)?
                    .expect("applying a committed change is never rejected");
                // Use the core's membership, which the checker has already verified.
                let conf_state = self.core.conf_state();
                self.core.storage_mut().set_applied(applied, digest, Some(conf_state));
            }
        }
        if applied.index > before.index {
            self.core.storage_mut().set_applied(applied, digest, None);
            self.call(Input::AdvanceApply(applied.index), checker)?
                .expect("the core never rejects a report of the applied index");
        }
        Ok(())
    }

    /// Calls `advance` on the peer, to report that `ready` has been handled. The caller must already have
    /// persisted its writes and sent its messages.
    ///
    /// # Errors
    /// The rule that the peer violates in this call.
    pub fn advance(&mut self, ready: Ready, checker: &mut Checker) -> Result<(), Violation> {
        let installed = ready.snapshot.as_ref().map(|snapshot| crate::disk::snapshot_id(snapshot).index);
        self.advance_without_applying(ready, checker)?;
        if let Some(index) = installed {
            self.call(Input::AdvanceApply(index), checker)?
                .expect("the core never rejects a report of the applied index");
        }
        Ok(())
    }

    /// Works like [`Host::advance`], but does not report an installed snapshot as applied.
    pub(crate) fn advance_without_applying(
        &mut self,
        ready: Ready,
        checker: &mut Checker,
    ) -> Result<(), Violation> {
        self.core.advance(ready);
        checker.after_call(self.id, Input::Advance, &Ok(()), &self.core)
    }

    /// Compacts the log up to `index`, or up to the applied index if that is lower.
    pub fn compact(&mut self, index: Index, checker: &mut Checker) -> Result<(), Violation> {
        let disk = self.core.storage_mut();
        disk.compact(index.min(disk.view().applied.index));
        checker.after_compaction(self.id, &self.core)
    }

    /// Crashes the peer and returns its disk. The first `keep` unsynced writes survive.
    pub fn crash(mut self, keep: usize) -> Disk {
        let mut disk = std::mem::replace(self.core.storage_mut(), Disk::new(&[]));
        disk.crash(keep);
        disk
    }

    /// Returns the status that the peer reports.
    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// Returns the membership according to the peer.
    pub fn conf_state(&self) -> ConfState {
        self.core.conf_state()
    }

    /// Returns the peer's Raft core.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Returns the peer's disk.
    pub fn disk(&self) -> &Disk {
        self.core.storage()
    }

    /// Returns the peer's disk mutably, so that a test can inject faults.
    pub fn disk_mut(&mut self) -> &mut Disk {
        self.core.storage_mut()
    }

    /// Updates the checker's copy of the peer's durable state from the disk.
    fn report_durable_state(&mut self, checker: &mut Checker) {
        let disk = self.core.storage_mut();
        let from = disk.take_lowest_changed_index();
        checker.on_durable(self.id, disk.durable(), from);
    }
}
