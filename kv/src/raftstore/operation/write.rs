//! Executes write commands: put, delete and delete range.
//!
//! # Propose
//! The leader proposes a write like any other command, as described in [`super::propose`].
//!
//! # Apply
//! Once the command is committed, [`Apply::exec_write`] adds its changes to a write batch. All regions that
//! are applied together share that batch.
//!
//! # After apply
//! The client gets its response once the batch has been written to the storage engine.

use std::ops::Bound;

use proto::raft_cmdpb::{CmdType, Response};

use super::check::check_write;
use crate::engine::{self, Cf, Op, WriteBatch};
use crate::modify::Modify;
use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::error::Result;
use crate::raftstore::meta::region::end_bound;

impl Apply {
    /// Adds all `writes` of a command to the round's batch, in order, and returns a response of the matching
    /// type for each. If any of them fails, none is added.
    ///
    /// # Errors
    /// The errors of [`check_write`] for the current region, or `Engine` if a range could not be read.
    pub fn exec_write(&mut self, ctx: &mut ApplyContext, writes: Vec<Modify>) -> Result<Vec<Response>> {
        // Validate everything first, because changes cannot be removed from the batch.
        writes.iter().try_for_each(|write| check_write(write, self.region()))?;
        let mut command = WriteBatch::new();
        let responses = writes.into_iter().map(|write| self.exec_one(ctx, write, &mut command));
        let responses = responses.collect::<Result<Vec<Response>>>()?;
        ctx.batch.append(command);
        Ok(responses)
    }

    /// Adds one write to the command's `batch`, in the column family that the write names. Returns an empty
    /// response of the matching type. The caller has already checked the write against the region. A range
    /// deletion also removes the keys that earlier commands and earlier writes of this command have put.
    ///
    /// # Errors
    /// `Engine` if a range could not be read.
    fn exec_one(&self, ctx: &ApplyContext, write: Modify, batch: &mut WriteBatch) -> Result<Response> {
        let kind = match write {
            Modify::Put { cf, key, value } => {
                batch.put(cf, key, value);
                CmdType::Put
            }
            Modify::Delete { cf, key } => {
                batch.delete(cf, key);
                CmdType::Delete
            }
            Modify::DeleteRange { cf, start, end } => {
                self.delete_range(ctx, cf, (&start, &end), batch)?;
                CmdType::DeleteRange
            }
        };
        Ok(cmd_resp::empty(kind))
    }

    /// Deletes all keys in a range: those in the engine, and those that this command has already put into
    /// `batch`. The writes of earlier commands must already be in the engine. An empty `end` means the end
    /// of the region.
    ///
    /// The deletions are added to `batch` if they fit into one batch. Otherwise all but the last batch are
    /// written immediately, so that memory use does not depend on the size of the range.
    ///
    /// # Crash
    ///
    /// Between two such batches, some keys are deleted while the applied index is still just before this
    /// entry. After a crash, the entry is applied again and deletes the remaining keys. A concurrent read may
    /// see only some keys deleted, but the entry is committed, so those keys never reappear on any replica. A
    /// Raft snapshot cannot capture the partial state, because this same thread takes the engine snapshots
    /// for them.
    fn delete_range(
        &self,
        ctx: &ApplyContext,
        cf: Cf,
        (start, end): (&[u8], &[u8]),
        batch: &mut WriteBatch,
    ) -> engine::Result<()> {
        let end = if end.is_empty() { &self.region().end_key[..] } else { end };
        if !end.is_empty() && start >= end {
            return Ok(());
        }
        let in_range = |key: &[u8]| key >= start && (end.is_empty() || key < end);
        let mut deletions = WriteBatch::new();
        for op in batch.ops() {
            if let Op::Put { cf: put_cf, key, .. } = op
                && *put_cf == cf
                && in_range(key)
            {
                deletions.delete(cf, key.clone());
            }
        }
        // These deletions must follow the puts that they undo, which are still in `batch`.
        batch.append(std::mem::take(&mut deletions));
        let kvdb = &ctx.store.engines.kv;
        for pair in kvdb.range(cf, Bound::Included(start), end_bound(end))? {
            if deletions.bytes() >= ctx.store.config.apply_batch_bytes_max {
                if ctx.store.fatal.is_stopped() {
                    // The store has stopped writing, so this entry will not be marked as applied.
                    return Ok(());
                }
                kvdb.write(std::mem::take(&mut deletions))?;
            }
            deletions.delete(cf, pair?.0);
        }
        batch.append(deletions);
        Ok(())
    }
}
