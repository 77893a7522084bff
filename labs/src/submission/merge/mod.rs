//! Merges a student's additions to a course-provided file into the course's current version of that file.
//!
//! Three versions take part: the *base* that the student received, the *student's* version, and the *current*
//! one. The result starts from the current version, so corrections apply and given code keeps its behavior.
//!
//! | the student has | result |
//! |---|---|
//! | added an item, import, method, field or variant | it is added |
//! | changed a visibility or a `derive`, or allowed a lint | the change is kept |
//! | changed a function that constructs a struct with added fields | the change is kept |
//! | added `match` arms for added variants | they are kept |
//! | changed or removed anything else | the current code stays, and the change is reported |

mod arms;
pub mod outline;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use course::edit::{self, Edit};
use syn::spanned::Spanned;

use super::modules::is_disabled;
use outline::{Kind, Node, compact_tokens};

/// Attributes that a student may add to items that the course provides, because they do not change behavior.
const HARMLESS_ATTRIBUTES: [&str; 7] =
    ["allow", "expect", "warn", "inline", "must_use", "macro_use", "recursion_limit"];
/// The derived traits that a student may replace with a handwritten implementation. The tests rely on the
/// other derives.
const REPLACEABLE_DERIVES: [&str; 3] = ["Debug", "Default", "Copy"];

/// The three versions of a file that are merged: as the student received it, as the student submitted it, and
/// as the course has it now.
pub struct Versions<'a> {
    texts: [&'a str; 3],
    base: Node,
    student: Node,
    current: Node,
}

/// The names of the fields and variants that the student has added, by struct or enum.
pub type AddedFields = BTreeMap<String, BTreeSet<String>>;

/// The result of merging a student's additions into a source file that the course provides.
#[derive(Debug, Default)]
pub struct Merged {
    /// The course's current version of the file, with the student's additions merged in.
    pub text: String,
    /// The line ranges of the student's file that were copied into the merged file.
    pub kept_lines: Vec<RangeInclusive<usize>>,
    /// The student's changes that were left out when the student's file was merged with the course's version.
    /// Each entry is a line number in the student's file and the name of the changed item.
    pub dropped_changes: Vec<(usize, String)>,
}

impl<'a> Versions<'a> {
    /// Parses the three versions of a source file for a three-way merge: `base` as the student received it,
    /// `student` as submitted, and `current` as the course has it now. Returns `None` if one of them has a
    /// syntax error.
    pub fn parse(base: &'a str, student: &'a str, current: &'a str) -> Option<Versions<'a>> {
        let texts = [base, student, current];
        let [base, student, current] = texts.map(outline::parse);
        Some(Versions { texts, base: base?, student: student?, current: current? })
    }

    /// Records the fields and variants that the student has added to the types of this file.
    pub fn find_added_fields(&self, added: &mut AddedFields) {
        for node in self.student.child_nodes() {
            let Some(name) = node.key.strip_prefix("struct ").or(node.key.strip_prefix("enum ")) else {
                continue;
            };
            let known = children(
                &[self.base.child_nodes(), self.current.child_nodes()]
                    .map(|nodes| nodes_like(nodes, node))
                    .concat(),
            );
            let is_new =
                |field: &&Node| !known.is_empty() && known.iter().all(|known| known.key != field.key);
            for field in node.child_nodes().iter().filter(is_new) {
                added.entry(name.to_owned()).or_default().insert(field.key.clone());
            }
        }
    }

    /// Merges the student's additions into the course's current version of a course-provided file.
    ///
    /// `untrimmed` matters only at the harder difficulty level, where unused items are stripped from the
    /// course's files. It is the current file with nothing stripped. The merge uses it to tell stripped items
    /// from items that the course has deleted. If the student's file has a stripped item, the merge keeps
    /// that item.
    pub fn merge(&self, added_fields: &AddedFields, untrimmed: Option<&str>) -> Merged {
        let mut merger =
            Merger { texts: self.texts, added_fields, edits: Vec::new(), merged: Merged::default() };
        let untrimmed = untrimmed.and_then(outline::parse);
        merger.merge_node(&[&self.base], &[&self.student], &[&self.current], &Vec::from_iter(&untrimmed));
        let Merger { edits, mut merged, .. } = merger;
        merged.text = edit::apply(self.texts[2], &edits).unwrap_or_else(|_| {
            // Edits overlap only if the student's version defines the same item twice.
            merged.dropped_changes.push((1, "this file".to_owned()));
            self.texts[2].to_owned()
        });
        merged
    }
}

/// Returns those of `nodes` that have the same kind and name as `reference`, such as `fn tick`. There can be
/// several, for example if a type has more than one `impl` block.
fn nodes_like<'a>(nodes: impl IntoIterator<Item = &'a Node>, reference: &Node) -> Vec<&'a Node> {
    nodes.into_iter().filter(|node| node.key == reference.key).collect()
}

fn children<'a>(parents: &[&'a Node]) -> Vec<&'a Node> {
    parents
        .iter()
        .flat_map(|parent| parent.child_nodes())
        .filter(|node| !is_disabled(&node.attributes))
        .collect()
}

struct Merger<'a> {
    /// The text of the three versions, in this order: as handed out, the student's, and the course's current
    /// one.
    texts: [&'a str; 3],
    added_fields: &'a AddedFields,
    /// The text edits collected so far. Applied to the course's current version of a source file, they insert
    /// the code that the student added to that file.
    edits: Vec<Edit>,
    merged: Merged,
}

impl Merger<'_> {
    /// Merges one item, such as `fn tick`, as part of a three-way merge of a source file. Each slice holds
    /// the item's parsed definitions in one version of the file:
    ///
    /// - `base`: the file as the student received it.
    /// - `student`: the submitted file. This slice is not empty.
    /// - `current`: the course's latest file. This slice is not empty.
    /// - `untrimmed`: like `current`, but including the unused items that the harder difficulty level strips.
    ///   This slice is empty at the easier level.
    fn merge_node(&mut self, base: &[&Node], student: &[&Node], current: &[&Node], untrimmed: &[&Node]) {
        let (current_node, student_node) = (current[0], student[0]);
        let original = base.first().copied().unwrap_or(current_node);
        let is_changed =
            !base.iter().chain(current).any(|known| known.normalized_code == student_node.normalized_code);
        if student_node.kind == Kind::Import {
            // All names of a declaration share one visibility, so a change cannot be applied to one of them.
            if is_changed
                || !base.is_empty() && self.visibility(1, student_node) != self.visibility(0, original)
            {
                self.drop_change(student_node);
            }
            return;
        }
        let original_visibility = self.visibility(if base.is_empty() { 2 } else { 0 }, original).to_owned();
        self.merge_attributes(original, student_node, current_node);
        if is_changed {
            if self.merge_arms(original, student_node, current_node)
                || self.merge_constructor(original, student_node, current_node)
            {
                return;
            }
            self.drop_change(student_node);
        }
        if self.visibility(1, student_node) != original_visibility {
            let text = format!("{} ", self.visibility(1, student_node));
            self.edits.push(Edit { range: current_node.visibility.clone(), text });
        }
        match (&student_node.children, &current_node.children) {
            (Some(_), Some((start, _))) => self.merge_children(base, student, current, untrimmed, *start),
            (None, None) => {}
            _ => self.drop_change(student_node),
        }
    }

    /// Merges the items nested in an outer item, such as the methods of an `impl` block. Each slice holds the
    /// outer item in one version of the source file:
    ///
    /// - `base`: the file as the student received it.
    /// - `student`: the submitted file.
    /// - `current`: the course's latest file. The nested items begin at its byte offset `start`.
    /// - `untrimmed`: like `current`, but including the unused items that the harder difficulty level strips.
    ///
    /// An item that the student added keeps its place after the preceding item, because the position of a
    /// macro definition matters.
    fn merge_children(
        &mut self,
        base: &[&Node],
        student: &[&Node],
        current: &[&Node],
        untrimmed: &[&Node],
        start: usize,
    ) {
        let (base, student_nodes, current_nodes) = (children(base), children(student), children(current));
        let untrimmed = children(untrimmed);
        let (mut previous_end, mut merged) = (None, BTreeSet::new());
        for node in &student_nodes {
            let [in_base, in_student, in_current, in_untrimmed] =
                [&base, &student_nodes, &current_nodes, &untrimmed]
                    .map(|nodes| nodes_like(nodes.clone(), node));
            if let Some(same) = in_current.first() {
                previous_end = Some(same.range.end);
                if merged.insert(&node.key) {
                    self.merge_node(&in_base, &in_student, &in_current, &in_untrimmed);
                }
            } else if in_base.is_empty() || !in_untrimmed.is_empty() {
                let text = match (node.kind, previous_end) {
                    (Kind::Field, Some(_)) => format!(",\n{}", node.text),
                    (Kind::Field, None) => format!("\n{},", node.text),
                    (Kind::Import | Kind::Item, _) => format!("\n{}\n", node.text),
                };
                self.insert(previous_end.unwrap_or(start), text, &node.range);
            } else if in_base.iter().all(|known| known.text != node.text) && node.kind != Kind::Import {
                // The course has removed an item that the student has changed.
                self.drop_change(node);
            }
        }
        let line = self.line_of_offset(student[0].range.start);
        for node in current_nodes.iter().filter(|node| node.kind != Kind::Import) {
            if nodes_like(student_nodes.clone(), node).is_empty()
                && !nodes_like(base.clone(), node).is_empty()
            {
                self.merged.dropped_changes.push((line, format!("`{}`", node.key)));
            }
        }
    }

    fn merge_attributes(&mut self, original: &Node, student_node: &Node, current_node: &Node) {
        for attribute in &student_node.attributes {
            let name = compact_tokens(attribute.path());
            let is_known = |node: &Node| {
                node.attributes.iter().any(|known| compact_tokens(known) == compact_tokens(attribute))
            };
            if ["doc", "derive"].contains(&name.as_str()) || is_known(original) || is_known(current_node) {
                continue;
            }
            let range = attribute.span().byte_range();
            if HARMLESS_ATTRIBUTES.contains(&name.as_str()) {
                self.insert(current_node.range.start, format!("{}\n", &self.texts[1][range.clone()]), &range);
            } else if !name.starts_with("rustfmt") && !["deny", "forbid"].contains(&name.as_str()) {
                self.merged
                    .dropped_changes
                    .push((self.line_of_offset(range.start), format!("the attribute `{name}`")));
            }
        }
        let (before, after, mut derives) =
            (original.derives(), student_node.derives(), current_node.derives());
        if before == after {
            return;
        }
        derives.extend(after.difference(&before).cloned());
        for removed in before.difference(&after) {
            if REPLACEABLE_DERIVES.contains(&removed.as_str()) {
                derives.remove(removed);
            } else {
                self.merged
                    .dropped_changes
                    .push((self.line_of_offset(student_node.range.start), format!("`derive({removed})`")));
            }
        }
        let text = format!("#[derive({})]\n", Vec::from_iter(derives).join(", "));
        self.edits.push(Edit { range: current_node.range.start..current_node.range.start, text });
        let lists = current_node.attributes.iter().filter(|attribute| attribute.path().is_ident("derive"));
        self.edits.extend(lists.map(|list| Edit { range: list.span().byte_range(), text: String::new() }));
    }

    /// Keeps the student's version of a function if it only adds `match` arms for added variants, and the
    /// course has not changed the function. Returns whether it was kept.
    fn merge_arms(&mut self, original: &Node, student_node: &Node, current_node: &Node) -> bool {
        let is_added = |enum_name: &str, variant: &str| match enum_name {
            // The type that `Self` stands for is not known here, so the name must be new to the whole file.
            "Self" => {
                self.added_fields.values().any(|added| added.contains(variant))
                    && !self.texts[2].split(|c: char| !c.is_alphanumeric()).any(|word| word == variant)
            }
            _ => self.added_fields.get(enum_name).is_some_and(|added| added.contains(variant)),
        };
        let function = &self.texts[1][student_node.visibility.end..student_node.range.end];
        let is_kept = !self.added_fields.is_empty()
            && original.normalized_code == current_node.normalized_code
            && arms::only_adds_arms(function, &original.normalized_code, &is_added);
        if is_kept {
            self.replace(student_node, current_node);
        }
        is_kept
    }

    /// Replaces the course's item `current_node` with the student's version `student_node`, apart from its
    /// attributes.
    fn replace(&mut self, student_node: &Node, current_node: &Node) {
        let range = student_node.visibility.start..student_node.range.end;
        let text = self.texts[1][range.clone()].to_owned();
        self.edits.push(Edit { range: current_node.visibility.start..current_node.range.end, text });
        self.record_kept_lines(&range);
    }

    /// Keeps a student's edit to a course-provided function that constructs a struct, if the student added
    /// fields to that struct. Edits to provided functions are normally discarded, but this one must
    /// initialize the new fields.
    ///
    /// `original` is the function as the student received it, `student_node` is the student's version, and
    /// `current_node` is the course's current version. Returns `false`, and does nothing, if the function
    /// constructs no such struct.
    fn merge_constructor(&mut self, original: &Node, student_node: &Node, current_node: &Node) -> bool {
        let added_fields = self.added_fields;
        let is_field = |name: &String| !name.starts_with(char::is_uppercase);
        let is_extended = |literal: &&outline::Literal| {
            added_fields.get(&literal.struct_name).is_some_and(|added| added.iter().any(is_field))
        };
        if !current_node.literals.iter().any(|literal| is_extended(&literal)) {
            return false;
        }
        if original.normalized_code == current_node.normalized_code {
            self.replace(student_node, current_node);
            return true;
        }
        // The course has changed the function as well, so only the new initializers are carried over.
        let pairs = current_node
            .literals
            .iter()
            .filter(is_extended)
            .zip(student_node.literals.iter().filter(is_extended));
        let mut initializers = Vec::new();
        for (current_node, student_node) in pairs {
            for (_, range) in student_node
                .fields
                .iter()
                .filter(|(name, _)| added_fields[&student_node.struct_name].contains(name))
            {
                self.insert(current_node.start, format!(" {},", &self.texts[1][range.clone()]), range);
                initializers.push(Edit { range: range.clone(), text: String::new() });
            }
        }
        let outside = [0..student_node.visibility.end, student_node.range.end..self.texts[1].len()];
        initializers.extend(outside.map(|range| Edit { range, text: String::new() }));
        let rest = edit::apply(self.texts[1], &initializers).ok().and_then(|rest| rest.parse().ok());
        if rest.is_none_or(|rest| outline::without_layout(rest) != original.normalized_code) {
            self.drop_change(student_node);
        }
        true
    }

    /// Returns the visibility of `node` as written in the source, such as `pub(crate)`. `version` selects the
    /// file that `node` is from: 0 as handed out, 1 as the student submitted it, and 2 as the course has it
    /// now.
    fn visibility(&self, version: usize, node: &Node) -> &str {
        self.texts[version].get(node.visibility.clone()).unwrap_or_default()
    }

    /// Inserts the student's code `text` at the byte offset `at` of the course's current version of the file.
    /// `source` is the byte range of `text` in the student's file. Its line numbers are added to
    /// `kept_lines`, the list of the student's lines that end up in the merged file.
    fn insert(&mut self, at: usize, text: String, source: &Range<usize>) {
        self.edits.push(Edit { range: at..at, text });
        self.record_kept_lines(source);
    }

    fn record_kept_lines(&mut self, source: &Range<usize>) {
        self.merged.kept_lines.push(self.line_of_offset(source.start)..=self.line_of_offset(source.end));
    }

    fn drop_change(&mut self, node: &Node) {
        let name = if node.key == node.normalized_code {
            "a macro call".to_owned()
        } else {
            format!("`{}`", node.key)
        };
        self.merged.dropped_changes.push((self.line_of_offset(node.visibility.start), name));
    }

    /// Returns the line number of a byte offset in the student's version of the file.
    fn line_of_offset(&self, offset: usize) -> usize {
        self.texts[1][..offset].matches('\n').count() + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "//! Given.
use a::{B, C};
mod one;
#[derive(Clone, Debug, PartialEq)]
pub struct Peer { id: u64 }
impl Peer {
    pub fn new(id: u64) -> Self { Self { id } }
    fn check(&self) { assert!(self.id > 0); }
}
";

    /// Merges `student` and `current`, which are the student's and the course's edited versions of the test
    /// file `BASE`. Returns the merged code without spaces, and the student's changes that were discarded.
    fn merge(student: &str, current: &str) -> (String, Vec<(usize, String)>) {
        let (versions, mut added) = (Versions::parse(BASE, student, current).unwrap(), AddedFields::new());
        versions.find_added_fields(&mut added);
        let merged = versions.merge(&added, None);
        (tokens(&merged.text), merged.dropped_changes)
    }

    fn tokens(text: &str) -> String {
        compact_tokens(&syn::parse_file(text).unwrap_or_else(|error| panic!("{error}:\n{text}")))
    }

    #[test]
    fn student_additions_are_merged_in_place() {
        for (old, new) in [
            ("mod one;", "macro_rules! say { () => {} }\nmod one;\npub mod two;"),
            ("mod one;", "#[macro_use] pub(crate) mod one;"),
            ("mod one;", "use d::E as F;\nmod one;"),
            ("//! Given.", "#![allow(dead_code)]\n//! Given."),
            ("    fn check", "    fn helper(&self) {}\n    pub(super) fn check"),
            ("Clone, Debug, PartialEq", "Clone, Hash, PartialEq"),
            ("{ id: u64 }", "{ first: u8, pub id: u64, last: u8 }"),
        ] {
            let student = BASE.replace(old, new);
            assert_eq!(merge(&student, BASE), (tokens(&student), vec![]), "{new}");
        }
    }

    #[test]
    fn changes_to_given_code_are_dropped_with_their_line() {
        for (old, new, line, name) in [
            ("assert!(self.id > 0);", "", 8, "`fn check`"),
            ("Self { id }", "Self { id: 1 }", 7, "`fn new`"),
            ("id: u64 }", "id: u32 }", 5, "`id`"),
            ("use a::{B, C};", "use a::B; use crate::a::C;", 2, "`use C`"),
            ("struct Peer {", "struct Peer<T> {", 5, "`struct Peer`"),
            ("mod one;", "", 1, "`mod one`"),
            ("mod one;", "mod one {}", 3, "`mod one`"),
            ("mod one;", "#[cfg(unix)] mod one;", 3, "the attribute `cfg`"),
            (", PartialEq", "", 4, "`derive(PartialEq)`"),
        ] {
            assert_eq!(merge(&BASE.replace(old, new), BASE), (tokens(BASE), vec![(line, name.to_owned())]));
        }
    }

    #[test]
    fn an_added_field_survives_a_course_update_of_its_constructor() {
        let student = BASE.replace("id: u64 }", "id: u64, own: u8 }").replace("{ id }", "{ id, own: 7 }");
        assert_eq!(merge(&student, BASE), (tokens(&student), vec![]));
        let current = BASE.replace("id: u64 }", "id: u64, new: u8 }").replace("{ id }", "{ id, new: 0 }");
        let current = current.replace("mod one;", "").replace("> 0", "> 1");
        let expected =
            current.replace("u64, new", "u64, own: u8, new").replace("{ id, new", "{ own: 7, id, new");
        assert_eq!(merge(&student, &current), (tokens(&expected), vec![]));
        let with_statement = student.replace("{ Self {", "{ let _ = 7; Self {");
        assert_eq!(merge(&with_statement, &current), (tokens(&expected), vec![(7, "`fn new`".to_owned())]));
    }

    #[test]
    fn arms_for_added_variants_are_kept_and_other_arms_are_not() {
        let base = "enum E { A, B }\nimpl E { fn n(&self) -> u8 { match self { E::A => 1, Self::B => 2 } } }";
        let merge = |old: &str, new: &str| {
            let student = base.replace("B }", "B, Own }").replace(old, new);
            let (versions, mut added) = (Versions::parse(base, &student, base).unwrap(), AddedFields::new());
            versions.find_added_fields(&mut added);
            tokens(&versions.merge(&added, None).text) == tokens(&student)
        };
        for new in ["E::A => 1, E::Own => 3,", "Self::Own => { 3 } E::A => 1,", "E::Own | E::A => 1,"] {
            assert!(merge("E::A => 1,", new), "{new}");
        }
        assert!(merge("=> 2", "=> 2, _ => 3"));
        for new in ["E::Own | E::A => 7,", "E::Own | E::B => 7, E::A => 1,", "_ => 7, E::A => 1,"] {
            assert!(!merge("E::A => 1,", new), "{new}");
        }
    }

    #[test]
    fn a_merge_keeps_items_trimmed_by_the_open_level_but_not_items_removed_from_the_course() {
        let untrimmed = BASE.replace("mod one;", "");
        let current = untrimmed.replace("fn check(&self) { assert!(self.id > 0); }", "");
        let versions = Versions::parse(BASE, BASE, &current).unwrap();
        assert_eq!(tokens(&versions.merge(&AddedFields::new(), Some(&untrimmed)).text), tokens(&untrimmed));
    }
}
