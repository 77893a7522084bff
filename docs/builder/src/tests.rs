//! Tests of the book builder: parsing links, finding definitions, and detecting broken links.

use std::fs;
use std::path::Path;

use course::links;
use stamper::pages::refresh;
use stamper::rules;

use crate::{check, pages};

#[test]
fn links_are_found_outside_code_only() {
    let text = "[a](x.md) and `[b](y.md)` and ![c](img/z.svg)\n```\n[d](no.md)\n```\n[`e`](f.rs#g)\n";
    let found: Vec<_> =
        links::links(text).into_iter().map(|link| (link.line, link.target, link.is_image)).collect();
    let expected = [(1, "x.md", false), (1, "img/z.svg", true), (5, "f.rs#g", false)];
    assert_eq!(found, expected.map(|(line, target, is_image)| (line, target.to_owned(), is_image)));
}

#[test]
fn a_link_records_the_offset_of_its_target() {
    let text = "one\ntwo ä [x](y.md#z)";
    let link = &links::links(text)[0];
    assert_eq!(&text[link.start..link.start + link.target.len()], "y.md#z");
    assert_eq!(link.split(), ("y.md", Some("z")));
}

#[test]
fn definitions_are_found_by_name_and_by_owner() {
    let source = "/// fn not_this\nimpl A {\n    pub(crate) fn new() {}\n}\nimpl<S: T> B<S> {\n    pub const fn new() {}\n}\n\
                  pub struct C;\nconst D: u8 = 1;\n// fn e()\nlet f = g();\n";
    assert_eq!(links::definition_line(source, "new"), Some(3));
    assert_eq!(links::definition_line(source, "A::new"), Some(3));
    assert_eq!(links::definition_line(source, "B::new"), Some(6));
    assert_eq!(links::definition_line(source, "C"), Some(8));
    assert_eq!(links::definition_line(source, "D"), Some(9));
    for absent in ["not_this", "e", "f", "g", "C::new", "S"] {
        assert_eq!(links::definition_line(source, absent), None, "{absent}");
    }
}

#[test]
fn definition_lookup_finds_make_targets() {
    assert_eq!(links::definition_line("all: docs\n\ndocs:\n\tcargo run\n", "docs"), Some(3));
}

/// Runs the book's preprocessor on a page whose Markdown is `text`. The page is in a temporary project with
/// one source file, `code.rs`, that it can link to. Returns the resulting page and the problems found.
fn preprocess(text: &str) -> (String, Vec<String>) {
    let root =
        std::env::temp_dir().join(format!("book-test-{}-{}", std::process::id(), links::links(text).len()));
    let src = root.join("docs/src");
    fs::create_dir_all(&src).unwrap();
    fs::write(root.join("code.rs"), "fn known() {}\n").unwrap();
    fs::create_dir_all(root.join("labs")).unwrap();
    fs::write(root.join("labs/stamp.toml"), "").unwrap();
    let mut problems = Vec::new();
    let mut sources = pages::Sources::new(&root);
    let page = src.join("page.md");
    let output = pages::preprocess_page(&root, &src, &page, text, &mut sources, &mut problems).unwrap();
    fs::remove_dir_all(root).unwrap();
    (output, problems)
}

#[test]
fn links_to_source_become_links_to_its_page() {
    let (output, problems) = preprocess("see [`known`](../../code.rs#known).\n");
    assert_eq!(output, "see [`known`](code/code.rs.html#l1).\n");
    assert!(problems.is_empty(), "{problems:?}");
}

#[test]
fn links_to_missing_source_are_reported() {
    let (_, problems) = preprocess("[a](../../code.rs#unknown) [b](../../gone.rs)");
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("code.rs does not define unknown"), "{problems:?}");
    assert!(problems[1].contains("the linked file gone.rs does not exist"), "{problems:?}");
}

#[test]
fn a_picture_shows_the_mark_that_its_link_names() {
    let root = tempfile::tempdir().unwrap();
    let (root, src) = (root.path(), root.path().join("docs/src"));
    let svg = "<svg>\n  <g id=\"a\" class=\"mark\">A</g>\n  <g id=\"b\" class=\"mark\">B</g>\n</svg>\n";
    fs::create_dir_all(&src).unwrap();
    fs::write(src.join("map.svg"), svg).unwrap();
    let show = |text| {
        pages::preprocess_page(
            root,
            &src,
            &src.join("page.md"),
            text,
            &mut pages::Sources::new(root),
            &mut Vec::new(),
        )
    };
    let page = show("![Map](map.svg#b)").unwrap();
    assert!(page.contains("class=\"mark\">A") && page.contains("<g>B"), "{page}");
    assert!(show("![Map](map.svg#c)").is_err());
    assert_eq!((links::definition_line(svg, "b"), links::definition_line(svg, "c")), (Some(3), None));
}

#[test]
fn broken_links_of_the_book_are_found() {
    let out = std::env::temp_dir().join(format!("book-test-out-{}", std::process::id()));
    fs::create_dir_all(out.join("b")).unwrap();
    let page = "<h1 id=\"here\"></h1><a href=\"b/c.html#x\"></a><a href=\"b/c.html#y\"></a><a href=\"gone.html\"></a>\
                <a href=\"#here\"></a><a href=\"https://example.com/gone\"></a>";
    fs::write(out.join("a.html"), page).unwrap();
    fs::write(out.join("b/c.html"), "<p id=\"x\"></p><a href=\"../a.html\"></a>").unwrap();
    let problems = check::find_broken_links(&out).unwrap();
    fs::remove_dir_all(&out).unwrap();
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("c.html#y: the linked page has no anchor y"), "{problems:?}");
    assert!(problems[1].contains("gone.html: the linked page does not exist"), "{problems:?}");
}

#[test]
fn an_unknown_generated_marker_is_an_error() {
    let refreshed = |text| refresh(Path::new("."), Path::new("page.md"), text);
    assert!(refreshed("a <!-- generated: nonsense --> b").is_err());
    assert!(refreshed("<!-- generated: nonsense -->").is_err());
    assert_eq!(refreshed("plain\n").unwrap(), "plain\n");
}

#[test]
fn rules_are_parsed_from_their_macro_declaration() {
    let source = r#"
        use harness::rules;
        rules! {
            ONE "R1" Safety "invariant" "§5.2" "one leader" promised "at most \
                one" why "or two"
            TWO "L1" Liveness "liveness" "§8" "t" promised "p" why "w"
        }
        const OTHER: u8 = 1;
    "#;
    let found = rules::parse(source).unwrap();
    let summaries: Vec<_> = found.iter().map(|rule| (&*rule.id, &*rule.strength, &*rule.promised)).collect();
    assert_eq!(summaries, [("R1", "Safety", "at most one"), ("L1", "Liveness", "p")]);
}

/// Tests that the book section to which a failure report refers the student explains the violated rule, and
/// not simulations in general.
#[test]
fn every_rule_cites_a_book_section() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for path in rules::RULES {
        let found = rules::parse(&fs::read_to_string(root.join(path)).unwrap()).unwrap();
        assert!(!found.is_empty(), "{path} declares no rules");
        for rule in found {
            let topic = rule.section.split(", ").find_map(|place| place.split_once(".md#"));
            let is_specific_topic =
                topic.is_some_and(|(_, topic)| !["simulation", "search"].contains(&topic));
            assert!(
                is_specific_topic,
                "{path}: {} names `{}`, and no topic of the book",
                rule.id, rule.section
            );
        }
    }
}

#[test]
fn a_code_line_wider_than_the_page_is_reported() {
    let wide = "x".repeat(87);
    let (_, problems) =
        preprocess(&format!("{wide}\n```text\nshort\n{wide}\n```\n```text,report\n{wide}\n```\n"));
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains("page.md:4: a line in a code block has 87 columns"), "{problems:?}");
}

#[test]
fn a_commit_hash_is_reported() {
    let (_, problems) =
        preprocess("defaced 1048576 #2a7de133 e9f562f6a00e9393\n[a](a.md) [b](b.md) [c](c.md) (`50af263`)\n");
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains("page.md:2: 50af263 looks like a commit hash"), "{problems:?}");
}

#[test]
fn the_summary_of_the_kill_matrix_omits_its_rows() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let summary =
        refresh(&root, Path::new("page.md"), "<!-- generated: summary labs/bugs/matrix.md -->").unwrap();
    assert!(summary.contains("| unit tests |") && !summary.contains("| bug |"), "{summary}");
}
