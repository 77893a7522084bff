//! Part 2aa, leader election: the unit tests.

use harness::suite::{Test, exact, long, points};

use crate::unit::p2aa::{campaign, group, modes, roles, terms, timers, votes};

const PART: &str = "2aa";
const START: &str = "2a-election.md#start";
const CAMPAIGN: &str = "2a-election.md#campaign";
const VOTES: &str = "2a-election.md#votes";
const ROLES: &str = "2a-election.md#roles";
const TERMS: &str = "2a-election.md#terms";
const TIMERS: &str = "2a-election.md#timers";
const HEARTBEATS: &str = "2a-election.md#heartbeats";
const CHECK_QUORUM: &str = "2a-extensions.md#check-quorum";
const LEASES: &str = "2a-extensions.md#leases";
const PRE_VOTE: &str = "2a-extensions.md#pre-vote";
const READ_INDEX: &str = "2a-extensions.md#read-index";

/// The unit tests of part 2aa, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "starts_as_follower", 1, START, "a new peer starts as a follower in term 0, with no vote and no known leader", campaign::starts_as_follower),
    exact(PART, "restart_keeps_term_and_vote", 1, START, "a restarted peer recovers its persisted term and vote", campaign::restart_keeps_term_and_vote),
    exact(PART, "vote_survives_a_crash", 1, START, "a vote is persisted before the response is sent, and survives a crash", campaign::vote_survives_a_crash),
    exact(PART, "campaign_asks_everybody", points(1, 2), CAMPAIGN, "a candidate increments its term, votes for itself and requests a vote from every other voter", campaign::campaign_asks_everybody),
    exact(PART, "majority_wins", points(2, 3), CAMPAIGN, "a candidate wins if and only if a majority of all voters grants its vote", campaign::majority_wins),
    exact(PART, "single_peer_leads_at_once", 1, CAMPAIGN, "a peer that is the only voter becomes leader as soon as it campaigns", campaign::single_peer_leads_at_once),
    exact(PART, "refusals_do_not_count", 1, CAMPAIGN, "rejected vote requests do not count towards a majority", campaign::refusals_do_not_count),
    exact(PART, "refusal_is_no_defeat", 1, CAMPAIGN, "a candidate still wins with a majority after a minority has rejected it", campaign::refusal_is_no_defeat),
    exact(PART, "repeated_grant_counts_once", 1, CAMPAIGN, "a duplicated vote response counts once", campaign::repeated_grant_counts_once),
    exact(PART, "strangers_have_no_vote", 1, CAMPAIGN, "votes from peers outside the group do not count", campaign::strangers_have_no_vote),
    exact(PART, "non_member_never_campaigns", 1, CAMPAIGN, "a peer that is not a member of its group never campaigns", campaign::non_member_never_campaigns),
    exact(PART, "candidate_tries_again", 1, CAMPAIGN, "a candidate that gets no responses times out and starts another election", campaign::candidate_tries_again),
    exact(PART, "late_grant_is_not_counted", 1, CAMPAIGN, "votes granted in an earlier term do not count", campaign::late_grant_is_not_counted),
    exact(PART, "free_vote_is_given", 1, VOTES, "a peer that has not voted in a term grants its vote, persists it and responds", votes::free_vote_is_given),
    exact(PART, "one_vote_per_term", 2, VOTES, "a peer votes for at most one candidate per term", votes::one_vote_per_term),
    exact(PART, "refused_candidate_is_told", 1, VOTES, "a peer that cannot grant its vote responds with a rejection", votes::refused_candidate_is_told),
    exact(PART, "same_candidate_is_granted_again", 1, VOTES, "a repeated vote request from the candidate that has the vote is granted again", votes::same_candidate_is_granted_again),
    exact(PART, "new_term_frees_the_vote", 1, VOTES, "a peer can vote again in each new term", votes::new_term_frees_the_vote),
    exact(PART, "candidate_keeps_its_own_vote", 1, VOTES, "candidates and leaders reject other candidates of their own term", votes::candidate_keeps_its_own_vote),
    exact(PART, "stale_candidate_gets_nothing", 1, VOTES, "a candidate with an older term gets no vote", votes::stale_candidate_gets_nothing),
    exact(PART, "vote_is_kept_when_a_candidate_gives_up", 1, VOTES, "a candidate that steps down within its term does not vote again in that term", votes::vote_is_kept_when_a_candidate_gives_up),
    exact(PART, "candidate_follows_the_winner", points(1, 2), ROLES, "a candidate that receives a heartbeat of its own term becomes a follower, and responds", roles::candidate_follows_the_winner),
    exact(PART, "late_votes_do_not_depose", 1, ROLES, "a leader ignores vote responses that arrive after it has won", roles::late_votes_do_not_depose),
    exact(PART, "leader_does_not_campaign", 1, ROLES, "a leader ignores a request to campaign", roles::leader_does_not_campaign),
    exact(PART, "leader_stays_leader", 1, ROLES, "a leader does not step down or campaign when an election timeout passes", roles::leader_stays_leader),
    exact(PART, "leader_follows_nobody_in_its_term", 1, ROLES, "a leader never follows another leader of the same term", roles::leader_follows_nobody_in_its_term),
    exact(PART, "heartbeat_is_answered", points(1, 2), ROLES, "a follower records the sender of a heartbeat as its leader, and responds", roles::heartbeat_is_answered),
    exact(PART, "beat_sends_heartbeats", 1, HEARTBEATS, "MsgBeat makes a leader send heartbeats immediately", roles::beat_sends_heartbeats),
    exact(PART, "leader_is_known_only_from_its_own_messages", 1, TERMS, "a peer learns who leads a term only from that leader's messages", terms::leader_is_known_only_from_its_own_messages),
    exact(PART, "older_terms_change_nothing", 1, TERMS, "a message with an older term does not change the receiver's state", terms::older_terms_change_nothing),
    exact(PART, "deposed_leader_learns_of_its_end", 1, TERMS, "a response to a leader of an older term carries the current term", terms::deposed_leader_learns_of_its_end),
    exact(PART, "messages_carry_the_term", 1, TERMS, "every message carries its sender's term", terms::messages_carry_the_term),
    exact(PART, "higher_term_makes_a_follower", 1, TERMS, "a higher term makes its receiver a follower, and a follower in any state handles every message of an election", terms::higher_term_makes_a_follower),
    exact(PART, "timeout_is_in_range", points(1, 2), TIMERS, "a peer that receives no messages campaigns after one to two election timeouts", timers::timeout_is_in_range),
    exact(PART, "timeout_is_random", 1, TIMERS, "election timeouts are randomized for each peer and each election", timers::timeout_is_random),
    exact(PART, "heartbeat_restarts_the_wait", 1, TIMERS, "a heartbeat resets a follower's election timer", timers::heartbeat_restarts_the_wait),
    exact(PART, "new_leader_restarts_the_wait", 1, TIMERS, "the election timer restarts on a new leader's heartbeat, and when a leader steps down", timers::new_leader_restarts_the_wait),
    exact(PART, "given_vote_restarts_the_wait", 1, TIMERS, "granting a vote resets the election timer", timers::given_vote_restarts_the_wait),
    exact(PART, "refused_vote_does_not_restart_the_wait", 1, TIMERS, "rejecting a vote request does not reset the election timer", timers::refused_vote_does_not_restart_the_wait),
    exact(PART, "leader_sends_heartbeats", points(1, 2), HEARTBEATS, "a leader sends one heartbeat per interval to every other member", timers::leader_sends_heartbeats),
    exact(PART, "learners_follow_and_elect_nobody", 1, HEARTBEATS, "learners receive heartbeats, but their votes do not count and they never campaign", modes::learners_follow_and_elect_nobody),
    exact(PART, "only_leaders_send_heartbeats", 1, HEARTBEATS, "in every state, a leader sends heartbeats when they are due, and any other voter campaigns instead", timers::only_leaders_send_heartbeats),
    exact(PART, "votes_from_any_role", 1, VOTES, "candidates and leaders can vote in a higher term, and handle every other message of an election", votes::votes_from_any_role),
    long(PART, "old_messages_do_not_restart_the_wait", 1, TIMERS, "in every state, the leader's messages reset the election timer, and stale messages, responses and rejected requests do not", timers::old_messages_do_not_restart_the_wait),
    exact(PART, "undisturbed_campaign_wins", 1, ROLES, "without faults, a campaign elects one leader in groups of one to seven peers", group::undisturbed_campaign_wins),
    exact(PART, "leadership_changes_hands", 1, ROLES, "each peer of a group can be elected in turn", group::leadership_changes_hands),
    exact(PART, "majority_must_be_reachable", 1, ROLES, "a candidate wins if and only if it can reach a majority", group::majority_must_be_reachable),
    exact(PART, "split_vote_elects_nobody", 1, ROLES, "a split vote elects no leader, and a later term elects one", group::split_vote_elects_nobody),
    exact(PART, "rivals_settle_on_one", 1, ROLES, "at most one of two candidates in the same term wins, and the other follows it", group::rivals_settle_on_one),
    exact(PART, "lost_votes_are_made_up_for", 1, ROLES, "lost vote responses elect no leader and do not block the next election", group::lost_votes_are_made_up_for),
    exact(PART, "group_elects_and_keeps_a_leader", 1, TIMERS, "a healthy group elects a leader by itself, and keeps it", group::group_elects_and_keeps_a_leader),
];

/// The tests of Raft's extensions, which run only if the core has them.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "late_pre_candidate_is_told", points(1, 0), PRE_VOTE, "a stale pre-vote request is rejected with the current term, and a granted one gets the requested term", terms::late_pre_candidate_is_told),
    exact(PART, "heartbeat_context_comes_back", points(1, 0), READ_INDEX, "a heartbeat response echoes the heartbeat's context", roles::heartbeat_context_comes_back),
    exact(PART, "pre_votes_come_once_a_timeout", points(1, 0), PRE_VOTE, "a peer that gets no responses requests pre-votes at most once per election timeout", modes::pre_votes_come_once_a_timeout),
    exact(PART, "pre_candidate_follows_the_leader", points(1, 0), PRE_VOTE, "a pre-candidate follows the leader of its term, and handles every other message of an election", modes::pre_candidate_follows_the_leader),
    exact(PART, "new_leader_has_its_full_time", points(1, 0), CHECK_QUORUM, "with check-quorum, a new leader waits a full election timeout for responses, and then steps down", modes::new_leader_has_its_full_time),
    exact(PART, "heartbeats_carry_their_context", points(1, 0), LEASES, "with leases, the heartbeats of each tick carry a new context, and a peer grants no vote while a lease may last", modes::heartbeats_carry_their_context),
];
