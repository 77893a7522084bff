//! The rules that the cluster simulator itself checks. For example, the cluster must make progress once the
//! faults have ended, stores must not do unbounded work, and requests must be rejected cleanly.

use harness::rules;

rules! {
    LEADER "SL1" Liveness "liveness" "2b-store.md#ready" "a healthy cluster has a leader"
        promised "Once all stores are running and every message arrives, all peers soon follow one leader."
        why "A region without a leader cannot serve requests."
    CATCHES_UP "SL2" Liveness "liveness" "2b-store.md#ready" "all peers catch up"
        promised "Once all stores are running and every message arrives, every peer soon holds and applies \
            the leader's whole log."
        why "A peer that never catches up provides no redundancy: the next failure may cost the quorum."
    ANSWERS "SL3" Liveness "liveness" "2b-store.md#propose" "every request gets a response"
        promised "In a healthy cluster, every request gets a response long before the client times out."
        why "A callback that is lost or never called leaves its client waiting until it times out."
    COMPACTS "SL4" Liveness "liveness" "2c-store.md#compact" "logs are compacted"
        promised "When log compaction is enabled, the logs of a healthy cluster stay short."
        why "A log that only grows fills the disk, and makes a restart replay the whole history."
    CATCHES_UP_UNDER_LOAD "SL5" Liveness "liveness" "2c-store.md#compact" "a store that returns catches up under load"
        promised "A store that was unavailable catches up with the leader's log soon after it returns, \
            with few snapshots, while clients keep writing."
        why "A follower that never catches up is useless as a replica, and each wasted snapshot costs the \
            leader a copy of the region."
    SERVES "SL6" Liveness "liveness" "full-disks.md#full-disks" "clients are served while a minority is faulty"
        promised "While only one store is slow, unavailable or full, the other stores keep serving clients."
        why "The purpose of replication is that the other stores take over when one fails."
    GOES "SL7" Liveness "liveness" "3b-regions.md#strangers" "a removed peer is destroyed"
        promised "Once all stores are running and every message arrives, every peer that is no longer a \
            member is destroyed."
        why "A leftover peer holds stale data, and prevents other regions from using its range on that store."
    COVERS "SL8" Liveness "liveness" "3b-regions.md#split" "regions cover every key exactly once"
        promised "Once all stores are running and every message arrives, each key is in exactly one \
            region, and that region has a leader."
        why "A key in no region is inaccessible, and a key in two regions has two values."
    KNOWN "SL9" Liveness "liveness" "3b-regions.md#split" "the scheduler knows the regions"
        promised "Once all stores are running and every message arrives, the scheduler soon knows every \
            region and its leader."
        why "Clients locate regions by asking the scheduler."
    RESTS "SB1" Contract "budget" "2b-store.md#ready" "a store becomes idle"
        promised "Without external input, a store becomes idle after a few iterations of its pollers and \
            workers."
        why "State machines that wake each other forever waste CPU time and make no progress."
    STORM "SB2" Contract "budget" "2b-store.md#ready" "no message storm"
        promised "The number of messages stays in proportion to ticks, requests and elections."
        why "Two peers that keep responding to each other's responses flood the network and make no progress."
    ENDS "SB3" Contract "budget" "2b-store.md#ready" "the run terminates"
        promised "A simulated run needs a bounded number of events."
        why "Unbounded work for a bounded number of requests indicates an infinite loop."
    HOLDS_LITTLE "SB4" Contract "budget" "resources.md#memory-and-disk-budget" "a store's memory and disk usage are bounded"
        promised "However much clients send, and however slow a disk or peer is, a store holds no more bytes \
            than the sum of its configured limits."
        why "Unbounded growth exhausts memory or disk space, and takes down every region on the store."
    STARTS "SC1" Contract "invariant" "2b-store.md#restart" "a store recovers from any crash"
        promised "A store restarts from whatever state a crash or power loss leaves in its two databases."
        why "A store that cannot restart after a power loss has lost all its replicas."
    GOES_ON "SC2" Contract "invariant" "2b-store.md#restart" "a store stops only if its disk fails"
        promised "As long as its disks work, no message, request or restart makes a store stop."
        why "Replicas receive the same inputs, so an input that stops one store can stop all of them."
    STOPS "SC3" Contract "invariant" "2b-store.md#ready" "a store whose disk fails stops"
        promised "After a failed write or sync, a store reports a fatal error and does nothing more."
        why "The contents of the disk are then unknown, so anything that the store acknowledges may be lost."
    STAYS_UP "SC5" Contract "invariant" "full-disks.md#full-disks" "a store stays up on a full disk"
        promised "A store rejects writes before its disk is full, and resumes when space is freed."
        why "A store that runs out of disk space stops, and then cannot do anything to free space."
    REFUSES "SC4" Contract "invariant" "2b-store.md#propose" "a scan with an outdated epoch is rejected"
        promised "A scan whose epoch has an outdated `version` gets an error."
        why "The region may have split. The scan would stop at its new end, and the client would miss the keys \
            after that."
    CLEAN "SC6" Contract "invariant" "2c-store.md#compact" "log deletion leaks no entries"
        promised "Once a store records that it has deleted a region's log up to an index, no entry at or \
            below that index remains on disk."
        why "The store never visits those indexes again, so leftover entries occupy disk space forever."
    EQUAL "SX1" Safety "invariant" "§5.4.3, 2b-store.md#apply" "equal logs produce equal data"
        promised "Stores that have applied the same entries hold the same data."
        why "Any replica can become leader and serve reads from its own data, so differing replicas give \
            clients differing results."
}
