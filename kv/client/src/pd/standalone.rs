//! Lets a client treat a standalone store as a cluster with one store and one region.

use bytes::Bytes;
use kv::engine::Cf;
use proto::kvrpcpb::RawGetRequest;
use proto::metapb::{Peer, Region};
use rpc::tikvpb::tikv_client::TikvClient;

use super::error::CLUSTER_STORE;
use super::{Pd, RegionInfo, Result};

impl Pd {
    /// Returns whether the server is a standalone store instead of a scheduler.
    pub fn is_standalone(&self) -> bool {
        self.is_standalone
    }

    /// Checks that the server, which is not a scheduler, is a standalone store. Only such a store serves a request
    /// that names no region.
    pub(super) async fn into_standalone(self) -> Result<Pd> {
        let request = RawGetRequest { context: None, key: Bytes::from("?"), cf: Cf::Lock.name().to_owned() };
        let response = self.received(TikvClient::new(self.leader.channel().await).raw_get(request).await)?;
        match response.region_error {
            Some(error) if error.server_is_busy.is_none() => Err(self.stream_error(CLUSTER_STORE)),
            _ => Ok(Pd { is_standalone: true, ..self }),
        }
    }
}

pub(super) fn only_region() -> RegionInfo {
    RegionInfo { region: Region::default(), leader: Some(Peer::voter(1, 1)) }
}
