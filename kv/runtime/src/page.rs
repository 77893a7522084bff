//! The parts that the status pages of the store and the scheduler share. `maud` escapes all text in them.

use std::time::Duration;

use maud::{DOCTYPE, Html, ToHtml, html};

use crate::text::{readable, transactional_key};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// The legend for the epoch column in a table of regions.
pub const EPOCH_LEGEND: &str =
    "The epoch is version.conf_ver. Splits raise the version, and membership changes raise conf_ver.";

/// Wraps `body` in a document that loads no other resource and refreshes itself.
pub fn document(title: impl ToHtml, body: Html) -> String {
    let health = html! { a href="/healthz" { "health check of this process" } };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                link rel="icon" href="data:,";
                title { (title) " · TinyKV" }
                style { (Html::from_already_escaped_const(STYLE)) }
                script { (Html::from_already_escaped_const(SCRIPT)) }
                noscript { meta http-equiv="refresh" content="2"; }
            }
            body {
                (body)
                footer { a href="/metrics" { "metrics" } " · " (health) " · refreshed every 2 s" }
            }
        }
    };
    page.into_string()
}

/// The severity of a condition that a status page shows, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is wrong.
    Good,
    /// Something needs attention.
    Warn,
    /// The most severe level: the condition shown on the status page makes client requests fail.
    Bad,
}

impl Severity {
    /// Returns the CSS class that gives this severity its colour.
    pub fn class(self) -> &'static str {
        match self {
            Severity::Good => "good",
            Severity::Warn => "warn",
            Severity::Bad => "bad",
        }
    }
}

/// Renders the box at the top of a page, which says whether anything is wrong.
pub fn summary(severity: Severity, headline: &str, details: &[String]) -> Html {
    html! {
        section.summary.(severity.class()) {
            h2 { (headline) }
            @for detail in details { div { (detail) } }
        }
    }
}

/// Renders headline figures as tiles, one for each pair of a caption and a value.
pub fn tiles(tiles: &[(&str, String)]) -> Html {
    html! { section.tiles { @for (caption, value) in tiles { div { b { (value) } span { (caption) } } } } }
}

/// Renders a heading and a table. `head` holds the header cells.
pub fn table(title: &str, head: Html, rows: Html) -> Html {
    html! { h2 { (title) } table { thead { tr { (head) } } tbody { (rows) } } }
}

/// Renders the last row of a table of regions, which says that `count` more regions are not shown. The row
/// spans `columns` columns. Renders nothing if `count` is 0.
pub fn omitted_regions_row(count: usize, columns: usize) -> Html {
    let text = html! { "and " (count) " more: " code { "tinykv-ctl region list" } };
    html! { @if count > 0 { tr { td.none colspan=(columns) { (text) } } } }
}

/// Links `text` to the status page at `address`, unless the address is empty. The link has the scheme of the
/// current page, because either all servers of a cluster use TLS or none does.
pub fn link(text: &str, address: &str) -> Html {
    html! { @if address.is_empty() { span { (text) } } @else { a href={"//" (address) "/"} { (text) } } }
}

/// Renders one segment of a horizontal bar. Its share of the bar's width is `part / whole`.
pub fn bar_part(class: &str, part: u64, whole: u64) -> Html {
    html! { i.(class) style=(format!("width:{:.1}%", 100.0 * part as f64 / whole.max(1) as f64)) {} }
}

/// Renders the key range of a region.
pub fn key_range(start: &[u8], end: &[u8]) -> Html {
    html! { (key_bound(start, "first")) " … " (key_bound(end, "last")) }
}

/// Renders the first 24 characters of a region's start or end key. An empty key means that there is no bound,
/// and is shown as the text in `unbounded`. A key in the encoding that transactions use is decoded, and
/// prefixed with `txn`.
pub fn key_bound(key: &[u8], unbounded: &str) -> Html {
    let decoded = transactional_key(key);
    let text = readable(decoded.as_deref().unwrap_or(key));
    let short: String = text.chars().take(24).collect();
    let ellipsis = if short.len() < text.len() { "…" } else { "" };
    html! {
        @if decoded.is_some() { small { "txn " } }
        @if key.is_empty() { em { (unbounded) } } @else { code { (short) (ellipsis) } }
    }
}

/// Formats a size in kB, MB or GB.
pub fn size(bytes: u64) -> String {
    match bytes {
        0 => "–".to_owned(),
        1..1_000_000 => format!("{} kB", group_digits(bytes.div_ceil(1000))),
        1_000_000..10_000_000_000 => format!("{} MB", group_digits(bytes / 1_000_000)),
        _ => format!("{} GB", group_digits(bytes / 1_000_000_000)),
    }
}

/// Formats a duration in its one or two largest units.
pub fn age(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Formats a number of milliseconds like [`age`].
pub fn age_ms(ms: u64) -> String {
    age(Duration::from_millis(ms))
}

/// Formats a number with its digits in groups of three.
pub fn group_digits(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_grouped_in_thousands() {
        assert_eq!(group_digits(0), "0");
        assert_eq!(group_digits(999), "999");
        assert_eq!(group_digits(1_234_567), "1\u{202f}234\u{202f}567");
    }

    #[test]
    fn keys_and_addresses_are_escaped() {
        assert_eq!(
            key_range(b"", b"<b>&\xff").into_string(),
            "<em>first</em> … <code>&lt;b&gt;&amp;\\xff</code>"
        );
        assert_eq!(
            key_bound(b"m\0\0\0\0\0\0\0\xf8", "first").into_string(),
            "<small>txn </small><code>m</code>"
        );
        assert_eq!(key_bound("ключ".as_bytes(), "first").into_string(), "<code>ключ</code>");
        assert_eq!(link("<", "\">").into_string(), "<a href=\"//&quot;&gt;/\">&lt;</a>");
    }

    /// Tests that no column in the status pages' CSS has a minimum width that would overflow the narrowest
    /// phones, which are 320 pixels (20rem) wide.
    #[test]
    fn css_columns_fit_a_phone_screen() {
        let columns: Vec<&str> = STYLE.split("minmax(").skip(1).collect();
        assert!(!columns.is_empty());
        for column in columns {
            let min_width = column.split(',').next().unwrap_or_default().strip_suffix("rem");
            let min_width = min_width.and_then(|min_width| min_width.parse::<f64>().ok());
            assert!(
                column.starts_with("min(100%") || min_width.is_some_and(|min_width| min_width < 18.0),
                "{column}"
            );
        }
    }
}
