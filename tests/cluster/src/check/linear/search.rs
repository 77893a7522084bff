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

use super::prepare::{Effect, Op, Task, Value};
use super::{Breakage, broken};

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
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
pub(super) fn search(task: &Task, budget: u64) -> Found {
    let mut search = Search::new(task);
    let mut cursor = search.list.first();
    loop {
        if search.waiting == 0 {
            return Found::Order;
        }
        if search.steps >= budget {
            return Found::Exhausted { steps: search.steps };
        }
        let next = search
            .free_read()
            .map(|op| (op, true))
            .or_else(|| search.candidate(cursor).map(|op| (op, false)));
        if let Some((op, is_free)) = next {
            search.take(op, is_free);
        } else {
            search.note_dead_end();
            if !search.go_back(&mut cursor) {
                return Found::Stuck { prefix: search.best.order, stuck: search.best.stuck };
            }
            continue;
        }
        cursor = search.list.first();
    }
}

/// An operation that the search has added to the order, with the data needed to undo it when backtracking.
struct Frame {
    op: usize,
    undo: Option<(usize, Value)>,
    is_free: bool,
}

/// The longest prefix of a linearization that the search has reached before backtracking, for the failure
/// report.
#[derive(Default)]
struct Best {
    position: usize,
    order: Vec<usize>,
    stuck: usize,
}

struct Search<'a> {
    ops: &'a [Op],
    list: List,
    state: Vec<Value>,
    /// A hash of the current values of all keys. The search for a linearization combines it with `set_digest`
    /// to recognize states that it has already explored. `set_digest` is a hash of the set of operations
    /// ordered so far.
    state_digest: u128,
    set_digest: u128,
    stack: Vec<Frame>,
    tried: HashSet<u128>,
    /// The number of operations that have a return time and are not yet in the linearization.
    waiting: usize,
    steps: u64,
    best: Best,
}

impl<'a> Search<'a> {
    fn new(task: &'a Task) -> Search<'a> {
        let digest =
            task.initial.iter().enumerate().fold(0, |digest, (key, &value)| digest ^ state_key(key, value));
        Search {
            ops: &task.ops,
            list: List::new(&task.ops),
            state: task.initial.clone(),
            state_digest: digest,
            set_digest: 0,
            stack: Vec::new(),
            tried: HashSet::new(),
            waiting: task.ops.iter().filter(|op| op.returned.is_some()).count(),
            steps: 0,
            best: Best::default(),
        }
    }

    /// Returns a read that real-time order allows next in the linearization and whose result matches the
    /// current data, if there is one.
    fn free_read(&mut self) -> Option<usize> {
        let mut at = self.list.first();
        while let Some(op) = self.list.call(at) {
            self.steps += 1;
            if matches!(self.ops[op].effect, Effect::Read(_)) && self.fits(op) {
                return Some(op);
            }
            at = self.list.after(at);
        }
        None
    }

    /// Returns the first write, from list node `at` on, that the search can add to the linearization next.
    /// The write must be possible on the current data, and must not lead to a search state that was already
    /// visited.
    fn candidate(&mut self, mut at: usize) -> Option<usize> {
        while let Some(op) = self.list.call(at) {
            self.steps += 1;
            if !matches!(self.ops[op].effect, Effect::Read(_)) && self.fits(op) && self.is_new(op) {
                return Some(op);
            }
            at = self.list.after(at);
        }
        None
    }

    fn fits(&self, op: usize) -> bool {
        match &self.ops[op].effect {
            Effect::Read(_) if broken(Breakage::ReadsAlwaysFit) => true,
            Effect::Read(reads) => reads.iter().all(|&(key, value)| self.state[key] == value),
            // An open write that would not change the state can be treated as never happening.
            Effect::Write { key, value } => self.ops[op].returned.is_some() || self.state[*key] != *value,
            Effect::Swap { key, from, .. } => self.state[*key] == *from,
            Effect::Impossible => false,
        }
    }

    /// Records the search state (the data and the set of ordered operations) that results from ordering `op`
    /// next. Returns false if that state was visited before.
    fn is_new(&mut self, op: usize) -> bool {
        let mut set = self.set_digest ^ set_key(op);
        let mut state = self.state_digest;
        if let Some((key, value)) = self.ops[op].effect.sets() {
            state ^= state_key(key, self.state[key]) ^ state_key(key, value);
        }
        if broken(Breakage::CacheWithoutSet) {
            set = 0;
        }
        if broken(Breakage::CacheWithoutState) {
            state = 0;
        }
        self.tried.insert(set ^ state)
    }

    fn take(&mut self, op: usize, is_free: bool) {
        let undo = self.ops[op].effect.sets().map(|(key, value)| (key, self.set(key, value)));
        self.set_digest ^= set_key(op);
        self.list.lift(op);
        self.waiting -= usize::from(self.ops[op].returned.is_some());
        self.stack.push(Frame { op, undo, is_free });
    }

    fn set(&mut self, key: usize, value: Value) -> Value {
        let old = std::mem::replace(&mut self.state[key], value);
        self.state_digest ^= state_key(key, old) ^ state_key(key, value);
        old
    }

    /// Backtracks: removes the most recently chosen operation from the linearization, and moves `cursor` past
    /// it. Returns false if there is no choice left to undo.
    fn go_back(&mut self, cursor: &mut usize) -> bool {
        if broken(Breakage::NoBacktracking) {
            return false;
        }
        while let Some(Frame { op, undo, is_free }) = self.stack.pop() {
            if let Some((key, old)) = undo.filter(|_| !broken(Breakage::NoUndo)) {
                self.set(key, old);
            }
            self.set_digest ^= set_key(op);
            self.list.unlift(op);
            self.waiting += usize::from(self.ops[op].returned.is_some());
            if !is_free {
                *cursor = self.list.after(List::call_of(op));
                return true;
            }
        }
        false
    }

    fn note_dead_end(&mut self) {
        let mut at = self.list.first();
        while self.list.call(at).is_some() {
            at = self.list.after(at);
        }
        let position = self.list.position[at] + 1;
        if position > self.best.position {
            let order = self.stack.iter().map(|frame| frame.op).collect();
            self.best = Best { position, order, stuck: List::op_of(at) };
        }
    }
}

/// The calls and returns of all operations in time order, as a circular doubly linked list. Node `2 * i` is
/// the call of operation `i`, and node `2 * i + 1` is its return. The last node is the sentinel that marks
/// both ends.
struct List {
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The position in time order of each event, indexed by the event's node number. An event is the call or
    /// the return of an operation.
    position: Vec<usize>,
    has_return: Vec<bool>,
    head: usize,
}

impl List {
    fn new(ops: &[Op]) -> List {
        let head = 2 * ops.len();
        let mut events = Vec::with_capacity(head);
        for (op, Op { invoked, returned, .. }) in ops.iter().enumerate() {
            // At equal times, calls sort before returns, so such operations count as concurrent.
            let is_return = !broken(Breakage::TouchingIsLater);
            events.push((*invoked, !is_return, List::call_of(op)));
            events.extend(returned.map(|at| (at, is_return, List::call_of(op) + 1)));
        }
        events.sort_unstable();
        let mut list = List {
            next: vec![head; head + 1],
            previous: vec![head; head + 1],
            position: vec![0; head + 1],
            has_return: ops.iter().map(|op| op.returned.is_some()).collect(),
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

    fn call_of(op: usize) -> usize {
        2 * op
    }

    fn op_of(node: usize) -> usize {
        node / 2
    }

    fn first(&self) -> usize {
        self.next[self.head]
    }

    fn after(&self, node: usize) -> usize {
        self.next[node]
    }

    /// Returns the index of the operation if `node` represents an operation's call. Returns `None` if `node`
    /// represents a return, or is the sentinel of this linked list of calls and returns.
    fn call(&self, node: usize) -> Option<usize> {
        (node != self.head && node.is_multiple_of(2)).then_some(node / 2)
    }

    fn lift(&mut self, op: usize) {
        self.unlink(List::call_of(op));
        if self.has_return[op] {
            self.unlink(List::call_of(op) + 1);
        }
    }

    /// Puts the call and return of operation `op` back into this linked list, when the search backtracks.
    /// `op` must be the operation that was removed last.
    fn unlift(&mut self, op: usize) {
        if self.has_return[op] {
            self.link(List::call_of(op) + 1);
        }
        self.link(List::call_of(op));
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
fn set_key(op: usize) -> u128 {
    spread(op as u64, 0)
}

/// Returns 128 pseudorandom bits for a key with a given value, for Zobrist hashing of states.
fn state_key(key: usize, value: Value) -> u128 {
    spread(key as u64 + 1, u64::from(value) + 1)
}

fn spread(a: u64, b: u64) -> u128 {
    let one = mix(mix(a ^ 0x3c79_ac49_2ba7_b653) ^ b);
    let two = mix(mix(b ^ 0x1c69_b3f7_4ac4_ae35) ^ a.rotate_left(32) ^ one);
    u128::from(one) << 64 | u128::from(two)
}

fn mix(bits: u64) -> u64 {
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
