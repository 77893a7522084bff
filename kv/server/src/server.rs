//! The start-up and graceful shutdown of a store.
//!
//! | step | start-up | shutdown |
//! |---|---|---|
//! | 1 | binds both addresses, and serves the status page | `/healthz` and the health service report *stopping* |
//! | 2 | opens the `Backend`: engines, raftstore, first region | transfers leadership, and redirects clients to the new leaders |
//! | 3 | serves requests and messages from other stores | finishes requests in flight, then closes the streams of other stores |
//! | 4 | | stops the raftstore, then fsyncs and closes the engines |
//!
//! A store serves no request until start-up is complete. After a fatal error in any phase, it stops without
//! sending further responses. Steps 2 and 3 of the shutdown together take at most `shutdown_grace_ms`.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use axum::http::Uri;
use kv::service::KvService;
use rpc::controlpb::control_server::ControlServer;
use rpc::controlpb::maintenance_server::MaintenanceServer;
use rpc::recoverypb::store_recovery_server::StoreRecoveryServer;
use rpc::served::tikv_server::TikvServer;
use runtime::address;
use runtime::connections::ConnectionLimit;
use runtime::hosts::AllowedHosts;
use runtime::program::permanent;
use runtime::tls::Security;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tonic::codec::CompressionEncoding;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Router;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::backend::Backend;
use crate::config::{Addresses, Config};
use crate::descriptors::Shares;
use crate::directory;
use crate::failure::{classify_start_error, fatal_error};
use crate::garbage::Collector;
use crate::metrics::Metrics;
use crate::periodic::Periodic;
use crate::service::{
    CommandStreams, InFlightRequests, LongReads, OffThread, ReadPools, RequestMemoryLayer,
    ResponseMemoryLayer, SchedulerOracle, Service, TimeoutLayer,
};
use crate::stall::Stall;
use crate::status::{self, Board, Disk, SERVING, Status};
use crate::stopping::{self, Stop, Stopping};

/// The HTTP/2 flow-control window of one stream, such as Raft messages or a snapshot, in bytes.
const STREAM_WINDOW: u32 = 2 << 20;
/// The HTTP/2 flow-control window of a whole connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// The interval between keep-alive pings on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a connection is closed if a keep-alive ping gets no response.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of connections to the status page.
const STATUS_CONNECTIONS_MAX: usize = 16;
/// During shutdown, the time without requests after which clients are assumed to have moved to other stores.
const IDLE_TIME: Duration = Duration::from_millis(250);
/// The maximum time that a shutdown waits for clients to move to other stores.
const IDLE_WAIT_MAX: Duration = Duration::from_millis(2000);
/// The interval between checks for requests in flight during shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a store that has had a fatal error waits for its threads to finish. The wait is limited because
/// they may be blocked forever.
const FAILED_CLOSE_MAX: Duration = Duration::from_secs(2);

/// A handle to a serving store. The store runs until it is stopped or has a fatal error.
pub struct Running {
    /// The address on which the store listens for clients and other stores.
    pub addr: SocketAddr,
    /// The address of the status page, if it is enabled.
    pub status_addr: Option<SocketAddr>,
    /// The store's shared status record. It holds the store's identity, its peers, recent events, and whether
    /// the store is starting, serving or stopping.
    pub board: Arc<Board>,
    stop: Stop,
    task: JoinHandle<Result<()>>,
}

/// Starts a store, and returns when it serves requests. In a new cluster, that needs all initial stores to be
/// running. Dropping the future cancels the start-up, but a thread that is blocked on the disk may outlive
/// it.
///
/// # Errors
/// The configuration, an address or the directory is unusable, or a database fails during start-up. The
/// certificate must be valid for the store's advertised address.
pub fn start(config: Config) -> impl Future<Output = Result<Running>> {
    // Without the box, each crate that awaits this future would compile the whole server again.
    Box::pin(launch(config)) as Pin<Box<dyn Future<Output = _> + Send>>
}

async fn launch(config: Config) -> Result<Running> {
    config.validate()?;
    let security = config.security.load().map_err(permanent)?;
    let listener = bind(&config.server.addr, "addr").await?;
    let addr = listener.local_addr()?;
    let store = config.server.advertise_addr.clone().unwrap_or_else(|| addr.to_string());
    let security = security.for_server(&store).map_err(permanent)?;
    directory::claim(&config.server.path, config.server.standalone).map_err(permanent)?;
    let (board, metrics) = (Arc::new(Board::with_security(security.clone())), Arc::new(Metrics::default()));
    let ((stop, stopping), (close, closing)) = (stopping::channel(), stopping::channel());
    tokio::spawn(monitor_certificates(security.clone(), closing.clone()));
    let status_addr = serve_status(&config, &security, &board, &metrics, closing.clone()).await?;
    let status = status_addr.map(|addr| address::advertised(addr, &store)).unwrap_or_default();
    let addresses = Addresses { store, status };
    let watchdog = board.stall.start_watchdog()?;
    let context = StoreContext { config, security, board: board.clone(), metrics, _watchdog: watchdog };
    let backend = context.open(addresses, closing).await.map_err(classify_start_error)?;
    let task = tokio::spawn(context.run(listener, backend, stopping, close));
    Ok(Running { addr, status_addr, board, stop, task })
}

impl Running {
    /// Shuts down gracefully: transfers leadership, finishes requests in flight, and closes the databases.
    ///
    /// # Errors
    /// The store had a fatal error before or during the shutdown.
    pub async fn stop(self) -> Result<()> {
        self.stop.stop();
        self.task.await?
    }

    /// Waits until the store stops by itself.
    ///
    /// # Errors
    /// The fatal error that stopped the store.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.task).await?
    }
}

async fn monitor_certificates(security: Security, closing: Stopping) {
    tokio::select! {
        () = closing.wait() => {}
        never = security.monitor_expiry() => match never {},
    }
}

async fn bind(addr: &str, option: &str) -> Result<TcpListener> {
    TcpListener::bind(addr).await.with_context(|| {
        format!("cannot listen on {addr}: choose another {option}, or stop the process that uses it")
    })
}

async fn serve_status(
    config: &Config,
    security: &Security,
    board: &Arc<Board>,
    metrics: &Arc<Metrics>,
    closing: Stopping,
) -> Result<Option<SocketAddr>> {
    if config.server.status_addr.is_empty() {
        return Ok(None);
    }
    let listener = bind(&config.server.status_addr, "status_addr").await?;
    let addr = listener.local_addr()?;
    let disk = Disk { path: config.server.path.clone(), reserve_bytes: config.server.reserve_bytes };
    let status = Status {
        board: board.clone(),
        metrics: metrics.clone(),
        started: Instant::now(),
        disk: Arc::new(disk),
    };
    let listener = status::Listener {
        addr,
        incoming: security.incoming(listener, ConnectionLimit::new(STATUS_CONNECTIONS_MAX)),
    };
    let pages = {
        let server = &config.server;
        let advertised = server.advertise_addr.as_deref().unwrap_or_default();
        let hosts = AllowedHosts::new(&[&server.addr, &server.status_addr, advertised]);
        let check = axum::middleware::from_fn_with_state(hosts, status::check_host);
        axum::serve(listener, status::router(status).layer(check))
    };
    tokio::spawn(async move {
        tokio::select! {
            served = pages => match served {
                Ok(()) => log::warn!("the status page's server has stopped"),
                Err(error) => log::warn!("the status page's server has stopped: {error}"),
            },
            () = closing.wait() => {}
        }
    });
    Ok(Some(addr))
}

/// The configuration, TLS settings, status and metrics of a store. Unlike the storage backend, they exist
/// from the beginning of start-up to the end of shutdown.
struct StoreContext {
    config: Config,
    security: Security,
    board: Arc<Board>,
    metrics: Arc<Metrics>,
    _watchdog: Periodic,
}

impl StoreContext {
    /// Opens the store's storage. `addresses` are the addresses at which others can reach the store. The
    /// storage's background tasks run until `closing` fires.
    ///
    /// Opening can block on the disk. It therefore runs on a separate task, so that the caller can still
    /// react to a shutdown signal.
    async fn open(&self, addresses: Addresses, closing: Stopping) -> Result<Backend> {
        let (config, board, metrics) = (self.config.clone(), self.board.clone(), self.metrics.clone());
        let security = self.security.clone();
        // Dropping the set aborts the task.
        let mut open_task = JoinSet::new();
        open_task.spawn(async move {
            Backend::open(&config, security, &addresses, board, metrics, closing).await
        });
        self.until_fatal_error(open_task.join_next()).await?.expect("the set holds one task")?
    }

    /// Serves requests until shutdown or a fatal error, then closes the backend.
    async fn run(
        self,
        listener: TcpListener,
        backend: Backend,
        stopping: Stopping,
        close: Stop,
    ) -> Result<()> {
        let requests_in_flight = Arc::new(InFlightRequests::default());
        let requests = self.build_kv_service(&backend);
        let (health, health_service) = tonic_health::server::health_reporter();
        health.set_serving::<TikvServer<Service>>().await;
        let (end, serving_ended) = stopping::channel();
        let pools = ReadPools::new(&requests, backend.storage());
        let maintenance = backend.maintenance(self.config.server.path.clone(), pools.raw_writes.clone());
        let service = self.service(&backend, pools, &requests_in_flight, serving_ended.clone());
        let router =
            self.server().add_routes(unsupported_routes()).add_service(service).add_service(health_service);
        let router = router.add_optional_service(backend.control().map(ControlServer::from_arc));
        let router = router.add_optional_service(backend.recovery().map(StoreRecoveryServer::from_arc));
        let router = router.add_service(MaintenanceServer::new(maintenance));
        self.collect_garbage(&backend, requests, serving_ended.clone());
        let mut server = tokio::spawn(self.serve(router, listener, serving_ended));
        self.board.set_phase(SERVING);
        let mut outcome = tokio::select! {
            outcome = wait_for_shutdown(&mut server, &self.board, stopping) => outcome,
            never = report_stalls(&self.board.stall, &health) => match never {},
        };
        self.board.set_phase("stopping");
        health.set_not_serving::<TikvServer<Service>>().await;
        if outcome.is_ok() {
            let grace = Duration::from_millis(self.config.server.shutdown_grace_ms);
            let shutdown =
                shut_down_gracefully(&backend, &requests_in_flight, &end, &close, &mut server, grace);
            outcome = self.until_fatal_error(shutdown).await;
        }
        end.stop();
        close.stop();
        server.abort();
        match outcome {
            Ok(()) => self.until_fatal_error(backend.close(true)).await?,
            // Write nothing more, because the state of the disk is unknown.
            failed => {
                // Ignore errors from closing, and report the original failure.
                drop(tokio::time::timeout(FAILED_CLOSE_MAX, backend.close(false)).await);
                failed
            }
        }
    }

    /// Waits for the future `step` and returns its result. Returns an error instead if the store has a fatal
    /// error first.
    async fn until_fatal_error<T>(&self, step: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            reason = self.board.failed() => Err(fatal_error(&self.board, &reason)),
            done = step => Ok(done),
        }
    }

    fn server(&self) -> Server {
        Server::builder()
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_concurrent_streams(self.config.server.requests_per_connection_max)
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
    }

    /// Creates the service that executes raw and transactional requests.
    fn build_kv_service(&self, backend: &Backend) -> KvService {
        let storage = Arc::new(OffThread::new(backend.storage()));
        let requests = KvService::with_limits(storage, self.config.service_limits());
        let requests = requests.with_safe_point(self.board.safe_point.clone());
        match backend.control() {
            Some(control) => requests.with_oracle(Arc::new(SchedulerOracle::new(control.pd()))),
            None => requests,
        }
    }

    fn collect_garbage(&self, backend: &Backend, requests: KvService, stopping: Stopping) {
        let Some(control) = backend.control() else { return };
        let collector = Collector {
            pd: control.pd(),
            board: self.board.clone(),
            service: requests.with_storage(Arc::new(LongReads::new(backend.storage()))),
            life_ms: self.config.server.version_life_ms,
        };
        tokio::spawn(collector.run(stopping));
    }

    fn service(
        &self,
        backend: &Backend,
        pools: ReadPools,
        requests_in_flight: &Arc<InFlightRequests>,
        serving_ended: Stopping,
    ) -> TimeoutLayer<ResponseMemoryLayer<RequestMemoryLayer<TikvServer<Service>>>> {
        let timeout = Duration::from_millis(self.config.server.request_timeout_ms);
        let admission = backend.admission(serving_ended.clone());
        let commands = CommandStreams {
            requests_max: self.config.server.requests_per_connection_max as usize,
            stopping: serving_ended,
        };
        let service = Service::new(
            pools,
            backend.streams(),
            backend.control(),
            self.metrics.clone(),
            timeout,
            commands,
        );
        let service = service.with_commit_counter(self.board.one_phase_commits.clone());
        let service = TikvServer::new(service.with_admission(admission))
            .max_decoding_message_size(self.config.server.request_bytes_max)
            .max_encoding_message_size(usize::MAX)
            .accept_compressed(CompressionEncoding::Gzip);
        // A request gets one `timeout` to arrive, and another to be executed.
        let service = RequestMemoryLayer::new(service, self.config.server.requests_bytes_max);
        TimeoutLayer::new(ResponseMemoryLayer(service), requests_in_flight.clone(), timeout * 2)
    }

    fn serve(
        &self,
        router: Router,
        listener: TcpListener,
        serving_ended: Stopping,
    ) -> impl Future<Output = Result<(), tonic::transport::Error>> + Send + 'static {
        let connections_max = Shares::of_this_process(self.config.server.connections_max).connections;
        log::info!("accepting up to {connections_max} connections");
        let incoming = self.security.incoming(listener, ConnectionLimit::new(connections_max));
        router.serve_with_incoming_shutdown(incoming, async move { serving_ended.wait().await })
    }
}

/// Returns fallback routes without any gRPC service. They respond to every call with an error that says that
/// the called method is not supported.
fn unsupported_routes() -> Routes {
    let respond = async |uri: Uri| rpc::unsupported::status(uri.path()).into_http::<axum::body::Body>();
    axum::Router::new().fallback(respond).into()
}

/// Makes the gRPC health service report *not serving* whenever the store is stalled.
async fn report_stalls(stall: &Stall, health: &HealthReporter) -> ! {
    let report = async |status| {
        // The empty name stands for the whole server. TiKV's clients ask for it.
        for service in ["", <TikvServer<Service> as NamedService>::NAME] {
            health.set_service_status(service, status).await;
        }
    };
    loop {
        stall.wait_for_stall().await;
        report(ServingStatus::NotServing).await;
        stall.wait_for_progress().await;
        report(ServingStatus::Serving).await;
    }
}

/// Waits for the request to shut down. Returns an error if the store or its gRPC server fails first.
async fn wait_for_shutdown(
    server: &mut JoinHandle<Result<(), tonic::transport::Error>>,
    board: &Board,
    stopping: Stopping,
) -> Result<()> {
    tokio::select! {
        () = stopping.wait() => Ok(()),
        reason = board.failed() => Err(fatal_error(board, &reason)),
        served = server => {
            let cause = match served {
                Ok(Ok(())) => anyhow!("the server task exited without an error or a shutdown request"),
                Ok(Err(error)) => anyhow::Error::new(error),
                Err(error) => anyhow::Error::new(error),
            };
            Err(anyhow!("the gRPC server stopped unexpectedly: {cause:#}"))
        }
    }
}

/// Shuts the store down gracefully within the time `grace`, so that every request gets a response:
///
/// 1. Transfers the leadership of the store's regions, and gives clients time to move to the new leaders.
/// 2. Stops the gRPC server from taking new requests, by firing the signal `end`.
/// 3. Waits for the requests in flight, which `requests_in_flight` counts, to finish.
/// 4. Closes the Raft streams from other stores, by firing the signal `close`.
/// 5. Waits for the gRPC server's task, `server`, to exit.
///
/// The Raft streams stay open until step 4 because pending writes need them. This store can respond to a
/// write only after the new leader has told it that the write is committed.
async fn shut_down_gracefully(
    backend: &Backend,
    requests_in_flight: &InFlightRequests,
    end: &Stop,
    close: &Stop,
    server: &mut JoinHandle<Result<(), tonic::transport::Error>>,
    grace: Duration,
) {
    let deadline = Instant::now() + grace;
    if backend.transfer_leaders(grace / 2).await {
        // Keep serving for a while. A client that gets `NotLeader` moves to the new leader, but one whose
        // connection is closed does not know the outcome of its request.
        wait_until_idle(requests_in_flight, deadline.min(Instant::now() + IDLE_WAIT_MAX)).await;
        // A transfer that was already in flight, or an election, may have made this store a leader again.
        backend.transfer_leaders(deadline.saturating_duration_since(Instant::now()) / 2).await;
    }
    end.stop();
    while requests_in_flight.any_in_flight() && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    close.stop();
    let time_left = deadline.saturating_duration_since(Instant::now());
    if tokio::time::timeout(time_left, server).await.is_err() {
        log::warn!("shutting down although requests are still in flight after {} ms", grace.as_millis());
    }
}

/// Waits until the store has had no request in flight for `IDLE_TIME`, or until `deadline`.
async fn wait_until_idle(requests_in_flight: &InFlightRequests, deadline: Instant) {
    let (mut request_count, mut idle_since) = (requests_in_flight.started(), Instant::now());
    while Instant::now() < deadline && idle_since.elapsed() < IDLE_TIME {
        tokio::time::sleep(POLL_INTERVAL).await;
        if requests_in_flight.any_in_flight() || requests_in_flight.started() != request_count {
            (request_count, idle_since) = (requests_in_flight.started(), Instant::now());
        }
    }
}
