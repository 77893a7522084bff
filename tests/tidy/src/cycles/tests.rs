//! Tests of the check for import cycles between modules, on small example crates.

/// Returns the import cycles between the modules of a test crate. `files` holds each file's path below `src`
/// and its contents.
fn cycles(files: &[(&str, &str)]) -> Vec<String> {
    let read = |path: &str| Some(files.iter().find(|(file, _)| path == format!("src/{file}"))?.1);
    super::cycles("src/lib.rs", &read).iter().map(|cycle| cycle.replace("src/", "")).collect()
}

/// Builds an example crate with two modules, `a` and `b`, where `a` imports from `b`. Adds `code` to `b`, and
/// returns whether the check then reports an import cycle.
fn closes_cycle(code: &str) -> bool {
    let lib = "mod a; mod b; pub use a::{A as Renamed, make}; pub use a as other;";
    let a = "pub struct A(crate::b::B); pub fn make() {}";
    !cycles(&[("lib.rs", lib), ("a.rs", a), ("b.rs", &format!("pub struct B; {code}"))]).is_empty()
}

#[test]
fn a_cycle_is_detected_through_every_form_of_import() {
    for code in [
        "use crate::a::A;",
        "use super::{a::{self, make}};",
        "use crate::a::{self as other}; fn f(_: Vec<other::A>) {}",
        "fn f() { self::super::a::make() }",
        "fn f() { use crate::a; a::make() }",
        "use crate::Renamed;",
        "use crate::other::A;",
        "use super::*; fn f() { make() }",
        "pub use crate::a::A;",
        "fn f() { assert!(matches!(1, 0..crate::a::MADE_BY_A_MACRO)); }",
        "mod inner { impl super::super::a::A {} }",
        "#[cfg(not(test))] use crate::a::A;",
    ] {
        assert!(closes_cycle(code), "{code}");
    }
}

#[test]
fn cycle_detection_ignores_tests_and_comments() {
    for code in [
        "#[cfg(test)] mod tests { use crate::a::A; }",
        "#[cfg(test)] mod in_another_file;",
        "use super::*; use ::a::A;",
        "impl B { #[cfg(test)] fn f(_: crate::a::A) {} }",
        "/// See [`crate::a::A`].\nconst TEXT: &str = \"crate::a::A\";",
        "use super::*; fn f(a: B) { println!(\"{}\", a.make()); }",
        "use super::*; fn f(make: u8) -> u8 { make }",
        "use super::*; use other_crate::make; fn f() { make() }",
    ] {
        assert!(!closes_cycle(code), "{code}");
    }
}

#[test]
fn mutual_use_between_parent_and_child_modules_is_a_cycle() {
    for (parent, child, is_cycle) in [
        ("pub use child::C;", "use super::{LIMIT, P};", false),
        ("fn f(_: child::C) {}", "", false),
        ("fn f(_: child::C) {}", "use super::P; impl P { fn new() -> P { P } }", false),
        ("fn f(_: child::C) {}", "use super::P; impl P { const N: u8 = super::LIMIT; }", false),
        ("fn f(_: child::C) {}", "impl C { const N: u8 = super::LIMIT; }", true),
        ("fn f(_: child::C) {}", "fn f(_: super::P) {}", true),
        ("pub use child::C; fn f(_: C) {}", "use super::LIMIT;", true),
    ] {
        let parent = format!("mod child; pub struct P; const LIMIT: u8 = 1; {parent}");
        let child = format!("pub struct C; {child}");
        let found = cycles(&[("lib.rs", "mod p;"), ("p.rs", &parent), ("p/child.rs", &child)]);
        assert_eq!(found.len(), usize::from(is_cycle), "{parent}\n{child}");
    }
}

#[test]
fn a_cycle_between_folders_is_reported_with_files_and_lines() {
    let found = cycles(&[
        ("lib.rs", "mod top;"),
        ("top/mod.rs", "mod a; mod b; #[path = \"../elsewhere.rs\"] mod c;"),
        ("top/a/mod.rs", "pub mod one; mod two;"),
        ("top/a/one.rs", "pub struct One;"),
        ("top/a/two.rs", "\nuse crate::top::b::{B, LIMIT};"),
        ("top/b.rs", "pub const LIMIT: u8 = 1;\n\npub struct B(super::c::C);"),
        ("elsewhere.rs", "pub struct C(super::a::one::One);"),
    ]);
    let expected = "import cycle: elsewhere.rs -> top/a/mod.rs -> top/b.rs -> elsewhere.rs
    elsewhere.rs:1 uses One from top/a/mod.rs
    top/a/two.rs:2 uses B, LIMIT from top/b.rs
    top/b.rs:3 uses C from elsewhere.rs";
    assert_eq!(found, [expected]);
}
