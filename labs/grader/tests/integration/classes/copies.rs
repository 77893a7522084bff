//! Possible copies are entries about students, and feedback is held back while a case is open or an address fails.

use grader::class::ledger::Ledger;
use grader::commands::return_feedback::return_feedback;
use grader::results::store::ResultStore;
use grader::similarity::winnowing::SimilarPair;
use grader::sources::collection::{Collection, Remote};

use crate::classes::decisions::acknowledge;
use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, graded};
use crate::classes::stub::{COURSE, Term, config};

/// Stores that all graded commits of the `ring` are similar, as the similarity check does.
fn find_ring(term: &Term, ring: &[&str]) {
    let out = term.path("out");
    let mut ledger = Ledger::open(&out, &ResultStore::open(&out).unwrap()).unwrap();
    let target = ledger.targets.get_mut("project2aa").unwrap();
    let is_in_ring =
        |name: &&String| name.split_once('@').is_some_and(|(student, _)| ring.contains(&student));
    let commits = Vec::from_iter(target.submissions.keys().filter(is_in_ring).cloned());
    let names =
        commits.iter().enumerate().flat_map(|(n, one)| commits[..n].iter().map(move |other| [other, one]));
    let pair = |names: [&String; 2]| SimilarPair {
        names: names.map(String::clone),
        percent: 80,
        places: Default::default(),
    };
    target.similar = names.map(pair).collect();
    ledger.save(&out).unwrap();
}

#[test]
fn a_reviewed_pair_of_students_needs_no_action_whatever_they_push_later() {
    let term = class(&["ann", "bo", "cy"], 0);
    term.push("ann", noon(5), 50).push("bo", noon(5), 50).collect(after(6));
    term.grade_commits("2aa");
    find_ring(&term, &["ann", "bo"]);
    assert_only_entry(&term, "ann and bo");
    let is_marked = || term.read("out/project2aa.html").contains(">reviewed<");
    assert!(!is_marked());
    acknowledge(&term);
    term.rewrite().unwrap();
    assert!(is_marked());
    term.push("ann", noon(7), 40).push("bo", noon(7), 30).push("cy", noon(7), 20).collect(after(7));
    term.grade_commits("2aa");
    find_ring(&term, &["ann", "bo"]);
    assert_eq!((term.entries(), term.rewrite().unwrap().targets[0].similar.len()), (vec![], 1));
    find_ring(&term, &["ann", "bo", "cy"]);
    let entries = term.entries();
    assert!(entries.len() == 2 && entries.iter().all(|entry| entry.contains("and cy")), "{entries:?}");
}

#[test]
fn every_pair_of_a_large_ring_is_listed() {
    let students = Vec::from_iter("abcdefghij".matches(char::is_alphabetic));
    let term = class(&students, 0);
    term.collect(after(6));
    term.grade_commits("2aa");
    find_ring(&term, &students);
    assert_eq!((term.rewrite().unwrap().targets[0].similar.len(), term.entries().len()), (45, 45));
}

#[test]
fn a_withheld_grade_is_neither_imported_nor_returned_until_its_row_is_removed() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 70).push("bo", noon(5), 80).collect(after(6));
    term.put("out/overrides.csv", "student,part,points,reason\nann,2aa,Withheld,case 17");
    let has_left = || {
        push_feedback(&term);
        let files = ["server/ann.git/refs/heads/tinykv-feedback", "out/feedback/project2aa/ann.html"];
        (files.map(|file| term.path(file).exists()), term.read("out/moodle.csv").contains("ann"))
    };
    assert_eq!((graded(&term), has_left()), ("?, 80".into(), ([false; 2], false)));
    assert_only_entry(&term, "case 17");
    term.assert_page_contains("Nothing needs action");
    assert_eq!((term.put("out/overrides.csv", "").cells(), has_left()), ("70, 80".into(), ([true; 2], true)));
    assert_eq!(term.actions(), []);
}

#[test]
fn feedback_does_not_go_to_an_old_address_while_the_new_one_cannot_be_fetched() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 70).push("bo", noon(5), 80).collect(after(6));
    term.grade_commits("2aa");
    let missing = term.path("server/missing.git");
    term.put("roster.csv", format!("login,repository\nann,\nbo,{}", missing.display())).collect(after(7));
    assert_eq!(Vec::from_iter(push_feedback(&term).into_iter().map(|(name, _)| name)), ["bo_2"]);
    let has_feedback = |name| term.path(&format!("server/{name}.git/refs/heads/tinykv-feedback")).exists();
    assert_eq!(["ann", "bo"].map(has_feedback), [true, false]);
}

/// Returns the name and the error of each repository that got no feedback.
fn push_feedback(term: &Term) -> Vec<(String, String)> {
    let collection = Collection::open(&term.path("repos")).unwrap().unwrap();
    let (repositories, served) = ((&collection, &Remote::default()), &mut Default::default());
    return_feedback(repositories, &term.path("out"), "2aa", (&COURSE, &config()), served).unwrap()
}
