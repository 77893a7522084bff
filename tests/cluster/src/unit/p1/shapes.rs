//! Write batches of every kind and size, for testing guarantees that apply to all writes.

use bytes::Bytes;
use kv::engine::Cf;
use kv::storage::Modify;

use super::bench::{Table, delete, put};

/// The number of changes in a large batch.
const MANY_KEYS: usize = 3_000;
/// The length of a value that exceeds an engine's blocks and buffers.
const LONG_VALUE_BYTES: usize = 1 << 20;

/// A test case: a write batch and the data that exists before it.
pub struct Shape {
    /// A short description, for failure reports.
    pub name: String,
    /// The key-value pairs that the storage holds before this test case writes its batch of changes.
    pub held: Table,
    /// The changes to write.
    pub changes: Vec<Modify>,
}

fn key(n: usize) -> String {
    format!("k{n:04}")
}

/// Returns a deletion of the keys numbered `from` (inclusive) to `to` (exclusive).
fn delete_range(cf: Cf, from: usize, to: usize) -> Modify {
    Modify::DeleteRange { cf, start: Bytes::from(key(from)), end: Bytes::from(key(to)) }
}

/// Returns a table with the keys numbered 0 to `count` in each of the `families`.
fn numbered_table(families: &[Cf], count: usize) -> Table {
    let keys = |cf: Cf| (0..=count).map(move |n| ((cf, key(n).into_bytes()), b"old".to_vec()));
    families.iter().copied().flat_map(keys).collect()
}

/// Returns the test cases for writing a batch to the storage. They cover puts, deletes and range deletes,
/// both alone and combined. The batches are small or large, and touch either one column family or all of
/// them.
pub fn shapes() -> Vec<Shape> {
    let mut shapes = Vec::new();
    let single_cfs = Cf::DATA.map(|cf| vec![cf]);
    for families in single_cfs.iter().map(Vec::as_slice).chain([&Cf::DATA[..]]) {
        let names: Vec<&str> = families.iter().map(|cf| cf.name()).collect();
        for count in [1, 2, MANY_KEYS] {
            let for_each_key = |change: &dyn Fn(Cf, usize) -> Modify| -> Vec<Modify> {
                families.iter().flat_map(|cf| (0..count).map(|n| change(*cf, n))).collect()
            };
            let puts = for_each_key(&|cf, n| put(cf, &key(n), "new"));
            let deletes = for_each_key(&|cf, n| delete(cf, &key(n)));
            let ranges: Vec<Modify> = families.iter().map(|cf| delete_range(*cf, 0, count)).collect();
            for (kind, changes) in [("put", puts), ("deleted", deletes), ("deleted as a range", ranges)] {
                let name = format!("{count} keys {kind} in {}", names.join(", "));
                shapes.push(Shape { name, held: numbered_table(families, count), changes });
            }
        }
    }
    let long = vec![put(Cf::Default, &key(0), &"v".repeat(LONG_VALUE_BYTES))];
    shapes.push(Shape {
        name: "a long value is put".to_owned(),
        held: numbered_table(&[Cf::Default], 1),
        changes: long,
    });
    let large_batch = (0..6).map(|n| put(Cf::Default, &key(n), &"v".repeat(LONG_VALUE_BYTES))).collect();
    let name = "six long values are put at once".to_owned();
    shapes.push(Shape { name, held: numbered_table(&[Cf::Default], 1), changes: large_batch });
    for (from, to, reason) in [(7, 2, "its end is before its start"), (100, 200, "it contains no keys")] {
        let name = format!("a range is deleted, and {reason}");
        shapes.push(Shape {
            name,
            held: numbered_table(&[Cf::Write], 9),
            changes: vec![delete_range(Cf::Write, from, to)],
        });
    }
    let empty = vec![put(Cf::Lock, &key(0), "")];
    shapes.push(Shape {
        name: "an empty value is put".to_owned(),
        held: numbered_table(&[Cf::Lock], 1),
        changes: empty,
    });
    shapes
}
