//! Finds the leader among the schedulers, and keeps a connection to it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::pdpb::{GetMembersRequest, GetMembersResponse};
use rpc::pdpb::pd_client::PdClient;
use runtime::tls::Security;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::error::{Error, Result};
use crate::keepalive::Keepalive;
use crate::per_runtime::PerRuntime;

/// The timeout for a response from the scheduler.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// The prefix of the error message with which a scheduler that is not the leader rejects requests.
const NOT_LEADER: &str = "not leader";

/// The last known scheduler leader and the connection to it. Clones share this state.
#[derive(Clone)]
pub(super) struct Leader {
    known_members: Arc<Mutex<Members>>,
    connection: Arc<PerRuntime<Option<Connection>>>,
    /// A channel that closes when the latest search for the leader ends.
    search: Arc<PerRuntime<Option<watch::Receiver<()>>>>,
    keepalive: Keepalive,
    pub(super) security: Security,
}

/// A scheduler's address, and a channel to it that connects on first use and reconnects after a failure.
type Connection = (Arc<str>, Channel);

struct Members {
    /// The addresses of all schedulers, both configured and discovered.
    addresses: Vec<String>,
    /// The address of the last known leader.
    address: Arc<str>,
    /// The settings for connecting to the last known leader.
    endpoint: Endpoint,
    /// Whether the leader may have changed, so that the next request must search for it first.
    needs_search: bool,
}

impl Leader {
    /// Creates a tracker of the scheduler leader. `urls` is a comma-separated list of scheduler addresses,
    /// any of which may be the leader.
    pub(super) fn new(urls: &str, security: Security) -> Result<Leader> {
        let mut addresses = Vec::new();
        for url in urls.split(',') {
            let address =
                security.address_of(url.trim()).map_err(|error| Error::Refused(error.to_string()))?;
            endpoint(address, &security)?;
            addresses.push(address.to_owned());
        }
        let address = addresses.first().cloned().unwrap_or_default();
        let (endpoint, needs_search) = (endpoint(&address, &security)?, addresses.len() > 1);
        let known_members = Members { addresses, address: address.into(), endpoint, needs_search };
        Ok(Leader {
            known_members: Arc::new(Mutex::new(known_members)),
            connection: Arc::default(),
            search: Arc::default(),
            keepalive: Keepalive::SCHEDULER,
            security,
        })
    }

    /// Returns a tracker with a connection of its own if operations with this `timeout` need other pings.
    pub(super) fn for_timeout(&self, timeout: Duration) -> Option<Leader> {
        let keepalive = Keepalive::SCHEDULER.within(timeout);
        (keepalive != self.keepalive).then(|| Leader {
            keepalive,
            connection: Arc::default(),
            ..self.clone()
        })
    }

    /// Returns the connection to the leader. If the leader may have changed, first waits for a search, which
    /// concurrent callers share.
    pub(super) async fn channel(&self) -> Channel {
        if self.lock().needs_search {
            let addresses = self.lock().addresses.clone();
            let mut search = self.search.with(|search| {
                search.take_if(|search| search.has_changed().is_err());
                search.get_or_insert_with(|| self.start_search(&addresses)).clone()
            });
            let _closed = search.changed().await;
        }
        let known_members = self.lock();
        self.connection.with(|connection| {
            connection.take_if(|(address, _)| *address != known_members.address);
            let endpoint =
                || self.keepalive.configure(known_members.endpoint.clone()).keep_alive_while_idle(true);
            let connect = || (known_members.address.clone(), self.security.connect_lazy(endpoint()));
            connection.get_or_insert_with(connect).1.clone()
        })
    }

    /// Starts a task that asks the schedulers at `addresses` for their leader. Returns a channel that closes
    /// when the task ends.
    fn start_search(&self, addresses: &[String]) -> watch::Receiver<()> {
        let mut pending = JoinSet::new();
        for endpoint in addresses.iter().filter_map(|address| endpoint(address, &self.security).ok()) {
            let endpoint = self.keepalive.configure(endpoint).timeout(self.keepalive.timeout);
            let mut client = PdClient::new(self.security.connect_lazy(endpoint));
            pending.spawn(async move { client.get_members(GetMembersRequest { header: None }).await });
        }
        let (leader, (running, search)) = (self.clone(), watch::channel(()));
        tokio::spawn(async move {
            while let Some(response) = pending.join_next().await {
                if let Ok(Ok(members)) = response
                    && leader.update_members(&members.into_inner())
                {
                    break;
                }
            }
            leader.lock().needs_search = false;
            drop(running);
        });
        search
    }

    /// Returns the address of the last known leader.
    pub(super) fn address(&self) -> Arc<str> {
        self.lock().address.clone()
    }

    /// Records that a request to the scheduler failed with `status`, so that the next request first looks up
    /// which scheduler leads. If only one scheduler is known, only a "not leader" error has this effect.
    pub(super) fn on_failure(&self, status: &Status) {
        let mut known_members = self.lock();
        known_members.needs_search |=
            known_members.addresses.len() > 1 || status.message().starts_with(NOT_LEADER);
    }

    /// Updates the known addresses and the leader from a `GetMembers` response. Returns whether the response
    /// names a leader.
    pub(super) fn update_members(&self, members: &GetMembersResponse) -> bool {
        let address = |member: &proto::pdpb::Member| {
            let url = member.client_urls.first()?;
            Some(url.split_once("://").map_or(url.as_str(), |(_, address)| address).to_owned())
        };
        let Some(leader) = members.leader.as_ref().and_then(address) else { return false };
        let mut known_members = self.lock();
        // With a single scheduler, keep the configured address, which may differ from the one that it
        // advertises.
        if known_members.addresses.len() == 1
            && members.members.len() < 2
            && *known_members.address != *leader
        {
            return true;
        }
        for other in members.members.iter().filter_map(address) {
            if !known_members.addresses.contains(&other) {
                known_members.addresses.push(other);
            }
        }
        if *known_members.address != *leader
            && let Ok(endpoint) = endpoint(&leader, &self.security)
        {
            log::info!("the scheduler at {leader} is the leader among the schedulers; switching to it");
            (known_members.address, known_members.endpoint) = (leader.into(), endpoint);
        }
        true
    }

    fn lock(&self) -> MutexGuard<'_, Members> {
        self.known_members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the settings for connecting to the scheduler at `address`.
fn endpoint(address: &str, security: &Security) -> Result<Endpoint> {
    let endpoint = security.endpoint(address).map_err(|error| Error::Refused(error.to_string()))?;
    Ok(endpoint.timeout(TIMEOUT))
}
