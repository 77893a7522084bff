//! Decodes a CSV file in the encodings and dialects that spreadsheets save.

use anyhow::{Result, ensure};

/// The characters of Windows-1252 for the bytes 0x80 to 0x9f. All other bytes are the same as in Latin-1.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// A non-empty row of a CSV file.
pub struct Row {
    /// The line on which the row starts, counted from 1.
    pub line: usize,
    /// The values in this CSV row, from left to right, without leading and trailing whitespace.
    pub cells: Vec<String>,
}

/// Decodes UTF-8, UTF-16 or Windows-1252, and converts all line endings to `\n`.
pub fn decode(bytes: &[u8]) -> Result<String> {
    let is_workbook = bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0");
    ensure!(!is_workbook, "the roster is a spreadsheet workbook: save it as CSV");
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
        String::from_utf16_lossy(&units)
    };
    let windows = |byte: &u8| {
        let special = byte.checked_sub(0x80).and_then(|n| WINDOWS_1252.chars().nth(n.into()));
        special.unwrap_or(char::from(*byte))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| bytes.iter().map(windows).collect()),
    };
    Ok(text.replace(['\u{feff}', '\u{200b}', '\u{1a}'], "").replace("\r\n", "\n").replace('\r', "\n"))
}

/// Splits `text` into rows at `delimiter`. Empty rows and comment lines are left out.
pub fn rows(text: &str, delimiter: u8) -> Vec<Row> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    let text = without_padding_before_quotes(text, char::from(delimiter));
    let records = builder.from_reader(text.as_bytes()).into_records().filter_map(Result::ok);
    let row = |record: csv::StringRecord| {
        // The reader's position precedes the empty lines that it skipped.
        let (line, byte) = record.position().map_or((1, 0), |at| (at.line() as usize, at.byte() as usize));
        let line = line + text.bytes().skip(byte).take_while(|byte| *byte == b'\n').count();
        Row { line, cells: record.iter().map(clean).collect() }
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
fn clean(cell: &str) -> String {
    let cell = cell.trim();
    let cell = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell);
    let cell = cell.strip_prefix('\'').filter(|rest| rest.parse::<u64>().is_ok()).unwrap_or(cell);
    cell.split([' ', '\u{a0}']).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}
