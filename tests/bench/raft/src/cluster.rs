//! The trait through which the benchmark calls both TinyKV's Raft core and raft-rs, and the message loop that
//! drives their nodes.

/// One Raft node of TinyKV's core or of raft-rs, with that library's in-memory storage.
pub trait Node: Sized {
    /// The message type of the benchmarked Raft library.
    type Message;

    /// The options of the benchmarked Raft library that the benchmark varies.
    type Tuning: Copy;

    /// Creates the node `id` of a new group of `voters`.
    fn new(id: u64, voters: &[u64], tuning: Self::Tuning) -> Self;

    /// Starts an election immediately.
    fn campaign(&mut self);

    /// Advances the node's logical clock by one tick.
    fn tick(&mut self);

    /// Proposes a command at the leader.
    fn propose(&mut self, command: Vec<u8>);

    /// Handles a message.
    fn step(&mut self, message: Self::Message);

    /// Returns the id of the node to which `message` is addressed.
    fn receiver(message: &Self::Message) -> u64;

    /// Handles one Raft `Ready`: persists its entries, adds its messages to `out`, passes its committed
    /// commands to `apply`, and tells the library that it is done. Returns whether there was any work.
    fn handle_ready(&mut self, out: &mut Vec<Self::Message>, apply: &mut dyn FnMut(&[u8])) -> bool;

    /// Compacts the log to its last `keep` entries.
    fn compact(&mut self, keep: u64);
}

/// A Raft group whose nodes are numbered from 1, and the simulated network between them. Node 1 is the
/// leader.
pub struct Cluster<N: Node> {
    nodes: Vec<N>,
    /// The number of commands that each node has applied.
    applied: Vec<u64>,
    /// The total size of the applied commands, in bytes.
    applied_bytes: u64,
    /// The number of messages delivered so far.
    pub messages: u64,
    /// The node that is partitioned and receives no messages, if any.
    cut_off: Option<u64>,
    out: Vec<N::Message>,
}

impl<N: Node> Cluster<N> {
    /// Creates a cluster of `size` nodes, and elects node 1 as its leader.
    pub fn new(size: u64, tuning: N::Tuning) -> Cluster<N> {
        let voters: Vec<u64> = (1..=size).collect();
        let mut nodes: Vec<N> = voters.iter().map(|&id| N::new(id, &voters, tuning)).collect();
        nodes[0].campaign();
        let applied = vec![0; nodes.len()];
        let mut cluster =
            Cluster { nodes, applied, applied_bytes: 0, messages: 0, cut_off: None, out: Vec::new() };
        cluster.pump();
        cluster
    }

    /// Proposes `batch` commands at the leader, and delivers messages until all nodes are idle.
    pub fn commit(&mut self, command: &[u8], batch: usize) {
        for _ in 0..batch {
            self.nodes[0].propose(command.to_vec());
        }
        self.pump();
    }

    /// Runs the nodes and delivers their messages until all are idle.
    pub fn pump(&mut self) {
        loop {
            let mut busy = false;
            for (node, applied) in self.nodes.iter_mut().zip(&mut self.applied) {
                let bytes = &mut self.applied_bytes;
                busy |= node.handle_ready(&mut self.out, &mut |command| {
                    *applied += u64::from(!command.is_empty());
                    *bytes += command.len() as u64;
                });
            }
            if !busy && self.out.is_empty() {
                return;
            }
            for message in self.out.drain(..) {
                let to = N::receiver(&message);
                if self.cut_off != Some(to) {
                    self.messages += 1;
                    self.nodes[to as usize - 1].step(message);
                }
            }
        }
    }

    /// Compacts every log to its last `keep` entries.
    pub fn compact(&mut self, keep: u64) {
        self.nodes.iter_mut().for_each(|node| node.compact(keep));
    }

    /// Drops all further messages to the node `id`. `None` heals the partition.
    pub fn cut_off(&mut self, id: Option<u64>) {
        self.cut_off = id;
    }

    /// Ticks the leader, so that it sends heartbeats, until every node has applied `commands` commands.
    ///
    /// # Panics
    /// If a node is still behind after a fixed number of ticks.
    pub fn catch_up(&mut self, commands: u64) {
        for _ in 0..1_000_000 {
            if self.applied.iter().all(|&applied| applied == commands) {
                return;
            }
            self.nodes[0].tick();
            self.pump();
        }
        panic!("the nodes have applied {:?} commands, but each should have applied {commands}", self.applied);
    }

    /// Checks that every node has applied exactly `commands` commands.
    ///
    /// # Panics
    /// If a node has not, since the measurement would then be meaningless.
    pub fn check(&self, commands: u64) {
        assert!(self.applied.iter().all(|&applied| applied == commands), "{:?} of {commands}", self.applied);
    }
}
