//! Tests the HTML page that visualizes a simulation run. The page must contain the whole run, and strings
//! from the run must never be interpreted as HTML.

use verdict::{Event, EventKind, Trace};

use super::fixture::{TraceBuilder, figure_8, long_trace};
use super::{CSS, EVENTS_MAX, SCRIPTS, render};

/// Extracts the trace's JSON from the page.
fn embedded(page: &str) -> serde_json::Value {
    let (_, rest) = page.split_once("id=\"trace\">").expect("the page holds a trace");
    let (data, _) = rest.split_once("</script>").expect("the trace ends");
    serde_json::from_str(data).expect("the trace is JSON")
}

#[test]
fn loads_nothing() {
    // The only URL in the page is the SVG namespace, which browsers do not fetch.
    let page = render(&figure_8()).replace("http://www.w3.org/2000/svg", "");
    for way_out in [
        "http:",
        "https:",
        "//cdn",
        "src=",
        "@import",
        "url(http",
        "<link",
        "fetch(",
        "XMLHttpRequest",
        "import(",
    ] {
        assert!(!page.contains(way_out), "the page contains {way_out}");
    }
    assert!(page.contains("default-src 'none'"), "the policy is there");
}

#[test]
fn holds_every_event() {
    let trace = figure_8();
    let events: Vec<Event> = serde_json::from_value(embedded(&render(&trace))["events"].clone()).unwrap();
    assert_eq!(format!("{events:?}"), format!("{:?}", trace.events));
}

#[test]
fn same_trace_same_page() {
    assert_eq!(render(&figure_8()), render(&figure_8()));
}

#[test]
fn texts_cannot_act_as_markup() {
    let evil = "</script><script>alert(1)</script><img src=x onerror='alert(2)'> & \"quotes\" \u{2028} <!--";
    let mut builder = TraceBuilder::new(evil, 1);
    builder.start(1).add_event(1, EventKind::Client, evil);
    let mut trace = builder.finish(figure_8().findings);
    trace.replay = evil.to_owned();
    trace.findings[0].seen = evil.to_owned();
    let page = render(&trace);
    let scripts = page.matches("<script").count();
    assert_eq!(scripts, render(&figure_8()).matches("<script").count(), "no script came with the texts");
    assert!(!page.contains("<img"));
    assert!(!page.contains("alert(1)</"));
    let data = embedded(&page);
    assert_eq!(data["title"], evil);
    assert_eq!(data["replay"], evil);
    assert_eq!(data["events"][1]["text"], evil);
    assert_eq!(data["findings"][0]["seen"], evil);
}

#[test]
fn scripts_write_text_never_markup() {
    for script in SCRIPTS {
        for sink in [
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "new Function",
            "setHTML",
        ] {
            assert!(!script.contains(sink), "a script uses {sink}");
        }
    }
    assert!(!CSS.contains("</style"));
}

#[test]
fn long_runs_are_cut_and_say_so() {
    let data = embedded(&render(&long_trace(EVENTS_MAX + 77)));
    assert_eq!(data["events"].as_array().unwrap().len(), EVENTS_MAX);
    assert_eq!(data["left_out"], 77);
    assert_eq!(embedded(&render(&long_trace(500)))["left_out"], 0);
}

#[test]
fn nodes_of_a_cut_run_come_in_as_they_were() {
    let data = embedded(&render(&long_trace(EVENTS_MAX + 500)));
    let roles: Vec<_> = data["before"].as_array().unwrap().iter().map(|event| &event["role"]).collect();
    assert_eq!(roles, ["L", "F", "F", "F", "F"]);
    assert_eq!(embedded(&render(&figure_8()))["before"], serde_json::json!([]));
}

#[test]
fn a_cut_run_keeps_its_first_broken_promise() {
    for at in [0, 5_000, EVENTS_MAX, 25_000, 29_999] {
        let mut trace = long_trace(30_000);
        trace.events[at].kind = EventKind::Violation(0);
        let data = embedded(&render(&trace));
        let kept = data["events"].as_array().unwrap();
        assert_eq!(kept.len(), EVENTS_MAX);
        assert!(kept.iter().any(|event| event["kind"]["Violation"] == 0), "broken at {at}");
    }
}

#[test]
fn a_truncated_run_keeps_its_early_transactions_and_region_changes() {
    let mut trace = long_trace(EVENTS_MAX + 500);
    trace.events[20].kind = EventKind::Transaction(Box::default());
    trace.events[30].kind = EventKind::Metadata(Box::default());
    let data = embedded(&render(&trace));
    assert!(data["events"][0]["kind"]["Transaction"].is_object());
    assert!(data["events"][1]["kind"]["Metadata"].is_object());
    assert_eq!(data["left_out"], 498);
}

#[test]
fn an_empty_trace_is_a_page_too() {
    assert!(render(&Trace::default()).ends_with("</html>\n"));
}

/// Tests that a short and a long trace both render as complete HTML documents. Also writes the two pages to
/// `target/trace`, for inspection in a browser.
#[test]
fn pages_of_any_length_are_whole() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/trace");
    std::fs::create_dir_all(&dir).unwrap();
    for (name, trace) in [("figure-8.html", figure_8()), ("long.html", long_trace(EVENTS_MAX))] {
        let page = render(&trace);
        std::fs::write(dir.join(name), &page).unwrap();
        assert!(page.to_lowercase().starts_with("<!doctype html>") && page.ends_with("</html>\n"), "{name}");
    }
}
