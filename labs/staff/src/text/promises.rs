//! Checks that students can read the requirement behind every check of a unit test.
//!
//! A check fails with a `Promise` (see `harness::exact`), or gives advice with a `Convention`. The doc comment of
//! either must quote at least one sentence, and each quotation must be in a place that it names, at both levels.
//! Hints and the chapters of later parts do not count, because a student need not have read them. The checks of
//! simulations are rules, which `rules.md` lists.

use std::path::Path;

use anyhow::{Context, Result};
use course::manifest::Course;
use course::syntax::is_rust;
use syn::spanned::Spanned;
use syn::visit::Visit;

use super::stamped::Stamped;

/// The minimum length of a quotation. A shorter one cannot state a requirement.
const QUOTATION_BYTES_MIN: usize = 15;

/// A call of `Promise::new` or `Convention::new` with literal arguments.
#[derive(Debug, PartialEq)]
struct Promise {
    line: usize,
    can_fail_a_test: bool,
    text: String,
    cited_sections: Vec<String>,
    quotations: Vec<String>,
}

pub fn complaints(course: &Course, trees: &[Stamped]) -> Result<Vec<String>> {
    let (mut problems, mut count) = (Vec::new(), 0);
    let is_test = |file: &&std::path::PathBuf| is_rust(file) && file.starts_with("tests");
    for file in trees[0].files.keys().filter(is_test) {
        let source = trees[0].text(file).unwrap_or_default();
        if !source.contains("Promise::new") && !source.contains("Convention::new") {
            continue;
        }
        for promise in parse(source).with_context(|| format!("cannot parse {}", file.display()))? {
            count += 1;
            let problem = check_is_no_convention(&promise)
                .or_else(|| check_cites_no_later_chapter(course, file, &promise))
                .or_else(|| trees.iter().find_map(|tree| why_unsupported(&promise, tree)));
            problems.extend(problem.map(|problem| format!("{}:{}: {problem}", file.display(), promise.line)));
        }
    }
    if count == 0 {
        problems.push("found no `Promise::new` below tests/, so no requirement was checked".to_owned());
    }
    Ok(problems)
}

/// Reports a promise that can fail a test, although its text or a quotation calls it a convention.
fn check_is_no_convention(promise: &Promise) -> Option<String> {
    let mut texts = promise.quotations.iter().chain([&promise.text]);
    (promise.can_fail_a_test && texts.any(|text| text.to_lowercase().contains("convention")))
        .then(|| "a convention must not fail a test: use `Convention::new` and `advise!`".to_owned())
}

/// Reports a promise that cites the chapter of a part after the last one whose tests are in `file`.
fn check_cites_no_later_chapter(course: &Course, file: &Path, promise: &Promise) -> Option<String> {
    let (_, relative) = file.to_str()?.split_once("/unit/p")?;
    let id = relative.split(['/', '.']).next()?;
    let parts = course.parts.iter().filter(|part| part.id.starts_with(id));
    let last = parts
        .filter(|part| file.starts_with(format!("tests/{}", part.suite)))
        .map(|part| part.order)
        .max()?;
    let is_cited =
        |page: &str| promise.cited_sections.iter().any(|place| place.split('#').next() == Some(page));
    let later = course.parts.iter().find(|part| part.order > last && is_cited(&part.handout))?;
    Some(format!("the promise cites {}, which students read only after this test's part", later.handout))
}

/// Returns the reason why the text of `tree` does not state `promise`, if there is one.
fn why_unsupported(promise: &Promise, tree: &Stamped) -> Option<String> {
    let level = tree.level;
    if promise.quotations.is_empty() {
        return Some("the promise quotes nothing: add `/// > ` and the sentence that states it".to_owned());
    }
    let mut texts = Vec::new();
    for place in promise.cited_sections.iter().filter(|place| place.contains(".md") || place.contains("::")) {
        match text_of(place, tree) {
            Some(text) => texts.push(strip_markup(&text)),
            None => return Some(format!("the promise cites {place}, which the {level} level lacks")),
        }
    }
    let is_found = |quotation: &str| {
        quotation.len() >= QUOTATION_BYTES_MIN && texts.iter().any(|text| text.contains(quotation))
    };
    let missing = promise.quotations.iter().find(|quotation| !is_found(&strip_markup(quotation)))?;
    Some(format!(
        "at the {level} level, no place that the promise names has the sentence \"{missing}\": correct the \
         quotation or the place, or relax the check"
    ))
}

/// Returns the text of a section of the book, or the doc comments of an item, its fields and its variants.
fn text_of(place: &str, tree: &Stamped) -> Option<String> {
    if let Some((page, anchor)) = place.split_once('#') {
        return section(
            tree.text(&Path::new("docs/src").join(page)).filter(|_| !page.contains('/'))?,
            anchor,
        );
    }
    let found = tree.crates.locate(place).ok()?;
    let item = tree.text(&found.file)?.get(found.item)?;
    Some(item.lines().filter_map(|line| line.trim().strip_prefix("///")).collect::<Vec<_>>().join("\n"))
}

/// Returns the section of `page` whose heading has this anchor, with its subsections but without its hints.
pub(crate) fn section(page: &str, anchor: &str) -> Option<String> {
    let depth = |line: &str| {
        line.split_once(' ').map(|(head, _)| head).filter(|head| head.starts_with("#")).map(str::len)
    };
    let mut lines = page.lines().skip_while(|line| depth(line).is_none() || slug(line) != anchor);
    // The page's title stands for the text before the first section.
    let section_depth = depth(lines.next()?)?.max(2);
    let mut is_hint = false;
    let is_visible = |line: &&str| {
        is_hint = line.starts_with("<details><summary>Hint") || (is_hint && *line != "</details>");
        !is_hint
    };
    let lines = lines.take_while(|line| depth(line).is_none_or(|depth| depth > section_depth));
    Some(lines.filter(is_visible).collect::<Vec<_>>().join("\n"))
}

fn slug(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|c| c.is_alphanumeric() || "_-".contains(*c)).collect()
}

/// Removes line breaks, emphasis and link targets, which a quotation need not repeat.
fn strip_markup(text: &str) -> String {
    let mut segments = text.split("](");
    let first = segments.next().into_iter();
    let text: String =
        first.chain(segments.map(|rest| rest.split_once(')').map_or(rest, |(_, after)| after))).collect();
    text.replace(['*', '`', '[', ']'], "").split_whitespace().collect::<Vec<_>>().join(" ")
}

fn parse(source: &str) -> Result<Vec<Promise>> {
    let mut finder = PromiseFinder::default();
    finder.visit_file(&syn::parse_file(source)?);
    Ok(finder.promises)
}

#[derive(Default)]
struct PromiseFinder {
    promises: Vec<Promise>,
    /// The quotations in the doc comment of the constant that is being visited.
    quotations: Vec<String>,
}

impl Visit<'_> for PromiseFinder {
    fn visit_item_const(&mut self, constant: &syn::ItemConst) {
        let line =
            |attribute: &syn::Attribute| string_literal(&attribute.meta.require_name_value().ok()?.value);
        let lines: Vec<String> = constant.attrs.iter().filter_map(line).collect();
        let quoted: Vec<Option<&str>> = lines.iter().map(|line| line.strip_prefix(" > ")).collect();
        let paragraphs = quoted.split(Option::is_none).filter(|lines| !lines.is_empty());
        self.quotations =
            paragraphs.map(|lines| Vec::from_iter(lines.iter().flatten().copied()).join(" ")).collect();
        self.visit_expr(&constant.expr);
        self.quotations.clear();
    }

    fn visit_expr_call(&mut self, call: &syn::ExprCall) {
        if let syn::Expr::Path(function) = &*call.func
            && let [.., kind, name] = Vec::from_iter(&function.path.segments)[..]
            && (kind.ident == "Promise" || kind.ident == "Convention")
            && name.ident == "new"
            && call.args.iter().any(|argument| string_literal(argument).is_some())
        {
            let places = call.args.first().and_then(string_literal).unwrap_or_default();
            self.promises.push(Promise {
                line: call.span().start().line,
                can_fail_a_test: kind.ident == "Promise",
                text: call.args.get(1).and_then(string_literal).unwrap_or_default(),
                cited_sections: places.split(", ").map(str::to_owned).collect(),
                quotations: self.quotations.clone(),
            });
        }
        syn::visit::visit_expr_call(self, call);
    }
}

fn string_literal(expression: &syn::Expr) -> Option<String> {
    match expression {
        syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use course::syntax::Crates;
    use course::tree::Content;

    use super::*;

    const PAGE: &str = "# T\n\n## Votes\n\nA peer grants [one](a.md#b) *vote*\nper term.\n\n<details><summary>Hint 1\n\n\
                        Only a hint says this.\n</details>\n\n## Next\n\nAnother section says this.\n";

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
    }

    fn promise(doc: &str, places: &str) -> Promise {
        parse(&format!("{doc}\nconst A: Promise = Promise::new({places:?}, \"\", \"\");")).unwrap().remove(0)
    }

    #[test]
    fn a_requirement_must_quote_the_sections_that_it_cites() {
        let files = [("docs/src/a.md".into(), Content::new(PAGE))].into();
        let tree = Stamped { level: "open", files, crates: Crates::find(root()).unwrap() };
        let problem = |doc, places| why_unsupported(&promise(doc, places), &tree).unwrap_or_default();
        assert_eq!(problem("/// > A peer grants one\n/// > vote per term.", "§5.2, a.md#votes"), "");
        assert!(problem("/// No quotation.", "a.md#votes").contains("quotes nothing"));
        assert!(problem("/// > Only a hint says this.", "a.md#votes").contains("no place"));
        assert!(
            problem("/// > one vote per term.\n///\n/// > Another section says this.", "a.md#votes")
                .contains("Another")
        );
        assert!(problem("/// > A peer grants one vote", "a.md#terms").contains("open level lacks"));
        assert!(
            problem("/// > A peer grants one vote", "raft::raft::Raft::gone").contains("open level lacks")
        );
    }

    #[test]
    fn a_requirement_that_is_worded_as_a_convention_is_reported() {
        let is_reported = |kind: &str, doc: &str, text: &str| {
            let source = format!("/// > {doc}\nconst A: {kind} = {kind}::new(\"\", {text:?}, \"\");");
            check_is_no_convention(&parse(&source).unwrap()[0]).is_some()
        };
        assert!(is_reported("Promise", "By convention, it waits.", "it waits"));
        assert!(is_reported("Promise", "It waits.", "by convention, it waits"));
        assert!(!is_reported("Promise", "It waits.", "it waits"));
        assert!(!is_reported("Convention", "By convention, it waits.", "it waits"));
    }

    #[test]
    fn a_requirement_cannot_cite_the_chapter_of_a_later_part() {
        let course = Course::load(root()).unwrap();
        let is_later = |file, place| {
            check_cites_no_later_chapter(&course, Path::new(file), &promise("", place)).is_some()
        };
        assert!(is_later("tests/raft/src/unit/p2aa/votes.rs", "3a-membership.md#a"));
        assert!(is_later("tests/raft/src/unit/p2c/behind.rs", "2c-store.md#a"));
        assert!(!is_later("tests/cluster/src/unit/p2c/apply.rs", "2c-store.md#a"));
    }
}
