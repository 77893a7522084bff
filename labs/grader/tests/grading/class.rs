//! Grades a whole class, and kills the grader halfway. The submissions include the reference solution, other
//! correct solutions, unfinished and broken code, solutions with planted or generated bugs, and malicious
//! code.
//!
//! `make class` runs this test with 200 submissions. These environment variables control it:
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

use grader::audit;
use grader::gradebook::{Gradebook, Standing};
use labs::manifest::Part;
use labs::stamp::{Open, Stamper};
use labs::syntax::Crates;
use staff::mutants::mutant;
use staff::planted::hand_written;
use staff::switchable::{self, Injection, Kind, Only};
use tempfile::TempDir;

use crate::{attacks, can_grade, grader, hand_in, number, root, solve, write};

/// The grade that a submission is expected to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deserves {
    Full,
    Less,
    Nothing,
    /// The test expects no particular grade for this submission.
    Whatever,
}

impl Deserves {
    fn is_met(self, points: u32, standing: Standing) -> bool {
        match self {
            Deserves::Full => standing == Standing::Full,
            Deserves::Less => standing != Standing::Full,
            Deserves::Nothing => points == 0 && standing == Standing::Broken,
            Deserves::Whatever => true,
        }
    }
}

/// A student's name, expected grade and submitted code.
type Student = (String, Deserves, Work);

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
const BROKEN: [(&str, &str); 4] = [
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
    let is_asked = |part: &str| parts.iter().any(|asked| asked.id == part);
    let loses_nothing = |variant: &&Injection| variant.only == Only::All && variant.loses.is_empty();
    let variants =
        injections.iter().filter(|injection| injection.kind == Kind::Variant).filter(loses_nothing);
    let bugs = injections.iter().filter(|injection| injection.kind == Kind::Bug && is_asked(&injection.part));
    let last = parts.iter().map(|part| part.order).max().unwrap();
    let checkpoints = stamper.course().parts.iter().map(|part| {
        let deserves = if part.order > last { Deserves::Full } else { Deserves::Less };
        (format!("from-{}", part.id), deserves, Work::Checkpoint(part.id.clone()))
    });
    let file = PathBuf::from("raft/src/election.rs");
    let text = fs::read_to_string(solved.join(&file)).unwrap();
    let broken = BROKEN.map(|(name, end)| {
        let files = BTreeMap::from([(file.clone(), format!("{text}\n{end}\n"))]);
        (name.to_owned(), Deserves::Nothing, Work::Solved(files))
    });
    let mutants = mutant::all(&root(), &stamper).unwrap().into_iter().filter(|mutant| is_asked(&mutant.part));
    let mutants = mutants.map(|mutant| {
        let work = rewritten(BTreeMap::from([(mutant.path.clone(), mutant.body.clone())]));
        (format!("mutant-{}", mutant.key()), Deserves::Whatever, work)
    });
    let attacks = attacks::all().into_iter().filter(|attack| !attack.slow && !attack.random);
    let attacks = attacks.map(|attack| (attack.id.clone(), Deserves::Less, Work::Attack(Box::new(attack))));
    let mut kinds: Vec<Box<dyn Iterator<Item = Student> + '_>> = vec![
        Box::new([("solved".to_owned(), Deserves::Full, Work::Solved(BTreeMap::new()))].into_iter()),
        Box::new(bugs.map(|bug| (bug.id.clone(), Deserves::Less, written(bug)))),
        Box::new(broken.into_iter()),
        Box::new(variants.map(|variant| (variant.id.clone(), Deserves::Full, written(variant)))),
        Box::new([("sealed".to_owned(), Deserves::Less, Work::Sealed("4c".to_owned()))].into_iter()),
        Box::new(checkpoints),
        Box::new(attacks),
        Box::new(mutants),
    ];
    let mut class = Vec::new();
    while class.len() < count {
        let before = class.len();
        class.extend(kinds.iter_mut().filter_map(Iterator::next));
        assert!(class.len() > before, "there are only {before} submissions");
    }
    class.truncate(count);
    class
}

fn submit(solved: &Path, folder: &Path, work: &Work) {
    match work {
        Work::Solved(changes) => {
            hand_in(solved, folder);
            changes.iter().for_each(|(file, text)| write(&folder.join(file), text));
        }
        Work::Checkpoint(part) | Work::Sealed(part) => {
            let stamper = Stamper::new(&root()).unwrap();
            let stamper = if matches!(work, Work::Sealed(_)) { stamper.sealed() } else { stamper };
            let tree = tempfile::tempdir_in(solved.parent().unwrap()).unwrap();
            stamper.stamp(&Open::From(part.clone()), tree.path(), true).unwrap();
            hand_in(tree.path(), folder);
        }
        Work::Attack(attack) => attacks::hand_in(solved, folder, attack),
    }
}

/// Returns the modification time of each result file in `out`.
fn written_at(out: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let Ok(entries) = fs::read_dir(out) else { return BTreeMap::new() };
    let files = entries.map(|entry| entry.unwrap().path());
    let results = files.filter(|file| file.extension().is_some_and(|end| end == "json"));
    results.map(|file| (file.clone(), fs::metadata(file).unwrap().modified().unwrap())).collect()
}

/// A test fixture: a group of made-up students, whose submissions are in a temporary folder, ready for
/// grading.
struct Class {
    place: TempDir,
    part: String,
    students: Vec<Student>,
}

impl Class {
    fn new(part: String, count: usize) -> Class {
        let place = tempfile::tempdir().unwrap();
        let solved = place.path().join("solved");
        solve(&solved);
        // A fixed key gives the same seeds in every run.
        write(&place.path().join("course.key"), &"k".repeat(32));
        let stamper = Stamper::new(&root()).unwrap();
        let students = class(&solved, &stamper.course().target(&part).unwrap().1, count);
        let class = Class { place, part, students };
        class.students.iter().for_each(|(name, _, work)| submit(&solved, &class.handed_in(name), work));
        class
    }

    fn handed_in(&self, name: &str) -> PathBuf {
        self.place.path().join("handed-in").join(name)
    }

    /// Returns a command line that runs the grader's subcommand `command`, such as `grade-all`, on the
    /// submissions of `students`.
    fn grader(&self, command: &str, students: &[Student]) -> Command {
        let mut grader = grader(command);
        grader.arg(&self.part).arg("--key").arg(self.place.path().join("course.key"));
        grader.args(students.iter().map(|(name, ..)| self.handed_in(name)));
        grader
    }

    /// Grades all submissions: kills the grader after a third of them, and starts another that resumes.
    fn grade_with_a_kill(&self, out: &Path) {
        let mut grader = self.grader("grade-all", &self.students);
        let mut grading = grader.arg("--out").arg(out).spawn().unwrap();
        while written_at(out).len() < self.students.len().div_ceil(3) && grading.try_wait().unwrap().is_none()
        {
            std::thread::sleep(Duration::from_millis(50));
        }
        grading.kill().unwrap();
        grading.wait().unwrap();
        let (before, files) = (Gradebook::open(out).unwrap().grades().count(), written_at(out));
        println!("killed after {before} grades");
        assert!(grader.status().unwrap().success(), "some have no verdict");
        let after = written_at(out);
        let again = files.iter().filter(|(file, at)| after[*file] != **at).count();
        assert!(again <= files.len() - before, "{again} were graded twice");
    }

    /// Lists the students whose grades differ from the expected ones.
    fn unfair(&self, book: &Gradebook) -> Vec<String> {
        let unfair = self.students.iter().filter_map(|(name, deserves, _)| {
            let grade = book.grade(name).unwrap();
            let is_fair = deserves.is_met(grade.points, grade.status);
            (!is_fair).then(|| format!("{name}: {} points, and deserves {deserves:?}", grade.points))
        });
        unfair.collect()
    }

    /// Checks that a submission gets the same result alone as when it is graded with all the others. Grades
    /// `count` submissions again, one at a time, and lists those whose result differs from the gradebook
    /// `book`.
    ///
    /// Starts with the second student, whose code has a bug, so that failed tests are compared too.
    fn differing(&self, book: &Gradebook, count: usize) -> Vec<String> {
        let file = self.place.path().join("alone.json");
        let alone = self.students.iter().cycle().skip(1).take(count.min(self.students.len()));
        let differing = alone.filter_map(|student| {
            let mut grader = self.grader("grade", std::slice::from_ref(student));
            let status = grader.arg("--json").arg(&file).stdout(Stdio::null()).status().unwrap();
            assert!(matches!(status.code(), Some(0..=2)), "{} has no verdict alone", student.0);
            let among_others = book.result(book.grade(&student.0).unwrap()).unwrap();
            let how = audit::differs(&among_others, &fs::read_to_string(&file).unwrap());
            println!("{} alone: {}", student.0, how.as_deref().unwrap_or("the same"));
            Some(format!("{} alone: {}", student.0, how?))
        });
        differing.collect()
    }

    /// Measures the sandbox's overhead: grades the first four submissions `turns` times with Landlock and
    /// `turns` times without it. Returns the total time with it, divided by the total time without it.
    fn jail_ratio(&self, turns: usize) -> f64 {
        let mut seconds = [0.0; 2];
        for turn in 0..turns {
            // Alternate the order, because the second run reuses the build of the first.
            for jailed in [turn % 2, (turn + 1) % 2] {
                let mut grader = self.grader("grade-all", &self.students[..4]);
                grader.arg("--out").arg(self.place.path().join(format!("turn-{turn}-{jailed}")));
                grader.args((jailed == 0).then_some("--no-jail")).stdout(Stdio::null());
                let began = Instant::now();
                assert!(grader.status().unwrap().success());
                seconds[jailed] += began.elapsed().as_secs_f64();
            }
        }
        println!("{:.1} s with jails, {:.1} s without", seconds[1], seconds[0]);
        seconds[1] / seconds[0]
    }
}

#[test]
fn a_class_gets_the_grades_that_it_deserves_though_the_grader_is_killed() {
    if !can_grade("no class was graded") {
        return;
    }
    let class = Class::new(std::env::var("PART").unwrap_or_else(|_| "2aa".to_owned()), number("CLASS", 5));
    let out = class.place.path().join("grades");
    class.grade_with_a_kill(&out);
    let book = Gradebook::open(&out).unwrap();
    let faults = [class.unfair(&book), class.differing(&book, number("ALONE", 1))].concat();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    let audit = class.grader("audit", &class.students).arg("--out").arg(&out).status().unwrap();
    assert!(audit.success(), "a second grading says something else");
    let turns = number("TURNS", 0);
    if turns > 0 {
        println!("ratio jail {:.3}", class.jail_ratio(turns));
    }
}
