//! Where a local cluster finds its server programs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use rustix::fs::{Access, access};

/// The server programs that a local cluster runs.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The path of `tinykv-server`.
    pub store: PathBuf,
    /// Whether the local cluster starts one scheduler, starts three on etcd, or uses one that is already
    /// running.
    pub scheduler: Scheduler,
}

/// The scheduler of a cluster.
#[derive(Clone, Debug)]
pub enum Scheduler {
    /// Starts one scheduler from this path of `tinyscheduler-server`.
    Program(PathBuf),
    /// Starts etcd and three schedulers, which use etcd to elect their leader. The path is that of the
    /// scheduler's executable.
    Elected(PathBuf),
    /// Uses a scheduler that already runs at this address. That scheduler must be configured for the number
    /// of stores that the local cluster will start.
    At(SocketAddr),
}

impl Programs {
    /// Finds the servers in the directory of the running program.
    ///
    /// # Errors
    /// A server has not been built or installed there.
    pub fn beside_current_exe() -> Result<Programs> {
        let current_exe = std::env::current_exe()?;
        let dir = current_exe.parent().context("the path of this program has no parent directory")?;
        let (store, scheduler) = (dir.join("tinykv-server"), dir.join("tinyscheduler-server"));
        for program in [&store, &scheduler] {
            if !is_program(program) {
                bail!(
                    "{} is missing. Install the packages tinykv-server and tinyscheduler-server into one \
                     folder, or in a checkout run `cargo build -p tinykv-server -p tinyscheduler-server`",
                    program.display()
                );
            }
        }
        Ok(Programs { store, scheduler: Scheduler::Program(scheduler) })
    }

    /// Finds each server beside the running program, or else on the `PATH`.
    ///
    /// # Errors
    /// A server is in neither place.
    pub fn find() -> Result<Programs> {
        let current_exe = std::env::current_exe()?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let find = |name: &str| {
            let on_path = std::env::split_paths(&path).map(|dir| dir.join(name));
            let mut candidates = std::iter::once(current_exe.with_file_name(name)).chain(on_path);
            candidates.find(|file| is_program(file)).with_context(|| {
                format!(
                    "cannot find {name} beside {} or on the PATH: install it, or run `make playground` in \
                     a checkout",
                    current_exe.display()
                )
            })
        };
        Ok(Programs {
            store: find("tinykv-server")?,
            scheduler: Scheduler::Program(find("tinyscheduler-server")?),
        })
    }
}

fn is_program(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.is_file()) && access(file, Access::EXEC_OK).is_ok()
}
