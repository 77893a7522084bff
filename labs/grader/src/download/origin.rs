//! The submitters of a submission, as its download names them.

use serde::{Deserialize, Serialize};

use super::names::{self, Platform};

/// The facts that a download gives about a student. Unknown fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Submitter {
    /// The name, as the platform writes it.
    pub name: String,
    /// Canvas's user id, Moodle's participant number, or the student id in Gradescope.
    pub id: String,
    /// The username.
    pub login: String,
    /// The email address.
    pub email: String,
    /// A part of a file name that may be any of the above.
    pub label: String,
}

/// The submitters of a submission, and its place among their attempts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The source of the name.
    pub platform: Platform,
    /// A number that is greater for later attempts on the same platform, if the download gives one.
    pub position: Option<u64>,
    /// The submitters.
    pub submitters: Vec<Submitter>,
}

impl Origin {
    /// Returns the origin of a file or folder whose name is all that is known.
    pub fn plain(name: &str) -> Origin {
        let label = names::stem(name).to_owned();
        let position = Some(names::split_copy(&label).1);
        Origin {
            platform: Platform::Plain,
            position,
            submitters: vec![Submitter { label, ..Submitter::default() }],
        }
    }
}
