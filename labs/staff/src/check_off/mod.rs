//! `make check-off`: writes question pages and an answer sheet, for a conversation with a student about one part.
//!
//! | file | job |
//! |---|---|
//! | `runs.rs` | finds and shrinks a run that a planted bug fails |
//! | `question.rs` | finds the wrong step, and selects the events to show |
//! | `sheet.rs` | writes the answer sheet |
//! | `random.rs` | derives all choices from the seed |

mod question;
mod random;
mod runs;
mod sheet;

use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Part;
use course::tree::MARK;
use labs::grade::build::Effort;
use labs::grade::run::Runner;
use labs::grade::{Options, TestKind};
use labs::report::text::{count, say};
use progress::Progress;
use stamper::Stamper;

use self::question::Question;
use self::random::{draw, shuffled};
use crate::matrix;
use crate::switchable::{self, Injection, Kind, SwitchableBuild};

/// The number of questions, if the part has enough suitable bugs. One conversation has time for two.
const QUESTIONS: usize = 5;
/// The maximum number of questions about one rule.
const PER_RULE_MAX: usize = 2;

/// A question, with its planted bug and the students' functions that the bug changes.
type Found = (Question, Injection, Vec<String>);

/// Writes the check-off for `part` into the folder `out`, and returns the exit status. Students can run this too,
/// so the default `seed` is random.
///
/// # Errors
/// The part has no simulations, `out` is in use or in a student tree, or no planted bug gives a question.
pub fn run(root: &Path, part: &str, seed: Option<u64>, out: &Path) -> Result<u8> {
    let seed = seed.unwrap_or_else(random::secret_seed);
    let (started_at, stamper) = (Instant::now(), Stamper::new(root)?.with_holes_of_both_levels()?);
    let part = simulated_part(root, &stamper, part)?;
    check_folder(out)?;
    say(
        "The first build takes up to three minutes. Finding the questions takes less than a minute for a Raft part, and up to \
         five minutes for another.",
    );
    let found = find_questions(root, &stamper, part, seed)?;
    ensure!(!found.is_empty(), "no planted bug of part {} gave a short run: try another SEED", part.id);
    let mut answers = sheet::heading(part, seed);
    for (number, (mut question, bug, functions)) in (1..).zip(found) {
        answers += &sheet::answer(stamper.course(), number, &question, &bug, &functions);
        question.trace.title = format!("Part {}, question {number}", part.id);
        let page = labs::trace::render_question(&question.trace, &question.notes);
        create(&out.join(format!("questions/{number}.html")), &page)?;
    }
    create(&out.join("answers.md"), &answers)?;
    let written = count(std::fs::read_dir(out.join("questions"))?.count(), "question", "questions");
    say(format!(
        "wrote {written} to {0}/questions in {1} s; {0}/answers.md is only for the staff",
        out.display(),
        started_at.elapsed().as_secs()
    ));
    Ok(0)
}

/// Returns the part `id`, if it has simulations.
fn simulated_part<'a>(root: &Path, stamper: &'a Stamper, id: &str) -> Result<&'a Part> {
    let (mut with_sims, mut without_sims) = (Vec::new(), Vec::new());
    for part in &stamper.course().parts {
        let has_simulations = !matrix::caught_by_simulations(root, &part.id)?.is_empty();
        if has_simulations && (part.id == id || part.target() == id) {
            return Ok(part);
        }
        if has_simulations { &mut with_sims } else { &mut without_sims }.push(&*part.id);
    }
    bail!(
        "there is no check-off for `{id}`: choose one of the parts {}. The parts {} have no simulations, from which \
         the questions are made",
        with_sims.join(", "),
        without_sims.join(", ")
    )
}

/// Checks that `out` is new or empty, and that students do not get it.
fn check_folder(out: &Path) -> Result<()> {
    let is_empty = match std::fs::read_dir(out) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        Err(error) => return Err(error).with_context(|| format!("cannot use {} as a folder", out.display())),
    };
    ensure!(is_empty, "{} is not empty: choose a new or empty folder", out.display());
    let existing = std::path::absolute(out)?.ancestors().find_map(|folder| folder.canonicalize().ok());
    if let Some(tree) = existing.unwrap_or_default().ancestors().find(|folder| folder.join(MARK).exists()) {
        bail!(
            "students would get the answers, because {} is handed out: choose a folder outside it",
            tree.display()
        );
    }
    Ok(())
}

/// Writes a file that does not exist yet.
fn create(file: &Path, text: &str) -> Result<()> {
    let written = std::fs::create_dir_all(file.parent().unwrap_or(file))
        .and_then(|()| std::fs::File::create_new(file)?.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", file.display()))
}

/// Tries the planted bugs of `part` in a random order, until they have given enough questions.
fn find_questions(root: &Path, stamper: &Stamper, part: &Part, seed: u64) -> Result<Vec<Found>> {
    // Optimising would take longer than these few runs.
    let build = SwitchableBuild::open_with(root, stamper, &[&part.suite], Effort::Quick)?;
    let (course, correct) = (stamper.course(), build.reference(part));
    let tests = Runner::new(correct.clone(), course, &Options::bare(), &|_, _, _| ()).list(&part.id)?;
    let tests = Vec::from_iter(
        tests.into_iter().filter(|test| test.kind == TestKind::Simulation).map(|test| test.name),
    );
    let (rules, matrix) = (question::suitable_rules(root)?, course::read_text(root.join(matrix::FILE))?);
    // Most other bugs hang or make no progress, and it would take long to find that out.
    let is_promising = |bug: &&Injection| {
        let row =
            matrix.lines().find(|row| row.starts_with(&format!("| `{}` |", bug.id))).unwrap_or_default();
        bug.part == part.id && rules.iter().any(|rule| row.contains(&format!("| {rule} (")))
    };
    let mut bugs = Vec::from_iter(build.of(Kind::Bug).filter(is_promising));
    bugs.sort_by_key(|bug| draw(seed, &bug.id));
    let (progress, mut found) = (Progress::new("finding questions", QUESTIONS as u64), Vec::<Found>::new());
    for (attempt, bug) in bugs.iter().enumerate() {
        progress.update(found.len() as u64, format!("{attempt} of {} planted bugs tried", bugs.len()));
        // A student can show only code of their own: a hole, or their design of a module that student trees omit.
        let is_written = |path: &String| match course.hole(path) {
            Some((bug_part, _)) => bug_part.order <= part.order,
            None => part.drops.iter().any(|module| path.starts_with(&format!("{}::", module.path))),
        };
        let functions = Vec::from_iter(switchable::bodies(stamper, bug)?.into_keys().filter(is_written));
        if functions.is_empty() {
            continue;
        }
        let is_wanted = |rule: &str| {
            let rule_count = found.iter().filter(|(other, ..)| other.finding.rule == rule).count();
            rules.iter().any(|id| id == rule) && rule_count < PER_RULE_MAX
        };
        let (seed, faulty) = (draw(seed, ("run", &bug.id)), build.with(bug, part));
        let runs = runs::record(part, (&faulty, &correct), &shuffled(seed, tests.clone()), seed, &is_wanted)?;
        let is_new = |question: &Question| !found.iter().any(|(other, ..)| question.repeats(other));
        if let Some(question) = runs.and_then(|runs| question::select(runs, seed)).filter(is_new) {
            found.push((question, (*bug).clone(), functions));
        }
        if found.len() == QUESTIONS {
            break;
        }
    }
    Ok(found)
}
