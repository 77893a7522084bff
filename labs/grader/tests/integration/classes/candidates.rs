//! A class on git: finished work keeps its points, wherever it is in the history.

use std::collections::BTreeMap;

use crate::classes::changes::term;
use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, commit_name, graded};
use crate::classes::stub::{COURSE, Term};

const ELECTION: &str = "raft/src/election.rs";
const README: (&str, &str) = ("README.md", "Our names");

/// Pushes a commit that earns `percent`, and in which a function of 2ab has `body` below the course's comment.
fn push_2ab(term: &Term, student: &str, seconds: i64, percent: u32, body: &str) {
    let function = format!("fn append_entries() {{\n    // 2ab: yours\n    {body}\n}}");
    let files = [(ELECTION, &*format!("// earns {percent}")), ("raft/src/replication.rs", &function)];
    term.push_files(student, "main", seconds, &files);
}

#[test]
fn work_on_a_later_part_does_not_lower_the_grade() {
    let term = class(&["ann", "bo", "cy"], 0);
    for (student, commits) in [
        ("ann", [(0, ""), (100, ""), (50, "a()"), (40, "b()")]),
        // Bo looks ahead before 2aa is finished.
        ("bo", [(0, ""), (20, "a()"), (100, "a()"), (50, "b()")]),
        // Cy changes 2aa itself for the worse.
        ("cy", [(0, ""), (100, ""), (70, ""), (50, "a()")]),
    ] {
        (2..)
            .zip(commits)
            .for_each(|(day, (percent, body))| push_2ab(&term, student, noon(day), percent, body));
    }
    term.collect(after(6));
    assert_eq!((graded(&term), term.entries()), ("100, 100, 70".into(), vec![]));
}

#[test]
fn at_the_open_level_later_work_and_the_template_are_recognised_by_its_own_holes() {
    let term = term("login\nann\nbo\ncy", 0);
    let push = |student, day, percent, step: &str, log_term: &str| {
        let files = [
            ("labs/stamped.toml", "level = 'open'\nopen = ['1', '2aa', '2ab']"),
            (ELECTION, &format!("// earns {percent}")),
            ("raft/src/raft.rs", &format!("fn step() {{ {step} }}\nfn tick() {{ todo!(\"2aa: \") }}")),
            ("raft/src/log.rs", &format!("fn term() {{ {log_term} }}")),
        ];
        term.push_files(student, "main", noon(day), &files);
    };
    let (todo_2aa, todo_2ab) = ("todo!(\"2aa: \")", "todo!(\"2ab: \")");
    push("ann", 2, 0, todo_2aa, todo_2ab);
    push("ann", 3, 80, "vote()", todo_2ab);
    push("ann", 4, 50, "append()", "read()");
    // Bo's first commit has work already, and Cy's has none.
    push("bo", 2, 80, "vote()", todo_2ab);
    push("bo", 3, 50, "append()", "read()");
    push("cy", 2, 0, todo_2aa, todo_2ab);
    term.collect(after(6));
    assert_eq!(graded(&term), "80, 80, 0");
    assert_only_entry(&term, "has no work on this part");
}

#[test]
fn first_commit_is_graded_unless_it_is_the_template() {
    let term = term("login\nann\nbo", 0);
    let holes = &COURSE.part("2aa").unwrap().holes;
    for (student, unwritten, percent) in [("ann", 1, 80), ("bo", holes.len(), 0)] {
        let mut files = BTreeMap::from([(ELECTION.to_owned(), format!("// earns {percent}"))]);
        for path in holes[..unwritten].iter().map(|hole| Vec::from_iter(hole.path.split("::"))) {
            let function = format!("\nfn {}() {{ todo!(\"2aa: \") }}", path[path.len() - 1]);
            files.entry(format!("raft/src/{}.rs", path[1])).or_default().push_str(&function);
        }
        term.push_files(
            student,
            "main",
            noon(2),
            &Vec::from_iter(files.iter().map(|(file, text)| (&**file, &**text))),
        );
        push_2ab(&term, student, noon(3), 40, "a()");
    }
    term.collect(after(6));
    assert_eq!((term.grade_commits("2aa"), term.cells()), (2 + 1, "80, 40".into()));
}

#[test]
fn commit_that_reaches_a_todo_counts_as_work_on_a_later_part() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(2), 100).push("ann", noon(3), 90);
    for day in [4, 5] {
        term.push_files("ann", "main", noon(day), &[(ELECTION, &format!("// earns 50\ntodo!() // {day}"))]);
    }
    term.collect(after(6));
    assert_eq!((term.grade_commits("2aa"), term.cells()), (3, "90".into()));
}

#[test]
fn finished_work_counts_on_any_branch() {
    let term = class(&["ann", "bo", "cy"], 0);
    term.push("ann", noon(3), 40).branch("ann", "<b>", "main").push_to("ann", "<b>", noon(5), 100);
    term.push("bo", noon(5), 40).push_to("bo", "master", noon(4), 100);
    term.push("cy", noon(4), 100).push_to("cy", "other", noon(5), 40).collect(after(6));
    term.git("ann", &["update-ref", "-d", "refs/heads/<b>"], "");
    term.collect(after(7));
    assert_eq!(
        (term.grade_commits("2aa"), term.cells(), term.entries()),
        (5, "100, 100, 100".into(), vec![])
    );
    let id = &term.read("server/bo.git/refs/heads/master")[..10];
    assert!(term.read("out/feedback/project2aa/bo.html").contains(&format!("{id} of the branch master")));
    assert!(term.read("out/feedback/project2aa/ann.html").contains("of the branch &lt;b&gt;"));
}

#[test]
fn on_time_commit_counts_as_the_second_parent_of_a_late_merge() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(2), 40).branch("ann", "laptop", "main").push("ann", noon(4), 100);
    term.push_files("ann", "laptop", noon(8), &[README]).merge("ann", ["laptop", "main"], noon(8), 100);
    term.git("ann", &["update-ref", "-d", "refs/heads/laptop"], "");
    term.collect(after(8));
    assert_eq!(graded(&term), "100");
    assert_only_entry(&term, "on time only by the dates");
}

#[test]
fn both_parents_of_a_merge_that_loses_points_are_graded() {
    let term = class(&["ann", "bo"], 0);
    for (student, sides) in [("ann", ["main", "other"]), ("bo", ["other", "main"])] {
        term.branch(student, "other", "main").push(student, noon(3), 100).push_to(
            student,
            "other",
            noon(4),
            20,
        );
        term.merge(student, sides, noon(5), 50);
    }
    term.collect(after(6));
    assert_eq!(graded(&term), "100, 100");
}

#[test]
fn commit_from_a_fast_clock_is_flagged_instead_of_penalised() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(7), 100).collect(after(6) + 300);
    assert_eq!(graded(&term), "?");
    assert_only_entry(&term, "its clock was wrong");
    assert_eq!(term.date("2aa", &commit_name(&term, "ann"), "2025-10-06 20:00").cells(), "100");
}

#[test]
fn free_late_days_that_gain_less_than_they_cost_are_flagged() {
    let term = class(&["ann", "bo", "cy"], 3);
    term.push("ann", noon(6), 99).push("bo", noon(6), 50).push("cy", noon(6), 99).collect(after(6));
    let push = |student, day, percent| {
        let code = format!("// earns 100\n// 2ac earns {percent}");
        term.push_files(student, "main", noon(day), &[(ELECTION, &code)]);
    };
    // Without free days, Cy's late work on 2ac cannot win, so that Cy has no penalty.
    [("ann", 0), ("bo", 0), ("cy", 80)].into_iter().for_each(|(student, percent)| push(student, 9, percent));
    term.collect(after(9));
    term.collect(after(20));
    ["ann", "bo", "cy"].into_iter().for_each(|student| push(student, 23, 100));
    term.collect(after(23));
    term.collect(after(24));
    term.grade_commits("2aa");
    term.grade_commits("2ac");
    assert_eq!((term.cells(), term.entries().len()), ("100 70, 100 70, 100 80".into(), 2));
    term.assert_page_contains("2aa would have 99 instead of 100, and 2ac would have 100 instead of 70");
    term.put(
        "out/submissions.csv",
        format!("part,submission,student\n2aa,{},ann", commit_name(&term, "ann")),
    );
    assert_eq!(term.cells(), "99 100, 100 70, 100 80");
    assert_only_entry(&term, "2ac would have 100 instead of 80");
}

#[test]
fn identical_commits_are_graded_once_and_distinct_ones_up_to_a_limit() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(2), 50);
    for n in 1..12 {
        let (branch, time) = (&format!("try-{n}"), noon(3) + i64::from(n));
        term.branch("ann", branch, "main").push_files("ann", branch, time, &[README]);
        term.push_to("bo", branch, time, n);
    }
    term.collect(after(6));
    assert_eq!((term.grade_commits("2aa"), term.cells()), (1 + 10, "50, ?".into()));
    assert_only_entry(&term, "more than 10 versions");
    term.put("out/submissions.csv", format!("part,submission,student\n2aa,{},bo", commit_name(&term, "bo")));
    assert_eq!((term.cells(), term.entries()), ("50, 11".into(), vec![]));
}

#[test]
fn a_branch_from_after_the_deadline_does_not_make_an_old_commit_count() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(4), 100).push("ann", noon(5), 70).collect(after(6));
    term.branch("ann", "lucky", "main~").collect(after(7));
    assert_eq!(graded(&term), "70");
}

#[test]
fn the_instructor_can_choose_or_date_a_commit_that_is_no_candidate() {
    let term = class(&["ann", "bo"], 0);
    let name =
        |student| format!("{student}@{}", &term.read(&format!("server/{student}.git/refs/heads/main"))[..10]);
    term.push("ann", noon(4), 100).push("bo", noon(4), 70).push("bo", noon(12), 100);
    let (ann, bo) = (name("ann"), name("bo"));
    term.push("ann", noon(5), 70).collect(after(12));
    assert_eq!(graded(&term), "70, 70");
    let rows = format!("part,submission,student,submitted\n2aa,{ann},ann,\n2aa,{bo},,2025-10-06 12:00");
    assert_eq!(graded(term.put("out/submissions.csv", rows)), "100, 100");
    assert_only_entry(&term, &format!("only by the dates of their commits: ann ({ann})."));
}

#[test]
fn statistics_exclude_commits_that_do_not_count() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(3), 40).push_to("ann", "other", noon(5), 100).collect(after(6));
    assert_eq!(graded(&term), "100");
    term.assert_page_contains("<strong>1</strong> submissions");
    term.assert_page_contains("Graded submissions that do not count (1)");
}

#[test]
fn an_outdated_commit_that_does_not_count_has_no_advice() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(3), 40).collect(after(3));
    graded(&term);
    term.correct_tests("2aa").push("ann", noon(5), 100).collect(after(6));
    graded(&term);
    term.assert_page_contains("<dd>its result comes from older tests</dd>");
}

/// Each student merges two branches. A fifth of the class ends with 80%, and each tenth has one further habit.
#[test]
#[ignore = "builds many git repositories"]
fn ordinary_class_with_branches_needs_few_reviews_and_grading_runs() {
    let students = Vec::from_iter((0..60).map(|n| format!("s{n:02}")));
    let term = term(&format!("login\n{}", students.join("\n")), 0);
    let mut expected = Vec::new();
    for (n, student) in students.iter().enumerate() {
        let percent = if n < 12 { 80 } else { 100 };
        push_2ab(&term, student, noon(1), 0, "");
        for (day, branch, percent) in [(2, "timers", 30), (3, "votes", 60)] {
            term.branch(student, branch, "main").push_to(student, branch, noon(day), percent);
            term.push_files(student, "main", noon(day), &[README]).merge(
                student,
                ["main", branch],
                noon(day),
                percent,
            );
        }
        term.branch(student, "laptop", "main");
        match n % 10 {
            0 => push_2ab(term.push(student, noon(5), percent), student, noon(6), 50, "a()"),
            1 => _ = term.push_to(student, "laptop", noon(5), percent),
            2 => {}
            _ => _ = term.push(student, noon(if n == 59 { 8 } else { 5 }), percent),
        }
        expected.push(if n % 10 == 2 { percent * 9 / 10 } else { percent }.to_string());
    }
    term.collect(after(6));
    for (n, student) in students.iter().enumerate() {
        let percent = if n < 12 { 80 } else { 100 };
        match n % 10 {
            2 => _ = term.push(student, noon(7), percent),
            3 => {
                term.push_files(student, "laptop", noon(7), &[README]);
                term.merge(student, ["laptop", "main"], noon(7), percent);
            }
            4 | 5 => push_2ab(&term, student, noon(7), 50, "a()"),
            _ => {}
        }
    }
    // One clock was ahead, and one student amends a pushed commit.
    expected[59] = "?".into();
    term.branch("s58", "main", "main~").push("s58", noon(7), 100).collect(after(9));
    let (gradings, entries) = (term.grade_commits("2aa"), term.entries());
    println!("{gradings} gradings, and these entries: {entries:#?}");
    // The third entry lists the late work, because no collection confirms its day.
    assert_eq!((term.cells(), entries.len()), (expected.join(", "), 3));
    assert!(gradings <= 2 * students.len(), "{gradings}");
}
