//! The command line of `tinykv-demo`, which starts a local cluster and shows that it survives failures.

mod cluster;
mod command;
mod tour;

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use clap::builder::FalseyValueParser;
use tokio::signal::unix::SignalKind;

use cluster::Demo;
use tour::Part;

/// Starts a cluster on this machine that splits its data, loses a store and gets a new one, and loses nothing else. Then it is yours
/// until Ctrl-C.
#[derive(Parser)]
#[command(name = "tinykv-demo", max_term_width = 108)]
struct Flags {
    /// End after the demonstration, with status 0 only if everything held
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    once: bool,
    /// Kill one store after the other while COMMAND runs, and start it again
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    kills: bool,
    /// Have three schedulers on an etcd, and kill the one that leads
    #[arg(long, env, value_parser = FalseyValueParser::new())]
    etcd: bool,
    /// Show only what needs no later part of the course than this one
    #[arg(long, env, value_enum, default_value_t = Part::Transactions)]
    part: Part,
    /// Run this program against the cluster, instead of the demonstration. It finds the scheduler in TINYKV_SCHEDULER, and tinykv-ctl
    /// in TINYKV_CTL
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

/// Runs the program with the arguments of this process.
#[tokio::main]
pub async fn main() -> ExitCode {
    runtime::program::end("tinykv-demo", run(cli::parse::<Flags>()).await, 1)
}

async fn run(Flags { once, kills, etcd, part, command }: Flags) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("tinykv-demo-").tempdir()?;
    let mut demo = Demo::start(dir.path(), etcd)?;
    if !command.is_empty() {
        return demo.run_command(&command, kills).await;
    }
    demo.show_cluster();
    // Whoever stops this program, stops the cluster: it must not outlive its directory.
    tokio::select! {
        outcome = demo.run(part) => outcome?,
        signal = signal() => bail!("stopped by {}", signal?),
    }
    if once {
        return Ok(());
    }
    demo.say_how_to_play();
    signal().await?;
    println!("\nThe cluster is gone, and its directory too.");
    Ok(())
}

/// Returns when somebody wants this program to end.
async fn signal() -> Result<&'static str> {
    let mut terminate = tokio::signal::unix::signal(SignalKind::terminate())?;
    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt.map(|()| "Ctrl-C").map_err(Into::into),
        _ = terminate.recv() => Ok("SIGTERM"),
    }
}
