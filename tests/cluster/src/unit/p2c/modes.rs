//! Tests of log compaction and snapshots in every role, with a lagging apply FSM, and with hibernation.

use kv::engine::Cf;

use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::Step::{self, Compact, Restart, Snapshot};
use crate::unit::fixture::replica::check_histories;
use crate::unit::fixture::words::region;
use crate::unit::{Check, Promise};

const REPEATED: Promise = Promise::new(
    "2c-store.md#compact",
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
        check_histories(&REPEATED, &region, &Mode::VOTERS, &histories)?;
    }
    Ok(())
}
