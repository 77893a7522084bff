//! Lets the grader accept submissions that are based on an older course release, after the course has moved
//! some of the code that it provides.
//!
//! Students may add their own code to course-provided files. That code depends on its module's imports,
//! private items and `super`, so it must stay in the same file. The grader therefore rearranges the course's
//! code to fit the student's.
//!
//! For example, a student has edited `old.rs`, and the course has since moved code from `old.rs` to `new.rs`.
//! The grader puts the latest version of that code into `old.rs`, and makes `new.rs` re-export it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::merge::outline::{self, Kind, Node};
use crate::stamp::edit::{self, Edit};
use crate::stamp::tree::{Content, Files};

/// The course-provided code that has moved to other files since a release. Each entry has the old path, and
/// the new paths that now hold all or some of the code.
///
/// A student on an older release may have added code to the old file. To grade that submission, the grader
/// puts the moved code into the old file again. This works only if maintainers follow three rules when they
/// move code:
///
/// - Each new file holds code from only one old file.
/// - Code that moves to another folder uses paths that start with `crate`, not `super`.
/// - If the old file is deleted, its parent module re-exports the new module under the old name.
pub const MOVES: &[(&str, &[&str])] = &[
    (
        "kv/src/client/transaction.rs",
        &["kv/src/client/batch.rs", "kv/src/client/error.rs", "kv/src/client/transaction/commit.rs"],
    ),
    ("kv/src/engine/mod.rs", &["kv/src/engine/key.rs"]),
    ("kv/src/raftstore/catching_up.rs", &["kv/src/raftstore/peer/catching_up.rs"]),
    ("kv/src/raftstore/checksums.rs", &["kv/src/raftstore/peer/checksums.rs"]),
    ("kv/src/raftstore/command.rs", &["kv/src/raftstore/command/check.rs"]),
    ("kv/src/raftstore/handed_log.rs", &["kv/src/raftstore/peer/apply_progress.rs"]),
    ("kv/src/raftstore/heirs.rs", &["kv/src/raftstore/peer/transfer_targets.rs"]),
    ("kv/src/raftstore/hibernation.rs", &["kv/src/raftstore/peer/hibernation.rs"]),
    ("kv/src/raftstore/lease.rs", &["kv/src/raftstore/peer/lease.rs"]),
    ("kv/src/raftstore/life.rs", &["kv/src/raftstore/peer/lifecycle.rs"]),
    ("kv/src/raftstore/peer_storage/round.rs", &["kv/src/raftstore/peer_storage/snap_state.rs"]),
    ("kv/src/raftstore/quorum_probe.rs", &["kv/src/raftstore/peer/quorum_probe.rs"]),
    ("kv/src/raftstore/reads.rs", &["kv/src/raftstore/peer/reads.rs"]),
    ("kv/src/raftstore/region_size.rs", &["kv/src/raftstore/peer/region_size.rs"]),
    ("kv/src/raftstore/silences.rs", &["kv/src/raftstore/peer/down_peers.rs"]),
    ("kv/src/raftstore/work.rs", &["kv/src/raftstore/peer/ready_state.rs"]),
    ("kv/src/service/mod.rs", &["kv/src/service/limits.rs"]),
    ("kv/src/snap/key.rs", &["kv/src/snap/message.rs"]),
    ("kv/src/snap/manager.rs", &["kv/src/snap/registry.rs"]),
    ("kv/src/txn/error.rs", &["kv/src/txn/mvcc/conflict.rs"]),
    ("scheduler/src/placement.rs", &["scheduler/src/running.rs", "scheduler/src/view.rs"]),
];

/// Restores an older release's file layout, for grading a submission that is based on that release. The
/// course has since moved code from the file `old` to the file `new`. This function puts that code into `old`
/// again, and makes `new` re-export it. Returns `None` if a file is missing.
pub(super) fn restore_old_layout(files: &mut Files, old: &Path, new: &Path) -> Option<()> {
    let (text, moved) = (read(files, old), read(files, new)?);
    let module = old.with_extension("");
    let module = if module.ends_with("mod") { module.parent()? } else { &module };
    if text.is_none() {
        declare_module(files, module)?;
    }
    let text = text.map_or_else(|| Some(moved.clone()), |text| concat_sources(&text, &moved))?;
    let path: Vec<_> = module
        .iter()
        .skip_while(|name| *name != "src")
        .skip(1)
        .flat_map(|segment| segment.to_str())
        .collect();
    files.insert(old.to_owned(), Content::new(text));
    let reexport = format!("#![allow(unused_imports)]\npub use crate::{}::*;\n", path.join("::"));
    files.insert(new.to_owned(), Content::new(reexport));
    Some(())
}

/// Adds `pub mod name;` to a parent module, for a module that existed in an older course release. `module` is
/// that module's old path.
///
/// The course has since renamed or moved the module, and left a `use` alias under the old name. The alias is
/// removed, because it would clash with the declaration.
fn declare_module(files: &mut Files, module: &Path) -> Option<()> {
    let (folder, name) = (module.parent()?, module.file_name()?.to_str()?);
    let parents: [PathBuf; 3] = [folder.join("mod.rs"), folder.with_extension("rs"), folder.join("lib.rs")];
    let (parent, text) = parents.into_iter().find_map(|file| Some((file.clone(), read(files, &file)?)))?;
    let text = without_imports(&text, &outline::parse(&text)?, &BTreeSet::from([name]))?;
    files.insert(parent, Content::new(format!("{text}\npub mod {name};\n")));
    Some(())
}

/// Concatenates two Rust source files: returns `text` followed by the items of `other`.
///
/// Removes the imports that would clash. If one file defines a name, the import of that name in the second
/// file is dropped, and vice versa. A name that both files import is imported once.
fn concat_sources(text: &str, other: &str) -> Option<String> {
    let (first_file, second_file) = (outline::parse(text)?, outline::parse(other)?);
    let is_definition =
        |node: &&Node| node.kind != Kind::Import || node.normalized_code.starts_with("self::");
    let defined: BTreeSet<&str> = second_file.child_nodes().iter().filter(is_definition).map(name).collect();
    let known: BTreeSet<&str> =
        first_file.child_nodes().iter().map(name).filter(|name| !defined.contains(name)).collect();
    let header = second_file.children.as_ref()?.0;
    let other = without_imports(other, &second_file, &known)?;
    Some(without_imports(text, &first_file, &defined)? + &other[header..])
}

/// Returns the source `text` without its imports of `names`. `file` is the parsed form of `text`.
fn without_imports(text: &str, file: &Node, names: &BTreeSet<&str>) -> Option<String> {
    let imports: Vec<&Node> = file.child_nodes().iter().filter(|node| node.kind == Kind::Import).collect();
    let declarations = imports.chunk_by(|left, right| left.range == right.range);
    let edits = declarations.map(|nodes| {
        let kept = nodes.iter().filter(|node| !names.contains(name(node)));
        Edit { range: nodes[0].range.clone(), text: kept.map(|node| node.text.as_str()).collect() }
    });
    edit::apply(text, &edits.collect::<Vec<_>>()).ok()
}

/// Returns the name that a node defines or imports. An `impl` block has none.
fn name(node: &Node) -> &str {
    node.key.split_once(' ').filter(|(keyword, _)| !keyword.starts_with("impl")).map_or("", |(_, name)| name)
}

fn read(files: &Files, file: &Path) -> Option<String> {
    String::from_utf8(files.get(file)?.bytes.clone()).ok()
}
