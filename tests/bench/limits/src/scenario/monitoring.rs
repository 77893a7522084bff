//! Prometheus watches a cluster with the shipped configuration and rules, while two of three stores are
//! killed.
//!
//! A healthy cluster must raise no alert, not even a pending one: idle, under writes, during splits and
//! rebalancing, and with standby schedulers. The status page, `tinykv-ctl status` and the alerts must each
//! show an outage within 30 s. The servers use their default settings.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use client::Options;
use client::pd::Pd;
use launcher::{Etcd, Process, free_addresses};
use serde_json::Value;
use tools::local::{Programs, Scheduler, http_get};
use tools::regions::Regions;

use crate::bench::{Bench, Cluster, STORES};
use crate::table::Rows;
use crate::writers::Writers;

const REGIONS: usize = 30;
/// How long Prometheus watches the healthy cluster while clients write. Some alert rules use `offset` to look
/// at earlier values of a metric. This time is longer than every such offset, so that those earlier values
/// exist.
const BUSY_DURATION: Duration = Duration::from_secs(100);
/// How long the healthy cluster is watched without writes.
const IDLE_DURATION: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);
/// The time after which the scenario stops waiting for the monitoring to show an expected state.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The time within which the status page, `tinykv-ctl status` and the alerts must show an outage, in seconds.
const DETECTION_SECONDS_MAX: f64 = 30.0;

/// An outage that the scenario causes, and how monitoring must report it: the status page's headline (such as
/// "The cluster is degraded"), the exit status of `tinykv-ctl status`, and the Prometheus alerts.
struct Outage {
    name: &'static str,
    headline: &'static str,
    exit_status: i32,
    alerts: &'static [&'static str],
}

const OUTAGES: [Outage; 2] = [
    Outage {
        name: "one dead store",
        headline: "The cluster is degraded",
        exit_status: 1,
        alerts: &["TinyKVStoreDown firing", "TinyKVRegionsUnderReplicated firing"],
    },
    Outage {
        name: "two dead stores",
        headline: "Some keys are unavailable",
        exit_status: 3,
        alerts: &["TinyKVRegionsUnavailable firing"],
    },
];

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    if Command::new("prometheus").arg("--version").output().is_err()
        || Etcd::check(Path::new("etcd")).is_err()
    {
        let reason = "install Debian's prometheus and etcd-server";
        anyhow::ensure!(!launcher::is_ci(), reason);
        rows.skip("monitoring shows an outage", reason);
        return Ok(());
    }
    let Scheduler::Program(scheduler) = &bench.programs.scheduler else {
        bail!("cannot run the monitoring scenario: the path of the scheduler's executable is unknown")
    };
    let programs = Programs { scheduler: Scheduler::Elected(scheduler.clone()), ..bench.programs.clone() };
    let directory = bench.create_temp_dir()?;
    let mut cluster = Cluster::start_with(bench, programs, directory.path(), "")?;
    let monitors = Monitors::start(bench, &cluster, directory.path())?;
    check_no_false_alarms(bench, &cluster, &monitors, rows).await?;
    for (index, outage) in OUTAGES.iter().enumerate() {
        cluster.progress.step(outage.name);
        cluster.kill(index)?;
        let (killed_at, mut shown_after) = (Instant::now(), [None; 3]);
        while shown_after.contains(&None) && killed_at.elapsed() < TIMEOUT {
            let (alerts, leader) =
                (monitors.alerts()?, Pd::connect(&cluster.scheduler_address()).await?.leader());
            let indicators = [
                http_get(leader.parse()?, "/")?.contains(outage.headline),
                monitors.status()?.0 == Some(outage.exit_status),
                outage.alerts.iter().all(|alert| alerts.contains(*alert)),
            ];
            for (time, _) in shown_after.iter_mut().zip(indicators).filter(|(_, is_shown)| *is_shown) {
                time.get_or_insert(killed_at.elapsed());
            }
            tokio::time::sleep(POLL).await;
        }
        for (description, time) in
            ["the page shows", "status shows", "the alerts show"].into_iter().zip(shown_after)
        {
            let seconds = time.unwrap_or(TIMEOUT).as_secs_f64();
            rows.check_at_most(
                &format!("{description} {} within", outage.name),
                DETECTION_SECONDS_MAX,
                seconds,
                "s",
            );
        }
    }
    Ok(())
}

/// Checks that a healthy cluster raises no false alarms: no Prometheus alert fires, and `tinykv-ctl status`
/// succeeds. The cluster is watched first during writes and region splits, and then while idle.
async fn check_no_false_alarms(
    bench: &Bench,
    cluster: &Cluster,
    monitors: &Monitors,
    rows: &mut Rows,
) -> Result<()> {
    let is_healthy = || monitors.status().ok().filter(|(status, _)| *status == Some(0)).ok_or(());
    launcher::retry(TIMEOUT, POLL, is_healthy).ok().context("the new cluster does not become healthy")?;
    cluster.progress.step("a healthy cluster under writes, splits and rebalancing");
    let writers = Writers::start(cluster, 4, 128, Options::default()).await?;
    let mut regions = Regions::new(Pd::connect(&cluster.scheduler_address()).await?, TIMEOUT);
    let (mut alerts, mut problems, started_at) = (BTreeSet::new(), BTreeSet::new(), Instant::now());
    let mut check = || -> Result<()> {
        alerts.extend(monitors.alerts()?);
        let (status, output) = monitors.status()?;
        problems.extend((status != Some(0)).then(|| output.lines().take(2).collect::<String>()));
        Ok(())
    };
    for number in 1..REGIONS {
        regions.split(&[Bytes::from(format!("writer/{number:03}"))]).await?;
        check()?;
    }
    while started_at.elapsed() < bench.scaled_duration(BUSY_DURATION, POLL) {
        check()?;
        tokio::time::sleep(POLL).await;
    }
    writers.stop().await;
    cluster.progress.step("a healthy, idle cluster");
    let started_at = Instant::now();
    while started_at.elapsed() < bench.scaled_duration(IDLE_DURATION, Duration::from_secs(15)) {
        check()?;
        tokio::time::sleep(POLL).await;
    }
    let targets = monitors.query("up==1")?.len();
    rows.check("Prometheus scrapes 3 schedulers and 3 stores", format!("{targets} targets"), targets == 6);
    rows.check_no_violations("a healthy cluster raises no alert", &Vec::from_iter(alerts).join(", "));
    rows.check_no_violations(
        "`tinykv-ctl status` reports a healthy cluster as healthy",
        &Vec::from_iter(problems).join(", "),
    );
    Ok(())
}

/// The tools that monitor the cluster: a Prometheus server that scrapes it, and the program path and
/// scheduler address needed to run `tinykv-ctl` against it.
struct Monitors {
    _prometheus: Process,
    address: SocketAddr,
    ctl: std::path::PathBuf,
    scheduler: String,
}

impl Monitors {
    /// Starts Prometheus with the shipped configuration, in which only the targets are replaced.
    fn start(bench: &Bench, cluster: &Cluster, directory: &Path) -> Result<Monitors> {
        let stores = Vec::from_iter((0..STORES).map(|index| cluster.store(index).status_addr.to_string()));
        let mut targets = [cluster.scheduler_address(), stores.join(",")].into_iter();
        let retarget = |line: &str| match line.split_once("targets:") {
            Some((indent, _)) => {
                format!(
                    "{indent}targets: [\"{}\"]\n",
                    targets.next().unwrap_or_default().replace(',', "\", \"")
                )
            }
            None => format!("{line}\n"),
        };
        let config: String =
            include_str!("../../../../../deploy/prometheus.yml").lines().map(retarget).collect();
        std::fs::write(directory.join("prometheus.yml"), config)?;
        std::fs::write(directory.join("alerts.yml"), include_str!("../../../../../deploy/alerts.yml"))?;
        let address = free_addresses(1)?[0];
        let mut command = Command::new("prometheus");
        command
            .current_dir(directory)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]);
        command.arg(format!("--web.listen-address={address}"));
        let mut prometheus = Process::spawn(&mut command, &directory.join("prometheus.log"))?;
        let is_ready =
            |_: &Process| http_get(address, "/-/ready").ok().filter(|text| text.contains("is Ready"));
        prometheus.wait_for("Prometheus to be ready", is_ready)?;
        let ctl = bench.programs.store.with_file_name("tinykv-ctl");
        Ok(Monitors { _prometheus: prometheus, address, ctl, scheduler: cluster.scheduler_address() })
    }

    /// Returns the series that a PromQL expression yields now.
    fn query(&self, expression: &str) -> Result<Vec<Value>> {
        let body = http_get(self.address, &format!("/api/v1/query?query={expression}"))?;
        let response: Value =
            serde_json::from_str(&body).with_context(|| format!("Prometheus sent {body:?}"))?;
        response["data"]["result"].as_array().cloned().with_context(|| format!("Prometheus sent {body:?}"))
    }

    /// Returns the name and state of each alert that is pending or firing.
    fn alerts(&self) -> Result<BTreeSet<String>> {
        let label =
            |series: &Value, name: &str| series["metric"][name].as_str().unwrap_or_default().to_owned();
        let describe =
            |series: &Value| format!("{} {}", label(series, "alertname"), label(series, "alertstate"));
        Ok(self.query("ALERTS")?.iter().map(describe).collect())
    }

    /// Returns the exit status and the output of `tinykv-ctl status`.
    fn status(&self) -> Result<(Option<i32>, String)> {
        let output = Command::new(&self.ctl).args(["status", "--scheduler", &self.scheduler]).output()?;
        Ok((output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()))
    }
}
