//! What a student waits for: the time from an edit to the scorecard, in a stamped tree and by the command of the handout.
//!
//! Which hole is edited matters. The compiler keeps all instances of one module of the standard library together, and optimises anew
//! whatever calls any of them when one changes. A closure that can panic and is given to `collect` or `extend` is part of such an
//! instance, with the number of its line: then every edit above it costs as much as a new kind of collection does.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use labs::manifest::{Hole, Part};
use labs::stamp::{Open, Stamper};
use labs::syntax::Crates;

/// The usual edit: a statement more, which moves all lines below it.
const STATEMENT: &str = "assert!(std::hint::black_box(true));";
/// A dear one: a generic type of the standard library, with an argument that the crate has not had yet.
const COLLECTION: &str = "std::hint::black_box((0..7).map(|n| [n; 3]).collect::<Vec<[u16; 3]>>());";

/// Edits each hole of a part in turn, in a tree that is solved up to there, and prints how long each grading takes.
pub fn measure(root: &Path, part: &str) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let part = stamper.course().part(part)?;
    let solved = stamper.course().parts.iter().filter(|other| other.order <= part.order);
    let tree = root.join("target/edited");
    stamper.stamp(&Open::AllBut(solved.map(|part| part.id.clone()).collect()), &tree, true)?;

    println!("{} is built in {}", part.target(), tree.display());
    tell(grade(&tree, part)?, "the first build");
    tell(grade(&tree, part)?, "no edit");
    let mut waits = Vec::new();
    for hole in &part.holes {
        edit(&tree, hole, STATEMENT)?;
        let wait = grade(&tree, part)?;
        tell(wait, &hole.path);
        waits.push(wait);
    }
    edit(&tree, part.holes.first().context("the part has no holes")?, COLLECTION)?;
    tell(grade(&tree, part)?, "a new kind of collection");
    waits.sort();
    tell(waits[waits.len() / 2], "median of the holes");
    tell(waits[waits.len() - 1], "longest of the holes");
    Ok(0)
}

/// Puts a line at the top of a hole.
fn edit(tree: &Path, hole: &Hole, line: &str) -> Result<()> {
    let place = Crates::find(tree)?.locate(&hole.path)?;
    let body = place.body.with_context(|| format!("`{}` has no body", hole.path))?;
    let file = tree.join(place.file);
    let mut text = std::fs::read_to_string(&file)?;
    text.insert_str(body.start + "{".len(), &format!("\n{line}"));
    Ok(std::fs::write(file, text)?)
}

/// How long `make` takes to give the part its full points.
fn grade(tree: &Path, part: &Part) -> Result<Duration> {
    let mut make = Command::new("make");
    // The variables of the `make` that has started us are not a student's.
    make.arg(part.target()).current_dir(tree).env_remove("MAKEFLAGS").stdin(Stdio::null());
    let began = Instant::now();
    let made = make.output().context("cannot run make")?;
    let said = String::from_utf8_lossy(&[made.stdout, made.stderr].concat()).into_owned();
    ensure!(made.status.success(), "the edited tree has not got its points:\n{said}");
    Ok(began.elapsed())
}

fn tell(wait: Duration, what: &str) {
    println!("{:6.1} s  {what}", wait.as_secs_f64());
}
