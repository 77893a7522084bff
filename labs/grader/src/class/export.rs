//! Formats the gradebook as CSV, for spreadsheets and for the grade imports of Canvas and Moodle.

use anyhow::Result;

use super::scores::{Row, Scores, number};
use crate::gradebook::plain;

type Table = Vec<Vec<String>>;

/// Returns the rows of `gradebook.csv`.
pub fn gradebook(scores: &Scores) -> Table {
    let parts = scores.parts.iter().map(|(part, _)| part.clone());
    let header =
        line(["name", "id", "login", "email", "section"], parts.chain(["total".into(), "remarks".into()]));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let id = first([&student.id, &student.canvas_id, &student.moodle_id]);
        let who =
            [student.title(), id, first([&student.login, &student.github]), &student.email, &student.section];
        line(who, values(row).chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Returns the rows of `canvas.csv`. There is no total, because Canvas would import it as an assignment.
pub fn canvas(scores: &Scores) -> Table {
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
pub fn moodle(scores: &Scores) -> Table {
    let who = ["Full name", "ID number", "Username", "Email address"];
    let header = line(who, titles(scores).chain(["Total".into(), "Feedback".into()]));
    let rows = scores.rows.iter().map(|row| {
        let student = &row.student;
        let who = [student.title(), &student.id, &student.login, &student.email];
        line(who, values(row).chain([number(row.total()), row.remarks.join("; ")]))
    });
    [header].into_iter().chain(rows).collect()
}

/// Formats `rows` so that no spreadsheet evaluates a cell as a formula.
pub fn csv(rows: &Table) -> Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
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
