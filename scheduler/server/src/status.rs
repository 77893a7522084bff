//! Looking at the scheduler from outside. It answers at the address that stores and clients use.
//!
//! | path | what |
//! |---|---|
//! | `/` | stores and what they bear, regions, what is being moved; renews itself |
//! | `/metrics` | all numbers in Prometheus' text format |
//! | `/healthz` | 200 while the scheduler answers, 503 while it waits for the stores' reports, and once it has to stop |
//!
//! One that does not lead sends people to the page of the one that does, and is healthy as long as there is one.

mod overview;
mod page;

pub use overview::{Overview, StoreView};

use std::fmt::Write;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use proto::metapb::Store;
use runtime::numbers::write_process;
use scheduler::Cluster;
use tonic::Status;
use tonic::service::Routes;

use crate::control;
use crate::service::Service;

/// Most regions that the page shows.
const REGIONS_SHOWN: usize = 100;

/// The pages.
pub fn routes(service: Service) -> Routes {
    Router::new()
        .route("/", get(show_page))
        .route("/metrics", get(show_metrics))
        .route("/healthz", get(show_health))
        .with_state(service)
        .into()
}

async fn show_page(State(service): State<Service>) -> Response {
    let leader = service.members().leader.map(|leader| leader.address);
    if let Some(leader) = leader.filter(|leader| leader != service.address()) {
        return Redirect::temporary(&format!("http://{leader}/")).into_response();
    }
    answer(look(&service).await.map(|overview| Html(page::render(&overview))))
}

async fn show_metrics(State(service): State<Service>) -> Response {
    let text = look(&service).await.map(|overview| metrics(&overview));
    answer(text.map(|text| ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text)))
}

async fn show_health(State(service): State<Service>) -> Response {
    let leader = service.members().leader.map(|leader| leader.address);
    if let Some(leader) = leader.filter(|leader| leader != service.address()) {
        return format!("{leader} leads\n").into_response();
    }
    let informed = service.ask_now(Cluster::check_informed).await;
    answer(informed.and_then(|informed| match informed {
        Ok(()) => Ok("serving\n"),
        Err(why) => Err(Status::unavailable(why.to_string())),
    }))
}

fn answer(answer: Result<impl IntoResponse, Status>) -> Response {
    let refused = |error: Status| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", error.message()));
    answer.map_or_else(|error| refused(error).into_response(), IntoResponse::into_response)
}

async fn look(service: &Service) -> Result<Overview, Status> {
    let (address, dead_after_ms) = (service.address(), service.store_dead_after_ms());
    let overview = service.ask_now(|cluster, now_ms| {
        let (region_count, led) = cluster.count_regions();
        let regions = cluster.scan_regions(b"", b"", REGIONS_SHOWN).unwrap_or_default();
        Overview {
            cluster_id: cluster.config().cluster_id,
            address: address.to_owned(),
            up_ms: now_ms,
            stores: cluster.stores(false).map(|store| view(cluster, store, now_ms, dead_after_ms)).collect(),
            regions: regions.into_iter().cloned().collect(),
            region_count,
            led,
            operators: control::tell_all(cluster),
        }
    });
    overview.await
}

fn view(cluster: &Cluster, store: &Store, now_ms: u64, dead_after_ms: u64) -> StoreView {
    let (load, silent_ms) = (cluster.load_of(store.id), cluster.silent_ms(store.id, now_ms));
    StoreView {
        store: store.clone(),
        stats: cluster.store(store.id).ok().and_then(|(_, stats)| stats.cloned()),
        silent_ms,
        is_silent: silent_ms >= dead_after_ms,
        regions: load.regions.len(),
        leaders: load.leaders.len(),
        weight: load.weight,
    }
}

fn metrics(overview: &Overview) -> String {
    let mut text = String::new();
    let mut gauge = |name: &str, help: &str, values: Vec<(String, f64)>| {
        let name = format!("tinykv_scheduler_{name}");
        writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge")?;
        values.iter().try_for_each(|(labels, value)| writeln!(text, "{name}{labels} {value}"))
    };
    let one = |value: usize| vec![(String::new(), value as f64)];
    let each = |value: &dyn Fn(&StoreView) -> f64| {
        let line = |view: &StoreView| (format!("{{store=\"{}\"}}", view.store.id), value(view));
        overview.stores.iter().map(line).collect::<Vec<_>>()
    };
    let written = gauge("regions", "regions", one(overview.region_count))
        .and_then(|()| gauge("regions_led", "regions whose leader was heard", one(overview.led)))
        .and_then(|()| {
            gauge("operators", "regions that are being moved", one(overview.operators.under_way.len()))
        })
        .and_then(|()| {
            let is_up = |view: &StoreView| f64::from(u8::from(view.state() == "up"));
            gauge("store_up", "1 for a store that is heard, and stays", each(&is_up))
        })
        .and_then(|()| {
            let silent = |view: &StoreView| view.silent_ms as f64 / 1000.0;
            gauge("store_silent_seconds", "time since a store was heard", each(&silent))
        })
        .and_then(|()| gauge("store_regions", "peers on a store", each(&|view| view.regions as f64)))
        .and_then(|()| gauge("store_leaders", "regions led from a store", each(&|view| view.leaders as f64)))
        .and_then(|()| {
            gauge("store_weight_bytes", "what placement evens out", each(&|view| view.weight as f64))
        });
    let written = written.and_then(|()| write_process(&mut text, Duration::from_millis(overview.up_ms)));
    written.expect("writing to a string cannot fail");
    text
}
