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

#[test]
fn a_panic_report_names_the_functions_of_the_raft_crate_on_the_stack() {
    use std::backtrace::Backtrace;
    use std::hash::{Hash, Hasher};

    struct Capturer(harness::panics::Panic);
    impl Hasher for Capturer {
        fn write(&mut self, _: &[u8]) {
            self.0.stack = Some(Backtrace::force_capture().into());
        }

        fn finish(&self) -> u64 {
            0
        }
    }
    let mut capturer = Capturer(Default::default());
    raft::LogId::default().hash(&mut capturer);
    let (findings, _) =
        super::report::findings(&super::failure::Wrong::Panicked { panic: capturer.0, node: 1 }, Vec::new());
    assert_eq!(findings[0].seen, ": \nBacktrace, innermost function first:\n  raft::types::LogId::hash");
}
