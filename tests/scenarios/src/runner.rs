//! Runs a test with its seeds, and writes its report and its trace.

use std::io::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Once;

use harness::judge::{self, Verdict};
use harness::simulation::{Played, Simulation};
use harness::story;
use labs::report::text::{Page, sanitize, width};
use verdict::{Failure, Knobs, Layers, Operation, PLAN_VERSION, Plan, Trace};

/// The default number of seeds.
const SEEDS: u64 = 5;
/// The maximum number of a test's steps in a report.
const STEPS_SHOWN: usize = 20;

/// A function that runs the test once with a plan, and records its events if the flag is set.
type Play<'a> = &'a (dyn Fn(&Plan, bool) -> Played + Sync);

struct Scenario<'a> {
    knobs: Knobs,
    play: Play<'a>,
}

impl Simulation for Scenario<'_> {
    fn name(&self) -> &'static str {
        "scenario"
    }

    fn draw_plan(&self, seed: u64) -> Plan {
        let (test, faults, operations, schedule) = Default::default();
        Plan {
            version: PLAN_VERSION,
            test,
            noise: seed,
            knobs: self.knobs.clone(),
            faults,
            operations,
            schedule,
        }
    }

    fn play(&self, plan: &Plan, _: Layers, record: bool) -> Played {
        (self.play)(plan, record)
    }

    fn simpler(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

/// Runs the current test. It fails if it reaches a function that is not written yet.
#[track_caller]
pub fn run(knobs: Knobs, play: Play<'_>) {
    static LOGGER: Once = Once::new();
    LOGGER.call_once(harness::output::log_to_stdout);
    let name = std::thread::current().name().unwrap_or("scenario").to_owned();
    let (scenario, seeds) = (Scenario { knobs, play }, seeds());
    let wants_trace = number("TRACE").is_some_and(|value| value > 0);
    for seed in seeds.clone() {
        let is_first = seed == *seeds.start();
        let outcome = judge::run(&scenario, &scenario.draw_plan(seed), Layers::ALL, is_first, wants_trace);
        let replay = format!("SEED={seed} cargo test --profile quick -p scenarios {name}");
        let is_last = seed == *seeds.end() || !matches!(outcome.verdict, Verdict::Passed);
        if let Some(trace) = outcome.trace.filter(|_| is_last) {
            write_trace(&Trace { title: name.clone(), replay: replay.clone(), ..*trace });
        }
        match outcome.verdict {
            Verdict::Passed => {}
            Verdict::NotImplemented(function) => {
                panic!(
                    "{name} cannot run, because a function is not implemented yet: {function}\n\
                     `cargo test` without options names the function to write first."
                )
            }
            Verdict::Failed(failure) => {
                panic!("{name} fails with seed {seed}\n{}", report(&failure, &replay))
            }
        }
    }
}

fn seeds() -> RangeInclusive<u64> {
    let count = number("SEEDS").unwrap_or(SEEDS);
    assert!(count > 0, "SEEDS must be at least 1");
    number("SEED").map_or(0..=count - 1, |seed| seed..=seed)
}

fn number(variable: &str) -> Option<u64> {
    let value = std::env::var(variable).ok().filter(|value| !value.is_empty())?;
    Some(value.parse().unwrap_or_else(|_| panic!("{variable} must be a whole number, but is {value:?}")))
}

fn report(failure: &Failure, replay: &str) -> String {
    let (mut page, cause) = (Page::new(width()), &failure.findings[0]);
    page.item("promised", &cause.promised);
    page.item("seen", &sanitize(&cause.seen));
    page.item("why", &cause.why);
    page.item("read", &cause.section);
    if cause.layer != "exact" && cause.layer != "panic" {
        page.item("rule", &format!("{} {} ({})", cause.rule, cause.title, cause.layer));
    }
    for advice in &failure.findings[1..] {
        page.item("perhaps", &format!("{} ({}): {}", advice.title, advice.section, advice.seen));
    }
    page.item("steps", "the last steps of your test");
    story::take_last(STEPS_SHOWN, "").0.iter().for_each(|line| page.hanging(4, 14, line));
    page.item("story", "events before the failure, oldest first");
    failure.story.iter().for_each(|line| page.hanging(4, 18, &sanitize(line)));
    page.command("replay", replay);
    page.command("picture", &format!("TRACE=1 {replay}"));
    anstream::adapter::strip_str(&page.text).to_string()
}

fn write_trace(trace: &Trace) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let file = format!("target/trace/{}.html", trace.title.replace("::", "-"));
    std::fs::create_dir_all(root.join("target/trace"))
        .and_then(|()| std::fs::write(root.join(&file), labs::trace::render(trace)))
        .unwrap_or_else(|error| panic!("cannot write {file}: {error}"));
    notify(&format!("wrote {file} (open it in a browser)"));
}

/// Prints a line even if the test passes, in which case `cargo test` hides the output of `eprintln!`.
fn notify(line: &str) {
    _ = writeln!(std::io::stderr().lock(), "{line}");
}
