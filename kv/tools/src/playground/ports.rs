//! Chooses the ports of a playground from its flags and from the ports of its previous run.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Context, Result, bail, ensure};
use launcher::free_addresses;
use serde::{Deserialize, Serialize};

use super::args::Args;

/// The port of the scheduler that `tinykv-ctl` uses by default.
const SCHEDULER_PORT: u16 = 2379;
const FIRST_STORE_PORT: u16 = 20161;
const FIRST_STATUS_PORT: u16 = 20181;
const STORES: usize = 3;

/// The loopback ports of all servers. Port 0 means that no port has been chosen yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ports {
    pub(super) scheduler: u16,
    pub(super) stores: Vec<u16>,
    pub(super) status: Vec<u16>,
}

impl Ports {
    /// Returns the ports that the flags `args` ask for. A port that no flag sets keeps its value from the
    /// previous run, `saved`.
    pub(super) fn plan(args: &Args, saved: Option<&Ports>) -> Result<Ports> {
        let saved_count = saved.map_or(0, |saved| saved.stores.len());
        let count = args.stores.map_or(if saved_count > 0 { saved_count } else { STORES }, usize::from);
        ensure!(
            count >= saved_count,
            "this playground has {saved_count} stores, and --stores {count} would leave data behind on the \
             stores that are not started: omit --stores, or choose another --dir for a new cluster"
        );
        let default = |port| if args.port == Some(0) { 0 } else { port };
        let scheduler = saved.map(|saved| std::slice::from_ref(&saved.scheduler));
        let (stores, status) = (saved.map(|saved| &saved.stores[..]), saved.map(|saved| &saved.status[..]));
        let ports = Ports {
            scheduler: consecutive_ports("--port", args.port, SCHEDULER_PORT, scheduler, 1)?[0],
            stores: consecutive_ports(
                "--store-port",
                args.store_port,
                default(FIRST_STORE_PORT),
                stores,
                count,
            )?,
            status: consecutive_ports(
                "--status-port",
                args.status_port,
                default(FIRST_STATUS_PORT),
                status,
                count,
            )?,
        };
        for (index, port) in ports.stores.iter().enumerate() {
            let owner = stores.unwrap_or_default().iter().position(|saved| saved == port);
            if let Some(owner) = owner.filter(|owner| *owner != index) {
                bail!(
                    "cannot start store{} on port {port}: that port is already recorded for store{} in the \
                     scheduler, from the last run. Choose a --store-port that does not overlap the ports of \
                     the last run",
                    index + 1,
                    owner + 1
                );
            }
        }
        Ok(ports)
    }

    /// Checks that every chosen port is free, and replaces each 0 with a free port.
    ///
    /// Free ports come from [`free_addresses`]. Binding to port 0 would not be safe: the operating system
    /// could give such a port to another program before its server listens, or between two runs.
    pub(super) fn resolve(mut self) -> Result<Ports> {
        let mut ports = vec![(&mut self.scheduler, "the scheduler".to_owned(), "--port")];
        let stores = self.stores.iter_mut().zip(1..);
        ports.extend(stores.map(|(port, number)| (port, format!("store{number}"), "--store-port")));
        let status = self.status.iter_mut().zip(1..);
        ports.extend(status.map(|(port, n)| (port, format!("the status page of store{n}"), "--status-port")));
        // Fixed ports come first, so that none of them is picked for a 0.
        ports.sort_by_key(|(port, ..)| **port == 0);
        let mut bound: Vec<(u16, String, TcpListener)> = Vec::new();
        for (port, user, flag) in ports {
            if *port == 0 {
                *port = free_addresses(1)?[0].port();
                continue;
            }
            if let Some((_, other, _)) = bound.iter().find(|(taken, ..)| taken == port) {
                bail!("two servers, {other} and {user}, would both use port {port}: choose another {flag}");
            }
            let listener = match TcpListener::bind(loopback(*port)) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => bail!(
                    "cannot start {user}, because its port {port} is in use: stop the program that uses it, \
                     or choose another {flag}"
                ),
                listener => listener
                    .with_context(|| format!("{user} cannot listen on port {port}: choose another {flag}"))?,
            };
            bound.push((*port, user, listener));
        }
        Ok(self)
    }

    /// Returns the scheduler's address.
    pub(super) fn scheduler_addr(&self) -> SocketAddr {
        loopback(self.scheduler)
    }

    /// Returns each store's address and status address.
    pub(super) fn store_addrs(&self) -> Vec<[SocketAddr; 2]> {
        self.stores.iter().zip(&self.status).map(|(port, status)| [*port, *status].map(loopback)).collect()
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Chooses one port for each of the `count` stores of a local cluster. `first` is the value of the
/// command-line flag `flag`. The first rule that applies decides:
///
/// 1. If `first` is given and is not 0, the ports are `first`, `first + 1`, and so on.
/// 2. If the cluster has run before, it keeps the ports of that run, `saved`.
/// 3. If `first` is 0, every port is 0, which means that a free port is picked later.
/// 4. Otherwise, the ports are `default`, `default + 1`, and so on.
fn consecutive_ports(
    flag: &str,
    first: Option<u16>,
    default: u16,
    saved: Option<&[u16]>,
    count: usize,
) -> Result<Vec<u16>> {
    let first = match (first, saved) {
        (None | Some(0), Some(saved)) => {
            // Added stores continue the default series. Any other series may have gaps, so they take free
            // ports.
            let continues = saved.first() == Some(&default);
            let added = (saved.len()..count).map(|index| if continues { default + index as u16 } else { 0 });
            return Ok(saved.iter().copied().chain(added).collect());
        }
        (first, _) => first.unwrap_or(default),
    };
    let port = |index| if first == 0 { Some(0) } else { first.checked_add(index as u16) };
    let ports: Option<Vec<u16>> = (0..count).map(port).collect();
    ports.with_context(|| {
        format!("{flag} {first} leaves no room for {count} ports: the highest port is 65535")
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn ports(scheduler: u16, stores: &[u16], status: &[u16]) -> Ports {
        Ports { scheduler, stores: stores.to_vec(), status: status.to_vec() }
    }

    #[test]
    fn a_new_playground_has_three_stores_and_the_default_scheduler_of_ctl() {
        let planned = Ports::plan(&Args::default(), None).unwrap();
        assert_eq!(planned, ports(2379, &[20161, 20162, 20163], &[20181, 20182, 20183]));
        assert_eq!(planned.scheduler_addr().to_string(), crate::ctl::DEFAULT_SCHEDULER);
        let grown = Ports::plan(&Args { stores: Some(4), ..Args::default() }, Some(&planned)).unwrap();
        assert_eq!((grown.stores[3], grown.status[3]), (20164, 20184));
    }

    #[test]
    fn saved_ports_stay_unless_a_flag_names_others() {
        let saved = ports(7000, &[7100, 7105], &[7200, 7205]);
        assert_eq!(Ports::plan(&Args::default(), Some(&saved)).unwrap(), saved);
        let any = Args { port: Some(0), stores: Some(3), ..Args::default() };
        assert_eq!(Ports::plan(&any, Some(&saved)).unwrap(), ports(7000, &[7100, 7105, 0], &[7200, 7205, 0]));
        assert_eq!(Ports::plan(&any, None).unwrap(), ports(0, &[0; 3], &[0; 3]));
        let moved = Args { store_port: Some(8000), ..Args::default() };
        assert_eq!(Ports::plan(&moved, Some(&saved)).unwrap(), ports(7000, &[8000, 8001], &[7200, 7205]));
    }

    #[test]
    fn picked_ports_are_distinct_and_not_ephemeral() {
        const FIRST_EPHEMERAL_PORT: u16 = 32768;
        let picked = ports(0, &[0; 3], &[0; 3]).resolve().unwrap();
        let distinct = BTreeSet::from_iter([vec![picked.scheduler], picked.stores, picked.status].concat());
        assert_eq!(distinct.len(), 7);
        assert!(distinct.iter().all(|port| (1024..FIRST_EPHEMERAL_PORT).contains(port)), "{distinct:?}");
    }

    #[test]
    fn impossible_ports_are_rejected() {
        let saved = ports(7000, &[7100, 7101], &[7200, 7201]);
        for (first, expected) in [(7101, "recorded for store2"), (65535, "no room for 2 ports")] {
            let args = Args { store_port: Some(first), ..Args::default() };
            let error = Ports::plan(&args, Some(&saved)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
