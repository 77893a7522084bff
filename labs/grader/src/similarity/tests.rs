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
    update(&check, stored);
    stored.clone()
}

fn update(check: &Check, stored: &mut Vec<SimilarPair>) {
    check.update(stored);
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
    let (empty_code, size, mut stored) = (Code::default(), 42, Vec::new());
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

/// Returns a submission with one generated function of `lines` lines for each of `seeds`.
fn generated(functions: &[(u64, u64)]) -> Code {
    let function =
        |(seed, lines): &(u64, u64)| format!("fn f() {{\n{}}}\n", winnowing::tests::program(*seed, *lines));
    let text = String::from_iter(functions.iter().map(function));
    Code { files: [("raft/src/log.rs".into(), Content::new(text))].into(), ..Code::default() }
}

#[test]
fn rings_stay_listed_whatever_they_push_later_and_independent_students_are_not_paired() {
    for (size, rings) in [(10, &[0..2, 2..6][..]), (60, &[0..20, 20..22])] {
        let ring_of = |student: u64| rings.iter().find(|ring| ring.contains(&student));
        let (mut check, mut pairs) =
            (Check::new(&BUILD_DIR, &COURSE, "2aa", Fingerprints::default()).unwrap(), Vec::new());
        for day in 0..4 {
            for student in (0..size).filter(|student| day == 0 || ring_of(*student).is_some()) {
                // The copiers add to their code on two days, and then replace it. All have a short function in common.
                let source = ring_of(student).filter(|_| day < 3).map_or(100 + student, |ring| ring.start);
                let code = generated(&[
                    (999, if size > 10 { 9 } else { 2 }),
                    (source, 18),
                    (1000 + student, 2 * day),
                ]);
                check.add(&format!("{student}@{day:010}"), &code);
            }
            update(&check, &mut pairs);
            let student = |name: &String| name.split('@').next().unwrap().parse::<u64>().unwrap();
            let listed = pairs.iter().map(|pair| BTreeSet::from(pair.names.each_ref().map(student)));
            let expected = rings.iter().flat_map(|ring| {
                ring.clone()
                    .flat_map(move |one| (ring.start..one).map(move |other| BTreeSet::from([one, other])))
            });
            assert_eq!(BTreeSet::from_iter(listed), expected.collect(), "{size} students on day {day}");
        }
    }
}

/// Returns the name, the code and the own parts of each solution in `labs/cores`.
fn cores() -> Vec<(String, Code, Vec<String>)> {
    let read_core = |name: String| {
        let mut own_parts = Vec::new();
        let code = read(|tree| {
            staff::levels::write_core_tree(&root(), &name, tree).unwrap();
            own_parts = Mark::parse(&std::fs::read(tree.join(MARK)).unwrap()).unwrap().open;
        });
        let manifest = course::read_text(root().join(format!("labs/cores/{name}/core.toml"))).unwrap();
        own_parts.retain(|part| manifest.contains(&format!("\"{part}\"")));
        (name, code, own_parts)
    };
    staff::levels::cores(&root()).unwrap().into_iter().map(read_core).collect()
}

#[test]
fn each_of_our_other_solutions_matches_only_itself() {
    let cores = cores();
    for target in ["course", "5", "2aa"] {
        let parts = COURSE.target(target).unwrap().1;
        let solvers = cores.iter().filter(|(.., own)| parts.iter().any(|part| own.contains(&part.id)));
        let class = Vec::from_iter(solvers.clone().map(|(name, code, _)| (name.clone(), code)));
        let mut pairs = check(target, &class, &mut Vec::new());
        // The parts that a solution does not solve hold our code.
        pairs.retain(|SimilarPair { names: [name, source], .. }| {
            let own_parts = &solvers.clone().find(|core| core.0 == *name).unwrap().2;
            let part = [winnowing::REFERENCE, winnowing::SOLVED_TREE]
                .iter()
                .find_map(|start| source.strip_prefix(start));
            part.is_none_or(|part| own_parts.iter().any(|own| own == part))
        });
        let expected =
            class.iter().map(|(name, _)| [name.clone(), format!("our solution in labs/cores/{name}")]);
        let listed = BTreeSet::from_iter(pairs.iter().map(|pair| pair.names.clone()));
        assert_eq!(listed, expected.collect(), "{target}: {pairs:#?}");
    }
    // A student has written all earlier parts, and copies the last.
    let core = |name: &str| &cores.iter().find(|core| core.0 == name).unwrap().1;
    let mut copy = core("paper-only").clone();
    let is_copied =
        |file: &Path| ["prewrite.rs", "commit.rs", "get.rs"].iter().any(|name| file.ends_with(name));
    copy.files.extend(
        core("regions-and-transactions").files.clone().into_iter().filter(|(file, _)| is_copied(file)),
    );
    let pairs = check("4b", &[("copy".to_owned(), &copy)], &mut Vec::new());
    assert_eq!(
        Vec::from_iter(pairs.iter().map(|pair| &pair.names[1])),
        ["our solution in labs/cores/regions-and-transactions"]
    );
}
