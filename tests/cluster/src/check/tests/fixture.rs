//! A fixture that feeds the checker the side effects of three imaginary stores: batches, messages and
//! responses. Its defaults are legal, so that each test can introduce exactly one violation.

use std::collections::BTreeMap;

use ::kv::engine::{Cf, Engine, Engines, MemEngine, WriteBatch};
use ::kv::raftstore::meta::{keys, states};
use ::kv::raftstore::msg::{CmdResult, Dropped, RegionSnapshot};
use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{Entry, HardState, Message, MessageType};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_cmdpb::{
    CmdType, DeleteRequest, PutRequest, RaftCmdRequest, RaftCmdResponse, RaftRequestHeader, Request,
    Response, SnapRequest,
};
use proto::raft_serverpb::{
    PeerState, RaftApplyState, RaftLocalState, RaftMessage, RaftTruncatedState, RegionLocalState,
};
use std::sync::Arc;

use super::super::Checker;
use super::super::observe::{CommandId, Db, stamp};

pub const REGION: u64 = 1;
/// The test region's initial log index and initial term. Its first log entry has the next index.
pub const INIT: u64 = 5;

pub struct Fixture {
    pub checker: Checker,
    pub engines: BTreeMap<u64, Engines>,
    pub region: Region,
}

impl Fixture {
    /// Returns three bootstrapped and started stores with an empty region.
    pub fn new() -> Fixture {
        let peers = (1..=3).map(|store| Peer::voter(10 + store, store));
        let region = Region {
            id: REGION,
            region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
            peers: peers.collect(),
            ..Region::default()
        };
        let mut fixture = Fixture { checker: Checker::new(), engines: BTreeMap::new(), region };
        for store in 1..=3 {
            let engines = Engines { raft: Arc::new(MemEngine::new()), kv: Arc::new(MemEngine::new()) };
            fixture.engines.insert(store, engines);
            fixture.open(store);
            let mut kv = WriteBatch::new();
            fixture.put_region(&mut kv, PeerState::Normal);
            put_apply(&mut kv, INIT, (INIT, INIT));
            fixture.write(store, Db::Kv, kv);
            fixture.write_state(store, (INIT, 0, INIT), INIT);
            fixture.sync(store);
        }
        fixture.assert_ok();
        fixture
    }

    /// Returns three started stores that have written and synced `requests` as entries of term 6.
    pub fn with_entries(requests: Vec<RaftCmdRequest>) -> Fixture {
        let mut fixture = Fixture::new();
        let entries = entries(6, INIT + 1, requests);
        for store in 1..=3 {
            fixture.append(store, &entries, (6, 11));
            fixture.sync(store);
        }
        fixture.assert_ok();
        fixture
    }

    pub fn open(&mut self, store: u64) {
        let engines = &self.engines[&store];
        self.checker.on_open(store, &*engines.raft, &*engines.kv);
    }

    pub fn restart(&mut self, store: u64) {
        self.checker.on_stop(store);
        self.open(store);
    }

    pub fn write(&mut self, store: u64, db: Db, batch: WriteBatch) {
        let engines = &self.engines[&store];
        let engine: &Arc<dyn Engine> = if db == Db::Raft { &engines.raft } else { &engines.kv };
        engine.write(batch.clone()).unwrap();
        self.checker.on_write(store, db, &batch);
    }

    pub fn sync(&mut self, store: u64) {
        self.checker.on_sync(store, Db::Raft);
        self.checker.on_sync(store, Db::Kv);
    }

    pub fn put_region(&self, batch: &mut WriteBatch, state: PeerState) {
        let state = RegionLocalState {
            state: state as i32,
            region: Some(self.region.clone()),
            ..RegionLocalState::default()
        };
        batch.put_msg(Cf::Raft, keys::region_state_key(REGION), &state);
    }

    /// Writes only the Raft state. `hard_state` holds the term, the vote and the commit index.
    pub fn write_state(&mut self, store: u64, hard_state: (u64, u64, u64), last_index: u64) {
        let mut batch = WriteBatch::new();
        put_state(&mut batch, hard_state, last_index);
        self.write(store, Db::Raft, batch);
    }

    /// Writes only the apply state. `truncated` holds the index and the term of the last compacted entry.
    pub fn write_apply(&mut self, store: u64, applied_index: u64, truncated: (u64, u64)) {
        let mut batch = WriteBatch::new();
        put_apply(&mut batch, applied_index, truncated);
        self.write(store, Db::Kv, batch);
    }

    /// Writes `entries` and the Raft state, with this term and vote, in one batch.
    pub fn append(&mut self, store: u64, entries: &[Entry], (term, vote): (u64, u64)) {
        let mut batch = WriteBatch::new();
        put_entries(&mut batch, entries);
        let state = states::load_raft_state(&*self.engines[&store].raft, REGION).unwrap();
        let commit = state.and_then(|state| state.hard_state).map_or(INIT, |state| state.commit);
        put_state(&mut batch, (term, vote, commit), entries.last().unwrap().index);
        self.write(store, Db::Raft, batch);
    }

    /// Makes `store` apply its log entries `from..=to` in one kvdb write batch. The closure `corrupt` may
    /// corrupt the batch before it is written.
    pub fn apply_corrupted(&mut self, store: u64, from: u64, to: u64, corrupt: impl FnOnce(&mut WriteBatch)) {
        let mut batch = WriteBatch::new();
        for index in from..=to {
            let raft = &self.engines[&store].raft;
            let entry = states::load_entry(&**raft, REGION, index).unwrap().unwrap();
            execute(&mut batch, &entry);
        }
        put_apply(&mut batch, to, (INIT, INIT));
        corrupt(&mut batch);
        self.write(store, Db::Kv, batch);
    }

    pub fn apply(&mut self, store: u64, from: u64, to: u64) {
        self.apply_corrupted(store, from, to, |_| ());
    }

    pub fn send(&mut self, store: u64, message: Message) {
        let message = RaftMessage {
            region_id: REGION,
            from_peer: Some(Peer::voter(10 + store, store)),
            to_peer: Some(Peer::voter(message.to, message.to - 10)),
            message: Some(Message { from: 10 + store, ..message }),
            ..RaftMessage::default()
        };
        self.checker.on_send(store, &message);
    }

    /// Reports that `store` has received a command.
    pub fn command(&mut self, store: u64, request: &RaftCmdRequest) {
        let id = super::super::observe::stamped(request).unwrap();
        self.checker.on_command(store, id, request);
    }

    pub fn respond(&mut self, store: u64, id: CommandId) {
        let response = RaftCmdResponse::default();
        self.checker.on_answer(store, id, Ok(&CmdResult { response, snapshot: None }));
    }

    pub fn reject(&mut self, store: u64, id: CommandId, error: proto::errorpb::Error) {
        let header = proto::raft_cmdpb::RaftResponseHeader { error: Some(error), ..Default::default() };
        let response = RaftCmdResponse { header: Some(header), ..RaftCmdResponse::default() };
        self.checker.on_answer(store, id, Ok(&CmdResult { response, snapshot: None }));
    }

    pub fn drop_callback(&mut self, store: u64, id: CommandId) {
        self.checker.on_answer(store, id, Err(Dropped));
    }

    /// Simulates a response of `store` to the read command `id`, and passes it to the checker. The response
    /// holds a snapshot of the store's key-value database. If `other` is given, the snapshot is taken from
    /// that database instead.
    pub fn respond_snap(&mut self, store: u64, id: CommandId, other: Option<&MemEngine>) {
        self.respond_snap_in_term(store, id, other, 6);
    }

    /// Simulates a response of `store` to the read command `id`, and passes it to the checker. The response
    /// holds a snapshot of the store's key-value database, and claims the Raft term `term`. If `other` is
    /// given, the snapshot is taken from that database instead.
    pub fn respond_snap_in_term(&mut self, store: u64, id: CommandId, other: Option<&MemEngine>, term: u64) {
        let applied_index =
            self.checker.world.history.applied_positions.get(&id).map_or(0, |&(_, index)| index);
        let snapshot = other.map_or_else(|| self.engines[&store].kv.snapshot(), |engine| engine.snapshot());
        let snapshot = RegionSnapshot { snapshot, region: self.region.clone().into(), term, applied_index };
        let responses = vec![Response { cmd_type: CmdType::Snap as i32, ..Response::default() }];
        let response = RaftCmdResponse { responses, ..RaftCmdResponse::default() };
        self.checker.on_answer(store, id, Ok(&CmdResult { response, snapshot: Some(snapshot) }));
    }

    /// Asserts that no rule has been violated so far.
    #[track_caller]
    pub fn assert_ok(&self) {
        if let Some(violation) = self.checker.violation() {
            panic!("falsely accused by {}: {}", violation.rule.id, violation.seen);
        }
    }

    /// Asserts that the description of the violation contains `expected`.
    #[track_caller]
    pub fn assert_report_has(&self, expected: &str) {
        let seen = &self.checker.violation().expect("nothing was noticed").seen;
        assert!(seen.contains(expected), "{seen}");
    }

    /// Asserts that the checker has found a violation of the rule with id `rule` by `store`.
    #[track_caller]
    pub fn broken(&self, rule: &str, store: u64) {
        let violation = self.checker.violation().expect("nothing was noticed");
        println!("{}: {}", violation.rule.id, violation.seen);
        assert_eq!((violation.rule.id, violation.node), (rule, store), "{}", violation.seen);
    }
}

pub fn header() -> RaftRequestHeader {
    RaftRequestHeader {
        region_id: REGION,
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        ..RaftRequestHeader::default()
    }
}

pub fn put(id: CommandId, key: &str, value: &str) -> RaftCmdRequest {
    let put = PutRequest { cf: "default".into(), key: key.to_owned().into(), value: value.to_owned().into() };
    single_request(id, Request { cmd_type: CmdType::Put as i32, put: Some(put), ..Request::default() })
}

pub fn delete(id: CommandId, key: &str) -> RaftCmdRequest {
    let delete = DeleteRequest { cf: String::new(), key: key.to_owned().into() };
    single_request(
        id,
        Request { cmd_type: CmdType::Delete as i32, delete: Some(delete), ..Request::default() },
    )
}

pub fn snap(id: CommandId) -> RaftCmdRequest {
    single_request(
        id,
        Request { cmd_type: CmdType::Snap as i32, snap: Some(SnapRequest {}), ..Request::default() },
    )
}

fn single_request(id: CommandId, request: Request) -> RaftCmdRequest {
    let mut command =
        RaftCmdRequest { header: Some(header()), requests: vec![request], ..RaftCmdRequest::default() };
    command.header.get_or_insert_default().uuid = stamp(id);
    command
}

pub fn entries(term: u64, first: u64, requests: Vec<RaftCmdRequest>) -> Vec<Entry> {
    let entry = |(index, request): (u64, RaftCmdRequest)| Entry {
        index,
        term,
        data: request.encode_to_vec().into(),
        ..Entry::default()
    };
    (first..).zip(requests).map(entry).collect()
}

pub fn put_entries(batch: &mut WriteBatch, entries: &[Entry]) {
    for entry in entries {
        batch.put(Cf::Raft, keys::raft_log_key(REGION, entry.index), states::encode_entry(entry));
    }
}

pub fn put_state(batch: &mut WriteBatch, (term, vote, commit): (u64, u64, u64), last_index: u64) {
    let hard_state = Some(HardState { term, vote, commit });
    batch.put_msg(Cf::Raft, keys::raft_state_key(REGION), &RaftLocalState { hard_state, last_index });
}

pub fn put_apply(batch: &mut WriteBatch, applied_index: u64, (index, term): (u64, u64)) {
    let truncated_state = Some(RaftTruncatedState { index, term });
    let state = RaftApplyState { applied_index, truncated_state };
    batch.put_msg(Cf::Raft, keys::apply_state_key(REGION), &state);
}

pub fn execute(batch: &mut WriteBatch, entry: &Entry) {
    for request in RaftCmdRequest::decode(entry.data.clone()).unwrap().requests {
        match (request.put, request.delete) {
            (Some(put), _) => batch.put(Cf::Default, put.key, put.value),
            (_, Some(delete)) => batch.delete(Cf::Default, delete.key),
            _ => {}
        }
    }
}

pub fn message(to: u64, term: u64, kind: MessageType) -> Message {
    Message { to: 10 + to, term, msg_type: kind as i32, ..Message::default() }
}

/// Returns an engine that holds `pairs`.
pub fn holding(pairs: &[(&str, &str)]) -> MemEngine {
    let engine = MemEngine::new();
    let mut batch = WriteBatch::new();
    for (key, value) in pairs {
        batch.put(
            Cf::Default,
            Bytes::copy_from_slice(key.as_bytes()),
            Bytes::copy_from_slice(value.as_bytes()),
        );
    }
    engine.write(batch).unwrap();
    engine
}
