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
fn a_trace_page_loads_no_external_resource() {
    // The only URL in the page is the SVG namespace, which browsers do not fetch.
    let page = render(&figure_8()).replace("http://www.w3.org/2000/svg", "");
    for external_reference in [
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
        assert!(!page.contains(external_reference), "the page contains {external_reference}");
    }
    assert!(page.contains("default-src 'none'"), "the policy is there");
}

#[test]
fn a_trace_page_embeds_every_event() {
    let trace = figure_8();
    let events: Vec<Event> = serde_json::from_value(embedded(&render(&trace))["events"].clone()).unwrap();
    assert_eq!(format!("{events:?}"), format!("{:?}", trace.events));
}

#[test]
fn a_printed_line_changes_no_number_of_an_event() {
    let mut trace = figure_8();
    let count = trace.events.len();
    trace.events.insert(1, Event { kind: EventKind::Output, ..trace.events[0].clone() });
    let events = &embedded(&render(&trace))["events"];
    assert_eq!([&events[1]["number"], &events[count]["number"]], [&serde_json::Value::Null, &count.into()]);
    assert!(super::text(&trace).lines().last().unwrap().trim_start().starts_with(&format!("{count} ")));
}

#[test]
fn the_same_trace_renders_the_same_page() {
    assert_eq!(render(&figure_8()), render(&figure_8()));
}

#[test]
fn html_in_trace_texts_is_escaped() {
    let injection =
        "</script><script>alert(1)</script><img src=x onerror='alert(2)'> & \"quotes\" \u{2028} <!--";
    let mut builder = TraceBuilder::new(injection, 1);
    builder.start(1).add_event(1, EventKind::Client, injection);
    let mut trace = builder.finish(figure_8().findings);
    trace.replay = injection.to_owned();
    trace.findings[0].seen = injection.to_owned();
    let page = render(&trace);
    let scripts = page.matches("<script").count();
    assert_eq!(scripts, render(&figure_8()).matches("<script").count(), "no script came with the texts");
    assert!(!page.contains("<img"));
    assert!(!page.contains("alert(1)</"));
    let data = embedded(&page);
    assert_eq!(data["title"], injection);
    assert_eq!(data["replay"], injection);
    assert_eq!(data["events"][1]["text"], injection);
    assert_eq!(data["findings"][0]["seen"], injection);
}

#[test]
fn page_scripts_use_no_html_injection_sink() {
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
fn a_long_trace_is_truncated_and_counts_the_omitted_events() {
    let data = embedded(&render(&long_trace(EVENTS_MAX + 77)));
    assert_eq!(data["events"].as_array().unwrap().len(), EVENTS_MAX);
    assert_eq!(data["left_out"], 77);
    assert_eq!(embedded(&render(&long_trace(500)))["left_out"], 0);
}

#[test]
fn a_truncated_trace_keeps_the_earlier_state_of_each_node() {
    let data = embedded(&render(&long_trace(EVENTS_MAX + 500)));
    let roles: Vec<_> = data["before"].as_array().unwrap().iter().map(|event| &event["role"]).collect();
    assert_eq!(roles, ["L", "F", "F", "F", "F"]);
    assert_eq!(embedded(&render(&figure_8()))["before"], serde_json::json!([]));
}

#[test]
fn a_truncated_trace_keeps_its_first_violation() {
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
fn an_empty_trace_renders_a_complete_page() {
    assert!(render(&Trace::default()).ends_with("</html>\n"));
}

/// Tests that a short and a long trace both render as complete HTML documents. Also writes the two pages to
/// `target/trace`, for inspection in a browser.
#[test]
fn short_and_long_traces_render_complete_html_documents() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/trace");
    std::fs::create_dir_all(&dir).unwrap();
    for (name, trace) in [("figure-8.html", figure_8()), ("long.html", long_trace(EVENTS_MAX))] {
        let page = render(&trace);
        std::fs::write(dir.join(name), &page).unwrap();
        assert!(page.to_lowercase().starts_with("<!doctype html>") && page.ends_with("</html>\n"), "{name}");
    }
}
