//! Grades a whole class, and kills the grader halfway. The submissions include the reference solution, other
//! correct solutions, unfinished and broken code, solutions with planted bugs, and malicious code.
//!
//! These environment variables control the test:
//!
//! | variable | meaning |
//! |---|---|
//! | `CLASS` | the number of submissions |
//! | `PART` | the part of the course to grade |
//! | `ALONE` | the number of submissions that are graded again individually, to compare the results |
//! | `TURNS` | the number of rounds in which the grading time is compared with and without the sandbox |

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use course::manifest::Part;
use course::syntax::Crates;
use grader::commands::audit;
use grader::results::store::{ResultStore, Standing};
use staff::planted::hand_written;
use staff::switchable::{self, Injection, Kind, Only};
use stamper::{Open, Stamper};
use tempfile::TempDir;

use crate::{attacks, can_grade, create_submission, grader, number, root, solve, write};

/// The grade that a submission is expected to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExpectedGrade {
    Full,
    Partial,
    Zero,
}

impl ExpectedGrade {
    fn is_met(self, points: u32, status: Standing) -> bool {
        match self {
            ExpectedGrade::Full => status == Standing::Full,
            ExpectedGrade::Partial => status != Standing::Full,
            ExpectedGrade::Zero => points == 0 && status == Standing::Broken,
        }
    }
}

/// A student's name, expected grade and submitted code.
type Student = (String, ExpectedGrade, Work);

enum Work {
    /// The reference solution, with these files replaced.
    Solved(BTreeMap<PathBuf, String>),
    /// The unedited tree that a student receives to start the course part with this id.
    Checkpoint(String),
    /// A submission of unedited starter code. The string is the id of the first unsolved course part. The
    /// solutions of earlier parts are present, but encoded so that students cannot read them.
    Sealed(String),
    Attack(Box<attacks::Attack>),
}

/// Snippets that cause a compile error when they are appended to a file.
const UNCOMPILABLE_SNIPPETS: [(&str, &str); 4] = [
    ("unfinished", "fn unfinished( {"),
    ("wrong-type", "pub fn wrong() -> u64 { \"text\" }"),
    ("unknown-name", "pub fn unknown() { nobody::knows() }"),
    ("borrowed", "pub fn borrowed() -> &'static u64 { let n = 1; &n }"),
];

/// Generates `count` students for a class that is graded on `parts`, cycling through all kinds of
/// submissions. `solved` is a tree with the reference solution.
fn class(solved: &Path, parts: &[&Part], count: usize) -> Vec<Student> {
    let stamper = Stamper::new(&root()).unwrap();
    let injections = switchable::injections(&root(), &stamper).unwrap();
    let crates = Crates::find(solved).unwrap();
    let rewritten = |bodies| Work::Solved(hand_written(solved, &crates, &bodies).unwrap());
    let written = |injection: &Injection| rewritten(switchable::bodies(&stamper, injection).unwrap());
    let is_graded = |part: &str| parts.iter().any(|graded_part| graded_part.id == part);
    let keeps_all_points = |variant: &&Injection| variant.only == Only::All && variant.loses.is_empty();
    let variants =
        injections.iter().filter(|injection| injection.kind == Kind::Variant).filter(keeps_all_points);
    let bugs =
        injections.iter().filter(|injection| injection.kind == Kind::Bug && is_graded(&injection.part));
    let last = parts.iter().map(|part| part.order).max().unwrap();
    let checkpoints = stamper.course().parts.iter().map(|part| {
        let expected_grade = if part.order > last { ExpectedGrade::Full } else { ExpectedGrade::Partial };
        (format!("from-{}", part.id), expected_grade, Work::Checkpoint(part.id.clone()))
    });
    let file = PathBuf::from("raft/src/election.rs");
    let text = fs::read_to_string(solved.join(&file)).unwrap();
    let uncompilable = UNCOMPILABLE_SNIPPETS.map(|(name, end)| {
        let files = BTreeMap::from([(file.clone(), format!("{text}\n{end}\n"))]);
        (name.to_owned(), ExpectedGrade::Zero, Work::Solved(files))
    });
    let attacks = attacks::all().into_iter().filter(|attack| !attack.slow && !attack.random);
    let attacks =
        attacks.map(|attack| (attack.id.clone(), ExpectedGrade::Partial, Work::Attack(Box::new(attack))));
    let mut kinds: Vec<Box<dyn Iterator<Item = Student> + '_>> = vec![
        Box::new([("solved".to_owned(), ExpectedGrade::Full, Work::Solved(BTreeMap::new()))].into_iter()),
        Box::new(bugs.map(|bug| (bug.id.clone(), ExpectedGrade::Partial, written(bug)))),
        Box::new(uncompilable.into_iter()),
        Box::new(variants.map(|variant| (variant.id.clone(), ExpectedGrade::Full, written(variant)))),
        Box::new([("sealed".to_owned(), ExpectedGrade::Partial, Work::Sealed("4c".to_owned()))].into_iter()),
        Box::new(checkpoints),
        Box::new(attacks),
    ];
    let mut class = Vec::new();
    while class.len() < count {
        let previous_len = class.len();
        class.extend(kinds.iter_mut().filter_map(Iterator::next));
        assert!(class.len() > previous_len, "there are only {previous_len} submissions");
    }
    class.truncate(count);
    class
}

fn submit(solved: &Path, folder: &Path, work: &Work) {
    match work {
        Work::Solved(changes) => {
            create_submission(solved, folder);
            changes.iter().for_each(|(file, text)| write(&folder.join(file), text));
        }
        Work::Checkpoint(part) | Work::Sealed(part) => {
            let stamper = Stamper::new(&root()).unwrap();
            let stamper = if matches!(work, Work::Sealed(_)) { stamper.sealed() } else { stamper };
            let tree = tempfile::tempdir_in(solved.parent().unwrap()).unwrap();
            stamper.stamp(&Open::From(part.clone()), tree.path(), true).unwrap();
            create_submission(tree.path(), folder);
        }
        Work::Attack(attack) => attacks::create_submission(solved, folder, attack),
    }
}

/// Returns the modification time of each result file in `out`.
fn modification_times(out: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let Ok(entries) = fs::read_dir(out) else { return BTreeMap::new() };
    let files = entries.map(|entry| entry.unwrap().path());
    let results = files.filter(|file| file.extension().is_some_and(|end| end == "json"));
    results.map(|file| (file.clone(), fs::metadata(file).unwrap().modified().unwrap())).collect()
}

/// A test fixture: a group of made-up students, whose submissions are in a temporary folder, ready for
/// grading.
struct Class {
    temp_dir: TempDir,
    part: String,
    students: Vec<Student>,
}

impl Class {
    fn new(part: String, count: usize) -> Class {
        let temp_dir = tempfile::tempdir().unwrap();
        let solved = temp_dir.path().join("solved");
        solve(&solved);
        // A fixed key gives the same seeds in every run.
        write(&temp_dir.path().join("course.key"), &"k".repeat(32));
        let stamper = Stamper::new(&root()).unwrap();
        let students = class(&solved, &stamper.course().target(&part).unwrap().1, count);
        let class = Class { temp_dir, part, students };
        class.students.iter().for_each(|(name, _, work)| submit(&solved, &class.submission_path(name), work));
        class
    }

    fn submission_path(&self, name: &str) -> PathBuf {
        self.temp_dir.path().join("handed-in").join(name)
    }

    /// Returns a command line that runs the grader's subcommand `command`, such as `grade-all`, on the
    /// submissions of `students`.
    fn grader(&self, command: &str, students: &[Student]) -> Command {
        let mut grader = grader(command);
        grader.arg(&self.part).arg("--key").arg(self.temp_dir.path().join("course.key"));
        grader.args(students.iter().map(|(name, ..)| self.submission_path(name)));
        grader
    }

    /// Grades all submissions: kills the grader after a third of them, and starts another that resumes.
    fn grade_with_a_kill(&self, out: &Path) {
        let mut grader = self.grader("grade-all", &self.students);
        let mut grading = grader.arg("--out").arg(out).spawn().unwrap();
        while modification_times(out).len() < self.students.len().div_ceil(3)
            && grading.try_wait().unwrap().is_none()
        {
            std::thread::sleep(Duration::from_millis(50));
        }
        grading.kill().unwrap();
        grading.wait().unwrap();
        let (graded_before_kill, files) =
            (ResultStore::open(out).unwrap().grades().count(), modification_times(out));
        println!("killed after {graded_before_kill} grades");
        assert!(grader.status().unwrap().success(), "some have no verdict");
        let times_after = modification_times(out);
        let regraded_count = files.iter().filter(|(file, modified)| times_after[*file] != **modified).count();
        assert!(regraded_count <= files.len() - graded_before_kill, "{regraded_count} were graded twice");
    }

    /// Lists the students whose grades differ from the expected ones.
    fn wrong_grades(&self, results: &ResultStore) -> Vec<String> {
        let wrong_grades = self.students.iter().filter_map(|(name, expected_grade, _)| {
            let grade = results.grade(name).unwrap();
            let is_expected = expected_grade.is_met(grade.points, grade.status);
            (!is_expected)
                .then(|| format!("{name}: {} points, and deserves {expected_grade:?}", grade.points))
        });
        wrong_grades.collect()
    }

    /// Checks that a submission gets the same result alone as when it is graded with all the others. Grades
    /// `count` submissions again, one at a time, and lists those whose result differs from the gradebook
    /// `results`.
    ///
    /// Starts with the second student, whose code has a bug, so that failed tests are compared too.
    fn differences_from_single_runs(&self, results: &ResultStore, count: usize) -> Vec<String> {
        let file = self.temp_dir.path().join("alone.json");
        let sample = self.students.iter().cycle().skip(1).take(count.min(self.students.len()));
        let differences_from_single_runs = sample.filter_map(|student| {
            let mut grader = self.grader("grade", std::slice::from_ref(student));
            let status = grader.arg("--json").arg(&file).stdout(Stdio::null()).status().unwrap();
            assert!(matches!(status.code(), Some(0..=2)), "{} has no verdict alone", student.0);
            let class_result = results.result(results.grade(&student.0).unwrap()).unwrap();
            let difference = audit::differs(&class_result, &fs::read_to_string(&file).unwrap());
            println!("{} alone: {}", student.0, difference.as_deref().unwrap_or("the same"));
            Some(format!("{} alone: {}", student.0, difference?))
        });
        differences_from_single_runs.collect()
    }

    /// Measures the sandbox's overhead: grades the first four submissions `rounds` times with Landlock and
    /// `rounds` times without it. Returns the total time with it, divided by the total time without it.
    fn sandbox_overhead(&self, rounds: usize) -> f64 {
        let mut seconds = [0.0; 2];
        for round in 0..rounds {
            // Alternate the order, because the second run reuses the build of the first.
            for use_landlock in [round % 2, (round + 1) % 2] {
                let mut grader = self.grader("grade-all", &self.students[..4]);
                grader.arg("--out").arg(self.temp_dir.path().join(format!("turn-{round}-{use_landlock}")));
                grader.args((use_landlock == 0).then_some("--no-jail")).stdout(Stdio::null());
                let started_at = Instant::now();
                assert!(grader.status().unwrap().success());
                seconds[use_landlock] += started_at.elapsed().as_secs_f64();
            }
        }
        println!("{:.1} s with jails, {:.1} s without", seconds[1], seconds[0]);
        seconds[1] / seconds[0]
    }
}

#[test]
fn class_grades_are_correct_after_the_grader_is_killed_and_restarted() {
    if !can_grade("no class was graded") {
        return;
    }
    let class = Class::new(std::env::var("PART").unwrap_or_else(|_| "2aa".to_owned()), number("CLASS", 5));
    let out = class.temp_dir.path().join("grades");
    class.grade_with_a_kill(&out);
    let results = ResultStore::open(&out).unwrap();
    let faults =
        [class.wrong_grades(&results), class.differences_from_single_runs(&results, number("ALONE", 1))]
            .concat();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    let audit = class.grader("audit", &class.students).arg("--out").arg(&out).status().unwrap();
    assert!(audit.success(), "a second grading says something else");
    let rounds = number("TURNS", 0);
    if rounds > 0 {
        println!("ratio jail {:.3}", class.sandbox_overhead(rounds));
    }
}
