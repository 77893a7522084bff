//! The rows of the table: how each fault is caused and repaired, and what the health reports must say.

use std::fs;
use std::time::Duration;

use launcher::{Signal, SmallDisk};
use runtime::disk::capacity;

use super::cluster::{Cluster, FAULTY, FAULTY_NAME, RESERVE_BYTES, SCHEDULER};
use crate::support::certificates::{expires_in, site_with_authority};
use crate::support::preload::Preload;
use crate::support::site::{Site, until};

/// The faulty store's directory.
const DIRECTORY: &str = "data/store3";
const DISK_MIB: u64 = 1024;
const SLOW_FSYNC: Duration = Duration::from_millis(300);
const THROTTLED_BYTES_PER_SECOND: u64 = 5_000_000;

/// A fault of one store, or of the scheduler.
#[derive(Clone, Copy)]
pub enum Fault {
    /// No fsync returns.
    HungDisk,
    /// The free space is below the store's reserve.
    FullDisk,
    /// Every fsync takes [`SLOW_FSYNC`].
    SlowDisk,
    /// The process is stopped with SIGSTOP.
    Frozen,
    /// The store's certificate expires while the store runs.
    ExpiredCertificate,
    /// The disk persists [`THROTTLED_BYTES_PER_SECOND`].
    ThrottledDisk,
    /// The store cannot reach the other stores, but they and the clients can reach it.
    OneWay,
    /// No fsync of the scheduler returns.
    HungScheduler,
    /// The scheduler is stopped with SIGSTOP.
    FrozenScheduler,
}

impl Fault {
    pub const ALL: [Fault; 9] = [
        Fault::HungDisk,
        Fault::FullDisk,
        Fault::SlowDisk,
        Fault::Frozen,
        Fault::ExpiredCertificate,
        Fault::ThrottledDisk,
        Fault::OneWay,
        Fault::HungScheduler,
        Fault::FrozenScheduler,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Fault::HungDisk => "hung",
            Fault::FullDisk => "full",
            Fault::SlowDisk => "slow",
            Fault::Frozen => "frozen",
            Fault::ExpiredCertificate => "expired",
            Fault::ThrottledDisk => "throttled",
            Fault::OneWay => "one-way",
            Fault::HungScheduler => "hung-scheduler",
            Fault::FrozenScheduler => "frozen-scheduler",
        }
    }

    /// Returns the name of the process that gets this fault.
    pub fn victim(self) -> &'static str {
        if matches!(self, Fault::HungScheduler | Fault::FrozenScheduler) { SCHEDULER } else { FAULTY_NAME }
    }

    /// Returns the time that the health reports need after the regions have recovered. A store that reaches
    /// the scheduler shows as faulty only when the new leaders have missed it for `peer_down_ticks`.
    pub fn detection_time(self) -> Duration {
        Duration::from_secs(if let Fault::OneWay = self { 30 } else { 0 })
    }

    /// Returns a cluster in which this fault can be caused. The error is a reason to skip the cell.
    pub fn new_cluster(self) -> Result<Cluster, String> {
        if let Fault::ExpiredCertificate = self {
            let (site, authority) = site_with_authority();
            return Ok(Cluster { authority: Some(authority), ..Cluster::new(site) });
        }
        let mut cluster = Cluster { victim: self.victim(), ..Cluster::new(Site::new()) };
        match self {
            Fault::OneWay => cluster.preload = Some(Preload::network(&cluster.site.path("network"))?),
            Fault::HungDisk | Fault::SlowDisk | Fault::ThrottledDisk | Fault::HungScheduler => {
                cluster.preload = Some(Preload::disk(&cluster.site.path("disk"))?)
            }
            Fault::FullDisk => {
                fs::create_dir(cluster.site.path("data")).unwrap();
                let disk = SmallDisk::mount(&cluster.site.path(DIRECTORY), DISK_MIB);
                cluster.small_disk = Some(disk.map_err(|error| format!("{error:#}"))?);
            }
            Fault::Frozen | Fault::FrozenScheduler | Fault::ExpiredCertificate => {}
        }
        Ok(cluster)
    }

    /// Causes the fault, and returns when it is in effect.
    pub fn inject(self, cluster: &mut Cluster) {
        match self {
            Fault::OneWay => {
                for port in [20161, 20162, 20164] {
                    cluster.preload.as_ref().unwrap().cut(cluster.site.address(port));
                }
            }
            Fault::ThrottledDisk => cluster.preload.as_ref().unwrap().throttle(THROTTLED_BYTES_PER_SECOND),
            Fault::HungDisk | Fault::HungScheduler => cluster.preload.as_ref().unwrap().hang(),
            Fault::SlowDisk => cluster.preload.as_ref().unwrap().slow_down(SLOW_FSYNC),
            Fault::FullDisk => {
                let (total, free) = capacity(&cluster.site.path(DIRECTORY)).unwrap();
                let bytes = total - free + RESERVE_BYTES * 3 / 4;
                cluster.small_disk.as_ref().unwrap().resize(bytes >> 20).unwrap();
            }
            Fault::Frozen | Fault::FrozenScheduler => cluster.site.signal(self.victim(), Signal::STOP),
            Fault::ExpiredCertificate => until("the certificate expires", || {
                // A store does not load an expired certificate, so this one must first be valid for a moment.
                let lifetime = Duration::from_secs(4);
                cluster.authority.as_ref().unwrap().issue(&cluster.site, FAULTY_NAME, expires_in(lifetime));
                launcher::retry(2 * lifetime, Duration::from_millis(200), || match cluster.healthz() {
                    Err(error) if error.to_string().contains("expired") => Ok(()),
                    other => Err(format!("{other:?}")),
                })
            }),
        }
    }

    /// Checks the victim's `/healthz`, and the scheduler's assessment of the store and the cluster.
    pub fn check_health(self, cluster: &mut Cluster) -> Result<(), String> {
        let (is_serving, status) = (matches!(cluster.healthz(), Ok(true)), cluster.status());
        let stores = status["stores"].as_array().into_iter().flatten();
        let mut conditions = stores.filter(|store| store["store"] == FAULTY).map(|store| &store["condition"]);
        let condition = conditions.next().and_then(|condition| condition.as_str()).unwrap_or("missing");
        let is_degraded = status["state"] == "degraded";
        let is_accurate = match self {
            Fault::HungDisk | Fault::Frozen => !is_serving && is_degraded && condition != "up",
            // The store still serves reads and deletions.
            Fault::FullDisk => is_serving && is_degraded && condition == "full",
            Fault::OneWay => is_serving && is_degraded && status.to_string().contains("unresponsive"),
            Fault::HungScheduler => {
                !is_serving && status["problems"][0].to_string().contains("scheduler is stalled")
            }
            Fault::FrozenScheduler => !is_serving && status["state"] == "unknown",
            Fault::SlowDisk | Fault::ThrottledDisk => is_serving && status["state"] == "healthy",
            // The store cannot connect to a rebuilt scheduler, which therefore does not know the cause.
            Fault::ExpiredCertificate => {
                let names_cause = status["problems"].to_string().contains("has expired");
                !is_serving && is_degraded && (names_cause || condition == "down")
            }
        };
        if is_accurate { Ok(()) } else { Err(format!("/healthz succeeds: {is_serving}; status: {status}")) }
    }

    /// Ends the fault, and restarts the store if the fault has made it exit.
    pub fn repair(self, cluster: &mut Cluster) {
        match self {
            Fault::OneWay => cluster.preload.as_ref().unwrap().repair(),
            Fault::HungDisk | Fault::SlowDisk | Fault::ThrottledDisk | Fault::HungScheduler => {
                let disk = cluster.preload.as_ref().unwrap();
                assert!(disk.has_delayed(), "the victim has not called fsync through the C library");
                disk.repair();
            }
            Fault::FullDisk => cluster.small_disk.as_ref().unwrap().resize(DISK_MIB).unwrap(),
            Fault::Frozen | Fault::FrozenScheduler => cluster.site.signal(self.victim(), Signal::CONT),
            Fault::ExpiredCertificate => {
                cluster.authority.as_ref().unwrap().issue(&cluster.site, FAULTY_NAME, |_| ())
            }
        }
        until("the victim serves again", || {
            if cluster.site.has_exited(FAULTY_NAME) {
                assert!(matches!(self, Fault::HungDisk), "the store has exited");
                cluster.site.kill(FAULTY_NAME);
                cluster.start_store(FAULTY as u16);
            }
            match cluster.healthz() {
                Ok(true) => Ok(()),
                other => Err(format!("/healthz: {other:?}")),
            }
        });
    }
}
