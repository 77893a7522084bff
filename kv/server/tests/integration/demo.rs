//! Tests the demonstration of `make demo`. The program `tinyscheduler-server` must be in the same directory
//! as `tinykv-demo`; `cargo test --workspace` builds both.

use std::process::Command;

/// Returns the word that follows `prefix` in `text`.
fn word_after<'a>(text: &'a str, prefix: &str) -> &'a str {
    let (_, rest) = text.split_once(prefix).unwrap_or_else(|| panic!("{prefix:?} is not in\n{text}"));
    rest.split([' ', ',']).next().unwrap()
}

#[test]
fn the_demo_interrupts_its_writes_and_loses_none() {
    // Part 2b runs with one region. Part 4c splits it first, so that two stores lead a region each.
    for part in ["2b", "4c"] {
        let mut demo = Command::new(env!("CARGO_BIN_EXE_tinykv-demo"));
        let output = demo.args(["--once", "--part", part]).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() && text.contains("No acknowledged write was lost."), "{text}");

        // A write waits for an election only if the killed store led the region that receives it.
        let waited: f64 = word_after(&text, "writes resume after ").parse().unwrap();
        assert!(waited >= 0.05, "the kill did not interrupt the writes:\n{text}");
        let killed = word_after(&text, "kill -9 for store ");
        assert!(!text.contains(&format!("store {killed} is the new leader")), "{text}");
    }
}
