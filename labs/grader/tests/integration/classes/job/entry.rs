//! `labs/grader/job/run` with the real grader. A stub of cargo counts the builds, and no run has time to grade.

use grader::class::remembered::keep_seeds;
use grader::submission::sandbox;

use super::{Class, EXTENSIONS, hourly};
use crate::classes::git::noon;
use crate::classes::pushes::has_gh;
use crate::classes::seeds::store;
use crate::classes::web::{Reply, Server};

const KEY: &str = "0123456789abcdef0123456789abcdef";
const GITLAB: &str = "GITLAB_CI=true VISIBILITY=private CI_DEFAULT_BRANCH=main";
/// The checkout of GitLab's runner, for a pipeline of the commit before the last.
const CHECKOUT: &str = "rm -rf cron; git init -q cron; cd cron; git remote add origin \"file://$HOME/staff.git\"
    pipeline=$(git -C ../staff.git rev-list -2 main | tail -n 1)
    git fetch -q --depth 1 origin $pipeline +refs/heads/main:refs/remotes/origin/main; git checkout -q $pipeline";

/// Returns a class for these tests, unless this machine cannot grade.
fn class() -> Option<Class> {
    sandbox::check().inspect_err(|error| launcher::skip(format!("the job was not run: {error:#}"))).ok()?;
    let class = Class::new(false);
    class.term.put("cron/course.key", KEY);
    Some(class)
}

impl Class {
    /// Starts the script with `variables` at `time`. It must succeed or fail as `is_green` says, and print `expected`.
    #[track_caller]
    fn start(&self, variables: &str, time: i64, is_green: bool, expected: &str) -> String {
        let checkout = if variables.contains(GITLAB) { CHECKOUT } else { "cd cron" };
        let script =
            format!("{checkout}; TIME_LIMIT=0 TINYKV_TEST_TIME={time} {variables} bash labs/grader/job/run");
        let (has_succeeded, output) = self.try_sh(&script);
        assert!(has_succeeded == is_green && output.contains(expected), "{variables}: {output}");
        output
    }

    fn builds(&self) -> usize {
        self.term.read("builds").len()
    }
}

#[test]
fn on_gitlab_a_run_works_from_the_branchs_last_commit_and_an_idle_one_builds_nothing() {
    let Some(class) = class() else { return };
    let secrets = format!("{GITLAB} COURSE_KEY={KEY}");
    class.edit(EXTENSIONS, "").start(&secrets, noon(2), true, "Collecting");
    class.start(&secrets, noon(3), true, "Nothing to do");
    assert_eq!(class.builds(), 1);
    class.edit(EXTENSIONS, "student,part,days\nzed,2aa,1");
    let output = class.start(&secrets, noon(4), false, "one of your files is invalid");
    assert!(
        !output.contains("zed")
            && !output.contains("ann")
            && class.stored("class/job/log.txt").contains("ann: ")
    );
}

#[test]
#[ignore = "slow"]
fn a_wrong_secret_fails_the_first_run() {
    for (variables, cause) in [
        ("COURSE_KEY=/srv/courses/distributed-systems/2025/course/course.key", "has a path"),
        ("COURSE_KEY=../course/course.key", "too short"),
        ("COURSE_KEY=github_pat_0123456789abcdef0123456789abcdef", "or a token"),
        ("CLASS_TOKEN=token", "COURSE_KEY is missing"),
        (&format!("COURSE_KEY={KEY} TINYKV_LANDLOCK_ABI=0"), "your own GitLab runner"),
        (&format!("COURSE_KEY={KEY} TIME_LIMIT=1h"), "TIME_LIMIT"),
    ] {
        let Some(class) = class() else { return };
        for time in [noon(2), noon(3)] {
            class.start(&format!("{GITLAB} {variables}"), time, false, cause);
        }
        class.assert_summary_has(&[cause]);
    }
}

#[test]
#[ignore = "slow"]
fn a_platform_without_secrets_changes_nothing() {
    let Some(class) = class() else { return };
    class.start("", noon(2), true, "Collecting");
    let head = class.head();
    class.start(
        &format!("{GITLAB} GITHUB_STEP_SUMMARY=$HOME/page"),
        hourly(6, 0),
        false,
        "COURSE_KEY is missing",
    );
    assert!(class.head() == head && class.term.read("page").contains("COURSE_KEY is missing"));
}

#[test]
#[ignore = "slow"]
fn a_replaced_key_fails_the_next_run_even_without_work() {
    let Some(class) = class() else { return };
    let (out, key) = (class.term.path("desk/class/grades"), class.term.path("cron/course.key"));
    store(&out, "project1", &keep_seeds(&out, "project1", Some(&key), None).unwrap());
    class.edit("course.toml", "parts = ['2a']").start("", noon(2), true, "Collecting");
    let (head, other) = (class.head(), KEY.replace('0', "1"));
    class.start(&format!("{GITLAB} COURSE_KEY={other}"), noon(3), false, "not the key of the earlier grades");
    assert_eq!(class.head(), head);
    class.start(&format!("{GITLAB} COURSE_KEY={KEY}"), noon(4), true, "Nothing to do");
}

#[test]
#[ignore = "slow"]
fn with_cron_an_early_failure_leaves_a_trace_and_the_deadline_is_collected() {
    let Some(class) = class() else { return };
    // The job needs no `flock`.
    class.sh("mkdir bin; printf 'exit 127' >bin/flock; chmod +x bin/flock");
    class.start("PATH=$HOME/bin:$PATH", noon(2), true, "Collecting");
    class.edit("broken-grader", "").start("", hourly(6, 0), false, "the grader does not compile");
    assert!(class.stored("class/repos/ann.toml").contains("2025-10-07"));
    class.sh("cd desk; git pull -q; git rm -q broken-grader; git commit -qm a; git push -q");
    class.start("", hourly(6, 1), true, "Collecting");
    class.sh("mv staff.git away.git");
    let errors = class.try_sh(&format!(
        "TIME_LIMIT=0 TINYKV_TEST_TIME={} bash cron/labs/grader/job/run >/dev/null",
        hourly(7, 0)
    ));
    assert!(!errors.0 && errors.1.contains("cannot be pushed"), "{errors:?}");
    let trace = class.term.read("cron/.git/grading-job-failures.txt");
    assert!(trace.contains("does not compile") && trace.contains("cannot be pushed"), "{trace}");
    class.sh("mv away.git staff.git");
    class.start("", hourly(7, 1), true, "");
    assert!(class.stored("class/repos/ann.toml").contains("2025-10-08"));
}

#[test]
#[ignore = "slow"]
fn the_token_replaces_an_earlier_credential_helper() {
    let Some(class) = class() else { return };
    let web =
        Server::start(|_| Reply { headers: "WWW-Authenticate: Basic\r\n".into(), ..Reply::status(401) });
    let server = &web.url;
    class.sh("git config --global credential.helper '!echo username=other; echo password=other; :'");
    class.edit("class/repository.txt", format!("{server}/{{login}}.git"));
    class.start(
        &format!("{GITLAB} COURSE_KEY={KEY} CLASS_TOKEN=secret CI_SERVER_URL={server}"),
        noon(2),
        false,
        "3 of 3",
    );
    let requests = web.requests();
    let credentials = Vec::from_iter(requests.lines().filter(|line| line.starts_with("Authorization")));
    // This is `token:secret`.
    let is_token = |line: &&str| line.ends_with("dG9rZW46c2VjcmV0");
    assert!(!credentials.is_empty() && credentials.iter().all(is_token), "{credentials:?}");
}

#[test]
fn a_platform_that_does_not_report_the_visibility_is_sent_to_cron() {
    let Some(class) = class() else { return };
    let output =
        class.start("GITHUB_ACTIONS=true GITEA_ACTIONS=true VISIBILITY=", noon(2), false, "with cron");
    assert!(!output.contains("is not private"), "{output}");
}

#[test]
#[ignore = "slow"]
fn on_github_the_job_asks_for_push_times_with_the_token_of_the_class() {
    let Some(class) = class().filter(|_| has_gh()) else { return };
    let web = Server::start(|_| Reply::status(404));
    let server = &web.url;
    class.sh(&format!("git config --global url.$HOME/server/.insteadOf {server}/course/"));
    class.edit("class/repository.txt", format!("{server}/course/{{login}}.git"));
    let variables =
        format!("GH_TELEMETRY=0 CLASS_TOKEN=secret GITHUB_SERVER_URL={server} GITHUB_API_URL={server}/api");
    class.start(&variables, noon(2), true, "Collecting");
    let requests = web.requests();
    let with_token = requests.split("GET ").filter(|request| request.contains("secret"));
    let mut paths = Vec::from_iter(with_token.filter_map(|request| request.split('?').next()));
    paths.sort();
    assert_eq!(paths, ["ann", "bo", "cy"].map(|name| format!("/api/repos/course/{name}/activity")));
}
