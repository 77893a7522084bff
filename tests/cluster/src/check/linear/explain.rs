//! Explains a linearizability violation: the operation that cannot be ordered, the likely cause, and the
//! longest valid order.

use bytes::Bytes;

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome, format_time, format_value};
use super::super::observe::Micros;
use super::prepare::{is_answered, scan_covers_key};

/// The number of operations that a failure report shows from the end of the longest partial linearization
/// found.
const OPERATIONS_SHOWN: usize = 4;

/// Returns the text of a failure report that explains why no linearization of the operations on `keys` can
/// include the operation `stuck`. `prefix` is the longest valid order that was found. Both refer to
/// operations by their position in `history`.
pub(super) fn explain_violation(
    history: &History,
    keys: &[DataKey],
    prefix: &[usize],
    stuck: usize,
) -> String {
    let operation = &history.operations[stuck];
    let mut text = format!("No order of the operations explains this: {operation}.");
    for line in diagnose_reads(history, keys, operation) {
        text.push(' ');
        text.push_str(&line);
    }
    let last: Vec<String> = prefix
        .iter()
        .rev()
        .take(OPERATIONS_SHOWN)
        .rev()
        .map(|&at| history.operations[at].to_string())
        .collect();
    text.push_str(&match last.as_slice() {
        [] => " No operation can be ordered before it.".to_owned(),
        last => format!(
            " The longest order that is consistent with all responses so far has {} operation(s), and ends \
             with: {}.",
            prefix.len(),
            last.join("; ")
        ),
    });
    text
}

/// Returns a simple explanation, where one exists, for each wrong value that `operation` returned.
fn diagnose_reads(history: &History, keys: &[DataKey], operation: &Operation) -> Vec<String> {
    let seen = observed_values(keys, operation);
    let found: Vec<String> = seen
        .iter()
        .filter_map(|(key, value)| diagnose_value(history, operation, key, value.as_ref()))
        .collect();
    if found.is_empty() && seen.len() > 1 {
        return vec![
            "Each returned pair existed at some moment, but there is no moment at which all of them existed \
             together: the scan is not atomic."
                .to_owned(),
        ];
    }
    found
}

/// Returns the keys and values that `operation` observed.
fn observed_values(keys: &[DataKey], operation: &Operation) -> Vec<(DataKey, Option<Bytes>)> {
    match (&operation.call, &operation.outcome) {
        (Call::Get { key }, Outcome::Ok(Answer::Value(value))) if keys.contains(key) => {
            vec![(key.clone(), value.clone())]
        }
        (Call::Cas { key, .. }, Outcome::Ok(Answer::Swapped { previous, .. })) if keys.contains(key) => {
            vec![(key.clone(), previous.clone())]
        }
        (Call::Scan(range), Outcome::Ok(Answer::Pairs(pairs))) => {
            let value =
                |key: &DataKey| pairs.iter().find(|pair| pair.0 == key.key).map(|pair| pair.1.clone());
            keys.iter()
                .filter(|key| scan_covers_key(range, pairs, key))
                .map(|key| (key.clone(), value(key)))
                .collect()
        }
        _ => Vec::new(),
    }
}

/// An operation that wrote or may have written a key, and the value that it wrote.
type Write<'a> = (&'a Operation, Option<&'a Bytes>);

fn writes_to_key<'a>(history: &'a History, key: &DataKey) -> Vec<Write<'a>> {
    let write = |operation: &'a Operation| match (&operation.call, &operation.outcome) {
        (Call::Cas { .. }, Outcome::Ok(Answer::Swapped { done: false, .. })) => None,
        (Call::Put { key: at, value } | Call::Cas { key: at, value, .. }, _) if at == key => {
            Some((operation, Some(value)))
        }
        (Call::Delete { key: at }, _) if at == key => Some((operation, None)),
        _ => None,
    };
    history.operations.iter().filter_map(write).collect()
}

fn diagnose_value(
    history: &History,
    reader: &Operation,
    key: &DataKey,
    value: Option<&Bytes>,
) -> Option<String> {
    let writes = writes_to_key(history, key);
    let effective = |write: &&Write<'_>| write.0.outcome != Outcome::Failed;
    let writers: Vec<&Write<'_>> = writes.iter().filter(|write| write.1 == value).collect();
    let value_text = format_value(value.map(|value| &value[..]));
    let is_initial = history.initial.get(key) == value;
    if !is_initial && !writers.iter().any(effective) {
        return Some(match writers.first() {
            Some((rejected, _)) => {
                format!(
                    "The only write of {value_text} to {key} was rejected as having no effect ({rejected})."
                )
            }
            None if value.is_none() => format!("{key} was never absent."),
            None => format!("No client ever wrote {value_text} to {key}."),
        });
    }
    if !is_initial
        && writers.iter().filter(|write| effective(write)).all(|write| write.0.invoked > reader.returned)
    {
        return Some(format!(
            "The write {key} = {value_text} was requested only after this response: the read returned a \
             value that was not yet written."
        ));
    }
    // The latest time at which the value may have been written, if all its writes have ended. `None` means
    // that it is the initial value.
    let written = match writers
        .iter()
        .filter(|write| effective(write))
        .map(|write| effective_by(history, key, write))
        .max()
    {
        Some(at) => Some(at?),
        None => None,
    };
    let replaced = writes.iter().find_map(|write| {
        let overwrites =
            write.1 != value && effective(&write) && written.is_none_or(|at| write.0.invoked > at);
        let end = effective_by(history, key, write).filter(|&end| overwrites && end < reader.invoked)?;
        Some((write, end))
    });
    let ((overwriter, to), end) = replaced?;
    let change = match (value, to) {
        (None, _) => format!("The value of {key} is lost"),
        (Some(_), None) => format!("{key} = {value_text} is a deleted value that reappeared"),
        (Some(_), Some(_)) => format!("{key} = {value_text} is stale"),
    };
    let cause = if value.is_none() {
        "a write had certainly set it"
    } else {
        "another write had certainly replaced it"
    };
    Some(format!(
        "{change}: {} before this request, {cause} ({overwriter}).",
        format_time(reader.invoked - end)
    ))
}

/// Returns the time by which `write` had certainly taken effect: the time of its acknowledgement, or of the
/// first read that returned a value which only this write wrote, whichever is earlier. Returns `None` if it
/// may still take effect.
fn effective_by(history: &History, key: &DataKey, write: &Write<'_>) -> Option<Micros> {
    let returned_at = is_answered(write.0).then_some(write.0.returned);
    let same_value_count = writes_to_key(history, key).into_iter().filter(|other| other.1 == write.1).count();
    let sees_value = |reader: &&Operation| {
        let keys = std::slice::from_ref(key);
        write.1.is_some()
            && same_value_count == 1
            && observed_values(keys, reader).iter().any(|(_, value)| value.as_ref() == write.1)
    };
    history.operations.iter().filter(sees_value).map(|reader| reader.returned).chain(returned_at).min()
}
