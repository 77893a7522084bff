//! Draws a [`Trace`] as a space-time diagram in one self-contained HTML file.
//!
//! | file | what |
//! |---|---|
//! | `page.html` | the empty skeleton of the page |
//! | `page.css` | the light and dark styles |
//! | `model.js` | the order of events, the matching of sends to deliveries, and the causal past of a failure |
//! | `transactions.js` | the view of transactions, with one lane per client, and its filters |
//! | `draw.js` | the diagram, as SVG with one lane per node |
//! | `state.js` | the panel with the state at the cursor |
//! | `page.js` | the event list, its address and search, and keyboard shortcuts |
//!
//! The trace is embedded in the page as JSON. The scripts insert its strings into the document only as text,
//! never as markup, because a trace contains output of student code.

#[cfg(test)]
mod browser_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;
use verdict::{Event, EventKind, Trace};

const HTML: &str = include_str!("page.html");
const CSS: &str = include_str!("page.css");
const SCRIPTS: [&str; 5] = [
    include_str!("model.js"),
    include_str!("transactions.js"),
    include_str!("draw.js"),
    include_str!("state.js"),
    include_str!("page.js"),
];

/// The content security policy, with which the browser stops the page from loading or sending anything.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

/// Maximum number of events in the HTML diagram of a run. More would overwhelm both the browser and the
/// reader.
const EVENTS_MAX: usize = 10_000;

/// Number of events after the first violation that are kept when a trace is truncated.
const EVENTS_AFTER: usize = 500;

/// Returns an HTML page that shows the simulation run `trace`. The output is deterministic. If the trace has
/// more than 10,000 events, the page shows only 10,000 of them, including the first violation, and says so.
/// Earlier requests of transactions and changes of regions are shown in addition, again up to 10,000.
pub fn render(trace: &Trace) -> String {
    page(&to_json(trace))
}

/// Returns a page that numbers the events of `trace` as steps, and asks the reader to find the wrong one. `notes` are
/// further sentences about the run. The page holds all of `trace`, which therefore must not have a verdict.
pub fn render_question(trace: &Trace, notes: &[String]) -> String {
    let mut value = to_json(trace);
    value["question"] = notes.into();
    page(&value)
}

/// Returns all events of `trace` as text, one on each line, with the numbers that the page shows.
pub fn text(trace: &Trace) -> String {
    let line = |(event, number): (&Event, Option<usize>)| {
        let Event { at_us, node, role, term, last, durable, commit, .. } = *event;
        let number = number.map_or(String::new(), |number| number.to_string());
        let name = if node == 0 { "--".to_owned() } else { format!("n{node}") };
        let line = format!("{number:>5} {:>9.3} ms  {name}  {}", at_us as f64 / 1_000.0, event.text);
        let has_state = node != 0 && role != '-' && !matches!(event.kind, EventKind::Output);
        let disk = durable.map_or(String::new(), |index| format!("disk {index}, "));
        let state = format!("  [{role}, term {term}, last {last}, {disk}commit {commit}]");
        format!("{line}{}\n", if has_state { &state } else { "" })
    };
    trace.events.iter().zip(numbers(trace)).map(line).collect()
}

/// Numbers the events of `trace` from 1. Printed lines get no number, so that adding one moves no event.
fn numbers(trace: &Trace) -> Vec<Option<usize>> {
    let mut numbers = 1..;
    let number = |event: &Event| if matches!(event.kind, EventKind::Output) { None } else { numbers.next() };
    trace.events.iter().map(number).collect()
}

#[derive(serde::Serialize)]
struct Numbered<'a> {
    number: Option<usize>,
    #[serde(flatten)]
    event: &'a Event,
}

fn page(trace: &Value) -> String {
    // With `<`, `>` and `&` escaped, the JSON is safe inside a `<script>` element.
    let data = trace.to_string().replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026");
    let scripts = SCRIPTS.concat();
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
         <title>TinyKV trace</title>\n<style>\n{CSS}</style>\n</head>\n<body>\n{HTML}\
         <script type=\"application/json\" id=\"trace\">{data}</script>\n\
         <script>\n{scripts}</script>\n</body>\n</html>\n"
    )
}

/// Returns the data that the scripts read.
fn to_json(trace: &Trace) -> Value {
    let window = visible_range(trace);
    let mut kept = earlier_causes(trace, window.start);
    kept.extend(window);
    let numbers = numbers(trace);
    let events =
        Vec::from_iter(kept.iter().map(|&at| Numbered { number: numbers[at], event: &trace.events[at] }));
    serde_json::json!({
        "title": trace.title,
        "replay": trace.replay,
        "nodes": trace.nodes,
        "before": last_events_before(trace, kept.first().copied().unwrap_or(0)),
        "events": events,
        "findings": trace.findings,
        "left_out": trace.events.len() - kept.len(),
    })
}

/// Returns the positions of the transactions' requests and the regions' changes before index `first`. They
/// often cause a violation that is detected only much later, so a truncated trace keeps them.
fn earlier_causes(trace: &Trace, first: usize) -> Vec<usize> {
    let is_cause =
        |at: &usize| matches!(trace.events[*at].kind, EventKind::Transaction(_) | EventKind::Metadata(_));
    let mut causes: Vec<usize> = (0..first).rev().filter(is_cause).take(EVENTS_MAX).collect();
    causes.reverse();
    causes
}

/// Returns, for each node and region, the last event before index `first`, sorted by node and time. These
/// events give the nodes' initial states in a truncated trace.
fn last_events_before(trace: &Trace, first: usize) -> Vec<&Event> {
    let mut seen = BTreeSet::new();
    let earlier = trace.events[..first].iter().rev();
    let mut last: Vec<&Event> =
        earlier.filter(|event| event.node != 0 && seen.insert((event.node, event.region))).collect();
    last.reverse();
    last.sort_by_key(|event| event.node);
    last
}

/// Returns the range of events to show: all if they fit, otherwise a window that ends soon after the first
/// violation or at the end of the trace.
fn visible_range(trace: &Trace) -> std::ops::Range<usize> {
    let total = trace.events.len();
    let first_violation = trace.events.iter().position(|event| matches!(event.kind, EventKind::Violation(_)));
    let end = first_violation.map_or(total, |at| (at + EVENTS_AFTER).max(EVENTS_MAX).min(total));
    end.saturating_sub(EVENTS_MAX)..end
}
