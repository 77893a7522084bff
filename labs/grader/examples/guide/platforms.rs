//! Runs the files that `make init-course` writes for the grading platforms, each on a [`Machine`] of its own.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use yaml_rust2::Yaml;

use crate::machine::Machine;

/// The part of the course that this test grades. It is graded once with the commands in the instructor's
/// guide (`docs/src/grader.md`), and once on each simulated grading platform.
const PART: &str = "2ab";

/// The shell script that runs the autograder for the platform Classroom 50, with the environment variables
/// that the platform sets.
const CLASSROOM_50: &str = "export CLASSROOM=c ASSIGNMENT=a ASSIGNMENT_TYPE=individual OWNER=alice COMMIT_URL=u RELEASE_URL=u
SUBMISSION_TAG=submit/2026-11-20T10-00-00Z-a1b2c3d GRADER=unused python3 /grader/autograder.py && cat result.json";

/// Replaces the downloads of Gradescope's `setup.sh` with the host's packages, rustup and toolchain.
const GRADESCOPE_DOWNLOADS: &str = r#"mkdir -p downloads ~/.rustup/toolchains; ln -s /toolchain ~/.rustup/toolchains/"$TOOLCHAIN"
ln -s /bin/true downloads/apt-get
printf '#!/bin/sh\necho exec /rustup-init \\$@\n' >downloads/curl; chmod +x downloads/curl"#;

/// A function that simulates grading on one platform, such as GitHub, and returns the result. The first
/// argument is the simulated machine that does the grading. The second is the instructor's machine, from
/// which the sample submission is copied.
type Platform = fn(Machine, &Machine) -> Result<String>;

/// Checks that each platform gives the sample submission the result that it got from the `instructor`, who has
/// followed the guide. The platforms' disks are created below `temp_dir`.
pub fn check(temp_dir: &Path, instructor: &Machine) -> Result<()> {
    let result = instructor.read("desk/tinykv/alice.json")?;
    // The sample submission comes from `make lab`, which writes no files for the platforms.
    fs::write(instructor.disk.join("desk/alice/labs/graded-part"), format!("{PART}\n"))?;
    let platforms: [(&str, Platform); 4] =
        [("github", github), ("gitlab", gitlab), ("docker", docker), ("gradescope", gradescope)];
    let mut faults = Vec::new();
    for (name, platform) in platforms {
        let (disk, started_at) = (temp_dir.join(name), Instant::now());
        let fault = match platform(Machine::new(disk.clone())?, instructor) {
            Ok(platform_result) => grader::commands::audit::differs(&result, &platform_result)
                .map(|difference| format!("another result: {difference}")),
            Err(error) => Some(format!("{error:#}")),
        };
        println!(
            "\n{name}, {} s: {}\n",
            started_at.elapsed().as_secs(),
            fault.as_deref().unwrap_or("the same result")
        );
        faults.extend(fault.map(|_| name));
        fs::remove_dir_all(disk)?;
    }
    ensure!(faults.is_empty(), "not as the guide says: {}", faults.join(", "));
    Ok(())
}

/// Simulates a full grading on GitHub Actions: runs the steps of the workflow `grade.yml` in order on `runner`. This
/// function imitates predefined steps such as `actions/checkout`. The step that restores the build cache
/// finds nothing.
fn github(mut runner: Machine, instructor: &Machine) -> Result<String> {
    let workflow = instructor.yaml("desk/course/students/.github/workflows/grade.yml")?;
    for (name, value) in
        [("GITHUB_ENV", "/tmp/env"), ("GITHUB_WORKSPACE", "/runner"), ("GITHUB_STEP_SUMMARY", "/tmp/summary")]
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
                let exported = runner.read("tmp/env").unwrap_or_default();
                exported
                    .lines()
                    .filter_map(|line| line.split_once('='))
                    .for_each(|(name, value)| runner.set(name, value));
            }
            (_, Some("actions/checkout")) => {
                let is_student_repository = step["with"]["repository"].is_badvalue();
                let repository = if is_student_repository { "desk/alice" } else { "desk/course/grader" };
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

/// Emulates building the grader's Docker image, and grades a submission in it without a network. Also runs the script for
/// Classroom 50 there.
fn docker(mut container: Machine, instructor: &Machine) -> Result<String> {
    let mut entry = String::new();
    for line in instructor.read("desk/course/grader/Dockerfile")?.lines() {
        match line.split_once(' ') {
            Some(("#" | "FROM", _)) => {}
            Some(("COPY", ". /grader")) => container.take(instructor, "desk/course/grader", "grader")?,
            Some(("RUN", script)) => container.expect("/", script, 0, "")?,
            Some(("ENV" | "ARG", assignment)) => {
                assignment.split_once('=').map(|(name, value)| container.set(name, value)).context("ENV")?
            }
            Some(("ENTRYPOINT", words)) => entry = serde_json::from_str::<Vec<String>>(words)?.join(" "),
            _ => bail!("this test cannot emulate a line of the Dockerfile: {line}"),
        }
    }
    container.has_network = false;
    container.take(instructor, "desk/tinykv/alice.zip", "alice.zip")?;
    container.expect("/", &format!("{entry} {PART} /alice.zip --json /result.json"), 1, "/120 points")?;
    container.take(instructor, "desk/alice", "alice")?;
    container.expect("/alice", CLASSROOM_50, 0, r#""max-score": 90"#)?;
    container.read("result.json")
}

/// Sets up Gradescope's image with `setup.sh`, and grades a submission in Gradescope's working folder. Only rustup finds
/// the toolchain there.
fn gradescope(mut container: Machine, instructor: &Machine) -> Result<String> {
    container.take(instructor, "desk/course/gradescope.zip", "gradescope.zip")?;
    let output =
        |script| anyhow::Ok(String::from_utf8(Command::new("sh").args(["-c", script]).output()?.stdout)?);
    fs::copy(output("command -v rustup")?.trim(), container.disk.join("rustup-init")).context("no rustup")?;
    container.set("TOOLCHAIN", output("basename \"$(rustc --print sysroot)\"")?.trim());
    container.set("PATH", "/downloads:/usr/bin:/bin");
    container.expect("/", GRADESCOPE_DOWNLOADS, 0, "")?;
    let set_up = "mkdir -p /autograder/results; unzip -q gradescope.zip -d /autograder/source
                  cp /autograder/source/run_autograder /autograder; bash /autograder/source/setup.sh";
    container.expect("/", set_up, 0, "")?;
    container.has_network = false;
    container.take(instructor, "desk/alice", "autograder/submission")?;
    container.expect(
        "/autograder",
        "./run_autograder; cat results/results.json",
        0,
        r#""output": "project2aa: "#,
    )?;
    // Gradescope has a key of its own, and so other seeds than the instructor.
    container.take(instructor, "desk/tinykv/alice.zip", "alice.zip")?;
    let grade = format!("PATH=~/.cargo/bin:$PATH source/grade.sh {PART} /alice.zip --json /result.json");
    container.expect("/autograder", &grade, 1, "/120 points")?;
    container.read("result.json")
}
