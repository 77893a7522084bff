//! Writes the calls into a peer, and what the peer did in them, to the event log of a unit test.

use bytes::Bytes;
use proto::eraftpb::{ConfChange, ConfState, HardState, Message};
use raft::{Index, PeerId, Ready, Result, SnapshotStatus, Status};

use super::{msg, story};
use crate::check::{describe_contents, status_changes};
use crate::core::Core;
use crate::disk::snapshot_id;

/// One call into the core of peer `id`. Each method logs and calls the method of [`Core`] with its name.
pub(super) struct LoggedCall<'a> {
    pub id: PeerId,
    pub core: &'a mut Core,
}

impl LoggedCall<'_> {
    pub fn step(self, message: Message) -> Result<()> {
        self.try_run(message.from, &format!("receives {}", msg::describe(&message)), |core| {
            core.step(message)
        })
    }

    pub fn tick(self) {
        self.run(0, "ticks", |core| {
            story::was_idle();
            core.tick();
        });
    }

    pub fn campaign(self) -> Result<()> {
        self.try_run(0, "is told to campaign", Core::campaign)
    }

    pub fn propose(self, data: impl Into<Bytes>) -> Result<()> {
        let data = data.into();
        self.try_run(0, &format!("is asked to propose {}", msg::describe_data(&data)), |core| {
            core.propose(data)
        })
    }

    pub fn propose_conf_change(self, change: &ConfChange) -> Result<()> {
        let description = format!("is asked to propose {:?} {}", change.change_type(), change.node_id);
        self.try_run(0, &description, |core| core.propose_conf_change(change))
    }

    pub fn apply_conf_change(self, index: Index, change: &ConfChange) -> ConfState {
        let id = self.id;
        let description = format!("applies {:?} {} of entry {index}", change.change_type(), change.node_id);
        let members = self.run(0, &description, |core| core.apply_conf_change(index, change));
        story::note_effect(id, || format!("members {}", msg::describe_members(&members)));
        members
    }

    pub fn transfer_leader(self, target: PeerId) {
        self.run(0, &format!("is asked to transfer leadership to {target}"), |core| {
            core.transfer_leader(target)
        });
    }

    pub fn read_index(self, context: impl Into<Bytes>) {
        self.run(0, "is asked for a read index", |core| core.read_index(context));
    }

    pub fn report_snapshot(self, peer: PeerId, status: SnapshotStatus) {
        let description = format!("gets the report {status:?} for its snapshot to {peer}");
        self.run(0, &description, |core| core.report_snapshot(peer, status));
    }

    pub fn report_unreachable(self, peer: PeerId) {
        self.run(0, &format!("learns that {peer} is unreachable"), |core| core.report_unreachable(peer));
    }

    pub fn ready(self) -> Ready {
        self.note(0, "is asked for a Ready");
        let ready = self.core.ready();
        if let Some(HardState { term, vote, commit }) = ready.hard_state {
            story::note_effect(self.id, || format!("writes term {term}, vote {vote}, commit {commit}"));
        }
        note_ready(self.id, &ready);
        ready
    }

    pub fn advance(self, ready: Ready) {
        self.note(0, "is told to advance");
        self.core.advance(ready);
    }

    pub fn advance_apply(self, index: Index) {
        self.run(0, &format!("is told that index {index} is applied"), |core| core.advance_apply(index));
    }

    fn try_run(
        self,
        from: PeerId,
        description: &str,
        call: impl FnOnce(&mut Core) -> Result<()>,
    ) -> Result<()> {
        let id = self.id;
        self.run(from, description, call).inspect_err(|error| note_error(id, error))
    }

    fn run<T>(self, from: PeerId, description: &str, call: impl FnOnce(&mut Core) -> T) -> T {
        // A correct `status` may panic while the disk fails.
        let disk = self.core.storage();
        let before = (!disk.unreadable && !disk.terms_unreadable).then(|| self.core.status());
        self.note(from, description);
        let result = call(self.core);
        if let Some(before) = before {
            note_change(self.id, &before, &self.core.status());
        }
        result
    }

    fn note(&self, from: PeerId, description: &str) {
        story::note_at(self.id, from, format!("peer {} {description}", self.id));
    }
}

/// Logs that a call into peer `id` has returned `error`.
pub(super) fn note_error(id: PeerId, error: &raft::Error) {
    story::note_effect(id, || format!("returns {error:?}"));
}

/// Logs how a call has changed the status of peer `id`.
pub(super) fn note_change(id: PeerId, before: &Status, after: &Status) {
    let changes = status_changes(before, after, "");
    if !changes.is_empty() {
        story::note_effect(id, || changes.join(", "));
    }
}

/// Logs the work in a `Ready` of peer `id`.
pub(super) fn note_ready(id: PeerId, ready: &Ready) {
    if let Some(at) = ready.snapshot.as_ref().map(snapshot_id) {
        story::note_effect(id, || format!("installs a snapshot at {}@{}", at.index, at.term));
    }
    if !ready.entries.is_empty() {
        story::note_effect(id, || format!("writes {}", msg::describe_entries(&ready.entries)));
    }
    let messages: Vec<_> = ready.messages.iter().map(|sent| (describe_contents(sent), sent.to)).collect();
    for equal in messages.chunk_by(|a, b| a.0 == b.0) {
        story::note_effect(id, || {
            let receivers: Vec<String> = equal.iter().map(|(_, to)| to.to_string()).collect();
            format!("sends {} to {}", equal[0].0, receivers.join(", "))
        });
    }
    if !ready.committed_entries.is_empty() {
        story::note_effect(id, || format!("applies {}", msg::describe_entries(&ready.committed_entries)));
    }
    for read in &ready.read_states {
        story::note_effect(id, || format!("confirms a read at index {}", read.index));
    }
}
