//! Runs the staff's job from its real files for GitHub Actions and GitLab CI, each time on a new [`Machine`].

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use yaml_rust2::{Yaml, YamlLoader};

use crate::machine::Machine;

pub const KEY: &str = "the-secret-key-of-the-course-0123456789";
pub const TOKEN: &str = "the-secret-token-of-the-class";

/// GitLab's runner fetches the pipeline's commit and the branch, each at depth 1. Here the branch has always moved on.
const GITLAB_CHECKOUT: &str = "pipeline=$(git -C /server/staff.git rev-list -2 main | tail -n 1)
git init -q -b main; git remote add origin $server
git fetch -q --depth 1 origin $pipeline +refs/heads/main:refs/remotes/origin/main; git checkout -q --detach $pipeline";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Platform {
    GitHub,
    GitLab,
}

/// The circumstances of one run.
#[derive(Clone, Copy)]
pub struct Run {
    pub platform: Platform,
    /// `schedule`, `push` or `request`.
    pub event: &'static str,
    /// The simulated time, in seconds since 1970.
    pub time: i64,
    pub visibility: &'static str,
    pub feedback: &'static str,
    /// The job's limit in seconds, or an empty text for the default.
    pub time_limit: &'static str,
    /// A text in the job's output, a few seconds after which the machine is turned off.
    pub killed_after: Option<&'static str>,
}

/// What a run has left behind.
#[derive(Default)]
pub struct Outcome {
    pub has_succeeded: bool,
    pub log: String,
    pub summary: String,
    pub has_built: bool,
}

/// A machine during one run.
struct Runner<'a> {
    machine: Machine,
    run: &'a Run,
    cache: PathBuf,
    outcome: Outcome,
}

impl Run {
    /// Runs the job of the repository `server/staff.git` below `place`, where the platforms also keep their caches.
    pub fn start(&self, place: &Path) -> Result<Outcome> {
        let mut machine = Machine::new(place.join("runner"))?;
        machine.server = Some(place.join("server"));
        machine.set("TINYKV_TEST_TIME", &self.time.to_string());
        machine.set("TIME_LIMIT", self.time_limit);
        let (cache, outcome) = (place.join(format!("cache-{:?}", self.platform)), Outcome::default());
        let mut runner = Runner { machine, run: self, cache, outcome };
        runner.outcome.has_succeeded = match self.platform {
            Platform::GitHub => runner.github()?,
            Platform::GitLab => runner.gitlab()?,
        };
        runner.outcome.has_built = runner.machine.disk.join("job/target").exists();
        fs::remove_dir_all(&runner.machine.disk)?;
        Ok(runner.outcome)
    }
}

impl Runner<'_> {
    fn github(&mut self) -> Result<bool> {
        let workflow = &self.documents(".github/workflows/grades.yml")?[0];
        let event = if self.run.event == "request" { "workflow_dispatch" } else { self.run.event };
        ensure!(!workflow["on"][event].is_badvalue(), "the workflow does not run on {event}");
        ensure!(
            workflow["concurrency"]["queue"].as_str() == Some("max"),
            "a new run cancels the waiting one"
        );
        let variables = "GITHUB_ACTIONS=true GITHUB_OUTPUT=/tmp/output GITHUB_STEP_SUMMARY=/tmp/summary \
                         GITHUB_SERVER_URL=https://git.example.invalid GITHUB_REPOSITORY=course/staff";
        variables
            .split(' ')
            .filter_map(|pair| pair.split_once('='))
            .for_each(|(name, value)| self.machine.set(name, value));
        let (job, mut is_well) = (&workflow["jobs"]["grades"], true);
        self.set_all(&job["env"])?;
        for step in job["steps"].as_vec().context("grades.yml has no steps")? {
            let has_work = self.machine.read("tmp/output").unwrap_or_default().contains("work=true");
            let is_wanted = match step["if"].as_str() {
                None => is_well,
                Some("steps.check.outputs.work") => is_well && has_work,
                Some("!cancelled() && steps.check.outputs.work") => has_work,
                Some(condition) => bail!("this test cannot evaluate `{condition}`"),
            };
            if !is_wanted {
                continue;
            }
            self.set_all(&step["env"])?;
            let paths = Vec::from_iter(step["with"]["path"].as_str().unwrap_or_default().lines());
            match (step["run"].as_str(), step["uses"].as_str().and_then(|action| action.split('@').next())) {
                (Some(script), _) => is_well = self.script(script)?,
                (_, Some("actions/checkout")) => {
                    let folder =
                        step["with"]["sparse-checkout"].as_str().context("the checkout is not sparse")?;
                    self.check_out(&format!(
                        "git clone -q --depth 1 --filter=blob:none --sparse $server .; git sparse-checkout set {folder}"
                    ))?;
                }
                (_, Some("actions/cache/restore")) => self.move_cache(&paths, true)?,
                (_, Some("actions/cache/save")) => self.move_cache(&paths, false)?,
                _ => bail!("this test cannot emulate a step of the GitHub workflow: {step:?}"),
            }
        }
        self.outcome.summary = self.machine.read("tmp/summary").unwrap_or_default();
        Ok(is_well)
    }

    fn gitlab(&mut self) -> Result<bool> {
        let pipeline = &self.documents(".gitlab-ci.yml")?[1];
        let source = if self.run.event == "request" { "web" } else { self.run.event };
        let condition = format!("$CI_PIPELINE_SOURCE == \"{source}\"");
        let rules = pipeline["workflow"]["rules"].as_vec().context(".gitlab-ci.yml has no rules")?;
        let rule =
            rules.iter().find(|rule| rule["if"].as_str() == Some(&condition)).context(condition.clone())?;
        let variables = [
            ("GITLAB_CI", "true"),
            ("CI_DEFAULT_BRANCH", "main"),
            ("CI_SERVER_URL", "https://git.example.invalid"),
        ];
        for (name, value) in variables.into_iter().chain([("COURSE_KEY", KEY), ("CLASS_TOKEN", TOKEN)]) {
            self.machine.set(name, value);
        }
        let mut paths = Vec::new();
        for job in ["check", "grades"].map(|name| &pipeline[name]) {
            [pipeline, rule, job].iter().try_for_each(|level| self.set_all(&level["variables"]))?;
            let has_cache =
                self.machine.read("job/check.env").is_ok_and(|text| text == "CACHE=class-builds\n");
            paths.extend(
                job["cache"]["paths"]
                    .as_vec()
                    .filter(|_| has_cache)
                    .into_iter()
                    .flatten()
                    .filter_map(Yaml::as_str),
            );
            self.check_out(GITLAB_CHECKOUT)?;
            self.move_cache(&paths, true)?;
            let lines =
                job["script"].as_vec().context("a job has no script")?.iter().filter_map(Yaml::as_str);
            let has_succeeded = self.script(&Vec::from_iter(lines).join("\n"))?;
            self.move_cache(&paths, false)?;
            if !has_succeeded {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn documents(&self, file: &str) -> Result<Vec<Yaml>> {
        let (_, text) = self.machine.run("/", &format!("git -C /server/staff.git show main:{file}"))?;
        Ok(YamlLoader::load_from_str(&text)?)
    }

    /// Sets the `variables`, with the platforms' expressions evaluated.
    fn set_all(&mut self, variables: &Yaml) -> Result<()> {
        let Run { event, visibility, feedback, .. } = *self.run;
        for (name, value) in variables.as_hash().into_iter().flatten() {
            let value = match value.as_str().context("a variable is not a text")? {
                "${{ github.event.repository.visibility }}" | "$CI_PROJECT_VISIBILITY" => visibility,
                "${{ github.event.repository.fork }}" => "false",
                "${{ github.event_name != 'schedule' && '--all' || '' }}" if event == "schedule" => "",
                "${{ github.event_name != 'schedule' && '--all' || '' }}" => "--all",
                "${{ inputs.feedback }}" | "$[[ inputs.feedback ]]" => feedback,
                "${{ secrets.COURSE_KEY }}" => KEY,
                "${{ secrets.CLASS_TOKEN }}" => TOKEN,
                "$CI_PROJECT_DIR/target/cargo" => "/job/target/cargo",
                value if value.contains('$') => bail!("this test cannot evaluate `{value}`"),
                value => value,
            };
            self.machine.set(name.as_str().unwrap_or_default(), value);
        }
        Ok(())
    }

    fn check_out(&self, script: &str) -> Result<()> {
        self.machine.expect(
            "/",
            &format!("rm -rf /job; mkdir /job; cd /job; server=file:///server/staff.git; {script}"),
            0,
            "",
        )
    }

    /// Moves the `paths` from the cache to the machine, or back.
    fn move_cache(&self, paths: &[&str], is_restored: bool) -> Result<()> {
        for (n, path) in paths.iter().enumerate() {
            let on_disk =
                path.strip_prefix("~/").map_or(format!("job/{path}"), |path| format!("desk/{path}"));
            let [cached, on_disk] = [self.cache.join(n.to_string()), self.machine.disk.join(on_disk)];
            let (from, to) = if is_restored { (cached, on_disk) } else { (on_disk, cached) };
            if from.exists() {
                fs::create_dir_all(to.parent().unwrap_or(&to))?;
                fs::rename(from, to)?;
            }
        }
        Ok(())
    }

    /// Runs `script` in the checkout, and returns whether it has succeeded.
    fn script(&mut self, script: &str) -> Result<bool> {
        let wait = |text| {
            format!(
                "& until grep -q '{text}' /tmp/log || ! kill -0 $! 2>/dev/null; do sleep 1; done; sleep 3; ! kill -9 $! 2>/dev/null"
            )
        };
        let script =
            format!("({script}) >/tmp/log 2>&1 {}", self.run.killed_after.map(wait).unwrap_or_default());
        let (status, _) = self.machine.run("/job", &script)?;
        self.outcome.log += &self.machine.read("tmp/log")?;
        Ok(status == 0)
    }
}
