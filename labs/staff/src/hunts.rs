//! Checks that each bug hunt shows its harm with every solution, that the fix solves it, and that a wrong fix
//! does not.

use std::path::Path;

use anyhow::{Result, ensure};
use course::{read_text, tree};
use labs::hunt::{self, Hunt, Outcome};
use stamper::{Level, Open, Stamper};

use crate::grading::say;
use crate::scope::Scope;
use crate::{levels, trees};

/// The name of our solution.
const REFERENCE: &str = "reference";

/// Plays each hunt with each solution, under the name `SOLUTION/HUNT`. Returns the number of problems.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let (student_tree, mut checked, mut problems) = (&root.join(trees::FOLDER), 0, 0);
    for solution in std::iter::once(REFERENCE.to_owned()).chain(levels::cores(root)?) {
        let name = |hunt: &Hunt| format!("{solution}/{}", hunt.name);
        let mut hunts = Hunt::all(root)?;
        hunts.retain(|hunt| scope.has_part(&hunt.part) && scope.selects(&name(hunt)));
        if hunts.is_empty() {
            continue;
        }
        let (stamper, parts) = write_solution(root, &solution, student_tree)?;
        for hunt in hunts.iter().filter(|hunt| parts.contains(&hunt.part)) {
            let problem = play(&stamper, student_tree, hunt, solution == REFERENCE)?;
            say(
                if problem.is_none() { '✔' } else { '✘' },
                &name(hunt),
                problem.as_deref().unwrap_or("passed"),
            );
            (checked, problems) = (checked + 1, problems + usize::from(problem.is_some()));
        }
    }
    ensure!(checked > 0, "no hunt was checked: correct the parts or `--only`");
    Ok(problems)
}

/// Writes a student tree with the solution `name` to `out`. Returns its stamper, and the parts that run its code.
fn write_solution(root: &Path, name: &str, out: &Path) -> Result<(Stamper, Vec<String>)> {
    if name != REFERENCE {
        return levels::write_core_tree(root, name, out);
    }
    let stamper = Level::Guided.stamper(root)?.in_one_place("stamped");
    let parts = Vec::from_iter(stamper.course().parts.iter().map(|part| part.id.clone()));
    stamper.stamp(&Open::AllBut(parts.clone()), out, true)?;
    Ok((stamper, parts))
}

/// Plays `hunt` in `student_tree`, and returns the first unexpected outcome. The wrong fix is written for our solution.
fn play(
    stamper: &Stamper,
    student_tree: &Path,
    hunt: &Hunt,
    tries_wrong_fix: bool,
) -> Result<Option<String>> {
    // All hunts use one folder, so that each build is incremental.
    let copy = &student_tree.join("target/hunts/check");
    let part = stamper.course().part(&hunt.part)?;
    let mut files = hunt::files_of_copy(student_tree, hunt)?;
    tree::write(&files, copy, true)?;
    let outcome = hunt::check(student_tree, copy, hunt, part)?;
    if !matches!(outcome, Outcome::Harm(..)) {
        return Ok(Some(format!("the bug gives: {outcome}")));
    }
    println!("{}: {outcome}", hunt.name);
    let with_bug = tree::files(copy, &[])?;
    if tries_wrong_fix {
        files = with_bug.clone();
        hunt.wrong_fix.iter().try_for_each(|edit| edit.apply(&mut files))?;
        tree::write(&files, copy, true)?;
        // A later bug in the student's own tree must not excuse the runs that the wrong fix fails.
        let own = student_tree.join("raft/src/raft.rs");
        let (correct, tick) = (read_text(&own)?, "pub fn tick(&mut self) {");
        ensure!(correct.contains(tick), "{} has no `{tick}`", own.display());
        std::fs::write(
            &own,
            correct.replace(tick, &format!("{tick} assert!(std::hint::black_box(false));")),
        )?;
        let outcome = hunt::check(student_tree, copy, hunt, part);
        std::fs::write(&own, correct)?;
        let outcome = outcome?;
        if !matches!(outcome, Outcome::Hidden(..) | Outcome::Unsafe(..)) {
            return Ok(Some(format!("the wrong fix must hide only the saved run, but gives: {outcome}")));
        }
        println!("{}: {outcome}", hunt.name);
    }
    files = with_bug;
    for edit in &hunt.bug {
        files.extend(tree::files(student_tree, &[])?.remove_entry(&edit.file));
    }
    tree::write(&files, copy, true)?;
    let outcome = hunt::check(student_tree, copy, hunt, part)?;
    Ok((!matches!(outcome, Outcome::Solved)).then(|| format!("the fix gives: {outcome}")))
}
