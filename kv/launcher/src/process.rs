//! Runs a child process with a log file, and waits for it to become ready or to exit.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};

/// The limit of every wait for a process, and of every wait in a test of the servers. Only a hang reaches it,
/// however slow the machine is.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// The pause between two checks of a process.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A child process. Dropping it kills it with SIGKILL and waits until it has exited.
pub struct Process {
    /// The handle of the process, with any pipes.
    pub child: Child,
    log: PathBuf,
    /// The length that the log file had before this process started. This process's output begins there.
    log_start: usize,
}

impl Process {
    /// Starts `command` without standard input, and appends its output to the file `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Process> {
        Process::spawn_with(command, log, |command| command)
    }

    /// Starts `command` like [`Process::spawn`], with its output appended to the file `log`. Just before the
    /// start, the callback `redirect` can connect standard input, output or error to something else, such as
    /// a pipe.
    pub fn spawn_with(
        command: &mut Command,
        log: &Path,
        redirect: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Process> {
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        let log_start = file.metadata()?.len() as usize;
        let child = redirect(command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file)).spawn();
        let child = child.with_context(|| format!("cannot start {:?}", command.get_program()))?;
        Ok(Process { child, log: log.to_owned(), log_start })
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns what this process has written to its log, without the output of earlier processes.
    pub fn output(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).into_owned()
    }

    /// Sends a signal.
    pub fn signal(&self, kind: Signal) -> Result<()> {
        signal(self.id(), kind)
    }

    /// Returns an error with the process's output if it has exited.
    pub fn check_running(&mut self) -> Result<()> {
        let Some(status) = self.child.try_wait()? else { return Ok(()) };
        bail!("the process that logs to {} exited with {status}:\n{}", self.log.display(), self.output())
    }

    /// Calls `probe` repeatedly until it returns `Some`, and returns that value. Fails if the process exits
    /// first, or after [`TIMEOUT`]. `description` describes the awaited condition in the timeout error.
    pub fn wait_for<T>(
        &mut self,
        description: &str,
        mut probe: impl FnMut(&Process) -> Option<T>,
    ) -> Result<T> {
        let result = retry(TIMEOUT, POLL_INTERVAL, || match probe(self) {
            Some(result) => Ok(Ok(result)),
            None => self.check_running().err().map(Err).ok_or(()),
        });
        result.map_err(|()| self.timed_out(description))?
    }

    /// Waits until the process has written a whole line with `text`, and returns the rest of that line.
    pub fn wait_for_line(&mut self, text: &str) -> Result<String> {
        let rest = |output: &str| Some(output.split_once(text)?.1.split_once('\n')?.0.to_owned());
        self.wait_for(&format!("the output {text:?}"), |process| rest(&process.output()))
    }

    /// Waits until `address` accepts connections.
    pub fn wait_for_port(&mut self, address: SocketAddr) -> Result<()> {
        self.wait_for(&format!("a listener at {address}"), |_| TcpStream::connect(address).ok().map(drop))
    }

    /// Waits at most [`TIMEOUT`] for the process to exit.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        let status = retry(TIMEOUT, POLL_INTERVAL, || self.child.try_wait().transpose().ok_or(()));
        Ok(status.map_err(|()| self.timed_out("the process to exit"))??)
    }

    /// Sends SIGTERM unless the process has exited, and waits for its exit.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        if self.child.try_wait()?.is_none() {
            self.signal(Signal::TERM)?;
        }
        self.wait_for_exit()
    }

    fn timed_out(&self, description: &str) -> anyhow::Error {
        anyhow!(
            "timed out after {TIMEOUT:?} waiting for {description}; the log {} contains:\n{}",
            self.log.display(),
            self.output()
        )
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal to the process `pid`.
pub fn signal(pid: u32, kind: Signal) -> Result<()> {
    Ok(kill_process(Pid::from_raw(pid as i32).context("cannot send a signal: 0 is not a valid pid")?, kind)?)
}

/// Calls `attempt` with a `pause` between calls until it succeeds. Returns its last error after `timeout`.
pub fn retry<T, E>(
    timeout: Duration,
    pause: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let started_at = Instant::now();
    loop {
        match attempt() {
            Err(_) if started_at.elapsed() < timeout => std::thread::sleep(pause),
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_log_line_ignores_earlier_runs_and_reports_an_early_exit() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let start = |script| Process::spawn(Command::new("sh").args(["-c", script]), log.path()).unwrap();
        let mut first = start("echo ready at 1; exec sleep 60");
        assert_eq!(first.wait_for_line("ready at ").unwrap(), "1");
        let pid = first.id();
        drop(first);
        assert!(rustix::process::test_kill_process(Pid::from_raw(pid as i32).unwrap()).is_err());
        let error = start("echo no disk >&2; exit 3").wait_for_line("ready at ").unwrap_err().to_string();
        assert!(error.ends_with("exit status: 3:\nno disk\n"), "{error}");
    }
}
