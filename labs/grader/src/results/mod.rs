//! The stored result of each graded submission, before any deadline or override applies.
//!
//! [`store`] keeps the signed results in the output folder, and [`report`] parses the JSON of one.

pub mod report;
pub mod store;
