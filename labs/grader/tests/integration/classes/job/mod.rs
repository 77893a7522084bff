//! The staff's job, with real repositories and a stub that grades. `make test-full` runs the ignored tests.

mod accidents;
mod entry;
mod generated;
mod problems;

use std::cell::{Cell, RefCell};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use course::config::CourseConfig;
use grader::class::{self, rounds};
use grader::job::{self, Machine, Outcome, Progress, Settings};
use grader::sources::collection::{Collection, Remote};
use grader::sources::download::Download;
use grader::sources::roster::Roster;
use grader::sources::time::Time;
use grader::submission::test_version::TestVersion;
use labs::grade::worker::Program;
use labs::grade::{Options, Silent, run_part};

use crate::classes::git::{after, noon};
use crate::classes::root;
use crate::classes::stub::{self, COURSE, TEMPLATE, Term};

const ROSTER: &str = "class/roster.csv";
const DEADLINES: &str = "class/grades/deadlines.csv";
const EXTENSIONS: &str = "class/grades/extensions.csv";
const OVERRIDES: &str = "class/grades/overrides.csv";

/// A class of Ann, Bo and Cy, in which 2aa is due on 6 October 2025, and 2ab on the 9th. Work counts for two more days.
struct Class {
    term: Term,
    /// Whether each run starts from a new clone, as on a CI platform.
    is_on_ci: bool,
    has_key: Cell<bool>,
    /// A script that runs once, when the next grading starts.
    meanwhile: Cell<Option<&'static str>>,
    /// The target of each grading so far.
    gradings: RefCell<Vec<String>>,
    /// The command that starts a real test process. Without one, the results come from the code alone.
    worker: RefCell<Option<Program>>,
}

/// The machine with the clone `root`.
struct Stub<'a> {
    class: &'a Class,
    root: PathBuf,
}

impl Machine for Stub<'_> {
    fn is_set_up(&self) -> bool {
        true
    }

    fn check(&self) -> Result<String> {
        ensure!(self.class.has_key.get(), "the key is wrong");
        Ok("key".into())
    }

    fn rehearse(&self, _: &str) -> Result<()> {
        ensure!(!self.root.join("broken-test").exists(), "the tests do not compile");
        Ok(())
    }

    fn grade(&self, target: &str, _: Instant) -> Result<Progress> {
        self.rehearse(target)?;
        self.class.gradings.borrow_mut().push(target.to_owned());
        self.class.meanwhile.take().into_iter().for_each(|script| _ = self.class.sh(script));
        let (out, config) = (self.root.join("class/grades"), CourseConfig::load(&self.root, &COURSE)?);
        let tests = TestVersion::of(&self.root, &config, &COURSE.target(target)?.1, &COURSE.parts)?;
        let (mut roster, digest) = (Some(Roster::read(&self.root.join(ROSTER))?), tests.append_to(target));
        let grade = |commits: &Download| {
            class::record_run(&out, target, commits, roster.take(), |results, commit, path| {
                let worker = self.class.worker.borrow();
                let has_passed = worker.as_ref().map_or(Ok(true), run_test_process)?;
                let path = if has_passed { path } else { Path::new("no code") };
                stub::grade(results, target, (0, &digest), commit, path)
            })
        };
        let collection = Collection::open(&self.root.join("class/repos"))?.unwrap();
        rounds::grade_in_rounds(&collection, &out, target, (&COURSE, &config), grade)
            .map(|()| Progress::Finished)
    }
}

impl Class {
    fn new(is_on_ci: bool) -> Class {
        let (meanwhile, gradings, worker) = Default::default();
        let class =
            Class { term: Term::new(""), is_on_ci, has_key: true.into(), meanwhile, gradings, worker };
        for student in ["ann", "bo", "cy"] {
            class.term.push_files(student, "main", noon(1), &[("raft/src/election.rs", TEMPLATE)]);
        }
        let files = [
            (ROSTER, "name,login\nAnn,ann\nBo,bo\nCy,cy\n"),
            ("class/repository.txt", &class.term.path("server/{login}.git").display().to_string()),
            ("class/grades/policy.toml", "time_zone = 'UTC'"),
            (DEADLINES, "part,due,penalty_per_day\n2aa,2025-10-06,40%\n2ab,2025-10-09,40%\n"),
            ("course.toml", "[weights]\n2aa = 100\n2ab = 100\n"),
            (".gitignore", "/target\n/course.key\n"),
            (
                "labs/cargo",
                &format!(
                    "echo >>\"$HOME/builds\"; ! [ -e broken-grader ] && echo '\"executable\":\"{}\"'",
                    env!("CARGO_BIN_EXE_grader")
                ),
            ),
            ("labs/grader/job/run", &course::read_text(root().join("labs/grader/job/run")).unwrap()),
        ];
        files.iter().for_each(|(file, text)| _ = class.term.put(&format!("desk/{file}"), text));
        for folder in ["labs/parts", "tests"] {
            symlink(root().join(folder), class.term.path("desk").join(folder)).unwrap();
        }
        class.sh(
            "git init -q --bare -b main staff.git; cd desk; git init -q -b main; git remote add origin \"file://$HOME/staff.git\"
             git add -A; git commit -qm class; git push -qu origin main; git clone -q \"file://$HOME/staff.git\" ../cron",
        );
        class
    }

    /// Returns a class whose first run has succeeded, and in which Ann has then earned 100 in time, and Bo 50.
    fn started(is_on_ci: bool) -> Class {
        let class = Class::new(is_on_ci);
        class.succeed(noon(2));
        class.term.push("ann", noon(5), 100).push("bo", noon(5), 50);
        class
    }

    /// Runs `script` in the folder of the term, which is also its `HOME`. Returns whether it succeeded, and its output.
    fn try_sh(&self, script: &str) -> (bool, String) {
        let mut shell = Command::new("bash");
        shell.args(["-ec", &format!("exec 2>&1; {script}")]).current_dir(self.term.path("")).env_clear();
        shell
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("HOME", self.term.path("").canonicalize().unwrap());
        shell.env("RUSTUP_HOME", std::env::home_dir().unwrap().join(".rustup"));
        shell.envs(std::env::vars().filter(|(name, _)| name.starts_with("RUSTUP_")));
        for name in ["AUTHOR_NAME", "AUTHOR_EMAIL", "COMMITTER_NAME", "COMMITTER_EMAIL"] {
            shell.env(format!("GIT_{name}"), "a");
        }
        let output = shell.output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let (has_succeeded, output) = self.try_sh(script);
        assert!(has_succeeded, "{script}\n{output}");
        output
    }

    /// Pushes the instructor's new version of `file`.
    fn edit(&self, file: &str, content: impl AsRef<[u8]>) -> &Class {
        self.sh("git -C desk pull -q");
        self.term.put(&format!("desk/{file}"), content);
        self.sh("cd desk; git add -A; git commit -qm edit --allow-empty; git push -q");
        self
    }

    /// Returns `file` as the server has it, or an empty text.
    fn stored(&self, file: &str) -> String {
        self.sh(&format!("git -C staff.git show 'main:{file}' 2>/dev/null || true"))
    }

    fn head(&self) -> String {
        self.sh("git -C staff.git rev-parse main")
    }

    /// Returns the stored cells, with a comma between students and `?` for an empty one.
    fn cells(&self) -> String {
        self.term.put("out/gradebook.csv", self.stored("class/grades/gradebook.csv")).gradebook_cells()
    }

    #[track_caller]
    fn assert_summary_has(&self, texts: &[&str]) {
        let summary = self.stored("class/README.md");
        assert!(texts.iter().all(|text| summary.contains(text)), "{texts:?} is missing in\n{summary}");
    }

    /// Runs the job at `time`, and returns its problems.
    fn run(&self, time: i64) -> String {
        self.request(time, None)
    }

    #[track_caller]
    fn succeed(&self, time: i64) -> &Class {
        assert_eq!(self.run(time), "");
        self
    }

    #[track_caller]
    fn fail(&self, time: i64, cause: &str) -> &Class {
        let problems = self.run(time);
        assert!(problems.contains(cause), "`{cause}` is missing in `{problems}`");
        self
    }

    fn request(&self, time: i64, feedback: Option<&str>) -> String {
        if self.is_on_ci {
            self.sh("rm -rf cron; git clone -q --depth 1 \"file://$HOME/staff.git\" cron");
        }
        self.run_in(&self.term.path("cron"), time, feedback)
    }

    fn run_in(&self, root: &Path, time: i64, feedback: Option<&str>) -> String {
        let settings = Settings {
            root: root.to_owned(),
            branch: None,
            is_on_ci: self.is_on_ci,
            grades_all: false,
            feedback: feedback.map(Into::into),
            remote: Remote::new(None, Time::from_unix_seconds(time)),
            stop_at: Instant::now() + Duration::from_secs(86_400),
            log: None,
        };
        match job::run(&settings, &Stub { class: self, root: root.to_owned() }) {
            Ok(Outcome::CourseHasChanged) => self.run_in(root, time, feedback),
            Ok(Outcome::Finished { problems, .. }) => {
                problems.iter().map(|problem| format!("{}: {}\n", problem.title, problem.details)).collect()
            }
            Err(error) => format!("{error:#}"),
        }
    }

    /// Makes the staff's server reject the job's pushes, or accept them again.
    fn refuse_pushes(&self, refuses: bool) {
        let hook = "#!/bin/sh\\nread -r _ new _; [ \"$(git log -1 --format=%%an $new)\" = a ] ||
            { echo main is protected; echo ask an owner; echo or use a branch; false; }";
        self.sh(&match refuses {
            true => format!(
                "cd staff.git; mkdir -p hooks; printf '{hook}' >hooks/pre-receive; chmod +x hooks/pre-receive"
            ),
            false => "rm staff.git/hooks/pre-receive".to_owned(),
        });
    }
}

/// Returns the time of the hourly run with the number `hour` after the end of `day`.
fn hourly(day: i64, hour: i64) -> i64 {
    after(day) + hour * 3600 + 7 * 60
}

/// Runs the test of `worker` as the grader does, and returns whether it has passed.
fn run_test_process(worker: &Program) -> Result<bool, String> {
    let options = Options { sandbox: Some("limits".into()), jobs: 1, ..Options::bare() };
    let results = run_part(COURSE.part("2aa").unwrap(), worker.clone(), &COURSE, &options, &Silent);
    Ok(results.map_err(|error| format!("{error:#}"))?.1[0].points > 0)
}
