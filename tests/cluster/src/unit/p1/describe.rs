//! Formats responses, results and errors for the event log and for failure reports.

use bytes::Bytes;
use kv::storage::{Error, Modify};
use proto::errorpb;
use proto::kvrpcpb::{KvPair, RawDeleteResponse, RawGetResponse, RawPutResponse, RawScanResponse};

/// A value that a failure report can show.
pub trait Describe {
    /// Returns a readable phrase for this value, to follow "returns" or "is" in a failure message.
    fn describe(&self) -> String;
}

/// Joins `items` with `separator`. If there are more than 80, the rest are replaced with
/// `and N more`.
pub(super) fn join_truncated(items: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    const ITEMS_MAX: usize = 80;
    let omitted = items.len().saturating_sub(ITEMS_MAX);
    let mut items: Vec<String> = items.take(ITEMS_MAX).collect();
    items.extend((omitted > 0).then(|| format!("and {omitted} more")));
    items.join(separator)
}

/// Formats bytes as escaped text, truncated to 24 bytes.
pub fn show(bytes: &[u8]) -> String {
    const BYTES_SHOWN: usize = 24;
    if bytes.is_empty() {
        return "(empty)".to_owned();
    }
    let text = bytes[..bytes.len().min(BYTES_SHOWN)].escape_ascii().to_string();
    if bytes.len() > BYTES_SHOWN { format!("{text}… ({} bytes)", bytes.len()) } else { text }
}

/// Formats a write batch, as in `[default/a=1, lock/b removed]`.
pub(super) fn describe_modifies(modifies: &[Modify]) -> String {
    let describe_one = |modify: &Modify| match modify {
        Modify::Put { cf, key, value } => format!("{}/{}={}", cf.name(), show(key), show(value)),
        Modify::Delete { cf, key } => format!("{}/{} removed", cf.name(), show(key)),
        Modify::DeleteRange { cf, start, end } => {
            format!("{}/{}..{} removed", cf.name(), show(start), show(end))
        }
    };
    format!("[{}]", join_truncated(modifies.iter().map(describe_one), ", "))
}

/// Formats a protobuf message by its fields, as in `{value: 42}`. Leaves out the fields that are `None`.
pub fn describe_fields(fields: &[(&str, Option<String>)]) -> String {
    let set: Vec<String> =
        fields.iter().filter_map(|(name, text)| Some(format!("{name}: {}", text.as_ref()?))).collect();
    if set.is_empty() { "an empty message".to_owned() } else { format!("{{{}}}", set.join(", ")) }
}

/// Formats the value of a protobuf string field, in quotes. Returns `None` if it is empty, so that
/// [`describe_fields`] omits the field.
pub fn text_field(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| format!("\"{text}\""))
}

/// Formats the value of a protobuf field that holds a nested message. Returns `None` if it is not set, so
/// that [`describe_fields`] omits the field.
pub fn message_field<T: Describe>(message: Option<&T>) -> Option<String> {
    message.map(T::describe)
}

/// Formats the error of a call that must fail. `None` means that the call succeeded.
pub fn describe_error(error: Option<&Error>) -> String {
    error.map_or_else(|| "no error".to_owned(), Describe::describe)
}

impl<T: Describe, E: Describe> Describe for Result<T, E> {
    fn describe(&self) -> String {
        match self {
            Ok(value) => value.describe(),
            Err(error) => error.describe(),
        }
    }
}

impl<T: Describe> Describe for Option<T> {
    fn describe(&self) -> String {
        self.as_ref().map_or_else(|| "nothing".to_owned(), T::describe)
    }
}

impl<T: Describe> Describe for [T] {
    fn describe(&self) -> String {
        format!("[{}]", join_truncated(self.iter().map(T::describe), ", "))
    }
}

impl Describe for () {
    fn describe(&self) -> String {
        "success".to_owned()
    }
}

/// A string is shown unchanged.
impl Describe for String {
    fn describe(&self) -> String {
        self.clone()
    }
}

impl Describe for Bytes {
    fn describe(&self) -> String {
        show(self)
    }
}

/// A key and its value.
impl Describe for (Bytes, Bytes) {
    fn describe(&self) -> String {
        format!("{}={}", show(&self.0), show(&self.1))
    }
}

impl Describe for Vec<Modify> {
    fn describe(&self) -> String {
        describe_modifies(self)
    }
}

impl Describe for Error {
    fn describe(&self) -> String {
        let variant = match self {
            Error::Region(_) => "Region",
            Error::Invalid(_) => "Invalid",
            Error::TooLarge(_) => "TooLarge",
            Error::Engine(_) => "Engine",
            Error::Undetermined(_) => "Undetermined",
            #[allow(unreachable_patterns, reason = "students may add variants")]
            _ => return format!("{self:?}"),
        };
        format!("Error::{variant} ({self})")
    }
}

impl Describe for errorpb::Error {
    fn describe(&self) -> String {
        format!("\"{}\"", self.message)
    }
}

impl Describe for RawGetResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", text_field(&self.error)),
            ("value", Some(show(&self.value))),
            ("not_found", Some(self.not_found.to_string())),
        ])
    }
}

impl Describe for RawPutResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", text_field(&self.error)),
        ])
    }
}

impl Describe for RawDeleteResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", text_field(&self.error)),
        ])
    }
}

impl Describe for KvPair {
    fn describe(&self) -> String {
        let error = if self.error.is_some() { " (with an error)" } else { "" };
        format!("{}={}{error}", show(&self.key), show(&self.value))
    }
}

impl Describe for RawScanResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("kvs", Some(self.kvs.as_slice().describe())),
        ])
    }
}
