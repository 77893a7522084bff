//! The table of mutation test results, which the book includes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use course::manifest::{Course, Part};
use stamper::Stamper;
use verdict::TestKind;

use super::fate::Fates;
use super::legal::{FOLDER, List};
use super::mutant::Mutant;
use crate::checksum;

/// The Markdown file with the table of mutation testing results. The book includes it.
pub const FILE: &str = "labs/mutants/table.md";

/// The results for the mutants of one part.
#[derive(Clone, Debug, Default)]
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
    results: &Fates,
    legal: &BTreeMap<String, String>,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for part in &stamper.course().parts {
        let mut row = Row { part: part.id.clone(), ..Row::default() };
        for mutant in mutants.iter().filter(|mutant| mutant.part == part.id) {
            row.mutants += 1;
            let kill = results.get(mutant).and_then(|result| result.killed.as_ref());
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
        let [unit, search, simulation] = row.killed;
        let killed = unit + search + simulation;
        let Row { mutants, elsewhere, legal, open, .. } = row;
        let entered = row.entered.map_or(String::new(), |(entered, total)| format!("{entered} of {total}"));
        let _ = writeln!(
            text,
            "| {name} | {mutants} | {killed} | {unit} | {search} | {simulation} | {elsewhere} | {legal} | {open} | {entered} |"
        );
    };
    rows.iter().for_each(|row| line(&row.part, row));
    let sum = |column: fn(&Row) -> usize| rows.iter().map(column).sum();
    let totals = Row {
        part: String::new(),
        mutants: sum(|row| row.mutants),
        killed: [sum(|row| row.killed[0]), sum(|row| row.killed[1]), sum(|row| row.killed[2])],
        elsewhere: sum(|row| row.elsewhere),
        legal: sum(|row| row.legal),
        open: sum(|row| row.open),
        entered: None,
    };
    line("all", &totals);
    text
}

/// Puts `rows` into [`FILE`], in place of the earlier rows of their parts. The other parts keep theirs.
pub fn write(root: &Path, rows: &[Row]) -> Result<()> {
    let file = root.join(FILE);
    let old = std::fs::read_to_string(&file).unwrap_or_default();
    let old = checksum::verify(&old).unwrap_or_default();
    let (mut comments, mut merged) = (String::new(), Vec::new());
    for (part, comment) in hash_comments(root)? {
        let measured = rows.iter().find(|row| row.part == part).map(|row| (row.clone(), comment.as_str()));
        if let Some((row, comment)) = measured.or_else(|| stored_row(old, &part)) {
            let _ = writeln!(comments, "{comment}");
            merged.push(row);
        }
    }
    std::fs::write(&file, checksum::prepend(&format!("{comments}\n{}", render(&merged))))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Returns the row of `part` in `table`, and the comment with the hash of the lists that it was made from.
fn stored_row<'a>(table: &'a str, part: &str) -> Option<(Row, &'a str)> {
    let comment = table.lines().find(|line| line.starts_with(&comment_prefix(part)))?;
    let cells = table.lines().find_map(|line| line.strip_prefix(&format!("| {part} |")))?;
    let numbers: Vec<usize> = cells.split_whitespace().flat_map(str::parse).collect();
    let [mutants, _, unit, search, simulation, elsewhere, legal, open, ref entered @ ..] = numbers[..] else {
        return None;
    };
    let (killed, entered) =
        ([unit, search, simulation], entered.first().copied().zip(entered.last().copied()));
    Some((Row { part: part.to_owned(), mutants, killed, elsewhere, legal, open, entered }, comment))
}

/// Returns an error message if [`FILE`] was edited by hand, or has rows that were made from other lists than
/// the current ones.
pub(super) fn staleness_error(root: &Path) -> Result<Option<String>> {
    let file = course::read_text(root.join(FILE))?;
    let Some(table) = checksum::verify(&file) else {
        return Ok(Some(format!(
            "{FILE} was edited by hand: restore it, or run `make test-full ONLY=mutants`"
        )));
    };
    let mut outdated = hash_comments(root)?;
    outdated.retain(|(_, comment)| !table.contains(comment));
    let parts = Vec::from_iter(outdated.into_iter().map(|(part, _)| part)).join(",");
    Ok((!parts.is_empty()).then(|| {
        format!(
            "{FILE} is out of date, because holes or lists in labs/mutants have changed: run `make mutants \
             PART={parts} SEEDS=1`"
        )
    }))
}

/// Returns the id of each part, with a Markdown comment that holds a hash of what its row depends on: its
/// holes, its list in `labs/mutants`, and the lines that other lists defer to it. The lists' comments and
/// reasons are left out, because they do not affect the table.
fn hash_comments(root: &Path) -> Result<Vec<(String, String)>> {
    let is_prose = |line: &str| line.is_empty() || line.starts_with('#') || line.starts_with("why = ");
    let parts = Course::load(root)?.parts;
    let mut deferred = Vec::new();
    for part in &parts {
        deferred.extend(List::read(root, &part.id)?.later);
    }
    let comment = |part: &Part| {
        let list =
            std::fs::read_to_string(root.join(format!("{FOLDER}/{}.toml", part.id))).unwrap_or_default();
        let holes = part.holes.iter().map(|hole| hole.path.as_str());
        let deferred = deferred.iter().filter(|later| later.part == part.id);
        let deferred = deferred.flat_map(|later| later.path.lines().chain(later.find.lines()));
        let hash = checksum::hash(holes.chain(list.lines().filter(|line| !is_prose(line))).chain(deferred));
        (part.id.clone(), format!("{}{hash} -->", comment_prefix(&part.id)))
    };
    Ok(parts.iter().map(comment).collect())
}

fn comment_prefix(part: &str) -> String {
    format!("<!-- Hash of the lists of {part}: ")
}

#[cfg(test)]
mod tests {
    use course::tree;

    use super::*;

    fn copy_of_course() -> tempfile::TempDir {
        let course = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let folder = tempfile::tempdir().unwrap();
        tree::write(&tree::of_course(course, &[]).unwrap(), &folder.path().join("course"), false).unwrap();
        folder
    }

    fn row(part: &str) -> Row {
        Row { part: part.into(), mutants: 7777, ..Row::default() }
    }

    fn error_after_edit(root: &Path, file: &str, old: &str, new: &str) -> String {
        let text = course::read_text(root.join(file)).unwrap();
        assert!(text.contains(old), "{file}");
        std::fs::write(root.join(file), text.replacen(old, new, 1)).unwrap();
        staleness_error(root).unwrap().unwrap_or_default()
    }

    #[test]
    fn the_mutant_table_is_stale_after_an_edited_cell_or_list_but_not_a_reworded_reason() {
        let folder = copy_of_course();
        let root = &folder.path().join("course");
        assert_eq!(error_after_edit(root, "labs/mutants/2b.toml", "why = \"", "why = \"Reworded: "), "");
        for list in ["labs/mutants/2b.toml", "labs/parts/2b.toml"] {
            assert!(
                error_after_edit(root, list, "path = \"kv::", "path = \"kv::other::").contains("PART=2b ")
            );
            write(root, &[row("2b")]).unwrap();
            assert_eq!(staleness_error(root).unwrap(), None);
        }
        assert!(error_after_edit(root, FILE, "| 7777 |", "| 8 |").contains("edited by hand"));
    }

    #[test]
    fn a_mutation_run_of_one_part_keeps_the_rows_and_hashes_of_other_parts() {
        let folder = copy_of_course();
        let root = &folder.path().join("course");
        let before = course::read_text(root.join(FILE)).unwrap();
        error_after_edit(root, "labs/mutants/3c.toml", "find = ", "find  = ");
        write(root, &[row("2b")]).unwrap();
        assert!(staleness_error(root).unwrap().unwrap().contains("PART=3c "));
        let after = course::read_text(root.join(FILE)).unwrap();
        let changed = after.lines().skip(1).filter(|line| !before.contains(line));
        assert_eq!(Vec::from_iter(changed.flat_map(|line| line.split(' ').nth(1))), ["2b", "all"]);
    }

    #[test]
    fn deferring_a_mutant_to_a_later_part_makes_the_rows_of_both_parts_stale() {
        let folder = copy_of_course();
        let later = "[[later]]\npath = \"kv::a\"\npart = \"3b\"\n\n[[mutant]]";
        let error =
            error_after_edit(&folder.path().join("course"), "labs/mutants/2b.toml", "[[mutant]]", later);
        assert!(error.contains("PART=2b,3b "), "{error}");
    }
}
