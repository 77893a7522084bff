//! A single-threaded test cluster. It executes the commands of a golden script, and records all events in a
//! transcript.
//!
//! Sent messages are queued in `network`, in the order in which they were sent. None is delivered until the
//! script says so. After each input, a peer processes its [`Ready`]s completely, in the order that the `raft`
//! crate documents. In a `manual` cluster, the script runs each of these steps with a command instead.

mod commands;
mod format;
mod safety;
pub mod syntax;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use proto::eraftpb::{
    ConfChange, ConfState, Entry, EntryType, HardState, Message, Snapshot, SnapshotMetadata,
};
use raft::{Config, Index, MemStorage, PeerId, RawNode, Ready, Storage, brief};

use safety::Safety;

/// The result of a script command. The text of an error appears in the script's output.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// All peers, and the network between them.
#[derive(Default)]
pub struct Cluster {
    nodes: BTreeMap<PeerId, Node>,
    network: Vec<Message>,
    /// The peers on one side of a network partition. All other peers are on the other side. Empty if there is
    /// no partition.
    partition_side: BTreeSet<PeerId>,
    /// Whether the test script controls how each `Ready` is processed, with separate commands to persist,
    /// send and apply it. If false, peers process their `Ready`s automatically.
    manual: bool,
    /// The cluster's initial voters and learners.
    first_members: ConfState,
    template: Option<Config>,
    safety: Safety,
    /// The output lines of the script command that is running.
    out: Vec<String>,
}

/// One peer, with its disk and its state machine, which survive a crash.
struct Node {
    /// The running Raft node, or `None` while the peer is crashed.
    raw: Option<RawNode<MemStorage>>,
    /// The peer's persisted state, which is kept here from a crash until the restart.
    disk: MemStorage,
    /// The last persisted hard state. The script's output shows only the parts of a new hard state that
    /// differ from it.
    written: HardState,
    /// The `Ready` that the peer is processing: it has been taken from Raft, and not yet passed to `advance`.
    /// Used only in `manual` mode, in which the test script has separate commands to persist, send and apply
    /// a `Ready`.
    pending_ready: Option<Ready>,
    /// The committed entries that a `Ready` has returned and that are not applied yet. Used only in `manual`
    /// mode, in which the test script has separate commands to persist, send and apply a `Ready`.
    to_apply: Vec<Entry>,
    app: App,
}

/// A state machine that records the commands that it applies.
#[derive(Default)]
struct App {
    applied: Index,
    commands: Vec<(Index, String)>,
}

impl App {
    fn data(&self, up_to: Index) -> String {
        let covered = self.commands.iter().filter(|(index, _)| *index <= up_to);
        covered.map(|(_, command)| command.as_str()).collect::<Vec<_>>().join(",")
    }
}

impl Cluster {
    fn print_line(&mut self, line: String) {
        self.out.push(line);
    }

    fn node(&mut self, id: PeerId) -> Result<&mut Node> {
        self.nodes.get_mut(&id).ok_or_else(|| format!("there is no n{id}").into())
    }

    fn raw(&mut self, id: PeerId) -> Result<&mut RawNode<MemStorage>> {
        self.node(id)?.raw.as_mut().ok_or_else(|| format!("n{id} is down").into())
    }

    /// Starts peer `id` with the persisted state `disk` and the state machine `app`, and adds it to the
    /// cluster.
    fn boot(&mut self, id: PeerId, disk: MemStorage, app: App) -> Result<()> {
        let template = self.template.clone().ok_or("no cluster yet")?;
        let config = Config { id, applied: app.applied, ..template };
        let raw = RawNode::new(&config, disk.clone())?;
        let written = disk.initial_state()?.hard_state;
        self.nodes.insert(
            id,
            Node { raw: Some(raw), disk, written, pending_ready: None, to_apply: Vec::new(), app },
        );
        Ok(())
    }

    /// Crashes peer `id`, which loses all state that it has not persisted.
    fn crash(&mut self, id: PeerId) -> Result<()> {
        let disk = self.raw(id)?.storage().clone();
        let node = self.node(id)?;
        (node.raw, node.pending_ready, node.disk) = (None, None, disk);
        node.to_apply.clear();
        self.print_line(format!("n{id} crashes"));
        Ok(())
    }

    fn restart(&mut self, id: PeerId) -> Result<()> {
        let node = self.nodes.remove(&id).ok_or("no such peer")?;
        self.boot(id, node.disk, node.app)?;
        let status = self.raw(id)?.status();
        self.print_line(format!("{status}"));
        self.auto_process_readies(id)
    }

    /// Delivers a message to its receiver. The message is lost if the receiver is down or partitioned from
    /// the sender.
    fn deliver(&mut self, message: Message) -> Result<()> {
        let is_partitioned = !self.partition_side.is_empty()
            && self.partition_side.contains(&message.from) != self.partition_side.contains(&message.to);
        let is_down = self.nodes.get(&message.to).is_none_or(|node| node.raw.is_none());
        if is_partitioned || is_down {
            self.print_line(format::lost(&message));
            return Ok(());
        }
        let to = message.to;
        if let Err(error) = self.raw(to)?.step(message) {
            self.print_line(format!("n{to} refuses: {error}"));
        }
        self.auto_process_readies(to)
    }

    /// Processes all `Ready`s of peer `id`, unless the script runs each step of a `Ready` with a command
    /// (`manual`).
    fn auto_process_readies(&mut self, id: PeerId) -> Result<()> {
        if !self.manual {
            self.work(id)?;
        }
        Ok(())
    }

    /// Processes `Ready`s of peer `id` until it has no more.
    fn work(&mut self, id: PeerId) -> Result<()> {
        while self.raw(id)?.has_ready() {
            let ready = self.raw(id)?.ready();
            self.write(id, &ready)?;
            self.send(&ready);
            self.apply(id, &ready.committed_entries)?;
            self.read(id, &ready);
            let raw = self.raw(id)?;
            raw.advance(ready);
            let applied = self.node(id)?.app.applied;
            self.raw(id)?.advance_apply(applied);
        }
        Ok(())
    }

    /// Persists the snapshot, entries and hard state of `ready` on peer `id`, which is the first step of
    /// processing a `Ready`. Also records a role change in the script's output.
    fn write(&mut self, id: PeerId, ready: &Ready) -> Result<()> {
        let status = self.raw(id)?.status();
        if let Some(soft_state) = ready.soft_state {
            self.print_line(format::role(&status, soft_state));
        }
        if let Some(snapshot) = &ready.snapshot {
            self.install(id, snapshot)?;
        }
        if !ready.entries.is_empty() {
            self.raw(id)?.storage_mut().append(&ready.entries);
            self.print_line(format!("n{id} append {}", brief(ready.entries.as_slice())));
        }
        if let Some(hard_state) = ready.hard_state {
            self.raw(id)?.storage_mut().set_hard_state(hard_state);
            let before = std::mem::replace(&mut self.node(id)?.written, hard_state);
            if (before.term, before.vote) != (hard_state.term, hard_state.vote) {
                self.print_line(format::vote(id, hard_state));
            }
            if before.commit != hard_state.commit {
                let term = self.raw(id)?.storage().term(hard_state.commit)?;
                self.print_line(format!("n{id} commit {}@{term}", hard_state.commit));
            }
        }
        Ok(())
    }

    fn install(&mut self, id: PeerId, snapshot: &Snapshot) -> Result<()> {
        self.raw(id)?.storage_mut().apply_snapshot(snapshot.clone());
        let data = snapshot.data.escape_ascii().to_string();
        self.print_line(format!("n{id} install {} [{data}]", brief(snapshot)));
        let meta = snapshot.metadata.clone().unwrap_or_default();
        self.node(id)?.app = App { applied: meta.index, commands: vec![(meta.index, data)] };
        Ok(())
    }

    /// Queues the messages of `ready` in the simulated network.
    fn send(&mut self, ready: &Ready) {
        for message in &ready.messages {
            self.print_line(brief(message).to_string());
            self.network.push(message.clone());
        }
    }

    /// Applies the committed `entries` to the state machine of peer `id`.
    fn apply(&mut self, id: PeerId, entries: &[Entry]) -> Result<()> {
        for entry in entries {
            self.safety.on_apply(id, self.nodes.get(&id).map_or(0, |node| node.app.applied), entry)?;
            self.print_line(format!("n{id} apply {}", brief(entry)));
            if entry.entry_type() == EntryType::EntryConfChange {
                self.apply_conf_change(id, entry)?;
            }
            let app = &mut self.node(id)?.app;
            app.applied = entry.index;
            if entry.entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
                app.commands.push((entry.index, entry.data.escape_ascii().to_string()));
            }
        }
        Ok(())
    }

    fn read(&mut self, id: PeerId, ready: &Ready) {
        for read in &ready.read_states {
            self.print_line(format!("n{id} read {} at {}", read.context.escape_ascii(), read.index));
        }
    }

    fn apply_conf_change(&mut self, id: PeerId, entry: &Entry) -> Result<()> {
        let change = ConfChange::decode(entry.data.clone())?;
        let conf_state = self.raw(id)?.apply_conf_change(entry.index, &change);
        self.print_line(format!("n{id} members {}", brief(&conf_state)));
        self.raw(id)?.storage_mut().set_conf_state(conf_state);
        Ok(())
    }

    /// Replaces a peer's log up to `index` with a snapshot. `index` must be applied, and defaults to the
    /// applied index.
    fn compact(&mut self, id: PeerId, index: Option<Index>) -> Result<()> {
        let app = &self.node(id)?.app;
        let index = index.unwrap_or(app.applied);
        let data = app.data(index);
        self.raw(id)?.storage_mut().compact(index, data.clone().into_bytes().into())?;
        self.print_line(format!("n{id} compact {index} [{data}]"));
        Ok(())
    }

    /// Checks that no two peers have been the leader in the same term. This runs after every script command.
    fn check(&mut self) -> Result<()> {
        for node in self.nodes.values() {
            if let Some(raw) = &node.raw {
                self.safety.on_status(&raw.status())?;
            }
        }
        Ok(())
    }
}

/// Returns a storage whose log has one entry for each element of `terms`, from index 1 on. Every entry has
/// `fill` as its data.
fn disk_with(conf_state: &ConfState, terms: &[u64], fill: &str, hard_state: HardState) -> MemStorage {
    let mut disk = MemStorage::new(&conf_state.voters);
    disk.set_conf_state(conf_state.clone());
    let entry = |(index, &term)| Entry { index, term, data: fill.to_owned().into(), ..Entry::default() };
    disk.append(&(1..).zip(terms).map(entry).collect::<Vec<Entry>>());
    disk.set_hard_state(hard_state);
    disk
}

/// Returns a snapshot whose last included entry has `index` and `term`.
fn snapshot_at(index: u64, term: u64, conf_state: ConfState, data: &str) -> Snapshot {
    let metadata = SnapshotMetadata { conf_state: Some(conf_state), index, term };
    Snapshot { data: data.to_owned().into(), metadata: Some(metadata) }
}
