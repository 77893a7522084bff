//! One store process of a local cluster, and HTTP requests for its metrics and its health.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use launcher::Process;

/// The longest wait for a response from a status address.
const HTTP_TIMEOUT: Duration = Duration::from_secs(1);

/// A store of a local cluster.
pub struct LocalStore {
    /// The store's position in the local cluster, counted from 1. For the stores that the cluster starts
    /// with, it equals the store id, because they register with the scheduler one at a time.
    pub number: usize,
    /// The address for clients and other stores.
    pub addr: SocketAddr,
    /// The address of the status page and the metrics.
    pub status_addr: SocketAddr,
    /// The store's data directory.
    pub path: PathBuf,
    pub(super) process: Option<Process>,
}

impl LocalStore {
    pub(super) fn new(dir: &Path, index: usize, ports: &[SocketAddr]) -> LocalStore {
        let number = index + 1;
        let path = dir.join(format!("store{number}"));
        LocalStore { number, addr: ports[0], status_addr: ports[1], path, process: None }
    }

    /// Returns the store's process id, or `None` if it was killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Returns the sum of the applied indexes of the store's peers.
    ///
    /// # Errors
    /// The store does not respond, or has no region yet.
    pub fn applied_index_sum(&self) -> Result<u64> {
        self.metric_sum("tinykv_raft_applied")
    }

    /// Returns the sum of all samples of the store's metric `name`.
    ///
    /// # Errors
    /// The store does not respond, or has no such metric.
    pub fn metric_sum(&self, name: &str) -> Result<u64> {
        let text = http_get(self.status_addr, "/metrics")?;
        let suffixes = text.lines().filter_map(|line| line.strip_prefix(name));
        let lines = suffixes.filter(|rest| rest.starts_with(['{', ' ']));
        let values: Vec<u64> = lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
        if values.is_empty() {
            bail!("store {} does not export the metric {name}", self.number);
        }
        Ok(values.iter().sum())
    }

    /// Returns the text of the store's `/healthz`, or `None` if the store does not respond.
    pub(crate) fn health(&self) -> Option<String> {
        http_get(self.status_addr, "/healthz").ok().map(|health| health.trim_end().to_owned())
    }
}

/// Fetches `path` over HTTP from `addr`, and returns the body. It uses HTTP/1.0, which has no chunked bodies.
///
/// # Errors
/// The server does not respond within a second.
pub fn http_get(addr: SocketAddr, path: &str) -> Result<String> {
    let mut socket = TcpStream::connect_timeout(&addr, HTTP_TIMEOUT)?;
    socket.set_read_timeout(Some(HTTP_TIMEOUT))?;
    write!(socket, "GET {path} HTTP/1.0\r\nhost: {addr}\r\nconnection: close\r\n\r\n")?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    let (_, body) = response.split_once("\r\n\r\n").context("the response is not valid HTTP")?;
    Ok(body.to_owned())
}
