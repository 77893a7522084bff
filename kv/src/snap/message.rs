//! Reads the description of a snapshot file from the Raft message that announces it.

use prost::Message;
use proto::eraftpb::Snapshot;
use proto::raft_serverpb::RaftSnapshotData;

use super::{Error, Result, SnapKey};

impl SnapKey {
    /// Returns the key of the snapshot in a Raft message.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    pub fn of(snapshot: &Snapshot) -> Result<SnapKey> {
        Ok(SnapKey::with_data(snapshot)?.0)
    }

    /// Returns the key of the snapshot in a Raft message, together with the message's description of the
    /// region and the file.
    pub fn with_data(snapshot: &Snapshot) -> Result<(SnapKey, RaftSnapshotData)> {
        let malformed = |problem: &str| Error::Malformed(problem.to_owned());
        let meta = snapshot.metadata.as_ref().ok_or_else(|| malformed("the snapshot has no metadata"))?;
        let data =
            RaftSnapshotData::decode(&snapshot.data[..]).map_err(|error| malformed(&error.to_string()))?;
        let region = data.region.as_ref().ok_or_else(|| malformed("the snapshot has no region"))?;
        Ok((SnapKey { region_id: region.id, term: meta.term, index: meta.index }, data))
    }
}
