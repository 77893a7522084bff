//! The checksums of generated tables, with which `lab check` finds a table that is outdated or was edited by
//! hand.

/// Returns a short hash of `lines`.
pub(crate) fn hash<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let mut hasher = blake3::Hasher::new();
    for line in lines {
        hasher.update(line.as_bytes()).update(b"\n");
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

/// Returns `table` after a first line with its checksum.
pub(crate) fn prepend(table: &str) -> String {
    format!("{}\n{table}", header(table))
}

/// Returns the table in `file`, or `None` if it has changed since [`prepend`].
pub(crate) fn verify(file: &str) -> Option<&str> {
    let (first, table) = file.split_once('\n')?;
    (first.trim_end() == header(table)).then_some(table)
}

fn header(table: &str) -> String {
    format!("<!-- A program wrote this file: do not edit it. Checksum: {} -->", hash(table.lines()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "| bug | runs |\n|---|---|\n| a | 1 |\n";

    #[test]
    fn the_checksum_detects_every_changed_character() {
        let file = prepend(TABLE);
        assert_eq!(verify(&file), Some(TABLE));
        assert_eq!(verify(TABLE), None);
        for at in 0..file.len() {
            let edited = format!("{}?{}", &file[..at], &file[at + 1..]);
            assert_eq!(verify(&edited), None, "{edited}");
        }
    }

    #[test]
    fn the_checksum_ignores_line_endings() {
        assert!(verify(&prepend(TABLE).replace('\n', "\r\n")).is_some());
    }
}
