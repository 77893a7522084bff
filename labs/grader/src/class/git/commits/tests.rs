//! Tables of histories, and of the commit that counts in each.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use course::manifest::Course;

use super::select;
use crate::class::git::authorship::Origin;
use crate::class::git::candidates::PartHistory;
use crate::class::git::dates::Dates;
use crate::class::git::dates::tests::at;
use crate::class::git::facts::{CommitFacts, Penalty, Repository};
use crate::class::git::test_result::TestResult;
use crate::class::index::SubmissionIndex;
use crate::sources::download::graph::Graph;
use crate::sources::download::timeline::{Commit, Sighting, Timeline};
use crate::sources::time::Time;

static COURSE: LazyLock<Course> =
    LazyLock::new(|| Course::load(&std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap());

/// Builds the timeline of `history`, whose steps are separated by commas. Hours count from the deadline of
/// 2aa.
///
/// - `collect HOUR` is a collection, and `fail` a failed one.
/// - `BRANCH HOUR PERCENT FLAGS` is a commit. A new branch starts at `main`, and `+BRANCH` merges that branch.
/// - `BRANCH = OTHER` moves a branch, and `delete BRANCH` deletes it.
/// - A name that starts with `tag` is a tag, and one that starts with `pull` is a pull request.
///
/// A commit's id is its step, from which [`outcome`] reads the points and the other flags.
fn timeline(history: &str) -> Timeline {
    let (mut timeline, mut tips) = (Timeline::default(), HashMap::<&str, String>::new());
    for step in history.split(", ") {
        match Vec::from_iter(step.split(' '))[..] {
            ["fail"] => {
                timeline.error = Some("no such repository".to_owned());
                timeline.failures.push(Sighting::at(at(99).time));
            }
            ["collect", hour] => timeline.collections.push(Sighting {
                head: tips.get("main").cloned(),
                branches: references(&tips, &["main", "side", "done"]),
                tags: references(&tips, &["tag"]),
                other_references: references(&tips, &["pull"]),
                ..Sighting::at(at(hour.parse().unwrap()).time)
            }),
            ["delete", branch] => _ = tips.remove(branch),
            [branch, "=", other] => _ = tips.insert(branch, tips[other].clone()),
            [branch, hour, _, ref flags @ ..] => {
                let merged = flags.iter().filter_map(|flag| tips.get(flag.strip_prefix('+')?));
                let edited = flags.iter().filter_map(|flag| flag.strip_prefix("edits-"));
                timeline.commits.push(Commit {
                    id: step.to_owned(),
                    parents: tips
                        .get(branch)
                        .or(tips.get("main"))
                        .into_iter()
                        .chain(merged)
                        .cloned()
                        .collect(),
                    date: at(hour.parse().unwrap()).time.unix_seconds(),
                    code: step.to_owned(),
                    edits: edited.map(|part| (part.to_owned(), 0)).collect(),
                    ..Commit::default()
                });
                tips.insert(branch, step.to_owned());
            }
            _ => panic!("{step}"),
        }
    }
    timeline
}

/// Returns those of `tips` whose names start with one of `prefixes`.
fn references(tips: &HashMap<&str, String>, prefixes: &[&str]) -> BTreeMap<String, String> {
    let matching = tips.iter().filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    matching.map(|(name, tip)| ((*name).to_owned(), tip.clone())).collect()
}

/// Returns the cell of `history` with a penalty of 10% a day, or its entry.
fn outcome(history: &str) -> Result<f64, String> {
    let timeline = timeline(history);
    let graph = Graph::new(&timeline);
    let moment = |time: Time| at((time.seconds() - at(0).time.seconds()) / 3600);
    let commits = graph.nodes.iter().map(|node| {
        let words = Vec::from_iter(node.commit.id.split(' '));
        let result = words[2].parse().map_err(|_| "it is not graded").map(|percent: f64| TestResult {
            submission: SubmissionIndex(0),
            earned: percent / 100.0,
            is_broken: words.contains(&"broken"),
            reaches_todo: words.contains(&"todo"),
        });
        CommitFacts {
            unused_code: None,
            name: node.commit.id.clone(),
            is_chosen: words.contains(&"chosen"),
            is_ignored: words.contains(&"ignored"),
            dates: Dates {
                given: None,
                committed: (!node.has_future_date).then(|| moment(node.time)),
                first_collection: moment(node.first_collection),
                previous_collection: node.previous_collection.map(moment),
                newer_ancestor: node.newer_ancestor.map(moment),
            },
            origin: Origin {
                is_from_earlier_term: false,
                is_handed_out_solved: words.contains(&"solved"),
                on_branch_or_tag: node.on_branch_or_tag.map(moment),
                on_default_branch: node.on_default_branch.map(moment),
            },
            result,
        }
    });
    let selection = select(&Repository {
        name: "ann.git",
        graph: &graph,
        history: PartHistory::new(&graph, "2aa", &COURSE),
        commits: commits.collect(),
        collections: timeline.collections.iter().map(|sighting| moment(sighting.time)).collect(),
        rewritten_at: None,
        penalty: Penalty { percent_per_day: 10.0, free_days: 0 },
        late_days_max: u32::MAX,
    });
    let percent = selection.percent().round();
    selection.unknown.map_or(Ok(percent), |entry| Err(entry.remark))
}

/// Checks rows of a rule, a history, and either its cell or a part of its entry.
fn check(table: &[(&str, &str, Result<u32, &str>)]) {
    for (rule, history, expected) in table {
        match (outcome(history), expected) {
            (Ok(cell), Ok(expected)) if cell == f64::from(*expected) => {}
            (Err(entry), Err(expected)) if entry.contains(expected) => {}
            (outcome, _) => panic!("{rule}: `{history}` gives {outcome:?}, not {expected:?}"),
        }
    }
}

#[test]
fn only_candidate_commits_are_graded() {
    check(&[
        ("last commit", "main -9 100, main -5 70, collect 1", Ok(70)),
        ("last commit", "main -9 20, side -8 100, main -5 70, collect 1", Ok(100)),
        ("last commit", "main -9 100, done = main, main -5 70, collect 1", Ok(100)),
        ("last commit", "main -9 20, side -8 100, collect -7, delete side, collect 1", Ok(100)),
        ("last commit", "main -9 100, main -5 70, main 5 60, collect 9", Ok(70)),
        (
            "merge side",
            "main -9 0, side -8 100, main -7 20, main -5 50 +side, delete side, collect 1",
            Ok(100),
        ),
        ("merge side", "main -9 0, side -8 20, main -7 100, main -5 50 +side, collect 1", Ok(100)),
        ("merge side", "main -9 100, side -8 20, main -5 50 +side, collect 1", Ok(50)),
        (
            "before a later part",
            "main -9 100, main -8 50 edits-2ab, main -7 40 edits-2ab, collect 1",
            Ok(100),
        ),
        ("before a later part", "main -9 10, main -8 50 edits-2ab, main -7 40 edits-2ab, collect 1", Ok(40)),
        ("before a breakage", "main -9 100, main -8 0 broken, main -7 0 broken, collect 1", Ok(100)),
        ("before a breakage", "main -9 100, main -8 0 broken edits-2aa, collect 1", Ok(0)),
        ("before a breakage", "main -9 100, main -8 50 todo, collect 1", Ok(100)),
        ("before a breakage", "main -9 100, main -8 30 todo, main -7 50 todo, collect 1", Ok(50)),
    ]);
}

#[test]
fn best_candidate_commit_counts_unless_a_rule_requires_review() {
    let branches = |count| String::from_iter((0..count).map(|branch| format!("side{branch} -5 50, ")));
    check(&[
        ("chosen commit", "main -9 40 chosen, main -5 70, collect 1", Ok(40)),
        ("chosen commit", "main -9 70, main 30 50 chosen, collect 40", Ok(40)),
        ("most points", "main -9 70, main 5 100, main 30 100, collect 40", Ok(90)),
        ("most points", "main -9 70, main -5 100 ignored, collect 1", Ok(70)),
        ("gain in doubt", "main -9 70, collect 1, main -5 100, collect 9", Err("lacks it")),
        ("gain in doubt", "main -9 70, collect 1, main -5 70, collect 9", Ok(70)),
        ("not graded", "main -9 70, main 5 ?, collect 9", Err("not graded")),
        ("not graded", "main -9 90, main 5 ?, collect 9", Ok(90)),
        ("too many versions", &format!("{}collect 1", branches(10)), Ok(50)),
        ("too many versions", &format!("{}collect 1", branches(11)), Err("more than 10")),
        ("failed fetch", "main -9 80, collect 1, fail", Err("cannot be fetched")),
        ("failed fetch", "main -9 90, collect 1, fail", Ok(90)),
    ]);
}

#[test]
fn only_commits_of_clear_authorship_gain_points_without_review() {
    check(&[
        ("plain submission", "main -9 24, tag -5 100, collect 1", Ok(100)),
        ("plain submission", "main -9 100, tag = main, main -5 24, collect 1", Ok(100)),
        ("plain submission", "main -9 24, pull -5 100, collect -4, main = pull, collect 1", Ok(100)),
        ("plain submission", "main -9 24, side 5 100, main 6 100 +side, collect 30", Ok(90)),
        ("outside the branches", "main -9 24, pull -5 100, collect 1", Err("no branch or tag")),
        (
            "outside the branches",
            "main -9 24, pull -5 100, collect 1, main = pull, collect 9",
            Err("no branch"),
        ),
        ("outside the branches", "main -9 24, pull -5 24, collect 1", Ok(24)),
        ("outside the branches", "main -9 100, pull = main, main -5 24, collect 1", Ok(24)),
        (
            "outside the branches",
            "main -9 0, pull -8 0, main -7 90, pull -6 0 +main, main -5 24, collect 1",
            Ok(24),
        ),
        (
            "late on the side",
            "main -9 24, collect 1, side 5 100, collect 9",
            Err("not on the default branch"),
        ),
        ("late on the side", "main -9 24, collect 1, tag 5 100, collect 9", Err("not on the default branch")),
        ("late on the side", "main -9 24, side 5 100, main 50 100 +side, collect 60", Err("to give 70%")),
        ("solved tree", "main -9 24, collect 1, main 5 100 solved, collect 9", Err("handed out solved")),
        ("solved tree", "main -9 100, main -5 100 solved, collect 1", Ok(100)),
        ("gain in doubt", "main -9 24, pull1 -6 100, pull2 -5 50, collect 1", Err("would give 100%")),
        ("chosen commit", "main -9 24, pull -5 100 chosen, collect 1", Ok(100)),
        ("chosen commit", "main -9 24, collect 1, pull -5 100 chosen, collect 9", Err("lacks it")),
    ]);
}
