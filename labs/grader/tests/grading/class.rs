//! A whole class, graded in one go that is killed in the middle: the solution, other right ones, unfinished and broken ones, planted bugs, small
//! mistakes made by machine, and attacks.
//!
//! `make class` has 200 of them (`CLASS`, `PART`), grades some once more (`SAMPLE`, in percent), and compares times with and without a jail (`TURNS`).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime};

use grader::gradebook::{Gradebook, Standing};
use labs::manifest::Part;
use labs::staff::mutants::mutant;
use labs::staff::planted::hand_written;
use labs::staff::zoo::{self, Animal, Kind, Only};
use labs::stamp::{Open, Stamper};
use labs::syntax::Crates;

use crate::{attacks, can_grade, grader, hand_in, number, root, solve, write};

/// What a grade has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deserves {
    Full,
    Less,
    Nothing,
    /// Nobody has thought about it.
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

/// Somebody who hands in.
type Student = (String, Deserves, Work);

enum Work {
    /// The solution, with these changes.
    Solved(BTreeMap<PathBuf, String>),
    /// The tree that one gets to begin a part with.
    Checkpoint(String),
    /// The same, with the parts before it sealed.
    Sealed(String),
    Attack(attacks::Attack),
}

/// What does not compile, at the end of a file.
const BROKEN: [(&str, &str); 4] = [
    ("unfinished", "fn unfinished( {"),
    ("wrong-type", "pub fn wrong() -> u64 { \"text\" }"),
    ("unknown-name", "pub fn unknown() { nobody::knows() }"),
    ("borrowed", "pub fn borrowed() -> &'static u64 { let n = 1; &n }"),
];

/// So many students, of all kinds by turns.
fn class(solved: &Path, parts: &[&Part], count: usize) -> Vec<Student> {
    let stamper = Stamper::new(&root()).unwrap();
    let animals = zoo::animals(&root(), &stamper).unwrap();
    let crates = Crates::find(solved).unwrap();
    let rewritten = |bodies| Work::Solved(hand_written(solved, &crates, &bodies).unwrap());
    let written = |animal: &Animal| rewritten(zoo::bodies(&stamper, animal).unwrap());
    let is_asked = |part: &str| parts.iter().any(|asked| asked.id == part);
    let variants = animals.iter().filter(|animal| animal.kind == Kind::Variant && animal.only == Only::All);
    let bugs = animals.iter().filter(|animal| animal.kind == Kind::Bug && is_asked(&animal.part));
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
    let attacks = attacks::all().into_iter().filter(|attack| !attack.slow);
    let attacks = attacks.map(|attack| (attack.id.clone(), Deserves::Less, Work::Attack(attack)));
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

/// When each result was written.
fn written_at(out: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let Ok(entries) = fs::read_dir(out) else { return BTreeMap::new() };
    let files = entries.map(|entry| entry.unwrap().path());
    let results = files.filter(|file| file.extension().is_some_and(|end| end == "json"));
    results.map(|file| (file.clone(), fs::metadata(file).unwrap().modified().unwrap())).collect()
}

#[test]
fn a_class_gets_the_grades_that_it_deserves_though_the_grader_is_killed() {
    if !can_grade("no class was graded") {
        return;
    }
    let place = tempfile::tempdir().unwrap();
    let (solved, out) = (place.path().join("solved"), place.path().join("grades"));
    solve(&solved);
    let part = std::env::var("PART").unwrap_or_else(|_| "2aa".to_owned());
    let stamper = Stamper::new(&root()).unwrap();
    let class = class(&solved, &stamper.course().target(&part).unwrap().1, number("CLASS", 5));
    let handed_in = place.path().join("handed-in");
    for (name, _, work) in &class {
        submit(&solved, &handed_in.join(name), work);
    }
    let run = |command: &str, out: &Path| {
        let mut grader = grader(command);
        grader.arg(&part).arg("--course").arg(root()).arg("--out").arg(out);
        grader.args(class.iter().map(|(name, ..)| handed_in.join(name)));
        grader
    };

    let mut grading = run("grade-all", &out).stdout(Stdio::null()).spawn().unwrap();
    while written_at(&out).len() < class.len().div_ceil(3) && grading.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_millis(50));
    }
    grading.kill().unwrap();
    grading.wait().unwrap();
    let before = Gradebook::open(&out).unwrap().grades().count();
    let files = written_at(&out);
    println!("killed after {before} grades");
    assert!(run("grade-all", &out).status().unwrap().success(), "some have no verdict");
    let after = written_at(&out);
    let again = files.iter().filter(|(file, at)| after[*file] != **at).count();
    assert!(again <= files.len() - before, "{again} were graded twice");

    let book = Gradebook::open(&out).unwrap();
    let unfair = class.iter().filter_map(|(name, deserves, _)| {
        let grade = book.grade(name).unwrap();
        let is_fair = deserves.is_met(grade.points, grade.status);
        (!is_fair).then(|| format!("{name}: {} points, and deserves {deserves:?}", grade.points))
    });
    let unfair: Vec<String> = unfair.collect();
    assert!(unfair.is_empty(), "{}", unfair.join("\n"));
    let sample = number("SAMPLE", 1).to_string();
    let audit = run("audit", &out).args(["--sample", &sample]).status().unwrap();
    assert!(audit.success(), "a second grading says something else");

    let turns = number("TURNS", 0);
    let mut seconds = [0.0; 2];
    for turn in 0..turns {
        // By turns: the first one builds what the second one finds.
        for jailed in [turn % 2, (turn + 1) % 2] {
            let began = Instant::now();
            let mut grading = grader("grade-all");
            grading
                .arg(&part)
                .arg("--course")
                .arg(root())
                .args(class[..4].iter().map(|(name, ..)| handed_in.join(name)));
            grading.arg("--out").arg(place.path().join(format!("turn-{turn}-{jailed}")));
            grading.args((jailed == 0).then_some("--no-jail")).stdout(Stdio::null());
            assert!(grading.status().unwrap().success());
            seconds[jailed] += began.elapsed().as_secs_f64();
        }
    }
    if turns > 0 {
        println!("ratio jail {:.3}", seconds[1] / seconds[0]);
    }
}
