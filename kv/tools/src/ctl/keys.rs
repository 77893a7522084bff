//! The commands that read and write raw keys: `get`, `put`, `delete`, `cas` and `scan`.

use std::io::Write;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use client::Client;
use runtime::text::{parse, readable};

use crate::input::InputLimit;
use crate::show::Printer;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Print the value of a key; exit status 1 if there is none
    Get {
        /// The key to read
        key: String,
        /// Print only the value's bytes, without escapes or a newline
        #[arg(long, conflicts_with = "json")]
        raw: bool,
        #[command(flatten)]
        text: Text,
    },
    /// Set a key
    Put {
        /// The key to write
        key: String,
        /// The value; if omitted, it is read from standard input without processing escapes
        value: Option<String>,
        #[command(flatten)]
        limit: InputLimit,
        #[command(flatten)]
        text: Text,
    },
    /// Delete a key if it exists
    Delete {
        /// The key to delete
        key: String,
        #[command(flatten)]
        text: Text,
    },
    /// Compare and swap: set a key only if it has the expected value; exit status 1 otherwise
    Cas {
        /// The key to write
        key: String,
        /// The new value
        value: String,
        /// The expected current value; if omitted, the key must not exist
        #[arg(long)]
        expect: Option<String>,
        #[command(flatten)]
        text: Text,
    },
    /// Print the key-value pairs of a range in key order, one per line
    Scan {
        /// Start key (inclusive)
        #[arg(default_value = "")]
        start: String,
        /// End key (exclusive); empty means no upper bound
        #[arg(default_value = "")]
        end: String,
        /// Maximum number of pairs
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_240))]
        limit: u32,
        #[command(flatten)]
        text: Text,
    },
}

/// The option that says how to read the keys and values on the command line.
#[derive(clap::Args, Clone, Copy)]
pub(super) struct Text {
    /// Take the arguments as typed: a backslash starts no escape
    #[arg(long)]
    literal: bool,
}

impl Text {
    fn parse(self, argument: &str) -> Result<Vec<u8>> {
        if self.literal { Ok(argument.into()) } else { parse(argument) }
    }
}

/// Runs `command` on the column family `cf`. The status is 1 if a key is missing or has an unexpected value.
pub(super) async fn run<W: Write>(
    command: Command,
    client: &mut Client,
    cf: &str,
    printer: &mut Printer<W>,
) -> Result<ExitCode> {
    match command {
        Command::Get { key, raw, text } => match client.get(cf, &text.parse(&key)?).await? {
            Some(value) if raw => printer.out().write_all(&value)?,
            Some(value) => printer.value(&text.parse(&key)?, &value)?,
            None => {
                eprintln!("there is no key {key:?}");
                return Ok(ExitCode::FAILURE);
            }
        },
        Command::Put { key, value, limit, text } => {
            client.put(cf, &text.parse(&key)?, &value_of(value, limit, text)?).await?
        }
        Command::Delete { key, text } => client.delete(cf, &text.parse(&key)?).await?,
        Command::Cas { key, value, expect, text } => {
            let expected = expect.as_deref().map(|expect| text.parse(expect)).transpose()?;
            let (is_swapped, previous) = client
                .compare_and_swap(cf, &text.parse(&key)?, expected.as_deref(), &text.parse(&value)?)
                .await?;
            if !is_swapped {
                let previous = previous.map_or("does not exist".to_owned(), |value| {
                    format!("has the value {}", readable(&value))
                });
                eprintln!(
                    "not changed: the compare-and-swap failed its comparison, because the key {previous}"
                );
                return Ok(ExitCode::FAILURE);
            }
        }
        Command::Scan { start, end, limit, text } => {
            let (start_key, end_key) = (text.parse(&start)?, text.parse(&end)?);
            if !end_key.is_empty() && end_key <= start_key {
                bail!("the start key {start:?} must be before the end key {end:?}");
            }
            let pairs = client.scan(cf, &start_key, &end_key, limit).await?;
            for (key, value) in &pairs {
                printer.pair(key, value)?;
            }
            // The first request cannot ask for one more pair, because `limit` may be the store's maximum.
            if let Some((last, _)) = pairs.get(limit as usize - 1)
                && let Some((next, _)) =
                    client.scan(cf, last, &end_key, 2).await?.iter().find(|(key, _)| key > last)
            {
                eprintln!(
                    "tinykv-ctl: there are more than {limit} pairs: raise --limit, or continue at the key {}",
                    readable(next)
                );
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the value for `put`: the parsed `argument`, or else the raw bytes of standard input.
fn value_of(argument: Option<String>, limit: InputLimit, text: Text) -> Result<Vec<u8>> {
    if let Some(value) = argument {
        return text.parse(&value);
    }
    limit.read_to_end(std::io::stdin().lock()).context("cannot read the value")
}
