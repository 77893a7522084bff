//! Adapts the Markdown pages to a student tree: to its level, its code and the pages that it lacks.

use std::path::Path;

use anyhow::{Context, Result};
use course::manifest::Part;
use course::tree::{self, Content, Files};

use crate::level::OpenLevel;
use crate::{Stamper, dead_links, holes, pages, passages};

impl Stamper {
    /// Warns about each page that students will get incomplete, for example because it shows a renamed function.
    pub(super) fn warn_of_incomplete_pages(&self) -> Result<()> {
        let names = tree::names_of_course(&self.root, &self.settings.leave_out)?;
        for page in names.iter().filter(|file| is_page(file)) {
            if let Err(error) = pages::without_blocks(&self.read(page)?)
                .and_then(|text| pages::insert_excerpts(&self.root, page, &text))
            {
                anstream::eprintln!("warning: {} is incomplete: {error:#}", page.display());
            }
        }
        Ok(())
    }

    /// Removes the passages of the other level, and the generated blocks, which describe the reference tree and
    /// may be stale.
    pub(super) fn select_passages(&self, level: Option<&OpenLevel>, files: &mut Files) -> Result<()> {
        rewrite_pages(files, |page, text, _| {
            let part = self.course.parts.iter().find(|part| is_chapter(page, part));
            let is_open = |level: &OpenLevel| {
                part.is_none_or(|part| !level.guided.contains(&part.id))
                    && !level.guided_pages.iter().any(|name| page.ends_with(name))
            };
            passages::select(&pages::without_blocks(text)?, level.is_some_and(is_open))
        })
    }

    /// Generates the tasks of `parts` and the other requested text, and removes the links to files that are
    /// `left_out`. The code in `files` must be final, because the excerpts come from there.
    pub(super) fn complete_pages(
        &self,
        parts: &[&Part],
        left_out: &[String],
        files: &mut Files,
    ) -> Result<()> {
        let tree = holes::Tree {
            root: &self.root,
            crates: &self.crates,
            parts,
            is_open_level: self.level.is_some(),
        };
        rewrite_pages(files, |page, text, files| {
            let mut text = text.to_owned();
            for part in parts.iter().filter(|part| is_chapter(page, part)) {
                text = holes::insert_tasks(&tree, part, &text)?;
            }
            let read = |file: &Path| {
                let content =
                    files.get(file).with_context(|| format!("pages cannot show {}", file.display()))?;
                Ok(String::from_utf8(content.bytes.clone())?)
            };
            let text = pages::complete_for_students(page, &text, &read)?;
            Ok(dead_links::unlink(page, &dead_links::without_rows(page, &text, &self.unneeded), left_out))
        })?;
        drop_unused_images(files);
        Ok(())
    }
}

fn drop_unused_images(files: &mut Files) {
    let folder = Path::new(pages::FOLDER).join("img");
    let texts = files.iter().filter(|(file, _)| is_page(file));
    let text = String::from_iter(texts.map(|(_, content)| String::from_utf8_lossy(&content.bytes)));
    let is_named = |image: &Path| text.contains(&*image.file_name().unwrap_or_default().to_string_lossy());
    files.retain(|file, _| !file.starts_with(&folder) || is_named(file));
}

fn is_page(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}

fn is_chapter(page: &Path, part: &Part) -> bool {
    page == Path::new(pages::FOLDER).join(&part.handout)
}

/// Replaces each Markdown file with the result of `rewrite`, which gets its path, its text and all files.
fn rewrite_pages(files: &mut Files, rewrite: impl Fn(&Path, &str, &Files) -> Result<String>) -> Result<()> {
    for page in Vec::from_iter(files.keys().filter(|file| is_page(file)).cloned()) {
        let rewritten = || rewrite(&page, std::str::from_utf8(&files[&page].bytes)?, files);
        let text = rewritten().with_context(|| format!("in {}", page.display()))?;
        files.insert(page, Content::new(text));
    }
    Ok(())
}
