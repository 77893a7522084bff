//! Formats the gradebook as CSV: `gradebook.csv`, and the import files for Canvas, Moodle, Blackboard and Brightspace.

use anyhow::Result;
use csv::QuoteStyle;
use labs::report::text::count;

use crate::class::cells::Cell;
use crate::class::scores::{Class, Row, number};
use crate::sources::download::names::Site;
use crate::text::plain;

type Table = Vec<Vec<String>>;

/// The highest grade that Moodle accepts by default.
const MOODLE_GRADE_MAX: f64 = 100.0;

/// The parts of the gradebook that the import files hold.
///
/// On Canvas and Moodle, an empty cell erases a grade. So no import file has a student who would get one.
struct Import<'a> {
    /// The parts with their weights.
    parts: Vec<(String, f64)>,
    /// The students whose cells in these parts are all filled.
    rows: Vec<(&'a Row, Vec<&'a Cell>)>,
    has_total: bool,
}

impl<'a> Import<'a> {
    fn new(class: &'a Class, selection: &Selection) -> Import<'a> {
        let Class { scores, cells, columns, .. } = class;
        let included = || (0..columns.len()).filter(|n| selection.includes(&columns[*n].part));
        let cells = cells.iter().map(|row| included().map(|n| &row[n]).collect());
        let is_decided =
            |(_, cells): &(&Row, Vec<&Cell>)| cells.iter().all(|cell| cell.final_points.is_some());
        Import {
            parts: included().map(|n| scores.parts[n].clone()).collect(),
            rows: scores.rows.iter().zip(cells).filter(is_decided).collect(),
            has_total: matches!(selection, Selection::Course),
        }
    }

    /// Returns the rows without an excused part, which only Canvas can import.
    fn rows_with_points(&self) -> impl Iterator<Item = &(&'a Row, Vec<&'a Cell>)> {
        self.rows.iter().filter(|(_, cells)| cells.iter().all(|cell| !cell.is_excused))
    }
}

/// The parts to put into the import files.
pub enum Selection {
    /// All graded parts.
    Course,
    Parts(Vec<String>),
}

impl Selection {
    pub fn includes(&self, part: &str) -> bool {
        match self {
            Selection::Course => true,
            Selection::Parts(parts) => parts.iter().any(|selected| selected == part),
        }
    }
}

/// Returns the row and the column of each cell in the import files.
pub fn imported_cells(class: &Class, selection: &Selection) -> Vec<(usize, usize)> {
    let columns =
        Vec::from_iter((0..class.columns.len()).filter(|n| selection.includes(&class.columns[*n].part)));
    let is_decided = |row: &usize| columns.iter().all(|n| class.cells[*row][*n].final_points.is_some());
    (0..class.cells.len()).filter(is_decided).flat_map(|row| columns.iter().map(move |n| (row, *n))).collect()
}

/// Returns the line that says what the import files hold.
pub fn describe_import(class: &Class, selection: &Selection) -> String {
    let Import { parts, rows, .. } = Import::new(class, selection);
    let parts = Vec::from_iter(parts.into_iter().map(|(part, _)| part)).join(", ");
    let mut line = format!("the import files have {parts} for {}", count(rows.len(), "student", "students"));
    if let undecided @ 1.. = class.scores.rows.len() - rows.len() {
        line += &format!(", and leave out {undecided} with an empty cell");
    }
    line
}

/// Returns a warning if the class uses Moodle, and a part weighs more than Moodle accepts.
pub fn moodle_warning(class: &Class) -> Option<String> {
    class.uploads.iter().flatten().flatten().find(|(site, _)| *site == Site::Moodle)?;
    let (part, weight) = class.scores.parts.iter().find(|(_, weight)| *weight > MOODLE_GRADE_MAX)?;
    Some(format!(
        "Moodle rejects grades above {MOODLE_GRADE_MAX} by default, and {part} weighs {weight}: raise the \
         maximum in Moodle, or set `weights` in course.toml"
    ))
}

/// Returns the contents of each of [`TABLES`](crate::results::store::TABLES).
pub fn export_files(class: &Class, selection: &Selection) -> Result<[String; 5]> {
    let import = &Import::new(class, selection);
    // Excel reads a file as UTF-8 only if it has a byte order mark. Canvas and Moodle accept one.
    let for_excel = |rows: Table| {
        let text = to_safe_csv(&rows, QuoteStyle::Necessary)?;
        anyhow::Ok(if text.is_ascii() { text } else { format!("\u{feff}{text}") })
    };
    Ok([
        for_excel(gradebook_rows(class))?,
        for_excel(canvas_rows(import))?,
        for_excel(moodle_rows(import))?,
        to_safe_csv(&blackboard_rows(import), QuoteStyle::Always)?,
        to_safe_csv(&brightspace_rows(import), QuoteStyle::Necessary)?,
    ])
}

/// Returns the rows of `gradebook.csv`. A part in which a result differs from the raw points has three
/// columns.
fn gradebook_rows(class: &Class) -> Table {
    let is_adjusted = |n: usize| {
        class.cells.iter().any(|row| row[n].adjustment.is_some() || row[n].raw_points != row[n].final_points)
    };
    let skipped: Vec<usize> = (0..class.columns.len()).map(|n| if is_adjusted(n) { 0 } else { 2 }).collect();
    let parts = class.columns.iter().zip(&skipped).flat_map(|(column, skipped)| {
        [" raw", " penalty", ""].map(|suffix| format!("{}{suffix}", column.part)).into_iter().skip(*skipped)
    });
    let header = join_cells(
        ["name", "id", "login", "email", "section"],
        parts.chain(["total".into(), "remarks".into()]),
    );
    let rows = class.scores.rows.iter().zip(&class.cells).map(|(row, cells)| {
        let student = &row.student;
        let id = first_non_empty([&student.id, &student.canvas_id, &student.moodle_id]);
        let student_cells = [
            student.title(),
            id,
            first_non_empty([&student.login, &student.github]),
            &student.email,
            &student.section,
        ];
        let values = cells.iter().zip(&skipped).flat_map(|(cell, skipped)| {
            [number(cell.raw_points), number(cell.penalty), cell.result("excused")].into_iter().skip(*skipped)
        });
        join_cells(student_cells, values.chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `canvas.csv`. There is no total, because Canvas would import it as an assignment.
fn canvas_rows(import: &Import<'_>) -> Table {
    let header = join_cells(["Student", "ID", "SIS User ID", "SIS Login ID", "Section"], part_titles(import));
    let weights = import.parts.iter().map(|(_, weight)| number(Some(*weight)));
    let rows = import.rows.iter().map(|(row, cells)| {
        let student = &row.student;
        let login = first_non_empty([&student.login, &student.email]);
        join_cells(
            [student.title(), &student.canvas_id, &student.id, login, &student.section],
            results(cells),
        )
    });
    [header, join_cells(["Points Possible", "", "", "", ""], weights)].into_iter().chain(rows).collect()
}

/// Returns the rows of `moodle.csv`. The instructor maps its columns to grade items during the import.
fn moodle_rows(import: &Import<'_>) -> Table {
    let identity_titles = ["Full name", "ID number", "Username", "Email address"];
    let header =
        join_cells(identity_titles, part_titles(import).chain(import.has_total.then(|| "Total".into())));
    let rows = import.rows_with_points().map(|(row, cells)| {
        let student = &row.student;
        let identity_cells = [student.title(), &student.id, &student.login, &student.email];
        join_cells(identity_cells, results(cells).chain(import.has_total.then(|| number(row.total()))))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `blackboard.csv`. Blackboard identifies students only by their usernames.
fn blackboard_rows(import: &Import<'_>) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} [Total Pts: {} Score]", number(Some(*weight)))
    };
    let rows = import.rows_with_points().filter(|(row, _)| !row.student.login.is_empty());
    let rows = rows.map(|(row, cells)| join_cells([&row.student.login, &row.student.id], results(cells)));
    [join_cells(["Username", "Student ID"], import.parts.iter().map(title))].into_iter().chain(rows).collect()
}

/// Returns the rows of `brightspace.csv`. Brightspace needs an id or a username, and a `#` at the end of each
/// row.
fn brightspace_rows(import: &Import<'_>) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} Points Grade <Numeric MaxPoints:{}>", number(Some(*weight)))
    };
    let header = join_cells(
        ["OrgDefinedId", "Username"],
        import.parts.iter().map(title).chain(["End-of-Line Indicator".into()]),
    );
    let rows = import
        .rows_with_points()
        .filter(|(row, _)| !first_non_empty([&row.student.id, &row.student.login]).is_empty());
    let rows = rows.map(|(row, cells)| {
        let [id, login] = [&row.student.id, &row.student.login]
            .map(|key| if key.is_empty() { String::new() } else { format!("#{key}") });
        join_cells([&id, &login], results(cells).chain(["#".into()]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Formats `rows` so that no spreadsheet evaluates a cell as a formula.
fn to_safe_csv(rows: &Table, quotes: QuoteStyle) -> Result<String> {
    let mut writer = csv::WriterBuilder::new().quote_style(quotes).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|cell| plain(plain(cell).trim())))?;
    }
    Ok(String::from_utf8(writer.into_inner()?)?)
}

fn join_cells<const N: usize>(start: [&str; N], rest: impl Iterator<Item = String>) -> Vec<String> {
    start.into_iter().map(str::to_owned).chain(rest).collect()
}

fn first_non_empty<const N: usize>(texts: [&String; N]) -> &str {
    texts.into_iter().find(|text| !text.is_empty()).map_or("", String::as_str)
}

fn part_titles(import: &Import<'_>) -> impl Iterator<Item = String> {
    import.parts.iter().map(|(part, _)| format!("TinyKV {part}"))
}

fn results(cells: &[&Cell]) -> impl Iterator<Item = String> {
    cells.iter().map(|cell| cell.result("EX"))
}
