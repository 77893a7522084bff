//! Describes the course. The student's commands (`labs`), the stamper and the grader all build on this crate.
//!
//! | module | what it describes |
//! |---|---|
//! | [`manifest`] | `labs/parts/*.toml`: which functions students write, part by part |
//! | [`tasks`] | `labs/tasks.toml`: the numbered tasks of a part |
//! | [`config`] | `course.toml`: the graded parts, their weights and the dropped tests |
//! | [`added_tests`] | the tests that an instructor adds |
//! | [`test_names`] | the names of the graded tests |
//! | [`tree`], [`handout`] | the files of a source tree, and a student tree as it was handed out |
//! | [`syntax`], [`edit`], [`seal`] | the items in a source file, changes to them, and obfuscated bodies |
//! | [`links`] | the links in a Markdown page |
//! | [`version`] | `--version`, with the commit of the course |

pub mod added_tests;
pub mod config;
pub mod edit;
mod files;
pub mod handout;
pub mod links;
pub mod manifest;
pub mod seal;
pub mod syntax;
pub mod tasks;
pub mod test_names;
pub mod tree;
pub mod version;

pub use files::{enter_root, read_text};
