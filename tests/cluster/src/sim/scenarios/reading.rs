//! Chooses the sections of the book that the failure report of a simulation recommends.
//!
//! A rule names the section that introduces it, which is mostly in the chapter of part 2b. A student who
//! violates the rule in a later part has passed 2b, so the cause is more likely in that later part.

use super::profile::{Regions, StoreTest};

const LOG: &str = "2b-store.md#log";
const SAVE: &str = "2b-store.md#save";
const READY: &str = "2b-store.md#ready";
const COMPACT: &str = "2c-store.md#compact";
const GENERATE: &str = "2c-store.md#generate";
const INSTALL: &str = "2c-store.md#install";
const MEMBERS: &str = "3b-regions.md#members";
const SPLIT: &str = "3b-regions.md#split";
const STALE_PEERS: &str = "3b-regions.md#strangers";
const POWER: &str = "3b-regions.md#power";
const GET: &str = "4b-commit.md#get";
const PREWRITE: &str = "4b-commit.md#prewrite";
const SCAN: &str = "4c-recovery.md#scan";
const STATUS: &str = "4c-recovery.md#status";
const ROLLBACK: &str = "4c-recovery.md#rollback";
const RESOLVE: &str = "4c-recovery.md#resolve";

/// The sections for each part and rule. A row holds the part, the ids of some rules, and their sections. A
/// rule of the store without a row keeps its own sections.
#[rustfmt::skip]
const SECTIONS: &[(&str, &[&str], &[&str])] = &[
    ("2c-store", &["S1", "S2", "SX1", "S14", "S15", "H1", "H2", "H3", "SL2"], &[GENERATE, INSTALL]),
    ("2c-store", &["S3", "S20", "SC1", "SC2", "R5", "R7"], &[COMPACT, INSTALL]),
    ("2c-store", &["S12", "S13",  "SL1", "SL3", "SB1", "SB2", "SB3"], &[INSTALL]),
    ("2c-store", &["R6", "R8", "R9", "R10", "R11", "R12"], &[INSTALL]),
    ("3b", &["S24", "R1", "R3", "R4", "R5", "R12"], &[MEMBERS]),
    ("3b", &["S8", "S9", "SL7", "SL1", "SL2", "SB2", "R6", "R8", "R14"], &[MEMBERS, STALE_PEERS]),
    ("3b", &["S1", "S2", "S4", "S7", "S14", "S15", "S20", "SX1", "SL8"], &[SPLIT]),
    ("3b", &["S6", "S12", "S13", "S17", "SL3", "SL9", "SC2", "SC4", "H1", "H2", "H3"], &[MEMBERS, SPLIT]),
    ("3b", &["S3", "SC1"], &[SPLIT, POWER]),
    ("4c", &["H4"], &[SCAN, GET]),
    ("4c", &["H5"], &[ROLLBACK, PREWRITE]),
    ("4c", &["H6", "H7"], &[STATUS, ROLLBACK, RESOLVE]),
    ("4c", &["SL3"], &[STATUS, RESOLVE]),
];

/// The sections for a rule of Raft that has no row. The Raft core has passed its own tests, so the likely cause
/// is how the store persists its state.
const PERSISTENCE: &[&str] = &[SAVE, LOG, READY];

/// The sections that list, for each rule, the functions of a part that typically violate it.
const DEBUGGING_SECTIONS: &[(&str, &str)] =
    &[("3b", "3b-regions.md#from-a-rule-to-a-function"), ("4c", "4c-recovery.md#from-a-rule-to-a-function")];

/// Returns the sections to read after a run of `test` has violated the rule with the id `rule`, separated by
/// commas. Returns `None` if the chapter of the test's part has no fitting section.
pub fn book_sections_for(test: &StoreTest, rule: &str) -> Option<String> {
    let (part, _) = test.name.split_once("::")?;
    let row = SECTIONS.iter().find(|(row_part, rules, _)| *row_part == part && rules.contains(&rule));
    let is_raft_rule = raft_tests::check::rules::RULES.iter().any(|known| known.id == rule);
    let sections = row.map(|(.., sections)| *sections).or(is_raft_rule.then_some(PERSISTENCE))?;
    // A test that only splits regions cannot fail because of a membership change, and the reverse.
    let is_applicable = |section: &&'static str| match (test.profile.regions, *section) {
        (Regions::Splits, MEMBERS | STALE_PEERS) => SPLIT,
        (Regions::Members, SPLIT) => MEMBERS,
        (_, section) => section,
    };
    let mut sections: Vec<&str> = sections.iter().map(is_applicable).collect();
    sections.dedup();
    sections.extend(
        DEBUGGING_SECTIONS.iter().filter(|(row_part, _)| *row_part == part).map(|(_, section)| *section),
    );
    Some(sections.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::profile::Profile;
    use super::*;

    #[test]
    fn a_report_names_the_sections_that_its_test_exercises() {
        let sections_of = |name, regions, rule| {
            book_sections_for(&StoreTest::new(name, Profile::CALM.regions(regions)), rule)
        };
        assert_eq!(
            sections_of("3b::splits", Regions::Splits, "SL1"),
            Some(format!("{SPLIT}, {}", DEBUGGING_SECTIONS[0].1))
        );
        assert_eq!(
            sections_of("3b::members", Regions::Members, "S12"),
            Some(format!("{MEMBERS}, {}", DEBUGGING_SECTIONS[0].1))
        );
        assert_eq!(sections_of("2c-store::chaos", Regions::One, "SL1").as_deref(), Some(INSTALL));
        assert_eq!(sections_of("2b::chaos", Regions::One, "SL1"), None);
        assert_eq!(sections_of("2b::chaos", Regions::One, "R7"), Some(PERSISTENCE.join(", ")));
    }

    #[test]
    fn every_section_and_rule_exists() {
        let book = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src");
        let topics = SECTIONS.iter().flat_map(|(.., sections)| *sections).chain(PERSISTENCE);
        for section in topics.chain(DEBUGGING_SECTIONS.iter().map(|(_, section)| section)) {
            let (page, anchor) = section.split_once('#').unwrap();
            let page = std::fs::read_to_string(book.join(page)).unwrap().to_lowercase();
            assert!(page.contains(&format!("# {}\n", anchor.replace('-', " "))), "{section}");
        }
        let rules =
            [crate::check::rules::RULES, crate::sim::world::laws::RULES, raft_tests::check::rules::RULES];
        for id in SECTIONS.iter().flat_map(|(_, rules, _)| *rules) {
            assert!(rules.concat().iter().any(|rule| rule.id == *id), "{id}");
        }
    }
}
