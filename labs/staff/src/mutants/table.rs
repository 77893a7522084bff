//! The table of mutation test results, which the book includes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use verdict::TestKind;

use super::fate::Fates;
use super::mutant::Mutant;
use crate::checksum;
use labs::manifest::Course;
use labs::stamp::Stamper;

/// The Markdown file with the table of mutation testing results. The book includes it.
pub const FILE: &str = "labs/mutants/table.md";

/// The results for the mutants of one part.
#[derive(Debug, Default)]
pub struct Row {
    /// The id of the part.
    pub part: String,
    /// The total number of mutants (functions with one small generated change) for this course part.
    pub mutants: usize,
    /// The numbers of mutants killed by unit tests, by exhaustive searches and by simulations, which run in
    /// this order.
    pub killed: [usize; 3],
    /// The number of mutants that only the tests of a later part kill.
    pub elsewhere: usize,
    /// The number of mutants whose change leaves the code correct, according to the lists in `labs/mutants`.
    /// These mutants must pass all tests.
    pub legal: usize,
    /// The number of unresolved mutants: no test caught them, and `labs/mutants` does not list their change
    /// as harmless. Each may point to a gap in the tests.
    pub open: usize,
    /// The code coverage of the functions that students write in this part: the number of statements, match
    /// arms and closures that the tests reach, and their total number.
    pub entered: Option<(usize, usize)>,
}

/// Returns the rows of the mutation testing summary, one for each course part that has `mutants`. A row
/// counts three groups of mutants:
///
/// - Those that a test caught, by kind of test.
/// - Those whose change is known to be harmless, which `legal` lists.
/// - The rest, which the tests missed.
pub fn rows(
    stamper: &Stamper,
    mutants: &[Mutant],
    fates: &Fates,
    legal: &BTreeMap<String, String>,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for part in &stamper.course().parts {
        let mut row = Row { part: part.id.clone(), ..Row::default() };
        for mutant in mutants.iter().filter(|mutant| mutant.part == part.id) {
            row.mutants += 1;
            let kill = fates.get(mutant).and_then(|fate| fate.killed.as_ref());
            match kill.map(|kill| kill.kind) {
                _ if legal.contains_key(&mutant.key()) => row.legal += 1,
                _ if kill.is_some_and(|kill| kill.part != part.id) => row.elsewhere += 1,
                Some(TestKind::Unit) => row.killed[0] += 1,
                Some(TestKind::Search) => row.killed[1] += 1,
                Some(TestKind::Simulation) => row.killed[2] += 1,
                None => row.open += 1,
            }
        }
        if row.mutants > 0 {
            rows.push(row);
        }
    }
    rows
}

/// Formats the rows as a Markdown table.
pub fn render(rows: &[Row]) -> String {
    let mut text = String::from(
        "| part | mutants | killed | by unit tests | only by search | only by simulation | only by another part | equivalent or legal | open | code entered |\n\
         |---|---|---|---|---|---|---|---|---|---|\n",
    );
    let mut line = |name: &str, row: &Row| {
        let [exact, search, simulation] = row.killed;
        let killed = exact + search + simulation;
        let Row { mutants, elsewhere, legal, open, .. } = row;
        let entered = row.entered.map_or(String::new(), |(entered, of)| format!("{entered} of {of}"));
        let _ = writeln!(
            text,
            "| {name} | {mutants} | {killed} | {exact} | {search} | {simulation} | {elsewhere} | {legal} | {open} | {entered} |"
        );
    };
    rows.iter().for_each(|row| line(&row.part, row));
    let sum = |of: fn(&Row) -> usize| rows.iter().map(of).sum();
    let all = Row {
        part: String::new(),
        mutants: sum(|row| row.mutants),
        killed: [sum(|row| row.killed[0]), sum(|row| row.killed[1]), sum(|row| row.killed[2])],
        elsewhere: sum(|row| row.elsewhere),
        legal: sum(|row| row.legal),
        open: sum(|row| row.open),
        entered: None,
    };
    line("all", &all);
    text
}

/// Writes the summary of the mutation testing results to [`FILE`], as a Markdown table with these `rows`.
pub fn write(root: &Path, rows: &[Row]) -> Result<()> {
    let file = root.join(FILE);
    let table = format!("{}\n\n{}", lists_comment(root)?, render(rows));
    std::fs::write(&file, checksum::prepend(&table))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Returns an error message if [`FILE`] was edited by hand, or was made from other lists than the current ones.
pub(super) fn complaint(root: &Path) -> Result<Option<String>> {
    let problem = match checksum::verify(&labs::read_text(root.join(FILE))?) {
        None => "was edited by hand: restore it, or",
        Some(table) if table.starts_with(&lists_comment(root)?) => return Ok(None),
        Some(_) => "is out of date, because the holes or the lists in labs/mutants have changed:",
    };
    Ok(Some(format!("{FILE} {problem} run `make test-full ONLY=mutants`")))
}

/// Returns a Markdown comment with a hash of each part's holes and of its list in `labs/mutants`. The lists'
/// comments and reasons are left out, because they do not affect the table.
fn lists_comment(root: &Path) -> Result<String> {
    let is_prose = |line: &str| line.is_empty() || line.starts_with('#') || line.starts_with("why = ");
    let mut lines = Vec::new();
    for part in Course::load(root)?.parts {
        lines.extend(part.holes.iter().map(|hole| format!("{} {}", part.id, hole.path)));
        let list = root.join(format!("labs/mutants/{}.toml", part.id));
        if list.exists() {
            lines.extend(labs::read_text(list)?.lines().filter(|line| !is_prose(line)).map(String::from));
        }
    }
    Ok(format!("<!-- Hash of the lists: {} -->", checksum::hash(lines.iter().map(String::as_str))))
}

#[cfg(test)]
mod tests {
    use labs::stamp::tree;

    use super::*;

    #[test]
    fn an_edited_cell_or_list_is_reported_but_a_reworded_reason_is_not() {
        let course = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let folder = tempfile::tempdir().unwrap();
        let root = &folder.path().join("course");
        tree::write(&tree::of_course(course, &[]).unwrap(), root, false).unwrap();
        let complaint_after = |file: &str, old: &str, new: &str| {
            write(root, &[Row { part: "2b".into(), mutants: 7, ..Row::default() }]).unwrap();
            let text = labs::read_text(root.join(file)).unwrap();
            assert!(text.contains(old), "{file}");
            std::fs::write(root.join(file), text.replacen(old, new, 1)).unwrap();
            complaint(root).unwrap().unwrap_or_default()
        };
        assert!(complaint_after(FILE, "| 7 |", "| 8 |").contains("edited by hand"));
        for list in ["labs/mutants/2b.toml", "labs/parts/2b.toml"] {
            assert!(complaint_after(list, "path = \"kv::", "path = \"kv::other::").contains("out of date"));
        }
        assert_eq!(complaint_after("labs/mutants/2b.toml", "why = \"", "why = \"Reworded: "), "");
    }
}
