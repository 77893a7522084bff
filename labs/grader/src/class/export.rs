//! Formats the gradebook as CSV, for spreadsheets and for the grade imports of the platforms.

use anyhow::Result;
use csv::QuoteStyle;

use super::scores::{Class, Row, Scores, number};
use crate::gradebook::plain;

/// The names of the files that [`all`] formats.
pub const FILES: [&str; 5] =
    ["gradebook.csv", "canvas.csv", "moodle.csv", "blackboard.csv", "brightspace.csv"];

type Table = Vec<Vec<String>>;

/// Returns the contents of each of [`FILES`].
pub fn all(class: &Class) -> Result<[String; 5]> {
    let scores = &class.scores;
    // Excel reads a file as UTF-8 only if it has a byte order mark. Canvas and Moodle accept one.
    let for_excel = |rows: Table| {
        let text = csv(&rows, QuoteStyle::Necessary)?;
        anyhow::Ok(if text.is_ascii() { text } else { format!("\u{feff}{text}") })
    };
    Ok([
        for_excel(gradebook(class))?,
        for_excel(canvas(scores))?,
        for_excel(moodle(scores))?,
        csv(&blackboard(scores), QuoteStyle::Always)?,
        csv(&brightspace(scores), QuoteStyle::Necessary)?,
    ])
}

/// Returns the rows of `gradebook.csv`. A part in which a result differs from the raw points has three
/// columns.
fn gradebook(class: &Class) -> Table {
    let is_adjusted =
        |n: usize| class.cells.iter().any(|row| row[n].adjustment.is_some() || row[n].raw != row[n].result);
    let skipped: Vec<usize> = (0..class.columns.len()).map(|n| if is_adjusted(n) { 0 } else { 2 }).collect();
    let parts = class.columns.iter().zip(&skipped).flat_map(|(column, skipped)| {
        [" raw", " penalty", ""].map(|suffix| format!("{}{suffix}", column.part)).into_iter().skip(*skipped)
    });
    let header =
        line(["name", "id", "login", "email", "section"], parts.chain(["total".into(), "remarks".into()]));
    let rows = class.scores.rows.iter().zip(&class.cells).map(|(row, cells)| {
        let student = &row.student;
        let id = first([&student.id, &student.canvas_id, &student.moodle_id]);
        let who =
            [student.title(), id, first([&student.login, &student.github]), &student.email, &student.section];
        let values = cells.iter().zip(&skipped).flat_map(|(cell, skipped)| {
            [cell.raw, cell.penalty, cell.result].map(number).into_iter().skip(*skipped)
        });
        line(who, values.chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `canvas.csv`. There is no total, because Canvas would import it as an assignment.
fn canvas(scores: &Scores) -> Table {
    let header = line(["Student", "ID", "SIS User ID", "SIS Login ID", "Section"], titles(scores));
    let weights = scores.parts.iter().map(|(_, weight)| number(Some(*weight)));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let login = first([&student.login, &student.email]);
        line([student.title(), &student.canvas_id, &student.id, login, &student.section], values(row))
    });
    [header, line(["Points Possible", "", "", "", ""], weights)].into_iter().chain(rows).collect()
}

/// Returns the rows of `moodle.csv`. The instructor maps its columns to grade items during the import.
fn moodle(scores: &Scores) -> Table {
    let who = ["Full name", "ID number", "Username", "Email address"];
    let header = line(who, titles(scores).chain(["Total".into(), "Feedback".into()]));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let who = [student.title(), &student.id, &student.login, &student.email];
        line(who, values(row).chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `blackboard.csv`. Blackboard identifies students only by their usernames.
fn blackboard(scores: &Scores) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} [Total Pts: {} Score]", number(Some(*weight)))
    };
    let rows = scores.rows.iter().filter(|row| !row.student.login.is_empty());
    let rows = rows.map(|row| line([&row.student.login, &row.student.id], values(row)));
    [line(["Username", "Student ID"], scores.parts.iter().map(title))].into_iter().chain(rows).collect()
}

/// Returns the rows of `brightspace.csv`. Brightspace needs an id or a username, and a `#` at the end of each
/// row.
fn brightspace(scores: &Scores) -> Table {
    let title = |(part, weight): &(String, f64)| {
        format!("TinyKV {part} Points Grade <Numeric MaxPoints:{}>", number(Some(*weight)))
    };
    let header = line(
        ["OrgDefinedId", "Username"],
        scores.parts.iter().map(title).chain(["End-of-Line Indicator".into()]),
    );
    let rows = scores.rows.iter().filter(|row| !first([&row.student.id, &row.student.login]).is_empty());
    let rows = rows.map(|row| {
        let [id, login] = [&row.student.id, &row.student.login]
            .map(|key| if key.is_empty() { String::new() } else { format!("#{key}") });
        line([&id, &login], values(row).chain(["#".into()]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Formats `rows` so that no spreadsheet evaluates a cell as a formula.
fn csv(rows: &Table, quotes: QuoteStyle) -> Result<String> {
    let mut writer = csv::WriterBuilder::new().quote_style(quotes).from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|cell| plain(plain(cell).trim())))?;
    }
    Ok(String::from_utf8(writer.into_inner()?)?)
}

fn line<const N: usize>(start: [&str; N], rest: impl Iterator<Item = String>) -> Vec<String> {
    start.into_iter().map(str::to_owned).chain(rest).collect()
}

fn first<const N: usize>(texts: [&String; N]) -> &str {
    texts.into_iter().find(|text| !text.is_empty()).map_or("", String::as_str)
}

fn titles(scores: &Scores) -> impl Iterator<Item = String> {
    scores.parts.iter().map(|(part, _)| format!("TinyKV {part}"))
}

fn values(row: &Row) -> impl Iterator<Item = String> {
    row.values.iter().map(|value| number(*value))
}
