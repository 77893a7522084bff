//! Reads a CSV file in the encodings and dialects that spreadsheets save.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::gradebook::plain;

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

/// Reads the file of an instructor as text. Prints a warning if its encoding had to be guessed.
pub fn read(file: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= BYTES_MAX,
        "the file is larger than {} MiB: remove columns",
        BYTES_MAX >> 20
    );
    let (text, guess) = decode(&bytes)?;
    if let Some(encoding) = guess {
        let sample = text.split(['\n', ',', ';', '\t']).filter(|cell| !cell.is_ascii()).take(3);
        anstream::eprintln!(
            "grader: warning: {} is not UTF-8, and its encoding was guessed to be {}, which gives: {}. If \
             that is garbled, save the file as CSV UTF-8.",
            file.display(),
            encoding.name(),
            plain(&sample.collect::<Vec<_>>().join(", "))
        );
    }
    Ok(text)
}

/// Decodes `bytes`, and converts all line endings to `\n`. Also returns the encoding if it had to be guessed.
pub fn decode(bytes: &[u8]) -> Result<(String, Option<&'static Encoding>)> {
    let is_workbook = bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0");
    ensure!(!is_workbook, "the file is a spreadsheet workbook: save it as CSV");
    let detected_encoding = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] | [0, ..] => Some(UTF_16BE),
        _ => std::str::from_utf8(bytes).is_ok().then_some(UTF_8),
    };
    let encoding = detected_encoding.map_or_else(|| guess_encoding(bytes), Ok)?;
    let text = encoding.decode_with_bom_removal(bytes).0;
    let text = text.replace(['\u{feff}', '\u{200b}', '\u{1a}'], "").replace("\r\n", "\n").replace('\r', "\n");
    Ok((text, detected_encoding.is_none().then_some(encoding)))
}

/// Guesses the encoding of `bytes`, which are not valid UTF-8.
fn guess_encoding(bytes: &[u8]) -> Result<&'static Encoding> {
    let lines = bytes.split(|byte| *byte == b'\n').zip(1..).filter(|(line, _)| !line.is_ascii());
    let (valid, invalid): (Vec<_>, Vec<_>) = lines.partition(|(line, _)| std::str::from_utf8(line).is_ok());
    if let Some((_, line)) = invalid.first().filter(|_| valid.len() >= invalid.len()) {
        bail!(
            "line {line} is not UTF-8, although other lines are: retype it, and save the file as CSV UTF-8"
        );
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    Ok(detector.guess(None, Utf8Detection::Deny))
}

/// Returns the header of the table in `text`, and the rows below it. The separator and the header are those
/// with the highest `score`, which receives a row and the rows below it. Returns `None` if no score is
/// positive.
pub fn split_header_and_rows(text: &str, score: impl Fn(&Row, &[Row]) -> usize) -> Option<(Row, Vec<Row>)> {
    let mut best = (0, Vec::new());
    for delimiter in [b'\t', b';', b',', b'|'] {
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

/// Returns the text of `file`, unless it cannot be a table.
pub(crate) fn read_quietly(file: &Path) -> Option<String> {
    file.metadata().ok().filter(|metadata| metadata.is_file() && metadata.len() <= BYTES_MAX)?;
    Some(decode(&std::fs::read(file).ok()?).ok()?.0)
}

/// Returns the position of the column whose [`simplified`] title is `title`.
pub(crate) fn find_column(header: &Row, title: &str) -> Option<usize> {
    header.cells.iter().position(|cell| simplified(cell) == title)
}
