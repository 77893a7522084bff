//! Start-up and graceful shutdown of the scheduler's server.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use integrity::Overwritten;
use rpc::controlpb::conditions_server::ConditionsServer;
use rpc::controlpb::deadlocks_server::DeadlocksServer;
use rpc::controlpb::monitoring_server::MonitoringServer;
use rpc::controlpb::placement_server::PlacementServer;
use rpc::controlpb::recovery_server::RecoveryServer;
use rpc::etcdserverpb::cluster_server::ClusterServer;
use rpc::etcdserverpb::kv_server::KvServer;
use rpc::pdpb::pd_server::PdServer;
use rpc::recoverypb::scheduler_recovery_server::SchedulerRecoveryServer;
use runtime::connections::ConnectionLimit;
use runtime::descriptors;
use runtime::hosts::AllowedHosts;
use runtime::open_directory::LostFile;
use runtime::program::permanent;
use runtime::tls::Security;
use scheduler::cluster::ClusterConfig;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tonic::codec::CompressionEncoding;
use tonic::server::NamedService;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

pub use scheduler::placement;

use crate::disk::Disk;
use crate::durable::load;
use crate::election::Candidate;
use crate::etcd::Etcd;
use crate::guard::guard;
use crate::leadership::Leadership;
use crate::service::{Service, mark_connection_busy};
use crate::storage_health::STALLED;
use crate::{events, rebuild, status};

/// The time that requests in flight get to finish during a shutdown.
const GRACE: Duration = Duration::from_secs(2);
/// The maximum size of a request in bytes. It easily fits a region with two keys of the maximum length.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The maximum number of concurrent requests and streams on one connection.
const STREAMS_PER_CONNECTION_MAX: u32 = 1024;
/// The timeout for reading and handling one request. A stream only has to start within this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between HTTP/2 keepalive pings on an idle connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a connection that does not respond to a ping is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of file descriptors reserved for the database, its journal and the standard streams.
const OTHER_DESCRIPTORS: usize = 64;
/// The upper bound on connections, however many file descriptors are available.
const CONNECTIONS_MAX: usize = 10_000;
/// The lowest value of the limit on open connections. It applies even if the process has too few file
/// descriptors for that many.
const CONNECTIONS_MIN: usize = 8;

/// The scheduler's settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The address to listen on. With port 0, the system picks a port.
    pub addr: String,
    /// The address that stores and clients should use. By default it is the bound address.
    pub advertise_addr: Option<String>,
    /// The location of the persistent state.
    pub state: State,
    /// The number of replicas per region in a new cluster.
    pub replicas: usize,
    /// The time without a heartbeat after which a store counts as dead and may register at another address.
    /// It should be several heartbeat intervals.
    pub store_dead_after: Duration,
    /// The options that control how the scheduler places and balances replicas across stores. They are
    /// defaults, which an administrator can override while the cluster runs.
    pub placement: placement::Options,
    /// The certificates for all connections that the scheduler accepts or opens.
    pub security: Security,
    /// The id of an existing cluster whose state was lost or is being moved; see [`crate::rebuild`].
    pub rebuild: Option<u64>,
}

/// The location of a scheduler's persistent state.
#[derive(Clone, Debug)]
pub enum State {
    /// A local directory, for a cluster with a single scheduler.
    Directory(PathBuf),
    /// The etcd cluster at these URLs, which also elects a leader among the schedulers that use it.
    Etcd(Vec<String>),
}

/// A running scheduler. It stops on request, or when its disk fails.
pub struct Running {
    /// The address that the scheduler listens on.
    pub addr: SocketAddr,
    stop: watch::Sender<bool>,
    ended: tokio::task::JoinHandle<Result<()>>,
}

/// Starts a scheduler. With a state directory it serves immediately, and with etcd whenever it is the leader.
///
/// # Errors
/// Fails if the directory or the address cannot be used, if the directory holds another cluster than
/// [`Options::rebuild`], or if the certificate is not valid for the advertised address.
pub fn start(options: Options) -> impl Future<Output = Result<Running>> {
    // Without the box, each crate that awaits this future would compile the whole server again.
    Box::pin(launch(options)) as Pin<Box<dyn Future<Output = _> + Send>>
}

async fn launch(options: Options) -> Result<Running> {
    let (security, rebuilt) = (options.security, options.rebuild);
    let config =
        ClusterConfig { cluster_id: rebuilt.unwrap_or_else(new_cluster_id), replicas: options.replicas };
    // Bind first, so that an unusable address does not leave a new directory behind.
    let listener = TcpListener::bind(&options.addr)
        .await
        .with_context(|| format!("cannot listen on {}: choose another --addr", options.addr))?;
    let addr = listener.local_addr()?;
    let address = options.advertise_addr.unwrap_or_else(|| addr.to_string());
    let security = security.for_server(&address).map_err(permanent)?;
    let hosts = AllowedHosts::new(&[&options.addr, &address]);
    let service = Service::new(security.clone(), address.clone(), options.store_dead_after);
    let (stop, stopped) = watch::channel(false);
    let placement = options.placement;
    let scheduler_task = match options.state {
        State::Directory(path) => {
            let in_directory = |error: anyhow::Error| permanent(error.context(path.display().to_string()));
            let mut disk = Disk::open(&path).map_err(permanent)?;
            if rebuilt.is_some() {
                rebuild::prepare(&mut disk, config, true).map_err(in_directory)?;
            }
            let mut cluster = load(&mut disk, config).map_err(in_directory)?;
            cluster.set_options(placement);
            log::info!("the scheduler of cluster {} is starting at {address}", cluster.config().cluster_id);
            tokio::spawn(run_unreplicated(service.lead_alone(cluster, Box::new(disk)), stopped.clone()))
        }
        State::Etcd(urls) => {
            let etcd = Etcd::new(&urls, &security)?;
            let candidate = Candidate { etcd, service: service.clone(), address, config, placement };
            tokio::spawn(candidate.run(stopped.clone(), rebuilt.is_some()))
        }
    };
    let ended = tokio::spawn(serve(listener, security, hosts, service, stopped, scheduler_task));
    Ok(Running { addr, stop, ended })
}

/// Waits until an unreplicated scheduler, which runs without etcd, must stop, and then closes its storage. It
/// must stop on a shutdown request, or after an error such as a failed disk write.
async fn run_unreplicated(leadership: Arc<Leadership>, mut stopped: watch::Receiver<bool>) -> Result<()> {
    let outcome = tokio::select! {
        _ = stopped.wait_for(|stopped| *stopped) => {
            leadership.resign();
            Ok(())
        }
        reason = leadership.ended() => match leadership.storage_error() {
            Some(error) if error.is::<LostFile>() || error.is::<Overwritten>() => Err(permanent(anyhow!(reason))),
            _ => Err(anyhow!(reason)),
        },
    };
    leadership.close("a shutdown was requested").await;
    outcome
}

impl Running {
    /// Lets requests in flight finish, and then closes the storage.
    ///
    /// # Errors
    /// Returns the error that stopped the scheduler earlier, if any.
    pub async fn stop(self) -> Result<()> {
        self.stop.send_replace(true);
        self.ended.await?
    }

    /// Waits until the scheduler stops because of a failure.
    ///
    /// # Errors
    /// Returns that failure.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.ended).await?
    }
}

async fn serve(
    listener: TcpListener,
    security: Security,
    hosts: AllowedHosts,
    service: Service,
    mut stopped: watch::Receiver<bool>,
    mut scheduler_task: JoinHandle<Result<()>>,
) -> Result<()> {
    let (end, ended) = oneshot::channel::<()>();
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<PdServer<Service>>().await;
    let pd = PdServer::new(service.clone())
        .max_decoding_message_size(REQUEST_BYTES_MAX)
        .accept_compressed(CompressionEncoding::Gzip);
    let connections = descriptors::limit().saturating_sub(OTHER_DESCRIPTORS);
    let connection_limit = ConnectionLimit::new(connections.clamp(CONNECTIONS_MIN, CONNECTIONS_MAX));
    let recovery = SchedulerRecoveryServer::new(service.clone());
    let routes = status::routes(service.clone())
        .add_service(health_service)
        .add_service(InterceptedService::new(pd, mark_connection_busy))
        .add_service(InterceptedService::new(PlacementServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(MonitoringServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(RecoveryServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(ConditionsServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(DeadlocksServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(KvServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(ClusterServer::new(service.clone()), mark_connection_busy))
        .add_service(InterceptedService::new(recovery, mark_connection_busy));
    let routes = routes.into_axum_router().layer(axum::middleware::from_fn_with_state(hosts, guard));
    let server = Server::builder()
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .timeout(REQUEST_TIMEOUT)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        // Browsers and Prometheus use HTTP/1.
        .accept_http1(true)
        .add_routes(routes.into())
        .serve_with_incoming_shutdown(security.incoming(listener, connection_limit), async {
            drop(ended.await);
        });
    let mut server = tokio::spawn(server);
    tokio::spawn(events::log_until(service.clone(), stopped.clone()));
    let outcome = tokio::select! {
        _ = stopped.wait_for(|stopped| *stopped) => None,
        ended = &mut scheduler_task => Some(ended?),
        served = &mut server => return Ok(served??),
        never = report_stalls(&service, &health) => match never {},
        never = security.monitor_expiry() => match never {},
        never = service.report_as_standby(), if security.is_tls() => match never {},
    };
    log::info!("stopping");
    health.set_not_serving::<PdServer<Service>>().await;
    drop(end);
    // Ending the leadership also closes the timestamp and heartbeat streams.
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => scheduler_task.await?,
    };
    drop(service);
    if tokio::time::timeout(GRACE, &mut server).await.is_err() {
        server.abort();
        drop(server.await);
    }
    outcome
}

/// Shows each stall of the scheduler in the gRPC health service and in the log.
async fn report_stalls(service: &Service, health: &HealthReporter) -> ! {
    let mut was_stalled = false;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let is_stalled = service.storage_health().is_stalled();
        if std::mem::replace(&mut was_stalled, is_stalled) == is_stalled {
            continue;
        }
        let status = if is_stalled { ServingStatus::NotServing } else { ServingStatus::Serving };
        for name in ["", PdServer::<Service>::NAME] {
            health.set_service_status(name, status).await;
        }
        // The log may be on the disk that hangs.
        tokio::task::spawn_blocking(move || match is_stalled {
            true => log::error!("{STALLED}"),
            false => log::info!("The scheduler is no longer stalled."),
        });
    }
}

/// Returns a random cluster id. It is not 0, and its top bit is clear so that it fits a signed integer.
fn new_cluster_id() -> u64 {
    let random = RandomState::new().build_hasher().finish();
    (random >> 1).max(1)
}
