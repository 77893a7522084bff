//! Short forms of the self-tests. They leave out the runs that mostly repeat others.

mod part;
mod raft_rs;
mod trees;
mod variants;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use labs::grade::{self, Graded, Options, run_parts};
use labs::manifest::Course;
use labs::report::scorecard::{Scorecard, total};
use labs::report::text::say;
use labs::stamp::Level;

use crate::{matrix, shrinking};

/// The number of seeds with which a planted bug must fail for its failing run to be shrunk.
const SHRINKING_SEEDS: u64 = 8;
/// The maximum number of a part's planted bugs whose runs are shrunk.
const SHRUNK_BUGS_MAX: usize = 5;

/// The commands of `lab-staff sample`.
#[derive(Subcommand)]
#[non_exhaustive]
pub enum Sample {
    /// Grade every part of the reference solution with test executables that are already built.
    Course {
        /// The folder with the executables, such as target/debug.
        workers: PathBuf,
    },
    /// Do the same with the unit tests and two seeds of each simulation.
    FewSeeds {
        /// The folder with the executables, such as target/debug.
        workers: PathBuf,
    },
    /// Check that each part's tests compile alone without warnings, as `make` builds them for a student.
    Features,
    /// Check the legal variants with the unit tests, and with a sample of the simulations.
    Variants {
        /// The part to grade.
        part: String,
    },
    /// Check the shrunk plans of a few planted bugs that, according to the kill matrix, a simulation catches.
    Shrinking {
        /// The part whose bugs are checked.
        part: String,
    },
    /// Type-check the student tree that starts at each part.
    Trees {
        /// The kind of tree.
        #[command(flatten)]
        kind: TreeKind,
    },
    /// Check that each part passes while the functions of all later parts are unimplemented, and that those
    /// parts score 0. Uses the switchable build instead of a student tree for each part.
    Checkpoints,
    /// Build one student tree without optimisation, and run its unit tests and one seed of each simulation.
    Tree {
        /// The first unsolved part. Without it, the tree holds the reference solution of every part.
        from: Option<String>,
        /// The kind of tree.
        #[command(flatten)]
        kind: TreeKind,
    },
    /// Do the same with an alternative solution.
    Core {
        /// The name of the solution's folder in labs/cores.
        name: String,
    },
    /// Check one part's solution, planted bugs and variants, after a change to its tests or functions.
    Part {
        /// The part, such as 2ac.
        part: String,
    },
    /// Grade the raft crate (raft-rs) in the place of our Raft core, and compare the tests that it loses with
    /// tests/raft-rs/losses.toml. The store's simulations get two seeds.
    RaftRs {
        /// The parts to grade.
        #[arg(default_values = ["2aa", "2ab", "2ac", "2c-raft", "3a", "2b", "2c-store", "3b"])]
        parts: Vec<String>,
    },
}

/// The options with which a student tree is generated.
#[derive(Clone, Copy, clap::Args)]
pub struct TreeKind {
    /// The level of the tree.
    #[arg(long, default_value = "guided")]
    level: Level,
    /// Obfuscate the solved parts.
    #[arg(long)]
    sealed: bool,
}

/// Runs the short self-test `sample` in the tree at `root`, and returns the exit status.
pub fn run(root: &Path, sample: Sample) -> Result<u8> {
    let problems = match sample {
        Sample::Course { workers } => return grade_course(root, &workers, Options::bare()),
        Sample::FewSeeds { workers } => return grade_course(root, &workers, trees::options_with_seeds(2)),
        Sample::Shrinking { part } => {
            let caught = matrix::caught_by_simulations(root, &part)?;
            let step = caught.len().div_ceil(SHRUNK_BUGS_MAX).max(1);
            let is_sampled = |id: &str| caught.iter().step_by(step).any(|sampled| sampled == id);
            return shrinking::check_bugs(root, &is_sampled, Some(&part), SHRINKING_SEEDS);
        }
        Sample::Part { part } => part::check(root, &part)?,
        Sample::RaftRs { parts } => raft_rs::check(root, &parts)?,
        Sample::Features => trees::check_features(root)?,
        Sample::Variants { part } => variants::check(root, &part)?,
        Sample::Trees { kind } => trees::check_all(root, kind)?,
        Sample::Checkpoints => trees::grade_checkpoints(root)?,
        Sample::Tree { from, kind } => trees::build_and_grade(root, from.as_deref(), kind)?,
        Sample::Core { name } => trees::grade_core(root, &name)?,
    };
    println!("{problems} problems found");
    Ok(u8::from(problems > 0))
}

fn grade_course(root: &Path, workers: &Path, options: Options) -> Result<u8> {
    let course = Course::load(root)?;
    let worker = |suite: &str| grade::program(root.join(workers).join(format!("{suite}-worker")));
    let programs: Vec<_> = course.parts.iter().map(|part| (part, worker(&part.suite))).collect();
    let scorecard = Scorecard::new();
    let results = run_parts(&programs, &course, &options, &scorecard)?;
    let (mut required, mut optional) = (Graded::new("course"), Graded::new("optional parts"));
    for (part, results) in course.parts.iter().zip(results) {
        if part.is_optional() { &mut optional } else { &mut required }.add(results.results);
    }
    for graded in [&required, &optional] {
        say(scorecard.failures(graded, &options) + &total(graded));
    }
    Ok(required.status().max(optional.status()))
}
