//! One store of a local cluster, and what its status address reports.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use launcher::Process;

/// The longest wait for a response from a status address.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// A store of a local cluster.
pub struct LocalStore {
    /// Its number, from 1. That is also its id if the cluster has started with it: stores are started one after the other.
    pub number: usize,
    /// Where it listens.
    pub addr: SocketAddr,
    /// Where its status page is.
    pub status_addr: SocketAddr,
    /// Its directory.
    pub path: PathBuf,
    pub(super) process: Option<Process>,
}

impl LocalStore {
    pub(super) fn new(dir: &Path, place: usize, ports: &[SocketAddr]) -> LocalStore {
        let number = place + 1;
        let path = dir.join(format!("store{number}"));
        LocalStore { number, addr: ports[0], status_addr: ports[1], path, process: None }
    }

    /// Its process, unless it was killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Entries that its regions have applied, all together.
    ///
    /// # Errors
    /// A store that does not answer, or has no region yet.
    pub fn applied(&self) -> Result<u64> {
        self.figure("tinykv_raft_applied")
    }

    /// What its metrics say of `name`, all regions together.
    ///
    /// # Errors
    /// A store that does not answer, or says nothing of that.
    pub fn figure(&self, name: &str) -> Result<u64> {
        let text = page(self.status_addr, "/metrics")?;
        let after = text.lines().filter_map(|line| line.strip_prefix(name));
        let lines = after.filter(|rest| rest.starts_with(['{', ' ']));
        let values: Vec<u64> = lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
        if values.is_empty() {
            bail!("store {} has no {name}", self.number);
        }
        Ok(values.iter().sum())
    }

    /// Returns the text of the store's `/healthz`, or `None` if the store does not respond.
    pub(crate) fn health(&self) -> Option<String> {
        page(self.status_addr, "/healthz").ok().map(|health| health.trim_end().to_owned())
    }
}

/// A page of a status address.
fn page(addr: SocketAddr, path: &str) -> Result<String> {
    let mut socket = TcpStream::connect_timeout(&addr, PAGE_TIMEOUT)?;
    socket.set_read_timeout(Some(PAGE_TIMEOUT))?;
    write!(socket, "GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    let (_, body) = answer.split_once("\r\n\r\n").context("it speaks no HTTP")?;
    Ok(body.to_owned())
}
