//! Decides which items stay in a student tree of the open level, at which students design the internals
//! themselves. An item is kept if kept code refers to it.

use std::collections::{BTreeMap, BTreeSet};

use super::items::{Item, Kind, Share};
use super::names::Names;

/// The decision, for each item (function, type, field and so on) in the reference solution's files, whether
/// it stays in the starter code that students receive.
#[derive(Debug, Default)]
pub struct Remains {
    items: Vec<Item>,
    stays: Vec<bool>,
    /// The paths of the items that must stay in the starter code. A path may name a type in a file that
    /// students otherwise write from scratch. That type's public functions then also stay, if other starter
    /// code calls them.
    keep: BTreeSet<String>,
    /// The identifiers that the code remaining in the student tree uses, by crate.
    said: BTreeMap<String, Names>,
}

impl Remains {
    /// Decides which `items` of the reference solution stay in the starter code that students receive. An
    /// item stays if its path is in `keep`, or if code that stays refers to it. The code outside `items`
    /// always stays, and `others` lists, for each crate, the names that this code refers to.
    pub fn decide(items: Vec<Item>, others: BTreeMap<String, Names>, keep: BTreeSet<String>) -> Remains {
        let stays = vec![false; items.len()];
        let mut remains = Remains { items, stays, keep, said: others };
        while remains.spread() || remains.hold_parameters() {}
        remains
    }

    /// Returns each item (function, type, field and so on), with `true` if it stays in the starter code.
    pub fn all(&self) -> impl Iterator<Item = (&Item, bool)> {
        self.items.iter().zip(self.stays.iter().copied())
    }

    /// Returns whether an import refers to an item that has been removed from the starter code. The import is
    /// `from::name`, in the crate named by `of`.
    ///
    /// The lookup is by name, so several module-level items may match. The result is `true` if there is a
    /// match and every match has been removed. If `from` is `crate`, `self` or `super`, items in any module
    /// of the crate match.
    pub fn is_gone(&self, of: &str, from: &str, name: &str) -> bool {
        let is_meant = |item: &Item| {
            let is_below = ["crate", "self", "super"].contains(&from)
                || item.path.rsplit("::").skip(1).any(|module| module == from);
            item.kind == Kind::Free && item.name == name && crate_of(item) == of && is_below
        };
        let mut called_so = self.all().filter(|(item, _)| is_meant(item));
        called_so.next().is_some_and(|(_, stays)| !stays) && called_so.all(|(_, stays)| !stays)
    }

    /// Returns the paths, such as `raft::log::RaftLog::term`, of all items that are removed from the starter
    /// code.
    pub fn gone_paths(&self) -> Vec<&str> {
        self.all().filter(|(_, stays)| !stays).map(|(item, _)| item.path.as_str()).collect()
    }

    /// Runs one round of the reachability analysis: marks each item as kept if code that is already kept
    /// refers to it. Returns whether it marked any new item.
    fn spread(&mut self) -> bool {
        let mut found = false;
        for at in 0..self.items.len() {
            if !self.stays[at] && self.is_needed(&self.items[at]) {
                self.add(at);
                found = true;
            }
        }
        found
    }

    fn add(&mut self, at: usize) {
        self.stays[at] = true;
        let item = &self.items[at];
        self.said.entry(crate_of(item).to_owned()).or_default().add(&item.names);
    }

    /// Keeps, for each generic parameter of a kept struct, at least one field that uses it, because Rust
    /// rejects unused parameters. Returns whether it added any field.
    fn hold_parameters(&mut self) -> bool {
        let mut needed = Vec::new();
        for (owner, _) in self.all().filter(|(_, stays)| *stays) {
            for parameter in &owner.parameters {
                let is_user = |item: &Item| {
                    let is_field =
                        item.kind == Kind::Field && item.owner == owner.name && item.file == owner.file;
                    is_field && item.names.word(parameter)
                };
                let users: Vec<usize> =
                    (0..self.items.len()).filter(|&at| is_user(&self.items[at])).collect();
                if !users.iter().any(|&at| self.stays[at]) {
                    needed.extend(users.first());
                }
            }
        }
        needed.iter().for_each(|&at| self.add(at));
        !needed.is_empty()
    }

    fn is_needed(&self, item: &Item) -> bool {
        let own = self.said.get(crate_of(item));
        let others = || self.said.iter().filter(|(name, _)| *name != crate_of(item)).map(|(_, names)| names);
        let named = |by: &dyn Fn(&Names) -> bool| own.is_some_and(by) || (item.public && others().any(by));
        if item.kind != Kind::Free && !self.has_owner(item) {
            return false;
        }
        let listed = |path: &str| self.keep.contains(path);
        match (item.kind, item.share) {
            _ if listed(&item.path) => true,
            (Kind::Implementation, _) => true,
            (Kind::Free, Share::Whole) => {
                let of_it = format!("{}::", item.path);
                self.keep.iter().any(|path| path.starts_with(&of_it))
                    || (item.functions.is_empty() && own.is_some_and(|names| names.word(&item.name)))
            }
            (Kind::Member, Share::Whole) => {
                let of_listed = item.path.rsplit_once("::").is_some_and(|(owner, _)| listed(owner));
                item.public && of_listed && named(&|names| names.method(&item.owner, &item.name))
            }
            (Kind::Field, Share::Whole) => false,
            (_, Share::Given) if item.public => true,
            (Kind::Free, _) => named(&|names| names.word(&item.name)),
            (Kind::Member, _) => named(&|names| names.method(&item.owner, &item.name)),
            (Kind::Field, _) => item.public || named(&|names| names.field(&item.name)),
        }
    }

    /// Returns whether the type that has `item` as a member stays in the starter code. Also returns `true` if
    /// that type is not defined among the items of this crate that could be removed.
    fn has_owner(&self, item: &Item) -> bool {
        !self.is_gone(crate_of(item), "crate", &item.owner)
    }
}

/// Returns the name of the crate that `item` belongs to.
fn crate_of(item: &Item) -> &str {
    item.path.split("::").next().unwrap_or_default()
}
