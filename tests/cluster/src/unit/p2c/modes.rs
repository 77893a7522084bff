//! Tests of log compaction and snapshots in every role, with a lagging apply FSM, and with hibernation.

use kv::engine::Cf;

use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::Step::{self, Compact, Restart, Snapshot};
use crate::unit::fixture::replica::check_histories;
use crate::unit::fixture::words::region;
use crate::unit::{Check, Promise};

/// > Sets the truncated state to `last`, the last entry to discard, and reports the compaction to the peer
/// > FSM
///
/// > Schedules a task that deletes the entries of an applied log compaction from disk.
///
/// > Replaces the data of a region in the Applying state with its snapshot's data, and sets the state to
/// > Normal.
///
/// > Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted its
/// > whole log, which ends with the snapshot's last entry.
///
/// > Every peer applies each entry once, in log order, with the same result.
const LOG_IS_TRUNCATED: Promise = Promise::new(
    "kv::raftstore::operation::compact_log::Apply::exec_compact_log, \
     kv::raftstore::operation::compact_log::Peer::on_ready_compact_log, \
     kv::raftstore::runner::region::RegionRunner::install, \
     kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot, \
     2b-store.md#invariants-to-keep-in-mind",
    "every compaction and every snapshot leaves exactly the later entries in the log, whatever the peer's \
     role is, and however late the peer applies its entries",
    "the log of some replicas would grow forever, or a replica would stop after its second snapshot",
);

const PUT: Step = Step::Put(Cf::Default, &["m"]);

/// Tests every pair of a compaction, a snapshot and a restart in every mode, with a write before each.
pub fn log_is_truncated_in_every_role() -> Check {
    let region = region(3);
    for first in [Compact, Snapshot] {
        let histories: [&[Step]; 5] = [
            &[PUT, first, PUT, Compact],
            &[PUT, first, PUT, Snapshot, PUT],
            &[PUT, first, first],
            &[PUT, first, PUT, Restart],
            &[PUT, Restart, PUT, first],
        ];
        check_histories(&LOG_IS_TRUNCATED, &region, &Mode::VOTERS, &histories)?;
    }
    Ok(())
}
