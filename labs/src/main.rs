//! The `lab` command, which the targets of the Makefile call.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, Subcommand};

use course::config::{self, CourseConfig};
use course::manifest::{Course, Part};
use labs::grade::build::CompileErrors;
use labs::grade::{self, Options, Rarity, Selection, Simulate};
use labs::report::text::{say, short, width, wrap};
use labs::report::{costs, explain, json, notes, scorecard};
use labs::{ending, handin, home, hunt};

/// Grades the course's parts. In the repository with the reference solution, `lab staff` lists further
/// commands for maintainers.
#[derive(Parser)]
#[command(name = "lab", version, max_term_width = 108)]
struct Lab {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Grade a target such as `2aa`, `2a` or `course`. Exit status 0: full points; 1: points missing; 2: the
    /// code does not compile or the grader would reject it; 3: internal error. Set VERBOSE=1 to list every
    /// test on a terminal.
    Grade(Grade),
    /// Grade a part or group of parts, such as `2aa` or `2a`, whenever one of its files is saved. The tests
    /// of the edited code run first. Press Ctrl-C to stop.
    Watch(Grade),
    /// Check that a bug is fixed: replay a saved failing run many times with different random delays and
    /// losses.
    Fixcheck {
        /// The file in which the failing simulation run was saved.
        plan: PathBuf,
        /// Number of replays, each with different random message delays and losses. By default, it depends on
        /// how rarely the code with the bug fails them.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        runs: Option<u64>,
        #[command(flatten)]
        jobs: Jobs,
    },
    /// Run one test in a debugger: in one process, without limits or optimisation.
    Debug(Debug),
    /// List the bug hunts, or start or resume one. Exit status 0: solved; 1: not solved; 2: its copy of the
    /// code does not compile; 3: any other error.
    Hunt {
        /// The name of the hunt.
        name: Option<String>,
        /// Print the hints up to this number.
        #[arg(long, value_name = "N", requires = "name", value_parser = clap::value_parser!(u8).range(1..=3))]
        hint: Option<u8>,
        /// Start again, with a new copy of your code.
        #[arg(long, requires = "name", conflicts_with = "hint")]
        restart: bool,
    },
    /// Check this tree against the submission rules, and write handin.zip.
    Handin {
        /// The part or group of parts to check. By default, the parts in the crates that you have changed.
        target: Option<String>,
    },
    /// Show the last result of each part, without running any test.
    Progress,
    /// List the parts with their points and chapters.
    Parts,
    #[command(external_subcommand)]
    Staff(Vec<OsString>),
}

#[derive(Args)]
struct Grade {
    /// The part or group of parts to grade, such as `2aa`, `2a` or `course`.
    #[arg(required = true)]
    target: String,
    /// Number of seeds for each simulation, instead of the test's default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Run only this seed.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The base seed, from which all other seeds are derived.
    #[arg(long, value_name = "N", default_value_t = 1)]
    base: u64,
    /// Run only the test with this name, or the tests whose names contain this text. `task2` selects the
    /// tests of the chapter's second task.
    #[arg(long, value_name = "NAME")]
    test: Option<String>,
    /// Replay only the simulation run saved in this file. If the file is a JSON result, replay its first
    /// failing run, or the run of the test that --test names.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Write a diagram of each failing run, and of the run selected by --seed or --plan, to
    /// target/trace/<part>-<test>.html.
    #[arg(long)]
    trace: bool,
    /// Run every seed twice, and check that both runs are identical.
    #[arg(long)]
    audit: bool,
    /// Run the simulations even if a unit test fails.
    #[arg(long)]
    all: bool,
    /// Write the result to this file as JSON. It implies --all.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(flatten)]
    jobs: Jobs,
}

#[derive(Args)]
struct Debug {
    /// The test's name, or a text that only its name contains.
    #[arg(long, value_name = "NAME")]
    test: Option<String>,
    /// The seed of a simulation. By default, its saved failure runs, or else seed 0.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The base seed, from which all other seeds are derived.
    #[arg(long, value_name = "N", default_value_t = 1)]
    base: u64,
    /// Replay the simulation run saved in this file.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Replay the saved run of this bug hunt, with the code in its copy.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["test", "seed", "plan"])]
    hunt: Option<String>,
    /// The debugger; `none` only builds. By default, the one that is installed.
    #[arg(long, value_parser = ["gdb", "lldb", "none"])]
    debugger: Option<String>,
}

#[derive(Args)]
struct Jobs {
    /// Maximum number of concurrent test processes and compilers. The default is the number of CPUs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
}

impl Jobs {
    fn count(&self) -> usize {
        self.jobs.map_or(Options::default().jobs, usize::from)
    }
}

fn main() -> ExitCode {
    let lab = course::version::parse::<Lab>();
    labs::run_at_root(|root| match lab.command {
        Command::Grade(args) => grade(root, &args),
        Command::Watch(args) => watch(root, &args),
        Command::Fixcheck { plan, runs, jobs } => fixcheck(root, &plan, runs, jobs.count()),
        Command::Debug(args) => debug(root, args),
        Command::Hunt { name, hint, restart } => match (name, hint) {
            (None, _) => hunt::list(root, &Course::load(root)?).map(|()| 0),
            (Some(name), None) => hunt::run(root, &Course::load(root)?, &name, restart),
            (Some(name), Some(hint)) => hunt::print_hints(root, &name, hint.into()).map(|()| 0),
        },
        Command::Handin { target } => handin::handin(root, target.as_deref()),
        Command::Progress => labs::progress::show(root).map(|()| 0),
        Command::Parts => print_parts(root),
        Command::Staff(arguments) => exec_lab_staff(root, &arguments),
    })
}

/// Runs a maintainer command by replacing this process with the program `lab-staff`, which students do not
/// have. A leading `staff` in `arguments` is skipped, so `lab staff check` and `lab check` do the
/// same.
fn exec_lab_staff(root: &Path, arguments: &[OsString]) -> Result<u8> {
    let command = arguments[0].display();
    ensure!(
        root.join("labs/staff").is_dir(),
        "there is no command `{command}`. `lab help` lists the commands"
    );
    let mut shell = std::process::Command::new("sh");
    shell
        .args(["labs/run", "--profile=quick", "staff", "lab-staff"])
        .args(&arguments[usize::from(arguments[0] == "staff")..]);
    Err(shell.exec()).context("cannot start sh")
}

impl Grade {
    fn options(&self, root: &Path, course: &Course) -> Result<Options> {
        Ok(Options {
            config: CourseConfig::load(root, course)?,
            seeds: self.seeds,
            seed: self.seed,
            base_seed: self.base,
            test: self.test.clone(),
            plan: self.plan.as_deref().map(|file| read_plan(file, self.test.as_deref())).transpose()?,
            plan_path: self.plan.clone(),
            trace: self.trace,
            audit: self.audit,
            jobs: self.jobs.count(),
            width: width(),
            ..Options::default()
        })
    }
}

fn grade(root: &Path, args: &Grade) -> Result<u8> {
    let course = config::graded_course(root)?;
    let options = args.options(root, &course)?;
    // Report an unwritable file now, and not after all tests have run.
    let write_error = |file: &Path| format!("cannot write {}", file.display());
    let json = match args.json.as_deref() {
        Some(file) => Some((File::create(file).with_context(|| write_error(file))?, file)),
        None => None,
    };
    let (_, parts) = options.config.target(&course, &args.target)?;
    let simulate = if args.all || json.is_some() { Simulate::Always } else { Simulate::UnlessAUnitTestFails };
    let grade = |tree: &Path| {
        let printer = scorecard::Scorecard::for_student(&options).naming_functions(&course);
        grade::grade_until(tree, &course, &args.target, &options, &printer, simulate)
            .map(|graded| (graded, printer))
    };
    let (mut graded, mut printer) = grade(root)?;
    let fallback = graded.broken.as_ref().and_then(|errors| home::without_later_parts(root, &parts, errors));
    if let Some((tree, _)) = &fallback {
        (graded, printer) = grade(tree)?;
    }
    match &graded.broken {
        Some(errors) => print_compile_errors(&course, errors),
        None => say(printer.failures(&graded, &options)),
    }
    for result in graded.tests.iter().filter(|result| result.failure.is_none()) {
        if let Some(file) = &result.trace_file {
            say(format!("trace of the run: {}\n", file.display()));
        }
    }
    costs::costs(&graded).iter().flat_map(|line| wrap(line, width())).for_each(say);
    graded.notes = match fallback {
        Some((_, notes)) => notes,
        None => home::check(root, &Part::suites(&parts), graded.broken.is_none()),
    };
    notes::print_hidden_warnings(root, &parts);
    notes::print_at_home(&graded.notes);
    ending::print(root, &course, &parts, &graded, &options)?;
    if let Some((mut json_file, file)) = json {
        json_file.write_all(json::render(&graded, &options).as_bytes()).with_context(|| write_error(file))?;
    }
    graded.whole &= !graded.is_filtered;
    labs::progress::record(root, &course, &parts, &graded)?;
    // An optional test has no points to miss.
    let is_unmet =
        options.test.is_some() && graded.tests.iter().any(|test| test.status != grade::Status::Passed);
    Ok(graded.status().max(is_unmet.into()))
}

fn watch(root: &Path, args: &Grade) -> Result<u8> {
    let course = config::graded_course(root)?;
    labs::watch::watch(root, &course, &args.target, &args.options(root, &course)?)?;
    Ok(0)
}

fn print_compile_errors(course: &Course, errors: &CompileErrors) {
    let is_student_crate = course.student_crates().contains(errors.crate_name.as_str());
    say(explain::compile_errors(errors, is_student_crate, width()));
}

fn read_plan(file: &Path, test: Option<&str>) -> Result<verdict::Plan> {
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    json::plan(&text, test)
        .with_context(|| format!("{} does not contain a saved simulation run to replay", file.display()))
}

fn fixcheck(root: &Path, file: &Path, runs: Option<u64>, jobs: usize) -> Result<u8> {
    let course = config::graded_course(root)?;
    let plan = read_plan(file, None)?;
    let options = Options { plan_path: Some(file.into()), width: width(), jobs, ..Options::bare() };
    let part = course.part(plan.test.split("::").next().unwrap_or_default())?;
    let program = match Selection::simulations(root, &part.suite).build(root, &[])? {
        grade::build::Build::Done { worker, .. } => grade::program(worker).capturing_output(),
        grade::build::Build::Broken(errors) => {
            print_compile_errors(&course, &errors);
            return Ok(2);
        }
    };
    let rarity = runs.is_none().then(|| Rarity::measure(&course, &program, part, &plan, &options)).flatten();
    match rarity {
        Some(Rarity { failed, runs, .. }) => {
            println!("fixcheck: the code that had the bug fails {failed} of {runs} runs");
        }
        None if runs.is_none() => {
            println!(
                "fixcheck: the build that had the bug is gone, so it is unknown how rare the failure is"
            );
        }
        None => {}
    }
    let runs = runs.unwrap_or(Rarity::runs_needed(rarity));
    let (failed, first) = grade::fixcheck(&course, program, part, &plan, runs, &options)?;
    if let Some(result) = first {
        ending::print_failure(&course, &result, &options);
    }
    println!("fixcheck: {}/{runs} runs of {} passed", runs - failed, plan.test);
    if failed == 0 && !rarity.is_some_and(|rarity| rarity.is_conclusive()) {
        println!(
            "A rare bug can pass these runs. Also try: make {} TEST={} SEEDS=1000",
            part.target(),
            short(&plan.test)
        );
    }
    Ok(u8::from(failed > 0))
}

fn debug(root: &Path, args: Debug) -> Result<u8> {
    let course = config::graded_course(root)?;
    let is_installed = |name: &&str| std::process::Command::new(name).arg("--version").output().is_ok();
    let preferred = if cfg!(target_os = "macos") { ["lldb", "gdb"] } else { ["gdb", "lldb"] };
    let debugger = match args.debugger.as_deref() {
        Some("none") => None,
        Some(name) => {
            Some(Some(name).filter(is_installed).with_context(|| format!("{name} is not installed"))?)
        }
        None => Some(
            preferred
                .into_iter()
                .find(is_installed)
                .context("no debugger is installed: install gdb or lldb")?,
        ),
    };
    let plan = args.plan.as_deref().map(|file| read_plan(file, args.test.as_deref())).transpose()?;
    let Debug { test, seed, base: base_seed, plan: plan_path, .. } = args;
    let (root, options) = match &args.hunt {
        Some(name) => hunt::saved_run(root, &course, name)?,
        None => (root.into(), Options { test, seed, base_seed, plan, plan_path, ..Options::default() }),
    };
    // The debugger finds the sources relative to this folder.
    std::env::set_current_dir(&root)?;
    let run = match grade::prepare_debugging(&root, &course, &options)? {
        Ok(run) => run,
        Err(errors) => {
            print_compile_errors(&course, &errors);
            return Ok(2);
        }
    };
    let Some(debugger) = debugger else {
        let enter = options
            .plan_path
            .iter()
            .filter(|_| args.hunt.is_some())
            .map(|copy| format!("cd {} && ", copy.display()));
        say(format!("{}: {}{}", run.title, String::from_iter(enter), run.command()));
        return Ok(0);
    };
    say(format!(
        "{}\nSet a breakpoint with `b FILE:LINE`, then type `run`. See docs/src/debugging.md.",
        run.title
    ));
    Err(run.start(debugger))
}

fn print_parts(root: &Path) -> Result<u8> {
    let course = config::graded_course(root)?;
    for part in CourseConfig::load(root, &course)?.graded_parts(&course) {
        println!(
            "{:16} {:4} points  {:40} docs/src/{}",
            part.target(),
            part.points,
            part.title,
            part.handout
        );
    }
    Ok(0)
}
