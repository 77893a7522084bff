//! The cluster of one cell: three stores and three regions, all led by the store that gets the fault.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use launcher::SmallDisk;

use crate::support::certificates::{Authority, SERVER, connect, flags};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::site::{Site, until};

/// The id of the store that gets the fault.
pub const FAULTY: u64 = 3;
/// The name of that store's process, and of its certificate.
pub const FAULTY_NAME: &str = "store3";
/// A key prefix in each region.
pub const PREFIXES: [&str; 3] = ["a", "m", "t"];
/// The stores' `reserve_bytes`.
pub const RESERVE_BYTES: u64 = 64 << 20;
/// The port of the faulty store's status page.
const STATUS_PORT: u16 = 20183;
const HTTP_TIMEOUT: Duration = Duration::from_secs(2);

/// The processes of a cell, and the means to cause its fault.
pub struct Cluster {
    /// The faulty store's file system. It comes before `site`, so that it is unmounted before the site's
    /// directory is removed.
    pub small_disk: Option<SmallDisk>,
    pub site: Site,
    /// The CA, if the cluster uses TLS.
    pub authority: Option<Authority>,
    /// The control of the faulty store's fsyncs.
    pub faulty_disk: Option<FaultyDisk>,
    /// The id of a fourth store, which begins without replicas.
    pub new_store_id: Option<u64>,
    /// The keys whose writes were acknowledged. Each key is its own value.
    pub acknowledged: BTreeSet<String>,
}

impl Cluster {
    /// Creates a cluster without processes.
    pub fn new(site: Site) -> Cluster {
        let acknowledged = BTreeSet::new();
        Cluster {
            small_disk: None,
            site,
            authority: None,
            faulty_disk: None,
            new_store_id: None,
            acknowledged,
        }
    }

    /// Starts the processes, and creates the regions. Heartbeats and timeouts have their default lengths.
    pub fn start(&mut self) {
        let config =
            format!("[server]\nreserve_bytes = {RESERVE_BYTES}\n[raftstore]\ncompaction_check_ms = 1000");
        fs::write(self.site.path("store.toml"), config).unwrap();
        self.start_scheduler("");
        for n in 1..=3 {
            self.start_store(n);
            self.site.expect_stores(n.into());
        }
        self.site.ctl("config balance-leader off");
        self.site.ctl("config balance-region off");
        self.site.ctl(&format!("region split --raw {}", PREFIXES[1..].join(" ")));
        self.wait_until_healthy();
        self.transfer_leaders_to(FAULTY);
        until("every region serves", || self.write_to_every_region());
    }

    pub fn start_scheduler(&mut self, flags: &str) {
        let tls = if self.authority.is_some() { SERVER } else { "" };
        self.site.start_scheduler(&format!("{tls} {flags}"));
    }

    pub fn start_store(&mut self, n: u16) {
        let name = format!("store{n}");
        let tls = self.authority.as_ref().map(|authority| {
            authority.issue(&self.site, &name, |_| ());
            flags("ca", &name)
        });
        let variables = self.faulty_disk.as_ref().filter(|_| name == FAULTY_NAME).map(FaultyDisk::variables);
        self.site.spawn_store_with(n, &variables.unwrap_or_default(), &tls.unwrap_or_default());
    }

    pub fn wait_until_healthy(&self) {
        self.site.ctl("status");
    }

    /// Makes a store the leader of all regions of which it has a replica.
    pub fn transfer_leaders_to(&self, store_id: u64) {
        for region in until("the regions are listed", || self.site.json("region list")) {
            if region["peers"].as_array().unwrap().iter().any(|peer| peer["store"] == store_id) {
                self.site.ctl(&format!("region transfer {} {store_id}", region["region"]));
            }
        }
    }

    /// Writes a new key to each region, each time with a new client.
    pub fn write_to_every_region(&mut self) -> Result<(), String> {
        for prefix in PREFIXES {
            let key = format!("{prefix}-probe-{}", self.acknowledged.len());
            self.site.run(&format!("tinykv-ctl --timeout 5 put {key} {key}"))?;
            self.acknowledged.insert(key);
        }
        Ok(())
    }

    /// Returns whether the faulty store's `/healthz` responds with 200.
    pub fn healthz(&self) -> io::Result<bool> {
        Ok(self.fetch("/healthz")?.starts_with("HTTP/1.1 200"))
    }

    /// Returns the value of one of the faulty store's metrics.
    pub fn metric(&self, name: &str) -> Result<u64, String> {
        let metrics = self.fetch("/metrics").map_err(|error| error.to_string())?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.ok_or(metrics)
    }

    /// Returns the HTTP response of the faulty store to a request for `path`.
    fn fetch(&self, path: &str) -> io::Result<String> {
        fn exchange(mut stream: impl Read + Write, path: &str) -> io::Result<String> {
            write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
            io::read_to_string(stream)
        }
        if self.authority.is_some() {
            return exchange(connect(&self.site, STATUS_PORT, Some("client")), path);
        }
        let socket =
            TcpStream::connect_timeout(&self.site.address(STATUS_PORT).parse().unwrap(), HTTP_TIMEOUT)?;
        socket.set_read_timeout(Some(HTTP_TIMEOUT))?;
        exchange(socket, path)
    }

    /// Checks that the leaders have every acknowledged write.
    pub fn check_acknowledged(&self) {
        let pairs = self.site.ctl("scan --limit 10240");
        let pairs: BTreeSet<&str> = pairs.lines().collect();
        let is_lost = |key: &&String| !pairs.contains(format!("{key}\t{key}").as_str());
        let lost: Vec<&String> = self.acknowledged.iter().filter(is_lost).collect();
        assert!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
    }
}
