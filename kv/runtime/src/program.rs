//! How the servers begin and end: their log, and their last words.

use std::future::Future;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use log::LevelFilter;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The response of a store's `/healthz` once the store serves requests.
pub const SERVING: &str = "serving";

/// A server that stops has as long before it is said what it waits for.
const PATIENCE: Duration = Duration::from_secs(10);

/// Logs to standard error: our own words at `level`; libraries speak up only to warn, unless everything is wanted. Where in the
/// source a line comes from is for those who look for mistakes.
pub fn init_log(level: LevelFilter) {
    let libraries = if level == LevelFilter::Trace { level } else { level.min(LevelFilter::Warn) };
    let mut log = env_logger::Builder::new();
    log.filter_level(level).format_target(level >= LevelFilter::Debug);
    for library in ["fjall", "lsm_tree", "h2", "hyper", "hyper_util", "tonic", "tower"] {
        log.filter_module(library, libraries);
    }
    log.init();
}

/// Says something on standard output. If nobody can hear it, that is no reason to end.
pub fn say(what: &str) {
    let _ = writeln!(io::stdout(), "{what}");
}

/// The environment variable that makes a server shut down when its standard input closes, if it is `1`.
pub const STOP_ON_STDIN_EOF: &str = "TINYKV_STOP_ON_STDIN_EOF";

/// Sends this process SIGTERM when its standard input closes, if [`STOP_ON_STDIN_EOF`] asks for that. A parent
/// that holds the other end of the pipe then leaves no orphan, even if it is killed.
pub fn stop_on_stdin_eof() {
    if std::env::var_os(STOP_ON_STDIN_EOF).is_some_and(|value| value == "1") {
        std::thread::spawn(|| {
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
            log::warn!("standard input has closed, so the parent process has exited: shutting down");
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
        });
    }
}

/// What tells a server to stop: Ctrl-C, and SIGTERM.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Listens from now on.
    ///
    /// # Errors
    /// The system's.
    pub fn new() -> io::Result<Signals> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Signals { interrupt, terminate })
    }

    /// Returns when the server is told to stop.
    pub async fn stop(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Waits until a server has closed what it has open. A disk that hangs may keep it for ever: whoever tells it once more to stop does not
    /// wait for that.
    ///
    /// # Errors
    /// Those of `closing`; and that it was told twice.
    pub async fn close(&mut self, closing: impl Future<Output = Result<()>>) -> Result<()> {
        let remind = async {
            tokio::time::sleep(PATIENCE).await;
            log::warn!("still waiting for the disk: a second signal ends this at once");
            std::future::pending::<()>().await;
        };
        tokio::select! {
            closed = closing => closed,
            () = remind => unreachable!("it waits for ever"),
            () = self.stop() => bail!("told twice to stop: what was not written yet is left to the next start"),
        }
    }
}

/// Ends `program` with status 0, or with `status` and the reason: one line, whatever `RUST_BACKTRACE` says, as an operator is
/// told what to do, and not where in the source we noticed.
pub fn end(program: &str, outcome: anyhow::Result<()>, status: u8) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("{program}: {}", reason(&error));
    ExitCode::from(status)
}

/// The error with its causes. Some errors say what their cause says, too.
fn reason(error: &anyhow::Error) -> String {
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
    fn a_cause_is_told_once() {
        let error = anyhow::anyhow!("no such disk").context("cannot write: no such disk").context("start");
        assert_eq!(reason(&error), "start: cannot write: no such disk");
    }

    #[tokio::test]
    async fn whoever_is_told_twice_to_stop_waits_for_nothing() {
        let mut signals = Signals::new().unwrap();
        let ourselves = rustix::process::getpid();
        rustix::process::kill_process(ourselves, rustix::process::Signal::TERM).unwrap();
        signals.stop().await;
        rustix::process::kill_process(ourselves, rustix::process::Signal::TERM).unwrap();
        let told = signals.close(std::future::pending()).await.unwrap_err();
        assert!(told.to_string().contains("told twice"), "{told}");
    }
}
