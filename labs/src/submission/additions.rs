//! Keeps the course's code compiling after a student has added a field to a struct or a variant to an enum.
//!
//! The student cannot edit the tests, so they are completed here, and so are the given files:
//!
//! | the course's code has | it gets |
//! |---|---|
//! | a literal that names every field of the struct | the default value for each added field |
//! | a pattern that names every field | `..` |
//! | a `match` or `let` on the enum without a wildcard | a wildcard arm or an `else` that panics |
//! | a list of the fields or variants in the harness's `answers!` | the same, in that macro's syntax |
//!
//! An added field becomes public if a test constructs its struct. No edit changes a line number.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use course::edit::{self, Edit};
use course::syntax::is_rust;
use course::tree::{Content, Files};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};

use super::merge::outline::{self, compact_tokens};
use super::modules::is_disabled;
use super::rules::Rules;
use super::{Effect, Note};

/// The start of the note which says that the course's code was completed.
const NOTE: &str = "The course's code was completed for your additions to";
/// The expression that runs if a variant reaches a `match` that does not know it.
const UNKNOWN_VARIANT_PANIC: &str = "panic!(\"the course's code received an enum variant that you added\")";

/// A struct or an enum of the course to which the student has added members.
struct ExtendedType {
    name: String,
    file: PathBuf,
    is_enum: bool,
    /// The course's fields or variants.
    course_members: BTreeSet<String>,
    /// The added fields or variants, by name.
    added_members: BTreeMap<String, Member>,
}

/// An added field or variant.
struct Member {
    /// The byte range of its visibility in the type's file.
    visibility: Range<usize>,
    /// The expression for the default value of a field.
    default: &'static str,
}

impl Member {
    fn new(node: &outline::Node) -> Member {
        let field_type = node
            .normalized_code
            .split_once(": ")
            .map_or("", |(_, field_type)| field_type.split(" <").next().unwrap_or_default());
        // `Default::default` cannot be called in a constant, so common types get their value in another way.
        let default = match field_type.split_whitespace().last().unwrap_or_default() {
            "bool" => "false",
            "u8" | "u16" | "u32" | "u64" | "usize" | "i32" | "i64" | "Index" | "Term" | "PeerId" => "0",
            "Option" => "None",
            "String" => "String::new()",
            "Vec" => "Vec::new()",
            _ => "Default::default()",
        };
        Member { visibility: node.visibility.clone(), default }
    }
}

/// Returns whether `note` says that the course's code was completed.
pub fn is_completion_note(note: &Note) -> bool {
    note.message.starts_with(NOTE)
}

/// Completes the course's code in `files`, the tree to build. `student_files` holds the files that the
/// student changed, and `roots` the source folders that are compiled. Returns a note if anything was
/// completed.
pub fn complete_course_code(
    rules: &Rules,
    files: &mut Files,
    student_files: &Files,
    roots: &BTreeSet<&Path>,
) -> Option<Note> {
    let types: Vec<ExtendedType> = student_files
        .keys()
        .filter_map(|file| extended_types(file, file_text(rules.files(), file)?, file_text(files, file)?))
        .flatten()
        .collect();
    let is_course_source = |file: &&PathBuf| {
        let is_compiled = file.starts_with("tests") || roots.iter().any(|root| file.starts_with(root));
        is_rust(file) && is_compiled && !(rules.is_students(file) && student_files.contains_key(*file))
    };
    let (mut edits, mut names) = (BTreeMap::<PathBuf, Vec<Edit>>::new(), BTreeSet::new());
    let mut constructed = BTreeSet::new();
    for file in files.keys().filter(is_course_source) {
        // Parsing is slow, and few files use one of the types.
        let source = file_text(files, file).unwrap_or_default();
        let used: Vec<usize> = (0..types.len()).filter(|n| types[*n].may_be_used_in(source)).collect();
        let Some(syntax) = used.first().and_then(|_| syn::parse_file(source).ok()) else { continue };
        for (n, extended) in used.into_iter().map(|n| (n, &types[n])) {
            let mut uses =
                Uses { extended_type: extended, edits: Vec::new(), is_constructed: false, in_pattern: false };
            uses.visit_file(&syntax);
            constructed.extend(
                (uses.is_constructed && file.iter().next() != extended.file.iter().next()).then_some(n),
            );
            names.extend((!uses.edits.is_empty()).then_some(&extended.name));
            edits.entry(file.clone()).or_default().extend(uses.edits);
        }
    }
    for extended in constructed.into_iter().map(|n| &types[n]) {
        let source = file_text(files, &extended.file)?;
        for range in extended
            .added_members
            .values()
            .map(|member| &member.visibility)
            .filter(|range| source[(*range).clone()] != *"pub")
        {
            names.insert(&extended.name);
            edits
                .entry(extended.file.clone())
                .or_default()
                .push(Edit { range: range.clone(), text: "pub ".to_owned() });
        }
    }
    for (file, mut edits) in edits {
        // A `match` on two extended enums needs only one wildcard.
        edits.sort_by_key(|edit| edit.range.start);
        edits.dedup();
        let completed = edit::apply(file_text(files, &file)?, &edits).ok()?;
        files.insert(file, Content::new(completed));
    }
    let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    let message = format!(
        "{NOTE} {}. Where it constructs a struct, your fields get their default values. Where it matches on \
         an enum without an arm for your variant, that variant causes a panic.",
        names.join(", ")
    );
    (!names.is_empty()).then(|| Note::general(Effect::Assumed, message))
}

fn file_text<'a>(files: &'a Files, file: &Path) -> Option<&'a str> {
    std::str::from_utf8(&files.get(file)?.bytes).ok()
}

/// Returns whether `student` contains each struct and enum of `course` unchanged. The check is textual, and
/// much quicker than parsing.
pub(super) fn has_same_types(course: &str, student: &str) -> bool {
    let starts = ["struct ", "enum "].into_iter().flat_map(|keyword| course.match_indices(keyword));
    starts.map(|(at, _)| &course[at..]).all(|rest| {
        let has_members = rest.lines().next().is_some_and(|line| line.ends_with('{'));
        !has_members || rest.find("\n}").is_some_and(|end| student.contains(&rest[..end + 2]))
    })
}

/// Returns the types of the course's version of `file` that have more members in the student's version.
fn extended_types(file: &Path, course: &str, student: &str) -> Option<Vec<ExtendedType>> {
    if has_same_types(course, student) {
        return None;
    }
    let (course, student) = (outline::parse(course)?, outline::parse(student)?);
    let compare = |node: &outline::Node| {
        let (keyword, name) =
            node.key.split_once(' ').filter(|(word, _)| ["struct", "enum"].contains(word))?;
        let members = |node: &outline::Node| -> BTreeMap<String, Member> {
            let enabled = node.child_nodes().iter().filter(|member| !is_disabled(&member.attributes));
            enabled.map(|member| (member.key.clone(), Member::new(member))).collect()
        };
        let known: BTreeSet<String> = members(node).into_keys().collect();
        let mut added =
            members(student.child_nodes().iter().find(|student_node| student_node.key == node.key)?);
        added.retain(|name, _| !known.contains(name));
        let (name, file, is_enum) = (name.to_owned(), file.to_owned(), keyword == "enum");
        (!added.is_empty() && !known.is_empty()).then_some(ExtendedType {
            name,
            file,
            is_enum,
            course_members: known,
            added_members: added,
        })
    };
    Some(course.child_nodes().iter().filter_map(compare).collect())
}

impl ExtendedType {
    fn may_be_used_in(&self, source: &str) -> bool {
        let has = |name: &String| source.contains(name.as_str());
        match self.is_enum {
            true => {
                self.course_members.iter().all(has) || has(&self.name) && self.course_members.iter().any(has)
            }
            false => source.contains(&format!("{} {{", self.name)),
        }
    }

    fn is_named(&self, path: &syn::Path) -> bool {
        path.segments.last().is_some_and(|last| last.ident == self.name || last.ident == "Self")
    }
}

/// A visitor that collects the edits which complete one file for one type.
struct Uses<'a> {
    extended_type: &'a ExtendedType,
    edits: Vec<Edit>,
    /// Whether the file has a literal of the struct.
    is_constructed: bool,
    /// Whether the visitor is in the pattern of a `matches!`, which it has parsed as an expression.
    in_pattern: bool,
}

impl Uses<'_> {
    fn insert(&mut self, at: usize, text: String) {
        self.edits.push(Edit { range: at..at, text });
    }

    fn append_rest_pattern(&mut self, brace: &syn::token::Brace, has_comma: bool) {
        self.insert(brace.span.close().byte_range().start, if has_comma { ".." } else { ", .." }.to_owned());
    }

    /// Completes the type's list of members in the arguments of `answers!`. The type may be renamed there.
    fn complete_list(&mut self, arguments: TokenStream) {
        for token in arguments {
            let TokenTree::Group(list) = token else { continue };
            let words = list.stream().into_iter().filter(|token| matches!(token, TokenTree::Ident(_)));
            let words: BTreeSet<String> = words.map(|word| word.to_string()).collect();
            if list.delimiter() == Delimiter::Brace && words == self.extended_type.course_members {
                let text = match self.extended_type.is_enum {
                    true => format!(" _ => {UNKNOWN_VARIANT_PANIC} "),
                    false => {
                        self.extended_type.added_members.keys().map(|field| format!(" + {field} ")).collect()
                    }
                };
                self.is_constructed |= !self.extended_type.is_enum;
                self.insert(list.span_close().byte_range().start, text);
            }
        }
    }
}

impl<'ast> Visit<'ast> for Uses<'_> {
    fn visit_expr_struct(&mut self, literal: &'ast syn::ExprStruct) {
        let fields: BTreeSet<String> =
            literal.fields.iter().map(|field| compact_tokens(&field.member)).collect();
        if !self.extended_type.is_enum
            && self.extended_type.is_named(&literal.path)
            && fields.is_subset(&self.extended_type.course_members)
        {
            let is_complete = literal.dot2_token.is_none() && fields == self.extended_type.course_members;
            self.is_constructed |= !self.in_pattern && (is_complete || literal.rest.is_some());
            if is_complete && self.in_pattern {
                self.append_rest_pattern(&literal.brace_token, literal.fields.trailing_punct());
            } else if is_complete {
                let values = self
                    .extended_type
                    .added_members
                    .iter()
                    .map(|(name, field)| format!(" {name}: {},", field.default));
                self.insert(literal.brace_token.span.open().byte_range().end, values.collect());
            }
        }
        visit::visit_expr_struct(self, literal);
    }

    fn visit_pat_struct(&mut self, pattern: &'ast syn::PatStruct) {
        let fields: BTreeSet<String> =
            pattern.fields.iter().map(|field| compact_tokens(&field.member)).collect();
        if self.extended_type.is_named(&pattern.path)
            && pattern.rest.is_none()
            && fields == self.extended_type.course_members
        {
            self.append_rest_pattern(&pattern.brace_token, pattern.fields.trailing_punct());
        }
        visit::visit_pat_struct(self, pattern);
    }

    fn visit_expr_match(&mut self, match_expr: &'ast syn::ExprMatch) {
        let paths: Vec<_> =
            match_expr.arms.iter().flat_map(|arm| outline::variants_in_pattern(&arm.pat)).collect();
        let has = |variant: &String| paths.iter().any(|(_, name)| name == variant);
        let is_named = paths.iter().any(|(enum_name, name)| {
            *enum_name == self.extended_type.name && self.extended_type.course_members.contains(name)
        });
        let has_wildcard = match_expr.arms.iter().any(|arm| match &arm.pat {
            syn::Pat::Ident(binding) => binding.subpat.is_none() && binding.ident != "None",
            pattern => matches!(pattern, syn::Pat::Wild(_)),
        });
        let is_on_enum =
            self.extended_type.is_enum && (is_named || self.extended_type.course_members.iter().all(has));
        if is_on_enum && !has_wildcard && !self.extended_type.added_members.keys().all(has) {
            let comma = if match_expr.arms.last().is_some_and(|arm| arm.comma.is_none()) { "," } else { "" };
            let at = match_expr.brace_token.span.close().byte_range().start;
            self.insert(at, format!("{comma} #[allow(unreachable_patterns)] _ => {UNKNOWN_VARIANT_PANIC} "));
        }
        visit::visit_expr_match(self, match_expr);
    }

    fn visit_local(&mut self, binding: &'ast syn::Local) {
        let paths = outline::variants_in_pattern(&binding.pat);
        let has = |variant: &String| paths.iter().any(|(_, name)| name == variant);
        let is_exhaustive = self.extended_type.is_enum
            && self.extended_type.course_members.iter().all(has)
            && !self.extended_type.added_members.keys().all(has);
        if is_exhaustive && binding.init.as_ref().is_some_and(|init| init.diverge.is_none()) {
            self.insert(
                binding.semi_token.span.byte_range().start,
                format!(" else {{ {UNKNOWN_VARIANT_PANIC} }}"),
            );
        }
        visit::visit_local(self, binding);
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        if call.path.is_ident("answers") {
            return self.complete_list(call.tokens.clone());
        }
        let arguments = call.parse_body_with(Punctuated::<syn::Expr, syn::Token![,]>::parse_terminated);
        let was_in_pattern = self.in_pattern;
        for (n, argument) in arguments.iter().flatten().enumerate() {
            self.in_pattern = was_in_pattern || n == 1 && call.path.is_ident("matches");
            self.visit_expr(argument);
        }
        self.in_pattern = was_in_pattern;
    }
}
