//! Part 1, standalone storage: 60 points.

use harness::suite::{Test, exact, long};

use crate::unit::p1::{course, disk, keys, reading, refusals, scans, writing};

const PART: &str = "1";
const GET: &str = "1-standalone.md#get";
const PUT: &str = "1-standalone.md#put-and-delete";
const SCAN: &str = "1-standalone.md#scan";
const READER: &str = "1-standalone.md#reader";
const WRITE: &str = "1-standalone.md#write";
const REFUSALS: &str = "1-standalone.md#refusals";
const WHOLE: &str = "1-standalone.md#all-together";

/// The tests of part 1, in the order in which they run.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    exact(PART, "every_change_of_a_batch_is_made", 2, WRITE, "a write applies every change in its batch", writing::every_change_of_a_batch_is_made),
    exact(PART, "changes_are_made_in_order", 1, WRITE, "the last change to a key in a batch wins", writing::changes_are_made_in_order),
    long(PART, "batch_is_whole", 3, WRITE, "a batch is atomic, both for readers and across a power loss", writing::batch_is_whole),
    long(PART, "answered_means_durable", 3, WRITE, "an acknowledged write survives a power loss", writing::answered_means_durable),
    exact(PART, "failed_write_is_told", 1, WRITE, "a write or a read that the engine fails returns an error", writing::failed_write_is_told),
    exact(PART, "failed_sync_is_told", 2, WRITE, "a write whose fsync fails returns an error", writing::failed_sync_is_told),
    exact(PART, "bad_keys_change_nothing", 1, WRITE, "a batch with an invalid key is rejected and changes nothing", writing::bad_keys_change_nothing),
    exact(PART, "ranges_are_removed", 1, WRITE, "a range deletion takes effect in order with the other changes of its batch", writing::ranges_are_removed),
    exact(PART, "reader_brings_what_is_asked_for", 1, READER, "a reader respects the requested column family and bounds", reading::reader_brings_what_is_asked_for),
    exact(PART, "reader_is_one_moment", 3, READER, "all reads through one reader see the same snapshot", reading::reader_is_one_moment),
    exact(PART, "reader_sees_all_that_was_answered", 1, READER, "a reader sees every write that was acknowledged before it was created", reading::reader_sees_all_that_was_answered),
    exact(PART, "nothing_is_left_open", 2, READER, "dropping a reader releases its snapshot and iterators", reading::nothing_is_left_open),
    exact(PART, "scan_reads_what_is_asked_for", 1, READER, "a scan reads no more pairs from the engine than the caller consumes", reading::scan_reads_what_is_asked_for),
    exact(PART, "families_are_separate", 2, GET, "get, put and delete use the column family named in the request", keys::families_are_separate),
    exact(PART, "empty_value_is_a_value", 1, GET, "a key with an empty value is reported as found", keys::empty_value_is_a_value),
    exact(PART, "errors_of_the_reader_are_passed_on", 2, GET, "an error from the reader is returned to the client", keys::errors_of_the_reader_are_passed_on),
    long(PART, "keys_and_values_are_any_bytes", 1, PUT, "keys and values may contain arbitrary bytes, up to the maximum length", keys::keys_and_values_are_any_bytes),
    exact(PART, "scan_starts_at_its_start_key", 2, SCAN, "a scan begins at its start key", scans::scan_starts_at_its_start_key),
    exact(PART, "scan_ends_before_its_end_key", 1, SCAN, "a scan ends before its end key", scans::scan_ends_before_its_end_key),
    long(PART, "scan_stops_at_its_limit", 2, SCAN, "a scan reads and returns at most `limit` pairs", scans::scan_stops_at_its_limit),
    exact(PART, "scan_backwards", 2, SCAN, "a reverse scan runs down from its start key (exclusive) to its end key (inclusive)", scans::scan_backwards),
    exact(PART, "scan_without_values", 1, SCAN, "a scan with key_only returns keys without values", scans::scan_without_values),
    exact(PART, "scan_stays_in_its_family", 1, SCAN, "a scan stays in its column family", scans::scan_stays_in_its_family),
    exact(PART, "wrong_families_are_refused", 1, REFUSALS, "a request for a column family that clients may not use is rejected", refusals::wrong_families_are_refused),
    exact(PART, "wrong_keys_are_refused", 1, REFUSALS, "empty and oversized keys are rejected", refusals::wrong_keys_are_refused),
    exact(PART, "wrong_limits_are_refused", 1, REFUSALS, "a scan limit of 0 or above 10240 is rejected", refusals::wrong_limits_are_refused),
    exact(PART, "time_to_live_is_refused", 1, REFUSALS, "a put with a TTL is rejected", refusals::time_to_live_is_refused),
    exact(PART, "raw_get", 1, WHOLE, "TinyKV's RawGet: a get returns the value of an existing key", course::raw_get),
    exact(PART, "raw_get_not_found", 1, WHOLE, "TinyKV's RawGetNotFound: a missing key is not an error", course::raw_get_not_found),
    exact(PART, "raw_put", 1, WHOLE, "TinyKV's RawPut: a put sets its key and changes nothing else", course::raw_put),
    exact(PART, "raw_get_after_raw_put", 1, WHOLE, "TinyKV's RawGetAfterRawPut: a get returns the value that was put", course::raw_get_after_raw_put),
    exact(PART, "raw_get_after_raw_delete", 1, WHOLE, "TinyKV's RawGetAfterRawDelete: a deleted key is not found", course::raw_get_after_raw_delete),
    exact(PART, "raw_delete", 1, WHOLE, "TinyKV's RawDelete: a delete removes its key and changes nothing else", course::raw_delete),
    exact(PART, "raw_scan", 1, WHOLE, "TinyKV's RawScan: a scan returns the first pairs of a range", course::raw_scan),
    exact(PART, "raw_scan_after_raw_put", 1, WHOLE, "TinyKV's RawScanAfterRawPut: a scan returns new keys in key order", course::raw_scan_after_raw_put),
    exact(PART, "raw_scan_after_raw_delete", 1, WHOLE, "TinyKV's RawScanAfterRawDelete: a scan omits deleted keys", course::raw_scan_after_raw_delete),
    exact(PART, "iter_with_raw_delete", 1, WHOLE, "TinyKV's IterWithRawDelete: a delete does not affect an open iterator", course::iter_with_raw_delete),
    long(PART, "answers_as_a_map_does", 3, WHOLE, "thousands of random requests return the same results as an ordered map", disk::answers_as_a_map_does),
    long(PART, "survives_power_cuts", 3, WHOLE, "exactly the acknowledged writes survive a power loss", disk::survives_power_cuts),
    long(PART, "survives_a_restart", 3, WHOLE, "all data survives closing and reopening a real fjall directory", disk::survives_a_restart),
];
