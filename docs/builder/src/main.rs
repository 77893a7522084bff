//! Builds the course book into `target/book`. Fails if a link is broken, or if the book is unreadable on a
//! phone or in a dark theme. Needs no network.
//!
//! The Markdown sources are copied to `target/book-src` and preprocessed there, to add the features that
//! mdBook lacks:
//!
//! - A link to a source file outside `docs/src`, such as `../../raft/src/election.rs#campaign`, becomes a
//!   link to a page with that source, at the line that defines `campaign`.
//! - An image `![text](img/name.svg)` is inlined, so that it uses the colours of the theme. With
//!   `name.svg#part`, its mark `part` is shown.
//! - In the reference tree, the excerpts and tables are generated again, in case `make pages` has not run.
//! - A block marked `text,report` wraps to the width of the screen. See [`report`].
//! - The search omits hints and answers. See [`search`].
//!
//! Students may restructure their code, so in a student tree a link to an item that no longer exists is not
//! an error. The stamper has already removed the links to files that it leaves out.

mod check;
mod contrast;
mod pages;
mod phone;
mod report;
mod search;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use course::tree;

fn main() -> ExitCode {
    let checks_phone_layout = std::env::args().any(|argument| argument == "--phone");
    match build(checks_phone_layout) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("book: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Builds and checks the book. With `checks_phone_layout`, also checks the layout in a browser.
fn build(checks_phone_layout: bool) -> Result<()> {
    let root = find_root()?;
    let docs = root.join("docs");
    let copy = root.join("target/book-src");
    let out = root.join("target/book");
    for dir in [&copy, &out] {
        if dir.exists() {
            fs::remove_dir_all(dir).with_context(|| format!("cannot clear {}", dir.display()))?;
        }
    }
    copy_tree(&docs.join("src"), &copy.join("src"))?;
    for file in ["book.toml", "book.css"] {
        fs::copy(docs.join(file), copy.join(file)).with_context(|| format!("cannot copy docs/{file}"))?;
    }

    let mut sources = pages::Sources::new(&root);
    let (mut problems, mut names) = (Vec::new(), Vec::new());
    let files = tree::names(&copy.join("src"), &[])?;
    for name in files.iter().filter(|name| name.extension().is_some_and(|extension| extension == "md")) {
        names.push(name.with_extension("html").display().to_string());
        let page = copy.join("src").join(name);
        let text = course::read_text(&page)?;
        let preprocessed =
            pages::preprocess_page(&root, &copy.join("src"), &page, &text, &mut sources, &mut problems)?;
        fs::write(&page, preprocessed)?;
    }
    search::render_book(&copy)?;
    sources.write(&out)?;

    problems.extend(check::find_broken_links(&out)?);
    problems.extend(contrast::check_contrast(&out)?);
    if checks_phone_layout {
        names.retain(|name| out.join(name).exists());
        match phone::check_phone_layout(&out, &names)? {
            Some(layout_problems) => problems.extend(layout_problems),
            None if std::env::var_os("TINYKV_NO_SKIPS").is_some() => {
                bail!("the phone check needs Chromium: install it")
            }
            None => println!("SKIPPED: the check at phone width, because Chromium is not installed"),
        }
    }
    if !problems.is_empty() {
        for problem in &problems {
            eprintln!("{problem}");
        }
        bail!("the book failed {} checks: see the messages above", problems.len());
    }
    println!("book: target/book/index.html");
    Ok(())
}

/// Returns the workspace root: the nearest ancestor directory that contains `docs/book.toml`.
fn find_root() -> Result<PathBuf> {
    let current_dir = std::env::current_dir()?;
    let found = current_dir.ancestors().find(|dir| dir.join("docs/book.toml").exists());
    found.map(Path::to_owned).context(
        "cannot find docs/book.toml in this folder or its parents: run this command inside the repository",
    )
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
