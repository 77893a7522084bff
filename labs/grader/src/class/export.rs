//! Formats the gradebook as CSV, for spreadsheets and for the grade imports of the platforms.

use anyhow::Result;
use csv::QuoteStyle;

use super::scores::{Class, Row, Scores, number};
use crate::gradebook::plain;

/// The names of the files that [`export_files`] formats.
pub const FILES: [&str; 5] =
    ["gradebook.csv", "canvas.csv", "moodle.csv", "blackboard.csv", "brightspace.csv"];

type Table = Vec<Vec<String>>;

/// Returns the contents of each of [`FILES`].
pub fn export_files(class: &Class) -> Result<[String; 5]> {
    let scores = &class.scores;
    // Excel reads a file as UTF-8 only if it has a byte order mark. Canvas and Moodle accept one.
    let for_excel = |rows: Table| {
        let text = to_safe_csv(&rows, QuoteStyle::Necessary)?;
        anyhow::Ok(if text.is_ascii() { text } else { format!("\u{feff}{text}") })
    };
    Ok([
        for_excel(gradebook_rows(class))?,
        for_excel(canvas_rows(scores))?,
        for_excel(moodle_rows(scores))?,
        to_safe_csv(&blackboard_rows(scores), QuoteStyle::Always)?,
        to_safe_csv(&brightspace_rows(scores), QuoteStyle::Necessary)?,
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
        let who = [
            student.title(),
            id,
            first_non_empty([&student.login, &student.github]),
            &student.email,
            &student.section,
        ];
        let values = cells.iter().zip(&skipped).flat_map(|(cell, skipped)| {
            [cell.raw_points, cell.penalty, cell.final_points].map(number).into_iter().skip(*skipped)
        });
        join_cells(who, values.chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `canvas.csv`. There is no total, because Canvas would import it as an assignment.
fn canvas_rows(scores: &Scores) -> Table {
    let header = join_cells(["Student", "ID", "SIS User ID", "SIS Login ID", "Section"], part_titles(scores));
    let weights = scores.parts.iter().map(|(_, weight)| number(Some(*weight)));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let login = first_non_empty([&student.login, &student.email]);
        join_cells(
            [student.title(), &student.canvas_id, &student.id, login, &student.section],
            formatted_points(row),
        )
    });
    [header, join_cells(["Points Possible", "", "", "", ""], weights)].into_iter().chain(rows).collect()
}

/// Returns the rows of `moodle.csv`. The instructor maps its columns to grade items during the import.
fn moodle_rows(scores: &Scores) -> Table {
    let who = ["Full name", "ID number", "Username", "Email address"];
    let header = join_cells(who, part_titles(scores).chain(["Total".into(), "Feedback".into()]));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let who = [student.title(), &student.id, &student.login, &student.email];
        join_cells(who, formatted_points(row).chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `blackboard.csv`. Blackboard identifies students only by their usernames.
fn blackboard_rows(scores: &Scores) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} [Total Pts: {} Score]", number(Some(*weight)))
    };
    let rows = scores.rows.iter().filter(|row| !row.student.login.is_empty());
    let rows = rows.map(|row| join_cells([&row.student.login, &row.student.id], formatted_points(row)));
    [join_cells(["Username", "Student ID"], scores.parts.iter().map(title))].into_iter().chain(rows).collect()
}

/// Returns the rows of `brightspace.csv`. Brightspace needs an id or a username, and a `#` at the end of each
/// row.
fn brightspace_rows(scores: &Scores) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} Points Grade <Numeric MaxPoints:{}>", number(Some(*weight)))
    };
    let header = join_cells(
        ["OrgDefinedId", "Username"],
        scores.parts.iter().map(title).chain(["End-of-Line Indicator".into()]),
    );
    let rows =
        scores.rows.iter().filter(|row| !first_non_empty([&row.student.id, &row.student.login]).is_empty());
    let rows = rows.map(|row| {
        let [id, login] = [&row.student.id, &row.student.login]
            .map(|key| if key.is_empty() { String::new() } else { format!("#{key}") });
        join_cells([&id, &login], formatted_points(row).chain(["#".into()]))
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

fn part_titles(scores: &Scores) -> impl Iterator<Item = String> {
    scores.parts.iter().map(|(part, _)| format!("TinyKV {part}"))
}

fn formatted_points(row: &Row) -> impl Iterator<Item = String> {
    row.values.iter().map(|value| number(*value))
}
