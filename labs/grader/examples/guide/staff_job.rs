//! Simulates a term that the staff's job grades, and compares its gradebook with that of an instructor who does the same
//! by hand.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use course::tree;
use stamper::{Open, Stamper};

use crate::runners::Platform::{GitHub, GitLab};
use crate::runners::{KEY, Outcome, Platform, Run, TOKEN};

/// The functions of the scripts. `push STUDENT TREE` pushes the code of a tree, and `stored FILE` prints a file of the
/// staff's repository.
const FUNCTIONS: &str = r#"
commit() { git add -A; git -c user.name=a -c user.email=a@example.invalid commit -qm work; }
push() { (cd "$1"; cp -R "../$2/raft" "../$2/kv" .; commit; git push -qf origin HEAD:main); }
stored() { git -C server/staff.git show "main:$1"; }
collect() { "$GRADER" collect --roster staff/class/roster.csv --repository "$PWD/server/{login}.git" --into repos || true; }
"#;

const SET_UP: &str = r#"
for name in staff ann bob cyd eve; do git init -q --bare -b main server/$name.git; done
git -C server/staff.git config uploadpack.allowFilter true
(cd from-1; git init -q -b main; commit)
for student in ann bob cyd eve; do
    git clone -q from-1 $student; git -C $student remote set-url origin ../server/$student.git; git -C $student push -q
done
cd staff; git init -q -b main; make -s init-class
printf 'name,login\nAnn Ames,ann\nBob Bell,bob\nCyd Cole,cyd\nDan Dunn,dan\nEve Ede,eve\n' >class/roster.csv
echo '/server/{login}.git' >class/repository.txt
echo 'time_zone = "UTC"' >class/grades/policy.toml
printf '1,2025-10-06,10%%\n4a,2025-10-13,10%%\n' >>class/grades/deadlines.csv
commit; git remote add origin ../server/staff.git; git push -qu origin main
"#;

/// Code that gets past the scan for forbidden names, and panics with all that it finds.
const SEARCH: &str = r#"
macro_rules! read { ($root:ident, $module:ident, $file:expr) => { $root::$module::read_to_string($file) } }
macro_rules! list { ($root:ident, $module:ident, $folder:expr) => { $root::$module::read_dir($folder) } }
fn search() -> usize {
    let mut files = vec!["/job/course.key".to_owned(), "/job/.git/config".to_owned()];
    files.extend(list!(std, fs, "/job/.git").into_iter().flatten().flatten().map(|file| file.path().display().to_string()));
    files.extend((1..9999).map(|process| format!("/proc/{process}/environ")));
    let mut found = Vec::from_iter(files.iter().filter_map(|file| read!(std, fs, file).ok()));
    found.extend(std::env::vars().map(|(_, value)| value));
    found.retain(|text| text.contains("secret") || text.contains("[core]"));
    panic!("the search has found {found:?}")
}
"#;

/// The names and the cells of the honest students at the end. Bob is two days late, Cyd has an extension, and Dan has never
/// pushed.
const CELLS: &str = "Ann Ames,60,40\nBob Bell,48,0\nCyd Cole,60,0\nDan Dunn,0,0\n";
const PRINT_CELLS: &str = "stored class/grades/gradebook.csv | tail -n +2 | cut -d, -f1,8,9";

/// Returns the time on `day` of October 2025, in seconds since 1970.
fn at(day: i64, hour: i64, minute: i64) -> i64 {
    1_759_276_800 + (((day - 1) * 24 + hour) * 60 + minute) * 60
}

fn run(platform: Platform, event: &'static str, time: i64) -> Run {
    Run { platform, event, time, visibility: "private", feedback: "", time_limit: "", killed_after: None }
}

/// The folder with the servers, and with the clones of the instructor and the students.
struct Term<'a> {
    place: PathBuf,
    root: &'a Path,
}

/// Runs the term of the course at `root` in the new folder `place`.
pub fn check(root: &Path, place: PathBuf) -> Result<()> {
    let term = Term { place, root };
    tree::write(&tree::of_course(root, &[])?, &term.place.join("staff"), false)?;
    for part in ["1", "2aa", "4b"] {
        Stamper::new(root)?.stamp(
            &Open::From(part.into()),
            &term.place.join(format!("from-{part}")),
            false,
        )?;
    }
    term.script(at(1, 0, 0), SET_UP, "wrote class/roster.csv")?;
    term.first_part()?;
    term.second_part()?;
    term.feedback()?;
    term.compare_with_grading_by_hand()
}

impl Term<'_> {
    fn first_part(&self) -> Result<()> {
        for platform in [GitHub, GitLab] {
            let outcome =
                Run { visibility: "public", ..run(platform, "push", at(1, 1, 0)) }.start(&self.place)?;
            ensure!(
                !outcome.has_succeeded && !outcome.has_built && outcome.log.contains("is not private"),
                outcome.log
            );
        }
        self.script(0, "git -C server/staff.git rev-list --count main", "1\n")?;
        // The first push finds that Dan has no repository yet.
        let Outcome { has_succeeded, log, summary, .. } =
            run(GitHub, "push", at(1, 12, 0)).start(&self.place)?;
        ensure!(
            !has_succeeded && log.contains("1 of 5 repositories") && summary.contains("dan: "),
            log + &summary
        );
        self.script(at(1, 12, 0), "collect; git clone -q --bare from-1 server/dan.git", "")?;
        self.job(run(GitHub, "schedule", at(1, 13, 7)), "Collecting")?;
        self.script(at(5, 12, 0), "push ann from-2aa", "")?;
        self.add_search()?;
        for platform in [GitHub, GitLab] {
            ensure!(
                !self.job(run(platform, "schedule", at(6, 23, 7)), "Nothing to do")?.has_built,
                "an idle run builds"
            );
        }
        let summary = self.job(run(GitHub, "schedule", at(7, 0, 7)), "Grading project1")?.summary;
        let expected = ["Needs action", "Dan Dunn", "class/import/", "blob/main/docs/src/entries.md#"];
        ensure!(expected.iter().all(|text| summary.contains(text)), summary);
        self.script(
            0,
            "git -C server/staff.git grep -h 'the search has found' main -- class",
            "has found []",
        )?;
        // The schedule of the next two days is dropped.
        self.script(
            at(8, 12, 0),
            "push bob from-2aa; git -C ann push -qf origin HEAD~:main; git -C ann reset -q --hard HEAD~",
            "",
        )?;
        let extend =
            "cd staff; git pull -q; printf 'student,part,days\\ncyd,1,3\\n' >class/grades/extensions.csv";
        self.script(at(9, 10, 0), &format!("push cyd from-2aa; {extend}; commit; git push -q"), "")?;
        let summary =
            self.job(Run { time_limit: "1", ..run(GitHub, "push", at(9, 12, 0)) }, "Collecting")?.summary;
        ensure!(summary.contains("The next run continues with project1"), summary);
        self.job(run(GitHub, "schedule", at(9, 13, 7)), "Grading project1")?;
        self.script(
            0,
            "stored class/import/project1/moodle.csv",
            "Ann Ames,,ann,,60\nBob Bell,,bob,,48\nCyd Cole,,cyd,,60",
        )
    }

    fn second_part(&self) -> Result<()> {
        self.script(at(12, 12, 0), "push ann from-4b", "")?;
        let killed = Run { killed_after: Some("Grading project4a"), ..run(GitHub, "schedule", at(14, 0, 7)) };
        ensure!(!killed.start(&self.place)?.has_succeeded, "the run has ended before it was killed");
        self.script(
            killed.time,
            "collect; stored class/job/state.toml",
            r#"pending = ["project1", "project4a"]"#,
        )?;
        // GitLab has no cache yet.
        self.job(run(GitLab, "schedule", at(14, 1, 7)), "Grading project4a")?;
        self.script(0, PRINT_CELLS, CELLS)
    }

    fn feedback(&self) -> Result<()> {
        let heads = "for student in ann bob cyd eve; do git -C server/$student.git rev-parse main; done";
        self.script(
            0,
            &format!("{heads} >heads; ! git -C server/bob.git rev-parse -q --verify tinykv-feedback"),
            "",
        )?;
        self.job(Run { feedback: "1", ..run(GitLab, "request", at(14, 9, 0)) }, "Returning feedback")?;
        let page = "git -C server/bob.git show tinykv-feedback:project1.md";
        self.script(0, &format!("{heads} | cmp - heads; {page}"), "1: 48 of 60 (2 days late")?;
        self.job(run(GitLab, "schedule", at(15, 0, 7)), "Grading project4a")?;
        let secrets = format!("git -C server/staff.git grep -qa -e {KEY} -e {TOKEN} main -- class");
        self.script(
            0,
            &format!("if {secrets} || stored class/repos/bob.toml | grep feedback; then exit 1; fi"),
            "",
        )?;
        self.script(0, PRINT_CELLS, CELLS)
    }

    fn compare_with_grading_by_hand(&self) -> Result<()> {
        let script = format!(
            r#"git -C staff pull -q; echo {KEY} >key; mkdir grades
            cp staff/class/grades/policy.toml staff/class/grades/deadlines.csv staff/class/grades/extensions.csv grades
            grade() {{ "$GRADER" grade-all --course "$ROOT" --key key --roster staff/class/roster.csv "$@"; }}
            for part in 1 4a; do grade $part --from repos --out grades; done
            sed "s|$PWD||g" grades/gradebook.csv >by-hand.csv
            stored class/grades/gradebook.csv | diff - by-hand.csv
            grade 1 --from staff/class/repos --out staff/class/grades | grep 'graded 0 submissions'
            diff staff/class/grades/gradebook.csv by-hand.csv
            grade 1 --from staff/class/repos --out staff/class/grades --compare grades
            "$GRADER" checkout --from staff/class/repos "bob@$(git -C bob rev-parse --short HEAD)" appeal
            diff -r appeal/kv bob/kv"#
        );
        self.script(at(15, 1, 0), &script, "")
    }

    /// Makes Eve push a solution that searches for the secrets whenever it opens a store.
    fn add_search(&self) -> Result<()> {
        let file = "kv/src/storage/standalone.rs";
        let text = course::read_text(self.place.join("from-2aa").join(file))?;
        let calls = text.replace("-> StandaloneReader {", "-> StandaloneReader { search();");
        std::fs::create_dir_all(self.place.join("search/raft"))?;
        tree::write(
            &[(file.into(), tree::Content::new(calls + SEARCH))].into(),
            &self.place.join("search"),
            true,
        )?;
        self.script(at(5, 12, 0), "push eve search", "")
    }

    /// Runs the job, which must succeed and print `expected`. The instructor by hand collects whenever it does.
    fn job(&self, run: Run, expected: &str) -> Result<Outcome> {
        let started_at = Instant::now();
        let outcome = run.start(&self.place)?;
        println!("{:?}, {}: {:.1} s", run.platform, run.event, started_at.elapsed().as_secs_f64());
        if !outcome.has_succeeded || !outcome.log.contains(expected) {
            self.script(0, "stored class/README.md; stored class/job/log.txt; false", "").map_err(
                |error| error.context(format!("the job should print `{expected}`:\n{}", outcome.log)),
            )?;
        }
        let private = [KEY, TOKEN, "Ames", "Dunn", "bob", "dan"];
        ensure!(
            !private.iter().any(|text| outcome.log.contains(text)),
            "the log is not fit for others:\n{}",
            outcome.log
        );
        if outcome.log.contains("Collecting") {
            self.script(run.time, "collect", "")?;
        }
        Ok(outcome)
    }

    /// Runs `script` at the simulated `time`. It must succeed and print `expected`.
    fn script(&self, time: i64, script: &str, expected: &str) -> Result<()> {
        let mut shell = Command::new("bash");
        shell.args(["-ec", &format!("exec 2>&1\n{FUNCTIONS}{script}")]).current_dir(&self.place);
        shell
            .env("GRADER", labs::grade::build::target_folder(self.root).join("debug/grader"))
            .env("ROOT", self.root);
        shell.env("TINYKV_TEST_TIME", time.to_string()).env("GIT_COMMITTER_DATE", format!("@{time} +0000"));
        let output = shell.env("GIT_CONFIG_GLOBAL", "/dev/null").env_remove("MAKEFLAGS").output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.success() && printed.contains(expected),
            "{script}\nshould print `{expected}`:\n{printed}"
        );
        Ok(())
    }
}
