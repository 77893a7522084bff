//! An *exchange* gives students other functions to write than the guided level does. Its holes replace some of the
//! guided level's, which are handed out instead.
//!
//! ```toml
//! [[exchange]]
//! parts = ["2b", "2c-store"]     # it applies only if all of these are unsolved
//! given = ["kv::…::Peer::check"] # holes of the guided level that are handed out
//! keep = ["kv::…::Apply::exec"]  # items to keep although only the reference solution uses them
//! interfaces = ["kv/src/a.rs"]   # files that keep all their public items, because later parts need them
//! remove = ["kv::…::Peer::take"] # items to remove, whatever else would keep them
//! pages = ["2b-store.md"]        # pages that get their guided passages if it does not apply
//! untrue = []                    # passages to remove while it applies
//!
//! [[exchange.holes.2b]]          # a hole of that part, as in labs/parts
//! path = "kv::…::Peer::begin"
//! replaces = ["kv::…::Peer::handle"]
//!
//! [[exchange.whole]]             # files that students design from scratch while it applies
//! ```
//!
//! The files with holes of its parts also lose the imports that only the reference solution uses.

use std::collections::BTreeMap;
use std::path::PathBuf;

use course::manifest::{Course, Hole};
use serde::Deserialize;

use super::domain::{Passage, Whole};

/// One `[[exchange]]` of `labs/levels/open.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Exchange {
    pub parts: Vec<String>,
    /// The holes, by the id of their part.
    pub holes: BTreeMap<String, Vec<Hole>>,
    pub given: Vec<String>,
    pub keep: Vec<String>,
    pub interfaces: Vec<PathBuf>,
    pub remove: Vec<String>,
    pub pages: Vec<String>,
    pub untrue: Vec<Passage>,
    #[serde(rename = "whole")]
    pub wholes: Vec<Whole>,
}

impl Exchange {
    /// Returns the paths of its holes.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.holes.values().flatten().map(|hole| hole.path.as_str())
    }

    /// Adds its holes to `course`, in which some of them are helpers of the reference solution.
    pub fn add_holes_to(&self, course: &mut Course) {
        for part in &mut course.parts {
            part.drops.retain(|helper| self.paths().all(|path| path != helper.path));
            part.holes.extend(self.holes.get(&part.id).into_iter().flatten().cloned());
        }
    }

    /// Exchanges the holes of `course`.
    pub fn apply_to(&self, course: &mut Course) {
        self.add_holes_to(course);
        course.parts.iter_mut().for_each(|part| part.holes.retain(|hole| !self.given.contains(&hole.path)));
    }
}
