//! The figures about all submissions on the class page: their outcomes, the median and a histogram.

use maud::{Markup, html};

use crate::class::entry::Entry;
use crate::results::store::Standing;

/// Number of bars in the histogram of points.
const HISTOGRAM_BARS: u32 = 10;

/// Renders the overview section of the instructor's HTML report on a class. It shows the number of
/// submissions with each outcome, and a histogram of their points.
pub fn render(entries: &[Entry]) -> Markup {
    let mut shares: Vec<u32> = entries.iter().filter_map(Entry::percent).collect();
    shares.sort_unstable();
    let median = shares.get(shares.len() / 2).copied().unwrap_or(0);
    let count = |status: Standing| {
        entries.iter().filter_map(Entry::grade).filter(|(grade, _)| grade.status == status).count()
    };
    let tiles = [
        (entries.len(), "submissions", ""),
        (count(Standing::Full), "full points", "good"),
        (count(Standing::Partial), "points missing", "mild"),
        (count(Standing::Broken), "do not compile", "bad"),
        (count(Standing::Rejected), "rejected", "bad"),
        (entries.len() - shares.len(), "not graded", "bad"),
    ];
    let bars: Vec<usize> = (0..=HISTOGRAM_BARS)
        .map(|n| shares.iter().filter(|share| **share * HISTOGRAM_BARS / 100 == n).count())
        .collect();
    let highest = bars.iter().max().copied().unwrap_or(0).max(1);
    html! {
        ul.tiles {
            @for (n, (count, what, style)) in tiles.iter().enumerate() {
                @if n < 2 || *count > 0 { li class=(style) { strong { (count) } " " (what) } }
            }
            li { strong { (median) " %" } " median score" }
        }
        figure.points {
            ol {
                @for (n, count) in bars.iter().enumerate() {
                    li style=(format!("--share: {}%", count * 100 / highest)) {
                        span.count { @if *count > 0 { (count) } }
                        span.bar {}
                        span.from { (n as u32 * 100 / HISTOGRAM_BARS) }
                    }
                }
            }
            figcaption { "The histogram shows how many submissions earned each percentage of the points. \
                 The last bar counts those with full points." }
        }
    }
}
