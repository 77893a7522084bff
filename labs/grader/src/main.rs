//! The `grader` command, with which instructors grade submissions.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, Subcommand};
use course::config::{self, CourseConfig};
use course::manifest::Course;
use grader::class::{self, remembered};
use grader::commands::{audit, grade, grade_all, gradebook, return_feedback, why};
use grader::output::platforms::Output;
use grader::publishing::builtin::Builtin;
use grader::results::report::Report;
use grader::results::store::ResultStore;
use grader::sources::collection::{self, Collection, Remote};
use grader::sources::download::Download;
use grader::submission::grader::Grader;
use grader::submission::key::{Key, Seeds};
use grader::submission::sandbox::{self, Sandbox};
use grader::{job, publishing};
use labs::report::text::say;
use stamper::Level;

/// Grades submissions with the course's own tests. Only the student's source code is taken from a submission.
#[derive(Parser)]
#[command(name = "grader")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Grade one submission. Status 0: full points; 1: points missing; 2: it does not compile or is
    /// rejected; 3: the grader failed, or the submission does not exist.
    Grade {
        #[command(flatten)]
        flags: GraderFlags,
        /// A folder, or a zip or tar archive.
        submission: PathBuf,
        /// Write the result to this file as JSON.
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
        /// Also write the result in another format; may be repeated. FORMAT is gradescope, classroom50,
        /// summary, annotations or junit. FILE may be - for standard output.
        #[arg(long, value_name = "FORMAT=FILE")]
        format: Vec<Output>,
        /// Stop after this many seconds in total. Tests that have not run by then earn no points.
        #[arg(long, value_name = "SECONDS")]
        time_limit: Option<u32>,
        /// Run only the unit tests, which is much quicker. The result says that it is not a grade.
        #[arg(long)]
        unit_tests: bool,
    },
    /// Grade a class into a folder, and write its gradebook. An interrupted run continues where it stopped.
    /// Status 0: every submission has a result; 3: some have none.
    GradeAll {
        #[command(flatten)]
        flags: GraderFlags,
        #[command(flatten)]
        input: Input,
        /// The output folder. It keeps the results of earlier runs and of other parts.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        /// A CSV file that lists the students. The output folder remembers it.
        #[arg(long, value_name = "FILE")]
        roster: Option<PathBuf>,
        /// Also check for code that is similar to that of another class: its output folder, or its
        /// submissions. May be repeated. The output folder remembers it.
        #[arg(long, value_name = "FOLDER_OR_ZIP")]
        compare: Vec<PathBuf>,
        /// Exit with status 0 even if some submissions have no result. The staff's job finds those in the gradebook.
        #[arg(long, hide = true)]
        allow_ungraded: bool,
    },
    /// Clone or fetch the git repositories of a class, and record which commits they have now. Status 0: all
    /// were fetched; 3: some were not.
    Collect {
        /// A CSV file that lists the students. Its column `repository` has their addresses.
        #[arg(long, value_name = "FILE")]
        roster: PathBuf,
        /// The address for students who have none in the roster. {login}, {github}, {id} and {team} stand for their
        /// cells.
        #[arg(long, value_name = "PATTERN")]
        repository: Option<String>,
        /// The folder of the repositories, for `grade-all --from`. Use the same one for the whole term.
        #[arg(long, value_name = "FOLDER")]
        into: PathBuf,
    },
    /// Rewrite the gradebook, the import files, the feedback and the HTML reports from stored results,
    /// without grading. This applies changed deadlines, extensions and overrides.
    Gradebook {
        /// The folder that `grade-all` wrote.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        /// A CSV file that lists the students. It replaces the list that an earlier run saved in the `--out`
        /// folder.
        #[arg(long, value_name = "FILE")]
        roster: Option<PathBuf>,
        /// The part or group of parts that the import files hold. The default is the one that was graded last.
        #[arg(long, value_name = "PART")]
        part: Option<String>,
        #[command(flatten)]
        course: CourseFlag,
    },
    /// Push the feedback for each filled cell to the branch `tinykv-feedback` of the repository that was graded. Status 0:
    /// all pushes succeeded; 3: some did not.
    ReturnFeedback {
        /// The part or group of parts that was graded.
        target: String,
        /// The folder that `collect` wrote.
        #[arg(long, value_name = "FOLDER")]
        from: PathBuf,
        /// The folder that `grade-all` wrote.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        #[command(flatten)]
        course: CourseFlag,
    },
    /// Write the files of a collected commit into a new folder, as they were graded.
    Checkout {
        /// The folder that `collect` wrote.
        #[arg(long, value_name = "FOLDER")]
        from: PathBuf,
        /// The commit's name on the class page, such as `jdoe@3f9c`.
        commit: String,
        /// The folder to create.
        out: PathBuf,
    },
    /// Do one run of the staff's job in the current folder. `labs/grader/job/run` starts this.
    #[command(hide = true)]
    Job(job::Flags),
    /// Check the signatures of one part's results, and grade a sample again. Status 0: no problems; 1: a
    /// signature is invalid or a result differs.
    Audit {
        #[command(flatten)]
        flags: GraderFlags,
        #[command(flatten)]
        input: Input,
        /// The folder with the results.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
        /// Percentage of the submissions that the audit grades again, to check their stored results.
        #[arg(long, value_name = "PERCENT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(..=100))]
        sample: u8,
    },
    /// Convert a JSON result, from the grader or from `make project2b JSON=file`, to other formats.
    Convert {
        /// The JSON result to convert.
        result: PathBuf,
        /// The formats and files to write, as for `grade --format`.
        #[arg(required = true, value_name = "FORMAT=FILE")]
        outputs: Vec<Output>,
    },
    /// Find the student's functions that make a test fail, by replacing them with the reference solution.
    /// Status 0: they were found; 1: the test fails even with the reference functions.
    Why {
        /// The submission's JSON result.
        result: PathBuf,
        /// The submission: a folder, a zip or tar archive, or a collected repository.
        submission: PathBuf,
        /// The test to investigate. The default is the first failed test.
        #[arg(long, value_name = "NAME")]
        test: Option<String>,
        #[command(flatten)]
        course: CourseFlag,
        /// Do not use Landlock, so student code can read files.
        #[arg(long)]
        no_jail: bool,
    },
    /// Create a course folder with the student tree and the autograder files for each platform.
    InitCourse {
        /// The folder to create.
        out: PathBuf,
        /// The part of the course to grade on platforms such as Gradescope. Change it later with
        /// `publish --part`.
        #[arg(long, value_name = "PART", default_value = "course")]
        part: String,
        /// The level of the student tree, which determines how much code students are given.
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// Do not build the students' book.
        #[arg(long)]
        no_book: bool,
        #[command(flatten)]
        course: CourseFlag,
    },
    /// Update a published course: regenerate its files, commit them and push them. Works on a folder that
    /// `init-course` created, or on a student tree (the students' starter repository).
    Publish {
        /// The course folder or student tree to update.
        out: PathBuf,
        /// The part that the autograders grade from now on. By default it does not change.
        #[arg(long, value_name = "PART")]
        part: Option<String>,
        /// Do not build the students' book.
        #[arg(long)]
        no_book: bool,
        /// Add the jobs that test each student's pushes on GitHub and GitLab. Later releases keep them.
        #[arg(long)]
        student_ci: bool,
        /// Only check the release and list its new files. Also search what is already published for solutions.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        course: CourseFlag,
    },
    /// Write a copy of the built-in course, with its solutions, which you can edit and pass as --course.
    ExportCourse {
        /// The folder to create.
        out: PathBuf,
    },
    /// Check that this kernel supports Landlock, which the sandbox needs for official grades. Status 0: it
    /// does; 3: it does not.
    Jail,
    /// Generate a secret key for --key, and write it to a new file.
    Key {
        /// The key file to create.
        file: PathBuf,
    },
}

#[derive(Args)]
struct Input {
    /// The submissions, each a folder or a zip or tar archive.
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    submissions: Vec<PathBuf>,
    /// A folder or zip archive with all submissions, such as a bulk download from Canvas, Moodle, Blackboard,
    /// Brightspace, Gradescope, GitHub Classroom or Classroom 50, or the folder that `collect` wrote.
    #[arg(long, value_name = "FOLDER_OR_ZIP")]
    from: Option<PathBuf>,
}

impl Input {
    /// Returns the collected repositories, if the input is a folder of them.
    fn collection(&self) -> Result<Option<Collection>> {
        self.from.as_deref().map_or(Ok(None), Collection::open)
    }

    /// Finds the submissions. The instructor's own files are left out if they are in the same folder.
    fn open(&self, flags: &GraderFlags, out: &Path, roster: Option<&Path>) -> Result<Download> {
        let Some(from) = &self.from else {
            self.submissions.iter().try_for_each(|submission| must_exist(submission))?;
            return Download::of_paths(&self.submissions);
        };
        let grader_files = [Some(out), roster, flags.key.as_deref()];
        Download::open(from, &grader_files.into_iter().flatten().collect::<Vec<_>>())
    }
}

#[derive(Args)]
struct GraderFlags {
    /// The part or group of parts to grade, such as `2b` or `course`.
    target: String,
    #[command(flatten)]
    course: CourseFlag,
    /// Give all submissions the seeds that follow from this number. Students' own runs use 1, and so does `grade` by
    /// default.
    #[arg(long, value_name = "N")]
    base: Option<u64>,
    /// The course's key file, which gives each submission secret seeds, and signs the results. Without it, `grade-all`
    /// uses the key that the output folder remembers, or creates one there.
    #[arg(long, value_name = "FILE", conflicts_with = "base")]
    key: Option<PathBuf>,
    /// Maximum number of concurrent test processes. The default is the number of CPUs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Do not use Landlock, so student code can read files. Use this only on a machine that holds no other
    /// data.
    #[arg(long)]
    no_jail: bool,
}

impl GraderFlags {
    /// Returns the seeds that the command line asks for, if it does. `root` is the course.
    fn seeds(&self, root: &Path) -> Result<Option<Seeds>> {
        let Some(file) = &self.key else { return Ok(self.base.map(Seeds::Open)) };
        self.sandbox()?.check_private(root, "the key", [&**file])?;
        Ok(Some(Seeds::Hidden(Key::read(file)?)))
    }

    fn sandbox(&self) -> Result<Sandbox> {
        Sandbox::detect(!self.no_jail)
    }

    /// Checks that no submission can read another one, or the output folder `out`.
    fn check_class_is_private(
        &self,
        root: &Path,
        input: &Input,
        download: &Download,
        out: &Path,
    ) -> Result<()> {
        let temp_dir = std::env::temp_dir();
        let submissions = input.from.as_deref().into_iter().chain(download.with_code().map(|(_, path)| path));
        self.sandbox()?.check_private(root, "the work of the class", submissions.chain([out, &temp_dir]))
    }

    fn grader(
        &self,
        create: fn(&Path, &str, Seeds, bool) -> Result<Grader>,
        root: &Path,
        seeds: Seeds,
    ) -> Result<Grader> {
        let mut grader = create(root, &self.target, seeds, !self.no_jail)?;
        if let Some(jobs) = self.jobs {
            grader.set_jobs(jobs.into());
        }
        Ok(grader)
    }
}

#[derive(Args)]
struct CourseFlag {
    /// The course: a tree that no student has touched. The default is the course that contains the current
    /// folder, or else the built-in course of an installed grader.
    #[arg(long, value_name = "FOLDER")]
    course: Option<PathBuf>,
}

impl CourseFlag {
    fn root(&self) -> Result<PathBuf> {
        match &self.course {
            Some(path) => path
                .canonicalize()
                .with_context(|| format!("cannot open the course folder {}: check --course", path.display())),
            None => Builtin::OWN.default_course(&std::env::current_dir()?),
        }
    }

    /// Returns the folder, the parts and the settings of the course for the output folder `out`. Without the flag, it
    /// is the course that the folder remembers, if there is one.
    fn load_for(&self, out: &Path) -> Result<(PathBuf, Course, CourseConfig)> {
        let remembered = if self.course.is_none() { remembered::course(out)? } else { None };
        let root = remembered.map_or_else(|| self.root(), Ok)?;
        let course = config::graded_course(&root)?;
        let config = CourseConfig::load(&root, &course)?;
        Ok((root, course, config))
    }
}

fn must_exist(submission: &Path) -> Result<()> {
    ensure!(submission.exists(), "the submission {} does not exist: check the path", submission.display());
    ensure!(
        Collection::containing(submission)?.is_none(),
        "{} has collected commits, and no tree: grade them with `grade-all --from`, or write the tree of one with \
         `grader checkout`",
        submission.display()
    );
    Ok(())
}

/// Writes the commit `name` of `collection` to a temporary archive.
fn export(collection: &Collection, name: &str) -> Result<tempfile::TempPath> {
    let archive = tempfile::NamedTempFile::new()?.into_temp_path();
    collection.export(name, &archive).map(|()| archive)
}

fn open_collection(folder: &Path) -> Result<Collection> {
    Collection::open(folder)?.with_context(|| format!("`collect` has not written {}", folder.display()))
}

fn check_out(from: &Path, commit: &str, out: &Path) -> Result<u8> {
    let archive = export(&open_collection(from)?, commit)?;
    std::fs::create_dir(out).with_context(|| format!("cannot create the new folder {}", out.display()))?;
    tar::Archive::new(std::fs::File::open(&archive)?).unpack(out)?;
    say(format!("{} has the files of {commit}.", out.display()));
    Ok(0)
}

fn find_cause(
    result: &Path,
    submission: &Path,
    test: Option<&str>,
    root: &Path,
    no_jail: bool,
) -> Result<u8> {
    let report = Report::read(&read(result)?)?;
    // The result of a collected commit is named after it.
    let name = result.file_stem().unwrap_or_default().to_string_lossy();
    let commit =
        Collection::containing(submission)?.map(|collection| export(&collection, &name)).transpose()?;
    let submission = commit.as_deref().unwrap_or(submission);
    must_exist(submission)?;
    let grader = Grader::new(root, &report.target, Seeds::Open(report.base), !no_jail)?;
    why::why(root, &grader, submission, &report, test)
}

fn read(file: &Path) -> Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}

/// Replaces this process with a shell that runs the grader as its child, if that is possible.
///
/// Process 1 of a container receives only the signals that it handles. The shell handles them by exiting, which ends all
/// processes of the container.
fn run_below_shell() {
    let script = r#"trap 'exit 129' HUP; trap 'exit 130' INT; trap 'exit 143' TERM; exec 3<&0; "$@" <&3 3<&- & wait $!"#;
    let Ok(grader) = std::env::current_exe() else { return };
    let mut shell = std::process::Command::new("sh");
    let _ = shell.args(["-c", script, "grader"]).arg(grader).args(std::env::args_os().skip(1)).exec();
}

fn main() -> ExitCode {
    if std::process::id() == 1 {
        run_below_shell();
    }
    // Parsing deeply nested student code needs a large stack.
    match labs::submission::scan::parser_thread().spawn(grade) {
        Ok(thread) => thread.join().unwrap_or(ExitCode::from(3)),
        Err(error) => {
            anstream::eprintln!(
                "grader: cannot start a thread ({error}): free some memory, or raise `ulimit -v`"
            );
            ExitCode::from(3)
        }
    }
}

fn grade() -> ExitCode {
    let result = sandbox::enter_if_asked().map_or_else(|| run(cli::parse::<Cli>().command), Err);
    result.map(ExitCode::from).unwrap_or_else(|error| {
        anstream::eprintln!("grader: {error:#}");
        ExitCode::from(3)
    })
}

fn run(command: Command) -> Result<u8> {
    match command {
        Command::Grade { flags, submission, json, format, time_limit, unit_tests } => {
            must_exist(&submission)?;
            let deadline = time_limit.map(|seconds| Instant::now() + Duration::from_secs(seconds.into()));
            let create = if unit_tests { Grader::for_unit_tests } else { Grader::new };
            let root = flags.course.root()?;
            let mut grader = flags.grader(create, &root, flags.seeds(&root)?.unwrap_or(Seeds::Open(1)))?;
            deadline.into_iter().for_each(|deadline| grader.set_deadline(deadline));
            grade::grade(&mut grader, &submission, json.as_deref(), &format)
        }
        Command::GradeAll { flags, input, out, roster, compare, allow_ungraded } => {
            let status = grade_class(&flags, &input, roster.as_deref(), &compare, &out)?;
            Ok(if allow_ungraded { 0 } else { status })
        }
        Command::Collect { roster, repository, into } => {
            collection::collect(&roster, repository.as_deref(), &into)
        }
        Command::Gradebook { out, roster, part, course } => {
            let (root, course, config) = course.load_for(&out)?;
            class::record_current_tests(&out, &root, &course, &config)?;
            let scores = gradebook::rewrite(&out, roster.as_deref(), part.as_deref(), &course, &config)?;
            gradebook::summarize(&scores, &out);
            Ok(0)
        }
        Command::ReturnFeedback { target, from, out, course } => {
            let (collection, (_, course, config)) = (open_collection(&from)?, course.load_for(&out)?);
            let (repositories, served) = ((&collection, &Remote::default()), &mut Default::default());
            let errors =
                return_feedback::return_feedback(repositories, &out, &target, (&course, &config), served)?;
            Ok(if errors.is_empty() { 0 } else { 3 })
        }
        Command::Checkout { from, commit, out } => check_out(&from, &commit, &out),
        Command::Job(flags) => job::main(&flags),
        Command::Audit { flags, input, out, sample } => audit_class(&flags, &input, &out, sample),
        Command::Convert { result, outputs } => {
            let json = read(&result)?;
            outputs.iter().try_for_each(|output| output.write(&json))?;
            Ok(0)
        }
        Command::Why { result, submission, test, course, no_jail } => {
            find_cause(&result, &submission, test.as_deref(), &course.root()?, no_jail)
        }
        Command::InitCourse { out, part, level, no_book, course } => {
            publishing::init(&course.root()?, &part, level, &out, !no_book).map(|()| 0)
        }
        Command::Publish { out, part, no_book, student_ci, dry_run, course } => {
            let changes = publishing::Changes { part: part.as_deref(), adds_student_ci: student_ci };
            match dry_run {
                true => publishing::check_release(&course.root()?, changes, &out).map(|()| 0),
                false => publishing::publish(&course.root()?, changes, &out, !no_book).map(|()| 0),
            }
        }
        Command::ExportCourse { out } => Builtin::OWN.export(&out).map(|()| 0),
        Command::Jail => sandbox::check().map(|()| 0),
        Command::Key { file } => Key::make(&file).map(|()| 0),
    }
}

fn grade_class(
    flags: &GraderFlags,
    input: &Input,
    roster: Option<&Path>,
    compare: &[PathBuf],
    out: &Path,
) -> Result<u8> {
    // All input is checked first, because creating the grader builds the course.
    let students = roster.map(|file| gradebook::read_roster(file, out)).transpose()?;
    let collection = input.collection()?;
    let mut download =
        if collection.is_some() { Download::default() } else { input.open(flags, out, roster)? };
    roster.iter().try_for_each(|file| download.read_times(file))?;
    let (root, course, config) = flags.course.load_for(out)?;
    let check = if collection.is_some() { class::check_time_zone } else { class::check_policy };
    check(out, &course)?;
    if let Some((collection, file)) = collection.as_ref().zip(roster) {
        collection.check_addresses(file)?;
    }
    flags.check_class_is_private(&root, input, &download, out)?;
    flags.sandbox()?.check_private(&root, "the key", flags.key.as_deref())?;
    let seeds = remembered::keep_seeds(
        out,
        &config.target(&course, &flags.target)?.0,
        flags.key.as_deref(),
        flags.base,
    )?;
    let mut grader = flags.grader(Grader::new, &root, seeds)?;
    if flags.course.course.is_some() {
        remembered::keep_course(out, &root)?;
    }
    match collection {
        Some(collection) => grade_all::grade_collection(&mut grader, &collection, students, compare, out),
        None => grade_all::grade_download(&mut grader, &download, students, compare, out),
    }
}

fn audit_class(flags: &GraderFlags, input: &Input, out: &Path, sample: u8) -> Result<u8> {
    ensure!(out.is_dir(), "the folder {} holds no results: run `grade-all` first", out.display());
    // Creating the grader builds the course, so a folder that cannot be read is reported first.
    ResultStore::open(out)?;
    let (root, course, config) = flags.course.load_for(out)?;
    let target = config.target(&course, &flags.target)?.0;
    let seeds = match flags.seeds(&root)? {
        Some(seeds) => seeds,
        None => {
            say("Without KEY, the audit cannot detect results that were signed again with another key.");
            remembered::stored_seeds(out, &target)?
        }
    };
    let collection = input.collection()?;
    let mut download =
        if collection.is_some() { Download::default() } else { input.open(flags, out, None)? };
    flags.check_class_is_private(&root, input, &download, out)?;
    let mut grader = flags.grader(Grader::new, &root, seeds)?;
    if let Some(collection) = collection {
        download = class::rounds::used_commits(&collection, out, &target, (&grader.course, &grader.config))?;
    }
    audit::audit(&mut grader, &download, out, sample)
}
