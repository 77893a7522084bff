//! Converts keys and values to and from text. UTF-8 is kept, and invalid or invisible bytes are escaped.

use std::fmt::Write;

/// Formats `bytes` as text with escapes. [`parse`] is the inverse.
pub fn readable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' | '\n' | '\r' | '\t' => text.extend(c.escape_default()),
                c if c.is_control() => write_hex(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes()),
                c => text.push(c),
            }
        }
        write_hex(&mut text, chunk.invalid());
    }
    text
}

/// Returns the transactional key that the region boundary `key` encodes, or `None` if it is a raw key.
///
/// The encoding is that of `kv::codec`, which the scheduler does not link: groups of eight bytes, each
/// followed by 255 minus the number of zeros with which it is padded.
pub fn transactional_key(key: &[u8]) -> Option<Vec<u8>> {
    let ([full @ .., last], []) = key.as_chunks::<9>() else { return None };
    let length = 8usize.checked_sub(usize::from(!last[8])).filter(|length| *length < 8)?;
    let is_valid =
        full.iter().all(|group| group[8] == u8::MAX) && last[length..8].iter().all(|byte| *byte == 0);
    is_valid.then(|| full.iter().flat_map(|group| &group[..8]).chain(&last[..length]).copied().collect())
}

/// Formats the key range of a region, such as `"a" .. txn "m"`. `txn` marks a decoded transactional key.
pub fn key_span(start: &[u8], end: &[u8]) -> String {
    let bound = |key: &[u8]| match transactional_key(key) {
        Some(key) => format!("txn \"{}\"", readable(&key)),
        None => format!("\"{}\"", readable(key)),
    };
    format!("{} .. {}", bound(start), bound(end))
}

fn write_hex(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(text, "\\x{byte:02x}").expect("writing to a string cannot fail");
    }
}

/// Parses text into bytes. Each escape, such as `\xff`, `\n` or `\\`, becomes one byte.
///
/// # Errors
/// A backslash does not start a valid escape.
pub fn parse(text: &str) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
            continue;
        }
        bytes.push(match rest.next() {
            Some('n') => b'\n',
            Some('r') => b'\r',
            Some('t') => b'\t',
            Some(c @ ('\\' | '\'' | '"')) => c as u8,
            Some('x') => {
                let digits: String = rest.by_ref().take(2).collect();
                let byte = u8::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 2);
                byte.ok_or_else(|| {
                    anyhow::anyhow!(
                        "\\x{digits} in {text:?} is not a valid escape: write two hexadecimal digits"
                    )
                })?
            }
            other => anyhow::bail!(
                "\\{} in {text:?} is not a valid escape: write \\\\ for a backslash",
                other.map(String::from).unwrap_or_default()
            ),
        });
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprintable_bytes_and_backslashes_are_escaped() {
        for text in ["hello", "ключ", "键", "it's \"so\"", "😀 é"] {
            assert_eq!(readable(text.as_bytes()), text);
        }
        assert_eq!(readable(b"a\\b\n\x00\xff\x1b[31m"), "a\\\\b\\n\\x00\\xff\\x1b[31m");
        // A truncated UTF-8 character, and a control character of two bytes.
        assert_eq!(readable(b"\xd0 \xc2\x85"), "\\xd0 \\xc2\\x85");
    }

    #[test]
    fn escaped_bytes_round_trip() {
        assert_eq!(parse("a\\xff\\n\\\\é").unwrap(), b"a\xff\n\\\xc3\xa9");
        for first in 0..=255u8 {
            for second in [b'a', b'\\', 0x80, 0xbf, 0xff] {
                assert_eq!(parse(&readable(&[first, second])).unwrap(), [first, second]);
            }
        }
        for wrong in ["\\x1", "\\xzz", "\\q", "\\"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
