//! The process: what is started in which order, and how it stops.
//!
//! | order | starting | stopping |
//! |---|---|---|
//! | 1 | both addresses are bound, the status page is up | `/healthz` and the health service say *stopping* |
//! | 2 | engines, raftstore, its first region: the [`Backend`] | other stores take over what this one leads; clients are sent to them |
//! | 3 | requests and messages of other stores are served | open requests finish, then the streams of other stores end |
//! | 4 | | the raftstore stops, the engines are synced and closed |
//!
//! Nobody can reach a store that is not complete. A store that fails, in whatever state, stops by itself, without another answer.
//! Steps 2 and 3 of stopping together take `shutdown_grace_ms` at the most.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use kv::service::KvService;
use rpc::controlpb::control_server::ControlServer;
use rpc::recoverypb::store_recovery_server::StoreRecoveryServer;
use rpc::tikvpb::tikv_server::TikvServer;
use runtime::address;
use runtime::connections::{self, Seats};
use runtime::hosts::AllowedHosts;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tonic::transport::Server;
use tonic::transport::server::Router;

use crate::backend::Backend;
use crate::config::Config;
use crate::descriptors::Shares;
use crate::directory;
use crate::garbage::Collector;
use crate::metrics::Metrics;
use crate::service::{Coming, CommandStreams, Gate, Held, LongReads, OffThread, Service, Ways, Work};
use crate::status::{self, Board, Disk, SERVING, Seated, Status};
use crate::stopping::{self, Stop, Stopping};

// Release 03cb27d had this here.
#[doc(hidden)]
pub use crate::config::Addresses;

/// HTTP/2 windows: a stream of raft messages, or of a snapshot, may have so much on its way.
const STREAM_WINDOW: u32 = 2 << 20;
/// The same for a whole connection.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// A silent connection is asked whether it is still alive so often, …
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// … and given up if it does not answer for so long.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections to the status page.
const STATUS_CONNECTIONS_MAX: usize = 16;
/// Clients have gone elsewhere when no request has come for so long, …
const QUIET: Duration = Duration::from_millis(250);
/// … or at the latest after this.
const QUIET_MAX: Duration = Duration::from_millis(2000);
/// Wait between looks at what is under way.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
/// A store that has failed waits so long for threads that may wait for ever.
const FAILED_CLOSE_MAX: Duration = Duration::from_secs(2);

/// A store that serves. Stops when it is told to, or when it cannot go on.
pub struct Running {
    /// Where it listens for clients and other stores.
    pub addr: SocketAddr,
    /// Where its status page is.
    pub status_addr: Option<SocketAddr>,
    /// What is known of it.
    pub board: Arc<Board>,
    stop: Stop,
    ended: JoinHandle<Result<()>>,
}

/// Starts a store, and returns when it serves. In a new cluster that is when all its stores have been started. Dropped before
/// that, it gives up; a thread that waits for the disk may outlive it.
///
/// # Errors
/// A configuration, an address or a directory that cannot be used, a database that fails meanwhile: the message says what to do.
pub async fn start(config: Config) -> Result<Running> {
    config.validate()?;
    let listener = bind(&config.server.addr, "addr").await?;
    let addr = listener.local_addr()?;
    directory::claim(&config.server.path, config.server.standalone)?;
    let (board, metrics) = (Arc::new(Board::default()), Arc::new(Metrics::default()));
    let ((stop, stopping), (close, closing)) = (stopping::channel(), stopping::channel());
    let status_addr = serve_status(&config, &board, &metrics, closing.clone()).await?;
    let store = config.server.advertise_addr.clone().unwrap_or_else(|| addr.to_string());
    let status = status_addr.map(|addr| address::told(addr, &store)).unwrap_or_default();
    let addresses = Addresses { store, status };
    let parts = Parts { config, board: board.clone(), metrics };
    let backend = parts.open(addresses, closing).await?;
    let ended = tokio::spawn(parts.run(listener, backend, stopping, close));
    Ok(Running { addr, status_addr, board, stop, ended })
}

impl Running {
    /// Hands over, lets open requests finish, then closes everything.
    ///
    /// # Errors
    /// What made the store stop before it was told to, or fail while it stopped.
    pub async fn stop(self) -> Result<()> {
        self.stop.stop();
        self.ended.await?
    }

    /// Waits until the store stops by itself.
    ///
    /// # Errors
    /// What made it stop.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.ended).await?
    }
}

async fn bind(addr: &str, option: &str) -> Result<TcpListener> {
    let bound = TcpListener::bind(addr).await;
    bound.with_context(|| format!("cannot listen on {addr}: choose another {option}, or stop who has it"))
}

async fn serve_status(
    config: &Config,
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
    let listener = Seated { listener, seats: Seats::new(STATUS_CONNECTIONS_MAX) };
    let pages = {
        let server = &config.server;
        let advertised = server.advertise_addr.as_deref().unwrap_or_default();
        let hosts = AllowedHosts::new(&[&server.addr, &server.status_addr, advertised]);
        let check = axum::middleware::from_fn_with_state(hosts, status::check_host);
        axum::serve(listener, status::router(status).layer(check))
    };
    tokio::spawn(async move {
        tokio::select! {
            served = pages => log::warn!("the status page is gone: {served:?}"),
            () = closing.wait() => {}
        }
    });
    Ok(Some(addr))
}

/// What all states of a store have.
struct Parts {
    config: Config,
    board: Arc<Board>,
    metrics: Arc<Metrics>,
}

impl Parts {
    /// Opens the backend, on a task of its own: it may wait for the disk, and the caller has to hear signals meanwhile.
    async fn open(&self, addresses: Addresses, closing: Stopping) -> Result<Backend> {
        let (config, board, metrics) = (self.config.clone(), self.board.clone(), self.metrics.clone());
        // Dropped, it ends the task.
        let mut opening = JoinSet::new();
        opening.spawn(async move { Backend::open(&config, &addresses, board, metrics, closing).await });
        tokio::select! {
            biased;
            reason = self.board.failed() => Err(cannot_go_on(&reason)),
            Some(opened) = opening.join_next() => opened?,
        }
    }

    /// Serves until the end, and closes everything.
    async fn run(
        self,
        listener: TcpListener,
        backend: Backend,
        stopping: Stopping,
        close: Stop,
    ) -> Result<()> {
        let work = Arc::new(Work::default());
        let requests = self.requests(&backend);
        let (health, health_service) = tonic_health::server::health_reporter();
        health.set_serving::<TikvServer<Service>>().await;
        let (end, ended) = stopping::channel();
        let service = self.service(&backend, &requests, &work, ended.clone());
        let router = self.server().add_service(service).add_service(health_service);
        let router = router.add_optional_service(backend.control().map(ControlServer::from_arc));
        let router = router.add_optional_service(backend.recovery().map(StoreRecoveryServer::from_arc));
        self.collect_garbage(&backend, requests, ended.clone());
        let mut server = tokio::spawn(self.serve(router, listener, ended));
        self.board.set_phase(SERVING);
        let mut outcome = wait_for_the_end(&mut server, &self.board, stopping).await;
        self.board.set_phase("stopping");
        health.set_not_serving::<TikvServer<Service>>().await;
        if outcome.is_ok() {
            let grace = Duration::from_millis(self.config.server.shutdown_grace_ms);
            let winding_down = wind_down(&backend, &work, &end, &close, &mut server, grace);
            outcome = self.unless_it_fails(winding_down).await;
        }
        end.stop();
        close.stop();
        server.abort();
        match outcome {
            Ok(()) => self.unless_it_fails(backend.close(true)).await?,
            // Nothing more is written: nobody knows what is on the disk.
            failed => {
                // Whatever is to be said of it, the first reason counts.
                drop(tokio::time::timeout(FAILED_CLOSE_MAX, backend.close(false)).await);
                failed
            }
        }
    }

    /// What `step` comes to; an error if the store fails before.
    async fn unless_it_fails<T>(&self, step: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            reason = self.board.failed() => Err(cannot_go_on(&reason)),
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

    /// Answers what is asked of the data.
    fn requests(&self, backend: &Backend) -> KvService {
        let storage = Arc::new(OffThread::new(backend.storage()));
        let requests = KvService::with_limits(storage, self.config.service_limits());
        requests.set_safe_point(backend.safe_point());
        requests
    }

    fn collect_garbage(&self, backend: &Backend, requests: KvService, stopping: Stopping) {
        let Some(control) = backend.control() else { return };
        let collector = Collector {
            pd: control.pd(),
            board: self.board.clone(),
            service: requests.by_way_of(Arc::new(LongReads::new(backend.storage()))),
            life_ms: self.config.server.version_life_ms,
        };
        tokio::spawn(collector.run(stopping));
    }

    fn service(
        &self,
        backend: &Backend,
        requests: &KvService,
        work: &Arc<Work>,
        ended: Stopping,
    ) -> Gate<Held<Coming<TikvServer<Service>>>> {
        let timeout = Duration::from_millis(self.config.server.request_timeout_ms);
        let ways = Ways::new(requests, backend.storage());
        let admission = backend.admission(ended.clone());
        let commands = CommandStreams {
            requests_max: self.config.server.requests_per_connection_max as usize,
            stopping: ended,
        };
        let service =
            Service::new(ways, backend.streams(), backend.control(), self.metrics.clone(), timeout, commands);
        let service = TikvServer::new(service.with_admission(admission))
            .max_decoding_message_size(self.config.server.request_bytes_max)
            .max_encoding_message_size(usize::MAX);
        // As long to come as to be answered.
        let service = Coming::new(service, self.config.server.requests_bytes_max);
        Gate::new(Held(service), work.clone(), timeout * 2)
    }

    fn serve(
        &self,
        router: Router,
        listener: TcpListener,
        ended: Stopping,
    ) -> impl Future<Output = Result<(), tonic::transport::Error>> + Send + 'static {
        let seats = Shares::of_this_process(self.config.server.connections_max).connections;
        log::info!("there is room for {seats} connections");
        let incoming = connections::incoming(listener, Seats::new(seats));
        router.serve_with_incoming_shutdown(incoming, async move { ended.wait().await })
    }
}

fn cannot_go_on(reason: &str) -> anyhow::Error {
    anyhow!("the store cannot go on: {reason}")
}

/// Returns when the store is told to stop; an error if it cannot go on.
async fn wait_for_the_end(
    server: &mut JoinHandle<Result<(), tonic::transport::Error>>,
    board: &Board,
    stopping: Stopping,
) -> Result<()> {
    tokio::select! {
        () = stopping.wait() => Ok(()),
        reason = board.failed() => Err(cannot_go_on(&reason)),
        served = server => Err(anyhow!("the gRPC server ended: {served:?}")),
    }
}

/// Takes leave, in the order in which nobody is left without an answer: what was proposed here is answered here, once it has
/// been committed by the next leader, which takes the streams of the other stores.
async fn wind_down(
    backend: &Backend,
    work: &Work,
    end: &Stop,
    close: &Stop,
    server: &mut JoinHandle<Result<(), tonic::transport::Error>>,
    grace: Duration,
) {
    let deadline = Instant::now() + grace;
    if backend.hand_over(grace / 2).await {
        // A client that is told who leads has gone; one that finds its connection closed does not know what became of its request.
        quiet(work, deadline.min(Instant::now() + QUIET_MAX)).await;
    }
    end.stop();
    while work.is_open() && Instant::now() < deadline {
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    close.stop();
    let rest = deadline.saturating_duration_since(Instant::now());
    if tokio::time::timeout(rest, server).await.is_err() {
        log::warn!("requests are still open after {} ms", grace.as_millis());
    }
}

/// Waits until no request is open, and none has come for a while.
async fn quiet(work: &Work, deadline: Instant) {
    let (mut begun, mut since) = (work.begun(), Instant::now());
    while Instant::now() < deadline && since.elapsed() < QUIET {
        tokio::time::sleep(LOOK_AGAIN).await;
        if work.is_open() || work.begun() != begun {
            (begun, since) = (work.begun(), Instant::now());
        }
    }
}
