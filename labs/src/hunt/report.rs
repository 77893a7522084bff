//! The texts that a hunt prints, and the files with its run.

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result};
use verdict::{EventKind, Finding, Trace};

use super::catalog::Hunt;
use super::check::Outcome;
use super::copy;
use crate::grade::build::CompileErrors;
use crate::report::explain;
use crate::report::text::{BAD, GOOD, Page, paint, sanitize, width, wrap};

/// Returns the report of `outcome`, and writes its run into the hunt's copy.
pub(super) fn report(hunt: &Hunt, outcome: Outcome) -> Result<String> {
    let (mut page, copy) = (Page::new(width()), copy::folder(&hunt.name));
    let again = format!("make hunt HUNT={}", hunt.name);
    let heading = format!("{}: {outcome}", hunt.name);
    let (mut finding, trace) = match outcome {
        Outcome::Broken(errors) => return Ok(compile_errors(&copy, errors)),
        Outcome::Solved => return Ok(format!("{}\n{}", paint(GOOD, heading), explanation(hunt))),
        Outcome::Unchecked(finding) => {
            wrap(&heading, width()).iter().for_each(|line| page.line(&paint(BAD, line)));
            page.item("seen", &sanitize(&finding.seen));
            page.item("next", &format!("correct your own files until `make project{}` passes", hunt.part));
            page.command("then", &format!("{again} RESTART=1"));
            return Ok(page.text);
        }
        Outcome::Harm(finding, trace) | Outcome::Hidden(finding, trace) | Outcome::Unsafe(finding, trace) => {
            (finding, trace)
        }
    };
    finding.seen = with_paths_in(&copy, &finding.seen);
    wrap(&heading, width()).iter().for_each(|line| page.line(&paint(BAD, line)));
    page.item("seen", &sanitize(&finding.seen));
    let trace = harm_only(Trace { title: hunt.name.clone(), replay: again.clone(), ..trace }, finding);
    for (label, file, text) in [
        ("picture", "run.html", crate::trace::render(&trace)),
        ("events", "run.txt", crate::trace::text(&trace)),
    ] {
        let file = copy.join(file);
        std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        page.command(label, &file.to_string_lossy());
    }
    page.item("code", &format!("read and edit the copy in {}, not your own files", copy.display()));
    page.command("replay", &again);
    page.command("hint", &format!("{again} HINT=1"));
    page.command("method", "docs/src/hunts.md");
    Ok(page.text)
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Broken(_) => write!(f, "the copy does not compile"),
            Outcome::Harm(finding, _) => write!(f, "{}", harm(finding)),
            Outcome::Hidden(finding, _) => write!(f, "not solved: in another run, {}", harm(finding)),
            Outcome::Unsafe(finding, _) => {
                write!(f, "not solved: a run breaks the rule \"{}\"", finding.title)
            }
            Outcome::Unchecked(_) => {
                write!(f, "not checked: the copied code fails many runs even without the bug")
            }
            Outcome::Solved => write!(f, "solved"),
        }
    }
}

/// Says what a user would notice of `finding`, which is that of a check of outcomes.
fn harm(finding: &Finding) -> &'static str {
    match (finding.layer.as_str(), finding.rule.as_str()) {
        ("history", _) => "a client got a wrong response",
        ("panic", _) | (_, "SC2") => "a node crashed",
        (_, "SC1") => "a store cannot restart",
        (_, "SX1") => "two replicas hold different data",
        (_, "R5" | "L6") => "the peers applied different commands",
        _ => "the cluster does not recover",
    }
}

/// Reduces the findings of `trace` to what was seen of `finding`, without the rule and the advice.
fn harm_only(mut trace: Trace, finding: Finding) -> Trace {
    trace.events.retain(|event| !matches!(event.kind, EventKind::Violation(1..)));
    if let Some(violation) = trace.events.last_mut() {
        violation.text.clone_from(&finding.seen);
    }
    let (rule, title, section, promised, why) = Default::default();
    Trace { findings: vec![Finding { rule, title, section, promised, why, ..finding }], ..trace }
}

/// Makes the paths of source files in `text` lead into `copy`, so that a click does not open the student's own files.
fn with_paths_in(copy: &Path, text: &str) -> String {
    let is_path =
        |word: &str| ["raft/", "kv/", "scheduler/", "tests/"].iter().any(|top| word.starts_with(top));
    let words = text.split_inclusive([' ', '`']);
    words
        .map(|word| if is_path(word) { format!("{}/{word}", copy.display()) } else { word.to_owned() })
        .collect()
}

/// Formats `errors` with the paths of the files in `copy`, so that a click does not open the student's own files.
fn compile_errors(copy: &Path, mut errors: CompileErrors) -> String {
    for error in errors.errors.iter_mut().filter(|error| !error.at.is_empty()) {
        let at = copy.join(&error.at).to_string_lossy().into_owned();
        (error.rendered, error.at) = (error.rendered.replace(&error.at, &at), at);
    }
    explain::compile_errors(&errors, true, width())
}

fn explanation(hunt: &Hunt) -> String {
    let (mut page, text) = (Page::new(width()), &hunt.explanation);
    let items =
        [("cause", &text.cause), ("rule", &text.rule), ("lesson", &text.lesson), ("elsewhere", &text.report)];
    items.iter().filter(|(_, text)| !text.is_empty()).for_each(|(label, text)| page.item(label, text));
    page.text + "`make hunt` lists the other hunts."
}

/// Returns the first `count` hints of `hunt`.
pub(super) fn hints(hunt: &Hunt, count: usize) -> String {
    let mut page = Page::new(width());
    for (number, hint) in (1..=count).zip(&hunt.hints) {
        page.item(&format!("hint {number}"), &with_paths_in(&copy::folder(&hunt.name), hint));
    }
    if count < hunt.hints.len() {
        page.command("next hint", &format!("make hunt HUNT={} HINT={}", hunt.name, count + 1));
    }
    page.text
}
