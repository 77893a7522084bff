//! Helpers that the server's tests share.

#![allow(dead_code)]

pub mod certificates;
pub mod cluster;
pub mod killing;
pub mod one_store;
pub mod preload;
pub mod processes;
pub mod proxy;
pub mod raw_codec;
pub mod site;
pub mod wait;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use kv::service::KvService;
use kv::storage::Storage;
use launcher::Process;
use rpc::served::tikv_server::TikvServer;
use scheduler_server::server as scheduler;
use server::config::Config;
use server::service::{CommandStreams, ReadPools, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Server};
use tools::local::{LocalCluster, Programs, Scheduler};

/// Loopback, and a port that the system chooses.
pub const ANY_PORT: &str = "127.0.0.1:0";

/// Returns a reserved address, at which a server can start again after it has stopped.
pub fn free_address() -> String {
    launcher::free_addresses(1).unwrap()[0].to_string()
}

/// Configuration of a store without Raft.
pub fn standalone(path: &Path) -> Config {
    let mut config = Config::default();
    config.server.addr = ANY_PORT.to_owned();
    config.server.status_addr = ANY_PORT.to_owned();
    config.server.path = path.to_owned();
    config.server.standalone = true;
    config
}

/// Returns the options of a scheduler on any port, with its state below `dir` and `replicas` replicas per
/// region. It lets a store register at a new address at once.
pub fn scheduler_options(dir: &Path, replicas: usize) -> scheduler::Options {
    scheduler::Options {
        addr: ANY_PORT.to_owned(),
        advertise_addr: None,
        state: scheduler::State::Directory(dir.join("scheduler")),
        replicas,
        store_dead_after: Duration::ZERO,
        security: Default::default(),
        rebuild: None,
        placement: scheduler::placement::Options::default(),
    }
}

/// Starts `count` stores as processes, each with `flags`, for the scheduler that runs at `scheduler`.
pub fn start_stores(scheduler: SocketAddr, dir: &Path, count: usize, flags: &[&str]) -> LocalCluster {
    let store = env!("CARGO_BIN_EXE_tinykv-server").into();
    let programs = Programs { store, scheduler: Scheduler::At(scheduler) };
    tokio::task::block_in_place(|| LocalCluster::start(programs, dir, count, flags)).unwrap()
}

/// Starts a store as a process on any port, with its data in `path` and without a status page.
pub fn spawn_store(path: &Path, flags: &[&str]) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tinykv-server"));
    command.args(["--addr", ANY_PORT, "--status-addr", "", "--path"]).arg(path).args(flags);
    Process::spawn(&mut command, &path.with_extension("log")).unwrap()
}

/// Returns the thread pools on which a gRPC service runs its reads of `storage`.
pub fn read_pools(storage: Arc<dyn Storage>) -> ReadPools {
    ReadPools::new(&KvService::new(storage.clone()), storage)
}

/// Returns placeholder settings for the streaming RPC `BatchCommands`, for tests that never call that RPC.
pub fn unused_command_streams() -> CommandStreams {
    let (_, stopping) = server::stopping::channel();
    CommandStreams { requests_max: 1, stopping }
}

/// Serves `service` on any port until the current runtime ends, and returns its address.
pub async fn serve(service: Service) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind(ANY_PORT).await.unwrap();
    let addr = listener.local_addr().unwrap();
    let server = Server::builder().add_service(TikvServer::new(service));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    addr
}

/// Opens a gRPC connection to `addr`.
pub async fn channel(addr: impl Display) -> Channel {
    Channel::from_shared(format!("http://{addr}")).unwrap().connect().await.unwrap()
}

/// Asserts that `text` contains each of `parts`.
#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
}

/// Fetches `path` over HTTP, and returns the status code and the body.
pub async fn http(addr: SocketAddr, path: &str) -> (u16, String) {
    let mut socket = tokio::net::TcpStream::connect(addr).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// A deterministic RNG: a linear congruential generator.
pub struct Rng(pub u64);

impl Rng {
    /// Returns a random number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }
}
