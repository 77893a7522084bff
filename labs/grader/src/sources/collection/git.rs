//! Runs git and `gh` within limits, and finds the cause of a failure in its messages.

use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

/// The time after which a git command is stopped.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum size of a git command's output, such as the files of a commit.
const OUTPUT_BYTES_MAX: u64 = 512 << 20;

/// The error of a git command that has ended by itself.
#[derive(Debug)]
pub struct Failure(pub String);

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns a git command for the bare `repository`. It keeps the instructor's credentials, and never asks for any.
pub fn command(repository: &Path) -> Command {
    let mut git = Command::new("git");
    git.arg("--git-dir").arg(repository);
    git.args(["-c", "core.hooksPath=/dev/null", "-c", "gc.auto=0", "-c", "maintenance.auto=false"]);
    // Other protocols, such as `ext::`, start the program that the address names.
    git.env("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh").env("GIT_TERMINAL_PROMPT", "0");
    // A local partial clone would otherwise fetch its missing objects, as its own configuration says.
    git.env("GIT_NO_LAZY_FETCH", "1").env("GIT_NO_REPLACE_OBJECTS", "1").env("LC_ALL", "C");
    git
}

/// Runs `git` with `input`, and returns its output.
pub fn bytes(git: &mut Command, input: &str) -> Result<Vec<u8>> {
    let output = tempfile::NamedTempFile::new()?;
    run(git, input, output.as_file())?;
    Ok(std::fs::read(&output)?)
}

/// Runs `git` with `input`, and returns its output without the last line break.
pub fn text(git: &mut Command, input: &str) -> Result<String> {
    Ok(String::from_utf8_lossy(&bytes(git, input)?).trim_end().to_owned())
}

/// Runs `git` with `input`, and writes its output to `output`.
pub fn run(git: &mut Command, input: &str, output: &File) -> Result<()> {
    let (mut stdin, errors) = (tempfile::tempfile()?, tempfile::NamedTempFile::new()?);
    stdin.write_all(input.as_bytes()).and_then(|()| stdin.rewind())?;
    git.stdin(stdin).stdout(output.try_clone()?).stderr(errors.as_file().try_clone()?);
    let program = git.get_program().display().to_string();
    let (mut child, started_at) =
        (git.spawn().with_context(|| format!("cannot run {program}"))?, Instant::now());
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let is_too_slow = started_at.elapsed() > TIMEOUT;
        if is_too_slow || output.metadata()?.len() > OUTPUT_BYTES_MAX {
            child.kill().and_then(|()| child.wait())?;
            ensure!(!is_too_slow, "{program} took more than {} s", TIMEOUT.as_secs());
            bail!("{program} wrote more than {} MiB", OUTPUT_BYTES_MAX >> 20);
        }
        std::thread::sleep(
            (started_at.elapsed() / 10).clamp(Duration::from_millis(1), Duration::from_millis(100)),
        );
    };
    ensure!(status.success(), Failure(cause(&String::from_utf8_lossy(&std::fs::read(&errors)?))));
    Ok(())
}

/// Returns the cause in git's `messages`. It is at their end, because a login banner and warnings come first. A refused
/// push keeps all lines, because the server and its hooks may give the reason in any form.
fn cause(messages: &str) -> String {
    let without_advice =
        messages.rsplit_once("fatal: Could not read from remote").map_or(messages, |(start, _)| start);
    let has_words = |line: &&str| line.trim_start_matches("remote:").contains(char::is_alphanumeric);
    let lines = without_advice.lines().map(str::trim).filter(has_words);
    let lines = Vec::from_iter(lines.filter(|line| !line.starts_with("hint:") && !line.starts_with("To ")));
    let Some((last, earlier)) = lines.split_last() else { return "git failed without a message".to_owned() };
    let is_related = |line: &&&str| {
        ["fatal: ", "error: ", "remote: ", "Received disconnect "].iter().any(|start| line.starts_with(start))
            || last.starts_with("error: failed to push")
    };
    lines[earlier.len() - earlier.iter().rev().take_while(is_related).count()..].join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn git_error_cause_skips_server_banners_and_generic_advice() {
        let advice = "fatal: Could not read from remote repository.\n\nPlease make sure you have access.";
        for (messages, expected) in [
            (
                format!("Authorised use only\r\ngit@x: Permission denied.\r\n{advice}"),
                "git@x: Permission denied.",
            ),
            (
                format!("Welcome\nremote: ===\nremote: No such project\nremote: ===\n{advice}"),
                "remote: No such project",
            ),
            (
                "warning: redirecting\nerror: HTTP 429\nfatal: no flush".into(),
                "error: HTTP 429; fatal: no flush",
            ),
            (
                "Gitea: protected\nTo x\n ! [rejected] main (fetch first)\nerror: failed to push some refs\nhint: pull".into(),
                "Gitea: protected; ! [rejected] main (fetch first); error: failed to push some refs",
            ),
        ] {
            assert_eq!(cause(&messages), expected);
        }
    }
}
