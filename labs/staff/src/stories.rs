//! Checks what a student is shown of each planted bug.
//!
//! - The event log of a report ends at the failure.
//! - A report cites no later chapter.
//! - The default view of a trace shows the last message that the failing node received.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Part};
use course::read_text;
use labs::grade::{Options, TestResult};
use stamper::Stamper;
use verdict::{Event, EventKind, Finding, Strength, TestKind};

use crate::grading::{catches, judge, say};
use crate::matrix;
use crate::scope::Scope;
use crate::switchable::{Kind, SwitchableBuild};

/// The folder that receives the trace of each bug.
const FOLDER: &str = "target/stories";
/// The number of seeds with which each simulation looks for a failure.
const SEEDS: u64 = 3;

/// Opens each of the `PAGES` at its violation, and returns the names of those that hide the given event.
const SCRIPT: &str = r"
    const hidden = [];
    for (const [name, violation, cause] of PAGES) {
      const page = await open(`${name}.html#e${violation}`);
      if (!page.document.getElementById(`row-e${cause}`)) hidden.push(name);
    }
    return hidden.join(' ');";

/// Prints the problems, and returns their number.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let (course, parts) = (stamper.course(), scope.parts(stamper.course())?);
    let build = SwitchableBuild::open_for(root, &stamper, &parts)?;
    let unit_tests = Options { kinds: vec![TestKind::Unit], ..Options::bare() };
    let (kinds, seeds) = (vec![TestKind::Simulation], Some(scope.seeds.unwrap_or(SEEDS)));
    let simulations = Options { kinds, seeds, stop_early: true, trace: true, ..Options::bare() };
    std::fs::create_dir_all(root.join(FOLDER)).with_context(|| format!("cannot create {FOLDER}"))?;
    let (mut reports, mut problems, mut pages) = (0, Vec::new(), Vec::new());
    for part in parts {
        let simulated = matrix::caught_by_simulations(root, &part.id)?;
        for bug in build.of(Kind::Bug).filter(|bug| bug.part == part.id && scope.selects(&bug.id)) {
            let mut results = catches(&stamper, part, build.with(bug, part), &unit_tests)?;
            if simulated.contains(&bug.id) {
                results.extend(judge(&stamper, part, build.with(bug, part), &simulations)?.first);
            }
            for result in &results {
                let Some(finding) = result.failure.as_ref().and_then(|failure| failure.findings.first())
                else {
                    continue;
                };
                let mut events = Vec::new();
                if let Some(file) = &result.trace_file {
                    let page = read_text(root.join(file))?;
                    std::fs::write(root.join(FOLDER).join(format!("{}.html", bug.id)), &page)?;
                    events = events_of(&page)?;
                    pages.extend(last_message(&events).map(|(violation, cause)| (&bug.id, violation, cause)));
                }
                let found =
                    later_topic(course, part, finding).into_iter().chain(wrong_end(result, finding, &events));
                problems.extend(found.map(|problem| (&bug.id, format!("{}: {problem}", result.info.name))));
                reports += 1;
            }
        }
    }
    ensure!(
        !pages.is_empty(),
        "no trace was checked: select bugs that a simulation catches, or use more seeds"
    );
    let script = SCRIPT.replace("PAGES", &serde_json::to_string(&pages)?);
    let hidden =
        launcher::run_in_browser(&root.join(FOLDER), &script)?.context("chromium is not installed")?;
    ensure!(!hidden.starts_with("the script failed"), hidden);
    let hiding = pages.iter().filter(|(bug, ..)| hidden.split(' ').any(|name| name == *bug));
    problems.extend(hiding.map(|(bug, _, cause)| (*bug, format!("{FOLDER}/{bug}.html hides event {cause}"))));
    problems.iter().for_each(|(bug, problem)| say('✘', bug, problem));
    println!("stories: checked {reports} reports and {} traces", pages.len());
    Ok(problems.len())
}

/// An event of a trace's page, with the number that it has there. A printed line has none.
#[derive(serde::Deserialize)]
struct Numbered {
    number: Option<usize>,
    #[serde(flatten)]
    event: serde_json::Value,
}

fn events_of(page: &str) -> Result<Vec<(usize, Event)>> {
    #[derive(serde::Deserialize)]
    struct Data {
        events: Vec<Numbered>,
    }
    let data = page.split_once("id=\"trace\">").and_then(|(_, rest)| rest.split_once("</script>"));
    let Data { events } = serde_json::from_str(data.context("the page has no trace")?.0)?;
    let numbered = events.into_iter().filter_map(|Numbered { number, event }| Some((number?, event)));
    numbered.map(|(number, event)| Ok((number, serde_json::from_value(event)?))).collect()
}

fn violation(events: &[(usize, Event)]) -> Option<&(usize, Event)> {
    events.iter().find(|(_, event)| matches!(event.kind, EventKind::Violation(0)))
}

/// Returns the numbers of the violation, and of the last message that its node has received since it started.
fn last_message(events: &[(usize, Event)]) -> Option<(usize, usize)> {
    let (number, violation) = violation(events)?;
    let at_node = events.iter().rev().filter(|(_, event)| event.node == violation.node);
    let mut running =
        at_node.take_while(|(_, event)| !matches!(event.kind, EventKind::Start | EventKind::Crash));
    running
        .find(|(_, event)| matches!(event.kind, EventKind::Receive { .. }))
        .map(|(cause, _)| (*number, *cause))
}

/// Says what `finding` uses from a part after `part`.
fn later_topic(course: &Course, part: &Part, finding: &Finding) -> Option<String> {
    let mut later = course.parts.iter().filter(|other| other.order > part.order);
    later.find_map(|later| {
        let names_ready =
            later.id == "2ac" && [&finding.seen, &finding.promised].iter().any(|text| text.contains("Ready"));
        (names_ready || finding.section.contains(&later.handout))
            .then(|| format!("the report needs part {}: {} ({})", later.id, finding.seen, finding.section))
    })
}

/// Says why the event log of `result` does not end at its failure. `events` are those of its trace, if it has one.
fn wrong_end(result: &TestResult, finding: &Finding, events: &[(usize, Event)]) -> Option<String> {
    let story = &result.failure.as_ref()?.story;
    let Some((_, violation)) = violation(events) else {
        // A unit test has no clock, but each of its scenarios starts a first store or a worker.
        let is_start = |line: &&String| line.starts_with("store 1 of ") && line.contains(" starts; ");
        let is_worker = |line: &&String| line.starts_with("the log GC worker runs");
        let scenarios = story.iter().filter(|line| is_start(line) || is_worker(line)).count();
        return (scenarios > 1).then(|| "the event log has an earlier scenario".to_owned());
    };
    let time = format!("{:.3} ms", violation.at_us as f64 / 1_000.0);
    // These failures are found only at the end of a run.
    let is_late = finding.strength == Strength::Liveness || finding.layer == "history";
    let last = story.last().map_or("", |line| line.trim_start());
    (!is_late && !last.starts_with(&time))
        .then(|| format!("it fails at {time}, but the event log ends with `{last}`"))
}
