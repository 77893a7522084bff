//! The rows of the table: how each fault is caused and repaired, and what the health reports must say.

use std::fs;
use std::time::Duration;

use launcher::{Signal, SmallDisk};
use runtime::disk::capacity;

use super::cluster::{Cluster, FAULTY, FAULTY_NAME, RESERVE_BYTES};
use crate::support::certificates::{expires_in, site_with_authority};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::site::{Site, until};

/// The faulty store's directory.
const DIRECTORY: &str = "data/store3";
const DISK_MIB: u64 = 1024;
const SLOW_FSYNC: Duration = Duration::from_millis(300);

/// A fault of one store.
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
}

impl Fault {
    pub const ALL: [Fault; 5] =
        [Fault::HungDisk, Fault::FullDisk, Fault::SlowDisk, Fault::Frozen, Fault::ExpiredCertificate];

    pub fn name(self) -> &'static str {
        match self {
            Fault::HungDisk => "hung",
            Fault::FullDisk => "full",
            Fault::SlowDisk => "slow",
            Fault::Frozen => "frozen",
            Fault::ExpiredCertificate => "expired",
        }
    }

    /// Returns a cluster in which this fault can be caused. The error is a reason to skip the cell.
    pub fn new_cluster(self) -> Result<Cluster, String> {
        if let Fault::ExpiredCertificate = self {
            let (site, authority) = site_with_authority();
            return Ok(Cluster { authority: Some(authority), ..Cluster::new(site) });
        }
        let mut cluster = Cluster::new(Site::new());
        match self {
            Fault::HungDisk | Fault::SlowDisk => {
                cluster.faulty_disk = Some(FaultyDisk::new(&cluster.site.path("disk"))?)
            }
            Fault::FullDisk => {
                fs::create_dir(cluster.site.path("data")).unwrap();
                let disk = SmallDisk::mount(&cluster.site.path(DIRECTORY), DISK_MIB);
                cluster.small_disk = Some(disk.map_err(|error| format!("{error:#}"))?);
            }
            Fault::Frozen | Fault::ExpiredCertificate => {}
        }
        Ok(cluster)
    }

    /// Causes the fault, and returns when it is in effect.
    pub fn inject(self, cluster: &mut Cluster) {
        match self {
            Fault::HungDisk => cluster.faulty_disk.as_ref().unwrap().hang(),
            Fault::SlowDisk => cluster.faulty_disk.as_ref().unwrap().slow_down(SLOW_FSYNC),
            Fault::FullDisk => {
                let (all, free) = capacity(&cluster.site.path(DIRECTORY)).unwrap();
                let bytes = all - free + RESERVE_BYTES * 3 / 4;
                cluster.small_disk.as_ref().unwrap().resize(bytes >> 20).unwrap();
            }
            Fault::Frozen => cluster.site.signal(FAULTY_NAME, Signal::STOP),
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

    /// Checks the faulty store's `/healthz`, and the scheduler's assessment of the store and the cluster.
    pub fn check_health(self, cluster: &mut Cluster) -> Result<(), String> {
        let (is_serving, status) = (matches!(cluster.healthz(), Ok(true)), cluster.site.status());
        let stores = status["stores"].as_array().into_iter().flatten();
        let mut conditions = stores.filter(|store| store["store"] == FAULTY).map(|store| &store["condition"]);
        let condition = conditions.next().and_then(|condition| condition.as_str()).unwrap_or("missing");
        let is_degraded = status["state"] == "degraded";
        let is_true = match self {
            Fault::HungDisk | Fault::Frozen => !is_serving && is_degraded && condition != "up",
            // The store still serves reads and deletions.
            Fault::FullDisk => is_serving && is_degraded && condition == "full",
            Fault::SlowDisk => is_serving && status["state"] == "healthy",
            // The store cannot connect to a rebuilt scheduler, which therefore does not know the cause.
            Fault::ExpiredCertificate => {
                let names_cause = status["problems"].to_string().contains("has expired");
                !is_serving && is_degraded && (names_cause || condition == "down")
            }
        };
        if is_true { Ok(()) } else { Err(format!("/healthz succeeds: {is_serving}; status: {status}")) }
    }

    /// Ends the fault, and restarts the store if the fault has made it exit.
    pub fn repair(self, cluster: &mut Cluster) {
        match self {
            Fault::HungDisk | Fault::SlowDisk => {
                let disk = cluster.faulty_disk.as_ref().unwrap();
                assert!(disk.has_delayed(), "the store has not called fsync through the C library");
                disk.repair();
            }
            Fault::FullDisk => cluster.small_disk.as_ref().unwrap().resize(DISK_MIB).unwrap(),
            Fault::Frozen => cluster.site.signal(FAULTY_NAME, Signal::CONT),
            Fault::ExpiredCertificate => {
                cluster.authority.as_ref().unwrap().issue(&cluster.site, FAULTY_NAME, |_| ())
            }
        }
        until("the store serves again", || {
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
