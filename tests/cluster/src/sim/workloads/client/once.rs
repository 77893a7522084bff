//! Requests that a scripted run sends to one peer, and that are not retried.

use kv::raftstore::context::PeerStatus;
use proto::metapb::Region;
use verdict::{ClientRequest, Defect, Request};

use crate::check::history::Call;
use crate::sim::World;
use crate::sim::workloads::routing::Routing;
use crate::sim::world::reply::Reply;

impl World<'_> {
    /// Sends `call` to the peer `to`. Returns the client's id in the history, or `None` if no client is idle.
    pub fn send_once(&mut self, to: &PeerStatus, call: Call) -> Option<u64> {
        let client_index = self.clients.all.iter().position(|client| client.current_request.is_none())?;
        let client = &mut self.clients.all[client_index];
        client.routing = Routing::new(self.plan, client_index as u64);
        client.routing.cache.insert(Region::clone(&to.region), Some(to.peer));
        let id = client.history_id;
        // Only `call` is sent. The numbered request matters for compare-and-swaps, which these runs lack.
        let request = ClientRequest { client: id, request: Request::Get { key: 0 }, defect: Defect::None };
        self.begin_call(client_index, request, call);
        self.send_attempt(client_index);
        Some(id)
    }

    /// Ends the request of the client at position `client_index` if it is waiting for a retry.
    pub fn cancel_retry(&mut self, client_index: usize) {
        let current = self.clients.all[client_index].current_request.as_ref();
        if let Some(current) = current.filter(|current| current.attempt.is_none()) {
            self.on_timeout(client_index, current.number);
        }
    }

    /// Describes the error with which a store has responded to `attempt`, if it has.
    pub fn describe_error(&self, attempt: usize) -> Option<String> {
        let attempt = &self.clients.attempts[attempt];
        let error = match attempt.reply.as_ref()? {
            Reply::RegionError(error) => &error.message,
            Reply::Open(error) => error,
            Reply::Answer(_) | Reply::Unreachable | Reply::Broken => return None,
        };
        Some(format!("responds to {} with an error: {error}", attempt.call))
    }
}
