//! `make guide`: tests the manual by running its commands as they are written, where their reader runs them.
//!
//! | module | purpose |
//! |---|---|
//! | [`page`] | finds the commands and the file names on a page |
//! | [`edit`] | changes the source as a page's experiment says |
//! | [`manual`] | reads `manual.toml`, which says where each command runs and what it must do |
//! | [`desk`] | the readers' folders, in which the commands run |
//! | [`platforms`], [`machine`] | grades the guide's sample submission on each simulated platform |
//! | [`staff_job`], [`runners`] | lets the staff's job grade a term on the simulated platforms |

#![allow(clippy::disallowed_methods)]

mod desk;
mod edit;
mod machine;
mod manual;
mod page;
mod platforms;
mod runners;
mod staff_job;

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use staff::shard::Shard;

use desk::{NOT_RUNNABLE, Workspace};
use machine::Machine;
use manual::{Manual, Reading};
use page::{Command, Page};

/// The page whose commands write the files and the result that the grading platforms need.
const GRADING_PAGE: &str = "docs/src/grader.md";
/// The page that the simulated term of the staff's job checks. It counts as the reading after the last.
const JOB_PAGE: &str = "docs/src/staff-job.md";

/// Runs the commands of the manual of the course in the current folder.
#[derive(Parser)]
struct Options {
    /// Leave out the slow commands and the grading platforms.
    #[arg(long)]
    quick: bool,
    /// Run no command. Check only that each could be started, and that the files that the pages name exist.
    #[arg(long)]
    dry_run: bool,
    /// Check only the commands and file names that contain one of these texts, or whose page's name does.
    #[arg(long, value_name = "TEXTS", value_delimiter = ',')]
    only: Vec<String>,
    /// Check only a share of the readings in manual.toml, which are numbered from 1.
    #[arg(long, value_name = "I/N", default_value = "1/1")]
    shard: Shard,
}

impl Options {
    fn runs_slow_commands(&self) -> bool {
        !self.quick && !self.dry_run
    }

    fn selects(&self, page: &str, text: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|filter| page.contains(filter) || text.contains(filter))
    }
}

/// One pass through the manual.
struct Check<'a> {
    options: &'a Options,
    manual: &'a Manual,
    workspace: Workspace<'a>,
    /// The commands that were checked, each with its tree. A command that several pages give runs once.
    checked_commands: BTreeSet<(String, String)>,
    problems: Vec<String>,
}

fn main() -> Result<()> {
    let (options, manual, temp_dir) = (Options::parse(), Manual::load()?, tempfile::tempdir()?);
    let instructor = Machine::new(temp_dir.path().join("instructor"))?;
    let trees = if options.dry_run { &manual.dry_run_trees } else { &manual.trees };
    let workspace = Workspace::new(&std::env::current_dir()?, instructor.disk.join("desk"), trees)?;
    let mut check = Check {
        options: &options,
        manual: &manual,
        workspace,
        checked_commands: BTreeSet::new(),
        problems: Vec::new(),
    };
    let mut has_graded = false;
    for (_, reading) in (1..).zip(&manual.readings).filter(|(number, _)| options.shard.contains(*number)) {
        let tree = check.workspace.tree(&reading.tree)?;
        for name in reading.pages_in(&tree)? {
            let page = Page::parse(&course::read_text(tree.join(&name))?, reading.variables_of.as_deref());
            if options.dry_run {
                check.review_commands(reading, &name, &page)?;
            } else {
                check.run_commands(reading, &name, &page);
            }
            check.find_files(reading, &name, &page)?;
            has_graded |= name == GRADING_PAGE && options.runs_slow_commands() && options.selects(&name, "");
        }
    }
    println!("{} commands were checked", check.checked_commands.len());
    let runs_job = options.runs_slow_commands()
        && options.selects(JOB_PAGE, "")
        && options.shard.contains(manual.readings.len() + 1);
    ensure!(runs_job || !check.checked_commands.is_empty(), "ONLY and SHARD select no command");
    ensure!(check.problems.is_empty(), "the manual is wrong in these places:\n{}", check.problems.join("\n"));
    if runs_job {
        staff_job::check(&std::env::current_dir()?, temp_dir.path().join("term"))?;
    }
    if !has_graded {
        return Ok(());
    }
    platforms::check(temp_dir.path(), &instructor)
}

impl Check<'_> {
    fn run_commands(&mut self, reading: &Reading, name: &str, page: &Page) {
        for command in page.commands.iter().filter(|command| self.options.selects(name, &command.text)) {
            let (rule, text) = (self.manual.rule_for(name, &command.text), &command.text);
            let tree = rule.tree.as_ref().unwrap_or(&reading.tree);
            if let Some(reason) = &command.not_run {
                println!("- {name}: {text} (not run: {reason})");
            } else if rule.slow && self.options.quick {
                println!("- {name}: {text} (slow)");
            } else if self.checked_commands.insert((tree.clone(), text.clone())) || command.edit.is_some() {
                println!("$ {text}    # {name}, in {tree}");
                let started_at = Instant::now();
                match self.workspace.check(tree, command, &rule) {
                    Ok(()) => println!("  ✔ {} s", started_at.elapsed().as_secs()),
                    Err(error) => {
                        println!("  ✘ {error:#}");
                        self.problems.push(format!("{name}: `{text}`: {error}"));
                    }
                }
            }
        }
    }

    /// Checks that the test could start each command that the page does not excuse, and that make has its target.
    fn review_commands(&mut self, reading: &Reading, name: &str, page: &Page) -> Result<()> {
        let targets = self.workspace.make_targets(&reading.tree)?;
        let is_selected = |command: &&Command| self.options.selects(name, &command.text);
        for command in page.commands.iter().filter(|command| command.not_run.is_none()).filter(is_selected) {
            let text = &command.text;
            self.checked_commands.insert((reading.tree.clone(), text.clone()));
            if let Some(edit) = &command.edit
                && let Err(error) = edit.edited_text(&self.workspace.tree(&reading.tree)?)
            {
                self.problems.push(format!("{name}: `{text}`: {error:#}"));
            }
            if !command.is_runnable() {
                self.problems.push(format!("{name}: `{text}`: {NOT_RUNNABLE}"));
            } else if let Some(target) = command.make_target().filter(|target| !targets.contains(*target)) {
                self.problems.push(format!("{name}: `{text}`: make has no target `{target}`"));
            }
        }
        Ok(())
    }

    fn find_files(&mut self, reading: &Reading, name: &str, page: &Page) -> Result<()> {
        let paths = self.workspace.paths([&reading.tree].into_iter().chain(&reading.also_in))?;
        for file in page.files.iter().filter(|file| self.options.selects(name, file)) {
            let is_excused = reading.absent.contains(file)
                || !self.options.runs_slow_commands() && reading.slow_files.contains(file)
                || self.options.dry_run && reading.quick_files.contains(file);
            if !is_excused && !paths.iter().any(|path| path.ends_with(file.trim_start_matches("../"))) {
                self.problems.push(format!("{name}: there is no file `{file}`"));
            }
        }
        Ok(())
    }
}
