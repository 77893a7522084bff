//! `make guide`: tests the instructor's guide by running its commands verbatim, starting from an empty
//! folder.
//!
//! The commands come from `docs/src/grading.md` and from the files that `make init-course` writes. Each
//! platform is simulated by a bubblewrap container, which has the system's programs and the toolchain, but no
//! build results, downloaded packages or solutions.

#![allow(clippy::disallowed_methods)]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use yaml_rust2::{Yaml, YamlLoader};

/// The part of the course that this test grades. It is graded once with the commands in the instructor's
/// guide (`docs/src/grading.md`), and once on each simulated grading platform.
const PART: &str = "2ab";
/// The host's system folders that each container can see.
const SYSTEM: [&str; 6] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc"];

/// The script that creates the submission of the sample student Alice. She has solved the parts 2aa and 2ab
/// with one bug: her Raft peers vote for a candidate without checking its log.
const HAND_IN: &str = r#"
make lab FROM=2ac OUT=../alice && mkdir hand-ins
file=../alice/raft/src/log.rs
sed 's/other >= self.last_id()/true/' $file > edited && ! cmp -s edited $file && mv edited $file
tar -czf hand-ins/bob.tgz -C ../course students
(cd .. && zip -qr - alice) > alice.zip && cp alice.zip hand-ins
printf 'name;login\nAlice A;alice\nBob B;bob\nCarol C;carol\n' > roster.csv
"#;

/// The shell script that runs the autograder for the platform Classroom 50, with the environment variables
/// that the platform sets.
const CLASSROOM_50: &str = "export CLASSROOM=c ASSIGNMENT=a ASSIGNMENT_TYPE=individual OWNER=alice COMMIT_URL=u RELEASE_URL=u
SUBMISSION_TAG=submit/2026-11-20T10-00-00Z-a1b2c3d GRADER=unused python3 /grader/autograder.py && cat result.json";

/// A container that simulates one machine. Its disk persists between commands.
struct Machine {
    disk: PathBuf,
    variables: BTreeMap<String, String>,
    has_network: bool,
}

impl Machine {
    fn new(disk: PathBuf) -> Result<Machine> {
        ["desk", "tmp"].iter().try_for_each(|folder| fs::create_dir_all(disk.join(folder)))?;
        let mut variables: BTreeMap<String, String> =
            [("HOME", "/desk"), ("PATH", "/toolchain/bin:/usr/bin:/bin")]
                .map(|(name, is)| (name.into(), is.into()))
                .into();
        // Pass on the environment variables that the host needs to download packages.
        let is_needed = |name: &str| name.starts_with("SSL_CERT") || name.to_lowercase().ends_with("_proxy");
        variables.extend(std::env::vars().filter(|(name, _)| is_needed(name)));
        Ok(Machine { disk, variables, has_network: true })
    }

    fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.into(), value.into());
    }

    /// Copies the file or folder `what` from the machine `from` to the path `to` on this machine.
    fn take(&self, from: &Machine, what: &str, to: &str) -> Result<()> {
        let to = self.disk.join(to);
        fs::create_dir_all(to.parent().context("the destination of the copy has no parent folder")?)?;
        ensure!(
            Command::new("cp").arg("-a").arg(from.disk.join(what)).arg(to).status()?.success(),
            "no {what}"
        );
        Ok(())
    }

    /// Runs a script in a folder, and returns its exit status and its output.
    fn run(&self, folder: &str, script: &str) -> Result<(i32, String)> {
        println!("$ {}", script.trim());
        let toolchain = Command::new("rustc").args(["--print", "sysroot"]).output()?.stdout;
        let mut shell = Command::new("bwrap");
        shell.arg("--bind").arg(&self.disk).args([
            "/",
            "--dev",
            "/dev",
            "--proc",
            "/proc",
            "--die-with-parent",
        ]);
        shell.args(SYSTEM.iter().flat_map(|folder| ["--ro-bind-try", folder, folder]));
        shell.args(["--ro-bind", std::str::from_utf8(&toolchain)?.trim(), "/toolchain", "--chdir", folder]);
        shell.args((!self.has_network).then_some("--unshare-net")).args(["bash", "-ec", script]);
        let output = shell.env_clear().envs(&self.variables).stderr(Stdio::inherit()).output();
        let output = output.context("cannot run `bwrap`: install the packages `bubblewrap` and `zip`")?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Runs `script` in `folder`. Fails unless it exits with `status` and its output contains the text
    /// `told`.
    fn expect(&self, folder: &str, script: &str, status: i32, told: &str) -> Result<()> {
        let (seen, printed) = self.run(folder, script)?;
        ensure!(
            seen == status && printed.contains(told),
            "{printed}\nstatus {seen}; wanted {status}, and `{told}`"
        );
        println!("  {}", printed.lines().last().unwrap_or_default());
        Ok(())
    }

    fn read(&self, file: &str) -> Result<String> {
        fs::read_to_string(self.disk.join(file)).with_context(|| format!("there is no /{file}"))
    }

    fn yaml(&self, file: &str) -> Result<Yaml> {
        YamlLoader::load_from_str(&self.read(file)?)?.into_iter().next().context("it is empty")
    }
}

/// A function that simulates grading on one platform, such as GitHub, and returns the result. The first
/// argument is the simulated machine that does the grading. The second is the instructor's machine, from
/// which the sample submission is copied.
type Platform = fn(Machine, &Machine) -> Result<String>;

fn main() -> Result<()> {
    let (place, began) = (tempfile::tempdir()?, Instant::now());
    let instructor = Machine::new(place.path().join("instructor"))?;
    let result = follow_the_guide(&instructor)?;
    println!("\nthe guide: {} s\n", began.elapsed().as_secs());
    let platforms: [(&str, Platform); 3] = [("github", github), ("gitlab", gitlab), ("docker", docker)];
    let mut faults = Vec::new();
    for (name, platform) in platforms {
        let (disk, began) = (place.path().join(name), Instant::now());
        let fault = match platform(Machine::new(disk.clone())?, &instructor) {
            Ok(theirs) => {
                grader::audit::differs(&result, &theirs).map(|how| format!("another result: {how}"))
            }
            Err(error) => Some(format!("{error:#}")),
        };
        println!(
            "\n{name}, {} s: {}\n",
            began.elapsed().as_secs(),
            fault.as_deref().unwrap_or("the same result")
        );
        faults.extend(fault.map(|_| name));
        fs::remove_dir_all(disk)?;
    }
    ensure!(faults.is_empty(), "not as the guide says: {}", faults.join(", "));
    Ok(())
}

/// Runs each block of commands in the instructor's guide, and returns the result of the sample student Alice
/// for [`PART`].
fn follow_the_guide(instructor: &Machine) -> Result<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let files = labs::stamp::tree::of_course(&root, &[])?;
    labs::stamp::tree::write(&files, &instructor.disk.join("desk/tinykv"), false)?;
    let guide = instructor.read("desk/tinykv/docs/src/grading.md")?;
    let mut blocks = guide.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut next = |folder: &str, status: i32, told: &str| {
        // A person who types these commands continues when one reports missing points.
        let block = format!(
            "set +e; {}",
            blocks.next().context("docs/src/grading.md has fewer `sh` blocks than this test expects")?
        );
        instructor.expect(folder, &block, status, told)
    };
    let here = "/desk/tinykv";
    next(here, 0, "is ready")?;
    next(here, 2, "0/90 points")?;
    instructor.expect(here, HAND_IN, 0, "")?;
    next(here, 2, "/120 points")?;
    next(here, 0, "/120 points")?;
    instructor.expect(here, "ls results.json junit.xml alice.md", 0, "")?;
    next(here, 0, "graded 2 submissions")?;
    next(here, 0, ": 0 problems")?;
    instructor.expect(here, "cat grades/gradebook.csv", 0, "2ab: no submission")?;
    instructor.expect(here, "echo 'A correction.' >> docs/src/welcome.md", 0, "")?;
    next(here, 0, "make update")?;
    instructor.expect(here, "cp alice.json ../alice", 0, "")?;
    next("/desk/alice", 2, "target/trace")?;
    instructor.expect(here, "rm -r ../alice/target", 0, "")?;
    next(here, 0, "is_up_to_date")?;
    ensure!(blocks.next().is_none(), "the guide has a new block: say here what comes of it");
    instructor.read("desk/tinykv/alice.json")
}

/// Simulates a full grading on GitHub Actions: runs the steps of the workflow `grade.yml` in order on `runner`. This
/// function imitates predefined steps such as `actions/checkout`. The step that restores the build cache
/// finds nothing.
fn github(mut runner: Machine, instructor: &Machine) -> Result<String> {
    let workflow = instructor.yaml("desk/course/students/.github/workflows/grade.yml")?;
    for (name, value) in
        [("PART", PART), ("GITHUB_WORKSPACE", "/runner"), ("GITHUB_STEP_SUMMARY", "/tmp/summary")]
    {
        runner.set(name, value);
    }
    for step in workflow["jobs"]["grade"]["steps"].as_vec().context("grade.yml has no job steps")? {
        let path = step["with"]["path"].as_str().unwrap_or_default();
        match (step["run"].as_str(), step["uses"].as_str().and_then(|action| action.split('@').next())) {
            (Some(_), _) if step["if"].as_str() == Some("env.TESTS == 'unit'") => {}
            (Some(script), _) => {
                let misses_points = step["name"].as_str() == Some("grade");
                runner.expect("/runner", script, misses_points.into(), "")?;
            }
            (_, Some("actions/checkout")) => {
                let is_own = step["with"]["repository"].is_badvalue();
                let repository = if is_own { "desk/alice" } else { "desk/course/grader" };
                runner.take(instructor, repository, &format!("runner/{path}"))?;
            }
            (_, Some("actions/cache/restore")) => {}
            (_, Some("actions/cache/save" | "actions/upload-artifact")) => {
                // The simulated runner gets its toolchain from the host.
                for path in path.lines().filter(|path| !path.starts_with('~')) {
                    ensure!(runner.disk.join("runner").join(path).exists(), "there is no {path} to keep");
                }
            }
            _ => bail!("this test cannot emulate a step of the GitHub workflow: {step:?}"),
        }
    }
    ensure!(runner.read("tmp/summary")?.contains("120"), "the job's page has no points");
    let result = runner.read("runner/result.json")?;
    let push = "TESTS=unit grader/grade.sh $PART submission";
    runner.expect("/runner", push, 1, "Only unit tests were run")?;
    Ok(result)
}

fn gitlab(mut runner: Machine, instructor: &Machine) -> Result<String> {
    let pipeline = instructor.yaml("desk/course/students/.gitlab-ci.yml")?;
    runner.take(instructor, "desk/alice", "builds/alice")?;
    runner.take(instructor, "desk/course/grader", "server")?;
    runner.set("PART", PART);
    runner.set("GRADER", "file:///server");
    runner.set("CI_PROJECT_DIR", "/builds/alice");
    for (script, status) in [("script", 1), ("after_script", 0)] {
        let lines = pipeline["grade"][script]
            .as_vec()
            .context("the job `grade` in .gitlab-ci.yml lacks `script` or `after_script`")?;
        let lines: Vec<&str> = lines.iter().filter_map(Yaml::as_str).collect();
        runner.expect("/builds/alice", &lines.join("\n"), status, "")?;
    }
    ensure!(runner.read("builds/alice/junit.xml")?.contains("<testcase"), "the report has no tests");
    runner.read("builds/alice/result.json")
}

/// Emulates building the grader's Docker image, and grades a submission in it without a network.
///
/// Also tests Gradescope's grading script. That needs no container of its own, because Gradescope's
/// `setup.sh` installs the same things as the Dockerfile.
fn docker(mut container: Machine, instructor: &Machine) -> Result<String> {
    let mut entry = String::new();
    for line in instructor.read("desk/course/grader/Dockerfile")?.lines() {
        match line.split_once(' ') {
            Some(("#" | "FROM", _)) => {}
            Some(("COPY", ". /grader")) => container.take(instructor, "desk/course/grader", "grader")?,
            Some(("RUN", script)) => container.expect("/", script, 0, "")?,
            Some(("ENV" | "ARG", both)) => {
                both.split_once('=').map(|(name, is)| container.set(name, is)).context("ENV")?
            }
            Some(("ENTRYPOINT", words)) => entry = serde_json::from_str::<Vec<String>>(words)?.join(" "),
            _ => bail!("this test cannot emulate a line of the Dockerfile: {line}"),
        }
    }
    container.has_network = false;
    container.take(instructor, "desk/tinykv/alice.zip", "alice.zip")?;
    container.expect("/", &format!("{entry} {PART} /alice.zip --json /result.json"), 1, "/120 points")?;
    container.take(instructor, "desk/alice", "autograder/submission")?;
    let gradescope =
        "ln -s /grader source && mkdir results && source/run_autograder && cat results/results.json";
    container.expect("/autograder", gradescope, 0, r#""output": "project2aa: "#)?;
    container.expect("/autograder/submission", CLASSROOM_50, 0, r#""max-score": 90"#)?;
    container.read("result.json")
}
