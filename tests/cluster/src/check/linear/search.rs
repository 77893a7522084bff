//! The search for a linearization: Wing and Gong's algorithm on a linked list, with Lowe's memoization.
//!
//! Calls and returns are kept in a list in time order. Any call before the first return may come next in the
//! order, and taking it removes both its call and its return from the list. If no call before the first
//! return can be taken, the search backtracks. Two paths to the same set of taken operations and the same
//! state have the same future, so the second is pruned.
//!
//! Reads that match the current state are taken immediately and never reconsidered: they change nothing, so
//! taking them later cannot help.

use std::collections::HashSet;

use super::prepare::{Effect, Op, SearchInput, Value};
use super::{CheckerBug, broken};

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// The operations are linearizable: some order of them respects real time and explains every response.
    Order,
    /// The operations are not linearizable: no order of them respects real time and explains every response.
    Stuck {
        /// The longest prefix of a linearization that the search found.
        prefix: Vec<usize>,
        /// The operation that the linearizability checker could not place after `prefix`, the longest valid
        /// order of operations that it found. Real-time order required this operation to come next, but its
        /// response did not match the data at that point.
        stuck: usize,
    },
    /// The search reached its step limit without a result.
    Exhausted {
        /// The number of steps that the search for a linearization took before it gave up.
        steps: u64,
    },
}

/// Looks for an order of the operations of `task`, in at most `budget` steps.
pub(super) fn search(task: &SearchInput, budget: u64) -> SearchResult {
    let mut search = Search::new(task);
    let mut cursor = search.pending_events.first();
    loop {
        if search.unordered_count == 0 {
            return SearchResult::Order;
        }
        if search.steps >= budget {
            return SearchResult::Exhausted { steps: search.steps };
        }
        let next = search
            .next_matching_read()
            .map(|op| (op, true))
            .or_else(|| search.next_write_candidate(cursor).map(|op| (op, false)));
        if let Some((op, is_free)) = next {
            search.push_op(op, is_free);
        } else {
            search.record_dead_end();
            if !search.backtrack(&mut cursor) {
                return SearchResult::Stuck {
                    prefix: search.longest_prefix.order,
                    stuck: search.longest_prefix.stuck_op,
                };
            }
            continue;
        }
        cursor = search.pending_events.first();
    }
}

/// An operation that the search has added to the order, with the data needed to undo it when backtracking.
struct Frame {
    op: usize,
    undo: Option<(usize, Value)>,
    is_free_read: bool,
}

/// The longest prefix of a linearization that the search has reached before backtracking, for the failure
/// report.
#[derive(Default)]
struct LongestPrefix {
    position: usize,
    order: Vec<usize>,
    stuck_op: usize,
}

struct Search<'a> {
    ops: &'a [Op],
    pending_events: EventList,
    state: Vec<Value>,
    /// A hash of the current values of all keys. The search for a linearization combines it with
    /// `ordered_ops_digest` to recognize states that it has already explored. `ordered_ops_digest` is a hash
    /// of the set of operations ordered so far.
    state_digest: u128,
    ordered_ops_digest: u128,
    stack: Vec<Frame>,
    visited_states: HashSet<u128>,
    /// The number of operations that have a return time and are not yet in the linearization.
    unordered_count: usize,
    steps: u64,
    longest_prefix: LongestPrefix,
}

impl<'a> Search<'a> {
    fn new(task: &'a SearchInput) -> Search<'a> {
        let digest = task
            .initial_values
            .iter()
            .enumerate()
            .fold(0, |digest, (key, &value)| digest ^ key_value_hash(key, value));
        Search {
            ops: &task.ops,
            pending_events: EventList::new(&task.ops),
            state: task.initial_values.clone(),
            state_digest: digest,
            ordered_ops_digest: 0,
            stack: Vec::new(),
            visited_states: HashSet::new(),
            unordered_count: task.ops.iter().filter(|op| op.returned_at.is_some()).count(),
            steps: 0,
            longest_prefix: LongestPrefix::default(),
        }
    }

    /// Returns a read that real-time order allows next in the linearization and whose result matches the
    /// current data, if there is one.
    fn next_matching_read(&mut self) -> Option<usize> {
        let mut at = self.pending_events.first();
        while let Some(op) = self.pending_events.op_if_call(at) {
            self.steps += 1;
            if matches!(self.ops[op].effect, Effect::Read(_)) && self.matches_state(op) {
                return Some(op);
            }
            at = self.pending_events.next_node(at);
        }
        None
    }

    /// Returns the first write, from list node `at` on, that the search can add to the linearization next.
    /// The write must be possible on the current data, and must not lead to a search state that was already
    /// visited.
    fn next_write_candidate(&mut self, mut at: usize) -> Option<usize> {
        while let Some(op) = self.pending_events.op_if_call(at) {
            self.steps += 1;
            if !matches!(self.ops[op].effect, Effect::Read(_))
                && self.matches_state(op)
                && self.mark_visited(op)
            {
                return Some(op);
            }
            at = self.pending_events.next_node(at);
        }
        None
    }

    fn matches_state(&self, op: usize) -> bool {
        match &self.ops[op].effect {
            Effect::Read(_) if broken(CheckerBug::ReadsAlwaysFit) => true,
            Effect::Read(reads) => reads.iter().all(|&(key, value)| self.state[key] == value),
            // An open write that would not change the state can be treated as never happening.
            Effect::Write { key, value } => self.ops[op].returned_at.is_some() || self.state[*key] != *value,
            Effect::Swap { key, from, .. } => self.state[*key] == *from,
            Effect::Impossible => false,
        }
    }

    /// Records the search state (the data and the set of ordered operations) that results from ordering `op`
    /// next. Returns false if that state was visited before.
    fn mark_visited(&mut self, op: usize) -> bool {
        let mut set = self.ordered_ops_digest ^ op_hash(op);
        let mut state = self.state_digest;
        if let Some((key, value)) = self.ops[op].effect.written_value() {
            state ^= key_value_hash(key, self.state[key]) ^ key_value_hash(key, value);
        }
        if broken(CheckerBug::CacheWithoutSet) {
            set = 0;
        }
        if broken(CheckerBug::CacheWithoutState) {
            state = 0;
        }
        self.visited_states.insert(set ^ state)
    }

    fn push_op(&mut self, op: usize, is_free: bool) {
        let undo = self.ops[op].effect.written_value().map(|(key, value)| (key, self.set_value(key, value)));
        self.ordered_ops_digest ^= op_hash(op);
        self.pending_events.remove_op(op);
        self.unordered_count -= usize::from(self.ops[op].returned_at.is_some());
        self.stack.push(Frame { op, undo, is_free_read: is_free });
    }

    fn set_value(&mut self, key: usize, value: Value) -> Value {
        let old = std::mem::replace(&mut self.state[key], value);
        self.state_digest ^= key_value_hash(key, old) ^ key_value_hash(key, value);
        old
    }

    /// Backtracks: removes the most recently chosen operation from the linearization, and moves `cursor` past
    /// it. Returns false if there is no choice left to undo.
    fn backtrack(&mut self, cursor: &mut usize) -> bool {
        if broken(CheckerBug::NoBacktracking) {
            return false;
        }
        while let Some(Frame { op, undo, is_free_read: is_free }) = self.stack.pop() {
            if let Some((key, old)) = undo.filter(|_| !broken(CheckerBug::NoUndo)) {
                self.set_value(key, old);
            }
            self.ordered_ops_digest ^= op_hash(op);
            self.pending_events.restore_op(op);
            self.unordered_count += usize::from(self.ops[op].returned_at.is_some());
            if !is_free {
                *cursor = self.pending_events.next_node(EventList::call_node_of(op));
                return true;
            }
        }
        false
    }

    fn record_dead_end(&mut self) {
        let mut at = self.pending_events.first();
        while self.pending_events.op_if_call(at).is_some() {
            at = self.pending_events.next_node(at);
        }
        let position = self.pending_events.position[at] + 1;
        if position > self.longest_prefix.position {
            let order = self.stack.iter().map(|frame| frame.op).collect();
            self.longest_prefix = LongestPrefix { position, order, stuck_op: EventList::op_of(at) };
        }
    }
}

/// The calls and returns of all operations in time order, as a circular doubly linked list. Node `2 * i` is
/// the call of operation `i`, and node `2 * i + 1` is its return. The last node is the sentinel that marks
/// both ends.
struct EventList {
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The position in time order of each event, indexed by the event's node number. An event is the call or
    /// the return of an operation.
    position: Vec<usize>,
    has_return: Vec<bool>,
    head: usize,
}

impl EventList {
    fn new(ops: &[Op]) -> EventList {
        let head = 2 * ops.len();
        let mut events = Vec::with_capacity(head);
        for (op, Op { invoked_at: invoked, returned_at: returned, .. }) in ops.iter().enumerate() {
            // At equal times, calls sort before returns, so such operations count as concurrent.
            let is_return = !broken(CheckerBug::TouchingIsLater);
            events.push((*invoked, !is_return, EventList::call_node_of(op)));
            events.extend(returned.map(|at| (at, is_return, EventList::call_node_of(op) + 1)));
        }
        events.sort_unstable();
        let mut list = EventList {
            next: vec![head; head + 1],
            previous: vec![head; head + 1],
            position: vec![0; head + 1],
            has_return: ops.iter().map(|op| op.returned_at.is_some()).collect(),
            head,
        };
        let mut last = head;
        for (position, (.., node)) in events.into_iter().enumerate() {
            list.position[node] = position;
            (list.next[last], list.previous[node]) = (node, last);
            last = node;
        }
        (list.next[last], list.previous[head]) = (head, last);
        list
    }

    fn call_node_of(op: usize) -> usize {
        2 * op
    }

    fn op_of(node: usize) -> usize {
        node / 2
    }

    fn first(&self) -> usize {
        self.next[self.head]
    }

    fn next_node(&self, node: usize) -> usize {
        self.next[node]
    }

    /// Returns the index of the operation if `node` represents an operation's call. Returns `None` if `node`
    /// represents a return, or is the sentinel of this linked list of calls and returns.
    fn op_if_call(&self, node: usize) -> Option<usize> {
        (node != self.head && node.is_multiple_of(2)).then_some(node / 2)
    }

    fn remove_op(&mut self, op: usize) {
        self.unlink(EventList::call_node_of(op));
        if self.has_return[op] {
            self.unlink(EventList::call_node_of(op) + 1);
        }
    }

    /// Puts the call and return of operation `op` back into this linked list, when the search backtracks.
    /// `op` must be the operation that was removed last.
    fn restore_op(&mut self, op: usize) {
        if self.has_return[op] {
            self.link(EventList::call_node_of(op) + 1);
        }
        self.link(EventList::call_node_of(op));
    }

    fn unlink(&mut self, node: usize) {
        let (previous, next) = (self.previous[node], self.next[node]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, node: usize) {
        let (previous, next) = (self.previous[node], self.next[node]);
        self.next[previous] = node;
        self.previous[next] = node;
    }
}

/// Returns 128 pseudorandom bits for an operation. The digest of a set is the XOR of its members' bits
/// (Zobrist hashing).
fn op_hash(op: usize) -> u128 {
    hash_pair(op as u64, 0)
}

/// Returns 128 pseudorandom bits for a key with a given value, for Zobrist hashing of states.
fn key_value_hash(key: usize, value: Value) -> u128 {
    hash_pair(key as u64 + 1, u64::from(value) + 1)
}

fn hash_pair(a: u64, b: u64) -> u128 {
    let one = mix(mix(a ^ 0x3c79_ac49_2ba7_b653) ^ b);
    let two = mix(mix(b ^ 0x1c69_b3f7_4ac4_ae35) ^ a.rotate_left(32) ^ one);
    u128::from(one) << 64 | u128::from(two)
}

fn mix(bits: u64) -> u64 {
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
