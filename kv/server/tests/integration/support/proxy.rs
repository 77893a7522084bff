//! A TCP proxy between a store and its clients, which can slow down, silence or close their connections.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use server::config::Config;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{ANY_PORT, free_address};

/// A proxy that runs until its runtime ends.
#[derive(Default)]
pub struct Proxy {
    /// The address that clients connect to.
    pub addr: String,
    store_addr: String,
    /// The bandwidth of each connection in each direction, if it is limited.
    bytes_per_second: Option<u32>,
    /// One task for each connection that was accepted.
    connections: Mutex<JoinSet<std::io::Result<()>>>,
    /// The number of connections, from the first on, that forward nothing.
    silent: AtomicUsize,
    /// The indexes of the connections that have not ended.
    open: Mutex<BTreeSet<usize>>,
}

impl Proxy {
    /// Starts a proxy for the store that [`Proxy::configure`] sets up.
    pub async fn start(bytes_per_second: Option<u32>) -> Arc<Proxy> {
        Proxy::start_for(free_address(), bytes_per_second).await
    }

    /// Starts a proxy for the server at `store_addr`.
    pub async fn start_for(store_addr: String, bytes_per_second: Option<u32>) -> Arc<Proxy> {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let proxy = Arc::new(Proxy { addr, store_addr, bytes_per_second, ..Proxy::default() });
        let accepting = proxy.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut connections = accepting.connections.lock().unwrap();
                let index = connections.len();
                accepting.open.lock().unwrap().insert(index);
                let proxy = accepting.clone();
                connections.spawn(async move {
                    let result = proxy.serve(socket, index).await;
                    proxy.open.lock().unwrap().remove(&index);
                    result
                });
            }
        });
        proxy
    }

    /// Puts the store with `config` behind this proxy.
    pub fn configure(&self, config: &mut Config) {
        config.server.addr = self.store_addr.clone();
        config.server.advertise_addr = Some(self.addr.clone());
    }

    /// Returns the number of connections that were accepted.
    pub fn accepted(&self) -> usize {
        self.connections.lock().unwrap().len()
    }

    /// Makes the open connections forward nothing more. New ones work.
    pub fn silence(&self) {
        self.silent.store(self.accepted(), Ordering::SeqCst);
    }

    /// Returns whether the clients have closed all connections that were silenced.
    pub fn are_silent_connections_closed(&self) -> bool {
        !self.open.lock().unwrap().iter().any(|index| self.is_silent(*index))
    }

    fn is_silent(&self, index: usize) -> bool {
        index < self.silent.load(Ordering::SeqCst)
    }

    /// Closes all connections, and forgets them.
    pub async fn close(&self) {
        let mut connections = std::mem::take(&mut *self.connections.lock().unwrap());
        connections.shutdown().await;
    }

    async fn serve(&self, mut client: TcpStream, index: usize) -> std::io::Result<()> {
        let mut store = TcpStream::connect(&self.store_addr).await?;
        let ((from_client, to_client), (from_store, to_store)) = (client.split(), store.split());
        let responses = async {
            let result = self.forward(from_store, to_client, index).await;
            // A silent connection also hides that the store has closed it.
            if self.is_silent(index) { std::future::pending().await } else { result }
        };
        tokio::select! {
            result = self.forward(from_client, to_store, index) => result,
            result = responses => result,
        }
    }

    async fn forward(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
        index: usize,
    ) -> std::io::Result<()> {
        // A slow link delivers its bytes steadily. Long pauses between large chunks would look like a dead one.
        let mut buffer = vec![0; if self.bytes_per_second.is_some() { 16 << 10 } else { 64 << 10 }];
        while let length @ 1.. = from.read(&mut buffer).await? {
            if self.is_silent(index) {
                continue;
            }
            if let Some(rate) = self.bytes_per_second {
                tokio::time::sleep(Duration::from_secs(length as u64) / rate).await;
            }
            to.write_all(&buffer[..length]).await?;
        }
        Ok(())
    }
}
