//! Single accidents during a term.

use super::{Class, DEADLINES, EXTENSIONS, OVERRIDES, ROSTER, hourly};
use crate::classes::git::{after, noon};
use crate::classes::root;

#[test]
fn a_run_is_red_until_its_problem_is_gone_and_then_idle() {
    let class = Class::new(true);
    class.sh("mv server/cy.git away.git");
    class.edit(EXTENSIONS, "student,part,days\nzed,2aa,1").fail(noon(2), "1 of 3 repositories");
    class.assert_summary_has(&["has failed", "cy: ", "extensions.csv, line 2", "zed"]);
    let head = class.fail(noon(3), "zed").head();
    assert_eq!(class.succeed(noon(3) + 3600).head(), head);
    class.edit(EXTENSIONS, "").sh("mv away.git server/cy.git");
    let head = class.succeed(noon(4)).head();
    assert_eq!(class.succeed(noon(5)).head(), head);
}

#[test]
#[ignore = "slow"]
fn the_first_run_finds_what_would_fail_at_the_deadline() {
    for (file, content, cause) in [
        ("class/grades/policy.toml", "", "time zone"),
        (DEADLINES, "part,due,penalty_per_day", "no deadline"),
        (OVERRIDES, "student,part,points,reason\nzed,2aa,1,x", "zed"),
        ("class/grades/submissions.csv", "part,submission,student\n2aa,ann.git,zed", "zed"),
        (EXTENSIONS, "student,part,due\nann,2aa,2024-10-08", "ends before the deadline"),
        ("class/grades/extension.csv", "student,part,days", "is not read"),
        ("class/repository.txt", "/nowhere/{login}.git", "3 of 3 repositories"),
        ("course.toml", "parts = ['2aa']", "not part of this course"),
        ("broken-test", "", "project2aa could not be graded at its deadline"),
    ] {
        Class::new(true)
            .edit(file, content)
            .fail(noon(2), cause)
            .fail(noon(3), cause)
            .assert_summary_has(&[cause]);
    }
}

#[test]
#[ignore = "slow"]
fn no_mistake_in_one_file_prevents_a_collection() {
    for (file, content) in [
        (ROSTER, &b"name,login\nAnn \xc5berg,ann\nBo,bo\nCy,cy\n"[..]),
        (ROSTER, b"name,login\nCy,cy\n"),
        ("class/repository.txt", b"{name}"),
        ("class/repository.txt", b"/nowhere/{login}.git"),
        (DEADLINES, b"part,due,penalty_per_day\n2aa,soon,40%"),
        (DEADLINES, b""),
        ("class/grades/policy.toml", b"time_zone = 'Mars'"),
        ("course.toml", b"["),
    ] {
        let class = Class::started(true);
        let good = class.stored(file);
        class.edit(file, content).run(noon(6));
        class.run(hourly(6, 0));
        // Bo replaces his work after the deadline, and dates that before it.
        class.term.push("bo", noon(6), 100);
        class.edit(file, good).succeed(hourly(7, 9));
        assert_eq!(class.cells(), "100, ?, 0", "{file}: {}", class.stored("class/README.md"));
        assert!(!class.stored("class/README.md").contains("only by the dates"), "{file}");
    }
}

#[test]
#[ignore = "slow"]
fn a_new_deadline_is_collected_although_the_same_push_breaks_another_file() {
    let class = Class::started(true);
    class
        .edit(DEADLINES, "part,due,penalty_per_day\n2aa,2025-10-05,40%")
        .edit(EXTENSIONS, "student,part,days\nann,2aa,x");
    class.fail(noon(5) + 60, "extensions.csv").fail(hourly(5, 0), "extensions.csv");
    assert!(class.stored("class/repos/cy.toml").contains("2025-10-06"));
}

#[test]
#[ignore = "slow"]
fn work_that_is_first_collected_after_an_outage_has_an_entry() {
    let class = Class::started(true);
    class.sh("mv server away");
    class.fail(hourly(6, 0), "3 of 3").fail(hourly(6, 1), "3 of 3").sh("mv away server");
    class.term.push("cy", noon(6), 100);
    assert_eq!(class.succeed(hourly(7, 9)).cells(), "100, 50, 100");
    class.assert_summary_has(&["on time only by the dates", "Cy (cy@"]);
}

#[test]
#[ignore = "slow"]
fn a_mistyped_pattern_for_one_student_leaves_no_trace_once_it_is_corrected() {
    let class = Class::started(true);
    let roster = class.succeed(hourly(6, 0)).stored(ROSTER);
    class.edit(ROSTER, "name,login,repository\nAnn,ann,\nBo,bo,/typo.git\nCy,cy,\n").fail(noon(7), "1 of 3");
    assert_eq!(class.edit(ROSTER, roster).succeed(noon(7) + 3600).cells(), "100, 50, 0");
    assert!(!class.stored("class/README.md").contains("Bo"));
}

/// Returns a script in which Bo pushes `count` random files of `size` that are called `name` and a number.
fn push_random_files(name: &str, count: u32, size: &str) -> String {
    format!(
        "rm -rf bo; git clone -q server/bo.git bo; cd bo; export GIT_COMMITTER_DATE='{} +0000'
         for n in $(seq {count}); do head -c {size} /dev/urandom >$n{name}; done
         git add -A; git -c core.compression=0 commit -qm files; git -c core.compression=0 push -q",
        noon(5) + 1
    )
}

#[test]
#[ignore = "slow"]
fn large_files_of_one_student_stay_out_of_the_staffs_repository() {
    for (name, count, size) in [(".bin", 1, "30M"), (".tar.gz", 1, "30M"), (".o", 300, "100K")] {
        let class = Class::started(true);
        class.sh("git -C staff.git config receive.maxInputSize 10m");
        class.sh(&push_random_files(name, count, size));
        assert_eq!(class.succeed(hourly(6, 0)).cells(), "100, 50, 0");
        class.assert_summary_has(&["only their code is stored: bo."]);
        // The next commit changes a file that was left out.
        class.sh(&format!(
            "cd bo; echo more >>1{name}; echo '// earns 100' >raft/src/election.rs
             GIT_COMMITTER_DATE='{} +0000' git commit -qam late; git tag file HEAD:1{name}; git push -q --tags origin main",
            noon(7)
        ));
        assert_eq!(class.succeed(hourly(7, 0)).succeed(hourly(8, 0)).cells(), "100, 60, 0");
    }
}

#[test]
#[ignore = "slow"]
fn a_repository_whose_code_is_too_large_fails_alone() {
    let tags = "seq 2001 | sed 's|.*|create refs/tags/t& main|' | git -C server/bo.git update-ref --stdin";
    for (script, cause) in
        [(&*push_random_files(".rs", 1, "51M"), "more than 50 MiB"), (tags, "more than 2000")]
    {
        let class = Class::started(true);
        class.sh("git -C staff.git config receive.maxInputSize 10m");
        let good = class.sh("git -C server/bo.git rev-parse main");
        class.sh(script);
        assert_eq!(class.fail(hourly(6, 0), cause).cells(), "100, ?, 0");
        class.sh(&format!(
            "cd server/bo.git; git tag | sed 's|^|delete refs/tags/|' | git update-ref --stdin; git update-ref refs/heads/main {good}"
        ));
        assert_eq!(class.succeed(hourly(6, 1)).cells(), "100, 50, 0");
    }
}

#[test]
#[ignore = "slow"]
fn a_run_that_cannot_grade_saves_only_a_collection_that_is_due() {
    let class = Class::started(true);
    class.has_key.set(false);
    let head = class.edit(EXTENSIONS, "").head();
    assert_eq!(class.fail(noon(6), "key").head(), head);
    let head = class.fail(hourly(6, 0), "key").head();
    class.term.push("cy", noon(6), 100);
    assert_eq!(class.fail(hourly(6, 1), "key").head(), head);
    class.has_key.set(true);
    // The first of these runs has proved that Cy's commit is late.
    assert_eq!(class.succeed(hourly(6, 2)).cells(), "100, 50, ?");
}

#[test]
#[ignore = "slow"]
fn a_push_during_a_run_is_applied_by_the_next() {
    let class = Class::started(false);
    class.meanwhile.set(Some(
        "cd desk; git pull -q; printf 'student,part,points,reason\\ncy,2aa,7,x' >class/grades/overrides.csv
         echo '[weights]\n2aa = 10' >course.toml; git add -A; git commit -qm a; git push -q",
    ));
    assert_eq!(class.succeed(hourly(6, 0)).succeed(hourly(6, 1)).cells(), "10, 5, 7");
}

#[test]
#[ignore = "slow"]
fn a_run_that_restores_the_commits_of_a_forced_push_says_so() {
    let class = Class::started(false);
    let good = class.succeed(hourly(6, 0)).head();
    class.edit(OVERRIDES, "student,part,points,reason\nann,2aa,45,x").succeed(hourly(6, 1));
    class.sh(&format!("git -C staff.git update-ref refs/heads/main {good}"));
    assert_eq!(class.fail(hourly(6, 2), "a forced push").succeed(hourly(6, 3)).cells(), "45, 50, 0");
}

#[test]
#[ignore = "slow"]
fn a_changed_grade_is_listed_until_it_is_returned_again() {
    let class = Class::started(true);
    assert!(class.request(noon(6), Some("2aa")).contains("has no grades"));
    assert_eq!(class.request(hourly(6, 0), Some("2aa")), "");
    class.edit("course.toml", "[weights]\n2aa = 80").succeed(hourly(6, 1));
    class.assert_summary_has(&[
        "100 was returned or written for import, and the cell is now 80, because the part weighs 80",
    ]);
    // The request stays until Bo's repository accepts it.
    class.sh("git -C server/bo.git config receive.maxInputSize 1");
    assert!(class.request(hourly(6, 2), Some("2aa")).contains("bo: "));
    class.fail(hourly(6, 3), "has not reached all").assert_summary_has(&["50 was returned"]);
    class.sh("git -C server/bo.git config --unset receive.maxInputSize");
    assert!(!class.succeed(hourly(7, 3)).stored("class/README.md").contains("Changed"));
    assert!(class.sh("git -C server/bo.git show tinykv-feedback:project2aa.md").contains("40 of 80"));
}

#[test]
#[ignore = "slow"]
fn the_deadlines_of_the_next_year_need_a_new_folder() {
    let (class, year) = (Class::started(true), 365 * 86_400);
    class.succeed(hourly(6, 0)).edit(DEADLINES, "part,due,penalty_per_day\n2aa,2026-10-06,40%");
    class.fail(noon(2) + year, "start the new term in a new folder");
    class.sh("cd desk; git pull -q; git mv class class-2025; mkdir -p class/grades
         cp class-2025/{roster.csv,repository.txt} class; cp class-2025/grades/{policy.toml,deadlines.csv} class/grades");
    // Ann and Bo still have last year's repositories.
    assert_eq!(class.edit(EXTENSIONS, "").succeed(after(6) + year).cells(), "?, ?, 0");
    class.assert_summary_has(&["it is dated before this term"]);
}

#[test]
fn the_state_of_each_format_keeps_its_schedule() {
    let golden = root().join("labs/grader/tests/golden/job-states");
    for file in ["schedule", "state.toml"] {
        let class = Class::new(false);
        class
            .edit(&format!("class/job/{file}"), std::fs::read(golden.join(file)).unwrap())
            .edit(DEADLINES, "");
        class
            .fail(noon(2), "no deadline")
            .assert_summary_has(&["The next collection is after 2025-10-07 00:00 UTC"]);
        class.edit("class/job/state.toml", "version = 3").fail(noon(3), "use a newer grader");
    }
}
