//! Runs cargo through the script `labs/cargo`, which prints progress during long builds, and stops it on request.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process_group};

use super::messages::CargoMessage;

const CARGO: &str = include_str!("../../../cargo");

/// Returns the shell code that is prepended to the script `labs/cargo`. It sends `signal` to the script's process
/// group when standard input is closed, so the build stops when the parent process closes the pipe or dies.
fn kill_on_stdin_close(signal: &str) -> String {
    format!("exec 3<&0 </dev/null\n{{ cat <&3; kill -{signal} 0; }} >/dev/null 2>&1 &\nexec 3<&-\n")
}

/// Maximum number of bytes read from cargo's output. A macro can generate errors that do not fit into memory.
const OUTPUT_BYTES_MAX: u64 = 64 << 20;

/// Returns a command that runs cargo in the folder `root`. `command_prefix` is a command to run cargo under,
/// such as a sandbox program and its arguments. It may be empty. `stop_signal` is for
/// [`kill_on_stdin_close`].
pub(super) fn cargo_command(root: &Path, command_prefix: &[String], stop_signal: &str) -> Command {
    let shell = "sh".to_owned();
    let mut words = command_prefix.iter().chain([&shell]);
    let mut cargo = Command::new(words.next().unwrap_or(&shell));
    cargo.args(words).args(["-c", &(kill_on_stdin_close(stop_signal) + CARGO), "cargo"]).current_dir(root);
    // The variables that `cargo run` set for `lab` itself must not reach the build.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|n| n.starts_with("CARGO_PKG_") || n.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    // Cargo sets this variable for each tree; see `.cargo/config.toml`.
    cargo.env_remove("TINYKV_TREE");
    cargo
}

/// Runs a command from [`cargo_command`]. Returns whether it succeeded, and its JSON messages.
pub(super) fn run_cargo(
    cargo: &mut Command,
    cancelled: &(dyn Fn() -> bool + Sync),
) -> Result<(bool, Vec<CargoMessage>)> {
    let (succeeded, output) = run_script(cargo, cancelled).context("cannot run cargo")?;
    let lines = output.split(|b| *b == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
    Ok((succeeded, lines.collect()))
}

/// Runs a shell script that stops when its standard input is closed (see [`kill_on_stdin_close`]). Returns
/// whether it succeeded, and its standard output. No process of the script keeps running afterwards.
fn run_script(
    script: &mut Command,
    cancelled: &(dyn Fn() -> bool + Sync),
) -> std::io::Result<(bool, Vec<u8>)> {
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn()?;
    let (mut input, mut output, mut captured) = (child.stdin.take(), child.stdout.take(), Vec::new());
    let has_exited = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !has_exited.load(Ordering::Relaxed) && !cancelled() {
                std::thread::sleep(Duration::from_millis(20));
            }
            input.take();
        });
        let read = output.iter_mut().try_for_each(|output| {
            // The pipe is closed after this limit, which ends a process that keeps writing to it.
            output.by_ref().take(OUTPUT_BYTES_MAX).read_to_end(&mut captured).map(drop)
        });
        output.take();
        let status = child.wait();
        // If cargo was killed, its compilers are still running.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        has_exited.store(true, Ordering::Relaxed);
        read?;
        Ok((status?.success(), captured))
    })
}
