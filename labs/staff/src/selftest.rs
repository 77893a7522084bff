//! Self-tests of the course: every function that students write is tested, planted bugs fail, alternative
//! correct solutions (legal variants) pass, and student trees work.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use verdict::TestKind;

use super::planted;
use super::shard::Shard;
use super::switchable::{self, Injection, Kind, Only, SwitchableBuild};
use labs::grade::build::{self, Build, Effort};
use labs::grade::run::Runner;
use labs::grade::untouched::Untouched;
use labs::grade::worker::Program;
use labs::grade::{self, Options, Silent, Status, TestResult, run_part};
use labs::manifest::{Course, Part};
use labs::parallel;
use labs::report::scorecard::short;
use labs::stamp::Stamper;

/// A summary of grading one part.
pub struct Verdict {
    /// The first test that did not pass.
    pub first: Option<TestResult>,
    /// The number of tests that did not pass.
    pub failed: usize,
    /// Whether every test stopped because it called a function that is not implemented yet.
    pub all_open: bool,
}

/// Runs the tests of `part` with the test executable `program`.
pub fn judge(stamper: &Stamper, part: &Part, program: Program, options: &Options) -> Result<Verdict> {
    let (_, results) = run_part(part, program, stamper.course(), options, &Silent)?;
    let all_open = results.iter().all(|r| r.status == Status::NotImplemented);
    let failed: Vec<TestResult> = results.into_iter().filter(|r| r.status != Status::Passed).collect();
    Ok(Verdict { failed: failed.len(), first: failed.into_iter().next(), all_open })
}

/// Returns the tests of `part` that the planted bug or mutant which `program` has switched on does not pass.
pub(crate) fn catches(
    stamper: &Stamper,
    part: &Part,
    program: Program,
    options: &Options,
) -> Result<Vec<TestResult>> {
    let mut results = detections(stamper, part, program, options)?;
    results.retain(|result| result.status != Status::Passed);
    Ok(results)
}

/// Returns the tests of `part` that `program` does not pass, followed by those that give it advice.
///
/// # Errors
/// A test's process has died, for example at its time limit, and the reference solution does not pass that test
/// with the same `options` either.
pub(crate) fn detections(
    stamper: &Stamper,
    part: &Part,
    program: Program,
    options: &Options,
) -> Result<Vec<TestResult>> {
    let reference = Runner::new(planted::alive(program.clone(), 0), stamper.course(), options, &|_, _, _| ());
    let (_, mut results) = run_part(part, program, stamper.course(), options, &Silent)?;
    results.retain(|result| result.status != Status::Passed || !result.advice.is_empty());
    results.sort_by_key(|result| result.status == Status::Passed);
    for result in results.iter().filter(|result| result.status == Status::Crashed) {
        let control = reference.test(&result.info)?;
        ensure!(
            control.status == Status::Passed,
            "{} catches nothing, because the reference solution fails it too ({}). Repeat the command on an \
             idle machine, or raise the test's limit",
            result.info.name,
            cause(&control)
        );
    }
    Ok(results)
}

/// Returns the reason why a test failed: the unimplemented function that it called, the way its process
/// ended, or the violated rule.
pub fn cause(result: &TestResult) -> String {
    let rule = result.failure.as_ref().and_then(|f| f.findings.first()).map(|f| f.rule.clone());
    match (&result.missing, &result.died) {
        (Some(missing), _) => format!("open: {}", missing.path),
        (_, Some(died)) => died.clone(),
        _ => rule.unwrap_or_else(|| "failed".into()),
    }
}

/// Returns the CPU time after which a test of this kind is assumed to be in an endless loop. A long unit
/// test needs more, so reaching this limit does not show that a test catches a bug.
pub fn time_limit(kind: TestKind) -> Duration {
    Duration::from_secs(if kind == TestKind::Unit { 1 } else { 30 })
}

/// Checks that each planted bug fails its part with the default seeds. Returns the exit status.
pub fn bugs(root: &Path, shard: Shard) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let bugs = switchable
        .of(Kind::Bug)
        .enumerate()
        .filter(|(n, _)| shard.contains(*n))
        .map(|(_, bug)| bug)
        .collect();
    let on_result = |bug: &Injection, failed_test: Option<&TestResult>| match failed_test {
        Some(failed_test) => {
            say(
                '✔',
                &bug.id,
                &format!("{}  {} ({})", bug.part, short(&failed_test.info.name), cause(failed_test)),
            );
        }
        None => say('✘', &bug.id, &format!("{}  NOT CAUGHT: {}", bug.part, bug.title)),
    };
    let (total, missed) = check_injections_are_caught(&stamper, &switchable, bugs, on_result)?;
    println!("bugs: {}/{total} caught", total - missed);
    Ok(u8::from(missed > 0))
}

/// Runs the tests once for each injection (a planted bug, or a function left unimplemented), in parallel.
/// Unit tests run first, because they are quick and catch most bugs. For each injection, calls `on_result`
/// with the first test that fails, if any. Returns the number of injections, and the number of those that no
/// test caught.
pub(crate) fn check_injections_are_caught(
    stamper: &Stamper,
    switchable: &SwitchableBuild,
    injections: Vec<&Injection>,
    on_result: impl Fn(&Injection, Option<&TestResult>) + Sync,
) -> Result<(usize, usize)> {
    ensure!(!injections.is_empty(), "there is nothing to check: correct the shard or the part");
    let passes = [vec![TestKind::Unit], vec![TestKind::Simulation, TestKind::Search]];
    let passes = passes.map(|kinds| Options { stop_early: true, kinds, jobs: 1, ..Options::bare() });
    let missed = parallel::map(injections.into_iter(), Options::bare().jobs, |injection| {
        let part = stamper.course().part(&injection.part)?;
        let mut failed_test = None;
        for options in &passes {
            if failed_test.is_none() {
                failed_test =
                    catches(stamper, part, switchable.with(injection, part), options)?.into_iter().next();
            }
        }
        on_result(injection, failed_test.as_ref());
        Ok(usize::from(failed_test.is_none()))
    })?;
    Ok((missed.len(), missed.iter().sum()))
}

/// Checks that the alternative correct solutions (legal variants) whose ids contain `only` pass the tests of
/// `part`, or of every part. Returns the exit status.
pub fn variants(root: &Path, only: &str, part: Option<&str>, seeds: Option<u64>) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let wanted = part.map(|id| stamper.course().part(id)).transpose()?;
    let switchable = match wanted {
        Some(part) => SwitchableBuild::open_for(root, &stamper, part)?,
        None => SwitchableBuild::open(root, &stamper)?,
    };
    let (mut failed, mut tried, mut skipped) = (0, 0, 0);
    for variant in switchable.of(Kind::Variant).filter(|variant| variant.id.contains(only)) {
        let (mut false_positives, mut is_tested) = (Vec::new(), false);
        let options = Options { seeds, ..variant_options(&stamper, &switchable, variant)? };
        for part in stamper
            .course()
            .parts
            .iter()
            .filter(|candidate| wanted.is_none_or(|part| candidate.id == part.id))
        {
            if !can_affect(root, &stamper, variant, part)? {
                continue;
            }
            is_tested = true;
            let program = switchable.with(variant, part);
            false_positives.extend(unfair_results(&stamper, part, variant, program, &options)?);
        }
        if !is_tested {
            skipped += 1;
            continue;
        }
        tried += 1;
        failed += usize::from(!false_positives.is_empty());
        let mark = if false_positives.is_empty() { '✔' } else { '✘' };
        let detail = if false_positives.is_empty() {
            variant.title.clone()
        } else {
            format!("FALSE POSITIVE: this correct solution {}", false_positives.join("; "))
        };
        say(mark, &variant.id, &detail);
    }
    let scope = wanted.map_or("every part".into(), |part| format!("part {}", part.id));
    println!(
        "variants: {}/{tried} alternative correct solutions pass {scope}; {skipped} were skipped because \
         they change no code that these tests run",
        tried - failed
    );
    ensure!(tried > 0, "no variant was checked: correct `--only` or `--part`");
    Ok(u8::from(failed > 0))
}

/// Runs the tests of `part` with `variant`, and describes each result that is unfair or contradicts its
/// entry.
pub(crate) fn unfair_results(
    stamper: &Stamper,
    part: &Part,
    variant: &Injection,
    program: Program,
    options: &Options,
) -> Result<Vec<String>> {
    let (_, results) = run_part(part, program, stamper.course(), options, &Silent)?;
    let mut problems = Vec::from_iter(results.iter().filter_map(|result| unfairness(variant, result)));
    if options.test.is_none() && options.kinds.contains(&TestKind::Unit) {
        let named = test_names(&variant.convention).chain(test_names(&variant.loses));
        let mut named = named.filter(|name| name.split("::").next() == Some(&part.id));
        let unknown = named.find(|name| results.iter().all(|result| result.info.name != *name));
        problems.extend(unknown.map(|name| format!("names the test {name}, which does not exist")));
    }
    Ok(problems)
}

fn test_names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

fn unfairness(variant: &Injection, result: &TestResult) -> Option<String> {
    let (name, points) = (&result.info.name, result.info.points);
    let is_listed_in = |list| test_names(list).any(|test| test == name);
    if result.status != Status::Passed {
        let may_fail =
            is_listed_in(&variant.loses) && result.info.kind == TestKind::Unit && result.has_failed();
        return (!may_fail).then(|| format!("fails {name} ({}), which costs {points} points", cause(result)));
    }
    match (is_listed_in(&variant.loses), is_listed_in(&variant.convention), result.advice.first()) {
        (true, ..) => Some(format!("passes {name}: remove that test from `loses`")),
        (_, true, None) => Some(format!("gets no advice from {name}: remove that test from `convention`")),
        (_, false, Some(advice)) => {
            Some(format!("gets advice from {name}, which `convention` lacks: {}", advice.seen))
        }
        _ => None,
    }
}

/// Returns the options with which `variant` is graded.
pub(crate) fn variant_options(
    stamper: &Stamper,
    switchable: &SwitchableBuild,
    variant: &Injection,
) -> Result<Options> {
    let kinds = match variant.only {
        Only::All => vec![TestKind::Unit, TestKind::Simulation, TestKind::Search],
        Only::Random => vec![TestKind::Simulation, TestKind::Search],
    };
    // The client is part of the simulation, so a judge without this variant would play a different run.
    let is_client = switchable::bodies(stamper, variant)?.keys().any(|path| path.starts_with("kv::client::"));
    let judges = if is_client { Default::default() } else { switchable.judges() };
    Ok(Options { kinds, judges, ..Options::bare() })
}

/// Checks that the grader's defense against faked passes works for every unit test and simulation.
///
/// The grader records each call from a test into the student's code, with its result. It then repeats the
/// test from the recording, in a process without student code. If a test made a call that is not recorded,
/// the repeat would fail for every student.
pub fn judges(root: &Path) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let kinds = vec![TestKind::Unit, TestKind::Simulation];
    let options = Options { kinds, seeds: Some(3), judges: switchable.judges(), ..Options::bare() };
    let mut all_passed = true;
    for part in &stamper.course().parts {
        let verdict = judge(&stamper, part, switchable.reference(part), &options)?;
        all_passed &= verdict.first.is_none();
        match verdict.first {
            None => say(
                '✔',
                &part.id,
                "can be verified without student code, by replaying the recorded calls to that code",
            ),
            Some(failed_test) => {
                say('✘', &failed_test.info.name, &format!("verification failed: {}", cause(&failed_test)))
            }
        }
    }
    Ok(u8::from(!all_passed))
}

/// Returns whether the tests of `part` can run a function that `injection`, such as a variant, changes.
///
/// They cannot if their executable does not link the function's crate. They also cannot if students write the
/// function in a later part, because `sample checkpoints` checks that the tests pass without it.
pub(crate) fn can_affect(root: &Path, stamper: &Stamper, injection: &Injection, part: &Part) -> Result<bool> {
    let manifest: toml::Table =
        toml::from_str(&labs::read_text(root.join(build::suite_manifest(&part.suite)))?)?;
    let dependencies =
        manifest.get("dependencies").context("the test suite's Cargo.toml has no [dependencies] section")?;
    let is_linked = |path: &str| path.split("::").next().is_some_and(|name| dependencies.get(name).is_some());
    let is_later =
        |path: &str| stamper.course().hole(path).is_some_and(|(hole_part, _)| hole_part.order > part.order);
    Ok(switchable::bodies(stamper, injection)?.keys().any(|path| is_linked(path) && !is_later(path)))
}

/// Checks that each part's tests fail when any one of the functions that students write in it is left
/// unimplemented. A separate check, `sample checkpoints`, makes sure that the tests of earlier parts pass without that
/// function.
pub fn holes(root: &Path, only: Option<&str>) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let wanted = |hole: &&Injection| only.is_none_or(|part| hole.part == part);
    let on_result = |hole: &Injection, failed_test: Option<&TestResult>| match failed_test {
        Some(failed_test) => say('✔', &hole.id, &format!("{}  {}", hole.part, short(&failed_test.info.name))),
        None => say(
            '✘',
            &hole.id,
            &format!("part {} passes its tests although this function is unimplemented", hole.part),
        ),
    };
    let (tried, missed) = check_injections_are_caught(
        &stamper,
        &switchable,
        switchable.of(Kind::Hole).filter(wanted).collect(),
        on_result,
    )?;
    println!(
        "the tests notice a missing implementation for {}/{tried} functions that students must write",
        tried - missed
    );
    Ok(u8::from(missed > 0))
}

/// A generated student tree that a self-test builds and grades.
#[derive(Clone, Copy)]
pub struct Examined<'a> {
    /// The root of the reference tree.
    pub root: &'a Path,
    /// The generator that produced the starter code being checked.
    pub stamper: &'a Stamper,
    /// The root of the generated student tree.
    pub out: &'a Path,
    /// The label for this edition of the starter code in the printed check results.
    pub name: &'a str,
    /// The number of seeds for each simulation, or `None` for the default.
    pub seeds: Option<u64>,
}

/// Builds and grades a generated student tree, prints its problems, and returns their number. `solved` says whether a
/// part is solved in that tree, or returns `None` to skip it. A problem is a compiler warning, a solved part without
/// full points, or an unsolved part with any result other than *not implemented yet*.
pub(crate) fn examine(tree: &Examined<'_>, solved: impl Fn(&Part) -> Option<bool>) -> Result<usize> {
    let Examined { root, stamper, out, name, seeds } = *tree;
    let (workers, warnings) = build_suites(root, stamper, out, Effort::Usual)
        .with_context(|| format!("cannot build the student tree `{name}`"))?;
    let program = |part: &Part| grade::program(workers[&part.suite].clone());
    examine_with(tree, program, &warnings, Options { seeds, ..Options::bare() }, solved)
}

/// Does the work of [`examine`] for a tree that was built with `warnings`. `program` returns the test
/// executable of a part.
pub(crate) fn examine_with(
    tree: &Examined<'_>,
    program: impl Fn(&Part) -> Program,
    warnings: &[String],
    options: Options,
    solved: impl Fn(&Part) -> Option<bool>,
) -> Result<usize> {
    let Examined { stamper, out, name, .. } = *tree;
    let mut problems = Vec::new();
    if let Some(first) = warnings.first() {
        problems.push(format!("{} compiler warnings, the first: {first}", warnings.len()));
    }
    let mut part_states = Vec::new();
    let course = Course::load(out)?;
    let options = Options { untouched: Untouched::find(out, &course, &course.parts), ..options };
    for part in &stamper.course().parts {
        let Some(is_solved) = solved(part) else { continue };
        let verdict = judge(stamper, part, program(part), &options)?;
        let state = match (&verdict.first, verdict.all_open) {
            (None, _) => "full".into(),
            (Some(_), true) => "all open".into(),
            (Some(_), false) => format!("{} fail", verdict.failed),
        };
        part_states.push(format!("{} {state}", part.id));
        match (&verdict.first, is_solved) {
            (Some(failed_test), true) => problems.push(format!(
                "part {} is solved, but fails the test {} ({})",
                part.id,
                failed_test.info.name,
                cause(failed_test)
            )),
            (None, false) => problems.push(format!("part {} is unsolved, but has full points", part.id)),
            (Some(failed_test), false) if !verdict.all_open => {
                problems.push(format!(
                    "part {} is unsolved, but a test has a result other than `not implemented yet` ({})",
                    part.id,
                    cause(failed_test)
                ));
            }
            _ => {}
        }
    }
    let mark = if problems.is_empty() { '✔' } else { '✘' };
    say(mark, name, &part_states.join(", "));
    problems.iter().for_each(|problem| println!("      {problem}"));
    Ok(problems.len())
}

/// Builds a generated student tree. Returns its test executables by suite, and the compiler's warnings.
pub(crate) fn build_suites(
    root: &Path,
    stamper: &Stamper,
    out: &Path,
    effort: Effort,
) -> Result<(BTreeMap<String, PathBuf>, Vec<String>)> {
    let (mut workers, mut all_warnings) = (BTreeMap::new(), Vec::new());
    for suite in stamper.course().suites() {
        let manifest = out.join(build::suite_manifest(suite));
        let text = labs::read_text(&manifest)?;
        // The worker is already renamed if this tree was built before with other files.
        if !text.contains(&format!("{suite}-worker-stamped")) {
            std::fs::write(&manifest, build::rename_worker(&text, suite, "stamped")?)?;
        }
        match build::build_copy(root, out, suite, "stamped", effort)? {
            Build::Done { worker, warnings } => {
                workers.insert(suite.to_owned(), worker);
                all_warnings.extend(warnings);
            }
            Build::Broken(errors) => {
                let first = errors.errors.first().map(|e| e.rendered.clone()).unwrap_or_default();
                bail!("does not compile:\n{first}")
            }
        }
    }
    Ok((workers, all_warnings))
}

/// Prints one result line of a self-test: `mark` (✔ or ✘), the name of the thing that was checked
/// (`subject`), and the details of the result (`detail`).
pub fn say(mark: char, subject: &str, detail: &str) {
    anstream::println!("  {mark} {subject:42}  {detail}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_graded_in_its_own_part_and_in_the_later_parts_that_link_it() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let stamper = Stamper::new(root).unwrap();
        let injections = switchable::injections(root, &stamper).unwrap();
        let affected = |changed: &str| {
            let hole = injections
                .iter()
                .find(|injection| injection.kind == Kind::Hole && injection.part == changed)
                .unwrap();
            let parts = stamper.course().parts.iter();
            let parts = parts.filter(|part| can_affect(root, &stamper, hole, part).unwrap());
            parts.map(|part| part.id.as_str()).collect::<Vec<_>>()
        };
        assert_eq!(affected("3a"), ["3a", "3b", "3c", "4a", "4b", "4c"]);
        assert_eq!(affected("2c-store"), ["2c-store", "3b", "3c", "4a", "4b", "4c"]);
    }
}
