//! The service `recoverypb.StoreRecovery`, through which `tinykv-ctl recover` reaches a surviving store.

use std::sync::{Arc, Mutex, PoisonError};

use client::pd::{self, Pd};
use kv::raftstore::forced::Replicas;
use proto::recoverypb::force_request::Action;
use proto::recoverypb::*;
use rpc::recoverypb::store_recovery_server::StoreRecovery;
use tonic::{Request, Response, Status};

use crate::reporter::Reporter;
use crate::status::Board;

/// The gRPC service through which `tinykv-ctl recover` lists and repairs the replicas on this store, after
/// regions have permanently lost a majority of their replicas (forced recovery).
pub struct RecoveryService {
    /// The handle to the store's replicas, or `None` once the store has closed its databases.
    replicas: Mutex<Option<Replicas>>,
    board: Arc<Board>,
    pd: Pd,
    reporter: Arc<Reporter>,
}

impl RecoveryService {
    /// Creates the gRPC service with which recovery tools inspect and repair this store's `replicas`. `board`
    /// is the store's shared status record, which supplies the store's identity.
    pub fn new(replicas: Replicas, board: Arc<Board>, pd: Pd, reporter: Arc<Reporter>) -> RecoveryService {
        RecoveryService { replicas: Mutex::new(Some(replicas)), board, pd, reporter }
    }

    /// Drops the service's handles to the databases, so that they can be closed.
    pub fn close(&self) {
        self.replicas.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn with_replicas<T>(
        &self,
        operation: impl FnOnce(&Replicas) -> kv::raftstore::Result<T>,
    ) -> Result<T, Status> {
        let result = tokio::task::block_in_place(|| {
            self.replicas.lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(operation)
        });
        let result = result.ok_or_else(|| Status::unavailable("the store is stopping"))?;
        result.map_err(|error| Status::failed_precondition(error.to_string()))
    }
}

#[tonic::async_trait]
impl StoreRecovery for RecoveryService {
    async fn identify(&self, _: Request<IdentifyRequest>) -> Result<Response<IdentifyResponse>, Status> {
        let identity = self.board.identity();
        Ok(Response::new(IdentifyResponse { cluster_id: identity.cluster_id, store_id: identity.store.id }))
    }

    async fn list_replicas(
        &self,
        _: Request<ListReplicasRequest>,
    ) -> Result<Response<ListReplicasResponse>, Status> {
        // The report brings the newest tombstones, so that lost stores cannot change what is listed.
        // A scheduler that is being rebuilt does not respond before the administrator has seen the plan.
        match self.reporter.report(&mut self.pd.clone(), false).await {
            Ok(()) | Err(pd::Error::NotYet(_)) => {}
            Err(error) => return Err(Status::unavailable(error.to_string())),
        }
        let (identity, replicas) = (self.board.identity(), self.with_replicas(Replicas::list)?);
        let (cluster_id, store_id) = (identity.cluster_id, identity.store.id);
        Ok(Response::new(ListReplicasResponse { cluster_id, store_id, replicas }))
    }

    async fn force(&self, request: Request<ForceRequest>) -> Result<Response<ForceResponse>, Status> {
        let ForceRequest { replica: Some(replica), action: Some(action) } = request.into_inner() else {
            return Err(Status::invalid_argument(
                "the forced recovery request must specify a replica and an action",
            ));
        };
        if !self.reporter.knows_tombstones() {
            return Err(Status::failed_precondition(
                "forced recovery requires that a store has been declared lost: use `tinykv-ctl recover`",
            ));
        }
        let region = replica.region.clone().unwrap_or_default();
        let (region_id, description) = (region.id, describe(&action));
        self.with_replicas(|replicas| match action {
            Action::Commit(commit) => replicas.commit(&replica, commit),
            Action::Destroy(_) => replicas.destroy(&replica),
            Action::Create(_) => replicas.create(region),
        })?;
        self.board.log_event(format!("region {region_id}: forced recovery {description}"));
        Ok(Response::new(ForceResponse {}))
    }
}

fn describe(action: &Action) -> &'static str {
    match action {
        Action::Commit(ForceCommit { command: None, .. }) => "commits all entries in the replica's log",
        Action::Commit(_) => "changes the region without a quorum",
        Action::Destroy(_) => "destroys the replica",
        Action::Create(_) => "creates an empty replica",
    }
}
