//! Tests of the code that explores event orders by random walks and exhaustive search.

use harness::judge::Verdict;
use harness::suite::Search as _;
use verdict::{Cost, Layers};

use super::SearchTest;
use super::hash::VisitedSet;

fn assert_passes(mut test: SearchTest) -> Cost {
    test.walks = 200;
    let (verdict, cost) = test.run(1, Layers::ALL);
    assert!(matches!(verdict, Verdict::Passed), "{}: {verdict:?}", test.name);
    cost
}

#[test]
#[ignore = "runs every graded test: `make test-full ONLY=suites`"]
fn the_search_in_every_scope_reaches_many_events() {
    let tests = [
        SearchTest::election("e"),
        SearchTest::replication("r"),
        SearchTest::ready("y"),
        SearchTest::snapshot("s"),
        SearchTest::membership("m"),
    ];
    for test in tests {
        let cost = assert_passes(test);
        assert!(cost.events > 10_000 && cost.messages > 1_000, "{}: {cost:?}", test.name);
    }
}

#[test]
fn the_same_seed_gives_the_same_search() {
    let test = SearchTest::membership("m");
    assert_eq!(assert_passes(test), assert_passes(test));
}

#[test]
fn visited_set_reports_each_state_as_new_only_once() {
    let mut visited = VisitedSet::new();
    assert!((0..10_000).all(|digest| visited.insert(digest * 7 + 1)));
    assert!((0..10_000).all(|digest| !visited.insert(digest * 7 + 1)));
}
