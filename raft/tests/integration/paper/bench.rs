//! Test fixtures: single peers that receive messages which the test constructs, and small clusters with a
//! reliable network.

use std::collections::BTreeMap;

use proto::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{Config, LogId, MemStorage, PeerId, RawNode, Role, Storage, Term};

/// A Raft node, together with the entries that it has applied.
pub struct Peer {
    pub raw: RawNode<MemStorage>,
    pub applied: Vec<Entry>,
}

/// Returns a storage whose log has one entry for each element of `terms`, from index 1 on.
pub fn disk(voters: &[PeerId], terms: &[Term], hard_state: HardState) -> MemStorage {
    let mut disk = MemStorage::new(voters);
    disk.append(&entries(1, terms));
    disk.set_hard_state(hard_state);
    disk
}

/// Returns one entry for each element of `terms`, from index `first` on. The data of each entry is the text
/// `index@term`.
pub fn entries(first: u64, terms: &[Term]) -> Vec<Entry> {
    let entry =
        |(index, &term)| Entry { index, term, data: format!("{index}@{term}").into(), ..Entry::default() };
    (first..).zip(terms).map(entry).collect()
}

/// Returns a message of type `kind` from peer `from` in `term`, with all other fields empty.
pub fn message(kind: MessageType, from: PeerId, term: Term) -> Message {
    Message { msg_type: kind as i32, from, term, ..Message::default() }
}

/// Returns an append from `from`, the leader of `term`. `prev` is the index and term of the entry before
/// `entries`.
pub fn append(from: PeerId, term: Term, prev: (u64, Term), entries: Vec<Entry>, commit: u64) -> Message {
    let (index, log_term) = prev;
    Message { index, log_term, entries, commit, ..message(MessageType::MsgAppend, from, term) }
}

/// Returns a vote request from the candidate `from`. `last` is the index and term of its last log entry.
pub fn vote_request(from: PeerId, term: Term, last: (u64, Term)) -> Message {
    let (index, log_term) = last;
    Message { index, log_term, ..message(MessageType::MsgRequestVote, from, term) }
}

impl Peer {
    /// Creates a peer with an empty log and the default configuration.
    pub fn new(id: PeerId, voters: &[PeerId]) -> Peer {
        Peer::on(id, MemStorage::new(voters))
    }

    /// Creates a peer with the default configuration, from the persisted state in `disk`.
    pub fn on(id: PeerId, disk: MemStorage) -> Peer {
        Peer::with(&Config::new(id), disk)
    }

    /// Creates a peer with `config`, from the persisted state in `disk`.
    pub fn with(config: &Config, disk: MemStorage) -> Peer {
        Peer { raw: RawNode::new(config, disk).expect("a good configuration"), applied: Vec::new() }
    }

    /// Creates peer 1 with a log of the given `terms`, and makes it the leader of `term` with the votes of
    /// all other `voters`. The messages that it has sent so far are discarded.
    pub fn leader(voters: &[PeerId], terms: &[Term], term: Term) -> Peer {
        let mut peer = Peer::on(1, disk(voters, terms, HardState { term: term - 1, ..HardState::default() }));
        peer.raw.campaign().expect("nothing is refused");
        for &voter in &voters[1..] {
            peer.receive(message(MessageType::MsgRequestVoteResponse, voter, term));
        }
        assert_eq!(peer.raw.status().role, Role::Leader);
        peer
    }

    /// Passes a message to the peer, and returns the messages that the peer then sends.
    pub fn receive(&mut self, message: Message) -> Vec<Message> {
        self.raw.step(Message { to: self.raw.id(), ..message }).expect("messages from peers do not fail");
        self.process_readies()
    }

    /// Advances the peer's clock by `ticks` ticks, and returns the messages that it sends.
    pub fn tick(&mut self, ticks: u32) -> Vec<Message> {
        let mut sent = Vec::new();
        for _ in 0..ticks {
            self.raw.tick();
            sent.extend(self.process_readies());
        }
        sent
    }

    /// Processes `Ready`s until the peer has no more, and returns their messages.
    pub fn process_readies(&mut self) -> Vec<Message> {
        let mut sent = Vec::new();
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            let disk = self.raw.storage_mut();
            if let Some(snapshot) = &ready.snapshot {
                disk.apply_snapshot(snapshot.clone());
            }
            disk.append(&ready.entries);
            if let Some(hard_state) = ready.hard_state {
                disk.set_hard_state(hard_state);
            }
            sent.append(&mut ready.messages);
            let last = ready.committed_entries.last().map(|entry| entry.index);
            self.applied.append(&mut ready.committed_entries);
            self.raw.advance(ready);
            if let Some(last) = last {
                self.raw.advance_apply(last);
            }
        }
        sent
    }

    /// Stops the peer, and starts it again from its disk.
    pub fn restart(self) -> Peer {
        Peer::on(self.raw.status().id, self.raw.storage().clone())
    }

    /// Returns the index and term of each persisted entry.
    pub fn log(&self) -> Vec<LogId> {
        let disk = self.raw.storage();
        let (first, last) = (disk.first_index().expect("memory"), disk.last_index().expect("memory"));
        let entries = disk.entries(first, last + 1, u64::MAX).expect("all are there");
        entries.iter().map(|entry| LogId { term: entry.term, index: entry.index }).collect()
    }
}

/// Returns the messages in `sent` that have the type `kind`.
pub fn of_kind(sent: &[Message], kind: MessageType) -> Vec<Message> {
    sent.iter().filter(|message| message.msg_type() == kind).cloned().collect()
}

/// A test cluster whose network delivers all messages in order, except those from or to a peer in `cut_off`.
pub struct Cluster {
    pub peers: BTreeMap<PeerId, Peer>,
    /// The partitioned peers, whose incoming and outgoing messages are dropped.
    pub cut_off: Vec<PeerId>,
}

impl Cluster {
    pub fn new(size: u64) -> Cluster {
        let voters: Vec<PeerId> = (1..=size).collect();
        Cluster::of(voters.iter().map(|&id| Peer::new(id, &voters)).collect())
    }

    pub fn of(peers: Vec<Peer>) -> Cluster {
        Cluster {
            peers: peers.into_iter().map(|peer| (peer.raw.status().id, peer)).collect(),
            cut_off: Vec::new(),
        }
    }

    /// Returns the peer with the given id.
    pub fn peer(&mut self, id: PeerId) -> &mut Peer {
        self.peers.get_mut(&id).expect("a peer of that id")
    }

    /// Makes peer `id` start an election, and runs the cluster until it is idle.
    pub fn campaign(&mut self, id: PeerId) {
        self.peer(id).raw.campaign().expect("nothing is refused");
        self.settle();
    }

    /// Proposes `data` at peer `id`, and runs the cluster until it is idle.
    pub fn propose(&mut self, id: PeerId, data: &'static str) {
        self.peer(id).raw.propose(data.as_bytes()).expect("it leads");
        self.settle();
    }

    /// Processes `Ready`s and delivers their messages until none is in flight.
    pub fn settle(&mut self) {
        loop {
            let mut sent: Vec<Message> = self.peers.values_mut().flat_map(Peer::process_readies).collect();
            sent.retain(|message| {
                !self.cut_off.contains(&message.from) && !self.cut_off.contains(&message.to)
            });
            if sent.is_empty() {
                return;
            }
            for message in sent {
                if let Some(peer) = self.peers.get_mut(&message.to) {
                    peer.raw.step(message).expect("messages from peers do not fail");
                }
            }
        }
    }

    /// Returns the ids of all peers that are in the leader role.
    pub fn leaders(&self) -> Vec<PeerId> {
        let leads = |peer: &&Peer| peer.raw.status().role == Role::Leader;
        self.peers.values().filter(leads).map(|peer| peer.raw.status().id).collect()
    }
}
