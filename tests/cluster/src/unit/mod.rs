//! Unit tests. Each checks one requirement by driving one component of the store through a short scenario.
//!
//! The tests accept every legal implementation, and assert only on types that this package or `proto`
//! defines. A test records its steps in the event log, [`story`], for the failure report. It reaches the code
//! under test through [`call`](crate::witness::call).
//!
//! ```text
//! /// > If the key does not exist, the response has `not_found` set.
//! const EMPTY: Promise = Promise::new("1-standalone.md#get", "a missing key is not an error", "…");
//!
//! pub fn missing_key() -> Check {
//!     story::note("get of a key that nobody wrote".to_owned());
//!     ensure!(EMPTY, answer.not_found, "the answer was {answer:?}");
//!     Ok(())
//! }
//! ```

#[cfg(any(feature = "fixtures", feature = "part-3c"))]
pub mod fixture;
#[cfg(feature = "part-1")]
pub mod p1;
#[cfg(feature = "part-2b")]
pub mod p2b;
#[cfg(feature = "part-2c-store")]
pub mod p2c;
#[cfg(feature = "part-3b")]
pub mod p3b;
#[cfg(feature = "part-3c")]
pub mod p3c;
#[cfg(feature = "transactions")]
pub mod p4;
#[cfg(feature = "fixtures")]
pub mod real;

pub use harness::advise;
pub use harness::convention::Convention;
pub use harness::ensure;
pub use harness::exact::{Check, Fail, Promise};
pub use harness::story;
