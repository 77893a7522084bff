//! Checks that a peer changes its Raft log only in legal ways. A leader may only append entries of its own
//! term. A follower may change its entries only as an append from the leader requires.

use proto::eraftpb::{Message, MessageType};
use raft::{Index, LogId, Role};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict, first_conflict_index, had_entry};
use crate::check::describe::describe_entry;
use crate::check::observe::Change;

/// Checks that one call to a peer changed its log only in ways that Raft allows.
pub fn check_log_change(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let Change::From(from) = case.log_change else { return Ok(()) };
    if case.post.role == Role::Leader {
        return check_leader_append(settings, case, from);
    }
    match case.current_term_message(MessageType::MsgAppend) {
        Some(append) if !(case.pre.role == Role::Leader && case.pre.term == case.post.term) => {
            check_follower_append(settings, case, append, from)
        }
        _ => settings.ensure(false, &rules::LOG_OWNED, case.id, || {
            case.describe_failure(&format!(
                "The log changed from index {from} on, although no append from the leader required that"
            ))
        }),
    }
}

fn check_leader_append(settings: &RuleSettings, case: &Transition<'_>, from: Index) -> Verdict {
    let last = case.view.log.last_id().index;
    let appended = from == last + 1 && case.post.last.index > last;
    settings.ensure(appended, &rules::LEADER_APPEND_ONLY, case.id, || {
        case.describe_failure(&format!(
            "A leader changed its own log from index {from} on; its last entry was {last}"
        ))
    })?;
    let other =
        (from..=case.post.last.index).find(|&index| case.core.log_term(index) != Some(case.post.term));
    settings.ensure(other.is_none(), &rules::LOG_OWNED, case.id, || {
        let index = other.unwrap_or_default();
        let term = case.core.log_term(index).unwrap_or_default();
        case.describe_failure(&format!(
            "The leader's new entry {index} has term {term}, which is not the leader's term"
        ))
    })
}

fn check_follower_append(
    settings: &RuleSettings,
    case: &Transition<'_>,
    append: &Message,
    from: Index,
) -> Verdict {
    let prev = LogId { term: append.log_term, index: append.index };
    let last = case.post.last.index;
    if !had_entry(case, prev) {
        // Deleting an entry that conflicts with the leader's is safe, but accepting entries after it is not.
        let dropped = from == prev.index && last + 1 == from && from > case.pre.commit;
        return settings.ensure(dropped, &rules::LOG_OWNED, case.id, || {
            case.describe_failure(&format!(
                "The log changed, although it lacks the append's previous entry {}@{} (index@term): it had {}",
                prev.index, prev.term, describe_entry(prev.index, case.view.log.term(prev.index))
            ))
        });
    }
    let Some(first) = first_conflict_index(case, append) else {
        return settings.ensure(false, &rules::CONFLICT_ONLY, case.id, || {
            case.describe_failure(&format!(
                "The log already had every entry of the append, but changed from index {from} on"
            ))
        });
    };
    settings.ensure(first > case.pre.commit, &rules::STATE_MACHINE_SAFETY, case.id, || {
        let [old, new] =
            [case.view.log.term(first), case.core.log_term(first)].map(|term| describe_entry(first, term));
        case.describe_failure(&format!("Index {first} is committed. The log had {old}, and now has {new}"))
    })?;
    settings.ensure(from >= first, &rules::CONFLICT_ONLY, case.id, || {
        case.describe_failure(&format!(
            "The append first conflicts with the log at index {first}, but the log changed from index \
             {from} on"
        ))
    })?;
    let end = append.index + append.entries.len() as u64;
    settings.ensure(from == first && last <= end, &rules::LOG_OWNED, case.id, || {
        case.describe_failure(&format!(
            "The append conflicts with the log at index {first} and ends at {end}; all entries after a \
             conflict must be deleted, but the log still ends at {last}"
        ))
    })?;
    let mismatch = append.entries.iter().filter(|entry| (first..=last).contains(&entry.index));
    let mismatch = mismatch.into_iter().find(|entry| case.core.log_term(entry.index) != Some(entry.term));
    settings.ensure(mismatch.is_none(), &rules::LOG_OWNED, case.id, || {
        let (index, term) = mismatch.map_or((0, 0), |entry| (entry.index, entry.term));
        let entry_text = describe_entry(index, case.core.log_term(index));
        case.describe_failure(&format!(
            "The append has the entry {index}@{term}, but afterwards the log has {entry_text}"
        ))
    })
}
