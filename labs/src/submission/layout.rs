//! Keeps a student's additions to course-provided code that a later release of the course has moved or
//! renamed.
//!
//! Code that a student adds depends on its module: on the imports, the private items, and the meaning of
//! `super`. It must therefore stay in the file where the student wrote it.
//!
//! Suppose that a student has changed `old.rs`, and the course has since moved code from there to `new.rs`.
//! For grading, the move is undone: the latest version of that code is put into `old.rs`, and `new.rs` only
//! re-exports it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::merge::outline::{self, Kind, Node};
use crate::stamp::edit::{self, Edit};
use crate::stamp::tree::{Content, Files};

/// The course-provided files whose code has moved since a release. Each entry is the old file, and the new
/// files that hold all or some of its code.
///
/// The grader uses this list to move the code back when a student has edited the old file. For that to work,
/// a move must follow three rules:
///
/// - A new file holds code from only one old file.
/// - If a new file is in another folder than the old one, the Rust paths in its code start with `crate`, and
///   not with `super`.
/// - If the old file no longer exists, its parent module re-exports the new module under the old name.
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

/// The old and the new name of each type that the course has renamed. The file that defines the type keeps
/// the old name with `use self::New as Old`.
const RENAMES: &[(&str, &str)] = &[
    ("Contact", "LeaderContact"),
    ("HandedLog", "ApplyProgress"),
    ("Heirs", "TransferTargets"),
    ("Inner", "Registry"),
    ("Life", "Lifecycle"),
    ("Silences", "DownPeers"),
    ("Work", "ReadyState"),
];

/// Moves the code of the file `new` back into the file `old`. Returns `None` if a file is missing.
pub(super) fn move_back(files: &mut Files, old: &Path, new: &Path) -> Option<()> {
    let (text, moved) = (read(files, old), read(files, new)?);
    let module = old.with_extension("");
    let module = if module.ends_with("mod") { module.parent()? } else { &module };
    if text.is_none() {
        declare(files, module)?;
    }
    let text = text.map_or_else(|| Some(moved.clone()), |text| join(&text, &moved))?;
    let path: Vec<_> =
        module.iter().skip_while(|name| *name != "src").skip(1).flat_map(|it| it.to_str()).collect();
    files.insert(old.to_owned(), Content::new(text));
    let reexport = format!("#![allow(unused_imports)]\npub use crate::{}::*;\n", path.join("::"));
    files.insert(new.to_owned(), Content::new(reexport));
    Some(())
}

/// Undoes the course's renames of types in `file`. `older` is the text of that file in an earlier release,
/// and each type gets back the name that it has there.
pub(super) fn rename_back(files: &mut Files, file: &Path, older: &str) -> Option<()> {
    let mentions = |text: &str, name: &str| words(text).any(|word| word == name);
    let mut text = read(files, file)?;
    for (old, new) in RENAMES {
        if mentions(&text, new) && mentions(older, old) && !mentions(older, new) {
            // Swapping the names also turns the alias around, so other files still find both.
            let swap =
                |word| [(*old, *new), (*new, *old)].iter().find(|it| it.0 == word).map_or(word, |it| it.1);
            text = words(&text).map(swap).collect();
        }
    }
    files.insert(file.to_owned(), Content::new(text));
    Some(())
}

/// Splits a text into identifiers and single other characters.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_boundary = |c: char| !c.is_alphanumeric() && c != '_';
    text.split_inclusive(is_boundary).flat_map(move |piece| {
        let (word, rest) = piece.split_at(piece.trim_end_matches(is_boundary).len());
        [word, rest]
    })
}

/// Restores the declaration of a module that the course has renamed or moved. `module` is its old path. The
/// parent module has a `use` declaration that keeps the old name working, and this function replaces that
/// with `pub mod`.
fn declare(files: &mut Files, module: &Path) -> Option<()> {
    let (folder, name) = (module.parent()?, module.file_name()?.to_str()?);
    let parents: [PathBuf; 3] = [folder.join("mod.rs"), folder.with_extension("rs"), folder.join("lib.rs")];
    let (parent, text) = parents.into_iter().find_map(|file| Some((file.clone(), read(files, &file)?)))?;
    let text = without_imports(&text, &outline::parse(&text)?, &BTreeSet::from([name]))?;
    files.insert(parent, Content::new(format!("{text}\npub mod {name};\n")));
    Some(())
}

/// Joins two source files: returns `text` followed by the items of `other`. An import is dropped if the other
/// file defines the same name, and a name that both import is imported once.
fn join(text: &str, other: &str) -> Option<String> {
    let (one, two) = (outline::parse(text)?, outline::parse(other)?);
    let is_own = |node: &&Node| node.kind != Kind::Import || node.code.starts_with("self::");
    let defined: BTreeSet<&str> = two.nodes().iter().filter(is_own).map(name).collect();
    let known: BTreeSet<&str> = one.nodes().iter().map(name).filter(|name| !defined.contains(name)).collect();
    let header = two.children.as_ref()?.0;
    let other = without_imports(other, &two, &known)?;
    Some(without_imports(text, &one, &defined)? + &other[header..])
}

/// Returns the source `text` without its imports of `names`. `file` is the parsed form of `text`.
fn without_imports(text: &str, file: &Node, names: &BTreeSet<&str>) -> Option<String> {
    let imports: Vec<&Node> = file.nodes().iter().filter(|node| node.kind == Kind::Import).collect();
    let declarations = imports.chunk_by(|one, other| one.range == other.range);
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
