//! The outline of a source file: its items, members, fields and imports as a tree of uniform nodes.

use std::collections::BTreeSet;
use std::ops::Range;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::{ParseStream, Parser};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, Token};

/// The kinds of syntax element (import, field or other item) that need different handling when a student's
/// source file is merged with the course's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A single imported name. For example, `use a::{b, c};` yields two nodes of this kind.
    Import,
    /// A field or an enum variant; siblings are separated by commas.
    Field,
    /// Any piece of code that is not an import, a field or an enum variant, such as a function or an `impl`
    /// block.
    #[default]
    Item,
}

/// A piece of a source file that is merged as a unit, such as an item, a method, a field or an import.
#[derive(Default)]
pub struct Node {
    pub kind: Kind,
    /// Identifies the node among its siblings, such as `fn tick` or `impl Peer`.
    pub key: String,
    /// The node's byte range in the source file, including its attributes. All imports of one `use`
    /// declaration have the same range.
    pub range: Range<usize>,
    /// The source text of this item, field or import. If the student added it, this text is copied into the
    /// course's version of the file.
    pub text: String,
    pub attributes: Vec<Attribute>,
    /// The byte range of the node's visibility modifier, such as `pub(crate)`. If there is no modifier, it is
    /// an empty range after the attributes.
    pub visibility: Range<usize>,
    /// The source text of this item, normalized so that versions that differ only in formatting compare
    /// equal. It starts after any `pub` modifier, and omits nested items, such as the methods of an `impl`
    /// block.
    pub normalized_code: String,
    /// If the node has nested nodes in braces, as an `impl` block does: the byte offset after the opening
    /// brace, and those nodes.
    pub children: Option<(usize, Vec<Node>)>,
    /// The places in this item's code that name all fields of a struct: struct literals, and patterns without
    /// `..`.
    pub literals: Vec<Literal>,
}

/// A struct literal, or a pattern that names every field of a struct.
pub struct Literal {
    /// The name of the struct that this literal constructs or this pattern matches, such as `Point` in
    /// `Point { x, y }`.
    pub struct_name: String,
    /// The byte offset in the source file just after the `{` of this struct literal or pattern.
    pub start: usize,
    /// The name of each field in this struct literal or pattern, with the field's byte range in the source
    /// file.
    pub fields: Vec<(String, Range<usize>)>,
}

/// Parses the Rust source `text` into a tree of its items, fields and imports. Returns `None` on a syntax
/// error.
pub fn parse(text: &str) -> Option<Node> {
    let file: syn::File = syn::parse2(text.parse().ok()?).ok()?;
    let start = file.attrs.last().map_or(0, |attribute| attribute.span().byte_range().end);
    let children = Some((start, Outline(text).items(&file.items)));
    Some(Node { kind: Kind::Item, attributes: file.attrs, children, ..Node::default() })
}

impl Node {
    /// Returns the child nodes.
    pub fn child_nodes(&self) -> &[Node] {
        self.children.as_ref().map_or(&[], |(_, nodes)| nodes)
    }

    /// Returns the traits in the node's `derive` attributes.
    pub fn derives(&self) -> BTreeSet<String> {
        let lists = self.attributes.iter().filter(|attribute| attribute.path().is_ident("derive"));
        let paths =
            lists.flat_map(|list| list.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated));
        paths.flatten().map(|path| compact_tokens(&path)).collect()
    }
}

/// A builder that splits the syntax tree of a source file into nodes, such as functions, fields and imports.
/// A student's file is merged with the course's version by comparing these nodes.
struct Outline<'a>(&'a str);

impl Outline<'_> {
    fn items(&self, items: &[syn::Item]) -> Vec<Node> {
        let mut nodes = Vec::new();
        for item in items {
            match item {
                syn::Item::Use(declaration) => self.imports(declaration, &mut nodes),
                _ => nodes.push(self.item(item)),
            }
        }
        nodes
    }

    fn item(&self, item: &syn::Item) -> Node {
        let parent = |key: String, brace: &syn::token::Brace, nodes: Vec<Node>| {
            let node = self.node(Kind::Item, Some(key), item);
            let header = self.0[node.visibility.end..brace.span.open().byte_range().start].parse();
            let children = Some((brace.span.open().byte_range().end, nodes));
            Node { normalized_code: without_layout(header.unwrap_or_default()), children, ..node }
        };
        match item {
            syn::Item::Mod(syn::ItemMod { ident, content: Some((brace, items)), .. }) => {
                parent(format!("mod {ident}"), brace, self.items(items))
            }
            syn::Item::Struct(syn::ItemStruct { ident, fields: syn::Fields::Named(fields), .. }) => {
                let field =
                    |field: &syn::Field| self.node(Kind::Field, Some(compact_tokens(&field.ident)), field);
                parent(
                    format!("struct {ident}"),
                    &fields.brace_token,
                    fields.named.iter().map(field).collect(),
                )
            }
            syn::Item::Enum(syn::ItemEnum { ident, brace_token, variants, .. }) => {
                let variant = |variant: &syn::Variant| {
                    self.node(Kind::Field, Some(compact_tokens(&variant.ident)), variant)
                };
                parent(format!("enum {ident}"), brace_token, variants.iter().map(variant).collect())
            }
            syn::Item::Trait(syn::ItemTrait { ident, brace_token, items, .. }) => {
                let members = items.iter().map(|member| self.node(Kind::Item, None, member));
                parent(format!("trait {ident}"), brace_token, members.collect())
            }
            syn::Item::Impl(block) => {
                let self_type = compact_tokens(&block.self_ty);
                let members = block.items.iter().map(|member| Node {
                    literals: Literals::find(&self_type, |finder| finder.visit_impl_item(member)),
                    ..self.node(Kind::Item, None, member)
                });
                let trait_name = block
                    .trait_
                    .as_ref()
                    .map_or(String::new(), |(trait_name, _)| format!("{} for ", compact_tokens(trait_name)));
                let (generics, bounds) =
                    (compact_tokens(&block.generics), compact_tokens(&block.generics.where_clause));
                let key = format!("impl{generics} {trait_name}{self_type} {bounds}");
                parent(key.trim_end().to_owned(), &block.brace_token, members.collect())
            }
            _ => Node {
                literals: Literals::find("", |finder| finder.visit_item(item)),
                ..self.node(Kind::Item, None, item)
            },
        }
    }

    /// Adds one node for each name that `declaration` imports.
    fn imports(&self, declaration: &syn::ItemUse, nodes: &mut Vec<Node>) {
        let mut trees = vec![(compact_tokens(&declaration.leading_colon), &declaration.tree)];
        while let Some((prefix, tree)) = trees.pop() {
            let path = match tree {
                syn::UseTree::Path(path) => {
                    trees.push((format!("{prefix}{}::", path.ident), &path.tree));
                    continue;
                }
                syn::UseTree::Group(group) => {
                    trees.extend(group.items.iter().map(|tree| (prefix.clone(), tree)));
                    continue;
                }
                leaf => format!("{prefix}{}", leaf.to_token_stream()).replace("::self", ""),
            };
            // Imports of one name would conflict, however their paths are written.
            let name = path.rsplit([':', ' ']).next().filter(|name| !["*", "_"].contains(name));
            let node = self.node(Kind::Import, Some(format!("use {}", name.unwrap_or(&path))), declaration);
            let head = &self.0[node.range.start..node.visibility.end];
            nodes.push(Node { text: format!("{head} use {path};"), normalized_code: path, ..node });
        }
    }

    /// Builds a node without children. Without a `key`, the node is identified by its keyword and name.
    fn node(&self, kind: Kind, key: Option<String>, syntax: &impl ToTokens) -> Node {
        let split = |input: ParseStream<'_>| {
            Ok((
                Attribute::parse_outer(input)?,
                input.parse::<syn::Visibility>()?,
                input.parse::<TokenStream>()?,
            ))
        };
        let tokens = syntax.to_token_stream();
        let (attributes, visibility, rest) =
            split.parse2(tokens.clone()).unwrap_or((Vec::new(), syn::Visibility::Inherited, tokens));
        let range = syntax.span().byte_range();
        let start = rest.span().byte_range().start;
        let visibility = match visibility {
            syn::Visibility::Inherited => start..start,
            visibility => visibility.span().byte_range(),
        };
        let code = without_layout(rest.clone());
        let key = key.or_else(|| name(rest)).unwrap_or_else(|| code.clone());
        let text = self.0[range.clone()].to_owned();
        Node {
            kind,
            key,
            range,
            text,
            attributes,
            visibility,
            normalized_code: code,
            children: None,
            literals: Vec::new(),
        }
    }
}

/// Returns the keyword and the name of an item, such as `fn tick`. A macro invocation has none.
fn name(tokens: TokenStream) -> Option<String> {
    let words: Vec<String> = tokens.into_iter().take(6).map(|token| token.to_string()).collect();
    let keywords = ["fn", "struct", "mod", "type", "static", "const", "macro_rules"];
    let at = keywords.iter().find_map(|keyword| words.iter().position(|word| word == keyword))?;
    let name = words[at + 1..].iter().find(|word| *word != "!")?;
    (name != "_").then(|| format!("{} {name}", words[at]))
}

/// Returns the last two segments of each path in `pattern`, such as `("Role", "Leader")`.
pub fn variants_in_pattern(pattern: &syn::Pat) -> Vec<(String, String)> {
    struct Paths(Vec<(String, String)>);
    impl Visit<'_> for Paths {
        fn visit_path(&mut self, path: &syn::Path) {
            let mut names = path.segments.iter().rev().map(|segment| segment.ident.to_string());
            let name = names.next().unwrap_or_default();
            self.0.push((names.next().unwrap_or_default(), name));
        }

        // A guard is not part of the pattern.
        fn visit_expr(&mut self, _: &syn::Expr) {}
    }
    let mut paths = Paths(Vec::new());
    paths.visit_pat(pattern);
    paths.0
}

/// Returns the tokens of `syntax` without spaces.
pub fn compact_tokens(syntax: &impl ToTokens) -> String {
    syntax.to_token_stream().to_string().replace(' ', "")
}

/// Converts `tokens` to a string without commas, semicolons and braces. Rustfmt may add or remove those when
/// it rewraps a line, so omitting them makes reformatted code compare equal.
pub fn without_layout(tokens: TokenStream) -> String {
    let print = |token: TokenTree| match token {
        TokenTree::Group(group) if group.delimiter() == proc_macro2::Delimiter::Brace => {
            without_layout(group.stream())
        }
        TokenTree::Group(group) => format!("({})", without_layout(group.stream())),
        TokenTree::Punct(sign) if ",;".contains(sign.as_char()) => String::new(),
        token => format!("{token} "),
    };
    tokens.into_iter().map(print).collect()
}

/// Collects the struct literals and exhaustive struct patterns of a function.
struct Literals<'a> {
    /// The type that `Self` refers to.
    self_type: &'a str,
    found: Vec<Literal>,
}

impl Literals<'_> {
    fn find(self_type: &str, visit: impl FnOnce(&mut Literals<'_>)) -> Vec<Literal> {
        let self_type =
            self_type.split('<').next().and_then(|path| path.rsplit("::").next()).unwrap_or_default();
        let mut finder = Literals { self_type, found: Vec::new() };
        visit(&mut finder);
        finder.found
    }

    fn add(&mut self, path: &syn::Path, brace: &syn::token::Brace, fields: Vec<(String, Range<usize>)>) {
        let name = path.segments.last().map(|last| last.ident.to_string()).unwrap_or_default();
        let struct_name = if name == "Self" { self.self_type.to_owned() } else { name };
        self.found.push(Literal { struct_name, start: brace.span.open().byte_range().end, fields });
    }
}

impl<'ast> Visit<'ast> for Literals<'_> {
    fn visit_expr_struct(&mut self, literal: &'ast syn::ExprStruct) {
        let fields =
            literal.fields.iter().map(|field| (compact_tokens(&field.member), field.span().byte_range()));
        self.add(&literal.path, &literal.brace_token, fields.collect());
        visit::visit_expr_struct(self, literal);
    }

    fn visit_pat_struct(&mut self, pattern: &'ast syn::PatStruct) {
        if pattern.rest.is_none() {
            let fields =
                pattern.fields.iter().map(|field| (compact_tokens(&field.member), field.span().byte_range()));
            self.add(&pattern.path, &pattern.brace_token, fields.collect());
        }
        visit::visit_pat_struct(self, pattern);
    }
}
