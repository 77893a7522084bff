//! Reads where the submissions and the students of a class come from.
//!
//! | file | what it reads |
//! |---|---|
//! | [`download`] | a folder or a platform's bulk download: the submissions, their submitters and their times |
//! | [`collection`] | the git repositories of a class, which `make collect` fetches |
//! | [`roster`] | the list of students, to which it matches submitters |
//! | `table` | any CSV file: its encoding, separator and title rows |
//! | `time` | dates and times, as people and platforms write them |

pub mod collection;
pub mod download;
pub mod roster;
pub(crate) mod table;
pub mod time;
