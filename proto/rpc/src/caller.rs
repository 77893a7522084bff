//! The gRPC metadata that says who sends a request to a store.

use tonic::Request;
use tonic::metadata::MetadataValue;

const KEY: &str = "tinykv-caller";

/// The sender of a request, which decides whether a store serves it during a restore, and what its raw scans see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// An ordinary client. It is served unless a restore is unfinished.
    #[default]
    Client,
    /// `tinykv-ctl backup`. It is served like a client, but its raw scans skip nothing.
    Backup,
    /// `tinykv-ctl restore`. It is served only while a restore is unfinished.
    Restore,
    /// A store's background task. It is always served.
    Store,
}

impl Caller {
    /// Returns the sender of `request`.
    pub fn of<T>(request: &Request<T>) -> Caller {
        match request.metadata().get(KEY).map(MetadataValue::as_bytes) {
            Some(b"backup") => Caller::Backup,
            Some(b"restore") => Caller::Restore,
            Some(b"store") => Caller::Store,
            _ => Caller::Client,
        }
    }

    /// Wraps `message` in a request of this sender.
    pub fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let name = match self {
            Caller::Client => return request,
            Caller::Backup => "backup",
            Caller::Restore => "restore",
            Caller::Store => "store",
        };
        request.metadata_mut().insert(KEY, MetadataValue::from_static(name));
        request
    }
}
