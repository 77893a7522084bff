//! Tests the generation of mutants, which are copies of the code with one small deliberate change. The tests
//! run on a source tree of a few files.
//!
//! They check that each function is assigned to the right part of the course. They also check the TOML entry
//! that the tool prints for listing a mutant: it must match that mutant and no other.

use std::path::{Path, PathBuf};

use staff::mutants::legal::List;
use staff::mutants::{mutant, owned};
use stamper::Stamper;

fn golden_course() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../stamper/tests/golden/in")
}

#[test]
fn a_helper_called_only_by_holes_is_mutated_with_their_part() {
    let stamper = Stamper::new(&golden_course()).unwrap();
    let owned = owned::owned(&golden_course(), &stamper).unwrap();
    assert_eq!(owned.get("mini::helper").map(String::as_str), Some("2"));
    assert_eq!(owned.get("mini::shelf::Shelf::free").map(String::as_str), Some("1"));
    assert!(!owned.contains_key("mini::doubled"));
}

#[test]
fn an_exemption_entry_matches_one_mutant_and_is_stale_without_it() {
    let stamper = Stamper::new(&golden_course()).unwrap();
    let mutants = mutant::all(&golden_course(), &stamper).unwrap();
    assert!(mutants.len() > 10);
    for mutant in &mutants {
        let list: List = toml::from_str(&mutant::entry(mutant)).unwrap();
        assert_eq!(mutant::listed(&list.mutants[0], &stamper, &mutants).unwrap()[0].key(), mutant.key());
        let others: Vec<_> = mutants.iter().filter(|other| other.key() != mutant.key()).cloned().collect();
        assert!(mutant::listed(&list.mutants[0], &stamper, &others).is_err());
    }
}
