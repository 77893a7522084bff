//! A job queue: an HTTP handler adds jobs, and two workers complete each of them once.
//!
//! Start `tinykv-ctl playground` and `cargo run -p tinykv-client --example job_queue`. Then add a job with
//! `curl -d hello 127.0.0.1:8080/jobs/first`, and fetch its result with `curl 127.0.0.1:8080/jobs/first`.

use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use client::{Bytes, Client, TransactError};
use tokio::net::TcpListener;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The duration of a job. It exceeds the TTL of a lock, which the client's heartbeats extend.
const JOB_TIME: Duration = Duration::from_secs(4);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let scheduler = std::env::args().nth(1).unwrap_or("127.0.0.1:2379".to_owned());
    run(&scheduler, TcpListener::bind("127.0.0.1:8080").await?).await
}

pub(crate) async fn run(scheduler: &str, listener: TcpListener) -> Result<(), Error> {
    let client = Client::connect(scheduler, Default::default()).await?;
    for _ in 0..2 {
        tokio::spawn(work(client.clone()));
    }
    let routes = Router::new().route("/jobs/{name}", post(add_job).get(show_result));
    Ok(axum::serve(listener, routes.with_state(client)).await?)
}

/// Adds a job unless it exists. So after an unknown outcome, the caller can safely repeat the request.
async fn add_job(State(client): State<Client>, Path(name): Path<String>, input: Bytes) -> StatusCode {
    // The closure may run several times, so it captures references.
    let (keys, input) = (&[format!("todo/{name}"), format!("done/{name}")], &input);
    let added = client.in_transaction(|mut txn| async move {
        if txn.get_all(keys).await? == [None, None] {
            txn.put(&keys[0], input);
        }
        Ok(StatusCode::ACCEPTED)
    });
    added.await.unwrap_or(StatusCode::SERVICE_UNAVAILABLE)
}

async fn show_result(State(client): State<Client>, Path(name): Path<String>) -> Result<Bytes, StatusCode> {
    let result = async { client.begin().await?.get(format!("done/{name}")).await }.await;
    result.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?.ok_or(StatusCode::NOT_FOUND)
}

async fn work(client: Client) {
    loop {
        if let Err(error) = run_next_job(&client).await {
            eprintln!("will retry: {error}");
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn run_next_job(client: &Client) -> Result<(), TransactError> {
    let finished = client.in_transaction(|mut txn| async move {
        let Some((key, _)) = txn.scan("todo/", "todo0", 1).await?.pop() else { return Ok(()) };
        // This waits for a worker that has taken the job. If that worker crashes, its lock expires.
        let Some(input) = txn.get_for_update(&key).await? else { return Ok(()) };
        tokio::time::sleep(JOB_TIME).await;
        txn.put([b"done", &key["todo".len()..]].concat(), input.to_ascii_uppercase());
        txn.delete(key);
        Ok(())
    });
    finished.await
}
