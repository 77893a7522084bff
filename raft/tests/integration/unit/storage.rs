//! Tests the boundary cases and errors of `MemStorage`, and how Raft handles a storage that is busy or fails.

use proto::eraftpb::{ConfState, Entry, HardState, MessageType, Snapshot, SnapshotMetadata};
use raft::{
    Config, Error, MemStorage, ProgressState, RaftState, RawNode, Result, Role, Storage, StorageError,
    limit_bytes,
};

use crate::unit::{Writable, leader_on, message_from, process_ready};

const COMPACTED: Error = Error::Storage(StorageError::Compacted);
const UNAVAILABLE: Error = Error::Storage(StorageError::Unavailable);

fn entry(index: u64, term: u64, data: &'static str) -> Entry {
    Entry { index, term, data: data.into(), ..Entry::default() }
}

/// Returns a storage with a snapshot at index 2, followed by the entries 3 to 6.
fn disk() -> MemStorage {
    let mut disk = MemStorage::new(&[1, 2]);
    disk.append(&[entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 2, "cc"), entry(4, 2, "dd")]);
    disk.append(&[entry(5, 3, "ee"), entry(6, 3, "ff")]);
    disk.compact(2, "state".into()).expect("2 is in the log");
    disk
}

#[test]
fn empty_storage_has_no_entries() {
    let disk = MemStorage::new(&[1, 2]);
    assert_eq!((disk.first_index(), disk.last_index()), (Ok(1), Ok(0)));
    assert_eq!((disk.term(0), disk.term(1)), (Ok(0), Err(UNAVAILABLE)));
    assert_eq!(disk.entries(1, 1, 9), Ok(Vec::new()));
    assert_eq!(disk.entries(1, 2, 9), Err(UNAVAILABLE));
    assert_eq!(disk.initial_state().expect("memory").conf_state.voters, [1, 2]);
}

#[test]
fn reads_outside_the_log_return_compacted_or_unavailable() {
    let disk = disk();
    assert_eq!((disk.first_index(), disk.last_index()), (Ok(3), Ok(6)));
    let terms: Vec<Result<u64>> = (1..=7).map(|index| disk.term(index)).collect();
    assert_eq!(terms, [Err(COMPACTED), Ok(1), Ok(2), Ok(2), Ok(3), Ok(3), Err(UNAVAILABLE)]);
    assert_eq!(disk.entries(2, 4, u64::MAX), Err(COMPACTED));
    assert_eq!(disk.entries(3, 8, u64::MAX), Err(UNAVAILABLE));
    assert_eq!(disk.entries(3, 7, u64::MAX).expect("all").len(), 4);
    assert_eq!(disk.entries(7, 7, u64::MAX), Ok(Vec::new()));
}

#[test]
fn entries_respects_the_byte_limit_but_returns_at_least_one() {
    let disk = disk();
    for (bytes, count) in [(0, 1), (1, 1), (2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (8, 4), (u64::MAX, 4)] {
        assert_eq!(disk.entries(3, 7, bytes).expect("inside").len(), count, "{bytes} bytes");
    }
    assert_eq!(limit_bytes(&[], 5), 0);
    assert_eq!(limit_bytes(&[entry(1, 1, ""), entry(2, 1, "")], 0), 1, "what is empty counts as one byte");
}

#[test]
fn append_replaces_the_conflicting_suffix() {
    let mut disk = disk();
    disk.append(&[entry(4, 9, "new")]);
    assert_eq!(disk.entries(3, 5, u64::MAX), Ok(vec![entry(3, 2, "cc"), entry(4, 9, "new")]));
    assert_eq!(disk.last_index(), Ok(4));
    disk.append(&[]);
    assert_eq!(disk.last_index(), Ok(4));
}

#[test]
#[should_panic(expected = "gap")]
fn append_panics_on_a_gap() {
    disk().append(&[entry(8, 3, "")]);
}

#[test]
#[should_panic(expected = "the snapshot already covers")]
fn append_panics_on_an_index_covered_by_the_snapshot() {
    disk().append(&[entry(2, 3, "")]);
}

#[test]
fn compact_replaces_a_log_prefix_with_a_snapshot() {
    let mut disk = disk();
    assert_eq!(disk.compact(1, "".into()), Err(COMPACTED));
    assert_eq!(disk.compact(7, "".into()), Err(UNAVAILABLE));
    disk.compact(6, "all".into()).expect("6 is in the log");
    assert_eq!((disk.first_index(), disk.last_index(), disk.term(6)), (Ok(7), Ok(6), Ok(3)));
    let snapshot = disk.snapshot().expect("memory");
    let meta = snapshot.metadata.expect("made with it");
    assert_eq!((meta.index, meta.term, snapshot.data.as_ref()), (6, 3, &b"all"[..]));
    assert_eq!(meta.conf_state.expect("made with it").voters, [1, 2]);
}

#[test]
fn apply_snapshot_replaces_the_log_and_the_membership() {
    let mut disk = disk();
    let conf_state = ConfState { voters: vec![4, 5], learners: vec![6] };
    let metadata = SnapshotMetadata { conf_state: Some(conf_state.clone()), index: 9, term: 7 };
    disk.apply_snapshot(Snapshot { data: "s".into(), metadata: Some(metadata) });
    assert_eq!((disk.first_index(), disk.last_index(), disk.term(9)), (Ok(10), Ok(9), Ok(7)));
    let RaftState { hard_state, conf_state: restored } = disk.initial_state().expect("memory");
    assert_eq!((hard_state.term, hard_state.commit, restored), (7, 9, conf_state));
}

/// A storage that reports its snapshot as temporarily unavailable while `busy` is set.
struct BusyStorage {
    memory: MemStorage,
    busy: bool,
}

impl Writable for BusyStorage {
    fn memory(&mut self) -> &mut MemStorage {
        &mut self.memory
    }
}

impl Storage for BusyStorage {
    fn initial_state(&self) -> Result<RaftState> {
        self.memory.initial_state()
    }
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>> {
        self.memory.entries(low, high, max_bytes)
    }
    fn term(&self, index: u64) -> Result<u64> {
        self.memory.term(index)
    }
    fn first_index(&self) -> Result<u64> {
        self.memory.first_index()
    }
    fn last_index(&self) -> Result<u64> {
        self.memory.last_index()
    }
    fn snapshot(&self) -> Result<Snapshot> {
        if self.busy {
            Err(StorageError::SnapshotTemporarilyUnavailable.into())
        } else {
            self.memory.snapshot()
        }
    }
}

/// A storage whose log reads fail while `fails` is set. It also records the size of its largest read, in
/// bytes.
struct FailingStorage {
    memory: MemStorage,
    fails: bool,
    largest_read_bytes: std::cell::Cell<u64>,
}

impl FailingStorage {
    fn ok(&self) -> Result<()> {
        if self.fails { Err(StorageError::Failed("worn out".to_owned()).into()) } else { Ok(()) }
    }
}

impl Writable for FailingStorage {
    fn memory(&mut self) -> &mut MemStorage {
        &mut self.memory
    }
}

impl Storage for FailingStorage {
    fn initial_state(&self) -> Result<RaftState> {
        self.memory.initial_state()
    }
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>> {
        self.ok()?;
        let entries = self.memory.entries(low, high, max_bytes)?;
        self.largest_read_bytes.set(self.largest_read_bytes.get().max(raft::data_bytes(&entries)));
        Ok(entries)
    }
    fn term(&self, index: u64) -> Result<u64> {
        self.ok()?;
        self.memory.term(index)
    }
    fn first_index(&self) -> Result<u64> {
        self.memory.first_index()
    }
    fn last_index(&self) -> Result<u64> {
        self.memory.last_index()
    }
    fn snapshot(&self) -> Result<Snapshot> {
        self.memory.snapshot()
    }
}

/// Returns a peer with 40 committed but unapplied entries of 100 KiB each.
fn peer_with_apply_backlog() -> RawNode<FailingStorage> {
    let mut memory = MemStorage::new(&[1, 2, 3]);
    let entry = |index| Entry { index, term: 1, data: vec![0; 100 << 10].into(), ..Entry::default() };
    memory.append(&(1..=40).map(entry).collect::<Vec<Entry>>());
    memory.set_hard_state(HardState { term: 1, vote: 0, commit: 40 });
    let disk = FailingStorage { memory, fails: false, largest_read_bytes: std::cell::Cell::new(0) };
    RawNode::new(&Config::new(1), disk).expect("a good configuration")
}

/// Checks that a peer does not campaign while it cannot read its log, because the unapplied entries might
/// change the membership.
#[test]
fn peer_with_an_unreadable_log_does_not_campaign() {
    let mut node = peer_with_apply_backlog();
    node.storage_mut().fails = true;
    let failed = Err(Error::Storage(StorageError::Failed("worn out".to_owned())));
    assert_eq!(node.campaign(), failed);
    for _ in 0..100 {
        node.tick();
    }
    assert_eq!((node.term(), node.role()), (1, Role::Follower));
    node.storage_mut().fails = false;
    assert_eq!(node.campaign(), Ok(()));
    assert_eq!((node.term(), node.role()), (2, Role::Candidate));
}

#[test]
fn campaign_scans_unapplied_entries_in_bounded_pages() {
    let mut node = peer_with_apply_backlog();
    node.campaign().expect("nothing is refused");
    assert_eq!(node.role(), Role::Candidate);
    let largest = node.storage().largest_read_bytes.get();
    assert!(largest <= 1 << 20, "{largest} bytes at once");
}

/// Checks that a leader does not treat an unreadable entry as compacted. It sends no snapshot, and sends the
/// entry once it can be read.
#[test]
fn an_unreadable_entry_is_not_replaced_by_a_snapshot() {
    let disk = FailingStorage {
        memory: MemStorage::new(&[1, 2]),
        fails: false,
        largest_read_bytes: std::cell::Cell::new(0),
    };
    let mut node = leader_on(&Config::new(1), disk, &[1, 2]);
    node.propose("x").expect("it leads");
    process_ready(&mut node);
    node.report_unreachable(2);
    node.storage_mut().fails = true;
    node.step(message_from(MessageType::MsgHeartbeatResponse, 2)).expect("no failure");
    assert!(!node.has_ready(), "nothing can be sent");
    node.storage_mut().fails = false;
    node.step(message_from(MessageType::MsgHeartbeatResponse, 2)).expect("no failure");
    let sent = process_ready(&mut node).messages;
    assert_eq!(
        sent.iter().map(proto::eraftpb::Message::msg_type).collect::<Vec<_>>(),
        [MessageType::MsgAppend]
    );
}

/// Checks that if the storage has no snapshot ready, the leader requests it again at the follower's next
/// heartbeat response.
#[test]
fn temporarily_unavailable_snapshot_is_requested_again() {
    let config = Config::new(1);
    let mut node = leader_on(&config, BusyStorage { memory: MemStorage::new(&[1, 2]), busy: true }, &[1, 2]);
    node.propose("x").expect("it leads");
    process_ready(&mut node);
    node.step(proto::eraftpb::Message { index: 2, ..message_from(MessageType::MsgAppendResponse, 2) })
        .expect("no failure");
    process_ready(&mut node);
    node.storage_mut().memory.compact(2, "state".into()).expect("applied");
    let add_node = proto::eraftpb::ConfChange {
        change_type: proto::eraftpb::ConfChangeType::AddNode as i32,
        node_id: 3,
        ..Default::default()
    };
    node.apply_conf_change(3, &add_node);
    let heartbeat = message_from(MessageType::MsgHeartbeatResponse, 3);
    let rejection =
        proto::eraftpb::Message { reject: true, index: 2, ..message_from(MessageType::MsgAppendResponse, 3) };

    node.step(heartbeat.clone()).expect("no failure");
    node.step(rejection).expect("no failure");
    let sent = process_ready(&mut node).messages;
    assert!(sent.iter().all(|message| message.msg_type() != MessageType::MsgSnapshot));
    assert_eq!(node.progress(3).expect("a member").state, ProgressState::Probe);

    node.storage_mut().busy = false;
    node.step(heartbeat).expect("no failure");
    let sent = process_ready(&mut node).messages;
    assert!(sent.iter().any(|message| message.msg_type() == MessageType::MsgSnapshot && message.to == 3));
    assert_eq!(node.progress(3).expect("a member").state, ProgressState::Snapshot);
}
