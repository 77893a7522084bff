//! Tests the store FSM: unreachable stores, messages for regions without a peer, and store-wide ticks.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::clock::{ManualClock, Micros};
use kv::raftstore::context::{Mailboxes, SendError, StoreContext};
use kv::raftstore::fsm::store::StoreFsm;
use kv::raftstore::msg::{ApplyMsg, PeerMsg, SignificantMsg, StoreMsg};
use kv::raftstore::peer_message::{PeerContent, PeerMessage};
use kv::raftstore::task::SnapshotTask;
use proto::disk_usage::DiskUsage;
use proto::eraftpb::Message;
use proto::metapb::{Peer, Region, RegionEpoch, Store};

use crate::raftstore::common::apply::{Tasks, context};
use crate::raftstore::common::{REGION, first_region, memory};

/// Mock mailboxes that record the messages to peers and the peers that are created. Only one region has a
/// peer.
#[derive(Default)]
struct RecordingMailboxes {
    messages: Mutex<Vec<PeerMsg>>,
    created: Mutex<Vec<(u64, u64)>>,
}

impl Mailboxes for RecordingMailboxes {
    fn send_peer(&self, region_id: u64, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        if region_id != REGION {
            return Err(SendError::Disconnected(message));
        }
        self.messages.lock().unwrap().push(message);
        Ok(())
    }

    fn force_send_peer(&self, region_id: u64, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.send_peer(region_id, message)
    }

    fn force_send_apply(&self, _: u64, message: ApplyMsg) -> Result<(), SendError<ApplyMsg>> {
        Err(SendError::Disconnected(message))
    }

    fn send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        Err(SendError::Disconnected(message))
    }

    fn create_peer(&self, _: &StoreContext, region: Region, peer: Peer) -> kv::raftstore::Result<()> {
        self.created.lock().unwrap().push((region.id, peer.id));
        Ok(())
    }
}

struct Fixture {
    ctx: StoreContext,
    clock: Arc<ManualClock>,
    mailboxes: Arc<RecordingMailboxes>,
    tasks: Arc<Tasks<SnapshotTask>>,
    store: StoreFsm,
}

impl Fixture {
    fn new() -> Fixture {
        let (mailboxes, tasks, clock) =
            (Arc::new(RecordingMailboxes::default()), Arc::new(Tasks(Mutex::default())), Arc::default());
        let mut ctx = context(memory(), mailboxes.clone(), Arc::default(), tasks.clone());
        ctx.clock = Arc::<ManualClock>::clone(&clock);
        ctx.lock_meta().set_region(first_region(3));
        let mut fixture = Fixture { ctx, clock, mailboxes, tasks, store: StoreFsm::default() };
        fixture.on_msg(StoreMsg::Start { store: Store::default() });
        fixture
    }

    fn on_msg(&mut self, message: StoreMsg) {
        self.store.on_msg(&self.ctx, message);
    }

    fn take_messages(&self) -> Vec<PeerMsg> {
        std::mem::take(&mut self.mailboxes.messages.lock().unwrap())
    }
}

#[test]
fn unreachable_store_is_reported_to_peers_once_per_election_timeout() {
    let mut fixture = Fixture::new();
    let timeout =
        u64::from(fixture.ctx.config.raft_election_timeout_ticks) * fixture.ctx.config.raft_base_tick_ms;
    for (at, expected) in [(0, 1), (1, 0), (timeout - 1, 0), (timeout, 1), (timeout + 1, 0)] {
        fixture.clock.set(Micros(0).plus_millis(at));
        fixture.on_msg(StoreMsg::StoreUnreachable { store_id: 2 });
        let messages = fixture.take_messages();
        assert_eq!(messages.len(), expected, "at {at} ms");
        let unreachable = |message: &PeerMsg| {
            matches!(message, PeerMsg::SignificantMsg(SignificantMsg::Unreachable { to_peer_id: 20 }))
        };
        assert!(messages.iter().all(unreachable), "{messages:?}");
    }
    fixture.on_msg(StoreMsg::StoreUnreachable { store_id: 3 });
    assert_eq!(fixture.take_messages().len(), 1, "another store has a pause of its own");
    fixture.on_msg(StoreMsg::StoreUnreachable { store_id: 9 });
    assert!(fixture.take_messages().is_empty(), "nobody has a mate there");
}

#[test]
fn raft_message_is_forwarded_only_if_its_peer_exists() {
    let mut fixture = Fixture::new();
    let message = |region_id: u64| {
        StoreMsg::RaftMessage(Box::new(PeerMessage {
            region_id,
            from: Peer::voter(20, 2),
            to: Peer::voter(10, 1),
            epoch: RegionEpoch::default(),
            start_key: Bytes::new(),
            end_key: Bytes::new(),
            disk_usage: DiskUsage::Normal,
            content: PeerContent::Raft(Message::default()),
        }))
    };
    fixture.on_msg(message(REGION));
    assert!(matches!(&fixture.take_messages()[..], [PeerMsg::RaftMessage(_)]));
    fixture.on_msg(message(77));
    assert!(fixture.take_messages().is_empty());
}

#[test]
fn snapshot_gc_is_scheduled_periodically() {
    let mut fixture = Fixture::new();
    for _ in 0..2 {
        for _ in 0..fixture.ctx.config.snap_gc_ticks {
            assert!(fixture.tasks.0.lock().unwrap().is_empty());
            fixture.on_msg(StoreMsg::Tick);
        }
        let tasks = std::mem::take(&mut *fixture.tasks.0.lock().unwrap());
        assert!(matches!(&tasks[..], [SnapshotTask::DeleteStale { .. }]), "{tasks:?}");
    }
}
