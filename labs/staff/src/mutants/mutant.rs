//! A mutant: a function of the reference with one small change, made by machine.

use std::path::Path;

use anyhow::{Context, Result};

use super::legal::{Later, List};
use super::operators::{self, Change};
use super::owned;
use crate::planted;
use crate::zoo::replace;
use labs::stamp::Stamper;

/// A function with one change.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// Its number in this build, from 1.
    pub number: u16,
    /// The part that must fail with it.
    pub part: String,
    /// The function.
    pub path: String,
    /// What kind of change it is.
    pub operator: &'static str,
    /// The whole body.
    pub body: String,
    /// The lines that change: as many as it takes to stand only once in the reference's body.
    pub find: String,
    /// What they change to.
    pub replace: String,
}

impl Mutant {
    fn new(part: &str, path: &str, text: &str, change: &Change) -> Mutant {
        let edit = &change.edit;
        let line_of = |at: usize| text[..at].rfind('\n').map_or(0, |end| end + 1);
        let mut start = line_of(edit.range.start);
        let end = text[edit.range.end..].find('\n').map_or(text.len(), |more| edit.range.end + more);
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

    /// What it is, whatever its number.
    pub fn key(&self) -> String {
        blake3::hash(format!("{}\n{}", self.path, self.body).as_bytes()).to_hex()[..16].to_owned()
    }
}

/// All mutants of the reference, in the order of the course. The compiler has not seen them yet.
pub fn all(root: &Path, stamper: &Stamper) -> Result<Vec<Mutant>> {
    let owned = owned::owned(root, stamper)?;
    let mut all = Vec::new();
    for part in &stamper.course().parts {
        let later = List::read(root, &part.id)?.later;
        for path in owned.iter().filter(|(_, of)| **of == part.id).map(|(path, _)| path) {
            let place = stamper.crates().locate(path)?;
            let text = stamper.read(&place.file)?;
            let item: syn::ImplItemFn =
                syn::parse_str(&text[place.item]).with_context(|| format!("`{path}` is no function"))?;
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
