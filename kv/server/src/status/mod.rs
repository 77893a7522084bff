//! The store's HTTP endpoints for monitoring: metrics, a health check and a status page.
//!
//! | path | response |
//! |---|---|
//! | `/` | the status page, which refreshes itself: problems, roles, terms, log positions, requests, events |
//! | `/metrics` | all metrics in Prometheus' text format |
//! | `/healthz` | 200 while the store serves, 503 while it starts, stops, is stalled or has an expired certificate |
//!
//! `/healthz` describes the process and not its regions. Restarting a store does not bring back a lost
//! quorum.

mod board;
mod metrics;
mod page;
mod problems;
mod sources;
mod unsplittable;

pub use board::{Board, Identity};
pub use runtime::program::SERVING;
pub use sources::{Disk, Status};

use std::io;
use std::net::SocketAddr;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use runtime::hosts::AllowedHosts;
use runtime::tls::Accepted;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// The listener of the status page, which passes accepted connections to the HTTP server (axum).
pub(crate) struct Listener {
    pub addr: SocketAddr,
    pub incoming: ReceiverStream<io::Result<Accepted>>,
}

impl axum::serve::Listener for Listener {
    type Io = Accepted;
    type Addr = SocketAddr;

    /// Waits for the next connection. The HTTP server expects the client's address with it, but no handler
    /// uses that, so the listener's own address is returned instead.
    async fn accept(&mut self) -> (Accepted, SocketAddr) {
        match self.incoming.next().await {
            Some(Ok(connection)) => (connection, self.addr),
            // The stream has no errors, and ends only when the runtime shuts down.
            _ => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

/// Returns the router of the status endpoints.
pub fn router(status: Status) -> Router {
    Router::new()
        .route("/", get(page))
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .with_state(status)
}

/// Rejects requests for a host name that is not among `hosts`.
pub async fn check_host(State(hosts): State<AllowedHosts>, request: Request, next: Next) -> Response {
    let host = request.headers().get(header::HOST).map(|host| host.to_str().unwrap_or("not.text"));
    match hosts.check(host.or(request.uri().host())) {
        Ok(()) => next.run(request).await,
        Err(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
    }
}

async fn page(State(status): State<Status>) -> Html<String> {
    Html(page::render(&status))
}

async fn metrics(State(status): State<Status>) -> impl IntoResponse {
    let text = tokio::task::block_in_place(|| metrics::render(&status));
    ([(header::CONTENT_TYPE, runtime::metrics::CONTENT_TYPE)], text)
}

async fn health(State(status): State<Status>) -> (StatusCode, String) {
    let phase = status.board.phase();
    let code = if phase == SERVING { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, format!("{phase}\n"))
}
