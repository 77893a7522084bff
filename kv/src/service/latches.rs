//! Latches: in-memory locks that serialize the writes to a key on this store. A command that reads a key and
//! then writes it holds the key's latch in between. A range latch excludes all keys in the range, and all
//! overlapping ranges.
//!
//! No thread blocks on a latch. A command registers a continuation, which runs once all its latches are free,
//! on the thread that released the last one. Commands acquire all their latches at once and in order of
//! arrival, so they cannot deadlock.
//!
//! Waiting commands take memory, so the number of waiting commands and the total size of all commands are
//! limited.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;

use crate::engine::Cf;
use crate::storage::KeyRange;

/// The latch table of a store. Clones share the same table.
#[derive(Clone)]
pub struct Latches(Arc<Shared>);

struct Shared {
    limits: LatchLimits,
    state: Mutex<State>,
}

/// Limits on the commands that hold or wait for latches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatchLimits {
    /// Maximum number of commands that wait for latches.
    pub waiting_max: usize,
    /// Maximum total size in bytes of all commands, both those that wait and those that hold their latches.
    pub bytes_max: u64,
}

/// The keys or key range that a command needs exclusive access to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LatchSet {
    /// A set of keys in one column family.
    Keys(Cf, BTreeSet<Bytes>),
    /// A key range in one column family. While a command latches the range, other commands can neither change
    /// nor insert keys in it.
    Range(Cf, KeyRange),
}

/// The error for a command that was rejected because the latch table is at its limits. The command had no
/// effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatchTableFull;

/// A guard for the latches that a command holds. Dropping it releases them.
pub struct LatchGuard {
    latches: Latches,
    id: CommandId,
}

/// The id of a command in the latch table. Ids increase in order of arrival.
pub type CommandId = u64;

/// Maximum number of edges in the wait-for graph between commands.
const EDGES_MAX: usize = 1 << 17;

type Continuation = Box<dyn FnOnce(LatchGuard) + Send>;

/// The latch table and its wait-for graph. Invariants:
///
/// 1. A command waits only for earlier commands, so the earliest command always has its latches.
/// 2. If two commands want the same key, the later one waits for the earlier one, or for a command between
///    them that also wants the key.
/// 3. A command that waits for no other command has been started, or is in `ready`.
#[derive(Default)]
struct State {
    last_id: CommandId,
    by_cf: BTreeMap<Cf, CfLatches>,
    commands: BTreeMap<CommandId, Command>,
    /// Number of commands that are still waiting for their latches, or have them but have not started to run.
    waiting: usize,
    /// Total size of all commands, in bytes.
    bytes: u64,
    /// Number of edges in the wait-for graph.
    edges: usize,
    /// Commands that have all their latches and are about to run.
    ready: VecDeque<CommandId>,
    /// Whether some thread is already working through the `ready` queue, and running the commands in it.
    running: bool,
}

/// The commands that hold or wait for each key and range of one column family.
#[derive(Default)]
struct CfLatches {
    keys: BTreeMap<Bytes, BTreeSet<CommandId>>,
    ranges: BTreeMap<CommandId, KeyRange>,
}

/// A command that holds latches or waits for them.
struct Command {
    latch_set: LatchSet,
    bytes: u64,
    /// The earlier commands that this command waits for.
    waits_for: BTreeSet<CommandId>,
    /// The later commands that wait for this command.
    waiters: BTreeSet<CommandId>,
    /// The function to run once the latches are acquired, or `None` after it has been started.
    continuation: Option<Continuation>,
}

impl Latches {
    /// Creates an empty latch table with the given limits.
    pub fn new(limits: LatchLimits) -> Latches {
        Latches(Arc::new(Shared { limits, state: Mutex::default() }))
    }

    /// Runs `continuation` once the latches for `latch_set` are acquired: immediately if they are free, or
    /// else when the last conflicting earlier command releases them. `bytes` is the size of the command.
    /// Returns the command's id, for [`Latches::cancel`].
    ///
    /// If the command would exceed the limits, immediately runs `continuation` with [`LatchTableFull`] and
    /// returns `None`. An empty table accepts a command of any size.
    pub fn acquire(
        &self,
        latch_set: LatchSet,
        bytes: u64,
        continuation: impl FnOnce(Result<LatchGuard, LatchTableFull>) + Send + 'static,
    ) -> Option<CommandId> {
        let mut state = self.lock();
        let waits_for = state.waits_for(&latch_set, CommandId::MAX);
        let LatchLimits { waiting_max, bytes_max } = self.0.limits;
        let is_queue_full = state.waiting >= waiting_max || state.edges + waits_for.len() > EDGES_MAX;
        let cannot_wait = !waits_for.is_empty() && is_queue_full;
        if cannot_wait || (state.bytes > 0 && state.bytes.saturating_add(bytes) > bytes_max) {
            drop(state);
            continuation(Err(LatchTableFull));
            return None;
        }
        let id = state.enqueue(latch_set, bytes, waits_for, Box::new(move |guard| continuation(Ok(guard))));
        drop(state);
        self.run_ready();
        Some(id)
    }

    /// Cancels a command that is still waiting for its latches. Returns `false`, and does nothing, if the command has
    /// already started.
    pub fn cancel(&self, id: CommandId) -> bool {
        let mut state = self.lock();
        let is_waiting = state.commands.get(&id).is_some_and(|command| command.continuation.is_some());
        let cancelled = if is_waiting { state.remove(id) } else { None };
        drop(state);
        // Dropping the continuation can run arbitrary destructors, so do it after the mutex is unlocked.
        drop(cancelled);
        self.run_ready();
        is_waiting
    }

    /// Returns the number of commands that hold or wait for latches.
    pub fn len(&self) -> usize {
        self.lock().commands.len()
    }

    /// Returns whether no command holds or waits for a latch.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn release(&self, id: CommandId) {
        self.lock().remove(id);
        self.run_ready();
    }

    /// Runs the callbacks (continuations) of all commands that have acquired their latches. A callback may
    /// release its latches immediately and make more commands ready. The loop that is already running picks
    /// those up, because recursion could overflow the stack.
    fn run_ready(&self) {
        loop {
            let mut state = self.lock();
            if state.running {
                return;
            }
            let Some(id) = state.ready.pop_front() else { return };
            let Some(continuation) = state.start(id) else { continue };
            state.running = true;
            drop(state);
            continuation(LatchGuard { latches: self.clone(), id });
            self.lock().running = false;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("the lock is not poisoned")
    }
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        self.latches.release(self.id);
    }
}

impl State {
    /// Returns the earlier commands that the command `id` must wait for before it gets the latches in
    /// `latch_set`.
    ///
    /// The search goes from the newest conflicting command to the oldest. It stops at one whose range covers
    /// all of `latch_set`, because that command already waits for the older ones. So `n` commands on the same
    /// range need about `n` dependencies, not `n²`.
    fn waits_for(&self, latch_set: &LatchSet, id: CommandId) -> BTreeSet<CommandId> {
        let Some(latches) = self.by_cf.get(&latch_set.cf()) else { return BTreeSet::new() };
        let mut waits_for = BTreeSet::new();
        for conflict in latches.conflicts(latch_set, id).into_iter().rev() {
            waits_for.insert(conflict);
            if self.commands.get(&conflict).is_some_and(|conflict| conflict.latch_set.covers(latch_set)) {
                break;
            }
        }
        waits_for
    }

    fn enqueue(
        &mut self,
        latch_set: LatchSet,
        bytes: u64,
        waits_for: BTreeSet<CommandId>,
        continuation: Continuation,
    ) -> CommandId {
        self.last_id += 1;
        let id = self.last_id;
        match &latch_set {
            LatchSet::Keys(cf, keys) => {
                let latches = self.by_cf.entry(*cf).or_default();
                for key in keys {
                    latches.keys.entry(key.clone()).or_default().insert(id);
                }
            }
            LatchSet::Range(cf, range) => {
                self.by_cf.entry(*cf).or_default().ranges.insert(id, range.clone());
            }
        }
        if waits_for.is_empty() {
            self.ready.push_back(id);
        }
        self.waiting += 1;
        self.bytes += bytes;
        let (waiters, continuation) = (BTreeSet::new(), Some(continuation));
        self.commands
            .insert(id, Command { latch_set, bytes, waits_for: BTreeSet::new(), waiters, continuation });
        self.wait_for(id, waits_for);
        id
    }

    /// Records in the wait-for graph that the command `id` must wait for each command in `waits_for` to
    /// release its latches.
    fn wait_for(&mut self, id: CommandId, waits_for: BTreeSet<CommandId>) {
        self.edges += waits_for.len();
        for earlier in &waits_for {
            if let Some(earlier) = self.commands.get_mut(earlier) {
                earlier.waiters.insert(id);
            }
        }
        if let Some(command) = self.commands.get_mut(&id) {
            command.waits_for = waits_for;
        }
    }

    /// Removes all wait-for edges from command `id`, and returns the commands that it waited for.
    fn remove_edges(&mut self, id: CommandId) -> BTreeSet<CommandId> {
        let waits_for = self.commands.get_mut(&id).map(|command| std::mem::take(&mut command.waits_for));
        let waits_for = waits_for.unwrap_or_default();
        self.edges -= waits_for.len();
        for earlier in &waits_for {
            if let Some(earlier) = self.commands.get_mut(earlier) {
                earlier.waiters.remove(&id);
            }
        }
        waits_for
    }

    /// Takes the function to run for a command that has acquired its latches. Returns `None` if the command
    /// was cancelled.
    fn start(&mut self, id: CommandId) -> Option<Continuation> {
        let continuation = self.commands.get_mut(&id)?.continuation.take()?;
        self.waiting -= 1;
        Some(continuation)
    }

    /// Removes the command `id` from the latch table, and returns it. A command that was waiting for it
    /// becomes ready to run, unless it must still wait for another command's latches.
    fn remove(&mut self, id: CommandId) -> Option<Command> {
        let was_waiting = !self.remove_edges(id).is_empty();
        let command = self.commands.remove(&id)?;
        self.waiting -= usize::from(command.continuation.is_some());
        self.bytes -= command.bytes;
        self.remove_latches(id, &command.latch_set);
        for later_id in &command.waiters {
            let Some(later) = self.commands.get_mut(later_id) else { continue };
            self.edges -= usize::from(later.waits_for.remove(&id));
            if was_waiting {
                // The removed command was still waiting, so `later` may have waited for earlier commands
                // through it. Recompute the edges of `later`.
                let latch_set = later.latch_set.clone();
                self.remove_edges(*later_id);
                let waits_for = self.waits_for(&latch_set, *later_id);
                self.wait_for(*later_id, waits_for);
            }
            if self.commands.get(later_id).is_some_and(|later| later.waits_for.is_empty()) {
                self.ready.push_back(*later_id);
            }
        }
        Some(command)
    }

    fn remove_latches(&mut self, id: CommandId, latch_set: &LatchSet) {
        let Some(latches) = self.by_cf.get_mut(&latch_set.cf()) else { return };
        match latch_set {
            LatchSet::Keys(_, keys) => {
                for key in keys {
                    let Some(queue) = latches.keys.get_mut(key) else { continue };
                    queue.remove(&id);
                    if queue.is_empty() {
                        latches.keys.remove(key);
                    }
                }
            }
            LatchSet::Range(..) => {
                latches.ranges.remove(&id);
            }
        }
    }
}

impl LatchSet {
    fn cf(&self) -> Cf {
        let (LatchSet::Keys(cf, _) | LatchSet::Range(cf, _)) = self;
        *cf
    }

    /// Returns whether `self` is a key range that contains every key of `other`. If so, any command that must
    /// wait for a latch on `other` must also wait for a latch on `self`. Both must be in the same column
    /// family.
    fn covers(&self, other: &LatchSet) -> bool {
        match (self, other) {
            (LatchSet::Range(_, range), LatchSet::Keys(_, keys)) => {
                keys.iter().all(|key| range.contains(key))
            }
            (LatchSet::Range(_, range), LatchSet::Range(_, other)) => range.covers(other),
            (LatchSet::Keys(..), _) => false,
        }
    }
}

impl CfLatches {
    /// Returns the commands earlier than `id` whose latches conflict with `latch_set`. Every conflicting
    /// command that latches a key range is included. Of the commands that latch the same single key, only the
    /// latest is included, because it already waits for the others.
    fn conflicts(&self, latch_set: &LatchSet, id: CommandId) -> BTreeSet<CommandId> {
        let last = |queue: &BTreeSet<CommandId>| queue.range(..id).next_back().copied();
        let ranges = self.ranges.range(..id);
        match latch_set {
            LatchSet::Keys(_, keys) => {
                let same_key_ids = keys.iter().filter_map(|key| self.keys.get(key)).filter_map(last);
                let contains_any_key = |range: &KeyRange| keys.iter().any(|key| range.contains(key));
                let covering_range_ids =
                    ranges.filter(|(_, range)| contains_any_key(range)).map(|(id, _)| *id);
                same_key_ids.chain(covering_range_ids).collect()
            }
            LatchSet::Range(_, latch_set) if latch_set.is_empty() => BTreeSet::new(),
            LatchSet::Range(_, latch_set) => {
                let key_queues = self.keys.range::<[u8], _>(latch_set.bounds()).map(|(_, queue)| queue);
                let overlapping_range_ids =
                    ranges.filter(|(_, range)| range.overlaps(latch_set)).map(|(id, _)| *id);
                key_queues.filter_map(last).chain(overlapping_range_ids).collect()
            }
        }
    }
}
