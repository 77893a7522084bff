//! The text of every Raft rule, written for students.
//!
//! `R1` to `R26` are the classic guarantees of Raft and of the `raft` crate's API, and the other `R` rules
//! check single transitions. `W` rules are only recommendations: they never fail a run, but are reported as
//! the probable cause of another failure.

use harness::rule::Rule;
use harness::rules;

rules! {
    ONE_LEADER "R1" Safety "invariant" "§5.2, 2a-election.md#votes" "at most one leader in a term"
        promised "at most one peer ever leads a given term"
        why "two leaders of one term could commit different entries at the same index and term"
    LEADER_APPEND_ONLY "R2" Safety "relation" "§5.3, 2a-replication.md#append" "a leader only appends to its log"
        promised "a leader never overwrites or deletes entries of its own log; it only appends new ones"
        why "followers may already have stored and acknowledged the entries that the leader removes, so \
             committed entries can be lost"
    LOG_MATCHING "R3" Safety "invariant" "§5.3, 2a-replication.md#conflicts" "logs that share an entry are identical up to it"
        promised "if two logs hold an entry with the same index and term, they are equal up to that entry"
        why "Raft compares logs by index and term only; if entries with the same index and term differ, \
             state machines diverge undetected"
    LEADER_COMPLETENESS "R4" Safety "invariant" "§5.4, 2a-replication.md#votes" "a leader has every entry committed in earlier terms"
        promised "a peer that becomes leader of a term holds every entry that was committed in an earlier \
                  term"
        why "the new leader makes all other peers delete a committed entry that was already acknowledged to \
             a client"
    STATE_MACHINE_SAFETY "R5" Safety "invariant" "§5.4.3, 2a-replication.md#commit" "a committed entry never changes"
        promised "once an entry is committed or applied at an index, no other entry is ever committed or applied there"
        why "two replicas apply different commands at the same index, and their data diverges permanently"
    TERM_MONOTONIC "R6" Safety "relation" "§5.1, 2a-election.md#terms" "the term never decreases"
        promised "a peer's term never decreases, even across a restart"
        why "the peer enters a term a second time, can vote in it a second time, and two leaders get elected"
    COMMIT_MONOTONIC "R7" Safety "relation" "§5.3, 2a-replication.md#commit" "applied ≤ commit ≤ last; applied and commit never decrease"
        promised "commit and applied indexes never decrease while a peer runs, and applied ≤ commit ≤ last index"
        why "committed entries may have been applied and acknowledged to clients; if the commit index \
             decreases or passes the end of the log, replicas apply entries twice or apply entries that do \
             not exist"
    RESTART "R8" Contract "invariant" "figure 2, 2a-election.md#start" "a restarted peer recovers its persisted state"
        promised "after a restart, term, vote, commit, log, membership and applied index are those on disk, and the peer is a \
                  follower"
        why "a peer that forgets its term or vote can vote twice in one term; a peer that forgets its log \
             or membership loses what it has acknowledged"
    TERM_DURABLE "R9" Safety "invariant" "figure 2, 2a-election.md#start" "a term is persisted before a message of that term is sent"
        promised "a peer sends a message of a term only when that term, or a later one, is durable on its disk"
        why "after a crash the peer returns to the earlier term and re-enters a term in which it has \
             already sent messages, so it can vote twice"
    VOTE_DURABLE "R10" Safety "invariant" "figure 2, 2a-election.md#votes" "a vote is persisted before it is sent"
        promised "a peer sends a granted vote only after the vote is durable, and a leader sends messages \
                  only after its vote for itself is durable"
        why "after a crash the peer has forgotten whom it voted for, votes again in the same term, and two leaders get elected"
    ENTRIES_DURABLE "R11" Safety "invariant" "figure 2, 2a-replication.md#log" "entries are persisted before they are acknowledged"
        promised "a successful append response is sent only after the log is durable up to the acknowledged \
                  index"
        why "the leader counts the entry as stored; a crash of this peer loses it, and with it possibly a committed command"
    COMMITTED_DURABLE "R12" Safety "invariant" "§5.3, 2a-replication.md#commit" "a committed entry is durable on a majority"
        promised "when an entry is first treated as committed, it is durable on a majority of the voters"
        why "an entry that only a minority has can be lost in a failure or an election, after it was \
             acknowledged to a client"
    COMMIT_OWN_TERM "R13" Safety "relation" "§5.4.2, 2a-replication.md#commit" "a leader counts only entries of its own term"
        promised "a leader raises its commit index by counting replicas only to an entry of its own term"
        why "an entry of an earlier term can be stored by a majority and still be overwritten by a later leader (figure 8)"
    ONE_VOTE "R14" Safety "invariant" "§5.2, 2a-election.md#votes" "one vote per term"
        promised "a peer votes for at most one candidate per term, even across restarts, and never \
                  withdraws that vote"
        why "two candidates can both reach a majority: two leaders in one term"
    UP_TO_DATE_VOTE "R15" Safety "relation" "§5.4.1, 2a-replication.md#votes" "no vote for a candidate with an outdated log"
        promised "a vote goes only to a candidate whose last entry has a higher term than the voter's, or the same term and an \
                  index that is not lower"
        why "a candidate that lacks a committed entry could win, and would make all other peers delete that \
             entry"
    FOLLOWER_COMMIT "R16" Safety "relation" "figure 2, 2a-replication.md#commit" "a follower commits only what it knows to match"
        promised "a follower raises its commit index only on a message from its leader, and at most to the \
                  lower of the leader's commit index and the last index up to which the message proves that \
                  the logs match"
        why "entries after those in the message may be left over from an earlier leader; committing them \
             applies commands that were never agreed on"
    ACK_PROVED "R17" Safety "relation" "§5.3, 2a-replication.md#append" "an acknowledgement covers only entries known to match"
        promised "a successful append response names an index up to which the log is known to match the \
                  leader's. That index is at most the follower's commit index, or the last index of an \
                  append or snapshot of that term"
        why "the leader counts a leftover tail of an earlier leader as a copy of its own entries, and commits entries that a \
             majority does not have"
    CONFLICT_ONLY "R18" Safety "relation" "§5.3, 2a-replication.md#conflicts" "only a conflict truncates the log"
        promised "a follower deletes entries only if a received entry has the same index and a different \
                  term, and then deletes everything from that index on. A delayed message must not truncate \
                  matching entries"
        why "appends can be delayed and duplicated: an old append would delete entries that were \
             acknowledged in the meantime"
    APPEND_HONEST "R19" Safety "relation" "§5.3, 2a-replication.md#append" "an append matches the leader's log"
        promised "an append carries a contiguous range of the sender's log, the correct term of the \
                  preceding entry, and a commit index that does not exceed the sender's"
        why "followers trust these values and build their logs from them"
    STALE_IGNORED "R20" Safety "relation" "§5.1, 2a-election.md#terms" "messages of an older term change nothing"
        promised "a message with an older term is rejected or dropped, and does not change the receiver's \
                  state"
        why "stale votes and acknowledgements would be counted, and a deposed leader could affect the \
             current term"
    SNAPSHOT_SOUND "R21" Safety "relation" "§7, 2c-snapshots.md#restore" "a snapshot never loses entries"
        promised "a snapshot is installed only if it is ahead of the commit index, and the later entries \
                  remain if the log holds its last entry. It covers exactly the committed entries up to its \
                  index, and is returned in a Ready for the caller to install"
        why "a stale snapshot would roll the state machine back, and a snapshot that covers a prefix of the \
             log would delete the acknowledged entries after it"
    COMPACTION "R22" Contract "relation" "§7, 2c-snapshots.md#compaction" "only committed entries are compacted"
        promised "first_index never decreases, and never exceeds the commit index by more than one"
        why "entries that no snapshot covers yet would be lost"
    ONE_CONF_CHANGE "R23" Safety "invariant" "thesis §4.1, 3a-membership.md#conf-change" "one membership change at a time"
        promised "a leader appends a membership change only when all earlier ones in its log are applied, \
                  and applying a change affects only the peer that it names"
        why "two concurrent changes allow two disjoint majorities, and therefore two leaders with diverging \
             logs"
    TRANSFER "R24" Contract "relation" "thesis §3.10, 3a-membership.md#transfer" "leadership is transferred to a voter that is up to date"
        promised "a leader starts a transfer when it is asked to, only to the requested voter, and rejects \
                  proposals until that voter has caught up. It sends TimeoutNow only to that voter, and \
                  only when the voter has the whole log. A transfer ends within two election timeouts, \
                  but no proposal or response ends it while that voter lags"
        why "a target that lacks entries deposes the leader without winning; a transfer that ends too easily \
             never completes in a busy group; one that never ends blocks all writes"
    READY "R25" Contract "relation" "2a-rawnode.md#ready" "Ready returns everything once, in order, without gaps"
        promised "each entry, committed entry, message and snapshot appears in exactly one Ready, in order \
                  and without gaps, and each state change in the next one; has_ready() returns whether any of \
                  them is pending"
        why "an item that is returned twice is written, sent or applied twice; an item that is omitted is \
             lost or never applied"
    ELECTION_TIMER "R26" Contract "relation" "§5.2, 2a-election.md#timers" "the election timer fires within its range"
        promised "a follower campaigns once it has received no message from its leader for a random number \
                  of ticks: at least election_ticks, and at most four times as many. A new term or a granted \
                  vote may restart the count"
        why "followers that campaign too early depose a healthy leader; followers that never campaign leave \
             the group without a leader; equal timeouts cause repeated split votes"
    MAJORITY "R27" Safety "relation" "§5.2, 2a-election.md#campaign" "a leader has a majority of votes"
        promised "a candidate becomes leader only when a majority of the voters, itself included, granted \
                  their votes in its current term"
        why "winning without a majority, or counting votes from other terms or from non-members, allows two \
             leaders at once"
    TERM_STEP "R28" Contract "relation" "§5.1, 2a-election.md#terms" "the term rises only through a message or a campaign"
        promised "a peer's term rises only to the term of a message it receives, or by one when it campaigns"
        why "an unnecessary new term deposes a healthy leader"
    VOTE_ASKED "R29" Safety "relation" "§5.2, 2a-election.md#votes" "a vote is granted only on request"
        promised "a peer votes only for a candidate that requests its vote in this term, or for itself when \
                  it campaigns; a new term starts without a vote"
        why "a vote that was not requested, or is left over from an older term, can complete two majorities \
             or block elections forever"
    STEP_DOWN "R30" Contract "relation" "figure 4, 2a-election.md#roles" "a leader leads until it learns of a higher term"
        promised "a leader stays leader of its term until it sees a higher one (or loses its quorum, is \
                  removed, or sends TimeoutNow), and never campaigns"
        why "a leader that steps down unnecessarily makes the group unavailable until the next election \
             ends"
    LEADER_KNOWN "R31" Contract "relation" "§5.2, 2a-election.md#terms" "leader_id names the leader of the current term"
        promised "Status::leader_id is the peer that leads the current term, or NONE while that is not known"
        why "clients and proposals are sent to a peer that does not lead"
    LOG_OWNED "R32" Safety "relation" "§5.3, 2a-replication.md#append" "a follower's log changes only as its leader directs"
        promised "a follower's log changes only through a snapshot or an append from the current leader, \
                  and then to exactly what the leader sent. An append may change it only if the follower \
                  holds the append's preceding entry. A leader's new entries have its own term"
        why "logs that match at one entry could differ before it, and no peer could detect that"
    COMMIT_QUORUM "R33" Safety "relation" "§5.3, 2a-replication.md#commit" "a leader commits what a majority has acknowledged"
        promised "a leader raises its commit index only to an index that a majority of the voters, itself \
                  included, acknowledged in its current term"
        why "an entry that a majority does not hold can be lost with the peers that hold it"
    MESSAGE_FORM "R34" Contract "relation" "2a-election.md#terms" "messages carry the correct sender, receiver and term"
        promised "a message carries its sender's id and current term, and is addressed to another peer; \
                  local message types are never sent, except for a forwarded proposal"
        why "a message with the wrong term or sender is ignored by its receiver or, worse, trusted"
    LEADER_ONLY "R35" Safety "relation" "§5.2, 2a-election.md#heartbeats" "only the leader sends leader messages"
        promised "appends, heartbeats, snapshots and TimeoutNow are sent only by the leader of the term that they name"
        why "receivers treat the sender of such a message as the leader of the term, and follow it"
    REQUEST_HONEST "R36" Safety "relation" "§5.4.1, 2a-replication.md#votes" "a vote request carries the candidate's last entry"
        promised "a vote request is sent by a candidate of the term, and names the index and term of the last entry of its log"
        why "voters use this index and term to decide whether the candidate has every committed entry"
    HEARTBEAT_COMMIT "R37" Safety "relation" "2a-replication.md#commit" "a heartbeat commits only what the follower is known to hold"
        promised "the commit index in a heartbeat is at most what the receiver has acknowledged in this term"
        why "a heartbeat carries no log position, so the receiver would commit whichever entries its log \
             has at those indexes"
    PROGRESS "R38" Safety "relation" "figure 2, 2a-replication.md#responses" "the match index reflects only acknowledgements"
        promised "a leader's `matched` for a peer is at most the index that the peer acknowledged in the \
                  current term"
        why "the commit index is computed from the match indexes: a guess, or a value from an earlier term, \
             commits entries that are not replicated"
    PROPOSAL "R39" Contract "relation" "2a-replication.md#append" "a proposal is appended or rejected"
        promised "a leader's propose returns Ok only if the entry was appended to its log, and an error \
                  changes nothing. A leader returns an error only during a leader transfer or while another \
                  membership change is pending"
        why "clients wait for a response that never comes, or retry a command that was accepted"
    MUST_SYNC "R40" Safety "relation" "figure 2, 2a-rawnode.md#ready" "must_sync is set when an fsync is needed"
        promised "must_sync is true if a Ready contains a new term, a new vote, entries or a snapshot"
        why "messages are sent before the state that they depend on is durable"
    READ_FRESH "R41" Safety "invariant" "thesis §6.4, 2a-extensions.md#read-index" "a read sees what was committed before it"
        promised "the index of a confirmed read is at least the group's commit index at the time of the \
                  read request"
        why "a client reads a value that was overwritten before its request"
    APPLIED "R42" Contract "relation" "2a-rawnode.md#advance" "the applied index is the one that the caller reported"
        promised "Status::applied changes only through advance_apply"
        why "committed entries are returned for applying twice, or never"
    RANDOM_TIMER "R43" Liveness "invariant" "§5.2, 2a-election.md#timers" "election timeouts are random"
        promised "election timeouts are drawn at random for each peer and each campaign"
        why "peers that time out together split the votes, and do so again in each term"

    KNOWS_GROUP "R44" Safety "relation" "thesis §4.1, 3a-membership.md#conf-change" "a peer applies membership changes before it campaigns"
        promised "a peer does not campaign while any entry of its log is a committed but unapplied \
                  membership change"
        why "the peer would count votes in an outdated membership, whose majority need not overlap with a \
             majority of the current one"
    CAMPAIGNS "R45" Contract "relation" "2a-election.md#campaign" "a peer campaigns on request"
        promised "a voter campaigns when its caller requests it, unless it is the leader, has a membership \
                  change or snapshot to apply, or must still wait for a leader's lease to expire"
        why "a group whose leader has failed would never elect another"
    MEMBERS_HEAR "R47" Contract "relation" "§5.2, 2a-election.md#heartbeats" "a leader contacts every member regularly"
        promised "a leader sends each member a heartbeat or an append at least every heartbeat_ticks ticks, \
                  unless that member may need a snapshot"
        why "a member that receives nothing campaigns against a live leader, or never learns the commit \
             index"

    GIVE_FREE_VOTE "W1" Should "relation" "§5.2, 2a-election.md#votes" "an unused vote is granted"
        promised "a peer that has not voted in the term votes for a candidate that is up to date"
        why "if votes are withheld, elections take more rounds than they need, or never end"
    ANSWER_VOTE "W2" Should "relation" "§5.2, 2a-election.md#votes, conventions.md#elections" "a vote request gets a response"
        promised "a vote request of the current term gets a response, even if it is rejected"
        why "a candidate that gets no responses waits for its whole election timeout"
    CANDIDATE_YIELDS "W3" Should "relation" "§5.2, 2a-election.md#roles" "a candidate follows the leader of its term"
        promised "a candidate that receives a message from the leader of its term becomes a follower"
        why "the candidate campaigns again and deposes the leader"
    TAKE_APPEND "W4" Should "relation" "§5.3, 2a-replication.md#append" "a matching append is accepted"
        promised "a follower that holds the entry preceding an append accepts the append's entries"
        why "the follower never catches up"
    FOLLOW_COMMIT "W5" Should "relation" "§5.3, 2a-replication.md#commit" "a follower adopts the leader's commit index"
        promised "a follower raises its commit index to the lower of the leader's commit index and the last \
                  index up to which the logs are known to match"
        why "the follower applies late, or never"
    NEXT_BEHIND "W6" Should "relation" "§5.3, conventions.md#replication" "the next index exceeds the match index"
        promised "a leader's `next` for a peer stays above `matched`"
        why "entries that the peer has acknowledged are sent again and again"
    VOTERS_CAMPAIGN "W7" Should "relation" "thesis §4.2, 2a-election.md#campaign" "only voters campaign"
        promised "a peer that is not a voter of its own group does not campaign"
        why "removed peers and learners depose leaders with ever higher terms"
    SYNC_NEEDED "W8" Should "relation" "2a-rawnode.md#ready" "sync only when needed"
        promised "must_sync is false if at most the commit index changed"
        why "an unnecessary fsync costs milliseconds"
    NO_ANSWER_LOST "W9" Should "relation" "§5.3, 2a-replication.md#append" "an append gets a response"
        promised "a follower responds to an append from the current leader with an acknowledgement or a \
                  rejection"
        why "without a response the leader cannot commit, or find the last index at which the logs match"
    MEMBERS_KNOWN "W10" Should "relation" "§5.3, thesis §4.2.1, 2a-replication.md#flow-control" "a leader keeps track of every member"
        promised "a leader tracks the progress of every voter and learner"
        why "a member that is not tracked may never be sent anything"
    COMMITS "W11" Should "relation" "§5.3, 2a-replication.md#commit" "a leader commits what a majority has stored"
        promised "by its next tick at the latest, a leader commits every entry of its term that it \
                  knows to be stored by a majority of the voters. This also holds if a membership change, \
                  rather than a response, completed that majority"
        why "clients wait longer for the commit, or forever if no later response triggers it"
}

/// The rules that cite the chapter on `RawNode`, in the words of the parts before it.
const WITHOUT_RAW_NODE: [Rule; 2] = [
    Rule {
        title: "the caller gets everything once, in order, without gaps",
        section: "2a-replication.md#log",
        promised: "each new entry is returned for persisting, each committed entry for applying, and each message \
                   for sending: exactly once, in order and without gaps",
        ..READY
    },
    Rule {
        section: "2a-replication.md#log",
        promised: "the applied index changes only when the caller reports one",
        ..APPLIED
    },
];

/// Returns `rule` as a student reads it who has not written `RawNode` yet.
pub(crate) fn without_raw_node(rule: &'static Rule) -> &'static Rule {
    WITHOUT_RAW_NODE.iter().find(|reworded| reworded.id == rule.id).unwrap_or(rule)
}
