//! Sending and restoring snapshots, for followers whose next entry has been compacted (paper §7).

use proto::eraftpb::{Message, MessageType, Snapshot};

use crate::membership::Membership;
use crate::raft::{Raft, message_to};
use crate::status::ProgressState;
use crate::storage::{Storage, position};
use crate::types::PeerId;

impl<S: Storage> Raft<S> {
    /// Sends a snapshot to peer `to`, and pauses its appends until the snapshot has arrived or failed. Does
    /// nothing if the storage has no snapshot ready, in which case the next heartbeat response triggers a
    /// retry. Also does nothing if the peer has not responded recently, because generating a snapshot is
    /// expensive.
    pub(crate) fn send_snapshot(&mut self, to: PeerId) {
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&to)) else {
            return;
        };
        if !progress.recent_active {
            return;
        }
        let snapshot = match self.log.storage().snapshot() {
            Ok(snapshot) => snapshot,
            Err(error) => {
                log::debug!("cannot send a snapshot to peer {to} now: {error}");
                return;
            }
        };
        let index = position(&snapshot).index;
        progress.become_snapshot(index);
        let mut message = message_to(to, MessageType::MsgSnapshot);
        message.snapshot = Some(snapshot);
        self.send(message);
    }

    /// Handles a snapshot from the leader. Responds with the last index that is now known to match: the
    /// snapshot's index if it was restored, and the commit index otherwise.
    pub(crate) fn handle_snapshot(&mut self, message: Message) {
        let mut response = message_to(message.from, MessageType::MsgAppendResponse);
        let restored = message.snapshot.is_some_and(|snapshot| self.restore(snapshot));
        response.index = if restored { self.log.last_index() } else { self.log.committed };
        self.send(response);
    }

    /// Replaces the log and the membership with those of `snapshot`, and returns true. The next `Ready`
    /// returns the snapshot for installation.
    ///
    /// Returns false, and keeps the log and the membership, in these cases:
    ///
    /// - The snapshot's index is not above the commit index.
    /// - This peer is not among the snapshot's members.
    /// - The log already has the snapshot's last entry. The commit index then advances to that entry, and
    ///   later entries are kept (paper §7).
    fn restore(&mut self, snapshot: Snapshot) -> bool {
        let id = position(&snapshot);
        let conf_state =
            snapshot.metadata.as_ref().and_then(|meta| meta.conf_state.clone()).unwrap_or_default();
        let membership = Membership::from_conf_state(&conf_state);
        if id.index <= self.log.committed || !membership.contains(self.config.id) {
            return false;
        }
        if self.log.matches(id) {
            // Discarding the later entries could lose some that this peer has acknowledged.
            self.log.commit_to(id.index);
            return false;
        }
        self.log.restore(snapshot);
        self.membership = membership;
        true
    }

    /// Handles the caller's report on whether the snapshot for `peer` was delivered. In both cases the leader
    /// returns to probing, but waits for the peer's next response before it sends the probe. A report that
    /// arrives after the peer has acknowledged the snapshot changes nothing.
    pub(crate) fn on_snapshot_status(&mut self, peer: PeerId, failed: bool) {
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&peer)) else {
            return;
        };
        if progress.state != ProgressState::Snapshot {
            return;
        }
        if failed {
            progress.pending_snapshot = 0;
        }
        progress.become_probe();
        // Without this pause, a peer that does not accept its snapshot would get one after another.
        progress.probe_sent = true;
    }
}
