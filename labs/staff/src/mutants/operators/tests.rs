//! Tests the changes that each mutation operator makes to a small function.

use super::*;

/// Applies the mutation rule named `operator` to `function`, the source text of a Rust function. Returns the
/// resulting changes, one per line, as `old → new`.
fn mutations(operator: &str, function: &str) -> String {
    let item: syn::ImplItemFn = syn::parse_str(function).unwrap();
    let body = &function[item.block.span().byte_range()];
    let changes = changes(body, &item.sig).unwrap();
    let changes = changes.iter().filter(|change| change.operator == operator);
    let line = |change: &Change| format!("{} → {}", &body[change.edit.range.clone()], change.edit.text);
    changes.map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn mutants_omit_method_calls_whose_value_is_used() {
    let function = "fn f(&self, x: u64) -> u64 { self.note(x); x.clone().max(self.low).min(9) }";
    assert_eq!(
        mutations("call left out", function),
        "x.clone().max(self.low).min(9) → x.clone().max(self.low)\n\
         x.clone().max(self.low) → x.clone()"
    );
}

#[test]
fn mutants_omit_each_statement() {
    let function = "fn f(&mut self) { let a = 1; self.x = a; if a > 0 { self.y(); } log::info!(\"hi\"); }";
    assert_eq!(
        mutations("statement left out", function),
        "self.x = a; → \nif a > 0 { self.y(); } → \nself.y(); → "
    );
}

#[test]
fn mutants_omit_each_operand() {
    assert_eq!(mutations("operand left out", "fn f(a: u64) -> u64 { a + 1 }"), "a + 1 → a\na + 1 → 1");
}

#[test]
fn mutants_negate_conditions_but_not_patterns() {
    let function = "fn f(a: bool, b: u64) -> bool { if a && b == 1 { return !a; } if let 1 = b { true } else { false } }";
    assert_eq!(
        mutations("condition negated", function),
        "a && b == 1 → !(a && b == 1)\na → !(a)\n== → !=\n!a → a\ntrue → false\nfalse → true"
    );
}

#[test]
fn mutants_shift_bounds_and_values_by_one() {
    let function = "fn f(a: u64, b: u64) { for _ in a..b { if a < b || a >= b { break; } } }";
    assert_eq!(mutations("bound", function), ".. → ..=\n< → <=\n>= → >");
    let function = "fn f(&mut self, a: u64) { self.x = a; self.g(a); self.y = 3; for _ in 0..a {} }";
    assert_eq!(mutations("one off", function), "a → a + 1\na → a + 1\n3 → 4\n3 → 2\na → a + 1\n0 → 1");
}

#[test]
fn mutants_swap_logical_and_with_or() {
    assert_eq!(mutations("and, or", "fn f(a: bool, b: bool) -> bool { a && b || a }"), "|| → &&\n&& → ||");
}

#[test]
fn mutants_swap_adjacent_arguments_and_operands() {
    let function = "fn f(a: u64, b: u64) -> u64 { g(a, b) + (a - b) + b * a }";
    assert_eq!(mutations("exchanged", function), "a, b → b, a\na - b → b - a");
}

#[test]
fn mutants_replace_a_variable_with_a_nearby_one() {
    let function = "fn f(&mut self, a: u64) { self.x = a; g(self.log.last); }";
    assert_eq!(
        mutations("another of its type", function),
        "a → self.x\na → self.log.last\nself.log.last → a\nself.log.last → self.x"
    );
}

#[test]
fn mutants_reset_non_default_fields_to_their_default() {
    let function = "fn f(a: u64) -> P { P { a, b: a + 1, c: 0, ..P::default() } }";
    assert_eq!(
        mutations("field defaulted", function),
        "a → a: Default::default()\nb: a + 1 → b: Default::default()"
    );
}

#[test]
fn mutants_reset_non_literal_arguments_to_their_default() {
    let function = "fn f(&mut self, a: u64) { self.g(a, &a, 3, NONE); h(a.max(2), |b| b); }";
    assert_eq!(
        mutations("argument defaulted", function),
        "a → Default::default()\na.max(2) → Default::default()"
    );
}

#[test]
fn mutants_replace_a_match_arm_body_with_another() {
    let function = "fn f(a: u64) -> u64 { match a { 0 => 7, 1 => 8, _ => 7 } }";
    assert_eq!(mutations("arm like another", function), "7 → 8\n8 → 7\n7 → 8");
}

#[test]
fn mutants_return_early_with_the_default_of_the_return_type() {
    let function = "fn f(&mut self) { self.a(); self.b(); }";
    assert_eq!(mutations("early return", function), " → return; ");
    let function = "fn f(&mut self) -> Result<u64> { self.a(|| { self.c(); 1 }); Ok(7) }";
    let early = " → return Ok(Default::default()); ";
    assert_eq!(mutations("early return", function), format!("{early}\n{early}"));
}

#[test]
fn mutants_break_out_of_loops_after_one_iteration() {
    assert_eq!(mutations("loop run once", "fn f() { while g() { h(); } }"), " → ; break; ");
}

#[test]
fn mutants_make_branch_conditions_always_true() {
    let function = "fn f(a: u64) { if a == 1 { g(); } match a { 2 if g() => {} _ => {} } }";
    assert_eq!(mutations("branch always taken", function), "a == 1 → true\ng() → true");
}
