//! `tinykv-demo COMMAND`: runs another program against the cluster.

use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::cluster::{Demo, FIRST_REGION_KEY};

/// The interval between checks whether the command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The pause before the next store is killed, when `--kills` makes the demo kill and restart the stores in
/// turn.
const KILL_INTERVAL: Duration = Duration::from_secs(3);

impl Demo {
    /// Waits until the cluster has a leader, and then runs `command`, a program with its arguments, against
    /// the cluster. If `kills` is set, the stores are killed and restarted in turn while the program runs.
    /// Fails if the program fails.
    pub(super) async fn run_command(&mut self, command: &[String], kills: bool) -> Result<()> {
        self.leader_index(&mut self.client().await?, FIRST_REGION_KEY).await?;
        let mut program = Command::new(&command[0]);
        program.args(&command[1..]).env("TINYKV_SCHEDULER", &self.cluster.scheduler);
        program.env("TINYKV_CTL", std::env::current_exe()?.with_file_name("tinykv-ctl"));
        let child = program.spawn().with_context(|| format!("cannot run {}", command[0]))?;
        let status = tokio::task::block_in_place(|| self.wait_for(child, kills))?;
        if !status.success() {
            bail!("{} ended with {status}", command[0]);
        }
        Ok(())
    }

    /// Waits for `program` to exit. If `kills` is set, kills and restarts the stores in turn meanwhile.
    fn wait_for(&mut self, mut program: Child, kills: bool) -> Result<ExitStatus> {
        let (mut last_kill, mut victims) = (Instant::now(), (0..self.cluster.stores().len()).cycle());
        loop {
            if let Some(status) = program.try_wait()? {
                return Ok(status);
            }
            std::thread::sleep(POLL_INTERVAL);
            if kills
                && last_kill.elapsed() > KILL_INTERVAL
                && let Some(victim) = victims.next()
            {
                eprintln!("   (killing and restarting store {})", victim + 1);
                self.cluster.kill_store(victim)?;
                self.cluster.start_store(victim)?;
                last_kill = Instant::now();
            }
        }
    }
}
