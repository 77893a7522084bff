//! Start-up and exit of the servers: logging, signals and the exit status.

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::io::{self, Write};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use log::LevelFilter;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The response of a store's `/healthz` once the store serves requests.
pub const SERVING: &str = "serving";

/// How long a server may take to close its files during a shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server that must exit waits for its last message to be written.
const LAST_MESSAGE_TIMEOUT: Duration = Duration::from_millis(200);

/// Sets up logging to standard error at `level`. Libraries log only warnings and errors, unless `level` is
/// trace. At debug and trace, each line also names its module.
pub fn init_log(level: LevelFilter) {
    let libraries = if level == LevelFilter::Trace { level } else { level.min(LevelFilter::Warn) };
    let mut log = env_logger::Builder::new();
    log.filter_level(level).format_target(level >= LevelFilter::Debug);
    for library in ["fjall", "lsm_tree", "h2", "hyper", "hyper_util", "tonic", "tower"] {
        log.filter_module(library, libraries);
    }
    // With more than four cores, this module warns at each start that whole Bloom filters may not fit in a shard of the
    // cache. A store's filters are pinned or partitioned.
    if level != LevelFilter::Trace {
        log.filter_module("lsm_tree::tree", level.min(LevelFilter::Error));
    }
    log.init();
}

/// Prints a line to standard output. Ignores errors, so that a closed pipe does not stop the server.
pub fn print_line(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// The environment variable that makes a server shut down when its standard input closes, if it is `1`.
pub const STOP_ON_STDIN_EOF: &str = "TINYKV_STOP_ON_STDIN_EOF";

/// Sends this process SIGTERM when its standard input closes, if [`STOP_ON_STDIN_EOF`] asks for that. A
/// parent that holds the other end of the pipe then leaves no orphan, even if it is killed.
pub fn stop_on_stdin_eof() {
    if std::env::var_os(STOP_ON_STDIN_EOF).is_some_and(|value| value == "1") {
        std::thread::spawn(|| {
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
            log::warn!("standard input has closed, so the parent process has exited: shutting down");
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
        });
    }
}

/// The signals that shut a server down: SIGINT (Ctrl-C) and SIGTERM.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// The operating system rejects a handler.
    pub fn new() -> io::Result<Signals> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Signals { interrupt, terminate })
    }

    /// Waits for SIGINT or SIGTERM.
    pub async fn recv(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Waits for the shutdown `shutdown` to finish. A second signal aborts the wait.
    ///
    /// # Errors
    /// `shutdown` fails, or a second signal arrives.
    pub async fn wait_for_shutdown(&mut self, shutdown: impl Future<Output = Result<()>>) -> Result<()> {
        tokio::select! {
            outcome = shutdown => outcome,
            () = self.recv() => bail!(
                "exiting on a second stop signal: the next start will recover any unfinished writes"
            ),
        }
    }
}

/// Ends the process with status 1 if it still runs `grace` and ten more seconds after SIGINT or SIGTERM. The
/// deadline has a thread of its own, so it holds whichever other threads hang.
///
/// # Errors
/// The operating system rejects the thread or a signal handler.
pub fn limit_shutdown(grace: Duration) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = {
        let _context = runtime.enter();
        Signals::new()?
    };
    let limit = grace.saturating_add(CLOSE_TIMEOUT);
    let enforce = move || {
        runtime.block_on(signals.recv());
        thread::sleep(limit);
        // The log may be on the disk that hangs.
        drop(thread::Builder::new().spawn(move || {
            log::error!(
                "exiting, because the shutdown has not finished after {} s. Check the disk. The next start \
                 will recover any unfinished writes",
                limit.as_secs()
            );
        }));
        thread::sleep(LAST_MESSAGE_TIMEOUT);
        std::process::exit(1);
    };
    thread::Builder::new().name("shutdown-limit".to_owned()).spawn(enforce).map(drop)
}

/// An error that a restart cannot cure. It reads like the error inside.
#[derive(Debug)]
struct PermanentError(anyhow::Error);

impl fmt::Display for PermanentError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, formatter)
    }
}

impl Error for PermanentError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source()
    }
}

/// Marks `error` as one that needs an administrator, unless an I/O error has caused it. The kind of that I/O
/// error decides instead.
pub fn permanent(error: anyhow::Error) -> anyhow::Error {
    if error.chain().any(|cause| cause.is::<io::Error>()) { error } else { PermanentError(error).into() }
}

/// Prints the error of a server, if there is one, and returns its exit status: 2 if the error needs an
/// administrator, and 1 if a restart may help. The systemd units depend on these numbers.
pub fn exit_server(program: &str, outcome: anyhow::Result<()>) -> ExitCode {
    use io::ErrorKind::*;
    let is_permanent = |cause: &(dyn Error + 'static)| match cause.downcast_ref().map(io::Error::kind) {
        Some(NotFound | AlreadyExists | NotADirectory | IsADirectory | InvalidFilename) => true,
        Some(PermissionDenied | ReadOnlyFilesystem | InvalidInput | InvalidData) => true,
        _ => cause.is::<PermanentError>(),
    };
    let status = if outcome.as_ref().is_err_and(|error| error.chain().any(is_permanent)) { 2 } else { 1 };
    exit_with(program, outcome, status)
}

/// Returns exit status 0 for a successful `outcome`. Otherwise, prints the error and returns `status`. The
/// error has no backtrace even with `RUST_BACKTRACE`, since an administrator needs the cause and not its
/// source location.
pub fn exit_with(program: &str, outcome: anyhow::Result<()>, status: u8) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("{program}: {}", format_error_chain(&error));
    ExitCode::from(status)
}

/// Formats an error with its causes, and skips any cause whose text is already included.
pub(crate) fn format_error_chain(error: &anyhow::Error) -> String {
    let mut reason = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !reason.contains(&cause) {
            reason = format!("{reason}: {cause}");
        }
    }
    reason
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_chain_prints_each_cause_once() {
        let error = anyhow::anyhow!("no such disk").context("cannot write: no such disk").context("start");
        assert_eq!(format_error_chain(&error), "start: cannot write: no such disk");
    }

    #[tokio::test]
    async fn a_second_signal_ends_the_wait_for_a_shutdown() {
        let mut signals = Signals::new().unwrap();
        let pid = rustix::process::getpid();
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        signals.recv().await;
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        let error = signals.wait_for_shutdown(std::future::pending()).await.unwrap_err();
        assert!(error.to_string().contains("second stop signal"), "{error}");
    }
}
