//! Collects the identifiers, methods and fields that a piece of source code uses. There is no type
//! information, so a name matches every item with that name.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The names that a piece of source code uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// The standalone names that the source code uses, such as those of free functions, types and constants.
    /// Names of fields, methods and associated items are stored separately.
    words: BTreeSet<String>,
    /// The fields, methods and associated items that the scanned source code uses. They are stored in the
    /// forms `.field`, `.method()` and `Type::item`.
    members: BTreeSet<String>,
}

impl Names {
    /// Collects the names that the Rust code `source` uses. Comments and definitions do not count. Neither do
    /// imports, because an import that is needed is also used elsewhere.
    pub fn of(source: &str) -> Names {
        let mut names = Names::default();
        names.read(source.parse().unwrap_or_default());
        names
    }

    /// Adds all names in `other`.
    pub fn add(&mut self, other: &Names) {
        self.words.extend(other.words.iter().cloned());
        self.members.extend(other.members.iter().cloned());
    }

    /// Returns whether the scanned source code uses `name` on its own, as it would a free function, a type or
    /// a constant. A use as a field or method does not count.
    pub fn uses_word(&self, name: &str) -> bool {
        self.words.contains(name)
    }

    /// Returns whether the scanned source code appears to call the method `owner::name`. Types are not
    /// resolved, so `x.name()` counts for any `x`.
    pub fn uses_method(&self, owner: &str, name: &str) -> bool {
        let owners = [owner, "Self", ""];
        self.members.contains(&format!(".{name}()"))
            || owners.iter().any(|owner| self.members.contains(&format!("{owner}::{name}")))
    }

    /// Returns whether the source code from which these names were collected reads, writes or initialises a
    /// struct field called `name`.
    pub fn uses_field(&self, name: &str) -> bool {
        self.members.contains(&format!(".{name}"))
    }

    fn read(&mut self, tokens: TokenStream) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut in_import = false;
        for (at, token) in tokens.iter().enumerate() {
            // The `use` in `impl Trait + use<'a>` is not an import.
            let starts_import =
                is_word(token, "use") && !tokens.get(at + 1).is_some_and(|next| is_punct(next, '<'));
            in_import = (in_import || starts_import) && !is_punct(token, ';');
            match token {
                _ if in_import => {}
                TokenTree::Ident(name) => self.read_name(&tokens, at, &name.to_string()),
                TokenTree::Literal(text) => self.read_format_captures(&text.to_string()),
                TokenTree::Group(group) => {
                    let is_type_body =
                        group.delimiter() == Delimiter::Brace && at > 0 && is_type(&tokens[at - 1]);
                    if is_type_body && at > 1 && is_word(&tokens[at - 2], "enum") {
                        self.read_variants(group.stream());
                        continue;
                    }
                    if is_type_body {
                        self.read_fields(group.stream());
                    }
                    self.read(group.stream());
                }
                TokenTree::Punct(_) => {}
            }
        }
    }

    fn read_name(&mut self, tokens: &[TokenTree], at: usize, name: &str) {
        const DEFINITION_KEYWORDS: [&str; 8] =
            ["fn", "struct", "enum", "trait", "type", "const", "static", "mod"];
        if at > 0 && DEFINITION_KEYWORDS.iter().any(|word| is_word(&tokens[at - 1], word)) {
            return;
        }
        let is_punct_before =
            |distance: usize, c: char| at >= distance && is_punct(&tokens[at - distance], c);
        let is_member = is_punct_before(1, '.') && !is_punct_before(2, '.');
        if is_member {
            let is_called = match tokens.get(at + 1) {
                Some(TokenTree::Group(group)) => group.delimiter() == Delimiter::Parenthesis,
                // A method call with a turbofish, as in `.collect::<Vec<_>>()`.
                Some(next) => is_punct(next, ':'),
                None => false,
            };
            self.members.insert(if is_called { format!(".{name}()") } else { format!(".{name}") });
            return;
        }
        if is_punct_before(1, ':') && is_punct_before(2, ':') {
            let owner = match at.checked_sub(3).map(|before| &tokens[before]) {
                Some(TokenTree::Ident(owner)) => owner.to_string(),
                _ => String::new(),
            };
            self.members.insert(format!("{owner}::{name}"));
            if owner.starts_with(char::is_uppercase) {
                return;
            }
        }
        self.words.insert(name.to_owned());
    }

    /// Collects the field names of a struct expression or pattern, as in `Type { name: value, name }`.
    fn read_fields(&mut self, tokens: TokenStream) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        for (at, token) in tokens.iter().enumerate() {
            let is_field_name =
                tokens.get(at + 1).is_none_or(|next| is_punct(next, ':') || is_punct(next, ','));
            if let (TokenTree::Ident(name), true) = (token, is_field_name) {
                self.members.insert(format!(".{name}"));
            }
        }
    }

    /// Records the names that are used inside the variants of an enum, whose body is `tokens`. For
    /// `A, B(Peer)`, it records `Peer`. It does not record `A` or `B`, because the enum defines those names
    /// and does not use them.
    fn read_variants(&mut self, tokens: TokenStream) {
        for token in tokens {
            if let TokenTree::Group(group) = token {
                self.read(group.stream());
            }
        }
    }

    /// Collects the variables that a format string captures, as in `"{name} is here"`.
    fn read_format_captures(&mut self, literal: &str) {
        for part in literal.split('{').skip(1) {
            let end = part.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(part.len());
            self.words.insert(part[..end].to_owned());
        }
    }
}

fn is_punct(token: &TokenTree, c: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == c)
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(name) if *name == word)
}

fn is_type(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Ident(name) if name.to_string().starts_with(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_classified_as_methods_fields_or_standalone_words() {
        let source = "use x::Y; fn f(a: &A) { a.call(); a.list.push(1..end); B::make(); S { set: 1, short }; log!(\"{LIMIT} x\") }";
        let names = Names::of(source);
        assert!(names.uses_method("A", "call") && !names.uses_field("call") && !names.uses_word("call"));
        assert!(names.uses_field("list") && names.uses_method("X", "push"));
        assert!(names.uses_method("B", "make") && !names.uses_method("C", "make"));
        assert!(names.uses_field("set") && names.uses_field("short"));
        assert!(
            names.uses_word("end")
                && names.uses_word("LIMIT")
                && names.uses_word("A")
                && !names.uses_word("f")
                && !names.uses_word("Y")
        );
    }
}
