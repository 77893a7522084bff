//! Checks that no crate has an import cycle between its modules.
//!
//! The check builds one dependency graph for each module. One node is the module's own file. Each child
//! module, with everything below it, is another node. The graph has an edge wherever the code of one node
//! names an item of another node. Re-exports are followed, so the edge leads to the file that defines the
//! item.
//!
//! These are not edges:
//!
//! - a `mod` declaration, and a parent's re-export of its children's items;
//! - a child's use of its parent's items, if the child has an `impl` block for a type of the parent, because
//!   both files then implement one type;
//! - a method call, because it names no module;
//! - `#[cfg(test)]` code, and links in doc comments.
//!
//! Otherwise a parent may use a child's items, or the child may use the parent's, but not both. To break a
//! cycle, move the shared items into the lower file or into a third one, or join the files.

mod modules;
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::modules::Crate;
use crate::exceptions::is_excepted;
use crate::tree::{Tree, assert_no_problems};

/// The import graph within one module. Its nodes are the module's own file and each of its child modules,
/// identified by file path. The map's key is the pair (importing node, imported node).
type Graph<'a> = BTreeMap<(&'a str, &'a str), Edge>;

/// A dependency of one module on another: the items that it uses, and where.
struct Edge {
    /// The file and line at which the importing module first refers to an item of the other module.
    at: String,
    /// The names of all items that the importing module uses from the other module.
    items: BTreeSet<String>,
}

#[test]
fn no_crate_has_an_import_cycle() {
    let tree = Tree::read();
    let roots = crate_roots(&tree);
    assert!(
        roots.len() > 20,
        "the repository should have more than 20 crates, but only these were found: {roots:?}"
    );
    assert_no_problems(roots.iter().flat_map(|root| cycles(root, &|path| tree.text(path))));
}

/// Returns the root files of all libraries, programs, tests, examples and benchmarks.
fn crate_roots(tree: &Tree) -> BTreeSet<String> {
    let mut roots = BTreeSet::new();
    for manifest in &tree.files {
        let Some(package) = manifest.path.strip_suffix("/Cargo.toml") else { continue };
        let manifest: toml::Table = manifest.text.parse().expect("every Cargo.toml is valid TOML");
        let listed = ["bin", "test", "example", "bench"].map(|kind| manifest.get(kind)?.as_array());
        let targets = listed.into_iter().flatten().flatten().chain(manifest.get("lib"));
        let paths: Vec<&str> = targets.filter_map(|target| target.get("path")?.as_str()).collect();
        let is_root = |path: &str| match path.split('/').collect::<Vec<_>>()[..] {
            ["src", "lib.rs" | "main.rs"] | ["src", "bin", _] | ["src", "bin", _, "main.rs"] => true,
            ["tests" | "examples" | "benches", _] | ["tests" | "examples" | "benches", _, "main.rs"] => true,
            _ => paths.contains(&path),
        };
        let prefix = format!("{package}/");
        let files = tree.rust().map(|file| &file.path);
        roots.extend(files.filter(|path| path.strip_prefix(&prefix).is_some_and(is_root)).cloned());
    }
    roots
}

/// Returns a description of each import cycle between the modules of the crate whose root file is `root`.
/// Cycles that share an import are reported only once. `read` returns the text of a file.
fn cycles<'a>(root: &str, read: &dyn Fn(&str) -> Option<&'a str>) -> Vec<String> {
    let krate = Crate::load(root, read);
    let mut graphs: BTreeMap<&str, Graph<'_>> = BTreeMap::new();
    for used in krate.uses() {
        let (from, to) = (&used.from, &used.to);
        let file = from[from.len() - 1];
        if is_excepted("cycles", file) {
            continue;
        }
        let shared = from.iter().zip(to).take_while(|(from, to)| from == to).count();
        let parent = from[shared - 1];
        let nodes = (*from.get(shared).unwrap_or(&parent), *to.get(shared).unwrap_or(&parent));
        let at = format!("{file}:{}", used.line);
        let edge = graphs.entry(parent).or_default().entry(nodes);
        edge.or_insert(Edge { at, items: BTreeSet::new() }).items.insert(used.item);
    }
    let mut found = Vec::new();
    for graph in graphs.values_mut() {
        while let Some(cycle) = shortest_cycle(graph) {
            let mut text = format!("import cycle: {}", cycle.join(" -> "));
            for nodes in cycle.windows(2) {
                let Edge { at, items } =
                    graph.remove(&(nodes[0], nodes[1])).expect("the cycle has this edge");
                text += &format!("\n    {at} uses {} from {}", Vec::from_iter(items).join(", "), nodes[1]);
            }
            found.push(text);
        }
    }
    found
}

/// Returns the nodes of a shortest cycle, with the first node repeated at the end.
fn shortest_cycle<'a>(graph: &Graph<'a>) -> Option<Vec<&'a str>> {
    let mut paths: VecDeque<Vec<&str>> = graph.keys().map(|(from, to)| vec![*from, *to]).collect();
    let mut seen: BTreeSet<_> = graph.keys().copied().collect();
    while let Some(path) = paths.pop_front() {
        let (first, last) = (path[0], path[path.len() - 1]);
        if first == last {
            return Some(path);
        }
        let next = graph.keys().filter(|(from, to)| *from == last && seen.insert((first, to)));
        paths.extend(next.map(|(_, to)| [&path[..], &[to]].concat()));
    }
    None
}
