//! The kill matrix: a table of which test catches each deliberately planted bug, and after how many runs. It
//! also shows which kinds of simulation check, such as invariants or liveness, would catch the bug on their
//! own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Part};
use course::tasks::Tasks;
use labs::grade::build::Effort;
use labs::grade::{Options, TestResult};
use labs::parallel::{self, lock};
use labs::report::scorecard::short;
use progress::Progress;
use serde::{Deserialize, Serialize};
use stamper::Stamper;
use verdict::{Layers, TestKind};

use super::checksum;
use super::grading::{catches, cause};
use super::switchable::{self, Injection, Kind, SwitchableBuild};

/// The Markdown file with the table of which tests catch each planted bug. The book shows its summary.
pub const FILE: &str = "labs/bugs/matrix.md";

/// How reliably the simulations must catch a planted bug that no unit test catches. The buggy code is graded
/// [`BASE_SEEDS`] times, each time with different random seeds. At least this many gradings must catch the
/// bug.
const CATCHES_MIN: u64 = 99;
const BASE_SEEDS: u64 = 100;
/// The reduced number of random runs (seeds) of each simulation when testing a planted bug that a unit test
/// already catches. The full number of runs for all such bugs would take hours.
const REDUCED_SEEDS: u64 = 8;

const NO_LAYERS: Layers = Layers { relation: false, invariants: false, liveness: false, determinism: false };

/// The name of each kind of correctness check in a simulation, with the settings that enable only that kind.
const SINGLE_LAYERS: [(&str, Layers); 4] = [
    ("relation", Layers { relation: true, ..NO_LAYERS }),
    ("invariants", Layers { invariants: true, ..NO_LAYERS }),
    ("liveness", Layers { liveness: true, ..NO_LAYERS }),
    ("determinism", Layers { determinism: true, ..NO_LAYERS }),
];

/// The results for one planted bug.
#[derive(Clone, Serialize, Deserialize)]
struct Row {
    /// The names of the unit tests that fail with this planted bug. ("Exact test" is an older term for a unit
    /// test.)
    exact: Vec<String>,
    /// The first randomized simulation that catches this planted bug, with all correctness checks enabled.
    /// Holds the test's name, the cause of the failure and the number of runs needed. `None` if no simulation
    /// catches it.
    random: Option<Detection>,
    /// Whether each kind of correctness check, such as invariants or liveness, catches this planted bug
    /// alone. To find out, the simulation that caught the bug is repeated with only that kind enabled.
    ///
    /// There is one element per kind, in the order of [`SINGLE_LAYERS`]. It describes the failure, or is
    /// `None` if that kind misses the bug.
    alone: Vec<Option<Detection>>,
    /// The first exhaustive search test that catches this planted bug, with the cause of its failure. `None`
    /// if no exhaustive search catches the bug.
    search: Option<Detection>,
    /// How reliably this planted bug is caught. The buggy code is graded [`BASE_SEEDS`] times with different
    /// random seeds, and this is the number of gradings that fail it. `None` if a unit test catches the bug,
    /// or if the measurement was skipped (`--quick`).
    bases: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Detection {
    test: String,
    by: String,
    runs: u64,
}

impl Detection {
    fn of(result: &TestResult) -> Detection {
        let passed = result.failure.as_ref().map_or(0, |failure| failure.passed_before);
        Detection { test: short(&result.info.name).into(), by: cause(result), runs: passed + 1 }
    }
}

impl Row {
    fn is_caught(&self) -> bool {
        !self.exact.is_empty() || self.random.is_some() || self.search.is_some()
    }

    fn is_caught_reliably(&self) -> bool {
        self.is_caught() && self.bases.is_none_or(|caught| caught >= CATCHES_MIN)
    }
}

/// The results for the planted bugs tested so far, saved so that an interrupted run can resume. They are
/// valid for one build only.
#[derive(Default, Serialize, Deserialize)]
struct SavedRows {
    /// The cache key for `rows`, the saved test results of the planted bugs. They are discarded when the key
    /// changes. The key consists of a hash of the test executables, and a flag for whether the run was quick
    /// or used many seeds.
    build: String,
    /// The results for each planted bug, by its id.
    rows: BTreeMap<String, Row>,
}

impl SavedRows {
    fn load(file: &Path, build: String) -> SavedRows {
        let saved = std::fs::read(file).ok().and_then(|text| serde_json::from_slice::<SavedRows>(&text).ok());
        saved.filter(|rows| rows.build == build).unwrap_or(SavedRows { build, rows: BTreeMap::new() })
    }

    fn save(&self, file: &Path) -> Result<()> {
        std::fs::write(file, serde_json::to_vec(self)?)
            .with_context(|| format!("cannot write {}", file.display()))
    }
}

/// Computes the table of which tests catch each planted bug, prints it, and writes it to [`FILE`]. Returns
/// the exit status.
///
/// With `only`, just the bugs whose ids contain that text are tested, and the file is not written. With
/// `measure_reliability`, each bug that no unit test catches is also graded with 100 different base seeds, to
/// measure how reliably it is caught.
pub fn run(root: &Path, only: Option<&str>, measure_reliability: bool) -> Result<u8> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let bugs: Vec<&Injection> =
        switchable.of(Kind::Bug).filter(|bug| only.is_none_or(|o| bug.id.contains(o))).collect();
    ensure!(!bugs.is_empty(), "the filter selects no planted bug: {FILE} lists their ids");
    let rows = all_rows(root, &stamper, &switchable, &bugs, measure_reliability)?;
    let table = render(&bugs.iter().zip(&rows).map(|(bug, row)| format_row(bug, row)).collect::<Vec<_>>());
    print!("{table}");
    if only.is_none() {
        write(root, &table)?;
    }
    Ok(summarize(&rows))
}

/// Tests only the planted bugs of `changed_part` and those whose hash is not in [`FILE`], prints their rows, and puts
/// them into the file. Also removes the rows of bugs that no longer exist. `measure_reliability` and the exit status
/// are as for [`run`].
pub fn add_missing(root: &Path, changed_part: Option<&str>, measure_reliability: bool) -> Result<u8> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let mut lines = stored_lines(root)?;
    let all = switchable::injections(root, &stamper)?;
    changed_part.map(|id| stamper.course().part(id)).transpose()?;
    let is_stale = |bug: &Injection| changed_part == Some(&bug.part) || !has_current_row(&lines, bug);
    let missing = Vec::from_iter(all.iter().filter(|bug| bug.kind == Kind::Bug && is_stale(bug)));
    let parts = missing.iter().map(|bug| stamper.course().part(&bug.part)).collect::<Result<Vec<_>>>()?;
    let switchable = SwitchableBuild::open_with(root, &stamper, &Part::suites(&parts), Effort::Usual)?;
    let rows = all_rows(root, &stamper, &switchable, &missing, measure_reliability)?;
    for (bug, row) in missing.iter().zip(&rows) {
        println!("{}", format_row(bug, row));
        lines.insert(bug.id.clone(), format_row(bug, row));
    }
    let lines: Vec<String> = switchable.of(Kind::Bug).filter_map(|bug| lines.remove(&bug.id)).collect();
    write(root, &render(&lines))?;
    if rows.is_empty() {
        println!("{FILE} already has a row for each planted bug");
        return Ok(0);
    }
    Ok(summarize(&rows))
}

/// Prints how many of the bugs are caught reliably, and returns the exit status.
fn summarize(rows: &[Row]) -> u8 {
    let caught = rows.iter().filter(|row| row.is_caught_reliably()).count();
    println!("\nbugs: {caught}/{} caught", rows.len());
    u8::from(caught < rows.len())
}

fn write(root: &Path, table: &str) -> Result<()> {
    std::fs::write(root.join(FILE), checksum::prepend(table)).with_context(|| format!("cannot write {FILE}"))
}

/// Returns whether `lines` has a row that was measured with the current entry of `bug`.
fn has_current_row(lines: &BTreeMap<String, String>, bug: &Injection) -> bool {
    lines.get(&bug.id).is_some_and(|line| line.ends_with(&format!("| {} |", bug.entry_hash())))
}

/// Returns the rows of the table in [`FILE`], by the bug's id. Fails if the file was edited by hand.
fn stored_lines(root: &Path) -> Result<BTreeMap<String, String>> {
    let file = std::fs::read_to_string(root.join(FILE)).with_context(|| format!("cannot read {FILE}"))?;
    let table = checksum::verify(&file)
        .with_context(|| format!("{FILE} was edited by hand: restore it, or run `make bugs`"))?;
    let with_id =
        |line: &str| Some((line.strip_prefix("| `")?.split('`').next()?.to_owned(), line.to_owned()));
    Ok(table.lines().filter_map(with_id).collect())
}

/// Returns the ids of the planted bugs of `part` that a simulation catches, according to [`FILE`].
pub(crate) fn caught_by_simulations(root: &Path, part: &str) -> Result<BTreeSet<String>> {
    let is_caught = |line: &str| {
        let mut cells = COLUMNS.iter().zip(line.split(" | "));
        cells.any(|(column, cell)| SINGLE_LAYERS.iter().any(|(name, _)| name == column) && cell != MISSED)
    };
    let lines = stored_lines(root)?.into_iter().filter(|(_, line)| line.split(" | ").nth(1) == Some(part));
    Ok(lines.filter(|(_, line)| is_caught(line)).map(|(id, _)| id).collect())
}

/// Checks that the table in [`FILE`] has a row for each planted bug as it is now, and no other rows. Returns
/// an error message for each mismatch.
pub fn complaints(root: &Path, stamper: &Stamper) -> Result<Vec<String>> {
    let lines = stored_lines(root)?;
    let mut bugs = switchable::injections(root, stamper)?;
    bugs.retain(|bug| bug.kind == Kind::Bug);
    let unmeasured = bugs.iter().filter(|bug| !has_current_row(&lines, bug)).map(|bug| &bug.id);
    let removed = lines.keys().filter(|id| bugs.iter().all(|bug| bug.id != **id));
    let describe = |id| format!("{FILE} is out of date for the bug `{id}`: run `lab-staff bugs --missing`");
    let mut complaints = Vec::from_iter(unmeasured.chain(removed).map(describe));
    complaints.extend(wrong_revisits(stamper.course(), &bugs, &lines)?);
    Ok(complaints)
}

/// Returns an error message for each task whose `revisits` are not the functions of earlier parts that have a bug which
/// the task catches first, according to the table's `lines`.
fn wrong_revisits(
    course: &Course,
    bugs: &[Injection],
    lines: &BTreeMap<String, String>,
) -> Result<Vec<String>> {
    let mut complaints = Vec::new();
    for part in &course.parts {
        let tasks = Tasks::of(part)?;
        for (number, task) in tasks.numbered() {
            let revisited = |bug: &Injection| {
                let first_test = lines.get(&bug.id)?.split(" | ").nth(3)?.split('`').nth(1)?;
                let (earlier, hole) = course.hole(&bug.only_function()?)?;
                let is_in_task = bug.part == part.id && tasks.of_test(first_test) == Some(number);
                (is_in_task && earlier.order < part.order).then(|| hole.name())
            };
            let expected = BTreeSet::from_iter(bugs.iter().filter_map(revisited));
            if expected != task.revisits.iter().map(String::as_str).collect() {
                let expected = Vec::from_iter(expected);
                complaints.push(format!(
                    "labs/tasks.toml: task {number} of {} needs `revisits = {expected:?}`",
                    part.id
                ));
            }
        }
    }
    Ok(complaints)
}

/// Returns the test results for each of the planted `bugs`, in order. Reuses saved results, and computes the
/// others on two threads.
fn all_rows(
    root: &Path,
    stamper: &Stamper,
    switchable: &SwitchableBuild,
    bugs: &[&Injection],
    measure_reliability: bool,
) -> Result<Vec<Row>> {
    let file = root.join("target/bugs.json");
    let saved = Mutex::new(SavedRows::load(&file, format!("{} {measure_reliability}", switchable.digest()?)));
    let pending: Vec<_> = bugs.iter().filter(|bug| !lock(&saved).rows.contains_key(&bug.id)).collect();
    let started = AtomicUsize::new(bugs.len() - pending.len());
    let progress = Progress::new("planted bugs", bugs.len() as u64);
    parallel::map(pending.into_iter(), 2, |bug| {
        started.fetch_add(1, Ordering::Relaxed);
        let row = test_bug(stamper, switchable, bug, measure_reliability).with_context(|| bug.id.clone())?;
        let mut saved = lock(&saved);
        saved.rows.insert(bug.id.clone(), row);
        progress.update(started.load(Ordering::Relaxed) as u64, &bug.id);
        saved.save(&file)
    })?;
    let saved = lock(&saved);
    Ok(bugs.iter().map(|bug| saved.rows[&bug.id].clone()).collect())
}

fn test_bug(
    stamper: &Stamper,
    switchable: &SwitchableBuild,
    bug: &Injection,
    measure_reliability: bool,
) -> Result<Row> {
    let part = stamper.course().part(&bug.part)?;
    let options = |kind| Options { kinds: vec![kind], jobs: 1, ..Options::bare() };
    let failed = catches(stamper, part, switchable.with(bug, part), &options(TestKind::Unit))?;
    let exact: Vec<String> = failed.iter().map(|result| short(&result.info.name).to_string()).collect();
    let seeds = (!exact.is_empty()).then_some(REDUCED_SEEDS);
    let first = |kind, layers, base_seed, test| -> Result<Option<Detection>> {
        let options = Options { layers, base_seed, test, seeds, stop_early: true, ..options(kind) };
        Ok(catches(stamper, part, switchable.with(bug, part), &options)?.first().map(Detection::of))
    };
    let random = first(TestKind::Simulation, Layers::ALL, 1, None)?;
    let alone = |(_, layers): &(&str, Layers)| {
        // A bug that passes with all checks on also passes each check alone.
        let Some(caught) = &random else { return Ok(None) };
        let hit = first(TestKind::Simulation, *layers, 1, Some(caught.test.clone()))?;
        // A panic or an exhausted budget ends a run with any checks, so only the audit's own failure counts.
        Ok(hit.filter(|hit| !layers.determinism || hit.by == "determinism"))
    };
    let alone = SINGLE_LAYERS.iter().map(alone).collect::<Result<_>>()?;
    let search = first(TestKind::Search, Layers::ALL, 1, None)?;
    let mut bases = None;
    if measure_reliability && exact.is_empty() {
        let mut caught = 0;
        for base in 1..=BASE_SEEDS {
            let hit = first(TestKind::Simulation, Layers::ALL, base, None)?;
            caught += u64::from(hit.is_some() || first(TestKind::Search, Layers::ALL, base, None)?.is_some());
        }
        bases = Some(caught);
    }
    Ok(Row { exact, random, alone, search, bases })
}

/// The cell of a check that does not catch the bug.
const MISSED: &str = "–";
/// The cell "caught by" of a bug that no test catches.
const NOT_CAUGHT: &str = "**nothing**";
const COLUMNS: [&str; 13] = [
    "bug",
    "part",
    "the fault, and the misconception behind it",
    "caught by",
    "runs",
    "unit tests",
    "relation",
    "invariants",
    "liveness",
    "determinism",
    "search",
    "base seeds",
    "hash of the bug's entry",
];

/// Returns the text of [`FILE`]: a summary, and the table with the rows `lines`.
fn render(lines: &[String]) -> String {
    let count = |column: &str, missed: &str| {
        let at = COLUMNS.iter().position(|name| *name == column).unwrap_or_default();
        lines.iter().filter(|line| line.split(" | ").nth(at) != Some(missed)).count()
    };
    let mut text = format!(
        "{} bugs are planted, {} are caught by their part. A bug that a unit test catches is run with only \
         {REDUCED_SEEDS} seeds of each simulation. Each kind of check alone catches this many:\n\n",
        lines.len(),
        count("caught by", NOT_CAUGHT)
    );
    let _ = writeln!(text, "| layer | bugs |\n|---|---|\n| unit tests | {} |", count("unit tests", "0"));
    for (name, _) in SINGLE_LAYERS {
        let _ = writeln!(text, "| random runs, {name} only | {} |", count(name, MISSED));
    }
    let _ = writeln!(text, "| search | {} |", count("search", MISSED));
    let _ = writeln!(text, "\n| {} |\n|{}", COLUMNS.join(" | "), "---|".repeat(COLUMNS.len()));
    text + &lines.join("\n") + "\n"
}

/// Returns the table row for `bug`.
fn format_row(bug: &Injection, row: &Row) -> String {
    let cell = |hit: &Option<Detection>| {
        hit.as_ref().map_or(MISSED.into(), |hit| format!("{} ({})", hit.by, hit.runs))
    };
    let (caught_by, runs) = match (row.exact.first(), row.random.as_ref().or(row.search.as_ref())) {
        (Some(test), _) => (format!("`{test}`"), String::from("1")),
        (None, Some(hit)) => (format!("{} in `{}`", hit.by, hit.test), hit.runs.to_string()),
        (None, None) => (NOT_CAUGHT.into(), String::new()),
    };
    let alone: Vec<String> = row.alone.iter().map(cell).collect();
    let bases = row.bases.map_or(String::new(), |caught| format!("{caught} of {BASE_SEEDS}"));
    let description = format!("{}. *{}*", bug.title, bug.misconception).replace('|', "\\|");
    format!(
        "| `{}` | {} | {description} | {caught_by} | {runs} | {} | {} | {} | {bases} | {} |",
        bug.id,
        bug.part,
        row.exact.len(),
        alone.join(" | "),
        cell(&row.search),
        bug.entry_hash()
    )
}
