//! Unit tests. Each checks one requirement by driving one component of the store through a short scenario.
//!
//! The tests accept every legal implementation, and assert only on types that this package or `proto`
//! defines. A test records its steps in the event log, [`story`], for the failure report. It reaches the code
//! under test through [`call`](crate::witness::call).
//!
//! ```text
//! const EMPTY: Promise = Promise::new("handout 1", "A missing key is not an error.", "Clients would retry for ever.");
//!
//! pub fn missing_key() -> Check {
//!     story::note("get of a key that nobody wrote".to_owned());
//!     ensure!(EMPTY, answer.not_found, "the answer was {answer:?}");
//!     Ok(())
//! }
//! ```

pub mod fixture;
pub mod p1;
pub mod p2b;
pub mod p2c;
pub mod p3b;
pub mod p3c;
pub mod p4;
pub mod real;

pub use harness::ensure;
pub use harness::exact::{Check, Fail, Promise};
pub use harness::story;
