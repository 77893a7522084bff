//! The cluster of one cell: three stores and three regions, all led by the store that gets the fault.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use launcher::SmallDisk;
use serde_json::Value;

use crate::support::certificates::{Authority, SERVER, connect, flags};
use crate::support::preload::Preload;
use crate::support::site::{Site, until};
use crate::support::wait::TIMEOUT;

/// The id of the store that gets the fault.
pub const FAULTY: u64 = 3;
/// The name of that store's process, and of its certificate.
pub const FAULTY_NAME: &str = "store3";
/// The name of the scheduler's process.
pub const SCHEDULER: &str = "scheduler";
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
    /// The name of the process that gets the fault: [`FAULTY_NAME`] or [`SCHEDULER`].
    pub victim: &'static str,
    /// The control of that process's disk or network.
    pub preload: Option<Preload>,
    /// The id of a fourth store, which begins without replicas.
    pub new_store_id: Option<u64>,
    /// The keys whose writes were acknowledged. Each key is its own value.
    pub acknowledged: BTreeSet<String>,
    /// The timeout of each write that probes whether a region serves.
    pub probe_timeout: Duration,
}

impl Cluster {
    /// Creates a cluster without processes.
    pub fn new(site: Site) -> Cluster {
        let acknowledged = BTreeSet::new();
        Cluster {
            small_disk: None,
            site,
            authority: None,
            victim: FAULTY_NAME,
            preload: None,
            new_store_id: None,
            acknowledged,
            probe_timeout: TIMEOUT,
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
        self.site.start_scheduler_with(&self.variables_of(SCHEDULER), &format!("{tls} {flags}"));
    }

    pub fn start_store(&mut self, n: u16) {
        let name = format!("store{n}");
        let tls = self.authority.as_ref().map(|authority| {
            authority.issue(&self.site, &name, |_| ());
            flags("ca", &name)
        });
        self.site.spawn_store_with(n, &self.variables_of(&name), &tls.unwrap_or_default());
    }

    fn variables_of(&self, name: &str) -> String {
        self.preload.as_ref().filter(|_| name == self.victim).map(Preload::variables).unwrap_or_default()
    }

    /// Returns the output of `status`, after checking that neither it nor a log blames a healthy process.
    pub fn status(&self) -> Value {
        let (status, log) = (self.site.status(), self.site.log(SCHEDULER));
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let faults =
            list(&status["unhealthy_regions"]).into_iter().flat_map(|region| list(&region["faults"]));
        let down = list(&status["stores"]).into_iter().filter(|store| store["condition"] == "down");
        for reported in faults.chain(down) {
            assert!(
                format!("store{}", reported["store"]) == self.victim,
                "a healthy store is blamed: {status}"
            );
        }
        for line in log.lines().filter(|line| line.contains("is down")) {
            assert!(self.victim == FAULTY_NAME && line.contains(&format!("Store {FAULTY} ")), "{line}");
        }
        for name in ["store1", "store2", "store3", "store4"] {
            assert!(
                name == self.victim || !self.site.log(name).contains("is stalled: no"),
                "{name} has stalled"
            );
        }
        assert!(self.victim == SCHEDULER || !log.contains("is stalled"), "the scheduler has stalled");
        status
    }

    pub fn wait_until_healthy(&self) {
        until("the cluster is healthy", || {
            Some(self.status())
                .filter(|status| status["state"] != "healthy")
                .map_or(Ok(()), |status| Err(status.to_string()))
        });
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
            let timeout = self.probe_timeout.as_secs();
            self.site.run(&format!("tinykv-ctl --timeout {timeout} put {key} {key}"))?;
            self.acknowledged.insert(key);
        }
        Ok(())
    }

    /// Returns whether the victim's `/healthz` responds with 200.
    pub fn healthz(&self) -> io::Result<bool> {
        let port = if self.victim == SCHEDULER { 2379 } else { STATUS_PORT };
        Ok(self.fetch(port, "/healthz")?.starts_with("HTTP/1.1 200"))
    }

    /// Returns the value of one of the faulty store's metrics.
    pub fn metric(&self, name: &str) -> Result<u64, String> {
        let metrics = self.fetch(STATUS_PORT, "/metrics").map_err(|error| error.to_string())?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.ok_or(metrics)
    }

    /// Returns the HTTP response of the server at `port` to a request for `path`.
    fn fetch(&self, port: u16, path: &str) -> io::Result<String> {
        fn exchange(mut stream: impl Read + Write, path: &str) -> io::Result<String> {
            write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
            io::read_to_string(stream)
        }
        if self.authority.is_some() {
            return exchange(connect(&self.site, port, Some("client")), path);
        }
        let socket = TcpStream::connect_timeout(&self.site.address(port).parse().unwrap(), HTTP_TIMEOUT)?;
        socket.set_read_timeout(Some(HTTP_TIMEOUT))?;
        exchange(socket, path)
    }

    /// Checks that the leaders have every acknowledged write.
    pub fn check_acknowledged(&self) {
        let pairs = self.site.ctl("scan --limit 10240");
        let pairs: BTreeSet<&str> = pairs.lines().collect();
        let is_lost = |key: &&String| !pairs.contains(format!("{key}\t{key}").as_str());
        let lost_keys: Vec<&String> = self.acknowledged.iter().filter(is_lost).collect();
        assert!(lost_keys.is_empty(), "acknowledged writes are lost: {lost_keys:?}");
    }
}
