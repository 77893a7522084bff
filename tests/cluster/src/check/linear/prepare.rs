//! Prepares a history for the linearizability checker, which searches for a valid order of its operations.
//! Keys and values become small integers, and operations that cannot affect the result are dropped.
//!
//! # Operations of unknown outcome
//!
//! Such an operation is *open*: it has no return time, and may take effect at any later time, or never. That
//! is what makes the search expensive. Most open operations can be dropped or assigned a return time:
//!
//! - A read is dropped, because it has neither an effect nor a result.
//! - A write of a unique value that no operation observed is dropped. In any legal order that contains it, no
//!   operation reads the key before its next change, or it would have seen the value. So removing the write
//!   changes no result. A compare-and-swap of unknown outcome in between, which could now take effect, is
//!   also left out of the order if it had no effect before.
//! - A write of a unique value that some operation observed did take effect, no later than the earliest
//!   response that shows it. That time becomes its return time.
//!
//! Deletes, and writes of values that have several writers, stay open.

use std::collections::{BTreeMap, BTreeSet};

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome, Range};
use super::super::observe::Micros;
use super::{CheckerBug, broken};

/// A small integer that stands for a key's value during the linearizability check. Within one group of keys
/// that are checked together, equal values get the same integer.
pub(super) type Value = u32;

/// The number that represents an absent key.
pub(super) const ABSENT: Value = 0;

/// A client operation as the linearizability checker models it: the values that it requires keys to have, and
/// the value that it writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Requires each of these keys to have the given value, and changes nothing.
    Read(Vec<(usize, Value)>),
    /// Sets a key.
    Write { key: usize, value: Value },
    /// A compare-and-swap that changes the key's value from `from` to `to`.
    ///
    /// - If `certain` is true, the client saw it succeed. The key must have had the value `from` at the
    ///   moment when the operation took effect.
    /// - If `certain` is false, the outcome is unknown. The operation may also have found another value, and
    ///   then changed nothing.
    Swap { key: usize, from: Value, to: Value, certain: bool },
    /// An operation whose response is malformed, such as a scan with keys out of order. No state of the data
    /// can explain it, so the history is not linearizable.
    Impossible,
}

/// A client operation, simplified for the linearizability checker: its keys and values are replaced by small
/// integers.
#[derive(Clone, Debug)]
pub(super) struct Op {
    /// The position of the original operation in the client history.
    pub history_index: usize,
    /// The time of the request.
    pub invoked_at: Micros,
    /// The time by which the operation must have taken effect. `None` means any time after `invoked`, or
    /// never.
    pub returned_at: Option<Micros>,
    /// The operation's precondition and effect.
    pub effect: Effect,
}

/// The input of one search for a linearization: the operations, and the initial values of their keys.
#[derive(Debug)]
pub(super) struct SearchInput {
    /// The operations to order.
    pub ops: Vec<Op>,
    /// The value of each key before the first operation.
    pub initial_values: Vec<Value>,
}

/// Splits the keys of `history` into groups, called components, that can be checked for linearizability
/// independently. Keys that the same scan covers go into the same group. Each group is sorted.
pub(super) fn independent_key_groups(history: &History) -> Vec<Vec<DataKey>> {
    let keys: Vec<DataKey> = keys(history).into_iter().collect();
    let mut group: Vec<usize> = (0..keys.len()).collect();
    for operation in history.operations.iter().filter(|operation| is_answered(operation)) {
        let (Call::Scan(range), Outcome::Ok(Answer::Pairs(pairs))) = (&operation.call, &operation.outcome)
        else {
            continue;
        };
        let seen: Vec<usize> =
            (0..keys.len()).filter(|&key| scan_covers_key(range, pairs, &keys[key])).collect();
        let Some(&first) = seen.first() else { continue };
        let joined: BTreeSet<usize> = seen.iter().map(|&key| group[key]).collect();
        let target = group[first];
        group.iter_mut().filter(|group| joined.contains(group)).for_each(|group| *group = target);
    }
    let mut found: BTreeMap<usize, Vec<DataKey>> = BTreeMap::new();
    for (key, group) in keys.into_iter().zip(group) {
        found.entry(group).or_default().push(key);
    }
    found.into_values().collect()
}

fn keys(history: &History) -> BTreeSet<DataKey> {
    let mut keys: BTreeSet<DataKey> = history.initial.keys().cloned().collect();
    for operation in &history.operations {
        match &operation.call {
            Call::Get { key } | Call::Put { key, .. } | Call::Delete { key } | Call::Cas { key, .. } => {
                keys.insert(key.clone());
            }
            Call::Scan(range) => {
                if let Outcome::Ok(Answer::Pairs(pairs)) = &operation.outcome {
                    keys.extend(pairs.iter().map(|(key, _)| DataKey { cf: range.cf, key: key.clone() }));
                }
            }
        }
    }
    keys
}

/// Returns whether the result `pairs` of a scan shows the value or the absence of `key`. A scan that reached
/// its limit says nothing about keys after its last pair.
pub(super) fn scan_covers_key(range: &Range, pairs: &[(bytes::Bytes, bytes::Bytes)], key: &DataKey) -> bool {
    if !range.contains(key) {
        // A returned key outside the range counts as covered, so that the error is detected.
        return range.cf == key.cf && pairs.iter().any(|(found, _)| *found == key.key);
    }
    if pairs.len() < range.limit || broken(CheckerBug::ScanIgnoresLimit) {
        return true;
    }
    pairs.last().is_some_and(|(last, _)| if range.reverse { key.key >= *last } else { key.key <= *last })
}

/// Builds the input for the linearizability check of one group of `keys`. It consists of their initial
/// values, and the operations of `history` that involve them.
pub(super) fn build_search_input(history: &History, keys: &[DataKey]) -> SearchInput {
    let mut values = ValueInterner::default();
    let initial = |key: &DataKey| history.initial.get(key).filter(|_| !broken(CheckerBug::EmptyStart));
    let initial: Vec<Value> =
        keys.iter().map(|key| values.intern(initial(key).map(|value| &value[..]))).collect();
    let mut ops = Vec::new();
    for (source, operation) in history.operations.iter().enumerate() {
        let Some(effect) = effect_of(operation, keys, &mut values) else { continue };
        let is_open = operation.outcome != Outcome::Failed && !is_answered(operation);
        let is_open =
            is_open || (operation.outcome == Outcome::Failed && broken(CheckerBug::FailedIsUnknown));
        let returned = (!is_open || broken(CheckerBug::UnknownIsDone)).then_some(operation.returned);
        ops.push(Op { history_index: source, invoked_at: operation.invoked, returned_at: returned, effect });
    }
    resolve_unknown_writes(&mut ops, &initial);
    if broken(CheckerBug::NoRealTime) {
        ops.iter_mut()
            .for_each(|op| (op.invoked_at, op.returned_at) = (0, op.returned_at.map(|_| Micros::MAX)));
    }
    SearchInput { ops, initial_values: initial }
}

/// Returns the precondition and effect of `operation` on `keys`. Returns `None` if the operation cannot
/// affect whether the history of those keys is linearizable. Examples are an operation on other keys, a
/// rejected request, and a read without a response.
fn effect_of(operation: &Operation, keys: &[DataKey], values: &mut ValueInterner) -> Option<Effect> {
    let position = |key: &DataKey| keys.binary_search(key).ok();
    let response = match &operation.outcome {
        Outcome::Ok(response) => Some(response),
        Outcome::Unknown if !broken(CheckerBug::UnknownIsFailed) => None,
        Outcome::Failed if broken(CheckerBug::FailedIsUnknown) => None,
        Outcome::Unknown | Outcome::Failed => return None,
    };
    match (&operation.call, response) {
        (Call::Get { key }, Some(Answer::Value(value))) => {
            Some(Effect::Read(vec![(position(key)?, values.intern(value.as_deref()))]))
        }
        (Call::Put { key, value }, None | Some(Answer::Done)) => {
            Some(Effect::Write { key: position(key)?, value: values.intern(Some(value)) })
        }
        (Call::Delete { key }, None | Some(Answer::Done)) => {
            Some(Effect::Write { key: position(key)?, value: ABSENT })
        }
        (Call::Cas { key, expected, value }, response) => {
            let swap = [expected.as_deref(), Some(value)].map(|value| values.intern(value));
            let reported = match response {
                None => None,
                Some(Answer::Swapped { done, previous }) => Some((*done, values.intern(previous.as_deref()))),
                Some(_) => return position(key).map(|_| Effect::Impossible),
            };
            swap_effect(position(key)?, swap, reported)
        }
        (Call::Scan(range), Some(Answer::Pairs(pairs))) => scan_effect(range, pairs, keys, values),
        (Call::Get { .. } | Call::Scan(_), None) => None,
        (Call::Get { key } | Call::Put { key, .. } | Call::Delete { key }, Some(_)) => {
            position(key).map(|_| Effect::Impossible)
        }
        (Call::Scan(_), Some(_)) => Some(Effect::Impossible),
    }
}

fn swap_effect(key: usize, [from, to]: [Value; 2], reported: Option<(bool, Value)>) -> Option<Effect> {
    if broken(CheckerBug::SwapAlwaysSets) && reported.is_none_or(|(done, _)| done) {
        return Some(Effect::Write { key, value: to });
    }
    match reported {
        None if broken(CheckerBug::UnknownSwapIsFailed) => None,
        None => Some(Effect::Swap { key, from, to, certain: false }),
        Some((true, previous)) if previous == from => Some(Effect::Swap { key, from, to, certain: true }),
        Some((false, _)) if broken(CheckerBug::RefusedSwapIsFree) => None,
        Some((false, previous)) if previous != from => Some(Effect::Read(vec![(key, previous)])),
        Some(_) => Some(Effect::Impossible),
    }
}

/// Converts a scan of `range` that returned `pairs` into one atomic read of several keys. Only the keys in
/// `keys`, which are being checked together, are included. A key that the scan returned must have had the
/// returned value. A key that the scan passed over without returning it must have been absent.
fn scan_effect(
    range: &Range,
    pairs: &[(bytes::Bytes, bytes::Bytes)],
    keys: &[DataKey],
    values: &mut ValueInterner,
) -> Option<Effect> {
    let in_order = |pair: &[(bytes::Bytes, bytes::Bytes)]| match range.reverse {
        true => pair[0].0 > pair[1].0,
        false => pair[0].0 < pair[1].0,
    };
    let in_range = |key: &bytes::Bytes| range.contains(&DataKey { cf: range.cf, key: key.clone() });
    let is_sorted = pairs.windows(2).all(in_order) || broken(CheckerBug::ScanIgnoresOrder);
    if pairs.len() > range.limit || !is_sorted || !pairs.iter().all(|(key, _)| in_range(key)) {
        return Some(Effect::Impossible);
    }
    let mut reads = Vec::new();
    for (position, key) in keys.iter().enumerate() {
        let found = pairs.iter().find(|(found, _)| range.cf == key.cf && *found == key.key);
        match found {
            Some((_, value)) => reads.push((position, values.intern(Some(value)))),
            None if broken(CheckerBug::ScanSeesNoAbsence) => {}
            None if scan_covers_key(range, pairs, key) => reads.push((position, ABSENT)),
            None => {}
        }
    }
    (!reads.is_empty()).then_some(Effect::Read(reads))
}

/// A table that assigns a number to each distinct value.
#[derive(Default)]
struct ValueInterner(BTreeMap<Vec<u8>, Value>);

impl ValueInterner {
    fn intern(&mut self, value: Option<&[u8]>) -> Value {
        let Some(value) = value else { return ABSENT };
        if let Some(&number) = self.0.get(value) {
            return number;
        }
        let number = self.0.len() as Value + 1;
        self.0.insert(value.to_vec(), number);
        number
    }
}

/// Makes the linearizability check cheaper by resolving writes whose outcome is unknown. This works only for
/// a write whose value no other write uses:
///
/// - If no operation observed the value, the write is dropped from `ops`.
/// - If a response contained the value, the write must have taken effect before that response. The time of
///   the earliest such response becomes the write's return time.
///
/// The module documentation explains why this does not change the result.
fn resolve_unknown_writes(ops: &mut Vec<Op>, initial: &[Value]) {
    let writers = count_writers(ops, initial);
    // Dropping or closing one operation can affect others, so repeat until nothing changes.
    loop {
        let seen = first_observed_times(ops);
        let mut changed = false;
        ops.retain_mut(|op| {
            let Some((key, value)) = op.returned_at.is_none().then(|| op.effect.written_value()).flatten()
            else {
                return true;
            };
            let is_unique = writers.get(&(key, value)) == Some(&1) || broken(CheckerBug::SharedValues);
            if value == ABSENT || !is_unique {
                return true;
            }
            match seen.get(&(key, value)) {
                Some(Some(at)) if *at >= op.invoked_at && !broken(CheckerBug::DropObserved) => {
                    op.returned_at = Some(*at);
                    if let Effect::Swap { certain, .. } = &mut op.effect {
                        *certain = true;
                    }
                    changed = true;
                    true
                }
                // Observed only by an open operation, or before the write was requested: leave it to the
                // search.
                Some(_) if !broken(CheckerBug::DropObserved) => true,
                _ => {
                    changed = true;
                    false
                }
            }
        });
        if !changed {
            return;
        }
    }
}

/// Counts the operations that write each pair of key and value. The initial value counts as one write.
fn count_writers(ops: &[Op], initial: &[Value]) -> BTreeMap<(usize, Value), usize> {
    let mut writers: BTreeMap<(usize, Value), usize> = BTreeMap::new();
    for key in
        initial.iter().copied().enumerate().chain(ops.iter().filter_map(|op| op.effect.written_value()))
    {
        *writers.entry(key).or_default() += 1;
    }
    writers
}

/// Returns the earliest time at which each value of each key was observed. A read observes the value that it
/// returns, and a compare-and-swap observes the value that it expects. The time is that of the operation's
/// response. It is `None` if only operations with an unknown outcome observe the value.
fn first_observed_times(ops: &[Op]) -> BTreeMap<(usize, Value), Option<Micros>> {
    let mut seen: BTreeMap<(usize, Value), Option<Micros>> = BTreeMap::new();
    for op in ops {
        let reads: &[(usize, Value)] = match &op.effect {
            Effect::Read(reads) => reads,
            Effect::Swap { .. } if broken(CheckerBug::SwapsSeeNothing) => &[],
            Effect::Swap { key, from, .. } => &[(*key, *from)],
            Effect::Write { .. } | Effect::Impossible => &[],
        };
        for &read in reads {
            let earliest = seen.entry(read).or_default();
            *earliest = earliest.iter().copied().chain(op.returned_at).min();
        }
    }
    seen
}

impl Effect {
    /// Returns the key and the new value if the operation is a write or a compare-and-swap, and `None`
    /// otherwise.
    pub fn written_value(&self) -> Option<(usize, Value)> {
        match *self {
            Effect::Write { key, value } | Effect::Swap { key, to: value, .. } => Some((key, value)),
            Effect::Read(_) | Effect::Impossible => None,
        }
    }
}

/// Returns whether the client received a successful response to `operation`. A linearization of the history
/// must include every such operation, with the result that the client saw.
pub fn is_answered(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Ok(_))
}
