//! The types that describe rules and their violations. A rule is a requirement on every correct
//! implementation, with an explanation for students.

use verdict::Finding;

pub use verdict::Strength;

/// A requirement that every correct peer, store or cluster satisfies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The rule's id, such as `R13`.
    pub id: &'static str,
    /// A short summary of the rule.
    pub title: &'static str,
    /// How strictly the rule is required, which decides whether a violation fails the run or is only reported
    /// as advice.
    pub strength: Strength,
    /// The kind of check that enforces the rule: `relation` (one transition), `invariant` (the whole group,
    /// over time), `history` (what clients observed), `liveness` or `budget` (the simulation itself).
    pub layer: &'static str,
    /// The section of the Raft paper, the Raft thesis or the course book that states the rule.
    pub section: &'static str,
    /// The behavior that the rule requires.
    pub promised: &'static str,
    /// The consequence of violating the rule.
    pub why: &'static str,
}

/// A violation of a rule.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The violated rule.
    pub rule: &'static Rule,
    /// Id of the peer or store at fault, or 0 if no single one is.
    pub node: u64,
    /// A description of the observed behavior.
    pub seen: String,
}

impl Violation {
    /// Converts the violation into a `Finding`, the serializable form that failure reports contain.
    pub fn to_finding(&self) -> Finding {
        let Rule { id, title, strength, layer, section, promised, why } = *self.rule;
        Finding {
            rule: id.to_owned(),
            title: title.to_owned(),
            strength,
            layer: layer.to_owned(),
            section: section.to_owned(),
            promised: promised.to_owned(),
            seen: self.seen.clone(),
            why: why.to_owned(),
            node: self.node,
        }
    }
}

/// Declares one constant for each rule, and `RULES`, which lists them. The book builder parses the same
/// declarations.
#[macro_export]
macro_rules! rules {
    ($($name:ident $id:literal $strength:ident $layer:literal $section:literal $title:literal
        promised $promised:literal
        why $why:literal)*) => {
        $(
            #[doc = $title]
            pub const $name: $crate::rule::Rule = $crate::rule::Rule {
                id: $id,
                title: $title,
                strength: $crate::rule::Strength::$strength,
                layer: $layer,
                section: $section,
                promised: $promised,
                why: $why,
            };
        )*

        /// All rules, in the order of their declaration.
        pub const RULES: &[&$crate::rule::Rule] = &[$(&$name),*];
    };
}
