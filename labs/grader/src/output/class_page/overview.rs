//! The figures on the class page: the outcomes of the submissions, and the median and a histogram of the students' results.

use maud::{Html, html};

use crate::class::entry::Entry;
use crate::results::store::Standing;

/// Number of bars in the histogram of points.
const HISTOGRAM_BARS: u32 = 10;

/// Renders the number of `entries` with each outcome, and the median and a histogram of `percents`, which are the students'
/// results in the gradebook.
pub fn render(entries: &[Entry], percents: &[f64]) -> Html {
    let mut sorted = percents.to_vec();
    sorted.sort_by(f64::total_cmp);
    // Rounding down shows only full points as 100. The small addend makes up for the error of a sum of decimals.
    let whole = |percent: f64| (percent + 1e-9) as u32;
    let middle = sorted.get(sorted.len().saturating_sub(1) / 2).zip(sorted.get(sorted.len() / 2));
    let median = middle.map(|(low, high)| whole((low + high) / 2.0));
    let shares = Vec::from_iter(sorted.iter().map(|percent| whole(*percent).min(100)));
    let count = |status: Standing| {
        entries.iter().filter_map(Entry::grade).filter(|(grade, _)| grade.status == status).count()
    };
    let tiles = [
        (entries.len(), "submissions", ""),
        (count(Standing::Full), "submissions with full points", "good"),
        (count(Standing::Partial), "with points missing", "mild"),
        (count(Standing::Broken), "do not compile", "bad"),
        (count(Standing::Rejected), "rejected", "bad"),
        (entries.iter().filter(|entry| entry.grade().is_none()).count(), "not graded", "bad"),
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
            @if let Some(median) = median { li { strong { (median) " %" } " median result of students" } }
        }
        figure.points {
            ol {
                @for (n, count) in bars.iter().enumerate() {
                    li style=(format!("--share: {}%", count * 100 / highest)) {
                        span.count { @if *count > 0 { (count) } }
                        span.bar {}
                        span.from { (n as u32 * 100 / HISTOGRAM_BARS) "%" }
                    }
                }
            }
            figcaption { "Students by their result in percent, after penalties and overrides. The bars and the median \
                 cover the " (shares.len()) " students whose cells are filled, and a team's submission counts for each member." }
        }
    }
}
