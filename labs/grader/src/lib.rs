//! The instructor's grader: creates a course, grades submissions in a sandbox, and writes the gradebook.
//!
//! A folder uses only those below it in this table.
//!
//! | folder | job |
//! |---|---|
//! | [`job`] | the staff's job, which collects and grades a class through a term |
//! | [`commands`] | the commands that grade: `grade`, `grade-all`, `gradebook`, `return-feedback`, `audit` and `why` |
//! | [`publishing`] | creates and publishes the trees for students and grading platforms |
//! | [`output`] | writes the gradebook's tables, the class page, the feedback and the platforms' formats |
//! | [`class`] | the rules that turn results into cells: whose submission counts, deadlines and overrides |
//! | [`similarity`] | finds copied code |
//! | [`sources`] | reads a class's downloads, git repositories and roster |
//! | [`results`] | stores and parses the result of each submission |
//! | [`submission`] | reads, checks, builds and grades one submission |
//!
//! Beside `src`, `platforms` has the files for the grading platforms, and `job` has the entry and the templates of the staff's job.

pub mod class;
pub mod commands;
mod files;
pub mod job;
pub mod output;
pub mod publishing;
pub mod results;
pub mod similarity;
pub mod sources;
pub mod submission;
mod text;
