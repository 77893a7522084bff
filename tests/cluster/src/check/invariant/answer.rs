//! Checks commands and their responses: exactly one response (S12), a truthful response (S13), and fresh,
//! consistent reads (S14, S15).

use std::collections::BTreeMap;

use ::kv::engine::{Cf, Read};
use ::kv::raftstore::StoreId;
use ::kv::raftstore::msg::{CmdResult, Dropped, RegionSnapshot};
use ::raft::Index;
use bytes::Bytes;
use proto::errorpb;
use proto::metapb::Region;
use proto::raft_cmdpb::{CmdType, RaftCmdRequest};

use super::super::ghost::{Command, CommandOutcome, RegionHistory};
use super::super::history::{DataKey, format_time, format_value};
use super::super::lineage::RegionCommand;
use super::super::mirror::kv::region_in;
use super::super::model::{Digest, data_key, is_read_only, pair_digest};
use super::super::observe::CommandId;
use super::super::rules::{ANSWER_TRUE, ANSWERED_ONCE, READ_FRESH, READ_STATE};
use super::super::words::describe_region;
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::{apply, data, fail_stop};

/// The size limit for verifying the data of read snapshots, in key-value pairs. If a store holds more pairs
/// than this, the checker does not compare its read snapshots with the expected data.
const PAIRS_MAX: usize = 512;

/// An upper bound on the number of entries that a peer appends between receiving a command and proposing it.
const QUEUED_ENTRIES_MAX: Index = 64;

/// Records that `store` has received a command.
pub fn record_command(world: &mut World, store: StoreId, id: CommandId, request: &RaftCmdRequest) {
    let region_id = request.header.as_ref().map_or(0, |header| header.region_id);
    let group = world.history.regions.get(&region_id);
    let min_index =
        group.map_or(0, |group| if world.lease_reads { group.max_observed_index } else { group.commit() });
    let reads = is_read_only(request);
    let log = world.stores.get(&store).and_then(|view| view.raft.get(&region_id));
    let (term, last_index) = log.map_or((0, 0), |log| (log.hard_state().term, log.last_index()));
    let request = request.clone();
    world.history.commands.insert(
        id,
        Command {
            store,
            region_id,
            received_at: world.now,
            min_read_index: min_index,
            term,
            last_index,
            is_read_only: reads,
            request,
            outcome: None,
        },
    );
}

/// Checks the response of `store` to the command `id`. If the store dropped the command's callback without
/// responding, checks that this was allowed.
pub fn check_response(
    world: &mut World,
    store: StoreId,
    id: CommandId,
    result: Result<&CmdResult, Dropped>,
) -> Verdict {
    let Some(command) = world.history.commands.get_mut(&id) else { return Ok(()) };
    let view = world.stores.entry(store).or_default();
    let is_up = view.is_running && view.failed_db.is_none();
    // The store cannot know the outcome of a command whose entry was replaced by a snapshot.
    let is_covered =
        view.snapshot_install_times.get(&command.region_id).is_some_and(|&at| at >= command.received_at);
    // The outcome is also unknown if the region has long been leaderless: other peers may still commit it.
    let is_abandoned =
        view.proposals_abandoned_at.get(&command.region_id).is_some_and(|&at| at >= command.received_at);
    let description = describe_command(command);
    if command.outcome.is_some() {
        let is_lost = command.outcome == Some(CommandOutcome::Open);
        return ensure(is_lost, &ANSWERED_ONCE, store, || {
            format!("Store {store} responds a second time to {description}")
        });
    }
    let Ok(result) = result else {
        command.outcome = Some(CommandOutcome::Open);
        // A removed peer may drop its commands. `check_all_commands_answered` verifies that the peer really
        // was removed.
        let group = world.history.regions.get(&command.region_id);
        let may_drop = !is_up || is_covered || is_abandoned;
        if !may_drop && group.is_some_and(|group| group.region_before_last_conf_change().is_some()) {
            world.history.dropped_callbacks.insert(id, (store, command.region_id));
            return Ok(());
        }
        return ensure(may_drop, &ANSWERED_ONCE, store, || {
            format!("Store {store} drops {description} without a response, and keeps running")
        });
    };
    let error = result.response.header.as_ref().and_then(|header| header.error.as_ref());
    let Some(error) = error else {
        command.outcome = Some(CommandOutcome::Done);
        let command = command.clone();
        fail_stop::check_no_success_after_failure(world, store)?;
        if let Some(change) = RegionCommand::of(&command.request) {
            return check_region_changed(world, id, &command, change);
        }
        return match command.is_read_only {
            true => check_read_result(world, store, id, &command, result),
            false => check_write_applied(world, store, id, &command),
        };
    };
    let kind = classify_error(error).filter(|&kind| {
        kind != "RegionNotFound" || !world.history.tombstones.contains_key(&(store, command.region_id))
    });
    command.outcome =
        Some(kind.map_or(CommandOutcome::Open, |kind| CommandOutcome::Refused(kind.to_owned())));
    let (reads, region_id) = (command.is_read_only, command.region_id);
    ensure(kind.is_some() || !error.message.is_empty(), &ANSWERED_ONCE, store, || {
        format!("Store {store} responds to {description} with an error that has neither a kind nor a message")
    })?;
    let entry_index = world.history.applied_positions.get(&id).copied().filter(|_| kind.is_some() && !reads);
    let is_reversed = kind.is_some() && world.history.adopt_response(id, false);
    let has_no_effect = entry_index
        .is_none_or(|(_, index)| is_reversed && find_wrong_data(world, store, region_id, index).is_none());
    ensure(has_no_effect, &ANSWER_TRUE, store, || {
        format!(
            "Store {store} responds to {description} with the error \"{}\". That error guarantees that the \
             command has no effect, but the command took effect at log index {}",
            kind.unwrap_or_default(),
            entry_index.map_or(0, |(_, index)| index)
        )
    })
}

/// Describes a key of a region on `store` that does not reflect the log up to at least `index`, if there is one.
fn find_wrong_data(world: &mut World, store: StoreId, region_id: u64, index: Index) -> Option<String> {
    let view = world.store(store);
    let index =
        view.region_states(region_id).is_normal().then(|| index.max(view.applied_index(region_id)))?;
    Some(data::find_wrong_key(world, store, region_id, index)?.description)
}

/// Checks that every running store has responded to all its commands.
pub fn check_all_commands_answered(world: &mut World) -> Verdict {
    for (id, (store, region_id)) in &world.history.dropped_callbacks {
        ensure(world.history.tombstones.contains_key(&(*store, *region_id)), &ANSWERED_ONCE, *store, || {
            let description = describe_command(&world.history.commands[id]);
            format!("Store {store} dropped {description} without a response, and kept running")
        })?;
    }
    for (id, command) in world.history.commands.iter().filter(|(_, command)| command.outcome.is_none()) {
        let store = command.store;
        let is_up = world.stores.get(&store).is_some_and(|view| view.is_running && view.failed_db.is_none());
        ensure(!is_up || may_wait_for_its_index(world, *id, command), &ANSWERED_ONCE, store, || {
            format!("Store {store} never responded to {}", describe_command(command))
        })?;
    }
    Ok(())
}

/// Returns whether another leader may have overwritten the entry of `command`, and the log may still end before
/// its index. A store may wait with its response until it applies that index.
fn may_wait_for_its_index(world: &World, id: CommandId, command: &Command) -> bool {
    let view = &world.stores[&command.store];
    view.raft.get(&command.region_id).is_some_and(|log| log.hard_state().term > command.term)
        && view.applied_index(command.region_id) < command.last_index + QUEUED_ENTRIES_MAX
        && !world.history.applied_positions.contains_key(&id)
}

fn describe_command(command: &Command) -> String {
    let kind = match RegionCommand::of(&command.request) {
        Some(RegionCommand::ChangePeer(_)) => "a membership change",
        Some(RegionCommand::Split(_)) => "a split",
        None if command.is_read_only => "a read",
        None => "a write",
    };
    format!("{kind} of region {} that it received at {}", command.region_id, format_time(command.received_at))
}

/// Classifies a store's error response to a command. Some errors, such as `NotLeader`, guarantee that the
/// command has not taken effect and never will. Returns the name of such an error, and `None` for any other.
fn classify_error(error: &errorpb::Error) -> Option<&'static str> {
    let kinds = [
        ("NotLeader", error.not_leader.is_some()),
        ("RegionNotFound", error.region_not_found.is_some()),
        ("KeyNotInRegion", error.key_not_in_region.is_some()),
        ("EpochNotMatch", error.epoch_not_match.is_some()),
        ("ServerIsBusy", error.server_is_busy.is_some()),
        ("StaleCommand", error.stale_command.is_some()),
        ("StoreNotMatch", error.store_not_match.is_some()),
        ("RaftEntryTooLarge", error.raft_entry_too_large.is_some()),
        ("ReadIndexNotReady", error.read_index_not_ready.is_some()),
        ("RegionNotInitialized", error.region_not_initialized.is_some()),
        ("DiskFull", error.disk_full.is_some()),
    ];
    kinds.into_iter().find(|&(_, is_set)| is_set).map(|(kind, _)| kind)
}

/// Checks that a store has written the result of a membership change or split that it reports as successful. A
/// command that needs no change may succeed without one.
fn check_region_changed(
    world: &mut World,
    id: CommandId,
    command: &Command,
    change: RegionCommand<'_>,
) -> Verdict {
    let Command { store, region_id, .. } = *command;
    let view = world.store(store);
    let applied = view.applied_index(region_id);
    let region = view.region_states(region_id).region.and_then(|state| region_in(&state, store));
    let is_applied = world.history.applied_positions.get(&id).is_some_and(|&(_, index)| index <= applied);
    let is_justified = is_applied || region.as_ref().is_some_and(|region| change.is_fulfilled_by(region));
    ensure(is_justified, &ANSWER_TRUE, store, || {
        format!(
            "Store {store} reports success for {}, but at the applied index {applied} its kvdb still holds {}",
            describe_command(command),
            region.as_ref().map_or("no such region".to_owned(), describe_region)
        )
    })
}

/// Checks that a write that `store` reports as successful is committed, and is visible in the store's data.
fn check_write_applied(world: &mut World, store: StoreId, id: CommandId, command: &Command) -> Verdict {
    let region_id = command.region_id;
    let applied = world.store(store).applied_index(region_id);
    let is_committed = apply::record_answered_entry(world, store, region_id, id).is_ok();
    let is_reversed = world.history.adopt_response(id, true);
    let description = describe_command(command);
    let Some(&(_, index)) = world.history.applied_positions.get(&id).filter(|_| is_committed) else {
        return ensure(false, &ANSWER_TRUE, store, || {
            format!(
                "Store {store} reports success for {description}, but no store has applied an entry that \
                 executes it. This store has applied up to index {applied}"
            )
        });
    };
    if let Some(group) = world.history.regions.get_mut(&region_id) {
        group.max_observed_index = group.max_observed_index.max(index);
    }
    if index <= applied && !is_reversed {
        return Ok(());
    }
    let mismatch = find_wrong_data(world, store, region_id, index);
    world.store(store).record_applied(region_id, index);
    ensure(mismatch.is_none(), &ANSWER_TRUE, store, || {
        format!(
            "Store {store} reports success for {description}, but its kvdb does not reflect that entry, \
             {index}: {}. Its applied index is {applied}",
            mismatch.unwrap_or_default()
        )
    })
}

/// Checks the result of a successful read.
fn check_read_result(
    world: &mut World,
    store: StoreId,
    id: CommandId,
    command: &Command,
    result: &CmdResult,
) -> Verdict {
    let region_id = command.region_id;
    apply::record_answered_entry(world, store, region_id, id)?;
    // A read that went through the log must see every entry before it.
    let entry_index = world.history.applied_positions.get(&id).map_or(0, |&(_, index)| index);
    let view = world.stores.entry(store).or_default();
    view.record_applied(region_id, entry_index);
    let applied = view.applied_index(region_id);
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    let (min_index, reason) = match entry_index > command.min_read_index {
        true => (entry_index, format!("the read is at index {entry_index} of the log")),
        false => (
            command.min_read_index,
            format!("index {} was known to be committed when the read arrived", command.min_read_index),
        ),
    };
    let is_leased = world.lease_reads;
    let window = ReadWindow {
        store,
        description: describe_command(command),
        min_index,
        is_leased,
        stale_reason: reason,
        applied_index: applied,
    };
    ensure(applied >= min_index, &READ_FRESH, store, || {
        format!(
            "Store {store} responds to {}, but has applied only up to index {applied}; {}",
            window.description, window.stale_reason
        )
    })?;
    for (request, response) in command.request.requests.iter().zip(&result.response.responses) {
        let Some(key) = request.get.as_ref().and_then(|get| data_key(&get.cf, &get.key)) else { continue };
        let value = response.get.as_ref().map(|get| get.value.clone()).unwrap_or_default();
        check_get(group, &window, &key, &value)?;
    }
    let snaps = command.request.requests.iter().any(|request| request.cmd_type() == CmdType::Snap);
    match &result.snapshot {
        _ if !snaps => Ok(()),
        Some(snapshot) => {
            check_snapshot_term(group, &window, snapshot, entry_index)?;
            let is_small = view.kv.pair_digests.len() <= PAIRS_MAX;
            let Err(violation) = check_snapshot_read(group, &window, snapshot, is_small) else {
                return Ok(());
            };
            // The read may be the first evidence of a decision, or of entries beyond the applied index.
            let reported = (&*snapshot.region, if entry_index > 0 { entry_index } else { applied });
            let Ok(index) = apply::record_read_entries(world, store, reported, &pair_digests(snapshot))
            else {
                return Err(violation);
            };
            world.store(store).record_applied(region_id, index);
            let window = ReadWindow { applied_index: index.max(applied), ..window };
            let group = world.history.regions.get_mut(&region_id).expect("looked up above");
            check_snapshot_read(group, &window, snapshot, is_small).map_err(|_| violation)
        }
        None => ensure(false, &READ_STATE, store, || {
            format!("Store {store} responds to {} without a snapshot", window.description)
        }),
    }
}

/// Checks that a read whose entry is at index `entry_index` reports the term of that entry. A write that
/// depends on the read is accepted only in that term, so with another term it is never accepted, or accepted
/// although another leader has changed the data.
fn check_snapshot_term(
    group: &RegionHistory,
    window: &ReadWindow,
    view: &RegionSnapshot,
    entry_index: Index,
) -> Verdict {
    let Some(entry) = group.committed_entry(entry_index) else { return Ok(()) };
    ensure(view.term == entry.term, &READ_STATE, window.store, || {
        format!(
            "Store {} responds to {}, which is entry {entry_index} of term {}, with a snapshot that reports \
             term {}",
            window.store, window.description, entry.term, view.term
        )
    })
}

/// The range of log indexes that a correct read may reflect. The read must return the data as it was at some
/// index in this range. `min_index` is the lowest index that is not stale, and `applied_index` the highest
/// allowed.
struct ReadWindow {
    store: StoreId,
    description: String,
    min_index: Index,
    /// Whether the store may have served the read under a lease.
    is_leased: bool,
    /// Text for the failure report about a stale read. It explains why the read had to reflect the log at
    /// least up to `min_index`.
    stale_reason: String,
    applied_index: Index,
}

impl ReadWindow {
    /// Finds the log index at which the region's data matches the result of a read. `matches` says whether
    /// the data at a given index matches.
    ///
    /// - `Ok(index)`: the lowest match among the indexes that a correct read may reflect.
    /// - `Err(Some(index))`: only older indexes match, so the read was stale. This is the latest of them.
    /// - `Err(None)`: no allowed or older index matches.
    ///
    /// The search goes back no further than `base`, where the checker's record of the region starts.
    fn find_matching_index(
        &self,
        base: Index,
        matches: impl Fn(Index) -> bool,
    ) -> Result<Index, Option<Index>> {
        let in_window = (self.min_index.max(base)..=self.applied_index).find(|&index| matches(index));
        in_window.ok_or_else(|| (base..self.min_index).rev().find(|&index| matches(index)))
    }

    fn stale_read_violation(&self, subject: &str, index: Index) -> Verdict {
        ensure(false, &READ_FRESH, self.store, || {
            format!(
                "Store {} responds to {} with stale data: {subject}, as of log index {index}; {}",
                self.store, self.description, self.stale_reason
            )
        })
    }
}

fn check_get(group: &mut RegionHistory, window: &ReadWindow, key: &DataKey, value: &Bytes) -> Verdict {
    // On the wire an absent value and an empty one are the same.
    let at = |index: Index| group.model.value_at(key, index).cloned().unwrap_or_default();
    match window.find_matching_index(group.base_index, |index| at(index) == *value) {
        Ok(index) => group.max_observed_index = group.max_observed_index.max(index),
        Err(Some(index)) => {
            return window.stale_read_violation(&format!("{key} = {}", format_value(Some(value))), index);
        }
        Err(None) => {
            let seen = format!(
                "Store {} responds to {} with {key} = {}, but the key has not had that value at any index \
                 up to {}, where it is {}",
                window.store,
                window.description,
                format_value(Some(value)),
                window.applied_index,
                format_value(group.model.value_at(key, window.applied_index).map(|value| &value[..]))
            );
            return ensure(false, &READ_STATE, window.store, || seen);
        }
    }
    Ok(())
}

fn check_snapshot_read(
    group: &mut RegionHistory,
    window: &ReadWindow,
    snapshot: &RegionSnapshot,
    is_small: bool,
) -> Verdict {
    let ReadWindow { store, description, .. } = window;
    let version = |region: &Region| region.region_epoch.unwrap_or_default().version;
    let is_returned = |candidate: &Region| {
        (&candidate.start_key, &candidate.end_key, version(candidate))
            == (&snapshot.region.start_key, &snapshot.region.end_key, version(&snapshot.region))
    };
    let is_current = group.regions_within(window.min_index, window.applied_index).any(is_returned);
    if window.is_leased
        && !is_current
        && group.regions_within(group.base_index, window.applied_index).any(is_returned)
    {
        // The lease dates from before a split, and the new region has no other leader yet. The history checks
        // decide whether clients saw anything wrong.
        return Ok(());
    }
    ensure(is_current, &READ_STATE, *store, || {
        format!(
            "Store {store} responds to {description} with a snapshot of {}, but the log gives {}",
            describe_region(&snapshot.region),
            describe_region(group.region_at(window.applied_index))
        )
    })?;
    if !is_small {
        return Ok(());
    }
    let mut digest: Digest = 0;
    if let Err(problem) = visit_pairs(snapshot, |_, pair| digest = digest.wrapping_add(pair)) {
        return ensure(false, &READ_STATE, *store, || {
            format!("Store {store} responds to {description} with an unreadable snapshot: {problem}")
        });
    }
    match window.find_matching_index(group.base_index, |index| group.digest_at(index) == Some(digest)) {
        Ok(index) => group.max_observed_index = group.max_observed_index.max(index),
        Err(Some(index)) => return window.stale_read_violation("a snapshot", index),
        Err(None) => {
            return ensure(false, &READ_STATE, *store, || {
                let (index, pairs) = (window.applied_index, pair_digests(snapshot));
                let key = group.model.differing_keys(index, &snapshot.region, &pairs).pop_first();
                let difference =
                    key.map(|key| group.model.describe_key(index, &key, pairs.get(&key).copied()));
                format!(
                    "Store {store} responds to {description} with a snapshot of a state that never existed. \
                     At its applied index {index}, {}",
                    difference.as_deref().unwrap_or("no single key differs")
                )
            });
        }
    }
    Ok(())
}

/// Returns the digest of each of the region's key-value pairs that can be read from `snapshot`.
fn pair_digests(snapshot: &RegionSnapshot) -> BTreeMap<DataKey, Digest> {
    let mut pairs = BTreeMap::new();
    _ = visit_pairs(snapshot, |key, pair| _ = pairs.insert(key, pair));
    pairs
}

/// Calls `visit` with the key and the digest of each of the region's key-value pairs in `snapshot`.
fn visit_pairs(snapshot: &RegionSnapshot, mut visit: impl FnMut(DataKey, Digest)) -> Result<(), String> {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    let region = &snapshot.region;
    let end = if region.end_key.is_empty() { Unbounded } else { Excluded(&region.end_key[..]) };
    let data: &dyn Read = &*snapshot.snapshot;
    for cf in Cf::DATA {
        for pair in data.range(cf, Included(&region.start_key[..]), end).map_err(|error| error.to_string())? {
            let (key, value) = pair.map_err(|error| error.to_string())?;
            let key = DataKey { cf, key };
            let digest = pair_digest(&key, &value);
            visit(key, digest);
        }
    }
    Ok(())
}
