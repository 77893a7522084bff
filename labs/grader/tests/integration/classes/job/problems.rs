//! A run fails only while the staff can do something, and a decision settles it.

use super::{Class, DEADLINES, EXTENSIONS, OVERRIDES, ROSTER, hourly};
use crate::classes::git::noon;
use crate::classes::web::{Reply, Server};

impl Class {
    /// Returns the part of the summary under "Needs action".
    fn needs_action(&self) -> String {
        let summary = self.stored("class/README.md");
        summary
            .split("\n## ")
            .find(|section| section.starts_with("Needs action"))
            .unwrap_or_default()
            .to_owned()
    }

    /// Pushes a row with the code of each entry that contains `text`.
    #[track_caller]
    fn acknowledge(&self, text: &str) -> &Class {
        let (entries, file) = (self.needs_action(), "class/grades/acknowledged.csv");
        let entries = entries.split("<li>").filter(|entry| entry.contains(text));
        let codes = Vec::from_iter(entries.filter_map(|entry| entry.split_once("<code>")?.1.get(..8)));
        assert!(!codes.is_empty(), "no entry with a code has `{text}`:\n{}", self.stored("class/README.md"));
        self.edit(
            file,
            format!("entry\n{}\n{}", self.stored(file).trim_start_matches("entry"), codes.join(" ")),
        )
    }

    /// Returns the numbers of the hourly runs after `day` that fail, among `hours`.
    fn red_runs(&self, day: i64, hours: &[i64]) -> Vec<i64> {
        hours.iter().copied().filter(|hour| !self.run(hourly(day, *hour)).is_empty()).collect()
    }
}

#[test]
#[ignore = "slow"]
fn an_unchanged_problem_is_retried_daily_and_at_deadlines() {
    for (file, content) in
        [(ROSTER, "name,login\nAnn,ann\nZed,zed"), (EXTENSIONS, "student,part,days\nzed,2aa,1")]
    {
        let class = Class::started(true);
        class.edit(file, content);
        assert_eq!(class.red_runs(4, &[5, 6, 7, 29, 30, 31, 47, 48]), [5, 6, 30, 48], "{file}");
        assert!(class.stored("class/repos/ann.toml").contains("2025-10-07"), "{file}");
    }
}

#[test]
fn a_decision_about_a_student_without_a_repository_settles_the_run() {
    let class = Class::new(true);
    class.sh("mv server/cy.git away.git");
    class.fail(noon(2), "1 of 3").acknowledge("cannot be fetched").succeed(noon(3));
    class.fail(hourly(6, 0), "1 of 3").edit(OVERRIDES, "student,part,points,reason\ncy,2aa,0,no repository");
    let head = class.succeed(hourly(6, 1)).head();
    assert_eq!((class.succeed(hourly(6, 2)).head(), class.cells()), (head, "0, 0, 0".into()));
}

#[test]
#[ignore = "slow"]
fn a_settled_repository_is_still_graded_when_it_is_back() {
    let class = Class::started(true);
    class.edit(DEADLINES, "part,due,penalty_per_day\n2aa,2025-10-06,100%").sh("mv server/bo.git away.git");
    class.fail(hourly(6, 0), "1 of 3").edit(OVERRIDES, "student,part,points,reason\nbo,2aa,0,no repository");
    class.succeed(hourly(6, 1)).sh("mv away.git server/bo.git");
    class.succeed(hourly(7, 1)).assert_summary_has(&["the student's work now gives 50"]);
}

#[test]
#[ignore = "slow"]
fn a_refused_push_has_its_reason_and_stops_a_platform_before_it_grades() {
    for is_on_ci in [true, false] {
        let class = Class::started(is_on_ci);
        class.refuse_pushes(true);
        let problems = class.run(hourly(6, 0));
        for reason in ["main is protected", "or use a branch", "pre-receive hook declined"] {
            assert!(problems.contains(reason), "{problems}");
        }
        assert_eq!(class.gradings.take().is_empty(), is_on_ci);
        if !is_on_ci {
            assert_eq!(class.red_runs(6, &[1, 2]), [1]);
            class.refuse_pushes(false);
            assert!(!class.succeed(hourly(6, 3)).stored("class/README.md").contains("has failed"));
            assert_eq!(class.cells(), "100, 50, 0");
        }
    }
}

#[test]
#[ignore = "slow"]
fn feedback_follows_a_renamed_repository() {
    for (old_roster, new_roster) in [
        ("name,login\nAnn,ann\nBo,bo", "name,login,repository\nAnn,ann,\nBo,bo,@renamed.git"),
        ("name,id,login\nAnn,1,ann\nBo,2,bo", "name,id,login\nAnn,1,ann\nBo,2,renamed"),
    ] {
        let class = Class::started(true);
        class.edit(ROSTER, old_roster).succeed(hourly(6, 0)).sh("mv server/bo.git server/renamed.git");
        class.edit(ROSTER, new_roster.replace('@', &class.term.path("server/").display().to_string()));
        assert_eq!(class.request(hourly(8, 9), Some("2aa")), "");
        assert!(
            class.sh("git -C server/renamed.git show tinykv-feedback:project2aa.md").contains("50 of 100")
        );
    }
}

#[test]
#[ignore = "slow"]
fn feedback_that_one_repository_refuses_is_an_entry() {
    let class = Class::started(true);
    class.sh("git -C server/bo.git config receive.maxInputSize 1");
    assert!(class.request(hourly(6, 0), Some("2aa")).contains("has not reached all"));
    assert!(
        !class
            .acknowledge("exceeds maximum")
            .succeed(hourly(6, 1))
            .stored("class/README.md")
            .contains("remains")
    );
}

#[test]
#[ignore = "slow"]
fn a_public_repository_is_listed_and_gets_no_feedback() {
    let class = Class::started(true);
    class.sh("git -C server/bo.git update-server-info");
    let folder = class.term.path("server");
    let server = Server::start(move |path| {
        let file = folder.join(path.split('?').next().unwrap().trim_start_matches('/'));
        std::fs::read(file).map_or(Reply::status(404), Reply::body)
    });
    class.edit(ROSTER, format!("name,login,repository\nAnn,ann,\nBo,bo,{}/bo.git", server.url));
    class.fail(noon(6), "public");
    assert!(class.needs_action().contains("anyone can read"), "{}", class.needs_action());
    class.acknowledge("anyone can read").succeed(hourly(6, 0));
    assert!(class.request(hourly(6, 1), Some("2aa")).contains("has not reached all"));
    assert!(class.needs_action().contains("anyone can read"), "{}", class.needs_action());
    assert!(!server.requests().contains("receive-pack"));
    class.sh("git -C server/ann.git rev-parse tinykv-feedback");
}

#[test]
#[ignore = "slow"]
fn the_part_that_is_due_is_graded_before_earlier_ones_are_graded_again() {
    let class = Class::started(true);
    class.succeed(hourly(8, 0)).edit("course.toml", "parts = ['2a']").gradings.take();
    assert_eq!(class.succeed(hourly(9, 0)).gradings.take()[..2], ["project2ab", "project2aa"]);
}

#[test]
#[ignore = "slow"]
fn what_the_job_will_do_by_itself_needs_no_action() {
    let class = Class::started(true);
    class.term.push("cy", noon(5), 100);
    class.succeed(hourly(6, 0)).edit(EXTENSIONS, "student,part,days\nbo,2aa,2");
    class.edit(OVERRIDES, "student,part,points,reason\ncy,2ab,excused,ill").succeed(hourly(6, 1));
    assert_eq!(class.cells(), "100, ?, 100");
    assert!(class.needs_action().contains("Nothing needs action"), "{}", class.needs_action());
    class.assert_summary_has(&["has time until 2025-10-08", "2ab has not been graded"]);
    assert!(class.stored("class/grades/index.html").contains("Nothing needs action"));
}

#[test]
#[ignore = "slow"]
fn the_releases_of_the_course_count_against_no_students_size_limit() {
    // The course's own files, and any others that the whole class has.
    for (file, updaters) in [("labs/handout.zip", "ann"), ("slides.pdf", "ann bo cy")] {
        let class = Class::started(true);
        class.sh(&format!(
            "for n in $(seq 9); do head -c 3M /dev/urandom >release-$n; done
             export GIT_COMMITTER_DATE='{} +0000'; git config --global core.compression 0
             for student in {updaters}; do
                 git clone -q server/$student.git; mkdir $student/labs
                 for n in $(seq 9); do cp release-$n $student/{file}; git -C $student add -A; git -C $student commit -qm $n; done
                 git -C $student push -q
             done",
            noon(5) + 1
        ));
        let summary =
            class.succeed(noon(6)).edit(EXTENSIONS, "").succeed(noon(6) + 60).stored("class/README.md");
        assert!(!summary.contains("too large"), "{file}: {summary}");
    }
}
