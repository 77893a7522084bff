//! `tinykv-ctl txn`: an interactive prompt for transactions, which reads one command per line.

use std::io::{BufRead, Write};

use anyhow::Result;
use client::Client;
use kv::client::Transaction;
use runtime::text::{parse, readable};

/// The maximum number of pairs that one scan prints.
const SCAN_LIMIT: usize = 100;

const HELP: &str = "begin             starts a transaction, which reads a snapshot of this moment
get KEY           prints the value of a key
put KEY VALUE     sets a key; other transactions see it only after the commit
delete KEY        deletes a key
scan START END    prints the pairs of a range in order; both bounds are optional
commit            makes all writes visible atomically
rollback          discards the transaction
quit              exits";

/// Reads and runs commands until `quit` or the end of the input.
///
/// # Errors
/// Reading `input` or writing `out` fails. Errors of a transaction are printed instead of returned.
pub async fn run(client: &mut Client, input: &mut impl BufRead, out: &mut impl Write) -> Result<()> {
    writeln!(
        out,
        "commands: begin, get, put, delete, scan, commit, rollback, quit. Type `help` for details"
    )?;
    while let Some(line) = read_command(input, out, "")? {
        match line.as_str() {
            "begin" => match Transaction::begin(client).await {
                Ok(txn) => run_transaction(txn, input, out).await?,
                Err(error) => writeln!(out, "{error}")?,
            },
            "quit" | "exit" => break,
            "help" => writeln!(out, "{HELP}")?,
            "" => {}
            _ => writeln!(out, "no transaction is open: start one with `begin`")?,
        }
    }
    Ok(())
}

async fn run_transaction(
    mut txn: Transaction<'_, Client>,
    input: &mut impl BufRead,
    out: &mut impl Write,
) -> Result<()> {
    writeln!(out, "started a transaction at timestamp {}", txn.start_ts())?;
    while let Some(line) = read_command(input, out, "txn")? {
        let words: Vec<&str> = line.split_whitespace().collect();
        let args: Result<Vec<Vec<u8>>> = words.iter().skip(1).map(|word| parse(word)).collect();
        let args = match args {
            Ok(args) => args,
            Err(error) => {
                writeln!(out, "{error:#}")?;
                continue;
            }
        };
        match (words.first().copied().unwrap_or_default(), &args[..]) {
            ("get", [key]) => match txn.get(key).await {
                Ok(Some(value)) => writeln!(out, "{}", readable(&value))?,
                Ok(None) => writeln!(out, "there is no such key")?,
                Err(error) => writeln!(out, "{error}")?,
            },
            ("put", [key, value]) => txn.put(key.clone(), value.clone()),
            ("delete", [key]) => txn.delete(key.clone()),
            ("scan", bounds @ ([] | [_] | [_, _])) => {
                let bound = |at: usize| bounds.get(at).map(Vec::as_slice).unwrap_or_default();
                match txn.scan(bound(0), bound(1), SCAN_LIMIT + 1).await {
                    Ok(pairs) => {
                        let has_more = pairs.len() > SCAN_LIMIT;
                        for (key, value) in pairs.into_iter().take(SCAN_LIMIT) {
                            writeln!(out, "{}\t{}", readable(&key), readable(&value))?;
                        }
                        if has_more {
                            writeln!(out, "… and more: `scan` from the last key to continue")?;
                        }
                    }
                    Err(error) => writeln!(out, "{error}")?,
                }
            }
            ("commit", []) => {
                match txn.commit().await {
                    Ok(committed) if committed.commit_ts == 0 => writeln!(out, "committed, without writes")?,
                    Ok(committed) => writeln!(out, "committed at {}", committed.commit_ts)?,
                    Err(error) => writeln!(out, "{error}")?,
                }
                return Ok(());
            }
            ("rollback", []) => return Ok(writeln!(out, "rolled back")?),
            ("quit" | "exit", []) => return Ok(writeln!(out, "rolled back; type `quit` again to exit")?),
            ("", []) => {}
            ("help", []) => writeln!(out, "{HELP}")?,
            _ => writeln!(out, "unknown command: type `help` for a list")?,
        }
    }
    Ok(())
}

/// Prints the prompt, and returns the next line, trimmed. Returns `None` at the end of the input.
fn read_command(input: &mut impl BufRead, out: &mut impl Write, prompt: &str) -> Result<Option<String>> {
    write!(out, "{prompt}> ")?;
    out.flush()?;
    let mut line = String::new();
    if input.read_line(&mut line)? == 0 {
        writeln!(out)?;
        return Ok(None);
    }
    Ok(Some(line.trim().to_owned()))
}
