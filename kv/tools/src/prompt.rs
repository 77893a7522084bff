//! `tinykv-ctl txn`: runs transactions from a terminal or a script, with one command per line.

mod words;

use std::io::{BufRead, Write};
use std::iter;
use std::ops::ControlFlow;

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::{Client, Transaction};
use runtime::text::readable;

use crate::input::InputLimit;
use crate::outcome::is_unknown;
use crate::show::is_broken_pipe;

/// The maximum number of pairs that one scan prints.
const SCAN_LIMIT: usize = 100;

const HELP: &str = r#"begin             starts a transaction, which reads a snapshot of this moment
get KEY           prints the value of a key
put KEY VALUE     sets a key; other transactions see it only after the commit
delete KEY        deletes a key
scan START END    prints the pairs of a range in order; both bounds are optional
commit            makes all writes visible atomically
rollback          discards the transaction
quit              exits
Quote text with spaces. "a b\n" processes escapes, and 'a b\n' is taken as typed."#;

/// The state between two commands.
#[derive(Default)]
struct Session {
    open: Option<Transaction>,
    /// Whether the open transaction has writes, which are lost unless it commits.
    has_writes: bool,
}

/// Reads and runs a user's commands until `quit` or the end of the input.
///
/// # Errors
/// Reading `input` or writing `out` fails. If `is_script` is set, the first error of a command rolls the
/// transaction back, and is returned. Otherwise it is printed.
pub(crate) async fn run(
    client: &Client,
    input: &mut impl BufRead,
    limit: InputLimit,
    out: &mut impl Write,
    is_script: bool,
) -> Result<()> {
    let mut session = Session::default();
    let result = run_session(client, &mut session, input, limit, out, is_script).await;
    // A reader such as `head` may end a script early, unless that loses a write.
    let only_reads = |line: String| !words::may_write(&line);
    match result {
        Err(error) if is_script && is_broken_pipe(&error) => {
            let loses_nothing = !session.has_writes
                && iter::from_fn(|| limit.read_line(input).transpose())
                    .all(|line| line.is_ok_and(only_reads));
            ensure!(
                loses_nothing,
                "{error:#}: the script has stopped, and its remaining writes are not committed"
            );
            Ok(())
        }
        result => result,
    }
}

async fn run_session(
    client: &Client,
    session: &mut Session,
    input: &mut impl BufRead,
    limit: InputLimit,
    out: &mut impl Write,
    is_script: bool,
) -> Result<()> {
    writeln!(
        out,
        "commands: begin, get, put, delete, scan, commit, rollback, quit. Type `help` for details"
    )?;
    for number in 1u64.. {
        write!(out, "{}> ", if session.open.is_some() { "txn" } else { "" })?;
        out.flush()?;
        let Some(line) = limit.read_line(input).with_context(|| format!("cannot read line {number}"))? else {
            writeln!(out)?;
            break;
        };
        match run_command(client, session, line.trim_start_matches('\u{feff}'), out).await {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => break,
            Err(error) if is_broken_pipe(&error) => return Err(error),
            Err(error) if is_script && is_unknown(&error) => {
                return Err(error.context(format!("line {number}")));
            }
            Err(error) if is_script => {
                bail!("line {number}: {error:#}{}", if session.open.is_some() { "; rolled back" } else { "" })
            }
            Err(error) => writeln!(out, "{error:#}")?,
        }
    }
    if session.open.is_some() {
        ensure!(
            !(is_script && session.has_writes),
            "the script ends without `commit` or `rollback`; rolled back"
        );
        writeln!(out, "rolled back")?;
    }
    Ok(())
}

/// Runs the command in `line`. Breaks after `quit`.
async fn run_command(
    client: &Client,
    Session { open, has_writes }: &mut Session,
    line: &str,
    out: &mut impl Write,
) -> Result<ControlFlow<()>> {
    let words = words::split(line)?;
    let Some((command, args)) = words.split_first() else { return Ok(ControlFlow::Continue(())) };
    let not_open = || anyhow!("no transaction is open: start one with `begin`");
    *has_writes |= words::may_write(line);
    match (readable(command).as_str(), args) {
        ("begin", []) => {
            ensure!(open.is_none(), "a transaction is already open: end it with `commit` or `rollback`");
            let txn = open.insert(client.begin().await?);
            writeln!(out, "started a transaction at timestamp {}", txn.start_ts())?;
        }
        ("get", [key]) => {
            let value = open.as_mut().ok_or_else(not_open)?.get(key).await?;
            writeln!(out, "{}", value.map_or("there is no such key".to_owned(), |value| readable(&value)))?;
        }
        ("put", [key, value]) => open.as_mut().ok_or_else(not_open)?.put(key, value),
        ("delete", [key]) => open.as_mut().ok_or_else(not_open)?.delete(key),
        ("scan", [] | [_] | [_, _]) => scan(open.as_mut().ok_or_else(not_open)?, args, out).await?,
        ("commit", []) => {
            let commit_ts = open.take().ok_or_else(not_open)?.commit().await?;
            *has_writes = false;
            client.wait_for_cleanup().await;
            let message = if commit_ts == 0 {
                "committed, without writes".to_owned()
            } else {
                format!("committed at {commit_ts}")
            };
            writeln!(out, "{message}").context("committed, but cannot print that")?;
        }
        ("rollback", []) => {
            open.take().ok_or_else(not_open)?.rollback().await;
            *has_writes = false;
            writeln!(out, "rolled back")?;
        }
        ("quit" | "exit", []) => return Ok(ControlFlow::Break(())),
        ("help", []) => writeln!(out, "{HELP}")?,
        (command, _) => {
            let mut usages = HELP.lines().filter_map(|line| Some(line.split_once("  ")?.0));
            match usages.find(|usage| usage.split(' ').next() == Some(command)) {
                Some(usage) => {
                    bail!("wrong number of arguments: write `{usage}`, and quote text with spaces")
                }
                None => bail!("unknown command `{command}`: `help` lists the commands"),
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Prints the pairs between `bounds`, which are the optional start and end keys.
async fn scan(txn: &mut Transaction, bounds: &[Vec<u8>], out: &mut impl Write) -> Result<()> {
    let [start, end] = [0, 1].map(|at| bounds.get(at).map(Vec::as_slice).unwrap_or_default());
    ensure!(
        end.is_empty() || start < end,
        "the start key \"{}\" must be before the end key \"{}\"",
        readable(start),
        readable(end)
    );
    let pairs = txn.scan(start, end, SCAN_LIMIT + 1).await?;
    for (key, value) in pairs.iter().take(SCAN_LIMIT) {
        writeln!(out, "{}\t{}", readable(key), readable(value))?;
    }
    if let Some((next, _)) = pairs.get(SCAN_LIMIT) {
        eprintln!(
            "tinykv-ctl: there are more than {SCAN_LIMIT} pairs: continue at the key {}",
            readable(next)
        );
    }
    Ok(())
}
