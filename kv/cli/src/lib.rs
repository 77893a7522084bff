//! The command-line options that all programs share: `--version` and `--completions`.

mod origin;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, Command, Parser, value_parser};
use clap_complete::Shell;

use origin::Origin;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMPLETIONS: &str = "completions";

/// Returns the version with its commit, such as `0.8.0 (1a2b3c4)`.
///
/// A development build does not record its commit. It reports the present commit of its source tree instead,
/// for which it may run git.
pub fn version() -> String {
    match option_env!("TINYKV_COMMIT") {
        Some(commit) => format!("{VERSION} ({commit})"),
        None => {
            let commit = Origin::of(Path::new(env!("CARGO_MANIFEST_DIR"))).commit();
            format!("{VERSION} (development build, tree at {commit})")
        }
    }
}

/// Parses the command line like [`Parser::parse`]. It also handles `--version` and `--completions SHELL`, and
/// exits after either.
pub fn parse<T: Parser>() -> T {
    match try_parse(std::env::args_os().collect()) {
        Ok(Parsed::Run(arguments)) => arguments,
        Ok(Parsed::Print(text)) => {
            let written = std::io::stdout().write_all(&text);
            std::process::exit(
                written.is_err_and(|error| error.kind() != std::io::ErrorKind::BrokenPipe).into(),
            )
        }
        Err(error) => error.exit(),
    }
}

/// What a valid command line asks for.
enum Parsed<T> {
    /// Run the program with these arguments.
    Run(T),
    /// Print this text and exit.
    Print(Vec<u8>),
}

fn try_parse<T: Parser>(args: Vec<OsString>) -> Result<Parsed<T>, clap::Error> {
    let completions = Arg::new(COMPLETIONS)
        .long(COMPLETIONS)
        .value_name("SHELL")
        .value_parser(value_parser!(Shell))
        .exclusive(true)
        .help("Print the completion script for a shell");
    let mut command = T::command().version(VERSION).arg(completions);
    let name = command.get_name().to_owned();
    let matches = if args.get(1).is_some_and(|first| first.to_string_lossy().starts_with("--completions")) {
        // The program's own parser would insist on its subcommand.
        let option = command.get_arguments().filter(|argument| argument.get_id() == COMPLETIONS);
        Command::new("").args(option).try_get_matches_from(args)
    } else {
        command.try_get_matches_from_mut(args)
    };
    let matches = match matches {
        Err(error) if error.kind() == ErrorKind::DisplayVersion => {
            return Ok(Parsed::Print(format!("{name} {}\n", version()).into_bytes()));
        }
        other => other?,
    };
    if let Some(&shell) = matches.get_one::<Shell>(COMPLETIONS) {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, name, &mut script);
        return Ok(Parsed::Print(script));
    }
    T::from_arg_matches(&matches).map(Parsed::Run).map_err(|error| error.format(&mut command))
}
