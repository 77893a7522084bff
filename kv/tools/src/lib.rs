//! The tools that administer and demonstrate a cluster. They reach it through [`client`], and do not link the
//! server.
//!
//! | module | purpose |
//! |---|---|
//! | [`ctl`], `show` | the program `tinykv-ctl`, and its output |
//! | `outcome` | the errors after which a change may have taken effect |
//! | [`regions`] | splits, membership changes and leadership transfers |
//! | [`tuning`] | the scheduler's run-time options |
//! | `key_format` | prints or overrides the cluster's key format |
//! | `recovery` | forced recovery after regions have lost a majority |
//! | [`backup`] | backup, restore and verification of all data of a cluster |
//! | [`inspect`] | describes the directory of a stopped store |
//! | `accept_loss` | lets a standalone store start after it has lost writes |
//! | `owner` | gives the files that those commands create to the store's user |
//! | `prompt` | transactions from a terminal or a script |
//! | [`demo`], [`bank`] | the program `tinykv-demo`, and its transactional workload |
//! | `playground` | `tinykv-ctl playground`, a persistent local cluster |
//! | [`local`] | a cluster of processes on this machine |
//!
//! The `main` functions of both programs are in the package `tinykv-server`.

/// Replaces the standard macro, which panics if the reader of standard error has exited, as in `2>&1 | head`.
macro_rules! eprintln {
    ($($arguments:tt)*) => {
        _ = std::io::Write::write_all(&mut std::io::stderr(), (format!($($arguments)*) + "\n").as_bytes())
    };
}

mod accept_loss;
pub mod backup;
pub mod bank;
pub mod ctl;
pub mod demo;
mod input;
pub mod inspect;
mod key_format;
pub mod local;
mod outcome;
mod owner;
mod playground;
mod prompt;
mod recovery;
pub mod regions;
mod show;
pub mod tuning;
