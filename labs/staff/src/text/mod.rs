//! Checks the text that students read against the student tree of each level: it states every requirement of
//! the unit tests (`promises`), and names no code that the tree lacks (`names`).

mod names;
pub(crate) mod promises;
mod stamped;

use std::path::Path;

use anyhow::Result;
use stamper::{Level, Open, Stamper};

use stamped::Stamped;

pub(crate) fn complaints(root: &Path) -> Result<Vec<String>> {
    let mut trees = Vec::new();
    for (level, name) in [(Level::Guided, "guided"), (Level::Open, "open")] {
        trees.push(Stamped::new(root, level, name, &Open::AllBut(Vec::new()))?);
    }
    let stamper = Stamper::new(root)?;
    let mut problems = promises::complaints(stamper.course(), &trees)?;
    let solved = stamper.course().parts.iter().map(|part| part.id.clone()).collect();
    let (reference, _) = stamper.files(&Open::AllBut(solved))?;
    for tree in &trees {
        problems.extend(names::complaints(stamper.course(), &reference, tree));
    }
    // Once the first Raft part is solved, the open level keeps contracts that the trees above lack.
    let later = Stamped::new(root, Level::Open, "open", &Open::From("2ab".into()))?;
    problems.extend(names::complaints(stamper.course(), &reference, &later));
    Ok(problems)
}
