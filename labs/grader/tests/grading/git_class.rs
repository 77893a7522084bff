//! Follows the instructor's guide through an assignment on git, with tests of the instructor's own.

use std::path::Path;

use course::handout;
use stamper::{Open, Stamper};

use crate::shell::Shell;
use crate::{can_grade, root, write};

const COURSE: &str = "COURSE=$PLACE/instructor";
const CLASS: &str = "ROSTER=$PLACE/roster.csv SUBMISSIONS=$PLACE/repos";
const STUDENTS: [&str; 6] = ["punctual", "late", "extended", "ahead", "backdated", "absent"];

/// A hidden test. No other file has the name `secret_step`.
const HIDDEN: &str = "//! A restarted leader keeps its term, and is no longer the leader.

use scenarios::*;

pub fn run() {
    scenarios::group(5, |group| {
        let old = group.leader();
        let secret_step = group.status(old).term;
        group.restart(old);
        assert!(group.status(old).term >= secret_step);
        assert!(group.status(old).role != Role::Leader);
    });
}
";

/// Returns the first block of code in `language` in the guide's section on added tests.
fn example(language: &str) -> String {
    let guide = course::read_text(root().join("docs/src/course-design.md")).unwrap();
    let section = guide.split("### Adding tests").nth(1).unwrap();
    section.split(&format!("```{language}\n")).nth(1).unwrap().split("```").next().unwrap().to_owned()
}

/// Returns the cells of 2aa in the gradebook, in the order of [`STUDENTS`].
fn cells(shell: &Shell) -> String {
    let mut gradebook = csv::Reader::from_path(shell.path("grades/gradebook.csv")).unwrap();
    let column = gradebook.headers().unwrap().iter().position(|title| title == "2aa").unwrap();
    Vec::from_iter(gradebook.records().map(|row| row.unwrap()[column].to_owned())).join(",")
}

/// Commits the tree of `student` with a date that is `hours` from now, and pushes it.
fn push(shell: &Shell, student: &str, script: &str, hours: i64) {
    let date = format!("export GIT_COMMITTER_DATE=\"$(($(date +%s) + {hours} * 3600)) +0000\"");
    shell.run(student, &format!("{date}; {script}; commit; git push -q ../server/{student}.git HEAD"), "");
}

/// Creates and publishes a course with the guide's visible test and a hidden one.
fn publish(shell: &Shell) {
    shell.copy_course();
    shell.run("instructor", "echo \"parts = ['2a']\" >course.toml; git init -q; commit", "");
    shell.run(
        ".",
        &format!("staff init-course FLAGS=--no-book PART=2aa {COURSE} OUT=$PLACE/course"),
        "is ready",
    );
    let hidden = "[[test]]\nname = \"restart\"\npart = \"2aa\"\npoints = 5\nhidden = true\n";
    write(&shell.path("instructor/course.toml"), &format!("parts = ['2a']\n{}{hidden}", example("toml")));
    write(&shell.path("instructor/tests/added/old_leader_steps_down.rs"), &example("rust,ignore"));
    shell.run("instructor", "commit", "");
    write(&shell.path("instructor/tests/added/restart.rs"), HIDDEN);
    let output =
        shell.run(".", &format!("staff publish FLAGS=--no-book {COURSE} OUT=$PLACE/course"), "make update");
    assert!(output.contains("New to students: tests/added/old_leader_steps_down.rs"), "{output}");
    assert!(output.contains("passes 2aa::hidden::restart"), "{output}");
    let published_content_script = "(cat students/tests/added/* grader/tests/added/*; unzip -p students/labs/handout.zip; git -C grader log -p)";
    assert!(!shell.run("course", published_content_script, "pub fn run()").contains("secret_step"));
    let gradescope = handout::unpack(&std::fs::read(shell.path("course/gradescope.zip")).unwrap()).unwrap();
    assert_eq!(gradescope[Path::new("tests/added/restart.rs")].bytes, HIDDEN.as_bytes());
}

#[test]
fn git_assignment_produces_the_expected_gradebook() {
    let shell = Shell::new();
    if !can_grade("no class on git was graded") || !shell.has("unzip") {
        return;
    }
    publish(&shell);
    // The deadline was 30 hours ago, so work from now is two days late.
    let due = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(30);
    let due = due.strftime("%Y-%m-%d %H:%M:59Z");
    write(&shell.path("grades/deadlines.csv"), &format!("part,due,penalty_per_day\n2aa,{due},10%"));
    write(&shell.path("grades/extensions.csv"), "student,part,days\nextended,2aa,2");
    write(&shell.path("roster.csv"), &format!("login\n{}", STUDENTS.join("\n")));
    for student in STUDENTS {
        let template = format!("mkdir {student}; git -C course/students archive main | tar -x -C {student}");
        shell.run(".", &format!("git init -q --bare -b main server/{student}.git; {template}"), "");
        push(&shell, student, "git init -qb main", -100);
    }
    let solve = "cp ../instructor/raft/src/*.rs raft/src";
    ["punctual", "ahead"].iter().for_each(|student| push(&shell, student, solve, -40));
    let collect = format!("staff collect {CLASS} REPOSITORY=\"$PLACE/server/{{login}}.git\"");
    shell.run(".", &collect, "collected 6 repositories");
    ["late", "extended"].iter().for_each(|student| push(&shell, student, solve, 0));
    push(&shell, "ahead", "add raft/src/election.rs 'fn unfinished( {'", 0);
    push(&shell, "backdated", solve, -40);
    shell.run(".", &collect, "1 new commit");

    let variables = format!("PART=2aa {CLASS} {COURSE} KEY=$PLACE/course/course.key OUT=$PLACE/grades");
    // One entry to review is the backdated commit. The other says that no collection confirms the punctual dates.
    shell.run(
        ".",
        &format!("staff grade-all {variables}"),
        "needs action from the instructor (missing: 1, to review: 2, possible copy: ",
    );
    assert_eq!(cells(&shell), "100,80,100,100,,0");
    let page = shell.read("grades/index.html");
    let commit = page.split("2aa: backdated@").nth(1).unwrap().split(' ').next().unwrap();
    let now = jiff::Timestamp::now().strftime("%Y-%m-%d %H:%M:%SZ");
    write(
        &shell.path("grades/submissions.csv"),
        &format!("part,submission,submitted\n2aa,backdated@{commit},{now}"),
    );

    // The instructor corrects the hidden test, and gives it more points.
    shell.run(
        "instructor",
        "change tests/added/restart.rs 'group(5' 'group(3'; change course.toml '5\nhidden' '15\nhidden'",
        "",
    );
    shell.run(".", &format!("staff gradebook {COURSE} OUT=$PLACE/grades"), "not graded: 6");
    assert_eq!(cells(&shell), ",,,,,");
    let output = shell.run(".", &format!("staff grade-all {variables}"), "110/110");
    assert_eq!(
        (cells(&shell).as_str(), output.contains("(missing: 1, changed: 4, to review: 1, possible copy: ")),
        ("110,88,110,110,88,0", true),
        "{output}"
    );
    shell.run(".", &format!("staff audit {variables}"), ": 0 problems");
}

#[test]
fn gradescope_is_the_only_platform_that_runs_hidden_tests() {
    let shell = Shell::new();
    if !can_grade("no hidden test was run") || !shell.has("unzip") {
        return;
    }
    publish(&shell);
    let share_builds = "for tree in gradescope course/grader; do ln -s \"$ROOT/target\" $tree; done";
    shell.run(".", &format!("unzip -q course/gradescope.zip -d gradescope; {share_builds}"), "");
    shell.run(
        ".",
        "git clone -q course/students class/alice; cp instructor/raft/src/*.rs class/alice/raft/src",
        "",
    );
    let grade = "staff grade PART=2aa SUBMISSION=$PLACE/class/alice";
    shell.run(
        ".",
        &format!("{grade} COURSE=$PLACE/gradescope FORMAT=gradescope=$PLACE/results.json"),
        "100/100",
    );
    assert!(shell.read("results.json").contains("2aa::hidden::restart"));
    shell.run(".", &format!("{grade} COURSE=$PLACE/course/grader FORMAT=summary=$PLACE/summary"), "95/95");
    let summary = shell.read("summary");
    assert!(
        summary.contains("hidden tests for 5 more points") && summary.contains("not a grade"),
        "{summary}"
    );
    let class =
        "staff grade-all PART=2aa SUBMISSIONS=$PLACE/class OUT=$PLACE/grades COURSE=$PLACE/course/grader";
    shell.expect_failure(".", class, "lacks the hidden tests");
}

#[test]
fn finished_work_keeps_its_points_anywhere_in_the_git_history() {
    let shell = Shell::new();
    if !can_grade("no class with branches was graded") {
        return;
    }
    for (part, folder) in [("2aa", "template"), ("2ab", "solved")] {
        Stamper::new(&root()).unwrap().stamp(&Open::From(part.into()), &shell.path(folder), false).unwrap();
    }
    let due = (jiff::Timestamp::now() - jiff::SignedDuration::from_hours(30)).strftime("%Y-%m-%d %H:%M:59Z");
    write(&shell.path("grades/deadlines.csv"), &format!("part,due,penalty_per_day\n2aa,{due},10%"));
    let students = ["ahead", "helper", "branch", "team"];
    write(&shell.path("roster.csv"), &format!("login\n{}", students.join("\n")));
    for student in students {
        shell.run(
            ".",
            &format!("git init -q --bare -b main server/{student}.git; cp -R template {student}"),
            "",
        );
        push(&shell, student, "git init -qb main", -100);
    }
    let solve = "cp ../solved/raft/src/*.rs raft/src";
    ["ahead", "helper", "team"].iter().for_each(|student| push(&shell, student, solve, -50));
    // These functions of 2ab call others that are unwritten.
    push(
        &shell,
        "ahead",
        "change raft/src/replication.rs '// 2ab: yours' '// 2ab: yours\nself.log.append(entries);'",
        -40,
    );
    push(&shell, "helper", "add raft/src/replication.rs 'fn next_batch() { unwritten() }'", -40);
    push(&shell, "branch", &format!("git checkout -qb elections; {solve}"), -50);
    let pull = "git -c user.name=a -c user.email=a@example.invalid pull -q --no-rebase --no-commit ../server/team.git";
    push(&shell, "team", &format!("git reset -q --hard HEAD~; add README.md names; commit; {pull}"), 0);
    let commands = format!(
        "export GIT_DEFAULT_HASH=sha256; staff collect {CLASS} REPOSITORY=\"$PLACE/server/{{login}}.git\"; \
         staff grade-all PART=2aa {CLASS} OUT=$PLACE/grades"
    );
    // The four equal solutions are graded once.
    let output = shell.run(".", &commands, "graded 4 submissions");
    // They have copied our solution, and no collection confirms their dates.
    assert_eq!(
        (cells(&shell).as_str(), output.contains("(to review: 1, possible copy: 4)")),
        ("90,90,90,90", true),
        "{output}"
    );
    assert!(shell.read("grades/index.html").contains("on time only by the dates of their commits"));
    // The last commit of `ahead` passes only the tests in which no peer becomes leader.
    assert!(output.contains(": 26/90"), "{output}");
    assert!(shell.read("grades/feedback/project2aa/branch.html").contains("of the branch elections"));
}
