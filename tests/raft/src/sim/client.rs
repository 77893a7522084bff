//! The record of client commands and their outcomes.

use proto::eraftpb::{Entry, EntryType};
use raft::LogId;

use super::laws;
use super::node;
use crate::check::{Violation, rules};

/// All commands of a run, and the order in which they were applied.
#[derive(Default)]
pub struct Clients {
    /// All commands that the simulated clients have proposed in this run. Commands are numbered from 1, so
    /// command `n` is at position `n - 1`.
    commands: Vec<Command>,
    /// The entry applied at each index, from index 1, according to the first peer that applied it.
    applied_entries: Vec<Applied>,
    /// Number of membership changes that a leader has accepted.
    pub conf_change_count: u64,
    /// Number of confirmed reads.
    pub read_count: u64,
}

#[derive(Clone, Copy, Default)]
struct Command {
    /// The id of the leader that accepted the command, with the index and term of the resulting entry. It is
    /// `None` if no leader accepted the command.
    accepted: Option<Accepted>,
    applied_index: Option<u64>,
}

#[derive(Clone, Copy)]
struct Accepted {
    node: u64,
    id: LogId,
}

#[derive(Clone, Copy, Default)]
struct Applied {
    /// The peer that applied the entry, or 0 if a snapshot covered it.
    node: u64,
    term: u64,
    /// The number of the client command in the applied entry, or 0 for a leader's empty entry or a membership
    /// change.
    command_number: u64,
}

impl Applied {
    /// Checks that `later`, which is applied at the same `index`, is the same command. The invariants would report
    /// a difference earlier, but a bug hunt runs without them.
    fn check_same(self, later: Applied, index: u64) -> Result<(), Violation> {
        if self.node == 0 || self.command_number == later.command_number {
            return Ok(());
        }
        let describe = |applied: Applied| match applied.command_number {
            0 => format!("n{} applied an entry without a command", applied.node),
            number => format!("n{} applied command {number}", applied.node),
        };
        let seen = format!("at index {index}, {}, but {}", describe(self), describe(later));
        Err(Violation { rule: &rules::STATE_MACHINE_SAFETY, node: later.node, seen })
    }
}

impl Clients {
    /// Returns the number that the next command will get.
    pub fn next_number(&self) -> u64 {
        self.commands.len() as u64 + 1
    }

    /// Creates the next command and returns its number.
    pub fn new_command(&mut self) -> u64 {
        self.commands.push(Command::default());
        self.commands.len() as u64
    }

    /// Records that leader `node` accepted the command at log position `id`.
    pub fn record_accepted(&mut self, number: u64, node: u64, id: LogId) {
        self.commands[number as usize - 1].accepted = Some(Accepted { node, id });
    }

    /// Returns the number of commands accepted so far.
    pub fn accepted_count(&self) -> u64 {
        self.commands.iter().filter(|command| command.accepted.is_some()).count() as u64
    }

    /// Returns whether any peer has applied the command.
    pub fn is_applied(&self, number: u64) -> bool {
        self.commands[number as usize - 1].applied_index.is_some()
    }

    /// Returns the number of commands that at least one peer has applied.
    pub fn committed_count(&self) -> u64 {
        self.commands.iter().filter(|command| command.applied_index.is_some()).count() as u64
    }

    /// Records that peer `node` applied `entry`. Fails if its command was never sent, was rejected, is
    /// applied twice, or differs from the one that was first applied at its index.
    pub fn record_applied(&mut self, node: u64, entry: &Entry) -> Result<(), Violation> {
        let violation = |seen| Err(Violation { rule: &laws::ONCE, node, seen });
        let is_command = entry.entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
        let number = match node::decode_command_number(&entry.data) {
            Some(number) if is_command && (1..=self.commands.len() as u64).contains(&number) => number,
            _ if is_command => {
                return violation(format!(
                    "n{node} applied at index {} a command that no client ever sent",
                    entry.index
                ));
            }
            _ => 0,
        };
        let next = self.applied_entries.len() as u64 + 1;
        let applied = Applied { node, term: entry.term, command_number: number };
        if entry.index < next {
            return self.applied_entries[entry.index as usize - 1].check_same(applied, entry.index);
        }
        self.applied_entries.resize(entry.index as usize, Applied::default());
        self.applied_entries[entry.index as usize - 1] = applied;
        if number == 0 {
            return Ok(());
        }
        let command = &mut self.commands[number as usize - 1];
        if command.accepted.is_none() {
            return violation(format!(
                "command {number} is applied at index {}, although every peer that it was proposed to \
                 rejected it",
                entry.index
            ));
        }
        if let Some(before) = command.applied_index.replace(entry.index) {
            return violation(format!(
                "command {number} is applied twice: at index {before} and at {}",
                entry.index
            ));
        }
        Ok(())
    }

    /// Checks, once the run has ended and converged, that every accepted command was committed or replaced by
    /// a later leader.
    pub fn check_command_outcomes(&self) -> Result<(), Violation> {
        let newest = self.applied_entries.last().map_or(0, |applied| applied.term);
        for (nth, command) in self.commands.iter().enumerate() {
            let Some(Accepted { node, id }) = command.accepted else { continue };
            let number = nth as u64 + 1;
            let applied_at_index = self.applied_entries.get(id.index as usize - 1);
            let seen = match applied_at_index {
                Some(applied) if applied.term == id.term && applied.command_number != number => format!(
                    "n{node} accepted command {number} as entry {} of term {}, but another command was applied there",
                    id.index, id.term
                ),
                None if newest <= id.term => format!(
                    "n{node} accepted command {number} as entry {} of term {}; no later leader replaced it, and yet it is not committed",
                    id.index, id.term
                ),
                _ => continue,
            };
            return Err(Violation { rule: &laws::L4, node, seen });
        }
        Ok(())
    }
}
