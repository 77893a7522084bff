//! Clients that write to all regions over connections from before the fault.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use client::{Client, Options};

use super::cluster::{Cluster, PREFIXES};
use crate::support::certificates::security;
use crate::support::site::until;

/// The time after which the writer gives up on one key, and continues with the next region.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(100);

/// The handle of the writing thread. Dropping it stops the thread.
pub struct Writer {
    stop: Sender<()>,
    thread: JoinHandle<Vec<String>>,
}

/// Connects a client to the leaders of all regions. Returns a function that writes a key with itself as its
/// value.
pub fn connect(
    cluster: &Cluster,
    timeout: Duration,
) -> impl FnMut(&str) -> Result<(), String> + Send + use<> {
    let security = cluster.authority.as_ref().map(|_| security(&cluster.site, "ca", "client"));
    let options = Options { timeout, ..Options::default() };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let mut client = until("the writer connects", || {
        let scheduler = cluster.site.address(2379);
        let connecting = Client::connect_with(scheduler, options, security.clone().unwrap_or_default());
        runtime.block_on(connecting).map_err(|error| error.to_string())
    });
    let mut put = move |key: &str| {
        runtime.block_on(client.put("", key.as_bytes(), key.as_bytes())).map_err(|error| error.to_string())
    };
    until("the writer knows the leaders", || PREFIXES.into_iter().try_for_each(&mut put));
    put
}

impl Writer {
    /// Starts a client that writes throughout a cell.
    pub fn start(cluster: &Cluster) -> Writer {
        let mut put = connect(cluster, WRITE_TIMEOUT);
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let keys = (0..).map(|n| format!("{}-{n}", PREFIXES[n % PREFIXES.len()]));
            keys.take_while(|_| stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout))
                .filter(|key| put(key).is_ok())
                .collect()
        });
        Writer { stop, thread }
    }

    /// Stops writing, and returns the keys whose writes were acknowledged. Each key is its own value.
    pub fn stop(self) -> Vec<String> {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}
