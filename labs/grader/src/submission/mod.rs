//! Reads, checks, builds and grades one submission.
//!
//! `make project2b` trusts the tree that it runs in. The grader trusts nothing in a submission:
//!
//! ```text
//!   submission        `intake` reads a folder or an archive into memory and finds the course tree in it
//!     │
//!     ├─ its release  `release` finds out what the student received
//!     ├─ the rules    `prepare` applies `labs::submission`, the rules that students also run at home
//!     ▼
//!   a clean tree      `build_dir` holds the course's files with the student's code in them
//!     │
//!     ▼
//!   `labs::grade`     as for `make`, but the compiler and the workers run in a `sandbox`, and a process
//!                     without student code verifies the results
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | [`grader`] | runs these steps within the time limits, and explains a failed build |
//! | [`key`] | derives a submission's secret seeds, and signs its result |
//! | `test_version` | identifies the tests that gave a result |
//! | `scratch`, `folders` | create and clean up the folders that student code writes to |

pub mod build_dir;
mod folders;
pub mod grader;
pub mod intake;
pub mod key;
pub mod prepare;
pub(crate) mod release;
pub mod sandbox;
mod scratch;
pub mod test_version;
