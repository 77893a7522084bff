//! Tools for the course's maintainers. Student trees do not have this crate.
//!
//! | module | purpose |
//! |---|---|
//! | [`checks`], [`scope`], [`shard`] | `make test`, `make ci` and `make test-full` |
//! | [`check`] | checks that the manifests, planted bugs and variants match the source |
//! | [`check_part`] | `make check-part` |
//! | `text` | checks that the text of each student tree states the tests' requirements, and names only code that the tree has |
//! | [`switchable`], [`planted`] | one build that can switch on a deliberate ("planted") bug, an alternative correct solution ("variant"), or a `todo!` in place of a function that students write |
//! | [`grading`], [`levels`] | grade a part, and write a tree with another solution, for the checks below |
//! | `detection`, `variants`, `raft_rs` | check that bugs and holes fail, and that other correct code passes |
//! | `replay` | checks that the grader can verify each test |
//! | `trees` | checks that student trees compile and get the right points |
//! | `hunts` | checks that each bug hunt can be solved with each solution |
//! | `feedback` | checks that each task makes tests pass, and that reports lead to the planted bugs |
//! | `stairs` | checks that a task's tests need all of that task and nothing from a later one, with other Raft cores |
//! | `shrinking` | checks that the reference solution passes the shrunk failing runs of planted bugs |
//! | [`check_off`] | `make check-off`: question pages and an answer sheet, from the planted bugs |
//! | [`matrix`] | the kill matrix: which check catches which planted bug |
//! | [`soak`] | long simulations of the reference solution |
//! | [`wait`] | a benchmark of the time from a student's edit to the test results |

pub mod check;
pub mod check_off;
pub mod check_part;
pub mod checks;
mod checksum;
mod detection;
mod feedback;
pub mod grading;
mod hunts;
pub mod levels;
pub mod matrix;
pub mod planted;
mod raft_rs;
mod replay;
pub mod scope;
pub mod shard;
mod shrinking;
pub mod soak;
mod stairs;
mod stories;
pub mod switchable;
mod text;
mod trees;
mod variants;
pub mod wait;
