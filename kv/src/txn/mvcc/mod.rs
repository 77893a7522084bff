//! All that is kept of a key: who is about to write it, and who has written what, when.

mod conflict;
mod lock;
mod reader;
mod record;
mod scanner;
mod txn;
mod write;

pub use lock::Lock;
pub(super) use reader::not_of_a_transaction;
pub use reader::{MvccReader, Writes};
pub use record::{Kind, SHORT_VALUE_BYTES_MAX};
pub use scanner::{Direction, Scanner};
pub use txn::MvccTxn;
pub use write::Write;
