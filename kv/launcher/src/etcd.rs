//! An etcd cluster on loopback.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::ports::free_addresses;
use crate::process::Process;
use crate::skip::skip;

/// An etcd cluster. Dropping it kills its members.
pub struct Etcd {
    /// The URL at which clients reach the first server of this etcd cluster.
    pub url: String,
    /// The address at which each etcd server listens for clients.
    pub addresses: Vec<SocketAddr>,
    /// The processes of the running etcd servers. Clearing this list kills them.
    pub members: Vec<Process>,
    peers: Vec<SocketAddr>,
    program: PathBuf,
    dir: PathBuf,
    /// The CA certificate, the certificate and the key of the client port, if it uses TLS.
    tls: Option<[PathBuf; 3]>,
}

impl Etcd {
    /// Returns whether `etcd` is on the `PATH`. If it is not, [skips](skip) the current test.
    pub fn is_installed_or_skip() -> bool {
        Etcd::check(Path::new("etcd")).map_err(|error| skip(format_args!("{error:#}"))).is_ok()
    }

    /// Returns an error that says what to install if `program` cannot be run.
    pub fn check(program: &Path) -> Result<()> {
        let version = Command::new(program).arg("--version").output().map(drop);
        version.with_context(|| format!("cannot run {}: install Debian's etcd-server", program.display()))
    }

    /// Starts one member with its data and log in `dir`, and does not wait for it.
    pub fn start(dir: &Path) -> Result<Etcd> {
        Etcd::start_cluster(Path::new("etcd"), dir, 1)
    }

    /// Like [`Etcd::start`], with `count` members that run `program`.
    pub fn start_cluster(program: &Path, dir: &Path, count: usize) -> Result<Etcd> {
        Etcd::start_with(program, dir, count, None)
    }

    /// Like [`Etcd::start`], but the member serves clients with the certificate `cert` and its `key`, and
    /// requires them to have a certificate from `ca`.
    pub fn start_with_tls(dir: &Path, ca: &Path, cert: &Path, key: &Path) -> Result<Etcd> {
        Etcd::start_with(Path::new("etcd"), dir, 1, Some([ca, cert, key].map(PathBuf::from)))
    }

    fn start_with(program: &Path, dir: &Path, count: usize, tls: Option<[PathBuf; 3]>) -> Result<Etcd> {
        Etcd::check(program)?;
        let mut addresses = free_addresses(2 * count)?;
        let (peers, program, dir) = (addresses.split_off(count), program.to_owned(), dir.to_owned());
        let mut etcd = Etcd { url: String::new(), addresses, members: Vec::new(), peers, program, dir, tls };
        etcd.url = etcd.client_url(&etcd.addresses[0]);
        etcd.restart()?;
        Ok(etcd)
    }

    /// Kills any running members, and starts all members with their data and addresses.
    pub fn restart(&mut self) -> Result<()> {
        self.members.clear();
        let members: Vec<_> =
            (1..).zip(&self.peers).map(|(n, peer)| format!("etcd{n}=http://{peer}")).collect();
        for (n, (client, peer)) in (1..).zip(self.addresses.iter().zip(&self.peers)) {
            let (client, peer) = (self.client_url(client), format!("http://{peer}"));
            let name = format!("etcd{n}");
            let mut command = Command::new(&self.program);
            command.args(["--name", &name, "--data-dir"]).arg(self.dir.join(&name));
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.args([
                "--initial-cluster",
                &members.join(","),
                "--logger",
                "zap",
                "--log-level",
                "error",
            ]);
            if let Some([ca, cert, key]) = &self.tls {
                command.arg("--client-cert-auth").arg("--trusted-ca-file").arg(ca);
                command.arg("--cert-file").arg(cert).arg("--key-file").arg(key);
            }
            self.members.push(Process::spawn(&mut command, &self.dir.join(format!("{name}.log")))?);
        }
        Ok(())
    }

    fn client_url(&self, address: &SocketAddr) -> String {
        format!("{}://{address}", if self.tls.is_some() { "https" } else { "http" })
    }
}
