//! Finds the code that the compiler reads: the modules that a file declares, without code that is disabled in
//! a graded build, such as unit tests.

use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, Meta, Token};

/// Configuration options that are never set in a graded build.
const UNSET_CFG_OPTIONS: [&str; 6] = ["test", "feature", "doc", "doctest", "miri", "clippy"];

/// Splits a file into tokens, and removes the items and statements that a graded build leaves out. Returns
/// `None` if the text cannot be split.
pub fn compiled_tokens(text: &str) -> Option<TokenStream> {
    let tokens: TokenStream = text.parse().ok()?;
    if !text.contains("cfg") && !text.contains("#[test") {
        return Some(tokens);
    }
    // A file that does not parse is kept whole. The compiler reports the error.
    let Ok(file) = syn::parse2::<syn::File>(tokens.clone()) else { return Some(tokens) };
    if is_disabled(&file.attrs) {
        return Some(TokenStream::new());
    }
    let mut disabled = DisabledRanges(Vec::new());
    disabled.visit_file(&file);
    Some(remove(tokens, &disabled.0))
}

fn remove(tokens: TokenStream, ranges: &[std::ops::Range<usize>]) -> TokenStream {
    let kept = tokens.into_iter().filter_map(|token| {
        let at = token.span().byte_range();
        if ranges.iter().any(|range| range.contains(&at.start)) {
            return None;
        }
        let TokenTree::Group(group) = &token else { return Some(token) };
        if !ranges.iter().any(|range| at.contains(&range.start)) {
            return Some(token);
        }
        let mut filtered = proc_macro2::Group::new(group.delimiter(), remove(group.stream(), ranges));
        filtered.set_span(group.span());
        Some(filtered.into())
    });
    kept.collect()
}

/// A syntax visitor that collects the byte ranges of code that a graded build leaves out, such as
/// `#[cfg(test)]` items.
struct DisabledRanges(Vec<std::ops::Range<usize>>);

impl DisabledRanges {
    /// Records the byte range of `node` if its `attributes`, such as `#[cfg(test)]`, exclude it from a graded
    /// build. Returns whether they do.
    fn record(&mut self, node: &impl quote::ToTokens, attributes: Vec<Attribute>) -> bool {
        let disabled = is_disabled(&attributes);
        self.0.extend(disabled.then(|| node.span().byte_range()));
        disabled
    }
}

impl<'ast> Visit<'ast> for DisabledRanges {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        if !self.record(item, outer_attributes(item)) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &'ast syn::ImplItem) {
        if !self.record(item, outer_attributes(item)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_stmt(&mut self, statement: &'ast syn::Stmt) {
        if !self.record(statement, outer_attributes(statement)) {
            visit::visit_stmt(self, statement);
        }
    }
}

/// Returns the attributes that precede any kind of syntax node.
fn outer_attributes(node: &impl quote::ToTokens) -> Vec<Attribute> {
    let leading = |input: syn::parse::ParseStream<'_>| {
        let attributes = Attribute::parse_outer(input)?;
        input.parse::<TokenStream>()?;
        Ok(attributes)
    };
    syn::parse::Parser::parse2(leading, node.to_token_stream()).unwrap_or_default()
}

/// Returns whether `attributes` certainly remove their item from a graded build.
pub fn is_disabled(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("test")
            || attribute.path().is_ident("cfg")
                && attribute.parse_args().is_ok_and(|condition| evaluate_cfg(&condition) == Some(false))
    })
}

/// Evaluates a `cfg` condition. Returns `None` if the value depends on the machine.
fn evaluate_cfg(condition: &Meta) -> Option<bool> {
    let name = condition.path().get_ident()?.to_string();
    let Meta::List(list) = condition else {
        return UNSET_CFG_OPTIONS.contains(&name.as_str()).then_some(false);
    };
    let operands = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok()?;
    let values: Vec<Option<bool>> = operands.iter().map(evaluate_cfg).collect();
    let decided_by = |decisive: bool| match values.contains(&Some(decisive)) {
        true => Some(decisive),
        false => (!values.contains(&None)).then_some(!decisive),
    };
    match name.as_str() {
        "not" => values.first()?.map(|value| !value),
        "all" => decided_by(false),
        "any" => decided_by(true),
        _ => None,
    }
}

/// Returns the modules that `tokens` declare with `mod name;`, whose code is in other files. Each is returned
/// as a file path below `folder`, without an extension.
pub fn declared_modules(tokens: TokenStream, folder: &Path) -> Vec<PathBuf> {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut modules = Vec::new();
    for (n, token) in tokens.iter().enumerate() {
        let module = match &tokens[..n] {
            [.., TokenTree::Ident(keyword), TokenTree::Ident(name)] if keyword == "mod" => {
                Some(folder.join(name.to_string().trim_start_matches("r#")))
            }
            _ => None,
        };
        match token {
            TokenTree::Punct(sign) if sign.as_char() == ';' => modules.extend(module),
            TokenTree::Group(group) if group.delimiter() != Delimiter::Bracket => {
                modules.extend(declared_modules(group.stream(), module.as_deref().unwrap_or(folder)));
            }
            _ => {}
        }
    }
    modules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compiled_modules_are_declared() {
        let text = "mod a; pub mod r#b; mod c { mod d; #[cfg(test)] mod e; } #[cfg(all(unix, test))] mod f;
                    #[cfg(not(test))] mod g; #[cfg(any(unix, test))] mod h; #[cfg(feature = \"x\")] mod i;";
        let modules = declared_modules(compiled_tokens(text).unwrap(), Path::new("src"));
        assert_eq!(modules, ["src/a", "src/b", "src/c/d", "src/g", "src/h"].map(PathBuf::from));
        assert!(compiled_tokens("#![cfg(test)]\nmod a;").unwrap().is_empty());
    }
}
