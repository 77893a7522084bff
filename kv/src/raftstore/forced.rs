//! The store's part in a forced recovery: it changes single replicas of regions that have lost their quorum.
//!
//! The peers need no special mode for this. The store delivers an ordinary `MsgAppend` in the name of a lost
//! leader, which commits the survivor's log and a membership change. The survivor then applies both as usual,
//! and can win an election among the members that are left. Raft's guarantees do not cover any of this:
//! writes that only lost replicas had are gone, and writes that were never acknowledged may take effect.

use std::ops::RangeInclusive;
use std::sync::Arc;

use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType};
use proto::metapb::{Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage, RegionLocalState};
use proto::recoverypb::{ForceCommit, Replica, ReplicaState};

use super::bootstrap::bootstrap_region;
use super::command::{AdminCommand, Command, CommandBody};
use super::context::Mailboxes;
use super::error::{Error, Result};
use super::local_reader::LocalReader;
use super::meta::region::find_peer;
use super::meta::states;
use super::msg::{Birth, StoreMsg};
use super::peer_message::PeerMessage;
use crate::engine::Engines;

/// A handle through which a forced recovery, which repairs regions that have lost their quorum, lists and
/// changes the replicas on a running store.
#[derive(Clone)]
pub struct Replicas {
    engines: Engines,
    store: LocalReader,
}

impl Replicas {
    /// Creates a handle to the replicas of the store that owns the databases `engines`. `store` is used to
    /// reach its running peers.
    pub fn new(engines: Engines, store: LocalReader) -> Replicas {
        Replicas { engines, store }
    }

    /// Returns the stored state of every replica, including destroyed ones.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub fn list(&self) -> Result<Vec<Replica>> {
        states::load_region_states(&*self.engines.kv)?
            .into_iter()
            .map(|state| self.load_replica(state))
            .collect()
    }

    fn load_replica(&self, stored: RegionLocalState) -> Result<Replica> {
        let state = match stored.state() {
            PeerState::Tombstone => ReplicaState::Destroyed,
            PeerState::Applying => ReplicaState::InstallingSnapshot,
            PeerState::Normal if stored.differs => ReplicaState::Damaged,
            PeerState::Normal => ReplicaState::Usable,
        };
        let region = stored.region.unwrap_or_default();
        let apply = states::load_apply_state(&*self.engines.kv, region.id)?.unwrap_or_default();
        let truncated = apply.truncated_state.unwrap_or_default();
        let raft = states::load_raft_state(&*self.engines.raft, region.id)?.unwrap_or_default();
        // A region that was just split off has no Raft state until its peer has written one.
        let last_index = raft.last_index.max(truncated.index);
        let (hard_state, peer) =
            (raft.hard_state.unwrap_or_default(), find_peer(&region, self.store.store_id).copied());
        let uncommitted = hard_state.commit.max(apply.applied_index) + 1..=last_index;
        let removal = self.find_removal(region.id, peer.unwrap_or_default().id, uncommitted)?;
        // Committing the replica's own removal would destroy what may be the last copy of the data. So the
        // log is treated as ending before that entry.
        let last_index = removal.map_or(last_index, |index| index - 1);
        let last = states::load_entry(&*self.engines.raft, region.id, last_index)?;
        let last_term =
            last.filter(|_| last_index > truncated.index).map_or(truncated.term, |entry| entry.term);
        Ok(Replica {
            peer,
            region: Some(region),
            state: state.into(),
            term: hard_state.term.max(last_term),
            last_term,
            last_index,
            applied_index: apply.applied_index,
        })
    }

    /// Searches the log entries at `indexes` for a membership change that removes `peer_id` from the region,
    /// and returns the index of the first one.
    fn find_removal(
        &self,
        region_id: u64,
        peer_id: u64,
        indexes: RangeInclusive<u64>,
    ) -> Result<Option<u64>> {
        for index in indexes {
            let Some(entry) = states::load_entry(&*self.engines.raft, region_id, index)? else { break };
            let removes_peer = |change: ConfChange| {
                change.change_type() == ConfChangeType::RemoveNode && change.node_id == peer_id
            };
            if entry.entry_type() == EntryType::EntryConfChange
                && ConfChange::decode(entry.data).is_ok_and(removes_peer)
            {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Returns the region of `replica`, or `None` if the replica's stored state has changed since
    /// [`Replicas::list`] returned it.
    fn region_if_unchanged<'a>(&self, replica: &'a Replica) -> Result<Option<&'a Region>> {
        let Some(region) = &replica.region else { return Ok(None) };
        let stored = states::load_region_state(&*self.engines.kv, region.id)?;
        let now = stored.map(|stored| self.load_replica(stored)).transpose()?;
        Ok((now.as_ref() == Some(replica)).then_some(region))
    }

    /// Forces `replica` to commit its whole log on its own, to recover a region that has lost its
    /// quorum. If `commit.command` is set, that command is appended to the log and committed too. The peer
    /// applies these entries in the background. Does nothing if the replica's stored state has changed since
    /// `list` returned it.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the command is not a membership change or a split. Also fails if the storage
    /// engine fails.
    pub fn commit(&self, replica: &Replica, commit: ForceCommit) -> Result<()> {
        let Some(region) = self.region_if_unchanged(replica)? else { return Ok(()) };
        let (leader, local_peer) = (commit.leader.unwrap_or_default(), replica.peer.unwrap_or_default());
        let entry = commit.command.map(|request| entry_of(&Command::parse(request)?)).transpose()?;
        let entry = entry.map(|entry| Entry { index: replica.last_index + 1, term: commit.term, ..entry });
        let append = Message {
            msg_type: MessageType::MsgAppend.into(),
            from: leader.id,
            to: local_peer.id,
            term: commit.term,
            index: replica.last_index,
            log_term: replica.last_term,
            commit: entry.as_ref().map_or(replica.last_index, |entry| entry.index),
            entries: entry.into_iter().collect(),
            ..Message::default()
        };
        let message = RaftMessage {
            region_id: region.id,
            from_peer: Some(leader),
            to_peer: Some(local_peer),
            region_epoch: region.region_epoch,
            message: Some(append),
            ..RaftMessage::default()
        };
        let message = PeerMessage::parse(message, self.store.store_id);
        self.store.router.send_raft_message(message.map_err(|reason| Error::Invalid(reason.to_string()))?);
        Ok(())
    }

    /// Destroys the replica with its data, in the background.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub fn destroy(&self, replica: &Replica) -> Result<()> {
        if let (Some(region), Some(peer)) = (self.region_if_unchanged(replica)?, replica.peer) {
            self.store.router.report_peer_removed(
                region.id,
                peer.id,
                RegionEpoch { conf_ver: u64::MAX, version: 0 },
            );
        }
        Ok(())
    }

    /// Creates an empty region whose only peer is on this store.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the region has other peers, or if its id or its keys are in use on this store.
    /// Also fails if the storage engine fails.
    pub fn create(&self, region: Region) -> Result<()> {
        let invalid =
            |reason: &str| Err(Error::Invalid(format!("region {} cannot be created: {reason}", region.id)));
        if !matches!(region.peers[..], [peer] if peer.store_id == self.store.store_id && peer.id != 0) {
            return invalid("the region must have exactly one peer, which must be on this store");
        }
        if region.id == 0 || (!region.end_key.is_empty() && region.end_key <= region.start_key) {
            return invalid("the region's id is 0, or its key range is empty");
        }
        if states::load_region_state(&*self.engines.kv, region.id)?.is_some() {
            return invalid("the region's id is already in use");
        }
        {
            let mut meta = self.store.store_meta.lock().expect("the lock is not poisoned");
            if meta.overlapping(&region).is_some() {
                return invalid("the region's key range overlaps another region");
            }
            meta.set_region(region.clone());
        }
        bootstrap_region(&self.engines, &region)?;
        let create_peers = StoreMsg::Births(vec![Birth { region: Arc::new(region), campaigns: true }]);
        if self.store.router.force_send_store(create_peers).is_err() {
            log::debug!(
                "the store is stopping, so the region that the administrator has recreated on it will not \
                 run until the store restarts"
            );
        }
        Ok(())
    }
}

/// Returns the log entry that a leader would propose for `command`, without its index and term.
fn entry_of(command: &Command) -> Result<Entry> {
    let (entry_type, data) = match command.body() {
        CommandBody::Admin(AdminCommand::Split(_)) => (EntryType::EntryNormal, command.encode()),
        CommandBody::Admin(AdminCommand::ChangePeer(change)) => {
            let change = ConfChange {
                change_type: change.change_type.into(),
                node_id: change.peer.id,
                context: command.encode().into(),
            };
            (EntryType::EntryConfChange, change.encode_to_vec())
        }
        _ => {
            return Err(Error::Invalid(
                "a forced recovery can commit only membership changes and splits, and this command is \
                 neither"
                    .to_owned(),
            ));
        }
    };
    Ok(Entry { entry_type: entry_type.into(), data: data.into(), ..Entry::default() })
}
