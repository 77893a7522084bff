//! One submission after the other, each to its result.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use labs::config::CourseConfig;
use labs::grade::build::{self, CompileError, CompileErrors};
use labs::grade::{self, Graded, Options, Watch};
use labs::manifest::Course;
use labs::report::json;
use labs::report::text::width;
use labs::stamp::seal;
use tempfile::TempDir;

use crate::key::Seeds;
use crate::workshop::{Digests, Workshop};
use crate::{Objection, jail};

/// In results, what is refused stands where errors of the compiler do, in a crate of this name.
pub const SUBMISSION: &str = "submission";

/// How long the tests of a part may take together: some ten times as long as they do.
const PART_TIME: Duration = Duration::from_secs(600);

/// Grades submissions.
pub struct Examiner {
    /// The course.
    pub course: Course,
    /// The choices in `course.toml`.
    pub config: CourseConfig,
    /// Where seeds come from.
    pub seeds: Seeds,
    /// Where submissions are built.
    pub workshop: Workshop,
    target: String,
    options: Options,
    /// What student code writes; gone when this is, and before each submission.
    scratch: TempDir,
}

impl Examiner {
    /// Grades `target` of the course at `root`; `jailed`: student code runs in a [`jail`].
    ///
    /// # Errors
    /// A target that does not exist, a tree that is no course, or a kernel without jails.
    pub fn new(root: &Path, target: &str, seeds: Seeds, jailed: bool) -> Result<Examiner> {
        let course = Course::load(root)?;
        let config = CourseConfig::load(root, &course)?;
        config.target(&course, target)?;
        let scratch = tempfile::tempdir()?;
        let workshop = Workshop::open(root, &course)?;
        let sandbox = jail::Sandbox::detect(jailed)?;
        let starter = sandbox.worker_prefix(scratch.path())?;
        let builder = sandbox.build_prefix(scratch.path(), &workshop.tree())?;
        let (_, parts) = course.target(target)?;
        let suites: BTreeSet<&str> = parts.iter().map(|part| part.suite.as_str()).collect();
        suites.iter().try_for_each(|suite| build::fetch(root, suite))?;
        let judges = workshop.judges(&suites.into_iter().collect::<Vec<_>>())?;
        let judges = judges.into_iter().map(|(suite, worker)| (suite, grade::program(worker)));
        let options = Options {
            starter,
            builder,
            judges: judges.collect(),
            part_time: Some(PART_TIME),
            // A run that has failed for one submission is nothing to the next; and its plan stands in the result.
            save: false,
            width: width(),
            ..Options::default()
        };
        Ok(Examiner { course, config, seeds, workshop, target: target.to_owned(), options, scratch })
    }

    /// What it grades, as in `2b`.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// How it grades.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Runs so many processes at a time.
    pub fn set_jobs(&mut self, jobs: usize) {
        self.options.jobs = jobs;
    }

    /// Turns to a submission, whose seeds count from now on. Returns its digest, which changes whenever the result could: with it, with the
    /// course, with the seeds, with the jail and with what is asked for.
    ///
    /// # Errors
    /// A submission that cannot be read.
    pub fn turn_to(&mut self, submission: &Path) -> Result<String> {
        let Digests { source, all } = self.workshop.digests(submission)?;
        self.options.base_seed = self.seeds.base(&source);
        let jail = if self.options.starter.is_empty() { "-no-jail" } else { "" };
        Ok(format!("{all}-{}-{}{jail}", self.target, self.options.base_seed))
    }

    /// Grades the submission that it has turned to. One that is refused has no points, and says why where one that does not compile would.
    ///
    /// # Errors
    /// The grader's own: there is no verdict.
    pub fn grade(&self, submission: &Path, watch: &dyn Watch) -> Result<Graded> {
        let tree = match self.workshop.lay_out(submission)? {
            Ok(tree) => tree,
            Err(objections) => return self.refuse(objections),
        };
        let (sealed, (_, parts)) = (seal::parts(&tree, &self.course)?, self.course.target(&self.target)?);
        if parts.iter().all(|part| sealed.contains(&part.id)) {
            let sealed = parts.iter().map(|part| (part.id.clone(), part.points)).collect();
            return Ok(Graded { sealed, ..self.blank()? });
        }
        // What a killed process leaves there would fill the disk for those who come later.
        for left in std::fs::read_dir(self.scratch.path())?.filter_map(Result::ok) {
            let _ = std::fs::remove_dir_all(left.path());
        }
        let unread = self.workshop.unread(submission)?;
        let has_compiler_ended =
            |graded: &Graded| graded.broken.as_ref().is_none_or(CompileErrors::has_place);
        let grade = || grade::grade(&tree, &self.course, &self.target, &self.options, watch);
        let graded = self.workshop.compile(grade, has_compiler_ended)?;
        if !has_compiler_ended(&graded) {
            let Options { judges, builder, .. } = &self.options;
            judges.keys().try_for_each(|suite| self.workshop.check_builder(suite, builder))?;
        }
        if graded.broken.is_none() && !unread.is_empty() { self.refuse(unread) } else { Ok(graded) }
    }

    /// The result as JSON.
    pub fn json(&self, graded: &Graded) -> String {
        json::render(graded, &self.options)
    }

    /// The result before anything has run.
    ///
    /// # Errors
    /// None any more: the target was there when this was made.
    pub fn blank(&self) -> Result<Graded> {
        let (name, parts) = self.course.target(&self.target)?;
        Ok(Graded { max: parts.iter().map(|part| part.points).sum(), ..Graded::new(&name) })
    }

    fn refuse(&self, objections: Vec<Objection>) -> Result<Graded> {
        let error = |Objection { at, why }| {
            let rendered = if at.is_empty() { why.clone() } else { format!("{at}\n    {why}") };
            CompileError { at, message: why, rendered }
        };
        let errors = objections.into_iter().map(error).collect();
        let broken = Some(CompileErrors { crate_name: SUBMISSION.to_owned(), errors });
        Ok(Graded { broken, ..self.blank()? })
    }
}
