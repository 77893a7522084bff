//! The rules that the simulation itself enforces: progress after faults, bounded work, and at-most-once
//! application of commands.

use harness::rules;

rules! {
    L1 "L1" Liveness "liveness" "§5.2, 2a-election.md#timers" "a stable leader is elected"
        promised "Once all peers run and every message arrives, they soon agree on one leader, and no peer \
                  campaigns while its heartbeats arrive."
        why "A group without a leader, or with constantly changing leaders, cannot serve clients."
    L2 "L2" Liveness "liveness" "§8, 2a-replication.md#append" "a new leader commits its whole log"
        promised "A new leader appends an empty entry of its own term, so that all earlier entries are \
                  committed even if no client proposes anything."
        why "Entries of old terms are committed only together with an entry of the leader's own term \
             (§5.4.2): without one, pending commands stay uncommitted until the next proposal."
    L3 "L3" Liveness "liveness" "§5.3, 2a-replication.md#flow-control" "all peers catch up with the leader"
        promised "The leader retries until every peer's log, commit index and state machine equal its own, however far they lag."
        why "A peer that never catches up adds no fault tolerance: the next failure may cost the quorum."
    L4 "L4" Liveness "liveness" "§5.3, 2a-replication.md#append" "every accepted command is committed or replaced"
        promised "A command that a leader accepted is committed at its assigned index, unless a later \
                  leader replaces it."
        why "The caller keeps the client's request under (index, term), and responds when that entry is \
             applied or replaced. If neither happens, the client waits forever; if another entry of the \
             same term is at that index, the wrong client gets the response."
    READS "L7" Liveness "liveness" "thesis §6.4, 2a-extensions.md#read-index" "reads are confirmed"
        promised "In a fault-free group, a leader confirms a read as soon as a majority has responded to \
                  its heartbeats."
        why "The store responds to a read only after it is confirmed, so the client would wait forever."
    HAND_OVER "L8" Liveness "liveness" "thesis §3.10, 3a-membership.md#transfer" "a leader transfer causes no outage"
        promised "In a fault-free group, the transfer target becomes leader after a few messages, without \
                  any timeout."
        why "Leaders are moved to balance load: each move would make all clients wait for one or more \
             election timeouts."
    QUIET "L9" Should "budget" "2a-replication.md#flow-control" "an idle group sends few messages"
        promised "Without client requests, a group exchanges at most eight messages per follower and \
                  heartbeat interval."
        why "Ten thousand idle groups on one machine would keep it busy. Only the unit test \
             calm_group_is_quiet gives this advice."
    WORKS "L10" Liveness "liveness" "§5.2, 2a-election.md#campaign" "a group makes progress"
        promised "Among thousands of random event orders, some elect a leader and commit entries."
        why "A group that does nothing satisfies every safety rule but is useless."
    ONCE "L6" Safety "liveness" "§8, 2a-replication.md#append" "a command is applied at most once"
        promised "Each proposal enters the log at most once, and a rejected proposal never enters it."
        why "A rejected client retries on another peer, so the command would take effect twice."
    L5_READY "L5a" Contract "budget" "2a.md#a-machine-without-hands" "a peer without input becomes idle"
        promised "After a few rounds of its caller's loop without any input, a peer has no more work."
        why "The caller loops while the peer has work, so work that never ends causes an endless loop."
    L5_STORM "L5b" Contract "budget" "2a-election.md#heartbeats" "no message storm"
        promised "The number of messages stays in proportion to ticks, entries and elections."
        why "Two peers that keep responding to each other's responses saturate the network without making \
             progress."
    L5_LOG "L5c" Contract "budget" "2a-replication.md#append" "the log does not grow by itself"
        promised "A log holds one entry for each accepted proposal, and one for each new leader."
        why "A log that grows without proposals fills the disk."
    L5_EVENTS "L5d" Contract "budget" "2a.md#a-machine-without-hands" "the run terminates"
        promised "A simulated run needs a bounded number of events."
        why "Unbounded work for a bounded number of requests indicates a livelock."
}
