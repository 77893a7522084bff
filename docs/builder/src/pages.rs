//! Preprocesses each page before mdBook reads it, and generates the pages that show source files.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::links;
use maud::{DOCTYPE, Html, html};

use crate::report;

/// Source files that the book links to; each gets a page of its own.
pub struct Sources {
    root: PathBuf,
    /// Whether the book is built from a student's copy of the course. Students may move functions and types,
    /// so a link to one that cannot be found is then not an error.
    pub is_stamped: bool,
    files: BTreeSet<PathBuf>,
}

impl Sources {
    /// Creates an empty set of source files for the workspace at `root`.
    pub fn new(root: &Path) -> Sources {
        let is_stamped = !root.join("labs/stamp.toml").exists();
        Sources { root: root.to_owned(), is_stamped, files: BTreeSet::new() }
    }

    /// Writes one HTML page for each linked source file, below `out/code`.
    pub fn write(&self, out: &Path) -> Result<()> {
        for file in &self.files {
            let text = course::read_text(self.root.join(file))?;
            let page = out.join(source_page_path(file));
            fs::create_dir_all(
                page.parent().context("cannot write a source file as HTML: the output path has no folder")?,
            )?;
            fs::write(&page, source_page(file, &text))?;
        }
        Ok(())
    }
}

/// Returns the path in the book of the page that shows `file`.
fn source_page_path(file: &Path) -> PathBuf {
    // mdBook would take a link that contains `.md` for a link to a chapter, and rewrite it.
    PathBuf::from(format!("code/{}.html", file.display()).replace(".md", "-md"))
}

/// Renders a source file as an HTML page in the book's colours, with an anchor at each line number.
fn source_page(file: &Path, text: &str) -> String {
    let (name, to_root) = (file.display(), "../".repeat(file.components().count()));
    let language = match file.extension().and_then(|extension| extension.to_str()) {
        Some("rs") => "rust",
        Some("toml") => "ini",
        Some("md") => "markdown",
        _ => "plaintext",
    };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (name) " · TinyKV in Rust" }
                link rel="stylesheet" href={ (to_root) "highlight.css" } media="(prefers-color-scheme: light)";
                link rel="stylesheet" href={ (to_root) "tomorrow-night.css" } media="(prefers-color-scheme: dark)";
                style { (Html::from_already_escaped_const(include_str!("source.css"))) }
            }
            body {
                header { a href={ (to_root) "index.html" } { "TinyKV in Rust" } " · " b { (name) } }
                main {
                    nav aria-label="lines" {
                        @for n in 1..=text.lines().count() { a id={ "l" (n) } href={ "#l" (n) } { (n) } }
                    }
                    pre { code class={ "language-" (language) } { (text) } }
                }
                script src={ (to_root) "highlight.js" } {}
                script { "hljs.highlightBlock(document.querySelector('code'));" }
            }
        }
    };
    page.into_string()
}

/// Preprocesses the Markdown `text` of a book page for mdBook: inserts generated sections, source excerpts
/// and SVG images, and rewrites links to source files. `page` is the page's path inside `src`, the working
/// copy of `docs/src`.
///
/// The linked source files are added to `sources`. Broken links to them, code blocks that are too wide and
/// commit hashes are reported in `problems`.
pub fn preprocess_page(
    root: &Path,
    src: &Path,
    page: &Path,
    text: &str,
    sources: &mut Sources,
    problems: &mut Vec<String>,
) -> Result<String> {
    let name =
        page.strip_prefix(src).context("cannot add a Markdown file to the book: it is not in docs/src")?;
    let text = if sources.is_stamped { text.to_owned() } else { complete_page(root, name, text, problems)? };
    let mut output = String::new();
    let mut copied_until = 0;
    for link in links::links(&text) {
        let (path, fragment) = link.split();
        let end = link.start + link.target.len();
        if link.is_image && path.ends_with(".svg") {
            let open =
                text[..link.start].rfind("![").context("cannot find the `![` that starts an image link")?;
            let caption = &text[open + 2..link.start - 2];
            output.push_str(&text[copied_until..open]);
            output.push_str(&svg_figure(&page.with_file_name("").join(path), fragment, caption)?);
            copied_until = end + 1;
        } else if let Some(file) = source_file(name, path).filter(|_| !link.is_external()) {
            output.push_str(&text[copied_until..link.start]);
            let to_root = "../".repeat(name.components().count() - 1);
            let target = source_link(&file, fragment, sources);
            let target = target.unwrap_or_else(|problem| {
                problems.push(format!("docs/src/{}:{}: {problem}", name.display(), link.line));
                format!("{}", source_page_path(&file).display())
            });
            let _ = write!(output, "{to_root}{target}");
            copied_until = end;
        }
    }
    output.push_str(&text[copied_until..]);
    Ok(report::reports_to_html(&output))
}

/// Checks and completes the page `name` of the reference tree. A student's pages are already complete.
#[cfg(feature = "reference")]
fn complete_page(root: &Path, name: &Path, text: &str, problems: &mut Vec<String>) -> Result<String> {
    let page = Path::new(stamper::pages::FOLDER).join(name);
    stamper::pages::complete_for_book(root, &page, text, problems)
        .with_context(|| format!("in {}", page.display()))
}

#[cfg(not(feature = "reference"))]
fn complete_page(_: &Path, _: &Path, _: &str, _: &mut Vec<String>) -> Result<String> {
    anyhow::bail!("this builder is from a student tree: run `make docs` in the course's own tree")
}

/// Returns the path, relative to the workspace root, of the file that the link `target` on the book page
/// `name` points to. Returns `None` if that file is inside `docs/src`.
fn source_file(name: &Path, target: &str) -> Option<PathBuf> {
    let mut parts = vec!["docs", "src"];
    parts.extend(name.parent()?.components().filter_map(|part| part.as_os_str().to_str()));
    for part in Path::new(target).components() {
        match part {
            Component::ParentDir => drop(parts.pop()?),
            Component::Normal(part) => parts.push(part.to_str()?),
            _ => {}
        }
    }
    let is_outside_book = !parts.starts_with(&["docs", "src"]) && !target.is_empty();
    is_outside_book.then(|| parts.iter().collect())
}

/// Returns a link to the HTML page that shows the source `file`, at the line that defines the item
/// `fragment`. The error says what was not found.
fn source_link(file: &Path, fragment: Option<&str>, sources: &mut Sources) -> Result<String, String> {
    let Ok(text) = fs::read_to_string(sources.root.join(file)) else {
        return Err(format!("the linked file {} does not exist", file.display()));
    };
    sources.files.insert(file.to_owned());
    let page = source_page_path(file);
    let Some(name) = fragment else { return Ok(page.display().to_string()) };
    match links::definition_line(&text, name) {
        Some(line) => Ok(format!("{}#l{line}", page.display())),
        None if sources.is_stamped => Ok(page.display().to_string()),
        None => Err(format!(
            "the linked file {} does not define {name}: correct the item name in the link",
            file.display()
        )),
    }
}

/// Returns an HTML figure that contains the SVG image `file` and its `caption`. Blank lines are removed,
/// because they would end the HTML block in Markdown.
///
/// A picture may have groups of the class `mark`, which it shows only if the link's fragment names them. An inlined
/// picture has no fragment, so the group `mark` loses that class.
fn svg_figure(file: &Path, mark: Option<&str>, caption: &str) -> Result<String> {
    let mut svg =
        fs::read_to_string(file).with_context(|| format!("the picture {} does not exist", file.display()))?;
    if let Some(mark) = mark {
        let hidden = format!("<g id=\"{mark}\" class=\"mark\">");
        ensure!(svg.contains(&hidden), "the picture {} has no group `{hidden}`", file.display());
        svg = svg.replace(&hidden, "<g>");
    }
    // No fixed colour is readable on both a light and a dark background.
    ensure!(
        !svg.split("<text")
            .skip(1)
            .any(|text| text.split('>').next().is_some_and(|tag| tag.contains(" fill=\"#"))),
        "text in the picture {} has a fixed colour: remove its `fill`, so that it follows the theme",
        file.display()
    );
    let svg: Vec<&str> = svg.lines().filter(|line| !line.trim().is_empty()).collect();
    let svg = Html::from_already_escaped(svg.join("\n"));
    let figure = html! {
        figure.picture {
            // On a phone, a tap checks the box, and book.css then shows the picture at its full size.
            label { input type="checkbox" aria-label="Enlarge the figure"; "\n" (svg) "\n" }
            figcaption { (caption) }
        }
    };
    Ok(figure.into_string())
}
