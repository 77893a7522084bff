//! Checks the text that students read against the student tree of each level: it states every requirement of
//! the unit tests ([`promises`]), and names no code that the tree lacks ([`names`]).

mod names;
mod promises;

use std::path::Path;

use anyhow::Result;

use labs::stamp::{Level, Open, Stamper, tree};
use labs::syntax::Crates;

/// A student tree in which no part is solved. A tree that starts at a later part only has more code.
struct Stamped {
    level: &'static str,
    files: tree::Files,
    crates: Crates,
}

impl Stamped {
    fn text(&self, file: &Path) -> Option<&str> {
        std::str::from_utf8(&self.files.get(file)?.bytes).ok()
    }
}

/// Runs only the checks of the text, and prints the problems.
///
/// # Errors
/// A student tree cannot be generated.
pub fn check(root: &Path) -> Result<u8> {
    let complaints = complaints(root)?;
    complaints.iter().for_each(|complaint| println!("  ✘ {complaint}"));
    println!("check-text: {} problems found", complaints.len());
    Ok(u8::from(!complaints.is_empty()))
}

pub(crate) fn complaints(root: &Path) -> Result<Vec<String>> {
    let mut trees = Vec::new();
    for (level, name) in [(Level::Guided, "guided"), (Level::Open, "open")] {
        let (files, _) = level.stamper(root)?.files(&Open::AllBut(Vec::new()))?;
        let out = root.join("target/stamped/text").join(name);
        tree::write(&files, &out, true)?;
        trees.push(Stamped { level: name, files, crates: Crates::find(&out)? });
    }
    let stamper = Stamper::new(root)?;
    let mut complaints = promises::complaints(stamper.course(), &trees)?;
    let solved = stamper.course().parts.iter().map(|part| part.id.clone()).collect();
    let (reference, _) = stamper.files(&Open::AllBut(solved))?;
    for tree in &trees {
        complaints.extend(names::complaints(stamper.course(), &reference, tree));
    }
    Ok(complaints)
}
