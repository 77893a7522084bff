//! Helpers for inspecting a token and its neighbors by index.

use proc_macro2::{Group, TokenStream, TokenTree};

/// A sequence of tokens at one nesting level. A bracketed group counts as one token.
pub struct Tokens(pub Vec<TokenTree>);

impl Tokens {
    pub fn new(tokens: TokenStream) -> Tokens {
        Tokens(tokens.into_iter().collect())
    }

    /// Returns the identifier at token index `n`, without any `r#` prefix. Returns an empty string if that
    /// token is not an identifier or does not exist.
    pub fn name(&self, n: usize) -> String {
        match self.0.get(n) {
            Some(TokenTree::Ident(name)) => name.to_string().trim_start_matches("r#").to_owned(),
            _ => String::new(),
        }
    }

    /// Returns whether the tokens starting at index `n` are the punctuation `signs`, such as `::`.
    pub fn is(&self, n: usize, signs: &str) -> bool {
        let is_sign = |(n, sign)| matches!(self.0.get(n), Some(TokenTree::Punct(p)) if p.as_char() == sign);
        (n..).zip(signs.chars()).all(is_sign)
    }

    /// Returns whether the tokens directly before token index `n` are the punctuation `signs`, such as `::`.
    pub fn follows(&self, n: usize, signs: &str) -> bool {
        n.checked_sub(signs.len()).is_some_and(|start| self.is(start, signs))
    }

    pub fn group(&self, n: usize) -> Option<&Group> {
        match self.0.get(n) {
            Some(TokenTree::Group(group)) => Some(group),
            _ => None,
        }
    }

    pub fn line(&self, n: usize) -> usize {
        self.0[n].span().start().line
    }

    /// Returns whether the bracketed group at token index `n` holds the arguments of a macro call or the body
    /// of a macro definition.
    pub fn is_macro_body(&self, n: usize) -> bool {
        let is_keyword = |name: String| ["", "if", "while", "return", "match", "in"].contains(&name.as_str());
        n >= 2 && self.follows(n, "!") && !is_keyword(self.name(n - 2))
            || n >= 3 && self.name(n - 3) == "macro_rules"
    }
}
