//! A benchmark of how long a student waits for test results after an edit. It runs `make` in a generated copy
//! of the starter code.
//!
//! The time depends on which function the student edits, because of how incremental compilation works:
//!
//! 1. The compiler groups all instantiations of one standard library module's generic code into one codegen
//!    unit. When any of them changes, it recompiles their callers, which is slow.
//! 2. A closure that is passed to `collect` or `extend` becomes part of such an instantiation. If the closure
//!    can panic, the compiled code contains its line number, for the panic message.
//! 3. An edit above the closure shifts that line number, and so changes the instantiation. This is as slow as
//!    adding a new instantiation, for example by using a new collection type.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use course::manifest::{Hole, Part};
use course::syntax::Crates;
use stamper::{Open, Stamper};

/// The statement that the benchmark inserts to simulate a typical edit, which moves all the lines below it.
const TYPICAL_EDIT: &str = "assert!(std::hint::black_box(true));";
/// The statement that the benchmark inserts to simulate an edit that is slow to compile: it instantiates a
/// generic standard library type with an argument that is new to the crate.
const SLOW_EDIT: &str = "std::hint::black_box((0..7).map(|n| [n; 3]).collect::<Vec<[u16; 3]>>());";
/// An edit that is as slow to compile, and that makes tests fail.
const FAILING_EDIT: &str = "assert!((0..7).map(|n| [n; 5]).collect::<Vec<[u16; 5]>>().is_empty());";

/// Measures how long a student waits for test results after an edit. In a student tree that is solved up to
/// and including `part`, edits each function that students write in `part`, and prints how long the grading
/// after each edit takes.
pub fn measure(root: &Path, part: &str) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let part = stamper.course().part(part)?;
    let solved = stamper.course().parts.iter().filter(|other| other.order <= part.order);
    let tree = root.join("target/edited");
    stamper.stamp(&Open::AllBut(solved.map(|part| part.id.clone()).collect()), &tree, true)?;

    println!("building {} in the directory {}", part.target(), tree.display());
    print_wait(time_full_grading(&tree, part)?, "the first build");
    print_wait(time_full_grading(&tree, part)?, "no edit");
    let mut waits = Vec::new();
    for hole in &part.holes {
        edit_hole(&tree, hole, TYPICAL_EDIT)?;
        let wait = time_full_grading(&tree, part)?;
        print_wait(wait, &hole.path);
        waits.push(wait);
    }
    let first = part.holes.first().context("the part has no functions for students to write")?;
    edit_hole(&tree, first, SLOW_EDIT)?;
    print_wait(time_full_grading(&tree, part)?, "an edit that uses a new collection type");
    edit_hole(&tree, first, FAILING_EDIT)?;
    print_wait(
        time_to_first_failure(&tree, part)?,
        "such an edit with a bug, until the first failure is shown",
    );
    waits.sort();
    print_wait(waits[waits.len() / 2], "median over the edited functions");
    print_wait(waits[waits.len() - 1], "longest among the edited functions");
    Ok(0)
}

/// Inserts `line` at the start of the body of the function `hole`, in the student tree `tree`.
fn edit_hole(tree: &Path, hole: &Hole, line: &str) -> Result<()> {
    let place = Crates::find(tree)?.locate(&hole.path)?;
    let body = place.body.with_context(|| {
        format!("cannot make the benchmark's edit: the function `{}` has no body", hole.path)
    })?;
    let file = tree.join(place.file);
    let mut text = course::read_text(&file)?;
    text.insert_str(body.start + "{".len(), &format!("\n{line}"));
    Ok(std::fs::write(file, text)?)
}

fn make_command(tree: &Path, part: &Part) -> Command {
    let mut make = Command::new("make");
    // A student's `make` would not inherit the variables of the `make` that started this program.
    make.arg(part.target()).current_dir(tree).env_remove("MAKEFLAGS").stdin(Stdio::null());
    make
}

/// Runs `make` for `part`, and returns the time until it prints a failed test.
fn time_to_first_failure(tree: &Path, part: &Part) -> Result<Duration> {
    let started_at = Instant::now();
    let mut make = make_command(tree, part)
        .env("LC_ALL", "C.UTF-8")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot run make")?;
    let lines = make
        .stdout
        .take()
        .into_iter()
        .flat_map(|output| BufReader::new(output).lines().map_while(Result::ok));
    let failures: Vec<Duration> =
        lines.filter(|line| line.contains('✘')).map(|_| started_at.elapsed()).collect();
    make.wait()?;
    failures.first().copied().context("no test failed after the benchmark's edit")
}

/// Runs `make` for `part` and returns the elapsed time. Fails unless the part gets full points.
fn time_full_grading(tree: &Path, part: &Part) -> Result<Duration> {
    let started_at = Instant::now();
    let output = make_command(tree, part).output().context("cannot run make")?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success(),
        "the student tree did not get full points after the benchmark's edit:\n{printed}"
    );
    Ok(started_at.elapsed())
}

fn print_wait(wait: Duration, label: &str) {
    println!("{:6.1} s  {label}", wait.as_secs_f64());
}
