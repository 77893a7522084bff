//! Generates parts of pages from the code that they describe, so that they cannot become outdated.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use labs::manifest::Course;
use labs::syntax::Crates;
use labs::{holes, rules};

const OPEN: &str = "<!-- generated: ";
const CLOSE: &str = " -->";

/// Returns `text` with every marker `<!-- generated: what -->` replaced by the generated content.
pub fn expand_markers(root: &Path, text: &str) -> Result<String> {
    let part = text.split_once(&format!("{OPEN}holes ")).and_then(|(_, rest)| rest.split_once(CLOSE));
    let text = match part {
        Some((id, _)) => &holes::expand(root, &Crates::find(root)?, Course::load(root)?.part(id)?, text)?,
        None => text,
    };
    let mut done = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(OPEN) {
        let (before, after) = (&rest[..at], &rest[at + OPEN.len()..]);
        let (what, after) = after.split_once(CLOSE).context(
            "a page of the book has a `<!-- generated:` comment without an end: close it with `-->`",
        )?;
        done.push_str(before);
        done.push_str(&generate(root, what)?);
        rest = after;
    }
    done.push_str(rest);
    Ok(done)
}

fn generate(root: &Path, what: &str) -> Result<String> {
    match what.split_once(' ') {
        Some(("file", path)) => Ok(generated_file(root, path)),
        Some(("summary", path)) => Ok(summary(&generated_file(root, path)).to_owned()),
        None if what == "rules" => rules::sections(root),
        _ => bail!(
            "unknown mark `<!-- generated: {what} -->`: use `holes PART`, `rules`, `file PATH` or `summary PATH`"
        ),
    }
}

/// Returns the Markdown `report` without its last block, which is the table of its details.
fn summary(report: &str) -> &str {
    report.trim_end().rsplit_once("\n\n").map_or(report, |(summary, _)| summary)
}

/// Returns the contents of a generated file, such as the one that `make bugs` writes. If the file cannot be
/// read, returns a Markdown note that says that it does not exist yet.
fn generated_file(root: &Path, path: &str) -> String {
    let missing = |_| format!("*The generated file `{path}` does not exist yet.*");
    fs::read_to_string(root.join(path)).unwrap_or_else(missing)
}
