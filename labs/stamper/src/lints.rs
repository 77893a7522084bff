//! Replaces the course's lints with a gentler set for students. Style never stops their build or `make fix`.

use anyhow::{Result, ensure};
use course::edit::{self, Edit};
use course::manifest::ALLOW_UNUSED;
use syn::spanned::Spanned;
use syn::visit::Visit;

use crate::workspace::{header, sections};

const CARGO: &str = r#"[workspace.lints.cargo]
# The dependencies are there for functions that are not written yet.
unused_dependencies = "allow"
unused_workspace_dependencies = "allow"
"#;

const RUST: &str = r#"[workspace.lints.rust]
unsafe_code = "forbid"
# The given helpers, fields and imports are there for functions that are not written yet.
dead_code = "allow"
unused_imports = "allow"
"#;

const CLIPPY: &str = r#"[workspace.lints.clippy]
# Clocks, threads and hash maps make runs with the same seed differ: see `clippy.toml` in each crate.
disallowed_methods = "deny"
disallowed_types = "deny"
"#;

/// Returns the workspace's `manifest` with the students' lints.
pub fn relax_lints(manifest: &str) -> Result<String> {
    ensure!(
        manifest.contains("[workspace.lints.rust]\n"),
        "Cargo.toml has no [workspace.lints.rust] section: add it, so that student trees can allow the \
         unused code that unwritten functions cause"
    );
    let relaxed = |section: &str| {
        let Some(student_lints) =
            [CARGO, RUST, CLIPPY].into_iter().find(|student_lints| header(student_lints) == header(section))
        else {
            return section.to_owned();
        };
        format!("{student_lints}{}", if section.ends_with("\n\n") { "\n" } else { "" })
    };
    Ok(sections(manifest).into_iter().map(relaxed).collect())
}

/// Returns the Rust source `text` with [`ALLOW_UNUSED`] before each unwritten function that has parameters.
pub fn allow_unused_parameters(text: &str) -> Result<String> {
    let mut functions = UnwrittenFunctions { text, edits: Vec::new() };
    functions.visit_file(&syn::parse_file(text)?);
    edit::apply(text, &functions.edits)
}

/// Returns whether `body`, with its braces, is that of a function which students have yet to write.
pub fn is_unwritten(body: &str) -> bool {
    let first_line = body.lines().nth(1).unwrap_or_default().trim();
    first_line.starts_with("todo!(") || first_line.starts_with("// ") && first_line.ends_with(": yours")
}

struct UnwrittenFunctions<'a> {
    text: &'a str,
    edits: Vec<Edit>,
}

impl UnwrittenFunctions<'_> {
    fn add(&mut self, signature: &syn::Signature, body: &syn::Block) {
        let has_parameters = signature.inputs.iter().any(|input| matches!(input, syn::FnArg::Typed(_)));
        if has_parameters && is_unwritten(&self.text[body.span().byte_range()]) {
            let start = self.text[..signature.span().byte_range().start].rfind('\n').map_or(0, |at| at + 1);
            let indent = String::from_iter(self.text[start..].chars().take_while(|c| *c == ' '));
            self.edits.push(Edit { range: start..start, text: format!("{indent}{ALLOW_UNUSED}\n") });
        }
    }
}

impl Visit<'_> for UnwrittenFunctions<'_> {
    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.add(&function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.add(&function.sig, &function.block);
    }
}
