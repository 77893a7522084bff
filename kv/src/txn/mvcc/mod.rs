//! Multi-version concurrency control (MVCC): the locks, write records and values that are stored for each
//! key.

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
