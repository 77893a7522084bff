//! Checks that a store has no further side effects after a failed write or sync (rule S22 in failure
//! reports).

use ::kv::raftstore::StoreId;
use proto::raft_serverpb::RaftMessage;

use super::super::observe::Db;
use super::super::rules::FAIL_STOP;
use super::super::words;
use super::super::world::World;
use super::super::{Verdict, ensure};

/// Reports a violation if `store` writes to the database `db` after one of its disk writes or syncs has
/// failed. A store must stop after such a failure.
pub fn check_no_write_after_failure(world: &mut World, store: StoreId, db: Db) -> Verdict {
    ensure_no_disk_failure(world, store, || format!("writes to {}", db.name()))
}

/// Checks that `store`, which sends `message`, has had no disk failure.
pub fn check_no_send_after_failure(world: &mut World, store: StoreId, message: &RaftMessage) -> Verdict {
    ensure_no_disk_failure(world, store, || format!("sends {}", words::message(message)))
}

/// Checks that `store`, which reports success to a client, has had no disk failure.
pub fn check_no_success_after_failure(world: &mut World, store: StoreId) -> Verdict {
    ensure_no_disk_failure(world, store, || "reports success for a command".to_owned())
}

fn ensure_no_disk_failure(world: &mut World, store: StoreId, action: impl FnOnce() -> String) -> Verdict {
    let failed = world.store(store).failed_db;
    ensure(failed.is_none(), &FAIL_STOP, store, || {
        let db = failed.map_or("", Db::name);
        format!("After a failed write or sync on its {db}, store {store} still {}", action())
    })
}
