//! Draws the results of a benchmark as an SVG bar chart that the book can show.
//!
//! The chart is one column of panels, narrow enough for a phone. Each panel has its own scale, so every bar
//! is labelled with its value. The text has the colour of the surrounding page, and the bars have colours
//! that are visible on both light and dark backgrounds.

use std::io;
use std::path::Path;

/// The width of the chart. Like all lengths here, it is in pixels.
const WIDTH: u32 = 320;
/// The width in pixels of the chart's left column, which holds a label for each group of bars.
const LABELS: u32 = 84;
/// The length in pixels of the longest bar in a panel. The space to its right is reserved for printing the
/// bar's value.
const BAR_MAX: u32 = 178;
/// The height of a line of text or a bar, including the space below it.
const ROW: u32 = 15;
/// The colours of the bars, one for each entry in the legend. If the legend has more entries, the colours
/// repeat.
const COLOURS: [&str; 5] = ["#2a7de1", "#e08a1e", "#8a8f98", "#2f9e6e", "#c45ab3"];

/// A bar chart.
pub struct Chart {
    /// The measured quantity and its unit, such as `Operations per second`.
    pub title: String,
    /// All bars of the chart. Each bar names its panel, its group and its legend entry (series). Panels,
    /// groups and series are drawn in the order in which this list first names them.
    pub bars: Vec<Bar>,
}

/// One bar of the chart: a measured value, and the labels that determine where and in which colour it is
/// drawn.
pub struct Bar {
    /// The heading of the bar's panel, such as `put`. The bars of a panel share a scale.
    pub panel: String,
    /// The label of the bar's group within the panel, such as `64 clients`. About 12 characters fit.
    pub group: String,
    /// The bar's name in the legend, such as `etcd`. It determines the colour.
    pub series: String,
    /// The measured value, which must not be negative.
    pub value: f64,
}

impl Chart {
    /// Writes the chart to `file`, and creates the file's directory if necessary.
    ///
    /// # Errors
    /// The file cannot be written. The message names it.
    pub fn save(&self, file: &Path) -> io::Result<()> {
        let created = file.parent().map_or(Ok(()), std::fs::create_dir_all);
        created.and_then(|()| std::fs::write(file, self.svg())).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot write the chart {}: {error}", file.display()))
        })
    }

    fn svg(&self) -> String {
        let series = split(&self.bars, |bar| &bar.series).into_iter().map(|(name, _)| name).collect();
        let mut canvas = Canvas { series, elements: String::new(), y: 0 };
        canvas.heading(&self.title);
        canvas.legend();
        for (name, bars) in split(&self.bars, |bar| &bar.panel) {
            canvas.y += ROW / 2;
            canvas.heading(name);
            canvas.panel(&bars);
        }
        let Canvas { elements, y, .. } = canvas;
        // The background has a margin of 8 on each side.
        let (width, height) = (WIDTH + 16, y + 16);
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"-8 -8 {width} {height}\" width=\"{width}\" \
             class=\"narrow\" role=\"img\" font-family=\"sans-serif\" font-size=\"12\" fill=\"currentColor\">\n\
             <title>{}</title>\n\
             <rect class=\"background\" x=\"-8\" y=\"-8\" width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
             {elements}</svg>\n",
            escape(&self.title)
        )
    }
}

/// A chart that is being drawn from top to bottom.
struct Canvas<'a> {
    /// The names in the chart's legend. A name's position in this list selects the colour of its bars.
    series: Vec<&'a str>,
    elements: String,
    /// The y coordinate, in pixels, of the top of the next row to draw.
    y: u32,
}

impl Canvas<'_> {
    fn heading(&mut self, text: &str) {
        self.text(0, r#" font-size="13" font-weight="bold""#, text);
        self.y += ROW * 4 / 3;
    }

    fn legend(&mut self) {
        for name in self.series.clone() {
            self.rectangle(0, ROW - 3, name);
            self.text(ROW + 3, "", name);
            self.y += ROW;
        }
    }

    fn panel(&mut self, bars: &[&Bar]) {
        let highest = bars.iter().map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
        for (name, group) in split(bars.iter().copied(), |bar| &bar.group) {
            self.text(LABELS - 8, r#" text-anchor="end""#, name);
            for bar in group {
                let length = (bar.value / highest * f64::from(BAR_MAX)).round() as u32;
                self.rectangle(LABELS, length, &bar.series);
                self.text(LABELS + length + 4, "", &with_commas(bar.value));
                self.y += ROW;
            }
            self.y += ROW / 3;
        }
    }

    /// Draws a rectangle that starts at `x` in the current row of the chart. It gets the colour of the legend
    /// entry `series`.
    fn rectangle(&mut self, x: u32, width: u32, series: &str) {
        let number = self.series.iter().take_while(|name| **name != series).count();
        let (y, height, colour) = (self.y + 2, ROW - 3, COLOURS[number % COLOURS.len()]);
        self.elements +=
            &format!("<rect x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" fill=\"{colour}\"/>\n");
    }

    /// Draws `text` at `x` in the current row of the chart, as an SVG text element with the extra
    /// `attributes`.
    fn text(&mut self, x: u32, attributes: &str, text: &str) {
        let baseline = self.y + ROW - 3;
        self.elements += &format!("<text x=\"{x}\" y=\"{baseline}\"{attributes}>{}</text>\n", escape(text));
    }
}

/// Groups `bars` by the value that `key` returns for them. The groups are in the order in which their keys
/// first appear.
fn split<'a>(
    bars: impl IntoIterator<Item = &'a Bar>,
    key: impl Fn(&'a Bar) -> &'a str,
) -> Vec<(&'a str, Vec<&'a Bar>)> {
    let mut lists: Vec<(&str, Vec<&Bar>)> = Vec::new();
    for bar in bars {
        match lists.iter_mut().find(|(name, _)| *name == key(bar)) {
            Some((_, list)) => list.push(bar),
            None => lists.push((key(bar), vec![bar])),
        }
    }
    lists
}

/// Rounds `value` to an integer, and formats it as in `16,817`.
fn with_commas(value: f64) -> String {
    let number = value.round() as u64;
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", with_commas(thousands as f64), number % 1000),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn svg(bars: &[(&str, &str, f64)]) -> String {
        let bar = |&(panel, series, value): &(&str, &str, f64)| Bar {
            panel: panel.into(),
            group: "1 client".into(),
            series: series.into(),
            value,
        };
        Chart { title: "a < b".into(), bars: bars.iter().map(bar).collect() }.svg()
    }

    /// Returns the length and the colour of each bar, from top to bottom.
    fn bars(svg: &str) -> Vec<(u32, &str)> {
        let lines = svg.lines().filter(|line| line.starts_with(&format!("<rect x=\"{LABELS}\"")));
        let fields = lines.map(|line| line.split('"').collect::<Vec<_>>());
        fields.map(|fields| (fields[5].parse().unwrap(), fields[9])).collect()
    }

    #[test]
    fn each_panel_has_its_own_scale_and_a_series_keeps_its_colour() {
        let svg = svg(&[("put", "ours", 10.0), ("get", "etcd", 1_002_030.4), ("put", "etcd", 5.0)]);
        assert_eq!(bars(&svg), [(BAR_MAX, COLOURS[0]), (BAR_MAX / 2, COLOURS[1]), (BAR_MAX, COLOURS[1])]);
        assert!(svg.contains(">1,002,030</text>") && svg.contains("<title>a &lt; b</title>"), "{svg}");
    }

    #[test]
    fn a_panel_of_zeros_has_empty_bars() {
        assert_eq!(bars(&svg(&[("put", "ours", 0.0)])), [(0, COLOURS[0])]);
    }
}
