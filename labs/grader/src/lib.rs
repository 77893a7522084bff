//! The instructor's grader.
//!
//! `make project2b` trusts the tree that it runs in. The grader trusts nothing in a submission:
//!
//! ```text
//!   submission        [`intake`] reads a folder or an archive into memory and finds the course tree in it
//!     │
//!     ├─ its release  [`releases`] identifies what the student received
//!     ├─ the rules    [`prepare`] applies [`labs::submission`], the rules that students also run at home
//!     ▼
//!   a clean tree      [`build_dir`] holds the course's files with the student's code in them
//!     │
//!     ▼
//!   `labs::grade`     as for `make`, but the compiler and the workers run in a sandbox ([`sandbox`]), and a
//!                     process without student code verifies the results
//! ```
//!
//! [`grading`] does this for one submission at a time. The other modules work with the results:
//!
//! | module | what it does |
//! |---|---|
//! | [`key`] | derives unpredictable seeds, and signs results |
//! | [`formats`] | converts results for Gradescope, Classroom 50, GitHub and others |
//! | [`grade`] | grades one submission and prints its report |
//! | [`gradebook`] | stores the results of a class |
//! | [`grade_all`] | grades a class, with [`progress`] |
//! | [`download`] | finds the submissions and their submitters in a bulk download |
//! | [`collection`] | fetches the repositories of a class on git |
//! | [`roster`] | reads the list of students |
//! | [`class`] | applies deadlines and overrides, and writes the gradebook, its exports and feedback |
//! | [`report`] | renders the class page |
//! | [`audit`] | grades a sample again, and compares |
//! | [`blame`] | finds the student's function that makes a test fail |
//! | [`course`] | writes the course folder, and updates it with [`publish`] |
//! | [`builtin`] | unpacks the course that an installed grader contains |

pub mod audit;
pub mod blame;
mod book;
pub mod build_dir;
pub mod builtin;
pub mod class;
pub mod collection;
pub mod course;
pub mod download;
mod folders;
pub mod formats;
pub mod grade;
pub mod grade_all;
pub mod gradebook;
pub mod grading;
pub mod intake;
pub mod key;
mod preflight;
pub mod prepare;
pub mod progress;
pub mod publish;
pub mod releases;
pub mod report;
pub mod roster;
pub mod sandbox;
mod scratch;
mod similarity;
mod stored;
mod table;
mod test_version;
mod time;
