//! The real `gh` reads push times from a server that responds as GitHub's documents say.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::classes::changes::term;
use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, graded};
use crate::classes::stub::Term;
use crate::classes::web::{Reply, Server};

const HOUR: i64 = 3600;
/// The number of events on a page. GitHub may send fewer than the client asks for.
const PAGE: usize = 2;

pub fn has_gh() -> bool {
    let is_installed = Command::new("sh").args(["-c", "command -v gh"]).output().unwrap().status.success();
    if !is_installed {
        launcher::skip("gh is not installed");
    }
    is_installed
}

/// A class on GitHub, in which 2aa is due on the 6th.
struct GitHub {
    term: Term,
    server: Server,
    /// The events of each repository, newest first. Other repositories get no response.
    activity: Arc<Mutex<BTreeMap<String, Vec<Value>>>>,
}

impl GitHub {
    fn new(students: &[&str]) -> Option<GitHub> {
        let activity = has_gh().then(Arc::<Mutex<BTreeMap<String, Vec<Value>>>>::default)?;
        let events = activity.clone();
        let server = Server::start(move |path| {
            let (path, query) = path.split_once('?').unwrap_or((path, ""));
            let name =
                path.strip_prefix("/api/repos/course/").and_then(|rest| rest.strip_suffix("/activity"));
            let Some(events) = name.and_then(|name| events.lock().unwrap().get(name).cloned()) else {
                return Reply::status(404);
            };
            let start =
                query.split('&').find_map(|pair| pair.strip_prefix("after=")?.parse().ok()).unwrap_or(0);
            let end = events.len().min(start + PAGE);
            let link =
                (end < events.len()).then(|| format!("Link: <URL{path}?after={end}>; rel=\"next\"\r\n"));
            let headers = format!("Content-Type: application/json\r\n{}", link.unwrap_or_default());
            Reply { headers, ..Reply::body(serde_json::to_vec(&events[start..end]).unwrap()) }
        });
        let github = GitHub { term: term(&format!("login\n{}", students.join("\n")), 0), server, activity };
        students.iter().for_each(|student| _ = github.push(student, noon(1), noon(1), 0));
        Some(github)
    }

    fn tip(&self, student: &str) -> String {
        let tip = std::fs::read_to_string(self.term.path(&format!("server/{student}.git/refs/heads/main")));
        tip.map_or("0".repeat(40), |tip| tip.trim().to_owned())
    }

    /// Calls `change`, and records it as an event of the `kind` at `time`.
    fn record(&self, student: &str, kind: &str, time: i64, change: impl FnOnce()) -> &GitHub {
        let before = self.tip(student);
        change();
        let event = json!({ "id": time, "node_id": "n", "before": before, "after": self.tip(student), "actor": null,
            "ref": "refs/heads/main", "activity_type": kind, "timestamp": jiff::Timestamp::from_second(time).unwrap().to_string() });
        self.activity.lock().unwrap().entry(student.to_owned()).or_default().insert(0, event);
        self
    }

    fn push(&self, student: &str, dated: i64, pushed: i64, percent: u32) -> &GitHub {
        self.record(student, "push", pushed, || _ = self.term.push(student, dated, percent))
    }

    /// Replaces the last commit by a forced push.
    fn amend(&self, student: &str, dated: i64, pushed: i64, percent: u32) -> &GitHub {
        self.record(student, "force_push", pushed, || {
            self.term.branch(student, "main", "main~").push(student, dated, percent);
        })
    }

    /// Collects at `time`, and returns the cells.
    fn grade(&self, time: i64) -> String {
        let (url, mut grader) = (&self.server.url, Command::new(env!("CARGO_BIN_EXE_grader")));
        self.term
            .put(".gitconfig", format!("[url {:?}]\ninsteadOf = {url}/course/", self.term.path("server/")));
        grader.args(["collect", "--roster=roster.csv", "--into=repos"]).current_dir(self.term.path(""));
        grader.arg(format!("--repository={url}/course/{{login}}.git")).env_clear();
        grader.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", self.term.path(""));
        grader.env("GITHUB_SERVER_URL", url).env("GITHUB_API_URL", format!("{url}/api"));
        grader.env("GH_TOKEN", "secret").env("GH_TELEMETRY", "0").env("TINYKV_TEST_TIME", time.to_string());
        let output = grader.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        graded(&self.term)
    }
}

#[test]
#[ignore = "needs gh"]
fn after_a_collection_that_is_six_hours_late_the_push_times_decide() {
    let Some(github) = GitHub::new(&["ann", "bo", "cy", "di"]) else { return };
    github.push("ann", noon(6), after(6) - 1, 100).push("bo", noon(6), after(6) + 3 * HOUR, 100);
    // Cy's clock is ahead, and Di's punctual push is on the second page.
    github.push("cy", after(6) + HOUR, noon(6), 100).push("di", noon(6), noon(6), 100);
    (1..=PAGE as i64).for_each(|hours| _ = github.push("di", noon(6) + hours, after(6) + hours * HOUR, 20));
    assert_eq!(
        (github.grade(after(6) + 6 * HOUR), github.term.entries()),
        ("100, 90, 100, 100".into(), vec![])
    );
    assert!(github.term.read("out/feedback/project2aa/bo.html").contains("from 2025-10-07 03:00"));
    let commit = format!("bo@{}", &github.tip("bo")[..10]);
    assert_eq!(github.term.date("2aa", &commit, "2025-10-06 20:00").cells(), "100, 100, 100, 100");
}

#[test]
#[ignore = "needs gh"]
fn a_forced_push_before_a_late_collection_gives_the_cells_of_a_punctual_one() {
    let Some(github) = GitHub::new(&["ann", "bo"]) else { return };
    github.push("ann", noon(6), noon(6), 95).amend("ann", noon(6), after(6) + HOUR, 100);
    // No collection at the deadline would have seen Bo's first version.
    github.push("bo", noon(4), noon(4), 100).amend("bo", noon(5), noon(5), 60);
    assert_eq!((github.grade(after(6) + 6 * HOUR), github.term.entries()), ("95, 60".into(), vec![]));
}

#[test]
#[ignore = "needs gh"]
fn without_a_certain_push_time_the_date_counts_and_has_its_entry() {
    type Change = fn(&GitHub);
    let changes: [Change; 4] = [
        |github| github.activity.lock().unwrap().clear(),
        // The server has lost an event.
        |github| _ = github.activity.lock().unwrap().get_mut("ann").unwrap().remove(1),
        // The server does not report when a tag was pushed.
        |github| github.term.git("ann", &["tag", "done", "main"], ""),
        // A commit that was pushed before the deadline is gone, and may have had the others as ancestors.
        |github| {
            let events = &mut *github.activity.lock().unwrap();
            let mut lost = events["ann"][2].clone();
            (lost["after"], lost["ref"]) = ("1".repeat(40).into(), "refs/heads/other".into());
            events.get_mut("ann").unwrap().insert(2, lost);
        },
    ];
    for change in changes {
        let Some(github) = GitHub::new(&["ann"]) else { return };
        github.push("ann", noon(6), after(6) + HOUR, 100).push("ann", noon(7), after(6) + 2 * HOUR, 0);
        change(&github);
        assert_eq!(github.grade(after(7) - HOUR), "100");
        assert_only_entry(&github.term, "on time only by the dates");
    }
}

#[test]
#[ignore = "needs gh"]
fn a_later_response_settles_the_entry() {
    let Some(github) = GitHub::new(&["ann", "bo"]) else { return };
    github.push("ann", noon(6), noon(6), 100).push("bo", noon(6), after(6) + HOUR, 100);
    let events = std::mem::take(&mut *github.activity.lock().unwrap());
    assert_eq!(github.grade(after(6) + 6 * HOUR), "100, 100");
    *github.activity.lock().unwrap() = events;
    assert_eq!((github.grade(after(7)), github.term.entries()), ("100, 90".into(), vec![]));
}

#[test]
#[ignore = "needs gh"]
fn push_times_change_no_cell_of_a_collection_in_format_3() {
    let Some(github) = GitHub::new(&["ann"]) else { return };
    github.push("ann", noon(6), after(6) + HOUR, 100).term.collect(after(6) + 6 * HOUR);
    let (local, url) =
        (github.term.path("server").display().to_string(), format!("{}/course", github.server.url));
    github.term.put("repos/ann.toml", github.term.read("repos/ann.toml").replace(&local, &url));
    github.term.put("repos/collection.toml", "version = 3");
    assert_eq!(github.grade(after(7)), "100");
    assert!(github.server.requests().contains("/activity"));
}
