//! Runs the git commands that contact a server, and retries throttled ones. They ask no questions, and leave no process
//! behind.

use std::collections::HashMap;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use labs::parallel::lock;

use super::git::{self, Failure};
use crate::sources::time::Time;

/// The number of seconds before each retry of a throttled command.
const RETRY_DELAY_SECONDS: [u64; 3] = [2, 8, 30];
/// The minimum time between two retries. Fetches that were rejected together would otherwise collide again.
const RETRY_GAP: Duration = Duration::from_secs(1);
/// The words with which servers reject too many connections or requests, in lowercase.
const THROTTLED: [&str; 11] = [
    "error: 429",
    "http 429",
    "error: 50",
    "http 50",
    "too many",
    "rate limit",
    "try again",
    "connection reset",
    "connection closed",
    "hung up unexpectedly",
    "early eof",
];
/// The messages of ssh that concern all repositories of a server, each with its remedy.
const LOGIN_ERRORS: [(&str, &str); 3] = [
    ("Host key verification failed", "connect to the server once with `ssh`, and check its host key"),
    ("Permission denied (", "load your key with `ssh-add`, and check that the server knows it"),
    (
        "Too many authentication failures",
        "name your key as `IdentityFile` in ~/.ssh/config, with `IdentitiesOnly yes`",
    ),
];
/// The other messages after which a retry cannot help, each with its remedy.
const OTHER_ERRORS: [(&str, &str); 2] = [
    ("terminal prompts disabled", "check the address, and store your token with a git credential helper"),
    ("timed out", "check the address and your network"),
];
/// A script that ends its process group when its input is closed, which also happens if the grader is killed. Git
/// removes its lock files on SIGTERM, and a process that has read from the terminal is stopped until SIGCONT.
const WATCHDOG: &str = "trap '' TERM HUP TTIN TTOU; read -r _; kill -s TERM 0; kill -s CONT 0";

/// The state that all fetches of one collection share.
#[derive(Default)]
pub struct Remote {
    /// The outcome of logging in to each server. Servers block a client that keeps failing.
    logins: Mutex<HashMap<String, Result<(), String>>>,
    /// Held during the gap before a retry.
    retry_turn: Mutex<()>,
    /// The address of a server, and the token that git sends only to it.
    token: Option<(String, String)>,
    /// The time that replaces the clock's.
    time: Option<Time>,
}

impl Remote {
    /// Returns a remote that logs in to a server with a `token`, and dates its collections with `time`.
    pub fn new(token: Option<(String, String)>, time: Option<Time>) -> Remote {
        Remote { token, time, ..Remote::default() }
    }

    /// Returns the time of a collection that starts now.
    pub fn now(&self) -> Time {
        self.time.unwrap_or_else(Time::now)
    }

    /// Returns the token, if it is for the server of `address`.
    pub(super) fn token_for(&self, address: &str) -> Option<&str> {
        let (server, token) = self.token.as_ref()?;
        identity(address).starts_with(&format!("{}/", identity(server))).then_some(token)
    }

    /// Runs a git command for `address` in `repository`, and returns its output. If it `may_retry` a throttled
    /// command, it calls `report` before each retry. The error is a [`Failure`] unless it is known to concern the
    /// connection.
    pub(super) fn git(
        &self,
        repository: &Path,
        address: &str,
        arguments: &[&str],
        may_retry: bool,
        report: &dyn Fn(&str),
    ) -> Result<String> {
        let (mut pauses, server) =
            (RETRY_DELAY_SECONDS.into_iter(), split_server(address).map_or("", |(server, _)| server));
        loop {
            if let Some(Err(error)) = lock(&self.logins).get(server) {
                bail!("{error}");
            }
            let result = self.run(repository, arguments);
            let Some(Failure(cause)) = result.as_ref().err().and_then(|error| error.downcast_ref()) else {
                return result.inspect(|_| _ = lock(&self.logins).insert(server.to_owned(), Ok(())));
            };
            let explain = |(message, remedy): &(&str, &str)| {
                cause.contains(message).then(|| format!("{}: {remedy}", cause.trim_end_matches('.')))
            };
            if let Some(error) = LOGIN_ERRORS.iter().find_map(explain) {
                lock(&self.logins).entry(server.to_owned()).or_insert(Err(error.clone()));
                bail!(error);
            }
            if let Some(error) = OTHER_ERRORS.iter().find_map(explain) {
                bail!(error);
            }
            if !may_retry || !THROTTLED.iter().any(|words| cause.to_lowercase().contains(words)) {
                return result;
            }
            let pause = pauses.next().with_context(|| format!("{cause}: collect again later"))?;
            report(&format!("{cause}; retrying in {pause} s"));
            std::thread::sleep(Duration::from_secs(pause));
            let _turn = lock(&self.retry_turn);
            std::thread::sleep(RETRY_GAP);
        }
    }

    fn run(&self, repository: &Path, arguments: &[&str]) -> Result<String> {
        let ssh = ssh_command(repository)?;
        let mut watchdog = Command::new("sh");
        watchdog.args(["-c", WATCHDOG]).stdin(Stdio::piped()).process_group(0);
        let mut watchdog = watchdog.spawn().context("cannot run sh")?;
        let mut git = git::command(repository);
        if let Some((server, token)) = &self.token {
            // Git asks the helpers in order, and an empty one removes those before it.
            let helper = r#"!f() { printf 'username=token\npassword=%s\n' "$CLASS_TOKEN"; }; f"#;
            for helper in ["", helper] {
                git.arg("-c").arg(format!("credential.{server}.helper={helper}"));
            }
            git.env("CLASS_TOKEN", token);
        }
        git.args(arguments).process_group(watchdog.id().cast_signed());
        git.envs(ssh.map(|ssh| ("GIT_SSH_COMMAND", ssh)));
        // Our options reach neither a jump host's ssh nor one that a script starts.
        git.env("SSH_ASKPASS", "false").env("SSH_ASKPASS_REQUIRE", "force");
        let output = git::text(&mut git, "");
        watchdog.wait()?;
        output
    }
}

/// Returns the instructor's ssh command for `repository` with our options, unless it is another program,
/// which may not know them. Git's configuration can depend on the repository's path.
fn ssh_command(repository: &Path) -> Result<Option<String>> {
    let configured =
        git::text(git::command(repository).args(["config", "--default=", "core.sshCommand"]), "")?;
    let ssh = std::env::var("GIT_SSH_COMMAND").ok().or((!configured.is_empty()).then_some(configured));
    let ssh = ssh.or(std::env::var("GIT_SSH").ok()).unwrap_or_else(|| "ssh".to_owned());
    let is_openssh = ssh.split_whitespace().next().is_some_and(|program| Path::new(program).ends_with("ssh"));
    Ok(is_openssh.then(|| format!("{ssh} -o BatchMode=yes -o ConnectTimeout=30")))
}

/// Splits `address` into the server with its user and port, and the path. Returns `None` for a local path.
pub fn split_server(address: &str) -> Option<(&str, &str)> {
    match address.split_once("://") {
        Some((_, rest)) => rest.split_once('/').or(Some((rest, ""))),
        None => address.split_once(':').filter(|(server, _)| !server.contains('/')),
    }
}

/// Returns `address` in a form that is the same for all protocols, and that has no credentials.
pub fn identity(address: &str) -> String {
    let address = address.strip_prefix("file://").unwrap_or(address);
    let normalized = split_server(address).map_or(address.to_owned(), |(host, path)| {
        format!("{}/{}", host.rsplit('@').next().unwrap_or(host).to_lowercase(), path.trim_start_matches('/'))
    });
    normalized.trim_end_matches('/').trim_end_matches(".git").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_has_one_identity_for_all_protocols() {
        for address in
            ["git@Example.org:a/b.git", "ssh://git@example.org/a/b", "https://me:token@example.org/a/b.git/"]
        {
            assert_eq!(identity(address), "example.org/a/b");
        }
        assert_eq!(identity("file:///srv/a:b.git"), "/srv/a:b");
    }
}
