//! The way to the scheduler that leads, if there are several.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::pdpb::{GetMembersRequest, GetMembersResponse};
use rpc::pdpb::pd_client::PdClient;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::error::{Error, Result};

/// The longest wait for a response of the scheduler.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A silent connection is asked for a sign of life so often, and given up if there is none within [`TIMEOUT`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// Longest wait for a word about who leads.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How a scheduler begins to refuse that does not lead.
const NOT_LEADER: &str = "not leader";

/// Where the leader is, as far as is known. All clones know the same.
#[derive(Clone)]
pub(super) struct Leader {
    known: Arc<Mutex<Known>>,
    /// Held by whoever looks for the leader.
    search: Arc<tokio::sync::Mutex<()>>,
}

struct Known {
    /// All schedulers that anybody has told of.
    addresses: Vec<String>,
    /// Where the leader was last, …
    address: Arc<str>,
    /// … and the connection to it.
    channel: Channel,
    /// It may be another one by now.
    is_doubtful: bool,
}

impl Leader {
    /// One of the schedulers at `addresses`, which commas separate.
    pub(super) fn among(addresses: &str) -> Result<Leader> {
        let addresses: Vec<String> = addresses.split(',').map(|address| address.trim().to_owned()).collect();
        for address in &addresses {
            connect(address)?;
        }
        let address = addresses.first().cloned().unwrap_or_default();
        let (channel, is_doubtful) = (connect(&address)?, addresses.len() > 1);
        let known = Known { addresses, address: address.into(), channel, is_doubtful };
        Ok(Leader { known: Arc::new(Mutex::new(known)), search: Arc::default() })
    }

    /// The connection to the leader. If there is doubt, one looks for it first, and all wait for what is found.
    pub(super) async fn channel(&self) -> Channel {
        if self.lock().is_doubtful {
            let _search = self.search.lock().await;
            // Another may have found it meanwhile.
            let doubted =
                Some(self.lock()).filter(|known| known.is_doubtful).map(|known| known.addresses.clone());
            if let Some(addresses) = doubted {
                self.look_among(addresses).await;
                self.lock().is_doubtful = false;
            }
        }
        self.lock().channel.clone()
    }

    async fn look_among(&self, addresses: Vec<String>) {
        let mut asked = JoinSet::new();
        for channel in addresses.iter().filter_map(|address| connect(address).ok()) {
            let answer =
                async move { PdClient::new(channel).get_members(GetMembersRequest { header: None }).await };
            asked.spawn(tokio::time::timeout(MEMBERS_TIMEOUT, answer));
        }
        while let Some(answer) = asked.join_next().await {
            if let Ok(Ok(Ok(members))) = answer
                && self.learn(&members.into_inner())
            {
                return;
            }
        }
    }

    /// Where the leader is.
    pub(super) fn address(&self) -> Arc<str> {
        self.lock().address.clone()
    }

    /// What was asked has failed like this: there may be another leader.
    pub(super) fn doubt(&self, status: &Status) {
        let mut known = self.lock();
        known.is_doubtful |= known.addresses.len() > 1 || status.message().starts_with(NOT_LEADER);
    }

    /// Returns whether somebody leads.
    pub(super) fn learn(&self, members: &GetMembersResponse) -> bool {
        let address = |member: &proto::pdpb::Member| {
            let url = member.client_urls.first()?;
            Some(url.strip_prefix("http://").unwrap_or(url).to_owned())
        };
        let Some(leader) = members.leader.as_ref().and_then(address) else { return false };
        let mut known = self.lock();
        // One that is alone is found where we were told, which may not be what it says of itself.
        if known.addresses.len() == 1 && members.members.len() < 2 && *known.address != *leader {
            return true;
        }
        for other in members.members.iter().filter_map(address) {
            if !known.addresses.contains(&other) {
                known.addresses.push(other);
            }
        }
        if *known.address != *leader
            && let Ok(channel) = connect(&leader)
        {
            log::info!("the scheduler at {leader} leads");
            (known.address, known.channel) = (leader.into(), channel);
        }
        true
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection that is made when it is used, and again after a break.
fn connect(address: &str) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Error::Refused(format!("{address} is no address: {error}")))?;
    let endpoint = endpoint.timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT);
    let endpoint = endpoint.http2_keep_alive_interval(KEEPALIVE_INTERVAL).keep_alive_timeout(TIMEOUT);
    Ok(endpoint.keep_alive_while_idle(true).connect_lazy())
}
