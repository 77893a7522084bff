//! Finds broken links in the built book.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use course::{links, tree};

/// One built page: the ids that it defines, and the local targets that it links to.
struct Page {
    ids: BTreeSet<String>,
    targets: Vec<String>,
}

/// Returns one message for each broken link in the book in `out`.
pub fn find_broken_links(out: &Path) -> Result<Vec<String>> {
    let pages = read_pages(out)?;
    let mut problems = Vec::new();
    for (name, page) in &pages {
        for target in &page.targets {
            if let Some(reason) = broken_link_reason(out, name, target, &pages) {
                problems.push(format!("target/book/{}: {target}: {reason}", name.display()));
            }
        }
    }
    Ok(problems)
}

fn read_pages(out: &Path) -> Result<BTreeMap<PathBuf, Page>> {
    let mut pages = BTreeMap::new();
    for name in tree::names(out, &[])? {
        if name.extension().is_some_and(|extension| extension == "html") {
            let html = course::read_text(out.join(&name))?;
            let mut targets = attribute_values(&html, "href");
            targets.extend(attribute_values(&html, "src"));
            targets.retain(|target| !target.contains("://") && !target.starts_with("mailto:"));
            let ids = attribute_values(&html, "id").into_iter().collect();
            pages.insert(name, Page { ids, targets });
        }
    }
    Ok(pages)
}

/// Returns the value of every attribute `name="..."` in the tags of `html`.
fn attribute_values(html: &str, name: &str) -> Vec<String> {
    let pattern = format!(" {name}=\"");
    let mut values = Vec::new();
    for (at, _) in html.match_indices(&pattern) {
        let inside_tag = html[..at].rfind(['<', '>']).is_some_and(|open| html.as_bytes()[open] == b'<');
        let start = at + pattern.len();
        if let (true, Some(length)) = (inside_tag, html[start..].find('"')) {
            values.push(html[start..start + length].replace("&amp;", "&"));
        }
    }
    values
}

fn broken_link_reason(
    out: &Path,
    from: &Path,
    target: &str,
    pages: &BTreeMap<PathBuf, Page>,
) -> Option<String> {
    let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
    let to = if path.is_empty() { from.to_owned() } else { links::resolve(from, path) };
    if !out.join(&to).exists() {
        return Some("the linked page does not exist".to_owned());
    }
    let page = pages.get(&to)?;
    (!fragment.is_empty() && !page.ids.contains(fragment))
        .then(|| format!("the linked page has no anchor {fragment}"))
}
