//! Checks a peer's state after a restart. The state must match what is on the peer's disk. The term must be
//! at least as high as that of any message that the peer sent before. Failure reports call these two rules R8
//! and R6.

use raft::{Role, Status};

use super::super::describe_status;
use super::super::rules::{RESTART, TERM_MONOTONIC};
use super::{GroupHistory, PeerView, RuleSettings, Verdict};
use crate::check::peers::Group;
use crate::core::Core;

/// Checks that peer `id`, which has just started, has recovered the state on its disk. `post` is the peer's status
/// after the start, and `view` holds the checker's copy of the disk.
pub fn check_recovered_state(
    settings: &RuleSettings,
    view: &PeerView,
    history: &GroupHistory,
    id: u64,
    post: &Status,
    core: &Core,
) -> Verdict {
    let (disk, last) = (view.ready_record.hard_state, view.log.last_id());
    let ensure = |condition: bool, seen: String| {
        settings
            .ensure(condition, &RESTART, id, || format!("{seen}. After the start: {}", describe_status(post)))
    };
    ensure(post.id == id, format!("Config::id is {id}, but Status::id is {}", post.id))?;
    ensure(
        post.term == disk.term,
        format!("The peer did not recover the term on its disk, which is {}", disk.term),
    )?;
    ensure(
        post.vote == disk.vote,
        format!(
            "The peer did not recover the vote on its disk, which is for candidate {} (0: none)",
            disk.vote
        ),
    )?;
    ensure(post.role == Role::Follower, "A peer must start as a follower".to_owned())?;
    ensure(
        post.last == last,
        format!(
            "The peer did not recover the log on its disk, which ends with {}@{} (index@term)",
            last.index, last.term
        ),
    )?;
    let commit = disk.commit.max(view.log.base_index());
    ensure(
        post.commit == commit,
        format!("The peer did not recover the commit index on its disk, which is {commit}"),
    )?;
    let applied = view.ready_record.committed;
    ensure(
        post.applied == applied,
        format!("Config::applied is {applied}, but Status::applied is {}", post.applied),
    )?;
    let group = Group::from_conf_state(&core.conf_state());
    settings.ensure(group == view.group, &RESTART, id, || {
        format!(
            "Peer {id} starts with the voters {} and the learners {}, but its disk holds the voters {} and \
             the learners {}",
            group.voters, group.learners, view.group.voters, view.group.learners
        )
    })?;
    let max_sent_term = history.max_sent_terms.get(id);
    settings.ensure(post.term >= max_sent_term, &TERM_MONOTONIC, id, || {
        format!(
            "Peer {id} starts in term {}, but has already sent messages of term {max_sent_term}",
            post.term
        )
    })
}
