//! Sends and receives snapshot files in chunks.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use proto::eraftpb::Snapshot;
use proto::raft_serverpb::SnapshotMeta;

use super::files::SnapFile;
use super::format::SnapReader;
use super::key::{Direction, file_name, unfinished_name};
use super::registry::Registry;
use super::{Error, Result, SnapKey, SnapManager};

impl SnapManager {
    /// Opens a generated snapshot for sending. Its file is kept while the returned sender exists.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::TooMany`] or [`Error::Io`]. The caller must then report the snapshot to
    /// Raft as failed.
    pub fn open_for_sending(&self, key: &SnapKey) -> Result<SnapSender> {
        let inner = Arc::clone(self.inner());
        let total_bytes = inner.begin_sending(key)?;
        let name = file_name(Direction::Generated, key);
        let slot = SendingSlot { inner, key: *key };
        let file = slot.inner.files.open(&name).map_err(Error::io(&name))?;
        Ok(SnapSender { file, name, total_bytes, _slot: slot })
    }

    /// Reserves a slot for receiving a snapshot file of `bytes` bytes. Call this before any data is
    /// transferred. The slot stays reserved while the returned permit exists.
    ///
    /// # Errors
    /// [`Error::InUse`], [`Error::TooMany`], [`Error::Full`], [`Error::NoSpace`] or [`Error::Io`]. The caller
    /// must then reject the transfer.
    pub fn admit(&self, key: &SnapKey, bytes: u64) -> Result<SnapPermit> {
        let inner = Arc::clone(self.inner());
        inner.begin_receiving(key, bytes)?;
        Ok(SnapPermit { slot: ReceivingSlot { inner, key: *key }, bytes })
    }

    /// Begins to receive the file of the snapshot that a message carries. The message must be delivered only
    /// after [`SnapReceiver::finish`], and not at all if anything fails.
    ///
    /// # Errors
    /// [`Error::Malformed`], [`Error::Io`], or an error of [`SnapManager::admit`]. The snapshot must then be
    /// reported as failed.
    pub fn begin_receiving(&self, snapshot: &Snapshot) -> Result<SnapReceiver> {
        let (key, data) = SnapKey::with_data(snapshot)?;
        let meta = data.meta.ok_or_else(|| {
            Error::Malformed(
                "the snapshot has no metadata for its file (the expected sizes and checksums)".to_owned(),
            )
        })?;
        self.admit(&key, data.file_size)?.receive(meta)
    }
}

/// A reservation that counts one incoming snapshot towards the limit on concurrent transfers. Dropping it
/// releases the reservation.
pub struct SnapPermit {
    slot: ReceivingSlot,
    bytes: u64,
}

impl SnapPermit {
    /// Starts to receive the file. `meta` holds the expected size and checksum of each column family.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn receive(self, meta: SnapshotMeta) -> Result<SnapReceiver> {
        let SnapPermit { slot, bytes } = self;
        let name = unfinished_name(Direction::Received, &slot.key);
        let file = slot.inner.files.create(&name).map_err(Error::io(&name))?;
        Ok(SnapReceiver { file, name, meta, file_size: bytes, received: 0, slot })
    }
}

/// Reads a generated snapshot file in chunks, for sending to another store.
pub struct SnapSender {
    file: Box<dyn Read + Send>,
    name: String,
    total_bytes: u64,
    _slot: SendingSlot,
}

impl SnapSender {
    /// Returns the length of the file in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Reads the next chunk, of at most `bytes_max` bytes. Returns `None` at the end of the file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn next_chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>> {
        let mut chunk = Vec::new();
        let read = (&mut self.file).take(bytes_max as u64).read_to_end(&mut chunk);
        let read = read.map_err(Error::io(&self.name))?;
        Ok((read > 0).then(|| chunk.into()))
    }
}

/// Writes the chunks of an incoming snapshot to a file. If it is dropped before [`SnapReceiver::finish`], the
/// partial file is deleted.
pub struct SnapReceiver {
    file: Box<dyn SnapFile>,
    name: String,
    meta: SnapshotMeta,
    file_size: u64,
    received: u64,
    slot: ReceivingSlot,
}

impl SnapReceiver {
    /// Returns the region id, term and log index that identify the snapshot that is being received.
    pub fn key(&self) -> &SnapKey {
        &self.slot.key
    }

    /// Appends the next chunk to the file.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the file gets longer than its message announced, [`Error::InUse`] if a newer
    /// snapshot of the region is being received, or [`Error::Io`].
    pub fn append(&mut self, chunk: &[u8]) -> Result<()> {
        self.slot.inner.check_wanted(&self.slot.key)?;
        self.received += chunk.len() as u64;
        if self.received > self.file_size {
            return Err(self.corrupt("the received file is longer than the snapshot message declares"));
        }
        self.file.append(chunk).map_err(Error::io(&self.name))
    }

    /// Completes the transfer: fsyncs the file, reads it back to verify it against the Raft message that
    /// announced the snapshot, and renames it to its final name. The peer that receives that message can then
    /// protect the file from deletion (`SnapManager::pin`).
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the file does not match the message, [`Error::InUse`] if the same snapshot is
    /// being installed or a newer one is being received, or [`Error::Io`].
    pub fn finish(mut self) -> Result<()> {
        if self.received < self.file_size {
            return Err(self.corrupt("the received file is shorter than the snapshot message declares"));
        }
        self.file.sync().map_err(Error::io(&self.name))?;
        let file = self.slot.inner.files.open(&self.name).map_err(Error::io(&self.name))?;
        if SnapReader::new(file, &self.name, &self.slot.key)?.verify()? != self.meta {
            return Err(self.corrupt("the received file's contents do not match the snapshot message"));
        }
        self.slot.inner.take_received(&self.slot.key, self.file_size)
    }

    fn corrupt(&self, problem: &str) -> Error {
        Error::corrupt(&self.name, problem)
    }
}

/// A guard that counts towards the limit on concurrent senders, and keeps the sent file from being deleted.
struct SendingSlot {
    inner: Arc<Registry>,
    key: SnapKey,
}

impl Drop for SendingSlot {
    fn drop(&mut self) {
        self.inner.end_sending(&self.key);
    }
}

/// A guard that counts towards the limit on concurrent receivers, and deletes the partial file when it is
/// dropped.
struct ReceivingSlot {
    inner: Arc<Registry>,
    key: SnapKey,
}

impl Drop for ReceivingSlot {
    fn drop(&mut self) {
        let name = unfinished_name(Direction::Received, &self.key);
        if let Err(error) = self.inner.files.delete(&name) {
            log::warn!("cannot delete snapshot file {name}: {error}");
        }
        self.inner.end_receiving(&self.key);
    }
}
