//! Rejects a membership change if a majority of the resulting voters is not alive. Such a change would make
//! the region unavailable.
//!
//! # Propose
//! The leader cannot rely on earlier responses from its followers. A store may have died a moment ago, the
//! leader may be new, or the region may have been hibernating. So the leader runs a fresh test, called a
//! *probe* (`Peer::admit_change_peer`):
//!
//! 1. It holds the change back, and sends a heartbeat to each future voter. The heartbeat's `context` field
//!    is unique to this change.
//! 2. Followers echo that field. So a response proves that the follower was alive after the change arrived.
//! 3. A voter passes if it responds, and has all entries that were committed when the change arrived.
//! 4. As soon as a majority has passed, the leader proposes the change ([`super::change_peer`]).
//! 5. If that takes more than `change_peer_probe_ticks`, the leader rejects the change. The error names the
//!    stores that did not pass.
//!
//! A voter that is being added does not exist yet. The heartbeat creates it. That voter passes if it
//! responds, and its disk has space for the snapshot that will follow.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::disk_usage::DiskUsage;
use proto::eraftpb::{Message, MessageType};
use proto::metapb;
use proto::raft_serverpb::RaftMessage;

use super::change_peer::changed_region;
use crate::raftstore::command::{ChangePeer, CommandHeader, EpochParts};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::Error;
use crate::raftstore::meta::region::{check_region_epoch, find_peer_by_id};
use crate::raftstore::msg::RaftCommand;
use crate::raftstore::peer::Peer;
use crate::raftstore::peer::quorum_probe::{QuorumProbe, is_probe_context, probe_context};
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

/// The reason why a voter failed the leader's health check before a membership change. The leader proposes
/// the change only if a majority of the future voters passes that check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbeFailure {
    /// The voter has not responded to the heartbeat that the leader sent to check that it is alive.
    Silent,
    /// The voter lacks committed entries, or is busy with a snapshot.
    Lagging,
    /// The voter would be new, and its store's disk is too full to receive the region's snapshot.
    DiskFull,
}

impl Peer {
    /// Handles a membership change from a client or the scheduler. If it changes the voters, first sends
    /// heartbeats to check that a quorum of the new voters is alive. Any other change is proposed at once.
    pub(crate) fn admit_change_peer(&mut self, ctx: &StoreContext, command: RaftCommand, change: ChangePeer) {
        if self.quorum_probes.pending.is_some() {
            let reason = format!(
                "region {} is checking another membership change, and handles only one at a time: retry",
                self.region_id()
            );
            return self.refuse(command.callback, &Error::ServerIsBusy(reason));
        }
        let Some(voters) = self.voters_to_probe(ctx, &command.command.header, change) else {
            return self.propose_admitted_change(ctx, command);
        };
        self.quorum_probes.started += 1;
        self.quorum_probes.pending = Some(Box::new(QuorumProbe {
            command,
            voters,
            term: self.term(),
            commit: self.raft_group.commit_index(),
            context: probe_context(self.term(), self.quorum_probes.started),
            deadline: self.ticker.now() + u64::from(ctx.config.change_peer_probe_ticks),
            sent_at: BTreeMap::new(),
            responses: BTreeMap::new(),
        }));
    }

    /// Returns the voters that the region would have after `change`, so that the leader can check that a
    /// quorum of them is alive. Returns `None` if that check is not needed: it is turned off, the change only
    /// concerns a learner, or the usual validation of a proposal will reject the change.
    fn voters_to_probe(
        &self,
        ctx: &StoreContext,
        header: &CommandHeader,
        change: ChangePeer,
    ) -> Option<Vec<metapb::Peer>> {
        let is_for_this_leader = self.is_alive() && self.is_leader() && header.peer.id == self.peer_id();
        if ctx.config.change_peer_probe_ticks == 0 || !is_for_this_leader {
            return None;
        }
        check_region_epoch(header.epoch, EpochParts::MEMBERS, self.region(), false).ok()?;
        let voters = voters_of(&changed_region(self.region(), change).ok()?);
        (voters != voters_of(self.region())).then_some(voters)
    }

    fn propose_admitted_change(&mut self, ctx: &StoreContext, command: RaftCommand) {
        let last_index = self.raft_group.last_index();
        self.propose_raft_command(ctx, command);
        if self.raft_group.last_index() > last_index {
            self.quorum_probes.last_change_index = self.raft_group.last_index();
        }
    }

    /// Records `message` if it is the response to a probe (a heartbeat that checks whether a peer is alive),
    /// and returns whether it is. Such a response must not be passed to Raft, which would mistake its context
    /// for that of a heartbeat that Raft has sent.
    pub(crate) fn take_probe_response(&mut self, message: &PeerMessage) -> bool {
        let PeerContent::Raft(response) = &message.content else { return false };
        if response.msg_type() != MessageType::MsgHeartbeatResponse || !is_probe_context(&response.context) {
            return false;
        }
        if let Some(probe) = &mut self.quorum_probes.pending
            && probe.context == response.context
        {
            probe.responses.insert(message.from.id, message.disk_usage);
        }
        if let Some(probe) = &mut self.quorum_probes.transfer
            && probe.attempt.context == response.context
        {
            probe.attempt.responses.insert(message.from.id, message.disk_usage);
        }
        true
    }

    /// Decides on the membership change that the leader is holding back. The leader has sent heartbeats to
    /// the future voters, to test which of them are alive.
    ///
    /// - If a majority is alive and up to date, proposes the change.
    /// - If the deadline has passed, rejects the change.
    /// - Otherwise repeats the unanswered heartbeats, once per tick.
    ///
    /// Called each time the peer has handled a batch of messages.
    pub(crate) fn advance_quorum_probe(&mut self, ctx: &StoreContext) {
        let Some(mut probe) = self.quorum_probes.pending.take() else { return };
        if !self.is_alive() || !self.is_leader() {
            // The usual checks reject the command, and redirect the client.
            return self.propose_raft_command(ctx, probe.command);
        }
        if self.term() != probe.term {
            return self.refuse(probe.command.callback, &Error::StaleCommand);
        }
        let failure_of = |voter: &metapb::Peer| Some((*voter, self.probe_failure(&probe, voter.id)?));
        let mut failed_voters: Vec<(metapb::Peer, ProbeFailure)> =
            probe.voters.iter().filter_map(failure_of).collect();
        let (voter_count, live) = (probe.voters.len(), probe.voters.len() - failed_voters.len());
        if is_majority(live, voter_count) {
            return self.propose_admitted_change(ctx, probe.command);
        }
        if !self.may_probe_new_peer(&probe, live) {
            failed_voters.retain(|(voter, _)| find_peer_by_id(self.region(), voter.id).is_some());
        }
        let now = self.ticker.now();
        if now >= probe.deadline {
            let error = rejection(self.region_id(), voter_count, live, &failed_voters);
            log::warn!("{} rejects a membership change: {error}", self.tag());
            return self.refuse(probe.command.callback, &error);
        }
        for (voter, _) in failed_voters.iter().filter(|(voter, _)| !probe.responses.contains_key(&voter.id)) {
            if probe.sent_at.insert(voter.id, now) != Some(now) {
                self.send_probe(ctx, &probe.context, *voter);
            }
        }
        self.quorum_probes.pending = Some(probe);
    }

    /// Checks whether `peer_id`, which would be a voter after a pending membership change, is alive and ready
    /// to vote. `probe` holds the responses to the heartbeats that the leader sent to find that out. Returns
    /// `None` if the peer counts towards the new quorum, and otherwise the reason why it does not count yet.
    fn probe_failure(&self, probe: &QuorumProbe, peer_id: u64) -> Option<ProbeFailure> {
        let is_member = find_peer_by_id(self.region(), peer_id).is_some();
        let matched = self.raft_group.progress(peer_id).map_or(0, |progress| progress.matched);
        match probe.responses.get(&peer_id) {
            _ if peer_id == self.peer_id() => None,
            Some(_) if is_member => (matched < probe.commit).then_some(ProbeFailure::Lagging),
            Some(disk) => (*disk != DiskUsage::Normal).then_some(ProbeFailure::DiskFull),
            // A peer sends nothing while it installs a snapshot.
            None if self.catching_up.awaits_snapshot(probe.term, peer_id, matched) => {
                Some(ProbeFailure::Lagging)
            }
            None => Some(ProbeFailure::Silent),
        }
    }

    /// Returns whether it is safe to send a heartbeat to the voter that is being added, to check that it is
    /// alive. `live` is the number of voters that have confirmed this leader so far.
    ///
    /// The heartbeat has a side effect: if the receiving store holds an older peer of the region, it destroys
    /// that peer. A leader with an outdated member list could thus destroy a current member. So the leader
    /// waits until `live` is a majority, and until it has applied all earlier membership changes.
    fn may_probe_new_peer(&self, probe: &QuorumProbe, live: usize) -> bool {
        let storage = self.get_store();
        is_majority(live, voters_of(self.region()).len())
            && storage.applied_term() == probe.term
            && storage.applied_index() >= self.quorum_probes.last_change_index
    }

    /// Sends a heartbeat to the peer `to`, to check that it is alive. The response repeats `context`. The
    /// heartbeat's commit index is 0, which is safe for any follower's log.
    pub(super) fn send_probe(&self, ctx: &StoreContext, context: &Bytes, to: metapb::Peer) {
        let heartbeat = Message {
            msg_type: MessageType::MsgHeartbeat.into(),
            from: self.peer_id(),
            to: to.id,
            term: self.term(),
            context: context.clone(),
            ..Message::default()
        };
        ctx.transport.send(RaftMessage {
            message: Some(heartbeat),
            start_key: self.region().start_key.clone(),
            end_key: self.region().end_key.clone(),
            ..self.envelope_to(ctx, to)
        });
    }
}

fn voters_of(region: &metapb::Region) -> Vec<metapb::Peer> {
    region.peers.iter().filter(|peer| !peer.is_learner()).copied().collect()
}

fn is_majority(count: usize, voter_count: usize) -> bool {
    count > voter_count / 2
}

/// Builds the error that rejects a membership change because the region would be left without a working
/// quorum. Only `live` of the `voter_count` future voters are responding and up to date. `failed_voters`
/// lists the others, each with the reason. The error is retryable if there will be a quorum once the lagging
/// voters have caught up.
fn rejection(
    region_id: u64,
    voter_count: usize,
    live: usize,
    failed_voters: &[(metapb::Peer, ProbeFailure)],
) -> Error {
    let quorum = voter_count / 2 + 1;
    let mut message = format!(
        "the change would leave region {region_id} without a live quorum ({live} of {voter_count} voters are \
         responding and up to date, {quorum} needed)"
    );
    for (metapb::Peer { id, store_id, .. }, failure) in failed_voters {
        message += &match failure {
            ProbeFailure::Silent => format!(
                "; store {store_id} does not respond for peer {id}: start that store. If its replica is \
                 lost, remove that replica first with `tinykv-ctl region remove-peer {region_id} {store_id}`"
            ),
            ProbeFailure::Lagging => {
                format!("; peer {id} on store {store_id} is still catching up: wait for it")
            }
            ProbeFailure::DiskFull => {
                format!("; the disk of store {store_id} is almost full: choose another store")
            }
        };
    }
    let lagging = failed_voters.iter().filter(|(_, failure)| *failure == ProbeFailure::Lagging).count();
    if live + lagging >= quorum { Error::ServerIsBusy(message) } else { Error::Invalid(message) }
}
