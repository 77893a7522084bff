//! Tests the similarity check on student trees, without building any.

use std::collections::BTreeSet;
use std::str::FromStr as _;
use std::sync::LazyLock;

use course::handout::Mark;
use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};
use stamper::{Level, Open, Stamper};

use super::*;

static COURSE: LazyLock<Course> = LazyLock::new(|| Course::load(&root()).unwrap());
static BUILD_DIR: LazyLock<BuildDir> = LazyLock::new(|| BuildDir::open(&root()).unwrap());

fn root() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn read(write: impl FnOnce(&Path)) -> Code {
    let tree = tempfile::tempdir().unwrap();
    write(tree.path());
    Code::read(tree.path(), &BUILD_DIR.preparer.rules)
}

fn handed_out(stamper: &Stamper, from: &str) -> Code {
    read(|tree| _ = stamper.stamp(&Open::From(from.into()), tree, false).unwrap())
}

/// Returns `tree` with the files of the reference solution, after `disguise` has changed their text.
fn copy_into(tree: &Code, disguise: fn(&str) -> String) -> Code {
    let mut files = tree::of_course(&root(), &[]).unwrap();
    files.retain(|file, _| BUILD_DIR.preparer.rules.is_students(file));
    for content in files.values_mut() {
        *content = Content::new(disguise(std::str::from_utf8(&content.bytes).unwrap()));
    }
    Code { files, ..tree.clone() }
}

/// Returns what the class page shows for `target` after a run with `class`, and updates the `stored` pairs.
fn check(target: &str, class: &[(String, &Code)], stored: &mut Vec<SimilarPair>) -> Vec<SimilarPair> {
    let mut check = Check::new(&BUILD_DIR, &COURSE, target, Fingerprints::default()).unwrap();
    class.iter().for_each(|(name, code)| check.add(name, code));
    check.update(stored);
    winnowing::shown(stored.iter())
}

fn copied_parts<'a>(pairs: &'a [SimilarPair], name: &str) -> BTreeSet<&'a str> {
    let student_pairs = pairs.iter().filter(|pair| pair.names[0] == name);
    student_pairs.filter_map(|pair| pair.names[1].strip_prefix(winnowing::REFERENCE)).collect()
}

/// Renames all but keywords, writes out the shorthand initializers, puts each token on a commented line, and adds
/// trailing commas.
fn rewrite(tokens: TokenStream, is_braced: bool) -> String {
    let (tokens, mut text) = (Vec::from_iter(tokens), String::new());
    let is_separator = |index: usize| tokens.get(index).is_none_or(|token| token.to_string() == ",");
    for (index, token) in tokens.iter().enumerate() {
        text += &match token {
            TokenTree::Ident(name) if syn::parse_str::<syn::Ident>(&name.to_string()).is_ok() => {
                let is_shorthand =
                    is_braced && is_separator(index.wrapping_sub(1)) && is_separator(index + 1);
                if is_shorthand { format!("{name}: my_{name} ") } else { format!("my_{name} ") }
            }
            TokenTree::Group(group) => {
                let contents = rewrite(group.stream(), group.delimiter() == Delimiter::Brace);
                match group.delimiter() {
                    Delimiter::Brace => format!("{{ {contents} }}"),
                    Delimiter::Bracket => format!("[{contents}]"),
                    _ => format!("({contents}{})", if contents.contains(',') { "," } else { "" }),
                }
            }
            TokenTree::Punct(punct) if punct.spacing() == Spacing::Joint => punct.to_string(),
            token => format!("{token} // Mine.\n"),
        };
    }
    text
}

#[test]
fn a_disguised_copy_is_listed_in_every_part_at_both_levels() {
    let disguises: [fn(&str) -> String; 2] =
        [str::to_owned, |text| rewrite(TokenStream::from_str(text).unwrap(), false)];
    for (level, disguise) in [Level::Guided, Level::Open].into_iter().zip(disguises) {
        let tree = handed_out(&level.stamper(&root()).unwrap(), "1");
        let copy = copy_into(&tree, disguise);
        let class = [("copy".to_owned(), &copy), ("untouched".to_owned(), &tree), ("also".to_owned(), &tree)];
        let pairs = ["course", "5"].map(|target| check(target, &class, &mut Vec::new())).concat();
        assert_eq!(copied_parts(&pairs, "copy"), COURSE.parts.iter().map(|part| &*part.id).collect());
        assert_eq!(pairs.len(), COURSE.parts.len(), "{pairs:#?}");
    }
}

#[test]
fn the_code_of_the_course_leaves_no_fingerprints_to_store() {
    let check = Check::new(&BUILD_DIR, &COURSE, "2aa", Fingerprints::default()).unwrap();
    assert_eq!(check.prints(&copy_into(&Code::default(), str::to_owned)), Prints::new());
}

#[test]
fn each_copy_is_listed_however_many_students_copy() {
    let mut copy = copy_into(&Code::default(), str::to_owned);
    copy.files.retain(|file, _| file.starts_with("raft/src/raw_node.rs"));
    let (empty_code, size, mut stored) = (Code::default(), winnowing::PAIRS_MAX + 2, Vec::new());
    // The last run replaces copies that an earlier run has stored.
    for copies in [1, size, size / 3] {
        let class =
            Vec::from_iter((0..size).map(|n| (n.to_string(), if n < copies { &copy } else { &empty_code })));
        let pairs = check("2ac", &class, &mut stored);
        assert_eq!(winnowing::matched_with(&pairs, Source::Reference).len(), copies);
        assert_eq!(pairs.len(), copies);
    }
    assert_eq!(check("2ac", &[("late".to_owned(), &copy)], &mut stored).len(), size / 3 + 1);
}

#[test]
fn handed_out_solution_counts_as_a_copy_only_if_it_was_obfuscated() {
    let open = handed_out(&Level::Open.stamper(&root()).unwrap(), "3b");
    let obfuscated = handed_out(&Stamper::new(&root()).unwrap().sealed(), "3b");
    let class = [("ann", &open), ("bo", &open), ("cy", &obfuscated), ("di", &obfuscated)];
    let class = class.map(|(name, code)| (name.to_owned(), code));
    assert_eq!(check("3b", &class, &mut Vec::new()), []);
    let decoded = copy_into(&obfuscated, str::to_owned);
    let pairs = check("2b", &[&class[..], &[("ed".to_owned(), &decoded)]].concat(), &mut Vec::new());
    assert_eq!(winnowing::matched_with(&pairs, Source::SolvedTree), ["ann", "bo"].into());
    assert_eq!(winnowing::matched_with(&pairs, Source::Reference), ["ed"].into());
    assert_eq!(pairs.len(), 3, "{pairs:#?}");
}

#[test]
fn independent_solutions_are_not_flagged_unless_two_students_submit_the_same() {
    let names = staff::levels::cores(&root()).unwrap();
    let mut own_parts = BTreeMap::new();
    let cores = Vec::from_iter(names.iter().map(|name| {
        read(|tree| {
            staff::levels::write_core_tree(&root(), name, tree).unwrap();
            own_parts.insert(name, Mark::parse(&std::fs::read(tree.join(MARK)).unwrap()).unwrap().open);
        })
    }));
    let mut class = Vec::from_iter(names.iter().cloned().zip(&cores));
    class.push(("twin".to_owned(), &cores[0]));
    for target in ["course", "5"] {
        let mut pairs = check(target, &class, &mut Vec::new());
        // The parts that a solution does not solve hold our code.
        pairs.retain(|pair| {
            let own_parts = own_parts.get(&pair.names[0]).unwrap_or(&own_parts[&names[0]]);
            pair.source() == Source::Submission
                || own_parts.iter().any(|part| pair.names[1].ends_with(&format!(" {part}")))
        });
        assert_eq!(
            Vec::from_iter(pairs.iter().map(|pair| &pair.names)),
            [&[&*names[0], "twin"]],
            "{pairs:#?}"
        );
    }
}
