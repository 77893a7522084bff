//! Damages each field of a journal's batches, and checks what remains after `accept_loss`.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use proptest::prelude::*;

use super::super::{Cf, Engine, FjallEngine, Read, WriteBatch};
use super::{copy_directory, flush_and_compact, journals, written_length};

const CFS: [Cf; 2] = [Cf::Default, Cf::Lock];
/// The lengths of the fields of a batch's header and footer.
const HEADER: [usize; 3] = [1, 4, 8];
const FOOTER: [usize; 3] = [1, 8, 4];

/// A batch's writes, each with its column family, its key and whether it is a put, and the column family that is
/// flushed afterwards. A put's value is the number of its batch.
type Batch = (BTreeMap<(Cf, u8), bool>, Option<Cf>);

fn history() -> impl Strategy<Value = Vec<Batch>> {
    let cf = || prop::sample::select(&CFS[..]);
    let writes = prop::collection::btree_map((cf(), 0..2u8), prop::bool::weighted(0.7), 1..3);
    prop::collection::vec((writes, prop::option::weighted(0.4, cf())), 3..6)
}

/// Returns the batch's number and the bytes of each field in the journal of `history`.
fn fields(history: &[Batch]) -> Vec<(usize, Range<usize>)> {
    let (mut fields, mut end) = (Vec::new(), 0);
    for (number, (writes, _)) in history.iter().enumerate() {
        let items = writes.values().flat_map(|is_put| [1, 1, 1, 8, 2, 4, 4, 1, usize::from(*is_put)]);
        for length in HEADER.into_iter().chain(items).chain(FOOTER).filter(|length| *length > 0) {
            fields.push((number, end..end + length));
            end += length;
        }
    }
    fields
}

/// Writes `history` to a new engine at `path`. Removes its journal, and returns the contents.
fn write(path: &Path, history: &[Batch]) -> Vec<u8> {
    let engine = FjallEngine::open(path, &CFS).unwrap();
    for (number, (writes, flushed)) in history.iter().enumerate() {
        let mut batch = WriteBatch::new();
        for (&(cf, key), &is_put) in writes {
            if is_put { batch.put(cf, vec![key], vec![number as u8]) } else { batch.delete(cf, vec![key]) }
        }
        engine.write(batch).unwrap();
        engine.sync().unwrap();
        flushed.inspect(|cf| flush_and_compact(&engine, *cf));
        engine.maintain_table_files().unwrap();
    }
    drop(engine);
    let file = journals(path).remove(0);
    let journal = fs::read(&file).unwrap()[..written_length(&file) as usize].to_vec();
    fs::remove_file(file).unwrap();
    journal
}

/// Checks that no key is older than it was after the batches that are in tables or in `kept`.
fn check_values(engine: &FjallEngine, history: &[Batch], kept: Range<usize>) -> Result<(), String> {
    for (cf, key) in CFS.into_iter().flat_map(|cf| [(cf, 0), (cf, 1)]) {
        let flushed_end =
            history.iter().rposition(|(_, flushed)| *flushed == Some(cf)).map_or(0, |last| last + 1);
        let mut allowed = vec![None];
        for (number, (writes, _)) in history.iter().enumerate() {
            let Some(is_put) = writes.get(&(cf, key)) else { continue };
            if number < flushed_end || kept.contains(&number) {
                allowed.clear();
            }
            allowed.push(is_put.then_some(number));
        }
        let found = engine.get(cf, &[key]).unwrap().map(|value| usize::from(value[0]));
        if !allowed.contains(&found) {
            return Err(format!("{cf:?} {key} is {found:?}, and may be {allowed:?}"));
        }
    }
    Ok(())
}

/// Flips the bit `bit` of each field in turn, counted cyclically. The first `sealed` batches are in a journal of their
/// own.
fn check_flips(history: &[Batch], sealed: usize, bit: usize) {
    let (image, fields) = (super::directory(), fields(history));
    let journal = write(image.path(), history);
    assert_eq!(journal.len(), fields.last().unwrap().1.end);
    let sealed_bytes = fields.iter().find(|(number, _)| *number == sealed).unwrap().1.start;
    for (number, field) in fields {
        let (copy, mut journal, bit) = (super::directory(), journal.clone(), bit % (8 * field.len()));
        copy_directory(image.path(), copy.path());
        journal[field.start + bit / 8] ^= 1 << (bit % 8);
        for (name, bytes) in [("6.jnl", &journal[..sealed_bytes]), ("7.jnl", &journal[sealed_bytes..])] {
            if !bytes.is_empty() {
                fs::write(copy.path().join("data/db").join(name), bytes).unwrap();
            }
        }
        let case = format!("bit {bit} of the bytes {field:?} in batch {number}");
        FjallEngine::accept_loss(copy.path(), &CFS).expect(&case);
        // If two neighbours have their numbers in the wrong order, either may be the damaged one.
        let kept = if number < sealed { sealed..history.len() } else { 0..number.saturating_sub(1) };
        check_values(&FjallEngine::open(copy.path(), &CFS).expect(&case), history, kept).expect(&case);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4, max_shrink_iters: 20, ..ProptestConfig::default() })]

    #[test]
    fn no_flipped_bit_turns_a_key_back_behind_the_tables(history in history(), sealed in 0..3usize, bit in 0..64usize) {
        check_flips(&history, sealed, bit);
    }
}

/// Returns a batch that puts or deletes `key` in `Cf::Default`.
fn single(key: u8, is_put: bool, is_flushed: bool) -> Batch {
    (BTreeMap::from([((Cf::Default, key), is_put)]), is_flushed.then_some(Cf::Default))
}

#[test]
fn a_raised_sequence_number_does_not_bring_back_an_overwritten_value() {
    for sealed in 0..3 {
        check_flips(&[single(0, true, false), single(0, true, true), single(1, true, false)], sealed, 40);
    }
}

#[test]
fn a_key_stays_deleted_although_no_table_has_the_deletion_any_more() {
    check_flips(&[single(0, true, false), single(1, false, false), single(0, false, true)], 0, 3);
}

#[test]
fn the_copy_of_a_journal_takes_no_space_for_its_padding() {
    let dir = super::directory();
    write(dir.path(), &[single(0, true, false)]);
    fs::File::create(dir.path().join("data/db/0.jnl")).unwrap().set_len(64 << 20).unwrap();
    FjallEngine::accept_loss(dir.path(), &CFS).unwrap();
    assert!(fs::metadata(dir.path().join("before-loss-1/0.jnl")).unwrap().blocks() * 512 < 1 << 20);
}
