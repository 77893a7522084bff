//! What the pages of a store and of the scheduler have in common: their looks, and how they write numbers, times and keys.

use std::time::Duration;

use crate::text::readable;

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// The end of a page.
pub const END: &str = "<footer><a href=/metrics>metrics</a> · <a href=/healthz>health</a> · renewed every 2 s</footer></body></html>";

/// The beginning of a page, up to its first words. It needs no other resource, and renews itself.
pub fn begin(title: &str) -> String {
    format!(
        "<!doctype html><html lang=en><head><meta charset=utf-8><meta name=viewport content='width=device-width, initial-scale=1'>\
         <link rel=icon href='data:,'><title>{title} · TinyKV</title><style>{STYLE}</style><script>{SCRIPT}</script>\
         <noscript><meta http-equiv=refresh content=2></noscript></head><body>"
    )
}

/// A key at an end of a region; `end` stands for none.
pub fn bound(key: &[u8], end: &str) -> String {
    if key.is_empty() {
        return format!("<em>{end}</em>");
    }
    let text = readable(key);
    let short: String = text.chars().take(24).collect();
    format!("<code>{}{}</code>", escape(&short), if short.len() < text.len() { "…" } else { "" })
}

/// So many bytes, in words.
pub fn size(bytes: u64) -> String {
    match bytes {
        0 => "–".to_owned(),
        1..1_000_000 => format!("{} kB", grouped(bytes.div_ceil(1000))),
        _ => format!("{} MB", grouped(bytes / 1_000_000)),
    }
}

/// How long ago, in words.
pub fn age(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Digits in groups of three.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            grouped.push('\u{202f}');
        }
        grouped.push(digit);
    }
    grouped
}

/// Text that is no markup.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('\'', "&#39;")
        .replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_come_in_groups() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(1_234_567), "1\u{202f}234\u{202f}567");
    }

    #[test]
    fn what_clients_name_is_no_markup() {
        assert_eq!(bound(b"<b>&'\xff", "first"), "<code>&lt;b&gt;&amp;&#39;\\xff</code>");
        assert_eq!(bound(b"", "first"), "<em>first</em>");
        assert_eq!(bound("ключ".as_bytes(), "first"), "<code>ключ</code>");
    }

    /// The narrowest phones have 320 pixels, which are 20rem: a column that asks for more sticks out.
    #[test]
    fn no_column_is_wider_than_a_phone() {
        let columns: Vec<&str> = STYLE.split("minmax(").skip(1).collect();
        assert!(!columns.is_empty());
        for column in columns {
            let least = column.split(',').next().unwrap_or_default().strip_suffix("rem");
            let least = least.and_then(|least| least.parse::<f64>().ok());
            assert!(column.starts_with("min(100%") || least.is_some_and(|least| least < 18.0), "{column}");
        }
    }
}
