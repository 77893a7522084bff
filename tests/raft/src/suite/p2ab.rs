//! Part 2ab, log replication: the unit tests.

use harness::suite::{Test, exact, long, points};

use crate::unit::p2ab::{
    answers, append_terms, catch_up, commit, cost, flow, follower, group, leader, modes, stream, tail, votes,
};

const PART: &str = "2ab";
const LOG: &str = "2a-replication.md#log";
const APPEND: &str = "2a-replication.md#append";
const CONFLICTS: &str = "2a-replication.md#conflicts";
const COMMIT: &str = "2a-replication.md#commit";
const RESPONSES: &str = "2a-replication.md#responses";
const REJECTIONS: &str = "2a-replication.md#rejections";
const VOTES: &str = "2a-replication.md#votes";
const FLOW: &str = "2a-replication.md#flow-control";
const CHECK_QUORUM: &str = "2a-extensions.md#check-quorum";
const READ_INDEX: &str = "2a-extensions.md#read-index";

/// The unit tests of part 2ab, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "restart_keeps_the_log", 1, LOG, "a restarted peer recovers its persisted log", leader::restart_keeps_the_log),
    exact(PART, "no_term_behind_the_end", 1, LOG, "the log returns no term for an index past its last entry", leader::no_term_behind_the_end),
    exact(PART, "new_leader_appends_an_empty_entry", 2, APPEND, "a new leader appends an empty entry and sends it to its followers", leader::new_leader_appends_an_empty_entry),
    exact(PART, "proposal_is_appended_and_sent", points(1, 2), APPEND, "a leader appends a proposal to its log and sends it to every follower", leader::proposal_is_appended_and_sent),
    exact(PART, "proposals_in_one_message_follow_each_other", 1, APPEND, "entries proposed together get consecutive indexes", leader::proposals_in_one_message_follow_each_other),
    exact(PART, "matching_append_is_taken", 1, APPEND, "a follower stores an append that matches its log, and acknowledges its last index", follower::matching_append_is_taken),
    exact(PART, "success_names_what_was_covered", 3, APPEND, "an append response acknowledges only the indexes that the append covered", follower::success_names_what_was_covered),
    exact(PART, "append_that_does_not_fit_is_refused", 1, CONFLICTS, "a follower rejects an append whose previous entry is not in its log", follower::append_that_does_not_fit_is_refused),
    exact(PART, "refusal_hints_honestly", 1, CONFLICTS, "a rejection carries a correct hint of where the two logs may match", follower::refusal_hints_honestly),
    exact(PART, "conflicting_entries_are_replaced", 2, CONFLICTS, "a follower replaces entries that conflict with the leader's", follower::conflicting_entries_are_replaced),
    exact(PART, "unwritten_conflicts_are_replaced", 1, CONFLICTS, "conflicting entries are replaced even if they are not persisted yet", follower::unwritten_conflicts_are_replaced),
    exact(PART, "late_append_does_not_shorten_the_log", 2, CONFLICTS, "a delayed append does not truncate matching entries", follower::late_append_does_not_shorten_the_log),
    exact(PART, "written_entries_leave_the_tail", 1, LOG, "only entries that were persisted are removed from the in-memory tail of the log", tail::written_entries_leave_the_tail),
    exact(PART, "commit_stops_at_the_last_new_entry", 2, COMMIT, "a follower does not commit past the last entry that an append covers", follower::commit_stops_at_the_last_new_entry),
    exact(PART, "committed_entries_are_given_once", 1, COMMIT, "each committed entry is returned for applying once, regardless of batching, and counts as applied when the caller says so", follower::committed_entries_are_given_once),
    exact(PART, "old_append_changes_nothing", 2, APPEND, "an append with an older term does not change the receiver's state", append_terms::old_append_changes_nothing),
    exact(PART, "leader_takes_no_append_of_its_term", 1, APPEND, "a leader does not accept an append of its own term", append_terms::leader_takes_no_append_of_its_term),
    exact(PART, "old_append_does_not_restart_the_wait", 1, APPEND, "an append with an older term does not reset the election timer", append_terms::old_append_does_not_restart_the_wait),
    exact(PART, "vote_needs_an_up_to_date_log", 3, VOTES, "a peer votes only for a candidate whose log is at least as up to date as its own", votes::vote_needs_an_up_to_date_log),
    exact(PART, "leader_steps_down_even_if_it_refuses", 1, VOTES, "a leader steps down for a candidate with a higher term, even if it rejects that candidate", votes::leader_steps_down_even_if_it_refuses),
    long(PART, "follower_applies_in_order", 1, COMMIT, "in every state, a follower stores, commits and applies the entries of late and duplicated appends once and in order", follower::follower_applies_in_order),
    long(PART, "entries_that_come_during_a_write_are_written", 1, LOG, "a follower handles every append that arrives before or during a write, and a later write persists its entries", follower::entries_that_come_during_a_write_are_written),
    exact(PART, "request_names_the_last_entry", 1, VOTES, "in every state, a voter campaigns when it is due, and its requests carry the index and term of its last entry", votes::request_names_the_last_entry),
    exact(PART, "candidate_follows_an_append", 1, APPEND, "a candidate follows the sender of an append, and handles it as a follower does", append_terms::candidate_follows_an_append),
    exact(PART, "append_restarts_the_wait", 1, APPEND, "in every state, an append from the current leader resets the election timer, and no other append does", append_terms::append_restarts_the_wait),
    exact(PART, "refusal_adopts_the_term_and_keeps_the_vote", 1, VOTES, "in every state, a peer decides a vote request by the logs, adopts its term, and can still vote after a rejection", votes::refusal_adopts_the_term_and_keeps_the_vote),
    exact(PART, "commit_never_falls", 1, COMMIT, "in every state, a peer handles late heartbeats, and its commit index never decreases", follower::commit_never_falls),
    exact(PART, "higher_append_deposes_a_leader", 1, APPEND, "a leader steps down for an append with a higher term, and accepts its entries", append_terms::higher_append_deposes_a_leader),
    exact(PART, "only_a_leader_takes_proposals", 1, APPEND, "a follower or a candidate, in whatever state, appends no proposal", leader::only_a_leader_takes_proposals),
    exact(PART, "heartbeat_raises_the_commit", 1, COMMIT, "heartbeats, or the appends that they trigger, advance a follower's commit index", follower::heartbeat_raises_the_commit),
    exact(PART, "majority_commits", points(1, 2), COMMIT, "a leader commits an entry if and only if a majority has stored it", commit::majority_commits),
    exact(PART, "commit_is_what_a_majority_holds", 1, COMMIT, "the leader's commit index is the highest index that a majority has stored", commit::commit_is_what_a_majority_holds),
    exact(PART, "single_peer_commits_at_once", 1, COMMIT, "a leader that is the only voter commits without any messages", commit::single_peer_commits_at_once),
    exact(PART, "old_terms_are_not_counted", 3, COMMIT, "a leader does not commit entries of older terms by counting replicas", commit::old_terms_are_not_counted),
    exact(PART, "answers_count_once_and_from_members_only", 1, COMMIT, "duplicated acknowledgements and those from non-members do not count towards a commit", commit::answers_count_once_and_from_members_only),
    exact(PART, "followers_learn_of_the_commit", 1, COMMIT, "followers learn of a commit without a new proposal", commit::followers_learn_of_the_commit),
    exact(PART, "appends_tell_the_commit", 1, COMMIT, "appends carry the leader's commit index", stream::appends_tell_the_commit),
    exact(PART, "lost_commit_news_is_made_up_for", 1, COMMIT, "followers learn the commit index even if the message that announced it is lost", commit::lost_commit_news_is_made_up_for),
    exact(PART, "heartbeat_commit_stays_within_match", 2, COMMIT, "a heartbeat's commit index exceeds neither its receiver's match index nor the leader's commit index", commit::heartbeat_commit_stays_within_match),
    exact(PART, "leader_applies_in_order", 1, COMMIT, "a leader applies each entry once, in order", commit::leader_applies_in_order),
    exact(PART, "nothing_is_applied_before_it_is_committed", 1, COMMIT, "nothing is applied before it is committed", commit::nothing_is_applied_before_it_is_committed),
    exact(PART, "late_success_does_not_lower_match", 1, RESPONSES, "a delayed acknowledgement does not lower a follower's match index", answers::late_success_does_not_lower_match),
    exact(PART, "late_refusal_changes_nothing", 1, REJECTIONS, "a leader ignores a delayed rejection of an append", answers::late_refusal_changes_nothing),
    exact(PART, "old_answers_are_not_counted", 1, RESPONSES, "a leader ignores append responses with an older term", answers::old_answers_are_not_counted),
    exact(PART, "match_is_forgotten_at_each_election", 2, RESPONSES, "a newly elected leader resets the match indexes of its followers", answers::match_is_forgotten_at_each_election),
    exact(PART, "followers_ignore_answers", 1, RESPONSES, "a peer that is not the leader ignores append responses", answers::followers_ignore_answers),
    exact(PART, "higher_answer_deposes", 1, RESPONSES, "a leader steps down when it receives a response or any other message with a higher term", answers::higher_answer_deposes),
    exact(PART, "followers_of_figure_7_catch_up", 1, REJECTIONS, "every follower in figure 7 of the Raft paper ends up with the leader's log", catch_up::followers_of_figure_7_catch_up),
    exact(PART, "refused_append_is_tried_again_at_once", 1, REJECTIONS, "a leader retries immediately after an append is rejected", catch_up::refused_append_is_tried_again_at_once),
    exact(PART, "leader_goes_back_no_further_than_needed", 1, REJECTIONS, "after a rejection, a leader backs up no further than the follower's hint", catch_up::leader_goes_back_no_further_than_needed),
    exact(PART, "gap_in_the_stream_is_closed_at_once", 1, REJECTIONS, "a leader immediately resends the entries that a rejection shows to be missing", stream::gap_in_the_stream_is_closed_at_once),
    exact(PART, "answer_that_commits_nothing_is_no_news", 1, RESPONSES, "a response that commits nothing triggers no messages to other followers", stream::answer_that_commits_nothing_is_no_news),
    exact(PART, "lost_appends_are_sent_again", 1, FLOW, "a leader resends entries whose appends were lost", catch_up::lost_appends_are_sent_again),
    exact(PART, "lost_answers_are_made_up_for", 1, FLOW, "replication recovers from lost append responses", catch_up::lost_answers_are_made_up_for),
    exact(PART, "unreadable_log_is_sent_later", 1, FLOW, "a peer that temporarily cannot read its log neither skips nor deletes entries", catch_up::unreadable_log_is_sent_later),
    exact(PART, "appends_respect_the_byte_limit", 1, FLOW, "appends respect the configured size limit", flow::appends_respect_the_byte_limit),
    exact(PART, "unanswered_appends_are_limited", 1, FLOW, "a leader limits the number of in-flight appends to a follower that does not respond, and resumes when it does", flow::unanswered_appends_are_limited),
    exact(PART, "empty_appends_take_no_place", 1, FLOW, "appends without entries do not count towards the in-flight limit", stream::empty_appends_take_no_place),
    exact(PART, "acknowledged_appends_make_room", 1, FLOW, "an acknowledgement frees the in-flight slots of the appends that it covers, and no others", flow::acknowledged_appends_make_room),
    exact(PART, "silent_follower_holds_up_nobody", 1, FLOW, "a follower that does not respond does not delay replication to the others", flow::silent_follower_holds_up_nobody),
    exact(PART, "unanswered_bytes_are_limited", 1, FLOW, "a leader limits the in-flight bytes to a follower that does not respond", flow::unanswered_bytes_are_limited),
    exact(PART, "late_answers_cost_no_copies", 1, FLOW, "each entry is sent about once, even if responses are delayed", cost::late_answers_cost_no_copies),
    exact(PART, "one_loss_costs_few_copies", 1, FLOW, "one lost append causes only a bounded number of resent entries", cost::one_loss_costs_few_copies),
    exact(PART, "returning_follower_catches_up", 1, FLOW, "a follower catches up through heartbeats alone, whichever appends and responses were lost", catch_up::returning_follower_catches_up),
    exact(PART, "answers_in_any_order", 1, RESPONSES, "a leader's indexes stay valid, and a follower catches up, however its responses are delayed, duplicated or reordered", answers::answers_in_any_order),
    exact(PART, "small_gap_costs_little", 1, CONFLICTS, "a follower that lacks a few entries of a long log is sent only a few", cost::small_gap_costs_little),
    exact(PART, "calm_group_is_quiet", 1, FLOW, "an idle group sends few messages besides heartbeats", cost::calm_group_is_quiet),
    exact(PART, "lazy_commit_needs_no_messages", 1, COMMIT, "with lazy commit, a leader sends no message only to announce a commit", modes::lazy_commit_needs_no_messages),
    exact(PART, "learner_gets_the_log_and_commits_nothing", 1, COMMIT, "a learner receives the log, whatever is lost or delayed, but does not count towards a commit", modes::learner_gets_the_log_and_commits_nothing),
    exact(PART, "proposals_reach_everybody", 1, COMMIT, "all peers apply the same entries across a change of leader", group::proposals_reach_everybody),
    exact(PART, "newer_uncommitted_entries_are_replaced", 1, VOTES, "a leader replaces uncommitted entries even if their term is newer than that of its own entries", group::newer_uncommitted_entries_are_replaced),
    exact(PART, "new_leader_commits_what_was_left", 1, COMMIT, "a new leader commits the entries that the previous leader left uncommitted", group::new_leader_commits_what_was_left),
    exact(PART, "peer_without_committed_entries_is_not_elected", 1, VOTES, "a peer that lacks committed entries cannot be elected", group::peer_without_committed_entries_is_not_elected),
    exact(PART, "returning_peer_does_not_stop_the_group", 1, COMMIT, "a peer that rejoins after a partition causes at most one election", group::returning_peer_does_not_stop_the_group),
    exact(PART, "committed_entries_survive_crashes", 1, COMMIT, "committed entries survive crashes", group::committed_entries_survive_crashes),
    exact(PART, "cut_off_candidate_follows", 1, VOTES, "a candidate that was partitioned away follows the elected leader afterwards", group::cut_off_candidate_follows),
    exact(PART, "minority_leader_gives_way", 1, COMMIT, "a leader in a minority commits nothing, and a current or former leader handles every input, also from its successor", group::minority_leader_gives_way),
];

/// The tests of Raft's extensions, which run only if the core has them.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "any_answer_keeps_a_leader", points(1, 0), CHECK_QUORUM, "with check-quorum, any response marks a follower as active", modes::any_answer_keeps_a_leader),
    exact(PART, "read_is_confirmed_by_heartbeats", points(1, 0), READ_INDEX, "a leader confirms a read once it has committed an entry of its term and a majority has responded to its heartbeats", modes::read_is_confirmed_by_heartbeats),
];
