//! The output of a grading run: live progress on the terminal, explanations of failures, and JSON.

mod causes;
pub mod costs;
pub mod explain;
pub mod json;
pub mod notes;
pub mod scorecard;
pub mod text;
mod topics;
