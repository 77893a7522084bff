//! Finds Rust item paths that student code must not use, such as `std::fs::write`. It also looks inside
//! grouped imports, such as `use std::{fs, io}`.

use proc_macro2::Delimiter;

use super::{Forbidden, Found, Tokens};

/// The Rust paths that student code must not use. Each entry is a parent name, the names that must not follow
/// `parent::`, and the kind of violation. For example, `std` followed by `fs` is forbidden. An empty string
/// in the list forbids every name after that parent.
const FORBIDDEN_PATHS: &[(&str, &[&str], Forbidden)] = &[
    ("std", &["fs"], Forbidden::Files),
    ("fs", &[""], Forbidden::Files),
    ("fjall", &[""], Forbidden::Files),
    ("File", &["create", "create_new", "open", "options"], Forbidden::Files),
    ("std", &["os"], Forbidden::System),
    ("rustix", &[""], Forbidden::System),
    ("io", &["pipe"], Forbidden::System),
    ("process", &["Command"], Forbidden::System),
    ("thread", &["spawn", "scope", "Builder"], Forbidden::Threads),
    ("worker", &["threads"], Forbidden::Threads),
    ("batch", &["threads"], Forbidden::Threads),
];

/// Standard modules that contain both items that student code may use and items that it must not use.
const PARTLY_FORBIDDEN_MODULES: [&str; 3] = ["std", "thread", "process"];

/// Returns the uses in `tokens` of Rust paths that student code must not use, such as `std::fs`. A path that
/// starts inside a nested pair of brackets is not found, so the caller must scan nested groups itself.
pub(super) fn scan(tokens: &Tokens) -> Found {
    let mut found = Vec::new();
    for n in 0..tokens.0.len() {
        let name = tokens.name(n);
        if tokens.is(n + 1, "::") {
            check_segment(&name, tokens, n + 3, &mut found);
        }
        // `thread as u64` casts a variable, so a renamed module is recognized by the token before it.
        let is_import = tokens.follows(n, "::") || n > 0 && ["use", "crate"].contains(&&*tokens.name(n - 1));
        if is_import && is_renamed(&name, tokens, n) {
            found.push((tokens.line(n), Forbidden::HiddenImport));
        }
    }
    found
}

fn is_renamed(module: &str, tokens: &Tokens, n: usize) -> bool {
    PARTLY_FORBIDDEN_MODULES.contains(&module) && tokens.name(n + 1) == "as"
}

/// Adds a violation to `found` if student code must not use the Rust path `parent::name`, where `name` is the
/// token at index `n`. If that token is a group, as in `std::{fs, io}`, each name in the group is checked.
fn check_segment(parent: &str, tokens: &Tokens, n: usize, found: &mut Found) {
    if let Some(list) = tokens.group(n).filter(|group| group.delimiter() == Delimiter::Brace) {
        let list = Tokens::new(list.stream());
        for start in (0..list.0.len()).filter(|start| *start == 0 || list.follows(*start, ",")) {
            check_segment(parent, &list, start, found);
            let name = list.name(start);
            if is_renamed(if name == "self" { parent } else { &name }, &list, start) {
                found.push((list.line(start), Forbidden::HiddenImport));
            }
        }
        return;
    }
    if n >= tokens.0.len() {
        return;
    }
    // `$` introduces a macro argument, which may be any name.
    if PARTLY_FORBIDDEN_MODULES.contains(&parent) && (tokens.is(n, "*") || tokens.is(n, "$")) {
        found.push((tokens.line(n), Forbidden::HiddenImport));
    }
    let name = tokens.name(n);
    let is_match = |children: &[&str]| children.iter().any(|child| child.is_empty() || *child == name);
    let pair = FORBIDDEN_PATHS.iter().find(|(first, children, _)| *first == parent && is_match(children));
    found.extend(pair.map(|(.., construct)| (tokens.line(n), *construct)));
}
