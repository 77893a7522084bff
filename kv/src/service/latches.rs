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
pub enum Wanted {
    /// A set of keys in one column family.
    Keys(Cf, BTreeSet<Bytes>),
    /// A key range in one column family. While a command latches the range, other commands can neither change
    /// nor insert keys in it.
    Range(Cf, KeyRange),
}

/// The error for a command that was rejected because the latch table is at its limits. The command had no
/// effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// A guard for the latches that a command holds. Dropping it releases them.
pub struct Held {
    latches: Latches,
    id: CommandId,
}

/// The id of a command in the latch table. Ids increase in order of arrival.
pub type CommandId = u64;

/// Maximum number of edges in the wait-for graph between commands.
const EDGES_MAX: usize = 1 << 17;

type Continuation = Box<dyn FnOnce(Held) + Send>;

/// The latch table and its wait-for graph. Invariants:
///
/// 1. A command waits only for earlier commands, so the earliest command always has its latches.
/// 2. If two commands want the same key, the later one waits for the earlier one, or for a command between
///    them that also wants the key.
/// 3. A command that waits for no other command has been started, or is in `ready`.
#[derive(Default)]
struct State {
    last_id: CommandId,
    families: BTreeMap<Cf, Family>,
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
struct Family {
    keys: BTreeMap<Bytes, BTreeSet<CommandId>>,
    ranges: BTreeMap<CommandId, KeyRange>,
}

/// A command that holds latches or waits for them.
struct Command {
    wanted: Wanted,
    bytes: u64,
    /// The earlier commands that this command waits for.
    before: BTreeSet<CommandId>,
    /// The later commands that wait for this command.
    after: BTreeSet<CommandId>,
    /// The function to run once the latches are acquired, or `None` after it has been started.
    continuation: Option<Continuation>,
}

impl Latches {
    /// Creates an empty latch table with the given limits.
    pub fn new(limits: LatchLimits) -> Latches {
        Latches(Arc::new(Shared { limits, state: Mutex::default() }))
    }

    /// Runs `continuation` once the latches for `wanted` are acquired: immediately if they are free, or else
    /// when the last conflicting earlier command releases them. `bytes` is the size of the command. Returns
    /// the command's id, for [`Latches::give_up`].
    ///
    /// If the command would exceed the limits, immediately runs `continuation` with [`Full`] and returns
    /// `None`. An empty table accepts a command of any size.
    pub fn acquire(
        &self,
        wanted: Wanted,
        bytes: u64,
        continuation: impl FnOnce(Result<Held, Full>) + Send + 'static,
    ) -> Option<CommandId> {
        let mut state = self.lock();
        let before = state.before(&wanted, CommandId::MAX);
        let LatchLimits { waiting_max, bytes_max } = self.0.limits;
        let has_no_place = state.waiting >= waiting_max || state.edges + before.len() > EDGES_MAX;
        let is_crowded = !before.is_empty() && has_no_place;
        if is_crowded || (state.bytes > 0 && state.bytes.saturating_add(bytes) > bytes_max) {
            drop(state);
            continuation(Err(Full));
            return None;
        }
        let id = state.enqueue(wanted, bytes, before, Box::new(move |held| continuation(Ok(held))));
        drop(state);
        self.run_ready();
        Some(id)
    }

    /// Cancels a command that is still waiting for its latches. Does nothing if the command has already
    /// started.
    pub fn give_up(&self, id: CommandId) {
        let mut state = self.lock();
        let waits = state.commands.get(&id).is_some_and(|command| command.continuation.is_some());
        let given_up = if waits { state.remove(id) } else { None };
        drop(state);
        // Dropping the continuation can run arbitrary destructors, so do it after the mutex is unlocked.
        drop(given_up);
        self.run_ready();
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
            continuation(Held { latches: self.clone(), id });
            self.lock().running = false;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("the lock is not poisoned")
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.latches.release(self.id);
    }
}

impl State {
    /// Returns the earlier commands that the command `id` must wait for before it gets the latches in
    /// `wanted`.
    ///
    /// The search goes from the newest conflicting command to the oldest. It stops at one whose range covers
    /// all of `wanted`, because that command already waits for the older ones. So `n` commands on the same
    /// range need about `n` dependencies, not `n²`.
    fn before(&self, wanted: &Wanted, id: CommandId) -> BTreeSet<CommandId> {
        let Some(family) = self.families.get(&wanted.family()) else { return BTreeSet::new() };
        let mut before = BTreeSet::new();
        for rival in family.rivals(wanted, id).into_iter().rev() {
            before.insert(rival);
            if self.commands.get(&rival).is_some_and(|rival| rival.wanted.covers(wanted)) {
                break;
            }
        }
        before
    }

    fn enqueue(
        &mut self,
        wanted: Wanted,
        bytes: u64,
        before: BTreeSet<CommandId>,
        continuation: Continuation,
    ) -> CommandId {
        self.last_id += 1;
        let id = self.last_id;
        match &wanted {
            Wanted::Keys(cf, keys) => {
                let family = self.families.entry(*cf).or_default();
                for key in keys {
                    family.keys.entry(key.clone()).or_default().insert(id);
                }
            }
            Wanted::Range(cf, range) => {
                self.families.entry(*cf).or_default().ranges.insert(id, range.clone());
            }
        }
        if before.is_empty() {
            self.ready.push_back(id);
        }
        self.waiting += 1;
        self.bytes += bytes;
        let (after, continuation) = (BTreeSet::new(), Some(continuation));
        self.commands.insert(id, Command { wanted, bytes, before: BTreeSet::new(), after, continuation });
        self.wait_for(id, before);
        id
    }

    /// Records in the wait-for graph that the command `id` must wait for each command in `before` to release
    /// its latches.
    fn wait_for(&mut self, id: CommandId, before: BTreeSet<CommandId>) {
        self.edges += before.len();
        for earlier in &before {
            if let Some(earlier) = self.commands.get_mut(earlier) {
                earlier.after.insert(id);
            }
        }
        if let Some(command) = self.commands.get_mut(&id) {
            command.before = before;
        }
    }

    /// Removes all wait-for edges from command `id`, and returns the commands that it waited for.
    fn wait_no_more(&mut self, id: CommandId) -> BTreeSet<CommandId> {
        let before = self.commands.get_mut(&id).map(|command| std::mem::take(&mut command.before));
        let before = before.unwrap_or_default();
        self.edges -= before.len();
        for earlier in &before {
            if let Some(earlier) = self.commands.get_mut(earlier) {
                earlier.after.remove(&id);
            }
        }
        before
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
        let waited = !self.wait_no_more(id).is_empty();
        let command = self.commands.remove(&id)?;
        self.waiting -= usize::from(command.continuation.is_some());
        self.bytes -= command.bytes;
        self.withdraw(id, &command.wanted);
        for later_id in &command.after {
            let Some(later) = self.commands.get_mut(later_id) else { continue };
            self.edges -= usize::from(later.before.remove(&id));
            if waited {
                // The removed command was still waiting, so `later` may have waited for earlier commands
                // through it. Recompute the edges of `later`.
                let wanted = later.wanted.clone();
                self.wait_no_more(*later_id);
                let before = self.before(&wanted, *later_id);
                self.wait_for(*later_id, before);
            }
            if self.commands.get(later_id).is_some_and(|later| later.before.is_empty()) {
                self.ready.push_back(*later_id);
            }
        }
        Some(command)
    }

    fn withdraw(&mut self, id: CommandId, wanted: &Wanted) {
        let Some(family) = self.families.get_mut(&wanted.family()) else { return };
        match wanted {
            Wanted::Keys(_, keys) => {
                for key in keys {
                    let Some(queue) = family.keys.get_mut(key) else { continue };
                    queue.remove(&id);
                    if queue.is_empty() {
                        family.keys.remove(key);
                    }
                }
            }
            Wanted::Range(..) => {
                family.ranges.remove(&id);
            }
        }
    }
}

impl Wanted {
    fn family(&self) -> Cf {
        let (Wanted::Keys(cf, _) | Wanted::Range(cf, _)) = self;
        *cf
    }

    /// Returns whether `self` is a key range that contains every key of `other`. If so, any command that must
    /// wait for a latch on `other` must also wait for a latch on `self`. Both must be in the same column
    /// family.
    fn covers(&self, other: &Wanted) -> bool {
        match (self, other) {
            (Wanted::Range(_, own), Wanted::Keys(_, keys)) => keys.iter().all(|key| own.contains(key)),
            (Wanted::Range(_, own), Wanted::Range(_, other)) => own.covers(other),
            (Wanted::Keys(..), _) => false,
        }
    }
}

impl Family {
    /// Returns the commands earlier than `id` whose latches conflict with `wanted`. Every conflicting command
    /// that latches a key range is included. Of the commands that latch the same single key, only the latest
    /// is included, because it already waits for the others.
    fn rivals(&self, wanted: &Wanted, id: CommandId) -> BTreeSet<CommandId> {
        let last = |queue: &BTreeSet<CommandId>| queue.range(..id).next_back().copied();
        let ranges = self.ranges.range(..id);
        match wanted {
            Wanted::Keys(_, keys) => {
                let same = keys.iter().filter_map(|key| self.keys.get(key)).filter_map(last);
                let has_one = |range: &KeyRange| keys.iter().any(|key| range.contains(key));
                let around = ranges.filter(|(_, range)| has_one(range)).map(|(id, _)| *id);
                same.chain(around).collect()
            }
            Wanted::Range(_, wanted) if wanted.is_empty() => BTreeSet::new(),
            Wanted::Range(_, wanted) => {
                let inside = self.keys.range::<[u8], _>(wanted.bounds()).map(|(_, queue)| queue);
                let across = ranges.filter(|(_, range)| range.overlaps(wanted)).map(|(id, _)| *id);
                inside.filter_map(last).chain(across).collect()
            }
        }
    }
}
