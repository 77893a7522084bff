//! Checks the book's colours: in every theme, text needs a contrast ratio of 4.5:1 against its background
//! (WCAG 2, level AA).

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// Minimum contrast ratio of text.
const CONTRAST_MIN: f64 = 4.5;

/// Each text colour of the book, with the background colours against which its contrast is checked. The names
/// are those of CSS variables, except for `code`, which stands for the background of code blocks.
const PAIRS: [(&str, &[&str]); 12] = [
    (
        "fg",
        &["bg", "quote-bg", "table-header-bg", "table-alternate-bg", "theme-popup-bg", "searchresults-li-bg"],
    ),
    ("links", &["bg", "quote-bg", "table-header-bg", "table-alternate-bg", "code"]),
    ("inline-code-color", &["code"]),
    ("sidebar-fg", &["sidebar-bg"]),
    ("sidebar-active", &["sidebar-bg"]),
    ("searchbar-fg", &["searchbar-bg"]),
    ("searchresults-header-fg", &["bg"]),
    ("blockquote-note-color", &["bg"]),
    ("blockquote-tip-color", &["bg"]),
    ("blockquote-important-color", &["bg"]),
    ("blockquote-warning-color", &["bg"]),
    ("blockquote-caution-color", &["bg"]),
];

/// Each theme with its style sheet for syntax highlighting. The last is the dark theme for readers without
/// JavaScript.
const THEMES: [(&str, &str); 6] = [
    (".light", "highlight.css"),
    (".rust", "highlight.css"),
    (".navy", "tomorrow-night.css"),
    (".coal", "tomorrow-night.css"),
    (".ayu", "ayu-highlight.css"),
    ("@dark", "tomorrow-night.css"),
];

type Colours = BTreeMap<String, String>;

/// Returns one message for each pair of colours with too little contrast in the book in `out`.
pub fn check_contrast(out: &Path) -> Result<Vec<String>> {
    let read = |file: &str| {
        fs::read_to_string(out.join(file)).with_context(|| format!("the built book does not contain {file}"))
    };
    // The book's own style sheet comes last, so it overrides mdBook's.
    let sheets = [read("css/variables.css")?, read("book.css")?];
    let mut problems = Vec::new();
    for (theme, highlight) in THEMES {
        let mut colours = Colours::new();
        sheets.iter().for_each(|sheet| colours.extend(colour_variables(sheet, theme)));
        colours.insert("code".to_owned(), code_background(&read(highlight)?)?);
        for (text, backgrounds) in PAIRS {
            for background in backgrounds {
                let contrast =
                    contrast_ratio(parse_colour(&colours, text)?, parse_colour(&colours, background)?);
                if contrast < CONTRAST_MIN {
                    problems.push(format!(
                        "theme {theme}: {text} on {background} has a contrast ratio of {contrast:.1}, below the \
                         minimum of {CONTRAST_MIN}"
                    ));
                }
            }
        }
    }
    Ok(problems)
}

/// Returns the colour variables that `sheet` sets for `theme`.
fn colour_variables(sheet: &str, theme: &str) -> Colours {
    let mut colours = Colours::new();
    let mut is_dark = false;
    for block in sheet.split('}') {
        let Some((before, body)) = block.rsplit_once('{') else {
            is_dark = false;
            continue;
        };
        is_dark |= before.contains("prefers-color-scheme: dark");
        let selectors = before.rsplit(['{', '/', ';']).next().unwrap_or_default();
        let applies_to_theme = match theme {
            "@dark" => is_dark,
            _ => !is_dark && selectors.split(',').any(|selector| selector.trim() == theme),
        };
        let declarations = body.split(';').filter_map(|line| line.trim().strip_prefix("--")?.split_once(':'));
        colours.extend(
            declarations
                .filter(|_| applies_to_theme)
                .map(|(name, value)| (name.to_owned(), value.trim().to_owned())),
        );
    }
    colours
}

fn code_background(sheet: &str) -> Result<String> {
    let block = sheet.split(".hljs {").nth(1).context("the highlighting stylesheet has no `.hljs` rule")?;
    let background = block.split("background:").nth(1).and_then(|rest| rest.split(';').next());
    Ok(background
        .context("the `.hljs` rule of the highlighting stylesheet sets no background")?
        .trim()
        .to_owned())
}

fn parse_colour(colours: &Colours, name: &str) -> Result<[f32; 4]> {
    let text = colours.get(name).with_context(|| format!("the theme does not define the colour {name}"))?;
    let colour = csscolorparser::parse(text)
        .with_context(|| format!("the theme's colour {name} has the invalid value {text}"))?;
    Ok(colour.to_linear_rgba())
}

/// Returns the contrast ratio of two colours as WCAG 2 defines it, between 1 and 21.
fn contrast_ratio(a: [f32; 4], b: [f32; 4]) -> f64 {
    let luminance = |[red, green, blue, _]: [f32; 4]| {
        0.2126 * f64::from(red) + 0.7152 * f64::from(green) + 0.0722 * f64::from(blue)
    };
    let (a, b) = (luminance(a), luminance(b));
    (a.max(b) + 0.05) / (a.min(b) + 0.05)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contrast_ratio_matches_wcag() {
        let ratio = |a: &str, b: &str| {
            let linear = |text: &str| csscolorparser::parse(text).unwrap().to_linear_rgba();
            (contrast_ratio(linear(a), linear(b)) * 10.0).round() / 10.0
        };
        assert_eq!(ratio("#000", "#fff"), 21.0);
        assert_eq!(ratio("#777", "#fff"), 4.5);
        assert_eq!(ratio("rgb(43, 121, 162)", "rgb(22, 25, 35)"), 3.6);
    }

    #[test]
    fn colour_variables_are_read_separately_for_each_theme() {
        let sheet = "/* Themes */\n.light, html:not(.js) { --bg: #fff; --fg: #000; }\n.navy { --bg: #111; }\n\
                     @media (prefers-color-scheme: dark) {\n html:not(.js) { --bg: #222; }\n}\n.rust { --bg: #333; }";
        let background = |theme: &str| colour_variables(sheet, theme).get("bg").cloned();
        assert_eq!(background(".light").as_deref(), Some("#fff"));
        assert_eq!(background(".navy").as_deref(), Some("#111"));
        assert_eq!(background("@dark").as_deref(), Some("#222"));
        assert_eq!(background(".rust").as_deref(), Some("#333"));
    }
}
