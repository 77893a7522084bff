//! Generates the book page that lists the correctness rules that the tests check. The rules are read from the
//! checkers' source code, and each gets one section.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};

/// The source files that declare the correctness rules that the tests check.
pub const RULES: &[&str] = &[
    "tests/raft/src/check/rules.rs",
    "tests/raft/src/sim/laws.rs",
    "tests/cluster/src/check/rules.rs",
    "tests/cluster/src/sim/world/laws.rs",
    "tests/client/src/rules.rs",
];

/// Returns Markdown for the book's page on the correctness rules that the tests check. Each rule declared in
/// one of the [`RULES`] files that `read` finds gets one section.
pub(crate) fn sections(read: &dyn Fn(&Path) -> Result<String>) -> Result<String> {
    let mut sections = String::new();
    for path in RULES {
        let Ok(source) = read(Path::new(path)) else { continue };
        for rule in parse(&source).with_context(|| format!("cannot parse the `rules!` block in {path}"))? {
            let _ = write!(
                sections,
                "<a id=\"{}\"></a>\n\n### {}: {}\n\nA rule of strength *{}* ({}; found by the {} checks)\n\n\
                 Promised: {}\n\nRisk: {}\n\n",
                rule.id.to_lowercase(),
                rule.id,
                rule.title,
                rule.strength.to_lowercase(),
                link_references(&rule.section),
                rule.layer,
                to_sentence(&rule.promised),
                to_sentence(&rule.why),
            );
        }
    }
    Ok(sections)
}

/// A correctness rule that the tests check, as parsed from the source file that declares it.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// The rule's id, as in `R13`.
    pub id: String,
    /// The rule's short title.
    pub title: String,
    /// The rule's category, which determines whether a violation fails a run: `Safety`, `Contract`,
    /// `Liveness` or `Should`.
    pub strength: String,
    /// The kind of check that detects a violation of the rule, such as `invariant` or `liveness`.
    pub layer: String,
    /// The sections of the book or the paper that state the rule.
    pub section: String,
    /// The statement of the rule: the behavior that it requires of every correct implementation.
    pub promised: String,
    /// The consequences of violating the rule.
    pub why: String,
}

/// Parses the entries of the `rules! { .. }` block in `source`, in order.
pub fn parse(source: &str) -> Result<Vec<Rule>> {
    let mut found = Vec::new();
    for item in syn::parse_file(source)?.items {
        if let syn::Item::Macro(item) = item
            && item.mac.path.segments.last().is_some_and(|name| name.ident == "rules")
        {
            found.extend(item.mac.parse_body_with(parse_entries)?);
        }
    }
    Ok(found)
}

/// Parses any number of entries of the form `NAME "id" Strength "layer" "section" "title" promised "..." why
/// "..."`.
fn parse_entries(input: syn::parse::ParseStream<'_>) -> syn::Result<Vec<Rule>> {
    let mut found = Vec::new();
    while !input.is_empty() {
        let word = || input.parse::<syn::Ident>().map(|word| word.to_string());
        let text = || input.parse::<syn::LitStr>().map(|text| text.value());
        let _name = word()?;
        let (id, strength, layer, section, title) = (text()?, word()?, text()?, text()?, text()?);
        let _promised = word()?;
        let promised = text()?;
        let _why = word()?;
        found.push(Rule { id, title, strength, layer, section, promised, why: text()? });
    }
    Ok(found)
}

/// Formats a rule's comma-separated references as Markdown. A reference to a book page, such as
/// `2a-election.md#terms`, becomes a link. A reference to the Raft paper, such as `§5.3`, stays plain text.
fn link_references(sections: &str) -> String {
    let link = |section: &str| match section.split_once(".md") {
        Some((page, topic)) => format!("[{page}{topic}]({section})"),
        None => section.to_owned(),
    };
    sections.split(", ").map(link).collect::<Vec<_>>().join(", ")
}

/// Capitalizes `text` and ends it with a full stop.
fn to_sentence(text: &str) -> String {
    let mut letters = text.trim_end_matches('.').chars();
    letters.next().map_or(String::new(), |first| format!("{}{}.", first.to_uppercase(), letters.as_str()))
}
