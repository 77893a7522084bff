//! More idle clients connect than the process has file descriptors.
//!
//! Connections and the engine's files share one limit. If connections used all descriptors, the engine could
//! not open its next table, and the store would stop. The store must reserve enough for the engine, and still
//! serve new clients. The scenario runs with clients that have sent one request, with connections that never
//! send anything, and with connections to the status page.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use launcher::usage::open_descriptors;
use tools::local::Programs;

use crate::bench::{Bench, Cluster};
use crate::direct::DirectClient;
use crate::figures::milliseconds;
use crate::load;
use crate::paced::{OpenLoopClients, PROBES};
use crate::table::Rows;

const DESCRIPTORS: usize = 256;
const CONNECTIONS: usize = 280;
/// The number of new clients that connect while the idle connections are open.
const NEW_CLIENTS: usize = 40;
/// The number of pairs written during the test, which is enough to make the engine open new files.
const WRITTEN_PAIRS: u64 = 15_000;
const VALUE_BYTES: usize = 10_000;

/// The time within which a new client must be served, in milliseconds.
const SERVICE_MS_MAX: f64 = 2000.0;
/// The timeout for a connection or a response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The kinds of idle connections.
#[derive(Clone, Copy)]
enum IdleKind {
    /// Client connections that send one request to the store and then stay idle.
    Clients,
    /// Connections that have never sent any data.
    Silent,
    /// Connections that are opened to the store's HTTP status page and never send a request.
    StatusPage,
}

/// The idle connections, which close when this is dropped. The store may have closed them earlier.
#[derive(Default)]
struct IdleConnections {
    clients: Vec<DirectClient>,
    sockets: Vec<TcpStream>,
}

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let directory = bench.create_temp_dir()?;
    let store = with_few_descriptors(&bench.programs.store, directory.path())?;
    let programs = Programs { store, ..bench.programs.clone() };
    let mut cluster = Cluster::start(bench, programs, directory.path())?;
    let idle_kind =
        [(IdleKind::Clients, "clients"), (IdleKind::Silent, "silent"), (IdleKind::StatusPage, "status page")];
    for (idle_kind, name) in idle_kind {
        let leader = cluster.leader().await?;
        let direct = cluster.connect_directly(leader).await?;
        let probes = OpenLoopClients::start(&cluster, &PROBES).await?;
        cluster.progress.step(format!("{CONNECTIONS} idle connections: {name}"));
        let connections = open_idle_connections(&cluster, leader, idle_kind).await;
        let open = open_descriptors(cluster.pid(leader)?).unwrap_or(0);
        cluster.progress.detail(format!("{open} descriptors open"));
        let latencies = time_new_clients(&cluster, leader).await;
        let count = bench.scaled_count(WRITTEN_PAIRS);
        let written = load::fill_through(&direct, &cluster.progress, "filling/", count, VALUE_BYTES).await;
        let samples = probes.stop().await;
        drop(connections);
        let slowest = latencies.iter().flatten().copied().max().unwrap_or_default();
        let count = latencies.iter().flatten().count();
        rows.check(
            format!("{name}: new clients are served within {SERVICE_MS_MAX} ms"),
            format!(
                "{count} of {NEW_CLIENTS} served, the slowest in {:.0} ms; {open} file descriptors open",
                milliseconds(slowest)
            ),
            count == NEW_CLIENTS && milliseconds(slowest) <= SERVICE_MS_MAX,
        );
        samples.check_none_failed(rows, &format!("{name}: existing clients are still served"), "requests");
        let exited = cluster.describe_exited_stores()?;
        let error = written.err().map(|error| error.to_string()).unwrap_or_default();
        rows.check_no_violations(
            format!("{name}: no store stops, and files can be opened"),
            &format!("{exited}{error}"),
        );
        if !exited.is_empty() {
            break;
        }
    }
    Ok(())
}

/// Writes a wrapper that starts the store with a low descriptor limit, and returns its path.
fn with_few_descriptors(store: &Path, directory: &Path) -> Result<std::path::PathBuf> {
    let path = directory.join("few-descriptors");
    fs::write(&path, format!("#!/bin/sh\nulimit -n {DESCRIPTORS}\nexec '{}' \"$@\"\n", store.display()))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    Ok(path)
}

/// Opens up to `CONNECTIONS` idle connections of the kind `idle_kind` to the store with index `leader`, which
/// may reject some. Returns those that were opened.
async fn open_idle_connections(cluster: &Cluster, leader: usize, idle_kind: IdleKind) -> IdleConnections {
    let store = cluster.store(leader);
    let mut connections = IdleConnections::default();
    for number in 0..CONNECTIONS {
        cluster.progress.detail(format!("{number}"));
        match idle_kind {
            IdleKind::Clients => {
                let Ok(Ok(mut direct)) =
                    tokio::time::timeout(TIMEOUT, cluster.connect_directly(leader)).await
                else {
                    // The next connection would time out too.
                    return connections;
                };
                let response = direct.get(Bytes::from_static(b"any"), TIMEOUT).await;
                connections.clients.push(direct);
                if response.is_err() {
                    return connections;
                }
            }
            IdleKind::Silent => connections.sockets.extend(connect(store.addr)),
            IdleKind::StatusPage => connections.sockets.extend(connect(store.status_addr)),
        }
    }
    connections
}

fn connect(address: SocketAddr) -> Option<TcpStream> {
    TcpStream::connect_timeout(&address, TIMEOUT).ok()
}

/// Connects `NEW_CLIENTS` clients, one after another, to the store with index `leader`. Returns the time that
/// each needed to connect, write and read, or `None` if it was not served. Stops after three failures.
async fn time_new_clients(cluster: &Cluster, leader: usize) -> Vec<Option<Duration>> {
    let mut latencies = Vec::new();
    for number in 0..NEW_CLIENTS {
        cluster.progress.detail(format!("new client {number}"));
        let started_at = Instant::now();
        let service = async {
            let mut direct = cluster.connect_directly(leader).await.ok()?;
            let key = load::key("new/", number as u64);
            direct.put(key.clone(), Bytes::from_static(b"value"), TIMEOUT).await.ok()?;
            direct.get(key, TIMEOUT).await.ok()
        };
        let is_served = tokio::time::timeout(TIMEOUT, service).await.is_ok_and(|value| value.is_some());
        latencies.push(is_served.then(|| started_at.elapsed()));
        // Stop after three failures, since the remaining clients would only time out too.
        if latencies.iter().filter(|elapsed| elapsed.is_none()).count() >= 3 {
            return latencies;
        }
    }
    latencies
}
