//! Generates the mutants for mutation testing. A mutant is a function of the course's reference solution with
//! one small change, which the tests should catch.

use std::path::Path;

use anyhow::{Context, Result};
use stamper::Stamper;

use super::legal::{Later, Legal, List, bare};
use super::operators::{self, Change};
use super::owned;
use crate::planted;
use crate::switchable::replace;

/// A mutant: a function of the reference solution with one small change, which the tests should detect.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The number that activates the mutant in this build, counted from 1.
    pub number: u16,
    /// The course part whose tests must fail with this mutant.
    pub part: String,
    /// The Rust path of the mutated function, such as `raft::log::RaftLog::term`.
    pub path: String,
    /// The name of the mutation operator.
    pub operator: &'static str,
    /// The source text of the function's whole body, with the mutation applied.
    pub body: String,
    /// The text to find in the original function body and replace with `replace`, to get this mutant. It
    /// consists of the lines that change. Preceding lines are added if needed to make the text unique in the
    /// function.
    pub find: String,
    /// The text that replaces `find` in the mutated body.
    pub replace: String,
}

impl Mutant {
    fn new(part: &str, path: &str, text: &str, change: &Change) -> Mutant {
        let edit = &change.edit;
        let line_of = |at: usize| text[..at].rfind('\n').map_or(0, |end| end + 1);
        let mut start = line_of(edit.range.start);
        let end = text[edit.range.end..].find('\n').map_or(text.len(), |length| edit.range.end + length);
        while start > 0 && replace(text, &text[start..end], "").is_err() {
            start = line_of(start - 1);
        }
        let after = format!("{}{}{}", &text[start..edit.range.start], edit.text, &text[edit.range.end..end]);
        Mutant {
            number: 0,
            part: part.into(),
            path: path.into(),
            operator: change.operator,
            body: format!("{}{}{}", &text[..edit.range.start], edit.text, &text[edit.range.end..]),
            find: text[start..end].trim().into(),
            replace: after.trim().into(),
        }
    }

    /// Returns a key that identifies the mutant across builds.
    pub fn key(&self) -> String {
        blake3::hash(format!("{}\n{}", self.path, self.body).as_bytes()).to_hex()[..16].to_owned()
    }
}

/// Returns all mutants of the reference solution in the order of the course's parts, including those that do
/// not compile.
pub fn all(root: &Path, stamper: &Stamper) -> Result<Vec<Mutant>> {
    let owned = owned::owned(root, stamper)?;
    let mut all = Vec::new();
    for part in &stamper.course().parts {
        let later = List::read(root, &part.id)?.later;
        for path in owned.iter().filter(|(_, owner)| **owner == part.id).map(|(path, _)| path) {
            let place = stamper.crates().locate(path)?;
            let text = stamper.read(&place.file)?;
            let item: syn::ImplItemFn = syn::parse_str(&text[place.item]).with_context(|| {
                format!("cannot generate mutants of `{path}`: only functions can be mutated")
            })?;
            let body = planted::body(stamper, path)?;
            let later: Vec<&Later> = later.iter().filter(|later| later.path == *path).collect();
            for change in operators::changes(&body, &item.sig)? {
                let mut mutant = Mutant::new(&part.id, path, &body, &change);
                for later in &later {
                    if later.covers(&body, &mutant.body).with_context(|| path.clone())? {
                        mutant.part.clone_from(&later.part);
                    }
                }
                all.push(mutant);
            }
        }
    }
    for (number, mutant) in (1..).zip(&mut all) {
        mutant.number = number;
    }
    Ok(all)
}

/// Returns those of the generated `mutants` that `entry` describes. An entry comes from a file in
/// `labs/mutants`, and declares that certain changes to a function leave it correct.
///
/// # Errors
/// Fails if the entry is stale: the function has changed, or the mutation tool does not generate one of the
/// listed changes.
pub fn listed<'a>(entry: &Legal, stamper: &Stamper, mutants: &'a [Mutant]) -> Result<Vec<&'a Mutant>> {
    let body = planted::body(stamper, &entry.path)?;
    let find = |replacement: &String| {
        let mutated_body = bare(&replace(&body, &entry.find, replacement)?);
        let same = |mutant: &&Mutant| mutant.path == entry.path && bare(&mutant.body) == mutated_body;
        mutants.iter().find(same).with_context(|| {
            format!(
                "no generated mutant puts `{replacement}` in place of `{}`: correct or remove this entry in \
                 labs/mutants",
                entry.find
            )
        })
    };
    entry.replace.iter().map(find).collect()
}

/// Formats `mutant` as a TOML entry for `labs/mutants`, the list of mutants whose change is harmless. The
/// entry's `why` field is left empty, for a maintainer to explain why the change is not a bug.
pub fn entry(mutant: &Mutant) -> String {
    let Mutant { path, find, replace, operator, .. } = mutant;
    format!(
        "# {operator}\n[[mutant]]\npath = \"{path}\"\nfind = '''\n{find}'''\nreplace = ['''\n{replace}''']\nwhy = \"\"\n"
    )
}
