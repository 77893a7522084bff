//! The output of a grading run: live progress on the terminal, explanations of failures, and JSON.

pub(crate) mod causes;
pub mod costs;
mod essentials;
pub mod explain;
pub mod json;
pub mod notes;
pub mod scorecard;
pub(crate) mod screen;
pub(crate) mod summary;
pub mod text;
mod topics;
