//! Tests the trace viewer in Chromium.

use verdict::{Event, EventKind, Trace};

use super::fixture::{TraceBuilder, figure_8, long_trace};
use super::render;

/// Functions on the window `page`, for the scripts of the tests.
const HELPERS: &str = r#"
let page;
const find = (selector) => page.document.querySelector(selector);
const press = (key, target = page.document.body) => target.dispatchEvent(new page.KeyboardEvent("keydown", { key, bubbles: true }));
const selected = () => find('[aria-selected="true"]');
const heading = () => find("aside h2").firstChild.textContent;
const cells = (node) => [...find("aside tbody").querySelectorAll("tr:not(.logrow)")[node - 1].cells];
const state = (node) => cells(node).map((cell) => cell.textContent + (cell.className ? "!" : "")).join("|");
const isInView = (element) => {
  const { left, top, height } = element.getBoundingClientRect();
  return element.contains(page.document.elementFromPoint(left + 30, top + height / 2));
};
"#;

/// Checks that `script` returns the `expected` values, if it runs beside `trace.html` with `trace`.
#[track_caller]
fn check(trace: &Trace, script: &str, expected: &str) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("trace.html"), render(trace)).unwrap();
    match launcher::run_in_browser(folder.path(), &format!("{HELPERS}{script}")).unwrap() {
        Some(seen) => assert_eq!(seen, expected),
        None => launcher::skip("chromium is not installed"),
    }
}

/// Returns a run in which the last of five stores panics in the round that handles a heartbeat.
fn panic_after_a_heartbeat() -> Trace {
    let mut t = TraceBuilder::new("panic", 5);
    (1..=5).for_each(|node| _ = t.start(node).append(node, 0, 1).sync(node));
    let heartbeat = t.role(1, 'L', 1).send(1, 5, "MsgHeartbeat", "");
    t.receive(heartbeat, 5, 1, "MsgHeartbeat", "").add_event(5, EventKind::Tick, "runs a round");
    t.add_event(5, EventKind::Violation(0), "panic").finish(figure_8().findings)
}

#[test]
fn a_disk_is_shown_only_as_far_as_it_is_known() {
    let mut t = TraceBuilder::new("disks", 1);
    t.start(1).append(1, 0, 1).add_event(1, EventKind::Report, "in region 7").add_event(
        1,
        EventKind::Report,
        "in 8",
    );
    let mut trace = t.sync(1).crash(1).start(1).crash(1).finish(Vec::new());
    (trace.events[1].region, trace.events[2].region) = (7, 8);
    trace.events[3..6].iter_mut().for_each(|event| event.durable_by_region = [(7, 12), (8, 47)].into());
    let script = r#"
        const seen = [];
        for (const number of [4, 5, 6, 7]) {
          page = await open(`trace.html?region=8#e${number}`);
          seen.push(`${cells(1)[1].lastChild.textContent} ${state(1).split("|")[5]}`);
        }
        return seen;"#;
    check(&trace, script, "F 0 47!,down 47,no peer 47,down ");
}

#[test]
fn stepping_back_from_a_panic_reaches_the_heartbeat_that_caused_it() {
    let script = r##"
        page = await open("trace.html");
        return [1, 2].map(() => (press("k"), find("#now").textContent));"##;
    check(&panic_after_a_heartbeat(), script, "runs a round,receives MsgHeartbeat from 1");
}

#[test]
fn the_address_and_the_selection_agree() {
    let mut trace = figure_8();
    trace.events.insert(21, Event { kind: EventKind::Output, ..trace.events[20].clone() });
    let script = r#"
        page = await open("trace.html#e21");
        const look = () => `${page.location.hash} ${heading()} ${isInView(selected())}`;
        const seen = [look()];
        for (const key of "chhcj") press(key);
        seen.push(look());
        page = await open(`trace.html${page.location.hash}`);
        return [...seen, look()];"#;
    check(&trace, script, "#e21 Event 21 true,#e21.1 Printed line true,#e21.1 Printed line true");
}

#[test]
fn no_filter_moves_the_selection() {
    let script = r#"
        page = await open("trace.html#e21");
        return [..."chch"].map((key) => (press(key), heading()));"#;
    check(&figure_8(), script, "Event 21,Event 21,Event 21,Event 21");
}

#[test]
fn the_search_finds_events_that_are_not_rendered() {
    let mut trace = long_trace(9_000);
    [3_000, 8_000].into_iter().for_each(|at| trace.events[at].text += " [42@6]");
    let script = r##"
        page = await open("trace.html");
        press("/");
        const search = page.document.activeElement;
        search.value = "42@";
        search.dispatchEvent(new page.Event("input"));
        const next = () => (press("Enter", search), `${heading()}: ${find("#matches").textContent} ${isInView(selected())}`);
        return [next(), next()];"##;
    check(&trace, script, "Event 3001: 1 of 2 matches true,Event 8001: 2 of 2 matches true");
}

#[test]
fn the_violation_and_the_state_of_its_node_are_visible_in_half_a_screen() {
    let script = r##"
        page = await open("trace.html#e14", { width: 683 });
        const style = (element) => page.getComputedStyle(element);
        const seen = [style(selected().querySelector(".faint")).color === style(selected().querySelector(".text")).color];
        seen.push(isInView(find("tr.own")));
        const [panel, top] = [find("aside"), find("aside").scrollTop];
        press("K");
        seen.push(panel.scrollTop < top);
        return seen;"##;
    check(&panic_after_a_heartbeat(), script, "true,true,true");
}

#[test]
fn moving_the_focus_to_the_toolbar_keeps_the_selection_in_view() {
    let script = r##"
        const seen = [];
        for (const width of [683, 1366]) {
          page = await open("trace.html#e400", { width });
          const top = page.scrollY;
          find("#ask").focus();
          seen.push(page.scrollY === top && isInView(selected()));
        }
        return seen;"##;
    check(&long_trace(900), script, "true,true");
}

#[test]
fn a_wrong_response_opens_its_region_with_the_syncs_of_that_region() {
    let mut t = TraceBuilder::new("regions", 1);
    t.start(1).wait(1_000).add_event(1, EventKind::Sync, "syncs kvdb");
    t.add_event(1, EventKind::Report, "has installed a snapshot");
    t.wait(1_000).add_event(1, EventKind::Client, "client 4 receives: get k7 → nothing");
    t.wait(1_000).add_event(1, EventKind::Sync, "syncs raftdb").add_event(1, EventKind::Report, "a snapshot");
    let mut trace = t.add_event(0, EventKind::Violation(0), "H3").finish(figure_8().findings);
    let ms = trace.events[3].at_us as f64 / 1_000.0;
    trace.findings[0].seen = format!("client 4: get k7, sent at 0.001 ms, returned at {ms:.3} ms: nothing");
    [(2, 7), (3, 7), (5, 8)].into_iter().for_each(|(at, region)| trace.events[at].region = region);
    let script = r##"
        page = await open("trace.html");
        const seen = [find("#region").value, Boolean(find("#row-e2")), Boolean(find("#row-e5"))];
        find(".goto").click();
        seen.push(heading());
        for (const words of ["snapshot", "#5"]) {
          find("#search").value = words;
          find("#search").dispatchEvent(new page.Event("input"));
          seen.push(find("#matches").textContent);
        }
        return seen.join("|");"##;
    check(&trace, script, "7|true|false|Event 4|1 match, and 1 in region 8|1 match");
}

#[test]
fn no_row_overlaps_the_next() {
    let mut t = TraceBuilder::new("long words", 3);
    for length in 1..60 {
        t.add_event(1, EventKind::Report, &vec!["W".repeat(length % 30 + 1); length / 10 + 2].join(" "));
    }
    let script = r#"
        page = await open("trace.html", { width: 1366 });
        const rows = [...page.document.querySelectorAll(".row")].map((row) => row.getBoundingClientRect());
        return [rows.length, rows.slice(1).filter((row, k) => row.top + 4 < rows[k].bottom).length];"#;
    check(&t.finish(Vec::new()), script, "59,0");
}

#[test]
fn the_page_opens_at_its_selection_and_says_if_the_address_names_no_event() {
    let mut trace = long_trace(900);
    trace.events.push(Event { kind: EventKind::Violation(0), ..trace.events[899].clone() });
    trace.findings = figure_8().findings;
    let script = r##"
        const seen = [];
        for (const hash of ["", "#e99999"]) {
          page = await open(`trace.html${hash}`);
          const isVisible = selected() !== null && isInView(selected());
          seen.push(`${page.location.hash} ${isVisible} ${find("#notice").textContent.includes("no event #99999")}`);
        }
        return seen;"##;
    check(&trace, script, " true false,#e99999 true true");
}

#[test]
fn stepping_keeps_the_selection_in_view_at_twice_the_size() {
    let script = r#"
        page = await open("trace.html#e400", { width: 683, height: 330 });
        return [..."j".repeat(20) + "k".repeat(40)].filter((key) => (press(key), !isInView(selected()))).length;"#;
    check(&long_trace(900), script, "0");
}

#[test]
fn the_search_finds_what_the_rows_show() {
    let script = r##"
        page = await open("trace.html#e13");
        const row = selected().querySelector(".text").textContent;
        return ["n5 receives", "N5  runs a", row, "n4 receives"].map((words) => {
          find("#search").value = words;
          find("#search").dispatchEvent(new page.Event("input"));
          return find("#matches").textContent.replace("1 of ", "");
        });"##;
    check(&panic_after_a_heartbeat(), script, "1 match,1 match,1 match,0 matches");
}

#[test]
fn a_hunt_opens_with_the_events_of_all_nodes() {
    let mut trace = panic_after_a_heartbeat();
    trace.findings[0].rule.clear();
    let script = r##"
        page = await open("trace.html");
        return find("#causal").getAttribute("aria-pressed");"##;
    check(&trace, script, "false");
}
