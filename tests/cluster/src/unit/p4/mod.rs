//! Unit tests of part 4: MVCC storage and the transaction commands.
//!
//! | module | part | contents |
//! |---|---|---|
//! | [`mvcc_rows`] | | the fixture that builds, formats and compares MVCC rows |
//! | `describe.rs` | | readable text for records, responses and errors in failure reports |
//! | [`records`], [`history`] | 4a | locks, values and write records |
//! | [`get`], [`prewrite`], [`commit`], [`whole`] | 4b | reads and two-phase commit |
//! | [`scan`], [`status`], [`ends`] | 4c | scans, status checks, rollback and lock resolution |
//! | [`combinations`] | all | each command in every state of its keys, and with each of its reads failing |

pub mod combinations;
pub mod commit;
mod describe;
pub mod ends;
pub mod get;
pub mod history;
pub mod mvcc_rows;
pub mod prewrite;
pub mod records;
pub mod scan;
pub mod status;
pub mod whole;
