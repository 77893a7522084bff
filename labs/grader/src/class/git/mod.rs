//! Chooses the collected commit that counts for one student and one part.
//!
//! `facts` and `../memberships` gather what the collections, the results and the instructor's files say. The
//! other files decide. Each has the rules of one table in `docs/src/entries.md`, under the same names, which
//! are in italics here.
//!
//! | file | question | section of the guide |
//! |---|---|---|
//! | `dates` | How late is a commit, and is its date in doubt? | When a commit arrived |
//! | `authorship` | Is a commit plainly the student's submission? | Whose work a commit is |
//! | `candidates` | Which commits are tried? | Which commits are tried |
//! | `commits` | Which commit of a repository counts? | Which commit counts |
//! | `repositories` | What if two rosters give different repositories? | Whose repository counts |
//! | `caveats` | Is the evidence for a cell weak? | Entries that leave the cell filled |

mod authorship;
mod candidates;
mod caveats;
mod commits;
mod dates;
mod facts;
mod repositories;
mod test_result;

pub use caveats::Caveat;
pub use commits::{Counted, NOT_FETCHED};
pub use facts::Context;
pub use repositories::{Outcome, choose};
