//! `make watch`: whenever a file of the student's crates is saved, builds, and runs the exact tests of what was edited, then
//! the other exact tests, then simulations and searches. Another save in the middle of that begins anew.

mod edits;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use verdict::TestKind;

use crate::grade::build::{self, Build, Effort};
use crate::grade::untouched::Untouched;
use crate::grade::{Graded, Options, program, run_part};
use crate::home;
use crate::manifest::{Course, Part};
use crate::report::scorecard::{Scorecard, total};
use crate::report::text::{FAINT, paint, say};
use crate::report::{explain, notes};
use edits::Sources;

/// How often the files are looked at.
const GLANCE: Duration = Duration::from_millis(100);

/// Watches the parts of a target until the process is stopped.
///
/// # Errors
/// There is no such target, or the tree cannot be read. Whatever goes wrong later is told, and the next save tries again.
pub fn watch(root: &Path, course: &Course, target: &str, options: &Options) -> Result<()> {
    let (name, parts) = options.config.target(course, target)?;
    let mut sources = Sources::read(root, course)?;
    let mut topics = Vec::new();
    loop {
        let options = Options { topics, cancelled: Arc::default(), ..options.clone() };
        let done = round(root, course, &name, &parts, &options, &sources).unwrap_or_else(|error| {
            say(format!("{error:#}"));
            true
        });
        if done {
            say(paint(FAINT, "\nwaiting for the next save; Ctrl-C ends this"));
        }
        while sources.are_current() {
            std::thread::sleep(GLANCE);
        }
        let edits = sources.update();
        topics = edits::topics(&edits, &parts);
        let files: Vec<_> = edits.iter().map(|edit| edit.file.display().to_string()).collect();
        say(paint(FAINT, format!("\n{}  {}", files.join(", "), topics.join(", "))));
    }
}

/// Runs everything once. Returns whether it came to its end: it is cut off when a file is saved.
fn round(
    root: &Path,
    course: &Course,
    name: &str,
    parts: &[&Part],
    options: &Options,
    sources: &Sources,
) -> Result<bool> {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                if !sources.are_current() {
                    return options.cancelled.store(true, Ordering::Relaxed);
                }
                std::thread::sleep(GLANCE);
            }
        });
        let told = run(root, course, name, parts, options);
        over.store(true, Ordering::Relaxed);
        // Whatever went wrong when a file was saved in its middle is not worth a word.
        if options.cancelled.load(Ordering::Relaxed) { Ok(false) } else { told.map(|()| true) }
    })
}

/// Exact tests first, built in the quickest way. What takes longer runs when they pass.
fn run(root: &Path, course: &Course, name: &str, parts: &[&Part], options: &Options) -> Result<()> {
    let scorecard = Scorecard::new();
    let mut all = Graded::new(name);
    for effort in [Effort::Quick, Effort::Usual] {
        let quick = effort == Effort::Quick;
        let kinds = if quick { vec![TestKind::Unit] } else { vec![TestKind::Simulation, TestKind::Search] };
        let mut options = Options { kinds, ..options.clone() };
        // A compiler that optimises and is killed on its way may leave notes for the next build that do not fit together.
        let cancelled = || quick && options.cancelled.load(Ordering::Relaxed);
        let mut programs = Vec::new();
        for part in parts {
            match build::build_until(root, &part.suite, effort, &cancelled)? {
                Build::Done { worker, .. } => programs.push(program(worker)),
                Build::Broken(errors) => {
                    let student = course.student_crates().contains(errors.crate_name.as_str());
                    say(explain::compile_errors(&errors, student, options.width).trim_end());
                    return Ok(());
                }
            }
        }
        if options.cancelled.load(Ordering::Relaxed) {
            return Ok(());
        }
        options.untouched = Untouched::find(root, course, parts.iter().copied());
        for (part, program) in parts.iter().zip(programs) {
            let mut graded = Graded::new(name);
            graded.add(run_part(part, program, course, &options, &scorecard)?.1);
            if options.cancelled.load(Ordering::Relaxed) {
                return Ok(());
            }
            say(explain::failures(&graded, &options).trim_end());
            all.add(graded.tests);
        }
        if all.points < all.max {
            all.whole = !quick;
            break;
        }
    }
    say(total(&all));
    all.notes = home::check(root, &Part::suites(parts), true);
    notes::print_at_home(&all.notes);
    all.whole &= options.test.is_none() && options.seeds.is_none() && options.seed.is_none();
    crate::progress::record(root, course, parts, &all)
}
