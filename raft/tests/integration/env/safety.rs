//! Checks Raft's safety properties while each golden test script runs, so that regenerating a script's
//! expected output cannot record unsafe behavior as correct.

use std::collections::BTreeMap;

use proto::eraftpb::Entry;
use raft::{Index, PeerId, Role, Status, Term, brief};

use super::Result;

/// A safety checker, which records the leader of each term and the entry applied at each index, across all
/// peers.
#[derive(Default)]
pub struct Safety {
    leaders: BTreeMap<Term, PeerId>,
    applied: BTreeMap<Index, Entry>,
}

impl Safety {
    /// Checks a peer's `status` for Election Safety: a term has at most one leader (paper, figure 3).
    pub fn on_status(&mut self, status: &Status) -> Result<()> {
        if status.role == Role::Leader {
            let first = *self.leaders.entry(status.term).or_insert(status.id);
            if first != status.id {
                return Err(format!("UNSAFE: n{first} and n{} lead term {}", status.id, status.term).into());
            }
        }
        Ok(())
    }

    /// Checks State Machine Safety for an entry that peer `id` applies: all peers apply the same entry at an
    /// index (paper, figure 3). The entry must also directly follow `applied`, so that each entry is applied
    /// once and in order.
    pub fn on_apply(&mut self, id: PeerId, applied: Index, entry: &Entry) -> Result<()> {
        let first = self.applied.entry(entry.index).or_insert_with(|| entry.clone());
        if first != entry {
            return Err(format!("UNSAFE: n{id} applies {}, others {}", brief(entry), brief(first)).into());
        }
        if entry.index != applied + 1 {
            return Err(format!("UNSAFE: n{id} applies {} after {applied}", brief(entry)).into());
        }
        Ok(())
    }
}
