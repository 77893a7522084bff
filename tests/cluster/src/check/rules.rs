//! The rules that a store must follow, with the explanations that failure reports show.
//!
//! `S` rules check a store's side effects: writes, syncs, messages and responses. `H` rules check the history
//! that clients observed.
//!
//! Each rule fails only for harm, or for a state from which some schedule leads to harm. Its `why` names that
//! harm.
//!
//! Two more groups are defined elsewhere. The `SL` rules, in `sim/world/laws.rs`, cover liveness and
//! conditions that hold only once the cluster has converged. Raft's own guarantees (`R1` to `R14`) are in
//! `raft_tests::check::rules`. A store can violate those even with a correct Raft core, by writing, syncing
//! and sending in the wrong order.

use harness::rules;

rules! {
    APPLY_ATOMIC "S1" Safety "invariant" "2b-store.md#apply" "the applied index never gets ahead of the data"
        promised "every committed entry is executed, and its changes reach kvdb no later than the applied \
            index that covers it; that index then follows"
        why "an entry below the applied index is never executed again, so a skipped entry is a lost write, \
            and so are changes that a crash separates from their applied index"
    SAME_DATA "S2" Safety "invariant" "§5.4.3, 2b-store.md#apply" "same applied index, same data"
        promised "on every store, and after every restart, each key has the value that the committed log \
            gives it at the applied index, or one that a later entry writes"
        why "replicas that differ return different results, depending on which one is the leader"
    RESTARTABLE "S3" Safety "invariant" "2b-store.md#restart" "raftdb and kvdb stay consistent after a power loss"
        promised "whichever unsynced writes each database loses, the store can restart: the Raft log \
            reaches at least the applied index and has no gaps after the truncated index, and an \
            unfinished snapshot installation can be resumed"
        why "raftdb and kvdb lose unsynced writes independently; a store that has applied entries missing \
            from its log cannot start, and looks the same as one that has lost committed entries"
    DISJOINT "S4" Safety "invariant" "2b-store.md#stores-regions-and-peers" "regions of a store do not overlap"
        promised "the key ranges of the regions that a store holds have no key in common"
        why "a store whose disk holds overlapping regions cannot restart. While it runs, two Raft groups \
            write the same key without knowing of each other"
    EPOCH "S6" Safety "invariant" "GLOSSARY.md#nouns" "an epoch identifies one range and one membership"
        promised "a region with a given epoch always has the same key range and the same peers, on every \
            store"
        why "stores and clients detect changes to a region by its epoch; if two different regions share an \
            epoch, commands reach the wrong keys"
    CHECKED_AT_APPLY "S7" Safety "invariant" "2b-store.md#write" "a rejected write has no effect"
        promised "a write has no effect if, when it is applied, one of its keys is outside the region. If only \
            its epoch is outdated, it may be executed or rejected, but on all stores alike, and as its \
            response says"
        why "the region may split between proposing and applying. A write to a key of the new region is not \
            ordered by that region's log, so its replicas end up with different values"
    TOMBSTONE "S8" Safety "invariant" "data-on-disk.md#when-they-are-written" "a removed peer never comes back"
        promised "once a store has marked a region as a tombstone, that peer writes nothing and sends \
            nothing except vote rejections; only a peer with a higher id may replace it"
        why "a removed peer that kept running would vote and acknowledge entries, although its log is no \
            longer maintained"
    DESTROYED "S9" Contract "invariant" "data-on-disk.md#when-they-are-written" "a removed peer leaves no log behind"
        promised "a removed peer's log entries are deleted from the store"
        why "nothing deletes those entries later, so each removal leaks disk space"
    SNAPSHOT "S10" Safety "invariant" "§7, 2c-store.md#install" "a snapshot is installed atomically"
        promised "installing a snapshot takes the region from its old state to the state at the \
            snapshot's index: first one batch writes the region state *Applying*, the apply state and the \
            snapshot's Raft state; then the old data is replaced; then the region state becomes *Normal*; \
            no entry is applied in between"
        why "after a crash during the installation, the store must recover to the old or the new state; a \
            mix of the two would match no log index"
    SNAPSHOT_FILE "S11" Contract "invariant" "2c-store.md#install" "a snapshot file stays as long as it is needed"
        promised "a snapshot file is not deleted while it is being read, and a received file is not \
            deleted before its installation is durable"
        why "a store that crashes during an installation must install the snapshot again, and cannot start \
            without the file"
    ANSWERED_ONCE "S12" Contract "invariant" "2b-store.md#propose" "every command gets exactly one response"
        promised "a running store responds to every command that it accepts, with the result or with an \
            error that the client can act on; the outcome may be left unknown only if a snapshot replaced \
            the command's entry"
        why "a client whose command is dropped gets no result, and cannot safely retry a write, because it cannot \
            know whether the write took effect"
    ANSWER_TRUE "S13" Safety "invariant" "2b-store.md#apply" "a response reports the true outcome of its command"
        promised "a store reports success only after it has written the result of that exact command, \
            identified by index *and* term, or if the command needs no change; it returns an error that guarantees no effect only if the command never \
            takes effect; and a command takes effect at most once"
        why "if a callback is matched to an entry by index alone, it can get the result of another leader's \
            command. Then a lost write is reported as successful, or a successful write is reported as lost \
            and the client repeats it"
    READ_FRESH "S14" Safety "invariant" "§8, 2b-store.md#read" "reads are fresh"
        promised "a read sees everything that was known to be committed when it was requested; a read \
            through the log also sees every entry before it"
        why "a leader that does not yet know that it was deposed returns data that a newer leader has \
            overwritten"
    READ_STATE "S15" Safety "invariant" "2b-store.md#read" "a read sees one consistent state"
        promised "a snapshot for reading shows the region's data and metadata as of one applied index; if \
            the read went through the log, the snapshot reports the term of its entry"
        why "mixing data from before and after a write shows a state that never existed. With a wrong term, a \
            compare-and-swap can overwrite what another leader has written since the read"
    LOG_GC "S16" Safety "invariant" "§7, 2c-store.md#compact" "the log is the redo log of the data"
        promised "log entries are deleted only up to the truncated index that is durable in kvdb; that \
            index never exceeds the applied index, and its term is recorded"
        why "kvdb is not synced after every batch, so after a power loss its lost changes are replayed from \
            the log; deleting those entries early loses acknowledged writes"
    LINEAGE "S17" Safety "invariant" "3b-regions.md#split" "a region's metadata follows from its log"
        promised "all stores give a split or a membership change the same result, and write it no later than \
            the applied index. A split divides the range and increases `version`. A membership change affects \
            only the peer that it names, leaves a voter, and increases `conf_ver`"
        why "stores that disagree about key ownership or about the set of voters end up with two leaders, \
            or with none"
    OWN_KEYS "S20" Contract "invariant" "data-on-disk.md#keys" "every record is written to the right database and key"
        promised "log entries go to raftdb and data goes to kvdb, with the keys and formats that the page *data \
            on disk* lists. A store writes data only inside its own regions"
        why "a record in the wrong place or format is not found after a restart, and is never deleted"
    FAIL_STOP "S22" Safety "invariant" "2b-store.md#ready" "a store stops after a failed write or sync"
        promised "after a failed write or sync, a store sends no messages, reports no success and writes \
            nothing more"
        why "the contents of the disk are unknown, so anything that the store acknowledges afterwards may \
            already be lost"
    NO_LEFTOVERS "S23" Should "invariant" "2b-store.md#log" "no entries remain after the end of the log"
        promised "when new entries overwrite old ones, the old entries after them are deleted in the same \
            write"
        why "the leftover entries may stay on disk forever; they are never read, so only the unit test \
            old_tail_is_deleted checks this"
    SAME_MEMBERS "S24" Safety "invariant" "3b-regions.md#members" "Raft and the region have the same members"
        promised "once a peer has handled an applied membership change or installed a snapshot, the voters \
            and learners of its Raft core are exactly those of its region"
        why "Raft counts votes and acknowledgements among its own voters; if those are not the region's, \
            it elects leaders and commits entries without a true majority, or waits for a removed peer"
    LOG_EXPLAINS "H1" Safety "history" "§8, reading-a-failure.md#failures-of-the-store" "the log explains every response"
        promised "every response equals the result that the committed log gives at some moment between the \
            request and the response"
        why "clients rely on a replicated store behaving like a single copy"
    WRITTEN_ONCE "H2" Safety "history" "§8, reading-a-failure.md#failures-of-the-store" "a write takes effect at most once"
        promised "an acknowledged write is in the log exactly once, between its request and its response; \
            a rejected write is not in the log; and the log holds no write that no client requested"
        why "a write that is applied twice can restore a value that was overwritten in between"
    LINEARIZABLE "H3" Safety "history" "§8, reading-a-failure.md#failures-of-the-store" "the history is linearizable"
        promised "there is a single order of all operations that explains every response, with each \
            operation placed between its request and its response"
        why "without linearizability, a client can read an older value after a newer one, or two clients can \
            disagree about the order of writes"
    SNAPSHOT_READ "H4" Safety "history" "4b-commit.md#get" "a transaction reads the snapshot at its start timestamp"
        promised "each read in a transaction returns the newest version of the key that was committed at \
            or before the start timestamp"
        why "a transaction that reads from two points in time acts on a state that never existed"
    FIRST_WINS "H5" Safety "history" "4b-commit.md#prewrite" "the first committer wins"
        promised "two transactions that write the same key both commit only if one starts after the other \
            has committed"
        why "if two overlapping transactions both committed, each would compute its write from the old \
            value, and the first update would be lost"
    ALL_OR_NOTHING "H6" Safety "history" "4c-recovery.md#resolve" "a transaction is atomic"
        promised "a transaction whose primary key is committed eventually commits all its keys at the same \
            timestamp; any other transaction changes nothing"
        why "if only some keys were committed, a bank transfer could take money from one account and never \
            add it to the other"
    RECORDS "H7" Safety "history" "4c-recovery.md#resolve" "locks, write records and values are consistent"
        promised "a lock is removed in the same step that adds its write record, and all locks of a \
            transaction have the same outcome; a key is never committed without a lock, or locked after \
            the transaction has ended; a long value exists exactly as long as a lock or write record \
            refers to it"
        why "later transactions decide from these records alone, so an inconsistency may go unnoticed until \
            it gives one of them a wrong result"
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::RULES;

    #[test]
    fn rule_ids_are_unique() {
        let ids: BTreeSet<&str> = RULES.iter().map(|rule| rule.id).collect();
        assert_eq!(ids.len(), RULES.len());
    }
}
