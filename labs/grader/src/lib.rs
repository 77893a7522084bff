//! Grading what others have handed in.
//!
//! `make project2b` believes the tree that it runs in: Makefile, manifests and tests are the student's own. Here nothing of a submission counts
//! but the files that students write:
//!
//! ```text
//!   submission           [`intake`]: a folder or an archive, read within limits, never unpacked
//!     │
//!     ├─ what is theirs  [`rules`]: source files of the crates that have holes, but for those that the course gives
//!     ├─ what they need  [`scan`]: no file, process, network, unsafe block or macro that reads at compile time; no [`shapes`] that only
//!     │                  seem safe; no [`seals`] but the course's own
//!     ▼
//!   a clean tree         [`workshop`]: the course's own, with these files in it
//!     │
//!     ▼
//!   `labs::grade`        as for `make`, but that the compiler and each worker run in a [`jail`], and that runs of the Raft parts are judged
//!                        again by a process that has no student code in it
//! ```
//!
//! [`examiner`] does that for one submission after the other. What follows is about results:
//!
//! | module | what it does |
//! |---|---|
//! | [`key`] | seeds that nobody can tell before, and seals on results |
//! | [`formats`] | results for Gradescope, Classroom 50, GitHub and others |
//! | [`one`] | grades one, and tells its student |
//! | [`gradebook`] | a folder with everybody's results |
//! | [`many`] | grades everybody, with [`progress`] |
//! | [`download`] | finds the submissions and their submitters in a bulk download |
//! | [`roster`] | reads the list of students |
//! | [`class`] | computes one row per student, and writes the gradebook and its exports |
//! | [`report`] | one page about everybody |
//! | [`audit`] | grades some again, and compares |
//! | [`blame`] | which function of a student a test fails for |
//! | [`course`] | the files with which a course begins, for each platform |
//!
//! Whatever does not belong is told with what to do about it, all at once, and nothing is built then.

pub mod audit;
pub mod blame;
pub mod class;
pub mod course;
pub mod download;
pub mod examiner;
pub mod formats;
pub mod gradebook;
pub mod intake;
pub mod jail;
pub mod key;
pub mod many;
pub mod one;
pub mod progress;
pub mod report;
pub mod roster;
pub mod rules;
pub mod scan;
pub mod seals;
pub mod shapes;
pub mod workshop;

/// Why a submission is not graded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Objection {
    /// File, with the line behind a colon if one is meant; empty if the whole submission is.
    pub at: String,
    /// What is wrong with it, and what to do.
    pub why: String,
}

impl Objection {
    /// An objection to a place. Whoever names files may name them so that a terminal obeys: here they only look strange.
    pub fn new(at: impl Into<String>, why: impl Into<String>) -> Objection {
        let at = at.into().chars().map(|c| if c.is_control() { '�' } else { c }).collect();
        Objection { at, why: why.into() }
    }
}
