//! Counts the [items](crate::items) of each kind of message that a store receives.

use proto::raft_serverpb::{RaftMessage, SnapshotChunk};
use proto::tikvpb::BatchCommandsRequest;

use super::{Decoded, Fields, Listed, REQUESTS, each_field};
use crate::items::Counted;

/// The number of items that a message counts as if it is allocated on its own: a request in a batch, or the error of
/// a pair.
const MESSAGE_ITEMS: usize = 16;

impl<T: Counted> Counted for Decoded<T> {
    fn count_items(encoded: &[u8]) -> usize {
        T::count_items(encoded)
    }
}

impl<T: Listed> Counted for T {
    fn count_items(encoded: &[u8]) -> usize {
        count_in_request(&T::FIELDS, encoded)
    }
}

impl Counted for BatchCommandsRequest {
    fn count_items(encoded: &[u8]) -> usize {
        let of_command = |command, request: &[u8]| {
            let fields = REQUESTS.iter().find(|fields| fields.command == command);
            fields.map_or(0, |fields| count_in_request(fields, request))
        };
        sum_fields(encoded, |number, value| match number {
            1 => MESSAGE_ITEMS + sum_fields(value, of_command),
            _ => value.len(),
        })
    }
}

impl Counted for RaftMessage {
    fn count_items(encoded: &[u8]) -> usize {
        let of_message = |number, value: &[u8]| match number {
            // An entry.
            7 => 1,
            // The snapshot, which lists peers.
            9 => value.len(),
            _ => 0,
        };
        sum_fields(encoded, |number, value| if number == 4 { sum_fields(value, of_message) } else { 0 })
    }
}

impl Counted for SnapshotChunk {
    fn count_items(encoded: &[u8]) -> usize {
        sum_fields(encoded, |number, value| if number == 1 { RaftMessage::count_items(value) } else { 0 })
    }
}

/// Counts the items of a client's request: those of its lists of keys, or else the numbers that go with them.
fn count_in_request(request: &Fields, encoded: &[u8]) -> usize {
    let (mut items, mut numbers) = (0, 0);
    for (number, value) in each_field(encoded) {
        match request.fields.iter().find(|field| field.0 == number).map_or("", |field| field.1) {
            "keys" | "split_keys" | "mutations" | "ranges" | "txn_infos" => items += 1,
            "pairs" => {
                items += 1 + sum_fields(value, |number, _| if number == 1 { MESSAGE_ITEMS } else { 0 })
            }
            "pessimistic_actions" => numbers += value.len(),
            "context" => {
                numbers +=
                    sum_fields(value, |number, hints| if matches!(number, 13 | 22) { hints.len() } else { 0 })
            }
            _ => {}
        }
    }
    items.max(numbers)
}

fn sum_fields(encoded: &[u8], count: impl Fn(u32, &[u8]) -> usize) -> usize {
    each_field(encoded).map(|(number, value)| count(number, value)).sum()
}
