//! Finds the repositories that the rosters of the collections give to a student.
//!
//! `facts` gathers each student's repository and team at each collection. The other files decide, by the rules whose
//! names are in italics. "Whose repository counts" in `docs/src/entries.md` describes them.
//!
//! | file | question |
//! |---|---|
//! | `rosters` | Which roster decides, and which others are compared with it? |
//! | `teams` | Has the student's team changed between two rosters? |
//! | `rules` | Which repositories count, and which are compared with them? |

mod facts;
mod rosters;
mod rules;
mod teams;

pub use facts::{Memberships, Repositories};
pub use rules::Alternative;
