//! Checks that no crate uses the aliases that it keeps for earlier releases. They are hidden from its
//! documentation, so a reader could not look them up.

use crate::cycles::{Crate, crate_roots};
use crate::exceptions::is_excepted;
use crate::tree::{Tree, assert_no_problems};

#[test]
fn no_crate_uses_its_own_compatibility_aliases() {
    let tree = Tree::read();
    let load = |root: &String| Crate::load(root, &|path| tree.text(path));
    let crates: Vec<Crate> = crate_roots(&tree).iter().map(load).collect();
    let old = crates.iter().flat_map(Crate::old_paths).filter(|(file, ..)| !is_excepted("aliases", file));
    assert_no_problems(old.map(|(file, line, path)| {
        format!("{file}:{line}: `{path}` uses an alias for an earlier release: use the current path")
    }));
}

#[test]
fn uses_of_module_and_type_aliases_are_detected() {
    let lib = "mod a { pub struct A; #[doc(hidden)] pub type B = A; } #[doc(hidden)] pub use a as old; \
               fn f(_: crate::a::A, _: crate::old::A, _: a::B) {}";
    let krate = Crate::load("src/lib.rs", &|_| Some(lib));
    let paths: Vec<String> = krate.old_paths().into_iter().map(|(.., path)| path).collect();
    assert_eq!(paths, ["crate::old::A", "a::B"]);
}
