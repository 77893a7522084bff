//! Decides which items stay in a student tree of the open level, at which students design the internals
//! themselves. An item is kept if kept code refers to it.

use std::collections::{BTreeMap, BTreeSet};

use super::items::{Item, Kind, Share};
use super::names::Names;

/// The decision, for each item (function, type, field and so on) in the reference solution's files, whether
/// it stays in the starter code that students receive.
#[derive(Debug, Default)]
pub struct KeptItems {
    items: Vec<Item>,
    is_kept: Vec<bool>,
    /// The Rust paths of the items that are never removed from the starter code.
    ///
    /// Listing a type has one more effect if students write its file from scratch: the type's public
    /// functions stay too, if other starter code calls them.
    always_kept: BTreeSet<String>,
    /// The paths of the items that are always removed.
    never_kept: BTreeSet<String>,
    /// For each crate, the identifiers that are still used in the starter code. The definitions of these
    /// identifiers must not be removed.
    used_names: BTreeMap<String, Names>,
}

impl KeptItems {
    /// Decides which `items` (functions, types and so on) of the reference solution stay in the starter code
    /// that students receive. An item stays if `keep` lists its path, or if code that stays uses it,
    /// unless `remove` lists it.
    ///
    /// All code outside `items` stays. `used_names` holds the identifiers used in that outside code, for each
    /// crate.
    pub fn decide(
        items: Vec<Item>,
        used_names: BTreeMap<String, Names>,
        keep: BTreeSet<String>,
        remove: BTreeSet<String>,
    ) -> KeptItems {
        let is_kept = vec![false; items.len()];
        let mut kept_items = KeptItems { items, is_kept, always_kept: keep, never_kept: remove, used_names };
        while kept_items.mark_reachable() || kept_items.keep_type_parameter_users() {}
        kept_items
    }

    /// Returns each item (function, type, field and so on), with `true` if it stays in the starter code.
    pub fn all(&self) -> impl Iterator<Item = (&Item, bool)> {
        self.items.iter().zip(self.is_kept.iter().copied())
    }

    /// Returns whether the import `use from::name` refers to an item that was removed from the starter code.
    /// `crate_name` is the name of the crate to search.
    ///
    /// Items are matched by name, so there may be several matches. Returns `true` if there is at least one,
    /// and all were removed. If `parent_module` is `crate`, `self` or `super`, every module of the crate is
    /// searched.
    pub fn is_removed(&self, crate_name: &str, parent_module: &str, name: &str) -> bool {
        let is_match = |item: &Item| {
            let is_in_module = ["crate", "self", "super"].contains(&parent_module)
                || item.path.rsplit("::").skip(1).any(|module| module == parent_module);
            item.kind == Kind::Free && item.name == name && crate_of(item) == crate_name && is_in_module
        };
        let mut matching = self.all().filter(|(item, _)| is_match(item));
        matching.next().is_some_and(|(_, is_kept)| !is_kept) && matching.all(|(_, is_kept)| !is_kept)
    }

    /// Returns the paths, such as `raft::log::RaftLog::term`, of all items that are removed from the starter
    /// code.
    pub fn removed_paths(&self) -> Vec<&str> {
        self.all().filter(|(_, is_kept)| !is_kept).map(|(item, _)| item.path.as_str()).collect()
    }

    /// Runs one round of the reachability analysis: marks each item as kept if code that is already kept
    /// refers to it. Returns whether it marked any new item.
    fn mark_reachable(&mut self) -> bool {
        let mut found = false;
        for at in 0..self.items.len() {
            if !self.is_kept[at] && self.is_needed(&self.items[at]) {
                self.mark_kept(at);
                found = true;
            }
        }
        found
    }

    fn mark_kept(&mut self, at: usize) {
        self.is_kept[at] = true;
        let item = &self.items[at];
        self.used_names.entry(crate_of(item).to_owned()).or_default().add(&item.names);
    }

    /// Prevents "unused type parameter" errors in the starter code. Removing a struct's fields can leave one
    /// of its generic parameters unused. In that case, this function puts back one field that uses the
    /// parameter. Returns whether it put back any field.
    fn keep_type_parameter_users(&mut self) -> bool {
        let mut needed = Vec::new();
        for (owner, _) in self.all().filter(|(_, is_kept)| *is_kept) {
            for parameter in &owner.parameters {
                let is_user = |item: &Item| {
                    let is_field =
                        item.kind == Kind::Field && item.owner == owner.name && item.file == owner.file;
                    is_field && item.names.uses_word(parameter)
                };
                let users: Vec<usize> =
                    (0..self.items.len()).filter(|&at| is_user(&self.items[at])).collect();
                if !users.iter().any(|&at| self.is_kept[at]) {
                    needed.extend(users.first());
                }
            }
        }
        needed.iter().for_each(|&at| self.mark_kept(at));
        !needed.is_empty()
    }

    fn is_needed(&self, item: &Item) -> bool {
        let same_crate_names = self.used_names.get(crate_of(item));
        let other_crate_names =
            || self.used_names.iter().filter(|(name, _)| *name != crate_of(item)).map(|(_, names)| names);
        let is_used = |uses: &dyn Fn(&Names) -> bool| {
            same_crate_names.is_some_and(uses) || (item.public && other_crate_names().any(uses))
        };
        if item.kind != Kind::Free && !self.has_owner(item) {
            return false;
        }
        let is_listed = |path: &str| self.always_kept.contains(path);
        match (item.kind, item.share) {
            _ if self.never_kept.contains(&item.path) => false,
            _ if is_listed(&item.path) => true,
            (Kind::Implementation, _) => true,
            (Kind::Free, Share::Whole) => {
                let member_prefix = format!("{}::", item.path);
                self.always_kept.iter().any(|path| path.starts_with(&member_prefix))
                    || (item.functions.is_empty()
                        && same_crate_names.is_some_and(|names| names.uses_word(&item.name)))
            }
            (Kind::Member, Share::Whole) => {
                let has_listed_owner = item.path.rsplit_once("::").is_some_and(|(owner, _)| is_listed(owner));
                item.public
                    && has_listed_owner
                    && is_used(&|names| names.uses_method(&item.owner, &item.name))
            }
            (Kind::Field, Share::Whole) => false,
            (_, Share::Given) if item.public => true,
            (Kind::Free, _) => is_used(&|names| names.uses_word(&item.name)),
            (Kind::Member, _) => is_used(&|names| names.uses_method(&item.owner, &item.name)),
            (Kind::Field, _) => item.public || is_used(&|names| names.uses_field(&item.name)),
        }
    }

    /// Returns `false` if `item` is a member, such as a method, of a type that is removed from the starter
    /// code. Returns `true` otherwise, even if the type's definition is not found.
    fn has_owner(&self, item: &Item) -> bool {
        !self.is_removed(crate_of(item), "crate", &item.owner)
    }
}

/// Returns the name of the crate that `item` belongs to.
fn crate_of(item: &Item) -> &str {
    item.path.split("::").next().unwrap_or_default()
}
