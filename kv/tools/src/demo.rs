//! The command line of `tinykv-demo`, which starts a local cluster and shows that it survives failures.

mod cluster;
mod command;
mod tour;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use clap::builder::FalseyValueParser;
use tokio::signal::unix::SignalKind;

use cluster::Demo;
use tour::Part;

/// Starts a cluster on this machine, and shows that it loses no data through splits, crashes and the
/// replacement of a store. The cluster then keeps running until Ctrl-C.
#[derive(Parser)]
#[command(name = "tinykv-demo", max_term_width = 108)]
struct Flags {
    /// Exit after the demonstration, with status 0 only if all checks passed
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    once: bool,
    /// Kill and restart the stores in turn while COMMAND runs
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    kills: bool,
    /// Run three schedulers on etcd, and kill their leader
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    etcd: bool,
    /// The last part of the course that you have implemented. Demo steps that need a later part are skipped
    #[arg(long, env, value_enum, default_value_t = Part::Transactions)]
    part: Part,
    /// Run this program against the cluster instead of the demonstration. TINYKV_SCHEDULER is set to the
    /// scheduler's address, and TINYKV_CTL to the path of tinykv-ctl
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

/// Runs the program with the arguments of this process.
#[tokio::main]
pub async fn main() -> ExitCode {
    runtime::program::exit_with("tinykv-demo", run(cli::parse::<Flags>()).await, 1)
}

async fn run(Flags { once, kills, etcd, part, command }: Flags) -> Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("tinykv-demo-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let mut demo = Demo::start(dir.path(), etcd)?;
    if !command.is_empty() {
        return demo.run_command(&command, kills).await;
    }
    demo.print_addresses();
    // A signal must stop the cluster too, so that it does not outlive its directory.
    tokio::select! {
        outcome = demo.run(part) => outcome?,
        signal = signal() => bail!("stopped by {}", signal?),
    }
    if once {
        return Ok(());
    }
    demo.print_usage_hints();
    signal().await?;
    println!("\nThe cluster has stopped, and its directory is deleted.");
    Ok(())
}

/// Waits for Ctrl-C or SIGTERM, and returns the signal's name.
async fn signal() -> Result<&'static str> {
    let mut terminate = tokio::signal::unix::signal(SignalKind::terminate())?;
    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt.map(|()| "Ctrl-C").map_err(Into::into),
        _ = terminate.recv() => Ok("SIGTERM"),
    }
}
