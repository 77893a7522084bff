//! Formats the events of a run for the event log and the trace viewer.
//!
//! Nothing is recorded during a normal run. To produce an event log, the run is repeated with a
//! [`Recorder`](harness::record::Recorder).

use harness::links::{MOST_PEERS, Report};
use harness::{plan, record};
use kv::codec::{decode_key, encode_key};
use kv::raftstore::command::{AdminCommand, ChangePeer, Cut};
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::meta::states;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft::Status;
use raft_tests::check::{role_name, with_status};
use verdict::{Event, EventKind, Fault, RestoreFault, RestoredPart, StoreFault};

use super::event::Duty;
use super::machine::Machine;
use super::store::{REGION, first_peer_id};
use crate::check::history::Outcome;
use crate::check::observe::Db;
use crate::check::words;
use crate::disk::Image;
use crate::sim::World;

/// The number of log entries that the trace viewer shows per store.
const LOG_SHOWN: u64 = 8;

/// An event to be recorded, before it is formatted.
#[derive(Clone, Copy, Debug)]
pub enum LoggedEvent<'a> {
    /// A store started.
    Start,
    /// A store crashed. After a power loss, `raft` and `kv` count the unsynced batches that each database
    /// lost.
    Crash { power: bool, raft: usize, kv: usize },
    /// A message was sent.
    Send { number: u64, message: &'a RaftMessage },
    /// A message came in.
    Receive { number: u64, message: &'a RaftMessage },
    /// A message was lost.
    Lose { number: u64, to: u64 },
    /// The transport reported the outcome of sending a message.
    Report { region: u64, peer: u64, what: Report },
    /// A database was synced.
    Sync(Db),
    /// A store reported an event.
    Event(&'a StoreEvent),
    /// A fault began.
    Fault(&'a Fault),
    /// A fault ended.
    Mended(&'a Fault),
    /// A paused store resumed.
    Resume,
    /// All faults end.
    Heal,
    /// A leader transfer was requested.
    Transfer { to: u64 },
    /// An admin command was sent to a region.
    Change { region: u64, admin: &'a AdminCommand },
}

impl LoggedEvent<'_> {
    /// Returns the id of the region that the event concerns, or 0 if it concerns no single region.
    fn region(self) -> u64 {
        match self {
            LoggedEvent::Send { message, .. } | LoggedEvent::Receive { message, .. } => message.region_id,
            LoggedEvent::Change { region, .. } | LoggedEvent::Report { region, .. } => region,
            LoggedEvent::Event(
                StoreEvent::PeerStarted { region_id, .. }
                | StoreEvent::RoleChanged { region_id, .. }
                | StoreEvent::PeerDestroyed { region_id, .. }
                | StoreEvent::ReplicaDiffers { region_id, .. }
                | StoreEvent::LeaderMissing { region_id }
                | StoreEvent::RegionSplit { region_id, .. }
                | StoreEvent::SnapshotGenerated { region_id, .. }
                | StoreEvent::SnapshotInstalled { region_id, .. }
                | StoreEvent::LogCompacted { region_id, .. },
            ) => *region_id,
            _ => 0,
        }
    }

    /// Returns the regions whose range, members or peers the event concerns, or `None` if it is not such an
    /// *admin event*. The list is empty for a crash, which concerns all peers of its store.
    fn admin_regions(self) -> Option<Vec<u64>> {
        match self {
            LoggedEvent::Change { region, admin: AdminCommand::Split(split) } => {
                Some(split.cuts.iter().map(|cut| cut.region_id).chain([region]).collect())
            }
            LoggedEvent::Event(StoreEvent::RegionSplit { parts, .. }) => {
                Some(parts.iter().map(|part| part.id).collect())
            }
            LoggedEvent::Change { .. }
            | LoggedEvent::Event(StoreEvent::PeerDestroyed { .. } | StoreEvent::SnapshotInstalled { .. }) => {
                Some(vec![self.region()])
            }
            LoggedEvent::Receive { message, .. } if message.is_tombstone => Some(vec![message.region_id]),
            LoggedEvent::Crash { .. } => Some(Vec::new()),
            _ => None,
        }
    }
}

impl World<'_> {
    /// Returns the status of all peers of store `i` before a poller or worker runs, so that the changes can
    /// be logged afterwards. Returns an empty list if the run produces no event log.
    pub fn statuses_if_recording(&self, i: usize) -> Vec<PeerStatus> {
        if self.recorder.is_some() { self.peer_statuses(i) } else { Vec::new() }
    }

    /// Adds an event at store `i` to the event log, if the run produces one. Pass `usize::MAX` for an event
    /// that belongs to no store.
    pub fn log_event(&mut self, i: usize, logged: LoggedEvent<'_>) {
        if self.recorder.is_none() {
            return;
        }
        let (kind, mut text, mut is_important) = describe_event(logged);
        let mut regions = logged.admin_regions();
        if let LoggedEvent::Event(StoreEvent::PeerDestroyed { region_id, peer_id }) = logged {
            text = format!("{text}: {}", self.describe_destruction(*region_id, *peer_id));
        } else if let LoggedEvent::Receive { message, .. } = logged
            && let Some((comment, is_first)) = self.record_unusual_message(i, message)
        {
            text = format!("{text}; the store {comment}");
            if is_first {
                (is_important, regions) = (true, Some(vec![message.region_id]));
            }
        }
        let at = self.record_event((i, logged.region()), kind, text, is_important);
        self.recording.admin_events.extend(at.zip(regions));
    }

    /// Logs what a poller or worker (`duty`) has just changed on store `i`. Compares each peer's current
    /// status with its earlier one in `before`, and adds the differences to the event log.
    pub fn log_thread_work(&mut self, i: usize, duty: Duty, before: Vec<PeerStatus>) {
        if before.is_empty() {
            return;
        }
        for after in self.peer_statuses(i) {
            let Some(before) = before.iter().find(|before| before.region.id == after.region.id) else {
                continue;
            };
            let changes = describe_status_change(before, &after);
            if changes.is_empty() {
                continue;
            }
            let applied = before.apply_state.applied_index < after.apply_state.applied_index;
            let kind = if applied || duty == Duty::Apply { EventKind::Apply } else { EventKind::Report };
            self.record_event(
                (i, after.region.id),
                kind,
                format!("{}{changes}", region_prefix(after.region.id)),
                true,
            );
        }
    }

    /// Adds a line about the client at index `client_index` to the event log: the `outcome` of its current
    /// request, or that it sends the request if `outcome` is `None`.
    pub fn log_client_event(&mut self, client_index: usize, outcome: Option<&Outcome>) {
        if self.recorder.is_none() {
            return;
        }
        let Some((name, call, place)) = self.clients.describe_pending_request(client_index) else { return };
        let text = match outcome {
            None => format!("client {name} sends to n{}: {call}", place.0 + 1),
            Some(Outcome::Ok(answer)) => format!("client {name} receives: {call} → {answer}"),
            Some(Outcome::Unknown) => format!("client {name} does not learn the outcome of: {call}"),
            Some(Outcome::Failed) => format!("client {name} gives up: {call}"),
        };
        self.record_event(place, EventKind::Client, text, true);
    }

    /// Records that the client at index `client_index` sends its request again.
    pub fn log_client_retry(&mut self, client_index: usize) {
        let pending =
            self.recorder.as_ref().and_then(|_| self.clients.describe_pending_request(client_index));
        if let Some((name, call, place)) = pending {
            let text = format!("a retry of client {name} goes to n{}: {call}", place.0 + 1);
            self.record_event(place, EventKind::Client, text, false);
        }
    }

    /// Adds the call to a store that was in progress when the run failed to the event log, so that the log
    /// always shows the call that violated a rule or panicked.
    pub fn log_failed_call(&mut self) {
        let Some(i) = (self.current_call.node as usize).checked_sub(1) else { return };
        let text = self.current_call.call.clone();
        if self.recorder.is_some() {
            self.record_event((i, 0), EventKind::Tick, text, true);
            self.record_changes(i);
            self.record_unanswered(i, "no response yet");
        }
    }

    /// Records an event, if the run is being recorded. `place` is the index of the store and the id of the
    /// region, or 0 for no region. `is_important` says whether the event may appear in the event log of a
    /// failure report. Returns the event's position in the recording.
    pub fn record_event(
        &mut self,
        place: (usize, u64),
        kind: EventKind,
        text: String,
        is_important: bool,
    ) -> Option<usize> {
        let event = self.recorder.is_some().then(|| self.build_event(place, kind, text))?;
        self.recording.region_ids.extend(Some(event.region).filter(|id| *id != 0));
        let recorder = self.recorder.as_mut()?;
        recorder.push(event, is_important);
        Some(recorder.events_mut().len() - 1)
    }

    fn build_event(&self, (i, region): (usize, u64), kind: EventKind, text: String) -> Event {
        let store = self.stores.get(i);
        let node = store.map_or(0, |store| store.id);
        let shown_region = if region == 0 { self.region.id } else { region };
        let status = store.and_then(|_| self.peer_status(i, shown_region));
        let status =
            status.map(|peer| Status { vote: words::store_of(&peer.region, peer.raft.vote), ..peer.raft });
        let machine = store.and_then(|store| store.machine.as_ref());
        let stopped = || Some(store?.disks.as_ref()?.raft.synced.clone());
        let synced = machine.map(|machine| machine.raft.safe_image()).or_else(stopped);
        let durable_in = |region| Some(durable_index(synced.as_ref()?, region));
        let changes_all = matches!(kind, EventKind::Start | EventKind::Crash | EventKind::Sync);
        let regions = self.recording.region_ids.iter().filter(|_| changes_all);
        let durable_by_region = regions.filter_map(|&id| Some((id, durable_in(id)?))).collect();
        let log = machine
            .map_or(Vec::new(), |machine| last_entries(machine, shown_region, &status.unwrap_or_default()));
        let event = with_status(record::event(self.now, (node, region), kind, text), status);
        Event { durable: durable_in(shown_region), durable_by_region, log, ..event }
    }
}

/// Returns the last log index of `region` that would survive a power loss. `synced` is what raftdb has synced.
fn durable_index(synced: &Image, region: u64) -> u64 {
    let state = states::load_raft_state(synced, region).ok().flatten();
    state.map_or(0, |state| state.last_index)
}

/// Returns the index and term of the last few entries that a store has written for `region`.
fn last_entries(machine: &Machine, region: u64, status: &Status) -> Vec<(u64, u64)> {
    let image = machine.raft.image();
    let last = states::load_raft_state(&image, region).ok().flatten().map_or(0, |state| state.last_index);
    let first = status.first_index.max((last + 1).saturating_sub(LOG_SHOWN));
    let term = |index| Some(states::load_entry(&image, region, index).ok()??.term);
    (first..=last).filter_map(|index| Some((index, term(index)?))).collect()
}

fn describe_event(logged: LoggedEvent<'_>) -> (EventKind, String, bool) {
    match logged {
        LoggedEvent::Start => (EventKind::Start, "starts".to_owned(), true),
        LoggedEvent::Crash { power: false, .. } => (EventKind::Crash, "crashes".to_owned(), true),
        LoggedEvent::Crash { raft, kv, .. } => {
            let text = format!(
                "loses power: {raft} unsynced raftdb batches and {kv} unsynced kvdb batches are lost"
            );
            (EventKind::Crash, text, true)
        }
        LoggedEvent::Send { number, message } => {
            let to = message.to_peer.as_ref().map_or(0, |peer| peer.store_id);
            let kind = EventKind::Send { message: number, to, name: message_type_name(message) };
            (kind, format!("sends to n{to} {}", describe_message(message)), true)
        }
        LoggedEvent::Receive { number, message } => {
            let from = message.from_peer.as_ref().map_or(0, |peer| peer.store_id);
            let kind = EventKind::Receive { message: number, from, name: message_type_name(message) };
            (kind, format!("receives from n{from} {}", describe_message(message)), is_worth_logging(message))
        }
        LoggedEvent::Lose { number, to } => {
            (EventKind::Lose { message: number, to }, format!("the message to n{to} is lost"), false)
        }
        LoggedEvent::Report { region, peer, what: report } => {
            let outcome_text = match report {
                Report::Unreachable => "cannot be reached",
                Report::SnapshotArrived => "received the snapshot",
                Report::SnapshotLost => "did not receive the snapshot",
            };
            (
                EventKind::Tick,
                format!("{}learns that {} {outcome_text}", region_prefix(region), peer_name(peer)),
                outcome_text != "cannot be reached",
            )
        }
        LoggedEvent::Sync(db) => (EventKind::Sync, format!("syncs {}", db.name()), false),
        LoggedEvent::Event(event) => (EventKind::Report, describe_store_event(event), true),
        LoggedEvent::Fault(fault) => (EventKind::Fault, describe_fault(fault), true),
        LoggedEvent::Mended(fault) => {
            (EventKind::Fault, format!("fault ends: {}", describe_fault(fault)), true)
        }
        LoggedEvent::Resume => (EventKind::Fault, "resumes".to_owned(), true),
        LoggedEvent::Transfer { to } => {
            (EventKind::Client, format!("is asked to transfer leadership to n{to}"), true)
        }
        LoggedEvent::Change { region, admin } => (
            EventKind::Client,
            format!("is asked to change region {region}: {}", describe_admin(admin)),
            true,
        ),
        LoggedEvent::Heal => (EventKind::Fault, "all current faults end".to_owned(), true),
    }
}

/// Formats an event that a store has reported, as in `has destroyed its peer 101`.
pub fn describe_store_event(event: &StoreEvent) -> String {
    match event {
        StoreEvent::PeerStarted { region_id, peer_id } => {
            format!("{}starts its peer {peer_id}", region_prefix(*region_id))
        }
        StoreEvent::RoleChanged { region_id, term, role, leader_id, .. } => {
            let (role, leader) = (role_name(*role), peer_name(*leader_id));
            format!("{}is {role} in term {term} (leader: {leader})", region_prefix(*region_id))
        }
        StoreEvent::PeerDestroyed { region_id, peer_id } => {
            format!("{}has destroyed its peer {peer_id}", region_prefix(*region_id))
        }
        StoreEvent::ReplicaDiffers { region_id, index, .. } => {
            format!(
                "{}has data that differs from the majority's at log index {index}",
                region_prefix(*region_id)
            )
        }
        StoreEvent::LeaderMissing { region_id } => {
            format!("{}drops its proposals because the region has no leader", region_prefix(*region_id))
        }
        StoreEvent::RegionSplit { region_id, parts } => {
            let parts: Vec<u64> = parts.iter().map(|part| part.id).collect();
            format!("{}is split into the regions {parts:?}", region_prefix(*region_id))
        }
        StoreEvent::SnapshotGenerated { region_id, index } => {
            format!("{}has generated a snapshot at index {index}", region_prefix(*region_id))
        }
        StoreEvent::SnapshotInstalled { region_id, index } => {
            format!("{}has installed a snapshot at index {index}", region_prefix(*region_id))
        }
        StoreEvent::LogCompacted { region_id, index } => {
            format!("{}has deleted its log up to index {index}", region_prefix(*region_id))
        }
        StoreEvent::Fatal { reason } => format!("stops: {reason}"),
        #[expect(unreachable_patterns, reason = "StoreEvent may gain variants")]
        other => format!("{other:?}"),
    }
}

fn describe_message(message: &RaftMessage) -> String {
    let text = format!("{}{}", region_prefix(message.region_id), words::message(message));
    let kind = message.message.as_ref().map(|message| message.msg_type());
    let asks_for_vote = matches!(kind, Some(MessageType::MsgRequestVote | MessageType::MsgRequestPreVote));
    if message.region_id == REGION || !(asks_for_vote || message.is_tombstone) {
        return text;
    }
    // These fields decide whether the sender or the recipient counts as a stale peer.
    let [from, to] = [message.from_peer, message.to_peer].map(|peer| peer.unwrap_or_default().id);
    let conf_ver = message.region_epoch.unwrap_or_default().conf_ver;
    format!("{text}, from peer {from} with conf_ver {conf_ver} to peer {to}")
}

/// Returns the prefix `region N: ` for a line of the event log, or an empty string for the initial region.
pub fn region_prefix(region: u64) -> String {
    if region == REGION { String::new() } else { format!("region {region}: ") }
}

fn message_type_name(message: &RaftMessage) -> String {
    let kind = message.message.as_ref().map(|message| message.msg_type());
    kind.map_or("?", |kind| kind.as_str_name()).to_owned()
}

/// Returns whether `message` is worth showing. Heartbeats and their responses would only clutter the event
/// log.
fn is_worth_logging(message: &RaftMessage) -> bool {
    let kind = message.message.as_ref().map(|message| message.msg_type());
    !matches!(kind, Some(MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse))
}

fn describe_status_change(before: &PeerStatus, after: &PeerStatus) -> String {
    let (old, new) = (&before.raft, &after.raft);
    let mut changes = Vec::new();
    if old.term != new.term {
        changes.push(format!("term {}", new.term));
    }
    if old.role != new.role || old.leader_id != new.leader_id {
        changes.push(format!("{} (leader: {})", role_name(new.role), peer_name(new.leader_id)));
    }
    if old.last != new.last {
        changes.push(format!("log ends at {}@{}", new.last.index, new.last.term));
    }
    if old.commit != new.commit {
        changes.push(format!("commit {}", new.commit));
    }
    let applied = |status: &PeerStatus| status.apply_state.applied_index;
    if applied(before) != applied(after) {
        changes.push(format!("applied {}", applied(after)));
    }
    let [was, truncated] =
        [before, after].map(|status| status.apply_state.truncated_state.unwrap_or_default());
    if was != truncated {
        changes.push(format!("log truncated at {}@{}", truncated.index, truncated.term));
    }
    if before.applying_snapshot != after.applying_snapshot {
        let verb = if after.applying_snapshot { "begins to install" } else { "continues after" };
        changes.push(format!("{verb} a snapshot"));
    }
    changes.join(", ")
}

fn peer_name(id: u64) -> String {
    match id.checked_sub(first_peer_id(0)) {
        None => "none".to_owned(),
        Some(store) if store <= MOST_PEERS as u64 => format!("n{store}"),
        Some(_) => format!("peer {id}"),
    }
}

/// Formats an admin command, as in `AddNode of peer 9 on n4`.
pub fn describe_admin(admin: &AdminCommand) -> String {
    match admin {
        AdminCommand::CompactLog(last) => format!("compact the log up to {}@{}", last.index, last.term),
        AdminCommand::TransferLeader { to } => format!("transfer leadership to n{}", to.store_id),
        AdminCommand::ChangePeer(ChangePeer { change_type, peer }) => {
            format!("{} of peer {} on n{}", change_type.as_str_name(), peer.id, peer.store_id)
        }
        AdminCommand::Split(split) => {
            let cut = |cut: &Cut| format!("{} (new region {})", describe_bound(&cut.key), cut.region_id);
            let cuts: Vec<String> = split.cuts.iter().map(cut).collect();
            let kept = if split.right_derive { "last" } else { "first" };
            format!("split at {}, keeping the {kept} part", cuts.join(", "))
        }
        AdminCommand::ComputeHash | AdminCommand::VerifyHash { .. } => "consistency check".to_owned(),
    }
}

/// Formats a split key or a bound of a region's range, in quotes. An encoded key of a transaction is shown as
/// its user key.
pub fn describe_bound(key: &[u8]) -> String {
    let user_key = decode_key(key).filter(|user_key| encode_key(user_key) == key);
    format!("\"{}\"", user_key.as_deref().unwrap_or(key).escape_ascii())
}

fn describe_fault(fault: &Fault) -> String {
    let Fault::Store(fault) = fault else { return plan::fault_in_words(fault) };
    match *fault {
        StoreFault::PowerLoss { node, down_ms } => format!("n{node} is without power for {down_ms} ms"),
        StoreFault::PowerLossAtWrite { node, calls, .. } => {
            format!("n{node} will lose power after {calls} more disk operations")
        }
        StoreFault::PowerLossAt { node, point, passes, .. } => {
            format!(
                "n{node} will lose power at the fail point {} after passing that point {passes} times",
                point.name()
            )
        }
        StoreFault::AllDown { power: true, down_ms } => format!("all stores lose power for {down_ms} ms"),
        StoreFault::AllDown { power: false, down_ms } => format!("all stores stop for {down_ms} ms"),
        StoreFault::DiskFailure { node, calls, .. } => {
            format!("a disk of n{node} will fail after {calls} more operations")
        }
        StoreFault::DeafLeader { for_ms } => {
            format!("all messages to the leader are dropped for {for_ms} ms")
        }
        StoreFault::Clog { node, for_ms } => format!("messages of n{node} are held back for {for_ms} ms"),
        StoreFault::Rival { for_ms, .. } => {
            format!("the link between the leader and one other store is cut for {for_ms} ms")
        }
        StoreFault::SlowDisk { node, write_ms, for_ms } => {
            format!("each write of n{node} takes {write_ms} ms, for {for_ms} ms")
        }
        StoreFault::SlowApply { node, wait_ms, for_ms } => {
            format!("n{node} waits {wait_ms} ms before it applies each batch of entries, for {for_ms} ms")
        }
        StoreFault::Strays { ppm, for_ms } => {
            format!("old messages are replayed for {for_ms} ms, at a rate of {ppm} per million sent messages")
        }
        StoreFault::FullDisk { node, room_bytes, for_ms } => {
            format!("the disk of n{node} has {room_bytes} bytes left, for {for_ms} ms")
        }
        StoreFault::Lost { node } => format!("n{node} is lost permanently"),
        StoreFault::SchedulerRestart => "the scheduler restarts".to_owned(),
        StoreFault::Restore(fault) => describe_restore(fault),
    }
}

/// Formats, for the event log, a fault that backs up, restores or deletes the data of a store or of the
/// scheduler.
fn describe_restore(fault: RestoreFault) -> String {
    let name = |part| match part {
        RestoredPart::Raftdb => "raftdb",
        RestoredPart::Kvdb => "kvdb",
        RestoredPart::Both => "directory",
    };
    match fault {
        RestoreFault::CopyStore { node } => format!("n{node} is stopped, and its directory is copied"),
        RestoreFault::RestoreStore { node, part } => {
            format!("the {} of n{node} is restored from the copy", name(part))
        }
        RestoreFault::LoseStore { node, part } => format!("the {} of n{node} is deleted", name(part)),
        RestoreFault::CopyScheduler => "the scheduler is stopped, and its state is copied".to_owned(),
        RestoreFault::RestoreScheduler => "the scheduler restarts from the copy of its state".to_owned(),
        RestoreFault::RebuildScheduler => "the scheduler's state is deleted, and it is rebuilt".to_owned(),
    }
}
