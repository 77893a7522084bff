//! A group of peers on a test network. Messages arrive in order, unless a test cuts a link or drops a message
//! type.

use std::collections::{BTreeMap, BTreeSet};

use proto::eraftpb::{Message, MessageType};
use raft::{Index, PeerId, Role};

use super::fixture::{Peer, Setup};
use super::{Check, Promise, Scoped, ensure, msg, story};
use crate::core::CoreApi;

/// Maximum number of deliveries while a test waits for the group to become idle. The test fails beyond it,
/// and no correct group reaches it.
const DELIVERIES_MAX: usize = 20_000;

/// > An idle group should exchange only heartbeats and their responses.
const EXCHANGE_TERMINATES: Scoped = Promise::new(
    "§5.2, §5.3, 2a-replication.md#flow-control",
    "on a network that delivers everything, an exchange of messages terminates",
    "peers that keep responding to each other saturate the network",
)
.needed();
/// > It wins with a majority of all voters, not merely of those that responded.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
const MAJORITY_ELECTS: Scoped = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign, 2a-election.md#terms",
    "a candidate that reaches a majority of peers with logs no newer than its own becomes leader, and the others follow it",
    "the group would have no leader",
).needed();

/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
const COMMITS: Scoped = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a leader that can reach a majority commits the commands that are proposed to it",
    "no command would ever be applied",
)
.needed();

/// > A new leader starts each follower with `matched` 0, and with `next` just after the last index of the log
/// > with which it was elected.
///
/// > A log need not start at index 1
const NEEDS_NO_SNAPSHOT: Scoped = Promise::new(
    "§5.3, 2a-replication.md#progress, 2a-replication.md#log",
    "a leader sends entries to a follower whose log matches its own, even if the logs do not start at index 1",
    "in a store, every new leader would copy its whole state machine to each follower",
)
.needed();

/// A group of peers.
pub struct Net {
    /// The peers, by id.
    pub peers: BTreeMap<PeerId, Peer>,
    /// Counts of the messages and entries sent so far.
    pub sent: Sent,
    cut_links: BTreeSet<(PeerId, PeerId)>,
    dropped_types: Vec<MessageType>,
}

/// Traffic counters. They include messages that the network dropped.
#[derive(Clone, Debug, Default)]
pub struct Sent {
    /// Number of messages sent.
    pub messages: usize,
    /// Number of entries sent in appends, by receiver. Resent entries count again.
    pub entries: BTreeMap<PeerId, usize>,
}

/// RNG seed of all peers. Their timeouts still differ, because they also depend on the peer id.
const SEED: u64 = 7;

impl Net {
    /// Starts one peer for each element of `setups`.
    pub fn start(setups: impl IntoIterator<Item = Setup>) -> Check<Net> {
        let started: Check<Vec<Peer>> = setups.into_iter().map(Setup::start).collect();
        let peers = started?.into_iter().map(|peer| (peer.id(), peer)).collect();
        Ok(Net { peers, sent: Sent::default(), cut_links: BTreeSet::new(), dropped_types: Vec::new() })
    }

    /// Starts a new group of `n` peers that are driven without `RawNode`.
    pub fn bare(n: u64) -> Check<Net> {
        Net::start((1..=n).map(|id| Setup::bare(id, n).seed(SEED)))
    }

    /// Starts a new group of `n` peers that are driven through `RawNode`.
    pub fn raw(n: u64) -> Check<Net> {
        Net::start((1..=n).map(|id| Setup::raw(id, n).seed(SEED)))
    }

    /// Returns peer `id`. Panics if the group has no such peer.
    pub fn peer(&mut self, id: PeerId) -> &mut Peer {
        self.peers.get_mut(&id).expect("a peer of this group")
    }

    /// Drops all messages between `a` and `b`, in both directions.
    pub fn cut(&mut self, a: PeerId, b: PeerId) {
        self.cut_links.extend([(a, b), (b, a)]);
    }

    /// Drops all messages to and from peer `id`.
    pub fn isolate(&mut self, id: PeerId) {
        let others: Vec<PeerId> = self.peers.keys().copied().filter(|&other| other != id).collect();
        others.into_iter().for_each(|other| self.cut(id, other));
    }

    /// Drops all messages of type `kind`.
    pub fn drop_kind(&mut self, kind: MessageType) {
        self.dropped_types.push(kind);
    }

    /// Stops dropping messages: restores all cut links, and lets every message type through again.
    pub fn heal(&mut self) {
        self.cut_links.clear();
        self.dropped_types.clear();
    }

    /// Delivers messages, in the order in which they were sent, until none is left. Reports each delivered
    /// snapshot to its sender, as a transport does.
    pub fn settle(&mut self) -> Check {
        let mut wire: std::collections::VecDeque<Message> = self.collect().into();
        for _ in 0..DELIVERIES_MAX {
            let Some(message) = wire.pop_front() else { return Ok(()) };
            let (from, to, kind) = (message.from, message.to, message.msg_type());
            ensure!(
                NEEDS_NO_SNAPSHOT,
                kind != MessageType::MsgSnapshot || self.peers.values().all(|peer| peer.api == CoreApi::Raw),
                "no peer lacks a compacted entry, but a leader sent {}",
                msg::describe(&message)
            );
            if let Some(peer) = self.peers.get_mut(&to) {
                peer.receive(message)?;
            }
            if let Some(sender) = self.peers.get_mut(&from).filter(|_| kind == MessageType::MsgSnapshot) {
                sender.call().report_snapshot(to, raft::SnapshotStatus::Finish);
                sender.handle_readys()?;
            }
            wire.extend(self.collect());
        }
        Err(EXCHANGE_TERMINATES
            .broken(format!("the group is still exchanging messages after {DELIVERIES_MAX} deliveries")))
    }

    /// Takes the messages that all peers have sent, and returns those that the network does not drop.
    pub fn collect(&mut self) -> Vec<Message> {
        let sent: Vec<Message> = self.peers.values_mut().flat_map(Peer::take_messages).collect();
        self.sent.messages += sent.len();
        for message in sent.iter().filter(|message| message.msg_type() == MessageType::MsgAppend) {
            *self.sent.entries.entry(message.to).or_default() += message.entries.len();
        }
        let is_deliverable = |message: &Message| {
            !self.cut_links.contains(&(message.from, message.to))
                && !self.dropped_types.contains(&message.msg_type())
        };
        let (delivered, dropped): (Vec<Message>, Vec<Message>) = sent.into_iter().partition(is_deliverable);
        for message in dropped {
            story::note_at(
                message.to,
                message.from,
                format!("the network drops {}", msg::describe(&message)),
            );
            if matches!(message.msg_type(), MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse) {
                story::was_idle();
            }
        }
        delivered
    }

    /// Ticks every peer once, then delivers all messages.
    pub fn tick(&mut self) -> Check {
        for peer in self.peers.values_mut() {
            peer.tick(1)?;
        }
        self.settle()
    }

    /// Ticks only the leader, for `intervals` heartbeat intervals, and delivers all messages after each tick.
    pub fn run_heartbeats(&mut self, leader: PeerId, intervals: u32) -> Check {
        for _ in 0..intervals * super::fixture::HEARTBEAT {
            self.peer(leader).tick(1)?;
            self.settle()?;
        }
        Ok(())
    }

    /// Makes peer `id` campaign, then delivers all messages.
    pub fn campaign(&mut self, id: PeerId) -> Check {
        self.peer(id).campaign()?;
        self.settle()
    }

    /// Makes peer `id` campaign, and fails unless it wins.
    pub fn elect(&mut self, id: PeerId) -> Check {
        self.campaign(id)?;
        self.ensure_is_leader(id)
    }

    /// Works like [`Net::elect`], but allows the peer to request pre-votes first.
    pub fn elect_in_any_mode(&mut self, id: PeerId) -> Check {
        let peer = self.peer(id);
        peer.answer = peer.call().campaign();
        peer.handle_readys()?;
        self.settle()?;
        self.ensure_is_leader(id)
    }

    fn ensure_is_leader(&mut self, id: PeerId) -> Check {
        let status = self.peer(id).status();
        ensure!(
            MAJORITY_ELECTS,
            status.role == Role::Leader,
            "the candidate did not win its campaign; state now: {}",
            self.peer(id).describe()
        );
        Ok(())
    }

    /// Proposes an entry on peer `id`, then delivers all messages.
    pub fn propose(&mut self, id: PeerId, data: &str) -> Check {
        self.peer(id).propose(data)?;
        self.settle()
    }

    /// Proposes an entry on the leader `id`, and fails unless it is committed within two heartbeat intervals.
    pub fn commit(&mut self, id: PeerId, data: &str) -> Check {
        let index = self.peer(id).status().last.index + 1;
        self.propose(id, data)?;
        if self.peer(id).commit() < index {
            self.run_heartbeats(id, 2)?;
        }
        ensure!(
            COMMITS,
            self.peer(id).commit() >= index,
            "the command {data} was proposed to leader {id}, but index {index} is not committed two heartbeat \
             intervals later; state now: {}",
            self.describe()
        );
        Ok(())
    }

    /// Crashes peer `id` and restarts it from its disk.
    pub fn restart(&mut self, id: PeerId) -> Check {
        let peer = self.peers.remove(&id).expect("a peer of this group");
        self.peers.insert(id, peer.restart()?);
        Ok(())
    }

    /// Returns the ids of the peers whose role is leader.
    pub fn leaders(&self) -> Vec<PeerId> {
        let is_leader = |peer: &&Peer| peer.role() == Role::Leader;
        self.peers.values().filter(is_leader).map(Peer::id).collect()
    }

    /// Returns the commit index of each peer, in id order.
    pub fn commits(&self) -> Vec<Index> {
        self.peers.values().map(Peer::commit).collect()
    }

    /// Formats the state of all peers as one line, for failure reports.
    pub fn describe(&self) -> String {
        self.peers.values().map(Peer::describe).collect::<Vec<_>>().join("; ")
    }

    /// Returns the data of the non-empty entries that peer `id` has applied.
    pub fn applied_data(&self, id: PeerId) -> Vec<String> {
        let data = self.peers[&id].applied.iter().filter(|entry| !entry.data.is_empty());
        data.map(|entry| String::from_utf8_lossy(&entry.data).into_owned()).collect()
    }
}
