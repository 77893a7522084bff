//! The scheduler's HTTP endpoints. They share the port of the gRPC services.
//!
//! | path | response |
//! |---|---|
//! | `/` | a self-refreshing page with the cluster's health, the stores, the regions and the operators |
//! | `/metrics` | all metrics in Prometheus' text format |
//! | `/healthz` | 200 while this process serves; 503 while it waits for the stores' reports, while it is stalled, after a failure, or with an expired certificate |
//!
//! `/healthz` describes the process and not the cluster, so that a supervisor does not restart a working
//! scheduler when stores fail. A standby redirects `/` to the leader's page, exports only the metrics of its
//! process, and passes the health check while there is a leader.

mod metrics;
mod overview;
mod page;

use std::time::Instant;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use runtime::metrics::CONTENT_TYPE;
use tonic::Status;
use tonic::service::Routes;

use crate::service::{Service, check_ready};
use crate::storage_health::STALLED;
use overview::Snapshot;

/// Returns the HTTP routes.
pub fn routes(service: Service) -> Routes {
    let started = Instant::now();
    Router::new()
        .route("/", get(show_page))
        .route("/metrics", get(move |service| show_metrics(service, started)))
        .route("/healthz", get(show_health))
        .with_state(service)
        .into()
}

async fn show_page(State(service): State<Service>) -> Response {
    let leader = service.members().leader.map(|leader| leader.address);
    if let Some(leader) = leader.filter(|leader| leader != service.address()) {
        return Redirect::temporary(&(service.url_of(&leader) + "/")).into_response();
    }
    to_response(snapshot(&service).await.map(|snapshot| Html(page::render(&snapshot))))
}

async fn show_metrics(State(service): State<Service>, started: Instant) -> Response {
    let text = metrics::render(snapshot(&service).await.ok().as_ref(), &service, started.elapsed());
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
}

async fn show_health(State(service): State<Service>) -> Response {
    let stall = service.storage_health().is_stalled().then(|| STALLED.to_owned());
    if let Some(problem) = stall.or_else(|| service.security().blocking_expiry()) {
        return (StatusCode::SERVICE_UNAVAILABLE, problem + "\n").into_response();
    }
    let leader = service.members().leader.map(|leader| leader.address);
    if let Some(leader) = leader.filter(|leader| leader != service.address()) {
        return format!("{leader} leads\n").into_response();
    }
    to_response(
        service
            .with_cluster_and_time(check_ready)
            .await
            .and_then(|readiness| readiness)
            .map(|()| "serving\n"),
    )
}

fn to_response(result: Result<impl IntoResponse, Status>) -> Response {
    let unavailable = |error: Status| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", error.message()));
    result.map_or_else(|error| unavailable(error).into_response(), IntoResponse::into_response)
}

/// Returns the current state of the cluster. Fails unless this scheduler is the leader.
async fn snapshot(service: &Service) -> Result<Snapshot, Status> {
    service.with_cluster_and_time(|cluster, now_ms| Snapshot::take(service, cluster, now_ms)).await
}
