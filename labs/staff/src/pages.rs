//! `make pages`: rewrites the generated text in the book's pages, or checks that it is current.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use course::tree;
use stamper::pages;

/// Rewrites the stale pages of the tree at `root`. With `check_only`, it lists them instead, and returns the exit
/// status 1 if there are any.
pub fn run(root: &Path, check_only: bool) -> Result<u8> {
    let mut stale = 0;
    for page in tree::names(root, &[])? {
        if !page.starts_with(pages::FOLDER) || page.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        let (name, text) = (page.display(), course::read_text(root.join(&page))?);
        ensure!(!text.contains("\n<<<<<<< "), "{name} has a merge conflict: resolve it first");
        let current = pages::refresh(root, &page, &text).with_context(|| format!("in {name}"))?;
        if current.lines().eq(text.lines()) {
            continue;
        }
        stale += 1;
        if check_only {
            println!("  ✘ the generated text of {name} is stale: run `make pages`, and commit the page");
        } else {
            std::fs::write(root.join(&page), current).with_context(|| format!("cannot write {name}"))?;
            println!("  rewrote {name}");
        }
    }
    println!("pages: {stale} {}", if check_only { "stale" } else { "rewritten" });
    Ok(u8::from(check_only && stale > 0))
}
