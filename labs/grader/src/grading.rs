//! Grades one submission at a time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use labs::config::{self, CourseConfig};
use labs::grade::build::{self, CompileError, CompileErrors};
use labs::grade::run::Runner;
use labs::grade::{self, Graded, Options, Selection, TestKind, Watch};
use labs::later_parts;
use labs::manifest::{Course, Part};
use labs::report::json;
use labs::report::text::width;
use labs::stamp::{seal, tree};
use labs::submission::{Assembly, Effect, Note};
use tempfile::TempDir;

use crate::build_dir::{BuildDir, Digests};
use crate::key::Seeds;
use crate::prepare::{self, HOW_TO_UPDATE, Prepared};
use crate::releases;
use crate::sandbox::Sandbox;
use crate::test_version::TestVersion;

/// The text that a result shows in place of a crate name when the grader has rejected the whole submission. A
/// result stores rejections in the same format as compile errors, and that format requires a crate name.
pub const SUBMISSION: &str = "submission";

/// Time limit for the tests of one part: about ten times what they need.
const PART_TIME: Duration = Duration::from_secs(600);

#[doc(hidden)]
pub use Grader as Examiner;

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
    /// The points of the assignment's hidden tests that this copy of the course lacks.
    absent_points: u32,
    options: Options,
    sandbox: Sandbox,
    /// The submission that [`Grader::turn_to`] read last: its path, and the source tree to compile for it.
    current_submission: Option<(PathBuf, Prepared)>,
    /// The only folder that student code can write to. It is emptied before each submission.
    scratch_dir: TempDir,
}

impl Grader {
    /// Creates a grader for the assignment named `target`, such as `2b`, of the course at `root`. `jailed`
    /// says whether the sandbox uses Linux's Landlock to restrict the file access of student code.
    ///
    /// # Errors
    /// The assignment does not exist, `root` is not a course, or `jailed` is set and the kernel has no
    /// Landlock.
    pub fn new(root: &Path, target: &str, seeds: Seeds, jailed: bool) -> Result<Grader> {
        Grader::for_kinds(root, target, seeds, jailed, Options::default().kinds)
    }

    /// Creates a grader like [`Grader::new`] that runs only the unit tests, and so needs no optimised build.
    ///
    /// # Errors
    /// Those of [`Grader::new`].
    pub fn for_unit_tests(root: &Path, target: &str, seeds: Seeds, jailed: bool) -> Result<Grader> {
        Grader::for_kinds(root, target, seeds, jailed, vec![TestKind::Unit])
    }

    fn for_kinds(
        root: &Path,
        target: &str,
        seeds: Seeds,
        jailed: bool,
        kinds: Vec<TestKind>,
    ) -> Result<Grader> {
        let course = config::graded_course(root)?;
        let config = CourseConfig::load(root, &course)?;
        let (_, parts) = config.target(&course, target)?;
        let absent_points = absent_points(root, &parts)?;
        let test_version = TestVersion::of(root, &config, &parts, &course.parts)?;
        let (sandbox, scratch) = (Sandbox::detect(jailed)?, tempfile::tempdir()?);
        let build_dir = BuildDir::open(root, &course)?;
        let suites = Part::suites(&parts);
        suites.iter().try_for_each(|suite| build::fetch(root, suite))?;
        let selections: Vec<_> =
            suites.iter().map(|suite| Selection::of_parts(root, suite, &parts, &kinds)).collect();
        let judges = selections
            .iter()
            .map(|tests| Ok((tests.suite.clone(), grade::program(build_dir.build_verifier(tests)?))));
        let options = Options {
            starter: sandbox.worker_prefix(scratch.path())?,
            builder: sandbox.build_prefix(scratch.path(), &build_dir.tree())?,
            sandbox: Some(sandbox.level()),
            judges: judges.collect::<Result<_>>()?,
            kinds,
            part_time: Some(PART_TIME),
            // A failing run of one submission says nothing about the next, and the result contains its plan.
            save: false,
            width: width(),
            config: config.clone(),
            ..Options::default()
        };
        // A mistake in `course.toml` is reported now, and not for every submission.
        for part in parts {
            let runner = Runner::new(options.judges[&part.suite].clone(), &course, &options, &|_, _, _| {});
            config.select_tests(part, runner.list(&part.id)?)?;
        }
        let target = target.to_owned();
        Ok(Grader {
            course,
            config,
            seeds,
            build_dir,
            target,
            selections,
            test_version,
            absent_points,
            options,
            sandbox,
            current_submission: None,
            scratch_dir: scratch,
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
    /// result is still valid. The hash covers the submission, the course's files, the seeds, the assignment,
    /// and whether the sandbox uses Landlock.
    ///
    /// # Errors
    /// The operating system cannot read the submission.
    pub fn turn_to(&mut self, submission: &Path) -> Result<String> {
        let prepared = self.prepare(submission)?;
        let Digests { source, all } = self.build_dir.digests_of(&prepared);
        self.options.base_seed = self.seeds.base(&source);
        self.current_submission = Some((submission.to_owned(), prepared));
        let ids: Vec<&str> = self.parts()?.iter().map(|part| part.id.as_str()).collect();
        let choices =
            format!("{all}{ids:?}{:?}{}", self.config.dropped_tests, self.config.require_current_tests);
        let digest = &blake3::hash(choices.as_bytes()).to_hex()[..16];
        let jail = if self.sandbox.has_landlock() { "" } else { "-no-jail" };
        Ok(self.test_version.append_to(&format!("{digest}-{}-{}{jail}", self.target, self.options.base_seed)))
    }

    /// Builds and tests `submission`, and returns its result. Call [`Grader::turn_to`] with the submission
    /// first, because that selects the random seeds for the tests.
    ///
    /// # Errors
    /// The grader itself has failed, and there is no result.
    pub fn grade(&self, submission: &Path, watch: &dyn Watch) -> Result<Graded> {
        let graded = |prepared: &Prepared| {
            let mut graded =
                Graded { release: prepared.release.clone(), ..self.grade_prepared(prepared, watch)? };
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
    /// The submission is rejected or needs the tests of another release, or the tree cannot be written.
    pub fn lay_out(&self, submission: &Path) -> Result<PathBuf> {
        let prepared = self.prepare(submission)?;
        if prepared.assembly.is_rejected() || prepared.uses_first_release() {
            bail!(
                "cannot build this submission with the current tests. Either it breaks the submission rules, \
                 or it is based on the course's first release. See its result file for the cause"
            );
        }
        tree::write(&prepared.assembly.files, &self.build_dir.tree(), true)?;
        Ok(self.build_dir.tree())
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
        self.build_dir.preparer.prepare(submission, &Part::suites(&self.parts()?))
    }

    fn grade_prepared(&self, prepared: &Prepared, watch: &dyn Watch) -> Result<Graded> {
        if prepared.assembly.is_rejected() {
            return self.rejected_result(&prepared.assembly.notes);
        }
        let mut graded = match prepared.uses_first_release() {
            true => self.grade_first_release(prepared, watch)?,
            false => self.grade_current(&prepared.assembly, watch)?,
        };
        let without_later_parts = self.without_later_parts(prepared, &graded)?;
        for fallback in without_later_parts.iter().chain(&prepared.fallback) {
            if graded.broken.is_some() {
                graded = Some(self.grade_current(fallback, watch)?)
                    .filter(|again| again.broken.is_none())
                    .unwrap_or(graded);
            }
        }
        if let Some(broken) = graded.broken.as_mut().filter(|broken| broken.has_place()) {
            explain_compile_errors(prepared, &mut graded.notes, broken);
            withhold_hidden_tests(self.build_dir.root(), broken)?;
        }
        Ok(graded)
    }

    /// Returns the tree to build if `graded` has compile errors only in the files of later parts.
    fn without_later_parts(&self, prepared: &Prepared, graded: &Graded) -> Result<Option<Assembly>> {
        let (Some(errors), Some(last)) = (&graded.broken, self.parts()?.pop()) else { return Ok(None) };
        if prepared.uses_first_release() {
            return Ok(None);
        }
        let rules = self.build_dir.preparer.rules_of(&prepared.assembly)?;
        Ok(later_parts::set_aside(rules, &prepared.assembly, last, errors))
    }

    /// Returns the options of the grading run, with the judges for the level of `assembly`.
    fn options_for(&self, assembly: &Assembly) -> Result<Options> {
        let mut options = self.options.clone();
        let rules = self.build_dir.preparer.rules_of(assembly)?;
        if rules.mark().is_open_level() != self.build_dir.preparer.rules.mark().is_open_level() {
            for tests in &self.selections {
                options.judges.insert(
                    tests.suite.clone(),
                    grade::program(self.build_dir.build_verifier_for(rules, tests)?),
                );
            }
        }
        Ok(options)
    }

    fn grade_current(&self, assembly: &Assembly, watch: &dyn Watch) -> Result<Graded> {
        let options = self.options_for(assembly)?;
        let (tree, notes) = (self.build_dir.tree(), assembly.notes.clone());
        tree::write(&assembly.files, &tree, true)?;
        // The holes depend on the level of the tree.
        let course = config::graded_course(&tree)?;
        let (sealed, parts) = (seal::parts(&tree, &course)?, self.parts()?);
        if parts.iter().all(|part| sealed.contains(&part.id)) {
            let sealed = parts.iter().map(|part| (part.id.clone(), part.points)).collect();
            return Ok(Graded { sealed, notes, ..self.blank()? });
        }
        self.clear_scratch_dir()?;
        let has_compiler_ended =
            |graded: &Graded| graded.broken.as_ref().is_none_or(CompileErrors::has_place);
        let grade = || grade::grade(&tree, &course, &self.target, &options, watch);
        let graded = self.build_dir.compile(grade, has_compiler_ended)?;
        if !has_compiler_ended(&graded) && !self.options.within_deadline(PART_TIME).is_zero() {
            self.selections
                .iter()
                .try_for_each(|tests| self.build_dir.check_build(tests, &self.options.builder))?;
        }
        Ok(Graded { notes, ..graded })
    }

    /// Grades a submission that is based on the course's first release. Only its Raft parts are graded, with
    /// the tests of that release, because the current tests do not compile against it.
    fn grade_first_release(&self, prepared: &Prepared, watch: &dyn Watch) -> Result<Graded> {
        let mut course = self.build_dir.preparer.releases.first.course().clone();
        let (supported, others): (Vec<&Part>, Vec<&Part>) =
            self.parts()?.into_iter().partition(|part| course.part(&part.id).is_ok());
        let too_old = |effect, parts: &[&Part]| {
            let ids = parts.iter().map(|part| part.id.as_str()).collect::<Vec<_>>().join(", ");
            let release = releases::FIRST;
            Note::general(
                effect,
                format!(
                    "This tree is from release {release}, which is too old to be graded for {ids}. {HOW_TO_UPDATE}"
                ),
            )
        };
        if supported.is_empty() || self.config.require_current_tests {
            return self.rejected_result(&[too_old(Effect::Rejected, &self.parts()?)]);
        }
        for part in &mut course.parts {
            part.points = self.course.part(&part.id)?.points;
        }
        let tree = self.build_dir.tree_for(prepared);
        tree::write(&prepared.assembly.files, &tree, true)?;
        course.suites().iter().try_for_each(|suite| build::fetch(&tree, suite))?;
        self.clear_scratch_dir()?;
        let parts = Some(supported.iter().map(|part| part.id.clone()).collect());
        let options = Options {
            builder: self.sandbox.build_prefix(self.scratch_dir.path(), &tree)?,
            // The workers of that release can neither record evidence nor shrink a run within a budget of
            // events.
            judges: Default::default(),
            shrink_events: 0,
            config: CourseConfig { parts, ..CourseConfig::default() },
            ..self.options.clone()
        };
        let graded = grade::grade(&tree, &course, &self.target, &options, watch)?;
        let mut notes = prepared.assembly.notes.clone();
        notes.extend((!others.is_empty()).then(|| too_old(Effect::Review, &others)));
        Ok(Graded { max: self.blank()?.max, notes, ..graded })
    }

    /// Removes the folders that killed test processes have left in the scratch folder. They would otherwise
    /// fill the disk while a whole class is graded.
    fn clear_scratch_dir(&self) -> Result<()> {
        for left in std::fs::read_dir(self.scratch_dir.path())?.filter_map(Result::ok) {
            let _ = std::fs::remove_dir_all(left.path());
        }
        Ok(())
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
fn withhold_hidden_tests(root: &Path, broken: &mut CompileErrors) -> Result<()> {
    for test in config::added_tests(root)?.iter().filter(|test| test.hidden) {
        let file = test.file().display().to_string();
        for error in broken.errors.iter_mut().filter(|error| error.rendered.contains(&file)) {
            let message = format!("The hidden test `{}` does not compile with this code.", test.name);
            *error = compile_error(String::new(), message);
        }
    }
    Ok(())
}

fn compile_error(at: String, message: String) -> CompileError {
    let rendered = if at.is_empty() { message.clone() } else { format!("{at}\n    {message}") };
    CompileError { at, message, rendered }
}

/// Adds hints on why a submission may fail to compile in the grader although it compiles for the student: the
/// grader discarded some of the student's changes, or the student's course release is outdated.
fn explain_compile_errors(prepared: &Prepared, notes: &mut Vec<Note>, broken: &mut CompileErrors) {
    let left_out = notes.iter().filter(|note| matches!(note.effect, Effect::Replaced | Effect::Ignored));
    let places: Vec<&str> = left_out.map(|note| note.at.as_str()).filter(|at| !at.is_empty()).collect();
    if prepared.assembly.may_break_build && !places.is_empty() {
        let places = places.join(", ");
        let message = format!(
            "The grader did not use your changes to {places}. If the code compiles on your machine, leaving \
             out these changes is the cause of the following errors."
        );
        broken.errors.insert(0, compile_error(String::new(), message));
    }
    if prepared.is_outdated && !prepared.uses_first_release() {
        let release = prepared.release.as_deref().unwrap_or("unknown");
        let message = format!(
            "This tree is from release {release}, and the course has changed since. If the code compiles on \
             your machine, the outdated release may be the cause of the errors. {HOW_TO_UPDATE}"
        );
        notes.push(Note::general(Effect::Review, message));
    }
}
