//! Grades one submission at a time: builds it, runs its tests within the time limits, and explains a failed build.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use course::config::{self, CourseConfig};
use course::manifest::{Course, Hole, Part};
use course::seal;
use labs::grade::build::{CompileError, CompileErrors};
use labs::grade::run::Runner;
use labs::grade::worker::machine_error;
use labs::grade::{self, Graded, Options, Selection, TestKind, Watch};
use labs::later_parts;
use labs::report::json;
use labs::report::text::width;
use labs::submission::{Assembly, Effect, Note, Rules};

use crate::submission::build_dir::{BuildDir, Digests};
use crate::submission::key::Seeds;
use crate::submission::prepare::{self, HOW_TO_UPDATE, Prepared};
use crate::submission::sandbox::Sandbox;
use crate::submission::scratch::Scratch;
use crate::submission::test_version::TestVersion;

/// The text that a result shows in place of a crate name when the grader has rejected the whole submission. A
/// result stores rejections in the same format as compile errors, and that format requires a crate name.
pub const SUBMISSION: &str = "submission";

/// Time limit for the tests of one part: about ten times what they need.
const PART_TIME: Duration = Duration::from_secs(600);

/// A part of every result's digest. Change it when a fault of the grader has made stored results unreliable, so that
/// they are graded again even with an unchanged course.
const GRADER_REVISION: &str = "repeated deaths";

/// The number of builds after which a compiler that the machine may have stopped leaves no result.
const BUILDS_MAX: usize = 3;

/// Grades submissions.
pub struct Grader {
    /// The description of the course's parts, from `labs/parts`.
    pub course: Course,
    /// The instructor's settings in `course.toml`, such as the graded parts and their weights.
    pub config: CourseConfig,
    /// The source of the base seed for each submission, from which the random seeds of its tests are derived.
    pub seeds: Seeds,
    /// The folder in which submissions are built.
    pub build_dir: BuildDir,
    target: String,
    /// The tests that are compiled, for each suite.
    selections: Vec<Selection>,
    test_version: TestVersion,
    /// The settings and the sources of the added tests of the graded parts.
    added_tests: String,
    /// The points of the assignment's hidden tests that this copy of the course lacks.
    absent_points: u32,
    options: Options,
    sandbox: Sandbox,
    /// The submission that [`Grader::select_submission`] read last: its path, and the source tree to compile for it.
    current_submission: Option<(PathBuf, Prepared)>,
    scratch: Scratch,
}

impl Grader {
    /// Creates a grader for the assignment named `target`, such as `2b`, of the course at `root`.
    /// `use_landlock` says whether the sandbox uses Linux's Landlock to restrict the file access of student
    /// code.
    ///
    /// # Errors
    /// The assignment does not exist, `root` is not a course, or `use_landlock` is set and the kernel has no
    /// Landlock.
    pub fn new(root: &Path, target: &str, seeds: Seeds, use_landlock: bool) -> Result<Grader> {
        Grader::for_kinds(root, target, seeds, use_landlock, Options::default().kinds)
    }

    /// Creates a grader like [`Grader::new`] that runs only the unit tests, and so needs no optimised build.
    ///
    /// # Errors
    /// Those of [`Grader::new`].
    pub fn for_unit_tests(root: &Path, target: &str, seeds: Seeds, use_landlock: bool) -> Result<Grader> {
        Grader::for_kinds(root, target, seeds, use_landlock, vec![TestKind::Unit])
    }

    fn for_kinds(
        root: &Path,
        target: &str,
        seeds: Seeds,
        use_landlock: bool,
        kinds: Vec<TestKind>,
    ) -> Result<Grader> {
        let course = config::graded_course(root)?;
        let config = CourseConfig::load(root, &course)?;
        let (_, parts) = config.target(&course, target)?;
        config.check_dropped_tests(root, &course)?;
        let absent_points = absent_points(root, &parts)?;
        let test_version = TestVersion::of(root, &config, &parts, &course.parts)?;
        let sandbox = Sandbox::detect(use_landlock)?;
        let added = config::added_tests(root)?;
        let has_hidden_tests = added.iter().any(|test| test.hidden && test.is_in(root));
        let added = added.iter().filter(|test| parts.iter().any(|part| part.id == test.part));
        let added_tests = added
            .map(|test| format!("{test:?}{:?}", course::read_text(root.join(test.file())).ok()))
            .collect();
        if has_hidden_tests || prepare::has_solutions(root) {
            sandbox.check_private(root, "the course", [root, &root.join("target")])?;
        }
        let build_dir = BuildDir::open(root)?;
        let scratch = Scratch::create_in(&std::env::temp_dir())?;
        let suites = Part::suites(&parts);
        let selections: Vec<_> =
            suites.iter().map(|suite| Selection::of_parts(root, suite, &parts, &kinds)).collect();
        let builder = sandbox.build_prefix(scratch.path(), &build_dir.tree())?;
        let options = Options {
            starter: sandbox.worker_prefix(scratch.path())?,
            builder,
            sandbox: Some(sandbox.level()),
            kinds,
            part_time: Some(PART_TIME),
            // A failing run of one submission says nothing about the next, and the result contains its plan.
            save: false,
            width: width(),
            config: config.clone(),
            ..Options::default()
        };
        let target = target.to_owned();
        Ok(Grader {
            course,
            config,
            seeds,
            build_dir,
            target,
            selections,
            test_version,
            added_tests,
            absent_points,
            options,
            sandbox,
            current_submission: None,
            scratch,
        })
    }

    /// Returns the part or group of parts that is graded, such as `2b`.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// Returns the options of each grading run.
    pub fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn absent_points(&self) -> u32 {
        self.absent_points
    }

    /// Runs at most `jobs` processes at a time.
    pub fn set_jobs(&mut self, jobs: usize) {
        self.options.jobs = jobs;
    }

    /// Stops compiling and testing at `deadline`. Tests that have not run by then earn no points.
    pub fn set_deadline(&mut self, deadline: Instant) {
        self.options.deadline = Some(deadline);
    }

    /// Makes `submission` the grader's current submission: reads its files, and selects the random seeds for
    /// its tests.
    ///
    /// Returns a hash of everything that determines the grade, so that the caller can tell whether a stored
    /// result is still valid. The hash covers the submission, the course's files, the seeds, the assignment
    /// with its dropped and added tests, and whether the sandbox uses Landlock.
    ///
    /// # Errors
    /// The operating system cannot read the submission.
    pub(crate) fn select_submission(&mut self, submission: &Path) -> Result<String> {
        let prepared = self.prepare(submission)?;
        let Digests { source, all } = self.build_dir.digests(&prepared);
        self.options.base_seed = self.seeds.base(&source);
        self.current_submission = Some((submission.to_owned(), prepared));
        let ids: Vec<&str> = self.parts()?.iter().map(|part| part.id.as_str()).collect();
        let choices = format!("{GRADER_REVISION}{all}{ids:?}{}", self.added_tests);
        let digest = &blake3::hash(choices.as_bytes()).to_hex()[..16];
        let sandbox_suffix = if self.sandbox.has_landlock() { "" } else { "-no-jail" };
        Ok(self
            .test_version
            .append_to(&format!("{digest}-{}-{}{sandbox_suffix}", self.target, self.options.base_seed)))
    }

    /// Returns the submission that was selected last.
    pub(crate) fn selected_submission(&self) -> Option<&Prepared> {
        self.current_submission.as_ref().map(|(_, prepared)| prepared)
    }

    /// Builds and tests `submission`, and returns its result. Call `select_submission` with the submission
    /// first, because that selects the random seeds for the tests.
    ///
    /// # Errors
    /// The grader itself has failed, and there is no result.
    pub fn grade(&self, submission: &Path, observer: &dyn Watch) -> Result<Graded> {
        let graded = |prepared: &Prepared| {
            let mut graded =
                Graded { release: prepared.release.clone(), ..self.grade_prepared(prepared, observer)? };
            if self.absent_points > 0 {
                let message = format!(
                    "The course also has hidden tests for {} more points, which only your instructor can run.",
                    self.absent_points
                );
                graded.notes.push(Note::general(Effect::Assumed, message));
                graded.whole = false;
            }
            Ok(graded)
        };
        match &self.current_submission {
            Some((path, prepared)) if path == submission => graded(prepared),
            _ => graded(&self.prepare(submission)?),
        }
    }

    /// Combines a submission with the course's files, writes the source tree to compile, and returns its
    /// folder.
    ///
    /// # Errors
    /// The submission is rejected, or the tree cannot be written.
    pub(crate) fn lay_out(&self, submission: &Path) -> Result<PathBuf> {
        let prepared = self.prepare(submission)?;
        ensure!(
            !prepared.assembly.is_rejected(),
            "cannot build this submission, because it breaks the submission rules: see its result for the cause"
        );
        self.options_for(&prepared.assembly)?;
        self.build_dir.write_tree(&prepared.assembly.files)
    }

    /// Returns a result as JSON.
    pub fn json(&self, graded: &Graded) -> String {
        json::render(graded, &self.options)
    }

    /// Returns an initial result in which no test has run yet.
    ///
    /// # Errors
    /// None in practice: [`Grader::new`] has checked the target.
    pub fn blank(&self) -> Result<Graded> {
        let (name, parts) = self.config.target(&self.course, &self.target)?;
        Ok(Graded { max: parts.iter().map(|part| part.points).sum(), ..Graded::new(&name) })
    }

    fn parts(&self) -> Result<Vec<&Part>> {
        Ok(self.config.target(&self.course, &self.target)?.1)
    }

    fn prepare(&self, submission: &Path) -> Result<Prepared> {
        self.build_dir.preparer.prepare_parts(submission, &self.parts()?)
    }

    fn grade_prepared(&self, prepared: &Prepared, observer: &dyn Watch) -> Result<Graded> {
        if prepared.assembly.is_rejected() {
            return self.rejected_result(&prepared.assembly.notes);
        }
        let mut graded = self.grade_assembly(&prepared.assembly, observer)?;
        let without_later_parts = self.without_later_parts(prepared, &graded)?;
        for fallback in without_later_parts.iter().chain(&prepared.fallback) {
            if graded.broken.is_some() {
                graded = Some(self.grade_assembly(fallback, observer)?)
                    .filter(|retry| retry.broken.is_none())
                    .unwrap_or(graded);
            }
        }
        if let Some(errors) = graded.broken.as_mut().filter(|errors| errors.has_place()) {
            explain_compile_errors(prepared, &mut graded.notes, errors);
            withhold_hidden_tests(self.build_dir.root(), errors)?;
        }
        Ok(graded)
    }

    /// Returns the tree to build if `graded` has compile errors only in the files of later parts.
    fn without_later_parts(&self, prepared: &Prepared, graded: &Graded) -> Result<Option<Assembly>> {
        let (Some(errors), Some(last)) = (&graded.broken, self.parts()?.pop()) else { return Ok(None) };
        let rules = self.build_dir.preparer.rules_of(&prepared.assembly)?;
        Ok(later_parts::set_aside(rules, &prepared.assembly, last, errors))
    }

    /// Builds the unsolved course at the level of the first acceptable one of `submissions`, or else at the default level.
    /// A fault of the course is then reported once, and not for every submission.
    ///
    /// # Errors
    /// The course does not compile, or `course.toml` does not fit its tests.
    pub(crate) fn check_course<'a>(&self, submissions: impl IntoIterator<Item = &'a Path>) -> Result<()> {
        let assemblies = submissions.into_iter().filter_map(|path| Some(self.prepare(path).ok()?.assembly));
        let mut accepted = assemblies.filter(|assembly| !assembly.is_rejected());
        match accepted.next() {
            Some(assembly) => self.options_for(&assembly).map(drop),
            None => self.options_at(self.build_dir.preparer.default_rules()?).map(drop),
        }
    }

    fn options_for(&self, assembly: &Assembly) -> Result<Options> {
        self.options_at(self.build_dir.preparer.rules_of(assembly)?)
    }

    /// Returns the options of the grading run, with the judges for the level of `rules`. Builds that level's baseline if
    /// necessary.
    fn options_at(&self, rules: &Rules) -> Result<Options> {
        let paths = self.build_dir.build_skeleton(rules.files(), &self.selections, &self.options.builder)?;
        let judges = paths.into_iter().map(|(suite, path)| (suite, grade::program(path))).collect();
        let options = Options { judges, ..self.options.clone() };
        for part in self.parts()? {
            let runner =
                Runner::new(options.judges[&part.suite].clone(), &self.course, &options, &|_, _, _| {});
            grade::counted_tests(&self.config, part, runner.list(&part.id)?)?;
        }
        Ok(options)
    }

    /// Builds and tests `assembly`. A compile error that names no line of code may be the machine's fault, so it counts
    /// only if it recurs, and if the unsolved course compiles.
    fn grade_assembly(&self, assembly: &Assembly, observer: &dyn Watch) -> Result<Graded> {
        let mut has_failed = false;
        for _ in 0..BUILDS_MAX {
            let graded = self.build_and_test(assembly, observer)?;
            match &graded.broken {
                Some(errors) if !errors.has_place() && !self.options.within_deadline(PART_TIME).is_zero() => {
                    if was_interrupted(errors) || !std::mem::replace(&mut has_failed, true) {
                        continue;
                    }
                    let check = |tests| self.build_dir.check_build(tests, &self.options.builder);
                    return self.selections.iter().try_for_each(check).map(|()| graded);
                }
                _ => return Ok(graded),
            }
        }
        bail!(
            "the compiler was killed, timed out or could not write, and the machine may be the cause: grade again when \
             it is less busy"
        )
    }

    fn build_and_test(&self, assembly: &Assembly, observer: &dyn Watch) -> Result<Graded> {
        let options = self.options_for(assembly)?;
        let tree = self.build_dir.write_tree(&assembly.files)?;
        let notes = assembly.notes.clone();
        // The holes depend on the level of the tree.
        let mut course = config::graded_course(&tree)?;
        let (obfuscated_parts, parts) = (seal::parts(&tree, &course)?, self.parts()?);
        if parts.iter().all(|part| obfuscated_parts.contains(&part.id)) {
            let obfuscated_parts = parts.iter().map(|part| (part.id.clone(), part.points)).collect();
            return Ok(Graded { sealed: obfuscated_parts, notes, ..self.blank()? });
        }
        // A tree keeps the holes that it was handed out with, and its reports name those.
        for part in &mut course.parts {
            let handed_out = assembly.handed_out_parts.iter().find(|other| other.id == part.id);
            let is_replaced = |hole: &Hole| part.holes.iter().any(|new| new.replaces.contains(&hole.path));
            if let Some(handed_out) = handed_out.filter(|other| other.holes.iter().any(is_replaced)) {
                part.holes.clone_from(&handed_out.holes);
            }
        }
        let graded =
            self.scratch.with_empty(|| grade::grade(&tree, &course, &self.target, &options, observer))?;
        Ok(Graded { notes, ..graded })
    }

    fn rejected_result(&self, notes: &[Note]) -> Result<Graded> {
        let (rejections, notes): (Vec<Note>, Vec<Note>) = notes.iter().cloned().partition(Note::is_rejection);
        let errors = rejections.into_iter().map(|note| compile_error(note.at, note.message)).collect();
        Ok(Graded {
            broken: Some(CompileErrors { crate_name: SUBMISSION.to_owned(), errors }),
            notes,
            ..self.blank()?
        })
    }
}

/// Returns whether a build has ended without a message of the compiler, with a killed linker, or with an error of the
/// machine. The sandbox writes a message for a compiler that exceeds its own limits.
fn was_interrupted(errors: &CompileErrors) -> bool {
    let is_accident = |text: &str| {
        machine_error(text).is_some()
            || ["Killed", "SIGKILL", "Terminated", "SIGTERM"].iter().any(|word| text.contains(word))
    };
    errors.crate_name.is_empty() || errors.errors.iter().any(|error| is_accident(&error.rendered))
}

/// Returns the points of the added tests of `parts` whose files the tree at `root` lacks.
///
/// # Errors
/// It is the course's own tree, which must have them all.
fn absent_points(root: &Path, parts: &[&Part]) -> Result<u32> {
    let mut points = 0;
    for test in config::added_tests(root)? {
        if !test.is_in(root) && parts.iter().any(|part| part.id == test.part) {
            ensure!(
                !prepare::has_solutions(root),
                "course.toml lists the test `{}`, but there is no {}: restore the file, or remove its `[[test]]` table",
                test.name,
                test.file().display()
            );
            points += test.points;
        }
    }
    Ok(points)
}

/// Removes the source of the hidden tests of the course at `root` from the compiler's messages.
fn withhold_hidden_tests(root: &Path, errors: &mut CompileErrors) -> Result<()> {
    for test in config::added_tests(root)?.iter().filter(|test| test.hidden) {
        let file = test.file().display().to_string();
        for error in errors.errors.iter_mut().filter(|error| error.rendered.contains(&file)) {
            let message = format!("The hidden test `{}` does not compile with this code.", test.name);
            *error = compile_error(String::new(), message);
        }
    }
    Ok(())
}

fn compile_error(location: String, message: String) -> CompileError {
    let rendered = if location.is_empty() { message.clone() } else { format!("{location}\n    {message}") };
    CompileError { at: location, message, rendered }
}

/// Adds hints on why a submission may fail to compile in the grader although it compiles for the student: the
/// grader discarded some of the student's changes, or the student's course release is outdated.
fn explain_compile_errors(prepared: &Prepared, notes: &mut Vec<Note>, errors: &mut CompileErrors) {
    let left_out = notes.iter().filter(|note| matches!(note.effect, Effect::Replaced | Effect::Ignored));
    let mut locations: Vec<&str> =
        left_out.map(|note| note.at.as_str()).filter(|location| !location.is_empty()).collect();
    locations.dedup();
    if prepared.assembly.may_break_build && !locations.is_empty() {
        let locations = locations.join(", ");
        let message = format!(
            "The grader did not use your changes to {locations}. If the code compiles on your machine, \
             leaving out these changes is the cause of the following errors."
        );
        errors.errors.insert(0, compile_error(String::new(), message));
    }
    if prepared.may_be_outdated {
        let origin = match &prepared.release {
            Some(release) => {
                format!("This tree is from release {release}, and the course may have changed since.")
            }
            None => "The submission does not say which release of the course it is from.".to_owned(),
        };
        let message = format!(
            "{origin} If the code compiles on your machine, an outdated tree may be the cause of the errors. \
             {HOW_TO_UPDATE}"
        );
        notes.push(Note::general(Effect::Review, message));
    }
}

#[cfg(test)]
mod tests {
    use course::tree;

    use super::*;

    #[test]
    fn only_the_tests_of_the_graded_part_make_a_result_outdated() {
        let (course, submission) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (course, root) = (course.path(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        tree::write(&tree::of_course(&root, &[]).unwrap(), course, true).unwrap();
        std::fs::create_dir_all(course.join("tests/added")).unwrap();
        std::fs::copy(root.join("raft/src/election.rs"), submission.path().join("election.rs")).unwrap();
        let digest = |config: &str| {
            std::fs::write(course.join(config::FILE), config).unwrap();
            let mut grader = Grader::new(course, "2aa", Seeds::Open(1), false).unwrap();
            grader.select_submission(submission.path()).unwrap()
        };
        let before = digest("");
        std::fs::write(course.join("tests/added/own.rs"), "//! A test.\npub fn run() {}").unwrap();
        let added = |part: &str| format!("test = [{{ name = 'own', part = '{part}', points = 1 }}]");
        assert_eq!(
            digest(&format!("dropped_tests = ['2ab::replication_of_three']\n{}", added("2ab"))),
            before
        );
        assert_ne!(digest(&added("2aa")), before);
    }
}
