//! Tests that `make publish` hands out no solution and no course that cannot be graded.

use std::path::Path;

use course::{handout, tree};

use crate::shell::Shell;

const PUBLISH: &str = "staff publish FLAGS=--no-book COURSE=$PLACE/instructor OUT=$PLACE/course";
const DRY_RUN: &str = "staff publish FLAGS=--dry-run COURSE=$PLACE/instructor OUT=$PLACE/course";
/// A comment that the test puts into the solution of a function, so that it can search for copies by itself.
const TRACER: &str = "// Only the solution has this line.";
/// Prints a checksum of the course folder and of the repositories that it is pushed to.
const CHECKSUM_SCRIPT: &str =
    "find course server-* -type f ! -name index | sort | xargs -d '\\n' cat | cksum";

/// Returns names for a copy of `election.rs`: those that editors and tools give it, and others.
fn generated_names() -> Vec<String> {
    let forms = [".{}.swp", "{}~", "{}.orig", "{}.bak", "#{}#", "Copy of {}", "{}.txt", "x"];
    let folders = [
        "raft/src",
        "docs",
        "docs/src/img",
        "labs/overlay",
        "labs/grader/platforms/students",
        "labs/grader/src",
    ];
    let name = |n: usize| {
        format!("{}/{}", folders[n % folders.len()], forms[n % forms.len()].replace("{}", "election.rs"))
    };
    (0..24).map(name).collect()
}

fn has_tracer(bytes: &[u8]) -> bool {
    match handout::unpack(bytes) {
        Ok(files) => files.values().any(|file| has_tracer(&file.bytes)),
        Err(_) => String::from_utf8_lossy(bytes).contains(TRACER),
    }
}

/// Asserts that no file of the course folder, and no file of any pushed commit, has the solution.
fn assert_no_leak(shell: &Shell) {
    let blobs = "rm -rf blobs; mkdir blobs; for server in server-*; do \
        git -C $server cat-file --batch-all-objects --batch-check | while read -r id kind size; do \
        [ $kind != blob ] || git -C $server cat-file blob $id >blobs/$id; done; done";
    shell.run(".", blobs, "");
    assert!(!has_tracer(&std::fs::read(shell.path("course/gradescope.zip")).unwrap()));
    for folder in ["course/students", "course/grader", "blobs"] {
        let files = tree::files(&shell.path(folder), &[]).unwrap();
        let leaks =
            Vec::from_iter(files.iter().filter(|(_, file)| has_tracer(&file.bytes)).map(|(name, _)| name));
        assert!(files.len() > 400 && leaks.is_empty(), "{folder}: {leaks:?}");
    }
}

/// Asserts that publishing is refused with `cause`, and changes nothing.
fn assert_rejected(shell: &Shell, cause: &str) {
    let before = shell.run(".", CHECKSUM_SCRIPT, "");
    shell.expect_failure(".", PUBLISH, cause);
    assert_eq!(shell.run(".", CHECKSUM_SCRIPT, ""), before, "{cause}");
}

/// Creates a course of the Raft parts, whose two repositories push to `server-students` and `server-grader`.
fn course() -> Shell {
    let shell = Shell::new();
    shell.copy_course();
    let solve =
        format!("change raft/src/election.rs 'self.become_candidate();' 'self.become_candidate(); {TRACER}'");
    shell.run(
        "instructor",
        &format!("{solve}; echo \"parts = ['2a']\" >course.toml; git init -q; commit"),
        "",
    );
    shell.run(
        ".",
        "staff init-course FLAGS=--no-book PART=2aa COURSE=$PLACE/instructor OUT=$PLACE/course",
        "is ready",
    );
    for tree in ["students", "grader"] {
        let push = format!(
            "git init -qb main; commit; git remote add origin $PLACE/server-{tree}; git push -qu origin main"
        );
        shell.run(&format!("course/{tree}"), &format!("git init -q --bare $PLACE/server-{tree}; {push}"), "");
    }
    shell
}

#[test]
fn no_copy_of_a_solution_is_published() {
    let (shell, names) = (course(), generated_names());
    let copy = |name: &str| {
        std::fs::copy(shell.path("instructor/raft/src/election.rs"), shell.path("instructor").join(name))
    };
    names.iter().for_each(|name| _ = copy(name).unwrap());
    shell.run(
        "instructor",
        "add docs/midterm-draft.md exam; add docs/src/faq.md faq; git add docs/src/faq.md",
        "",
    );
    let output = shell.run(".", PUBLISH, "pushed to origin/main");
    for name in names.iter().map(String::as_str).chain(["docs/midterm-draft.md"]) {
        assert!(
            output.contains(&format!("Left out {name}, because git does not track it")),
            "{name}: {output}"
        );
    }
    assert_eq!(output.matches("New to students: ").count(), 1, "{output}");
    shell.run(
        "course/students",
        "test ! -e docs/midterm-draft.md; git show origin/main:docs/src/faq.md",
        "faq",
    );
    assert_no_leak(&shell);

    // Once git tracks a copy, or without git, only its content gives it away.
    for name in [&names[1], &names[4], &names[5]] {
        shell.run("instructor", &format!("git add '{name}'"), "");
        let file = Path::new(name).file_name().unwrap().to_string_lossy();
        if !file.ends_with(['#', '~']) || name.starts_with("docs") {
            assert_rejected(&shell, &format!("{file} holds the solution"));
        }
        shell.run("instructor", &format!("git rm -q --cached '{name}'"), "");
    }
    shell.run("instructor", "mv .git ../git", "");
    assert_rejected(&shell, "holds the solution");
    shell.expect_failure("instructor", "make -s lab FROM=2aa OUT=../tree", "holds the solution");
    assert!(!shell.path("tree").exists());
    shell.run("instructor", "mv ../git .git", "");

    // A commit in the students' repository is searched too, even if a later one has deleted the file.
    shell.run("course/students", "cp ../../instructor/raft/src/election.rs a; commit; rm a; commit", "");
    assert_rejected(&shell, "a holds the solution");
    shell.run("course/students", "git push -q", "");
    shell.expect_failure(".", DRY_RUN, "in a pushed commit");
    // These are the steps of the changelog.
    shell.run(
        ".",
        &format!(
            "git clone -qb main server-students alice; rm -rf course/students/.git server-students; {PUBLISH}"
        ),
        "",
    );
    let push = "git init -q --bare $PLACE/server-students; git remote add origin $PLACE/server-students; git push -qu origin main";
    shell.run("course/students", push, "");
    shell.run(".", DRY_RUN, "Nothing was changed");
    shell.run("alice", "make -s update", "is updated");
    assert_no_leak(&shell);
}

#[test]
fn a_course_that_cannot_be_graded_is_not_published() {
    let shell = course();
    let test = "add course.toml \"test = [{ name = 'own', part = '2aa', points = 1, hidden = true }]\"";
    let scenario =
        |body: &str| format!("{test}; add tests/added/own.rs '//! A test.\npub fn run() {{ {body} }}'");
    for (mistake, cause) in [
        ("add course.toml \"dropped_tests = ['2aa::election_walk']\"", "there is no such test"),
        (
            "change labs/stamp.toml 'leave_out = [' 'leave_out = [\"tests/raft/src/suite/p2ab.rs\",'",
            "do not compile",
        ),
        ("add proto/src/lib.rs 'mod untracked;'; add proto/src/untracked.rs '//! New.'", "do not compile"),
        (test, "cannot read"),
        (&scenario("no_such_function()"), "no_such_function"),
        (
            &scenario("scenarios::group(3, |group| assert_eq!(group.leader(), 1));"),
            "the reference solution fails",
        ),
        (&scenario(""), "has started no simulation"),
    ] {
        shell.run("instructor", mistake, "");
        assert_rejected(&shell, cause);
        shell.run("instructor", "git checkout -q .; git clean -fdq", "");
    }
}

#[test]
fn the_next_part_and_a_released_solution_are_published_without_touching_the_workflow() {
    let shell = course();
    shell.run(
        ".",
        &format!("{PUBLISH} FLAGS='--no-book --student-ci'"),
        "New to students: .github/workflows/grade.yml",
    );
    shell.run("course/students", "git rm -q .gitlab-ci.yml clippy.toml; commit", "");
    shell.run(
        "instructor",
        "add SYLLABUS.md weeks; add clippy.toml '# New.'; add roster.csv ann; add grades/a a; add repos/a a; \
         cp raft/src/election.rs docs/solution.rs; commit",
        "",
    );
    assert_rejected(&shell, "under `public_solutions`");
    shell.run("instructor", "add course.toml \"public_solutions = ['2a', '3a']\"; commit", "");
    let output = shell.run(".", &format!("{PUBLISH} PART=2ab"), "Left out SYLLABUS.md");
    assert_eq!(output.matches("Left out").count(), 1, "{output}");
    shell.run(
        "course/students",
        "test ! -e .gitlab-ci.yml; test ! -e clippy.toml; test -e docs/solution.rs; \
         git diff --exit-code origin/main@{1} origin/main -- .github; git show origin/main:labs/graded-part",
        "2ab",
    );

    // A real conflict stops the release before anything is pushed.
    shell.run("course/students", "add rustfmt.toml '# One.'; commit", "");
    shell.run("instructor", "add rustfmt.toml '# Another.'; commit", "");
    let before = shell.run("server-grader", "git rev-parse main", "");
    shell.expect_failure(".", PUBLISH, "conflicts with your changes");
    shell.run("server-grader", "git rev-parse main", &before);
}
