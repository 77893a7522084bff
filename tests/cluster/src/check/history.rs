//! The history of client requests and their outcomes: the input of the linearizability checker.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kv::engine::Cf;

use super::observe::Micros;

/// A key in a column family. Equal keys in different families are unrelated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataKey {
    /// Column family.
    pub cf: Cf,
    /// The key within the column family.
    pub key: Bytes,
}

impl DataKey {
    /// Returns `key` in the default column family.
    pub fn new(key: impl Into<Bytes>) -> DataKey {
        DataKey { cf: Cf::Default, key: key.into() }
    }
}

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Reads the value of a key.
    Get {
        /// The key to read.
        key: DataKey,
    },
    /// Sets a key.
    Put {
        /// The key to set.
        key: DataKey,
        /// The new value. Histories are checked much faster if no value is written twice.
        value: Bytes,
    },
    /// Removes a key.
    Delete {
        /// The key to remove.
        key: DataKey,
    },
    /// Sets a key if it has the expected value.
    Cas {
        /// The key to compare and set.
        key: DataKey,
        /// The expected value; `None` means that the key must be absent.
        expected: Option<Bytes>,
        /// The value to write if the comparison succeeds.
        value: Bytes,
    },
    /// Reads the pairs of a range atomically.
    Scan(Range),
}

impl Call {
    /// Returns the key that the request accesses.
    ///
    /// # Errors
    /// Returns the range instead if the request is a scan.
    pub fn keys(&self) -> Result<&DataKey, &Range> {
        match self {
            Call::Get { key } | Call::Put { key, .. } | Call::Delete { key } | Call::Cas { key, .. } => {
                Ok(key)
            }
            Call::Scan(range) => Err(range),
        }
    }
}

/// The range of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// Column family.
    pub cf: Cf,
    /// The start key (inclusive).
    pub start: Bytes,
    /// The end key (exclusive); empty means no upper bound.
    pub end: Bytes,
    /// The maximum number of pairs.
    pub limit: usize,
    /// Whether the scan runs from the highest key downwards.
    pub reverse: bool,
}

impl Range {
    /// Whether `key` lies within the bounds.
    pub fn contains(&self, key: &DataKey) -> bool {
        self.cf == key.cf && key.key >= self.start && (self.end.is_empty() || key.key < self.end)
    }

    /// Returns the pairs that this scan finds in `data`.
    pub fn of(&self, data: &BTreeMap<DataKey, Bytes>) -> Vec<(Bytes, Bytes)> {
        let first = DataKey { cf: self.cf, key: self.start.clone() };
        let in_range = data.range(first..).take_while(|(key, _)| self.contains(key));
        let pairs = in_range.map(|(key, value)| (key.key.clone(), value.clone()));
        let pairs: Box<dyn Iterator<Item = _>> = if self.reverse {
            Box::new(pairs.collect::<Vec<_>>().into_iter().rev())
        } else {
            Box::new(pairs)
        };
        pairs.take(self.limit).collect()
    }
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The result of a get: the value, if the key exists.
    Value(Option<Bytes>),
    /// The result of a put or delete.
    Done,
    /// The result of a compare-and-swap.
    Swapped {
        /// Whether the key had the expected value, and was set.
        done: bool,
        /// The key's value before the operation.
        previous: Option<Bytes>,
    },
    /// The result of a scan: the pairs, in the requested order.
    Pairs(Vec<(Bytes, Bytes)>),
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded with this result.
    Ok(Answer),
    /// The operation failed with an error that guarantees that it has no effect, now or later.
    Failed,
    /// There was no response, or the error leaves open whether the operation takes effect.
    Unknown,
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The id of the client.
    pub client: u64,
    /// The request.
    pub call: Call,
    /// The time at which the client sent the request.
    pub invoked: Micros,
    /// The time at which the client learned the outcome.
    pub returned: Micros,
    /// The outcome of the request.
    pub outcome: Outcome,
}

/// Operations of all clients of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations, in the order in which they ended.
    pub operations: Vec<Operation>,
    /// The data before the first operation.
    pub initial: Arc<BTreeMap<DataKey, Bytes>>,
}

impl History {
    /// Returns a history of `operations` on an initially empty store.
    pub fn new(operations: Vec<Operation>) -> History {
        History { operations, initial: Arc::default() }
    }

    /// Records a finished operation. Record operations that are still in flight at the end of the run as
    /// unknown.
    pub fn push(&mut self, operation: Operation) {
        assert!(operation.invoked <= operation.returned);
        self.operations.push(operation);
    }
}

/// Formats `bytes` as text (`k3`) if they are printable, and as hexadecimal otherwise. Shows at most 24
/// bytes.
pub(super) fn format_bytes(bytes: &[u8]) -> String {
    const SHOWN: usize = 24;
    let shown = &bytes[..bytes.len().min(SHOWN)];
    let ellipsis = if bytes.len() > SHOWN { "…" } else { "" };
    match std::str::from_utf8(shown) {
        Ok(text) if text.chars().all(|letter| letter.is_ascii_graphic()) && !text.is_empty() => {
            format!("{text}{ellipsis}")
        }
        _ => format!("0x{}{ellipsis}", shown.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}

/// Formats a value, or `nothing` for an absent one.
pub(crate) fn format_value(value: Option<&[u8]>) -> String {
    value.map_or("nothing".to_owned(), format_bytes)
}

impl fmt::Display for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cf {
            Cf::Default => f.write_str(&format_bytes(&self.key)),
            cf => write!(f, "{}:{}", cf.name(), format_bytes(&self.key)),
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Get { key } => write!(f, "get {key}"),
            Call::Put { key, value } => write!(f, "put {key} = {}", format_bytes(value)),
            Call::Delete { key } => write!(f, "delete {key}"),
            Call::Cas { key, expected, value } => {
                write!(
                    f,
                    "compare-and-swap {key} from {} to {}",
                    format_value(expected.as_deref()),
                    format_bytes(value)
                )
            }
            Call::Scan(Range { start, end, limit, reverse, .. }) => {
                let end = if end.is_empty() { "the end".to_owned() } else { format_bytes(end) };
                let start = if start.is_empty() { "the start".to_owned() } else { format_bytes(start) };
                let order = if *reverse { " backwards" } else { "" };
                write!(f, "scan from {start} to {end}{order}, at most {limit} pairs")
            }
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Answer::Value(value) => f.write_str(&format_value(value.as_deref())),
            Answer::Done => f.write_str("done"),
            Answer::Swapped { done, previous } => {
                let done = if *done { "swapped" } else { "not swapped" };
                write!(f, "{done}, the value was {}", format_value(previous.as_deref()))
            }
            Answer::Pairs(pairs) => {
                let pairs: Vec<String> = pairs
                    .iter()
                    .map(|(key, value)| format!("{}={}", format_bytes(key), format_bytes(value)))
                    .collect();
                write!(f, "[{}]", pairs.join(" "))
            }
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { client, call, invoked, returned, outcome } = self;
        write!(f, "client {client}: {call}, sent at {}, ", format_time(*invoked))?;
        match outcome {
            Outcome::Ok(response) => write!(f, "returned at {}: {response}", format_time(*returned)),
            Outcome::Failed => write!(f, "rejected at {}", format_time(*returned)),
            Outcome::Unknown => f.write_str("outcome unknown"),
        }
    }
}

/// Formats a simulated time, as in `12.345 ms`.
pub(crate) fn format_time(at: Micros) -> String {
    format!("{}.{:03} ms", at / 1000, at % 1000)
}
