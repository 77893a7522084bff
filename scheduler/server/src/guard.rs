//! Prevents web pages from sending requests to the scheduler through a visitor's browser.
//!
//! The scheduler serves gRPC and its status pages on one port, so it accepts HTTP/1.1. Any web page can make
//! a browser send an HTTP/1.1 POST there. This module therefore accepts a gRPC call only if it uses HTTP/2
//! and has gRPC's content type.
//!
//! A web page can meet neither condition. Browsers use HTTP/2 only with TLS, and there the scheduler selects
//! HTTP/1.1 for them. They also cannot send gRPC's content type to another origin.

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use runtime::hosts::AllowedHosts;

/// Middleware that lets through gRPC requests, and requests for a status page that name one of the allowed
/// `hosts`. It rejects all other requests.
pub(crate) async fn guard(State(hosts): State<AllowedHosts>, request: Request, next: Next) -> Response {
    let is_grpc =
        header_text(&request, header::CONTENT_TYPE).is_some_and(|kind| kind.starts_with("application/grpc"));
    if request.version() == Version::HTTP_2 && request.method() == Method::POST && is_grpc {
        let uri = request.uri().clone();
        return rpc::unsupported::explain(uri.path(), next.run(request).await);
    }
    // The path of a gRPC method has two parts, and that of a page has one.
    let is_page = request.uri().path().matches('/').count() == 1;
    if !is_page {
        let reason = "gRPC requires a POST over HTTP/2 with the content type application/grpc\n";
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, reason).into_response();
    }
    match hosts.check(header_text(&request, header::HOST).or(request.uri().host())) {
        Ok(()) => next.run(request).await,
        Err(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
    }
}

/// Returns the value of the HTTP header `name`, or `None` if the request lacks it. A value that is not valid
/// text is replaced by the placeholder `not.text`. The placeholder is neither an allowed host nor an allowed
/// content type, so the checks of those headers reject the request.
fn header_text(request: &Request, name: header::HeaderName) -> Option<&str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or("not.text"))
}
