//! Binding, serving, stopping.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rpc::controlpb::placement_server::PlacementServer;
use rpc::pdpb::pd_server::PdServer;
use rpc::recoverypb::scheduler_recovery_server::SchedulerRecoveryServer;
use runtime::connections::{self, Seats};
use runtime::descriptors;
use runtime::hosts::AllowedHosts;
use scheduler::cluster::ClusterConfig;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;

pub use scheduler::placement;

use crate::disk::Disk;
use crate::durable::load;
use crate::election::Candidate;
use crate::etcd::Etcd;
use crate::guard::guard;
use crate::leadership::Leadership;
use crate::service::{Service, take_seat};
use crate::{rebuild, status};

/// Open requests may finish for so long once the server has been told to stop.
const GRACE: Duration = Duration::from_secs(2);
/// Longest request, in bytes: a region whose two keys are as long as they may be fits in easily.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Most requests and streams under way on one connection.
const STREAMS_PER_CONNECTION_MAX: u32 = 1024;
/// Longest time for one request, that of reading it included. Streams only have to begin within it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A silent connection is asked for a sign of life so often, …
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// … and closed if there is none for so long.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Descriptors for what is no connection: the database, its journal, standard streams.
const OTHER_DESCRIPTORS: usize = 64;
/// Most connections, however many descriptors there are; …
const CONNECTIONS_MAX: usize = 10_000;
/// … and the least, however few.
const CONNECTIONS_MIN: usize = 8;

/// What an operator can set.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where to listen; port 0 lets the system choose.
    pub addr: String,
    /// Address that stores and clients are told; the bound one if there is none.
    pub advertise_addr: Option<String>,
    /// Where its state is kept.
    pub state: State,
    /// Peers of the first region.
    pub replicas: usize,
    /// A store that was silent for so long is dead: it may come back at another address. Several times as long as the time
    /// between two heartbeats of a store.
    pub store_dead_after: Duration,
    /// How eagerly regions are moved.
    pub placement: placement::Options,
}

/// Where a scheduler keeps its state.
#[derive(Clone, Debug)]
pub enum State {
    /// In a directory: there is no other scheduler.
    Directory(PathBuf),
    /// In the etcd with these URLs, which elects one of all that use it.
    Etcd(Vec<String>),
}

/// A scheduler that answers requests. Stops when it is told to, or when its disk fails.
pub struct Running {
    /// Where it listens.
    pub addr: SocketAddr,
    stop: watch::Sender<bool>,
    ended: tokio::task::JoinHandle<Result<()>>,
}

/// Binds the address and serves: at once if the state is in a directory, and otherwise whenever it is elected.
///
/// # Errors
/// A directory or an address that cannot be used.
pub async fn start(options: Options) -> Result<Running> {
    start_with(options, None).await
}

/// Starts the scheduler of the existing cluster `cluster_id`, whose state was lost or is being moved; see
/// [`crate::rebuild`].
///
/// # Errors
/// As [`start`]; also a directory that holds another cluster.
pub async fn start_rebuilt(options: Options, cluster_id: u64) -> Result<Running> {
    start_with(options, Some(cluster_id)).await
}

async fn start_with(options: Options, rebuilt: Option<u64>) -> Result<Running> {
    let config =
        ClusterConfig { cluster_id: rebuilt.unwrap_or_else(new_cluster_id), replicas: options.replicas };
    // First, as an address that cannot be used must leave no new directory behind.
    let listener = TcpListener::bind(&options.addr)
        .await
        .with_context(|| format!("cannot listen on {}: choose another --addr", options.addr))?;
    let addr = listener.local_addr()?;
    let address = options.advertise_addr.unwrap_or_else(|| addr.to_string());
    let hosts = AllowedHosts::new(&[&options.addr, &address]);
    let service = Service::new(address.clone(), options.store_dead_after);
    let (stop, stopped) = watch::channel(false);
    let placement = options.placement;
    let working = match options.state {
        State::Directory(path) => {
            let mut disk = Disk::open(&path)?;
            if rebuilt.is_some() {
                rebuild::prepare(&mut disk, config).with_context(|| path.display().to_string())?;
            }
            let mut cluster = load(&mut disk, config).with_context(|| path.display().to_string())?;
            cluster.set_options(placement);
            log::info!("cluster {}: scheduler at {address}", cluster.config().cluster_id);
            tokio::spawn(work_alone(service.lead_alone(cluster, Box::new(disk)), stopped.clone()))
        }
        State::Etcd(urls) => {
            let etcd = Etcd::new(&urls)?;
            let candidate = Candidate { etcd, service: service.clone(), address, config, placement };
            tokio::spawn(candidate.run_with(stopped.clone(), rebuilt.is_some()))
        }
    };
    let ended = tokio::spawn(serve(listener, hosts, service, stopped, working));
    Ok(Running { addr, stop, ended })
}

/// Waits until the scheduler is told to stop, or has to.
async fn work_alone(leadership: Arc<Leadership>, mut stopped: watch::Receiver<bool>) -> Result<()> {
    let outcome = tokio::select! {
        _ = stopped.wait_for(|stopped| *stopped) => Ok(()),
        why = leadership.ended() => Err(anyhow!(why)),
    };
    leadership.close("it was told to stop").await;
    outcome
}

impl Running {
    /// Lets open requests finish, then closes the directory.
    ///
    /// # Errors
    /// What made the scheduler stop before it was told to.
    pub async fn stop(self) -> Result<()> {
        self.stop.send_replace(true);
        self.ended.await?
    }

    /// Waits until the scheduler stops by itself.
    ///
    /// # Errors
    /// What made it stop.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.ended).await?
    }
}

async fn serve(
    listener: TcpListener,
    hosts: AllowedHosts,
    service: Service,
    mut stopped: watch::Receiver<bool>,
    mut working: JoinHandle<Result<()>>,
) -> Result<()> {
    let (end, ended) = oneshot::channel::<()>();
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<PdServer<Service>>().await;
    let pd = PdServer::new(service.clone()).max_decoding_message_size(REQUEST_BYTES_MAX);
    let connections = descriptors::limit().saturating_sub(OTHER_DESCRIPTORS);
    let seats = Seats::new(connections.clamp(CONNECTIONS_MIN, CONNECTIONS_MAX));
    let recovery = SchedulerRecoveryServer::new(service.clone());
    let routes = status::routes(service.clone())
        .add_service(health_service)
        .add_service(InterceptedService::new(pd, take_seat))
        .add_service(InterceptedService::new(PlacementServer::new(service.clone()), take_seat))
        .add_service(InterceptedService::new(recovery, take_seat));
    let routes = routes.into_axum_router().layer(axum::middleware::from_fn_with_state(hosts, guard));
    let server = Server::builder()
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .timeout(REQUEST_TIMEOUT)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        // Browsers, and whatever collects metrics.
        .accept_http1(true)
        .add_routes(routes.into())
        .serve_with_incoming_shutdown(connections::incoming(listener, seats), async {
            drop(ended.await);
        });
    let mut server = tokio::spawn(server);
    let outcome = tokio::select! {
        _ = stopped.wait_for(|stopped| *stopped) => None,
        ended = &mut working => Some(ended?),
        served = &mut server => return Ok(served??),
    };
    log::info!("stopping");
    health.set_not_serving::<PdServer<Service>>().await;
    drop(end);
    // Streams of timestamps and heartbeats end with that.
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => working.await?,
    };
    drop(service);
    if tokio::time::timeout(GRACE, &mut server).await.is_err() {
        server.abort();
        drop(server.await);
    }
    outcome
}

/// A number that no other cluster has; its top bit is clear, so that it fits everywhere.
fn new_cluster_id() -> u64 {
    let random = RandomState::new().build_hasher().finish();
    (random >> 1).max(1)
}
