//! The mutation operators. Each examines one expression or block and returns the changes that it can make
//! there.
//!
//! A change replaces a byte range of the source text. The compiler later rejects ill-typed changes (see
//! [`super::build`]).
//!
//! Macro arguments are not changed, because log messages and assertions that hold do not affect behaviour.

use std::collections::BTreeSet;
use std::ops::Range;

use course::edit::Edit;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Expr, Stmt};

/// One change to a function body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The name of the mutation rule that produced this code change, such as `call left out`.
    pub operator: &'static str,
    /// The text edit that makes this mutation: a byte range in the function's body, and its replacement.
    pub edit: Edit,
}

/// A function body to mutate, with the facts about it that the mutation operators need.
struct Body<'a> {
    text: &'a str,
    /// The early `return` statement that a mutation can insert into this function body. It returns the
    /// default value of the return type, as in `return Ok(Default::default());`.
    early_return: &'static str,
    /// The variables and fields that the function being mutated uses, in source order.
    variables: Vec<&'a str>,
    /// The offsets of the expressions that are statements, whose values are discarded.
    statements: BTreeSet<usize>,
}

type OnExpr = fn(&Body<'_>, &Expr) -> Vec<Edit>;
type OnBlock = fn(&Body<'_>, &syn::Block) -> Vec<Edit>;

/// The mutation operators that apply to expressions, each with its name.
const ON_EXPR: [(&str, OnExpr); 13] = [
    ("call left out", omit_call),
    ("operand left out", omit_operand),
    ("condition negated", negate),
    ("bound", shift_bound),
    ("one off", off_by_one),
    ("and, or", swap_and_or),
    ("exchanged", swap_operands),
    ("another of its type", swap_variable),
    ("field defaulted", default_field),
    ("argument defaulted", default_argument),
    ("arm like another", repeat_arm),
    ("loop run once", run_loop_once),
    ("branch always taken", make_condition_true),
];

/// The mutation operators that apply to blocks, each with its name.
const ON_BLOCK: [(&str, OnBlock); 2] =
    [("statement left out", omit_statement), ("early return", return_early)];

/// Returns all distinct mutations of `text`, the body of a function with this `signature`.
pub fn changes(text: &str, signature: &syn::Signature) -> syn::Result<Vec<Change>> {
    let block: syn::Block = syn::parse_str(text)?;
    let mut variables = VariableCollector { text, found: Vec::new(), statements: BTreeSet::new() };
    variables.visit_block(&block);
    let early_return = match &signature.output {
        syn::ReturnType::Default => "return;",
        syn::ReturnType::Type(_, return_type) if is_result(return_type) => "return Ok(Default::default());",
        syn::ReturnType::Type(..) => "return Default::default();",
    };
    let body = Body { text, early_return, variables: variables.found, statements: variables.statements };
    let mut collector = MutationCollector { body: &body, found: Vec::new(), in_closure: false };
    collector.visit_block(&block);
    let mut seen = BTreeSet::from([text.to_owned()]);
    collector.found.retain(|change| {
        let range = &change.edit.range;
        let changed = format!("{}{}{}", &text[..range.start], change.edit.text, &text[range.end..]);
        syn::parse_str::<syn::Block>(&changed).is_ok() && seen.insert(changed)
    });
    Ok(collector.found)
}

fn is_result(ty: &syn::Type) -> bool {
    matches!(ty, syn::Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == "Result"))
}

struct MutationCollector<'a> {
    body: &'a Body<'a>,
    found: Vec<Change>,
    in_closure: bool,
}

impl MutationCollector<'_> {
    fn add(&mut self, operator: &'static str, edits: Vec<Edit>) {
        self.found.extend(edits.into_iter().map(|edit| Change { operator, edit }));
    }
}

impl<'ast> Visit<'ast> for MutationCollector<'_> {
    fn visit_block(&mut self, block: &'ast syn::Block) {
        for (name, operator) in ON_BLOCK {
            // Inside a closure, `return` would leave only the closure.
            if name != "early return" || !self.in_closure {
                self.add(name, operator(self.body, block));
            }
        }
        visit::visit_block(self, block);
    }

    fn visit_expr(&mut self, expr: &'ast Expr) {
        for (name, operator) in ON_EXPR {
            self.add(name, operator(self.body, expr));
        }
        let was_in_closure = self.in_closure;
        self.in_closure |= matches!(expr, Expr::Closure(_));
        visit::visit_expr(self, expr);
        self.in_closure = was_in_closure;
    }

    fn visit_macro(&mut self, _: &'ast syn::Macro) {}
}

/// Collects the variables and fields that a body uses.
struct VariableCollector<'a> {
    text: &'a str,
    found: Vec<&'a str>,
    statements: BTreeSet<usize>,
}

impl<'ast> Visit<'ast> for VariableCollector<'_> {
    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if let Stmt::Expr(expr, Some(_)) = statement {
            self.statements.insert(range(expr).start);
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_expr(&mut self, expr: &'ast Expr) {
        if is_variable_or_field(expr) {
            self.found.push(&self.text[range(expr)]);
        } else {
            visit::visit_expr(self, expr);
        }
    }

    fn visit_expr_call(&mut self, call: &'ast syn::ExprCall) {
        call.args.iter().for_each(|argument| self.visit_expr(argument));
    }

    fn visit_macro(&mut self, _: &'ast syn::Macro) {}
}

/// Returns whether `expr` is a variable or a field of a variable.
fn is_variable_or_field(expr: &Expr) -> bool {
    match expr {
        Expr::Field(field) => is_variable_or_field(&field.base),
        Expr::Path(path) => path.path.get_ident().is_some_and(|name| {
            name.to_string().starts_with(|first: char| first.is_lowercase() || first == '_')
        }),
        _ => false,
    }
}

fn range(node: &impl Spanned) -> Range<usize> {
    node.span().byte_range()
}

impl Body<'_> {
    fn text_of(&self, node: &impl Spanned) -> &str {
        &self.text[range(node)]
    }

    fn replace_node(&self, node: &impl Spanned, text: impl Into<String>) -> Edit {
        Edit { range: range(node), text: text.into() }
    }
}

/// Returns whether the expression `text` is already a default value, so that replacing it with one would
/// change nothing.
fn is_default_value(text: &str) -> bool {
    ["", "0", "false", "None", "NONE", "()", "Ok(())", "Ok(None)", "Ok(false)", "Vec::new()", "Bytes::new()"]
        .contains(&text)
        || text.ends_with("::default()")
}

/// Methods that change the representation of a value but not its meaning, such as `clone`. The mutation that
/// removes a method call skips these.
const CONVERSION_METHODS: [&str; 16] = [
    "clone",
    "cloned",
    "copied",
    "iter",
    "iter_mut",
    "into_iter",
    "into",
    "to_vec",
    "to_owned",
    "to_string",
    "as_ref",
    "as_mut",
    "as_slice",
    "expect",
    "collect",
    "by_ref",
];

fn omit_call(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::MethodCall(call)
            if !body.statements.contains(&range(expr).start)
                && !CONVERSION_METHODS.iter().any(|method| call.method == method) =>
        {
            vec![body.replace_node(expr, body.text_of(&call.receiver))]
        }
        _ => vec![],
    }
}

fn omit_statement(body: &Body<'_>, block: &syn::Block) -> Vec<Edit> {
    let can_omit = |statement: &&Stmt| match statement {
        Stmt::Expr(Expr::Return(_) | Expr::Break(_) | Expr::Continue(_), _) => block.stmts.len() > 1,
        Stmt::Expr(..) => true,
        Stmt::Local(_) | Stmt::Item(_) | Stmt::Macro(_) => false,
    };
    block.stmts.iter().filter(can_omit).map(|statement| body.replace_node(statement, "")).collect()
}

fn return_early(body: &Body<'_>, block: &syn::Block) -> Vec<Edit> {
    let last = block.stmts.len().wrapping_sub(1);
    let is_body = range(block) == (0..body.text.len());
    let mut edits = Vec::new();
    for (n, statement) in block.stmts.iter().enumerate() {
        let Stmt::Expr(expr, end) = statement else { continue };
        let is_redundant = match expr {
            // Another operator already changes literals.
            Expr::Lit(_) => true,
            Expr::Return(return_expr) => {
                is_default_value(return_expr.expr.as_ref().map_or("", |value| body.text_of(value)))
            }
            _ if end.is_none() && is_default_value(body.text_of(expr)) => true,
            // Without a value, returning before the last statement is the same as deleting it.
            _ => n == last && is_body && body.early_return == "return;",
        };
        if !is_redundant {
            let at = range(statement).start;
            edits.push(Edit { range: at..at, text: format!("{} ", body.early_return) });
        }
    }
    edits
}

fn is_let_chain(expr: &Expr) -> bool {
    match expr {
        Expr::Let(_) => true,
        Expr::Binary(binary) => is_let_chain(&binary.left) || is_let_chain(&binary.right),
        _ => false,
    }
}

/// Returns the guard of a match arm.
fn arm_guard(arm: &syn::Arm) -> Option<&Expr> {
    match &arm.pat {
        syn::Pat::Guard(pattern) => Some(&pattern.guard),
        _ => None,
    }
}

/// Returns the edit that negates `condition`.
fn negation_edit(body: &Body<'_>, condition: &Expr) -> Option<Edit> {
    if is_let_chain(condition) {
        return None;
    }
    Some(match condition {
        Expr::Unary(unary) if matches!(unary.op, syn::UnOp::Not(_)) => {
            body.replace_node(condition, body.text_of(&unary.expr))
        }
        Expr::Binary(pair) if matches!(pair.op, BinOp::Eq(_)) => body.replace_node(&pair.op, "!="),
        Expr::Binary(pair) if matches!(pair.op, BinOp::Ne(_)) => body.replace_node(&pair.op, "=="),
        _ => body.replace_node(condition, format!("!({})", body.text_of(condition))),
    })
}

fn negate(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let found: Vec<Option<Edit>> = match expr {
        Expr::If(branch) => vec![negation_edit(body, &branch.cond)],
        Expr::While(while_loop) => vec![negation_edit(body, &while_loop.cond)],
        Expr::Match(match_expr) => {
            match_expr.arms.iter().filter_map(arm_guard).map(|guard| negation_edit(body, guard)).collect()
        }
        Expr::Binary(pair) => match pair.op {
            BinOp::And(_) | BinOp::Or(_) => {
                vec![negation_edit(body, &pair.left), negation_edit(body, &pair.right)]
            }
            BinOp::Eq(_) | BinOp::Ne(_) => vec![negation_edit(body, expr)],
            _ => vec![],
        },
        Expr::Unary(_) => vec![negation_edit(body, expr).filter(|edit| !edit.text.starts_with('!'))],
        Expr::Lit(literal) => match &literal.lit {
            syn::Lit::Bool(value) => vec![Some(body.replace_node(expr, (!value.value).to_string()))],
            _ => vec![],
        },
        _ => vec![],
    };
    found.into_iter().flatten().collect()
}

fn make_condition_true(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::If(branch) if !is_let_chain(&branch.cond) => vec![body.replace_node(&branch.cond, "true")],
        Expr::Match(match_expr) => {
            let guards = match_expr.arms.iter().filter_map(arm_guard).filter(|guard| !is_let_chain(guard));
            guards.map(|guard| body.replace_node(guard, "true")).collect()
        }
        _ => vec![],
    }
}

fn omit_operand(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::Binary(pair) => {
            vec![
                body.replace_node(expr, body.text_of(&pair.left)),
                body.replace_node(expr, body.text_of(&pair.right)),
            ]
        }
        _ => vec![],
    }
}

fn swap_and_or(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::Binary(pair) => match pair.op {
            BinOp::And(_) => vec![body.replace_node(&pair.op, "||")],
            BinOp::Or(_) => vec![body.replace_node(&pair.op, "&&")],
            _ => vec![],
        },
        _ => vec![],
    }
}

fn shift_bound(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::Binary(pair) => match pair.op {
            BinOp::Lt(_) => vec![body.replace_node(&pair.op, "<=")],
            BinOp::Le(_) => vec![body.replace_node(&pair.op, "<")],
            BinOp::Gt(_) => vec![body.replace_node(&pair.op, ">=")],
            BinOp::Ge(_) => vec![body.replace_node(&pair.op, ">")],
            _ => vec![],
        },
        Expr::Range(span) if span.end.is_some() => match span.limits {
            syn::RangeLimits::HalfOpen(_) => vec![body.replace_node(&span.limits, "..=")],
            syn::RangeLimits::Closed(_) => vec![body.replace_node(&span.limits, "..")],
        },
        _ => vec![],
    }
}

/// Returns off-by-one mutations: edits that add 1 to, or subtract 1 from, numeric literals, arguments,
/// assigned values and range bounds.
fn off_by_one(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let plus_one = |value: &Expr| {
        is_variable_or_field(value).then(|| body.replace_node(value, format!("{} + 1", body.text_of(value))))
    };
    match expr {
        Expr::Lit(literal) => {
            let syn::Lit::Int(number) = &literal.lit else { return vec![] };
            let Ok(value) = number.base10_parse::<u64>() else { return vec![] };
            let adjacent_values = [value.checked_add(1), value.checked_sub(1)];
            let replace_with =
                |adjacent: u64| body.replace_node(expr, format!("{adjacent}{}", number.suffix()));
            adjacent_values.into_iter().flatten().map(replace_with).collect()
        }
        Expr::Call(call) => call.args.iter().filter_map(plus_one).collect(),
        Expr::MethodCall(call) => call.args.iter().filter_map(plus_one).collect(),
        Expr::Assign(assignment) => plus_one(&assignment.right).into_iter().collect(),
        Expr::Range(span) => {
            [&span.start, &span.end].into_iter().flatten().filter_map(|end| plus_one(end)).collect()
        }
        _ => vec![],
    }
}

/// Swaps adjacent arguments, or the operands of an operator that is not commutative.
fn swap_operands(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let swap = |a: &Expr, b: &Expr| {
        let separator = &body.text[range(a).end..range(b).start];
        let text = format!("{}{separator}{}", body.text_of(b), body.text_of(a));
        Edit { range: range(a).start..range(b).end, text }
    };
    let swap_adjacent = |arguments: &syn::punctuated::Punctuated<Expr, syn::Token![,]>| {
        let all: Vec<&Expr> = arguments.iter().collect();
        all.windows(2).map(|pair| swap(pair[0], pair[1])).collect()
    };
    match expr {
        Expr::Call(call) => swap_adjacent(&call.args),
        Expr::MethodCall(call) => swap_adjacent(&call.args),
        Expr::Binary(pair) => match pair.op {
            BinOp::Sub(_) | BinOp::Div(_) | BinOp::Lt(_) | BinOp::Le(_) | BinOp::Gt(_) | BinOp::Ge(_) => {
                vec![swap(&pair.left, &pair.right)]
            }
            _ => vec![],
        },
        _ => vec![],
    }
}

/// Returns mutations that make `expr` use the wrong variable or field. Each swaps one operand for another
/// variable or field from the same function `body`. The candidates are the two variables or fields used just
/// before the operand, and the two used just after it.
fn swap_variable(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let sites: Vec<&Expr> = match expr {
        Expr::Call(call) => call.args.iter().collect(),
        Expr::MethodCall(call) => call.args.iter().collect(),
        Expr::Binary(pair) => vec![&pair.left, &pair.right],
        Expr::Assign(assignment) => vec![&assignment.right],
        Expr::Struct(literal) => {
            literal.fields.iter().filter(|f| f.colon_token.is_some()).map(|f| &f.expr).collect()
        }
        _ => vec![],
    };
    let mut edits = Vec::new();
    for site in sites.into_iter().filter(|site| is_variable_or_field(site)) {
        let original = body.text_of(site);
        let offset = |variable: &&str| variable.as_ptr() as usize - body.text.as_ptr() as usize;
        let at = body.variables.partition_point(|variable| offset(variable) < range(site).start);
        let (before, after) = body.variables.split_at(at);
        let mut nearby: Vec<&str> = Vec::new();
        for side in [before.iter().rev().collect::<Vec<_>>(), after.iter().collect()] {
            let others: Vec<&str> = side
                .into_iter()
                .copied()
                .filter(|variable| *variable != original && !nearby.contains(variable))
                .collect();
            nearby.extend(
                others
                    .iter()
                    .enumerate()
                    .filter(|(n, variable)| !others[..*n].contains(variable))
                    .map(|(_, p)| *p)
                    .take(2),
            );
        }
        edits.extend(nearby.into_iter().map(|variable| body.replace_node(site, variable)));
    }
    edits
}

fn default_field(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let Expr::Struct(literal) = expr else { return vec![] };
    let is_non_default = |field: &&syn::FieldValue| !is_default_value(body.text_of(&field.expr));
    let make_default = |field: &syn::FieldValue| {
        body.replace_node(field, format!("{}: Default::default()", body.text_of(&field.member)))
    };
    literal.fields.iter().filter(is_non_default).map(make_default).collect()
}

/// Generates mutations of the call `expr`, each of which replaces one argument with `Default::default()`.
/// Literals, closures, references, macro calls and values that are already a default are skipped.
fn default_argument(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let arguments = match expr {
        Expr::Call(call) => &call.args,
        Expr::MethodCall(call) => &call.args,
        _ => return vec![],
    };
    let is_non_default = |argument: &&Expr| {
        !matches!(argument, Expr::Lit(_) | Expr::Closure(_) | Expr::Reference(_) | Expr::Macro(_))
            && !is_default_value(body.text_of(*argument))
    };
    arguments
        .iter()
        .filter(is_non_default)
        .map(|argument| body.replace_node(argument, "Default::default()"))
        .collect()
}

/// Returns mutations of the `match` expression `expr`. Each replaces the body of one arm with a different
/// body from another arm.
fn repeat_arm(body: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    match expr {
        Expr::Match(match_expr) => {
            let other = |n: usize, arm: &syn::Arm| {
                let others = match_expr.arms.iter().cycle().skip(n + 1).take(match_expr.arms.len() - 1);
                let original = body.text_of(&arm.body);
                let others: BTreeSet<&str> =
                    others.map(|other| body.text_of(&other.body)).filter(|text| *text != original).collect();
                others.into_iter().map(|text| body.replace_node(&arm.body, text)).collect::<Vec<_>>()
            };
            match_expr.arms.iter().enumerate().flat_map(|(n, arm)| other(n, arm)).collect()
        }
        _ => vec![],
    }
}

fn run_loop_once(_: &Body<'_>, expr: &Expr) -> Vec<Edit> {
    let loop_expr = match expr {
        Expr::ForLoop(loop_expr) => &loop_expr.body,
        Expr::While(loop_expr) => &loop_expr.body,
        Expr::Loop(loop_expr) => &loop_expr.body,
        _ => return vec![],
    };
    let end = range(loop_expr).end - 1;
    vec![Edit { range: end..end, text: "; break; ".into() }]
}

#[cfg(test)]
mod tests;
