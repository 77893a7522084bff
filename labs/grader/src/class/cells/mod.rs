//! Computes the gradebook cells of one student: the raw points of each part, the late penalty and the result.
//!
//! `facts` gathers what the results and the instructor's files say, and `outcome` writes the cell. The other files
//! decide, by the rules whose names are in italics.
//!
//! | file | question | section of `docs/src/gradebook.md` |
//! |---|---|---|
//! | `versions` | Which submission gives the points, and which sets the penalty? | Which submission counts |
//! | `rules` | Is the cell empty, late or on time? | Empty cells, in `entries.md` |
//! | `term`, `days` | Which parts use up the free late days? | Deadlines and overrides |
//! | `cell` | What does a penalty or an override change? | Deadlines and overrides |
//! | `trades` | Has a late commit wasted free days? | |

mod cell;
mod days;
mod facts;
mod outcome;
mod rules;
mod term;
mod trades;
mod versions;

pub use cell::{Cell, Decision, number};
pub use facts::{Column, StudentContext, Target};
