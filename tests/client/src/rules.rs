//! The guarantees of the transaction client that every test of part 5 checks.

harness::rules! {
    VALID_REQUESTS "T1" Contract "history" "5-client.md#the-cluster" "requests are valid"
        promised "the client sends only requests that a store accepts"
        why "a store rejects an invalid request however often it is repeated"
    FRESH_START "T2" Safety "history" "5-client.md#reads" "a transaction starts with a new timestamp"
        promised "the scheduler issues a transaction's start timestamp during the call of `begin`"
        why "with an older timestamp, the transaction misses commits that finished before it began"
    SNAPSHOT_READ "T3" Safety "history" "5-client.md#reads" "reads see the snapshot and own writes"
        promised "`get` and `scan` return the data that was committed at or before the start timestamp, as \
            changed by the transaction's own writes"
        why "a transaction that reads from two points in time acts on a state that never existed"
    FIRST_WINS "T4" Safety "history" "5-client.md#commit" "the first committer wins"
        promised "two transactions that write the same key both commit only if one starts after the other \
            has committed"
        why "each would compute its write from the old value, and the first update would be lost"
    PREWRITES "T5" Safety "history" "5-client.md#commit" "the locks describe the transaction"
        promised "a commit prewrites the transaction's last write of each key, with its start timestamp and \
            with one of its keys as the primary key"
        why "other clients complete a transaction from nothing but its locks"
    COMMIT_TIMESTAMP "T6" Safety "history" "5-client.md#commit" "the commit timestamp follows the locks"
        promised "the scheduler issues a transaction's commit timestamp after all its keys have been locked"
        why "a transaction with a later start timestamp could otherwise read a key before it is locked, and \
            miss a write that belongs to its snapshot"
    ATOMIC "T7" Safety "history" "5-client.md#commit" "a transaction is atomic"
        promised "no key is committed before the primary key, and all keys of a transaction are either \
            committed at one timestamp or rolled back"
        why "a bank transfer could take money from one account and never add it to the other"
    OUTCOME "T8" Safety "history" "5-client.md#outcomes" "an operation reports its true outcome"
        promised "`Ok` means that the transaction is committed, `Conflict` and `Unavailable` mean that it \
            never will be, and each error has the cause that its documentation names"
        why "an application restarts a transaction that has failed, and would then apply it twice"
    LIVE_LOCKS "T9" Safety "history" "5-client.md#locks" "the primary key decides about other transactions"
        promised "a client rolls another transaction back only after its TTL has expired, and at its primary \
            key first"
        why "busy clients would abort each other forever, or undo a part of a committed transaction"
    LOCK_TTL "T10" Contract "history" "5-client.md#locks" "locks live long enough, but not too long"
        promised "a lock is valid for at least 1 second after `commit` was called, and expires at most 5 \
            seconds after its prewrite was sent"
        why "other clients abort a transaction whose locks expire early, and wait for a crashed one until \
            its locks expire"
    PERSISTS "T11" Contract "history" "5-client.md#outcomes" "an operation retries before it gives up"
        promised "an operation fails with `Unavailable` or `Unknown` only after it has tried for 10 seconds"
        why "splits and elections are routine, and an application must not notice them"
    RETURNS "T12" Liveness "history" "5-client.md#outcomes" "every operation returns"
        promised "an operation succeeds if the cluster is healthy and no transaction is in its way, and \
            otherwise returns within 60 seconds and 100,000 calls of the last fault"
        why "an application that waits forever cannot report the outage or try something else"
}
