//! Reads a CSV file in the dialects that spreadsheets save.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::text::plain;

/// Maximum size of a file, in bytes.
pub const BYTES_MAX: u64 = 32 << 20;
/// Maximum number of title rows above the header.
const TITLE_ROWS_MAX: usize = 30;

/// A non-empty row of a CSV file.
pub struct Row {
    /// The line on which the row starts, counted from 1.
    pub line: usize,
    /// The values in this CSV row, from left to right, without leading and trailing whitespace.
    pub cells: Vec<String>,
}

impl Row {
    /// Returns the cell in `column`, which is empty if the row is shorter.
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    /// Fails if the row has a value to the right of the last of the header's `columns`.
    pub fn check_width(&self, columns: usize) -> Result<()> {
        ensure!(
            self.cells.iter().skip(columns).all(String::is_empty),
            "the row has more cells than the header: put quotes around a cell that contains the separator"
        );
        Ok(())
    }
}

/// Reads the file of an instructor as text.
pub fn read(file: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= BYTES_MAX,
        "the file is larger than {} MiB: remove columns",
        BYTES_MAX >> 20
    );
    decode(&bytes)
}

/// Decodes `bytes` as UTF-8, or as their byte order mark says, and converts all line endings to `\n`.
pub fn decode(bytes: &[u8]) -> Result<String> {
    let is_workbook = bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0");
    ensure!(!is_workbook, "the file is a spreadsheet workbook: save it as CSV UTF-8");
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace(['\u{feff}', '\u{200b}', '\u{1a}'], "").replace("\r\n", "\n").replace('\r', "\n");
    // UTF-16 without a mark can be valid UTF-8, with a NUL beside each character.
    let is_invalid = |line: &str| line.contains('\0') || is_malformed && line.contains('\u{fffd}');
    if let Some(index) = text.lines().position(is_invalid) {
        bail!("line {} is not UTF-8: save the file as CSV UTF-8", index + 1);
    }
    Ok(text)
}

/// Returns the header of the table in `text`, and the rows below it. The separator and the header are those
/// with the highest `score`, which receives a row and the rows below it. Returns `None` if no score is
/// positive.
pub fn split_header_and_rows(text: &str, score: impl Fn(&Row, &[Row]) -> usize) -> Option<(Row, Vec<Row>)> {
    let mut best = (0, Vec::new());
    for delimiter in *b"\t;,|" {
        let mut rows = parse_rows(text, delimiter);
        let scores =
            (0..rows.len().min(TITLE_ROWS_MAX)).map(|index| (score(&rows[index], &rows[index + 1..]), index));
        // Among equals, the first row wins.
        if let Some((score, index)) =
            scores.rev().max_by_key(|(score, _)| *score).filter(|top| top.0 > best.0)
        {
            best = (score, rows.split_off(index));
        }
    }
    let mut rows = best.1.into_iter();
    Some((rows.next()?, rows.collect()))
}

/// Splits `text` into lowercase ASCII words.
pub fn words(text: &str) -> Vec<String> {
    let ascii = deunicode::deunicode(text).to_lowercase().replace('\'', "");
    ascii
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(Into::into)
        .collect()
}

/// Returns `text` without case, accents, spaces and punctuation.
pub fn simplified(text: &str) -> String {
    words(text).concat()
}

/// Removes the `#` that Brightspace and the `.0` that a spreadsheet adds to an id. Rejects an id that a
/// spreadsheet has rounded.
pub fn id(cell: &str) -> Result<String> {
    let id = cell.strip_prefix('#').unwrap_or(cell);
    let is_rounded = id.to_uppercase().contains("E+") && id.replace(',', ".").parse::<f64>().is_ok();
    ensure!(
        !is_rounded,
        "the spreadsheet has rounded the id {id}: format the column as text and export again"
    );
    let integer_part = [".0", ",0", ".00", ",00"].iter().find_map(|end| id.strip_suffix(end));
    Ok(integer_part.filter(|integer_part| integer_part.parse::<u64>().is_ok()).unwrap_or(id).to_owned())
}

/// Splits `text` into rows at `delimiter`. Empty rows and comment lines are left out.
fn parse_rows(text: &str, delimiter: u8) -> Vec<Row> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    let text = without_padding_before_quotes(text, char::from(delimiter));
    let records = builder.from_reader(text.as_bytes()).into_records().filter_map(Result::ok);
    let row = |record: csv::StringRecord| {
        // The reader's position precedes the empty lines that it skipped.
        let (line, byte) =
            record.position().map_or((1, 0), |position| (position.line() as usize, position.byte() as usize));
        let line = line + text.bytes().skip(byte).take_while(|byte| *byte == b'\n').count();
        Row { line, cells: record.iter().map(clean_cell).collect() }
    };
    let is_comment = |row: &Row| row.cells[0].starts_with("# ") && row.cells[0].len() > 2;
    records.map(row).filter(|row| row.cells.iter().any(|cell| !cell.is_empty()) && !is_comment(row)).collect()
}

/// Removes the spaces before the opening quote of a CSV cell, so that `a, "b, c"` becomes `a,"b, c"`. A CSV
/// parser recognizes a quoted cell only if the quote is its first character.
fn without_padding_before_quotes(text: &str, delimiter: char) -> String {
    let (mut result, mut is_quoted) = (String::new(), false);
    for c in text.chars() {
        if c == '"' {
            let trimmed = result.trim_end_matches(' ');
            if !is_quoted && (trimmed.is_empty() || trimmed.ends_with([delimiter, '\n'])) {
                result.truncate(trimmed.len());
            }
            is_quoted = !is_quoted;
        }
        result.push(c);
    }
    result
}

/// Removes padding, and the `="007"` and `'007` with which spreadsheets protect leading zeros.
fn clean_cell(cell: &str) -> String {
    let cell = cell.trim();
    let cell = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell);
    let cell = cell.strip_prefix('\'').filter(|rest| rest.parse::<u64>().is_ok()).unwrap_or(cell);
    cell.split([' ', '\u{a0}']).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Returns the text of `file`, which a platform may have written, or `None` if it is no regular file or too large for
/// a table.
pub fn read_export(file: &Path) -> Result<Option<String>> {
    let is_table = file.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() <= BYTES_MAX);
    let name = file.file_name().unwrap_or_default();
    is_table
        .then(|| read(file).with_context(|| format!("cannot read {}", plain(&name.to_string_lossy()))))
        .transpose()
}

/// Returns the position of the column whose [`simplified`] title is `title`.
pub(crate) fn find_column(header: &Row, title: &str) -> Option<usize> {
    header.cells.iter().position(|cell| simplified(cell) == title)
}
