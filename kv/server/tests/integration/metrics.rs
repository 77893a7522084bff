//! Tests the metrics of the store and the scheduler against the names that earlier releases exported, the
//! reference page in the book, and the Prometheus alert rules.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --test integration metrics::` rewrites the tables of the page.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support;
use crate::support::wait::until;

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Returns the `/metrics` of a store and of the scheduler, each with the program's name.
async fn scrape() -> [(&'static str, String); 2] {
    let cluster = support::cluster::Cluster::start(1).await;
    cluster.client().await.put("default", b"k", b"v").await.unwrap();
    let store = cluster.stores[0].as_ref().unwrap().status_addr.unwrap();
    let metrics = async || support::http(store, "/metrics").await.1;
    until("the store sends a heartbeat", async || metrics().await.contains("tinykv_heartbeat_age_seconds"))
        .await;
    let scheduler = support::http(cluster.scheduler_addr().parse().unwrap(), "/metrics").await.1;
    [("store", metrics().await), ("scheduler", scheduler)]
}

/// Describes each metric in `text` on one line: the program, the name, the type, and each label's values.
fn describe(program: &str, text: &str) -> Vec<String> {
    let describe_one = |metric: &str| {
        let mut labels = BTreeMap::<_, BTreeSet<_>>::new();
        let lists = metric.lines().filter_map(|line| line.split_once('{')?.1.split_once('}'));
        for (name, value) in lists.flat_map(|(list, _)| list.split(',')).flat_map(|pair| pair.split_once('='))
        {
            let is_variable = ["region", "store", "version"].contains(&name);
            labels.entry(name).or_default().insert(if is_variable { "*" } else { value.trim_matches('"') });
        }
        let labels = labels
            .into_iter()
            .map(|(name, label_values)| format!(" {name}={}", Vec::from_iter(label_values).join(",")));
        format!("{program} {}{}", metric.lines().next().unwrap(), String::from_iter(labels))
    };
    text.split("# TYPE ").skip(1).map(describe_one).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "two metrics of the process need /proc")]
async fn exported_metrics_match_the_golden_list() {
    let exported =
        BTreeSet::from_iter(scrape().await.iter().flat_map(|(program, text)| describe(program, text)));
    let listed = include_str!("../golden/metrics.txt").lines().map(str::to_owned).collect::<BTreeSet<_>>();
    let (missing, added) = (Vec::from_iter(&listed - &exported), Vec::from_iter(&exported - &listed));
    assert!(missing.is_empty(), "released metrics must not change: {missing:#?}\nfound instead: {added:#?}");
    assert!(added.is_empty(), "add these metrics to golden/metrics.txt: {added:#?}");
}

/// Returns a table row for each metric in `text`, in the order of their names.
fn rows(text: &str) -> BTreeSet<String> {
    let row = |metric: &str| {
        let (name, help) = metric.lines().next().unwrap().split_once(' ').unwrap();
        let description = describe("", metric).remove(0);
        let mut words = description.split_whitespace().skip(1);
        let kind = words.next().unwrap();
        let labels = words.filter_map(|label| label.split('=').next()).filter(|label| *label != "le");
        let labels: Vec<String> = labels.map(|label| format!("`{label}`")).collect();
        format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "))
    };
    text.split("# HELP ").skip(1).map(row).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "two metrics of the process need /proc")]
async fn the_reference_page_is_current() {
    let [store, scheduler] = scrape().await.map(|(_, text)| rows(&text));
    let path = in_repository("docs/src/metrics.md");
    let page = fs::read_to_string(&path).unwrap();
    let mut expected = page.clone();
    for (name, rows) in
        [("store", &store - &scheduler), ("scheduler", &scheduler - &store), ("both", &store & &scheduler)]
    {
        let marker = format!("<!-- metrics: {name} -->\n");
        let start = expected.find(&marker).expect(&marker) + marker.len();
        let end = start + expected[start..].find("<!-- end -->").unwrap();
        let table = format!(
            "\n| metric | type | labels | meaning |\n|---|---|---|---|\n{}\n",
            String::from_iter(rows)
        );
        expected.replace_range(start..end, &table);
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return fs::write(&path, expected).unwrap();
    }
    assert!(page == expected, "{} is stale: run this test with UPDATE_GOLDEN=1", path.display());
}

/// Tests that every metric and label value in the Prometheus alert rules is really exported. A rule that
/// names a missing one never fires, and the rule's own unit test cannot notice that.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "two metrics of the process need /proc")]
async fn the_servers_export_every_series_that_an_alert_selects() {
    let exported = scrape().await.map(|(_, text)| text).concat();
    let rules = fs::read_to_string(in_repository("deploy/alerts.yml")).unwrap();
    let starts: Vec<_> =
        ["tinykv_", "process_"].iter().flat_map(|prefix| rules.match_indices(prefix)).collect();
    assert!(!starts.is_empty());
    for (start, _) in starts {
        let length = rules[start..].find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap();
        let (name, rest) = rules[start..].split_at(length);
        let matchers = rest.strip_prefix('{').map_or("", |rest| rest.split('}').next().unwrap());
        // Prometheus adds the label `job`.
        let matchers =
            matchers.split_terminator(',').map(str::trim).filter(|matcher| !matcher.starts_with("job"));
        let mut samples = exported.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        let is_exported = samples.any(|line| matchers.clone().all(|matcher| line.contains(matcher)));
        assert!(is_exported, "no server exports {name} with the labels {:?}", Vec::from_iter(matchers));
    }
}

#[test]
fn the_alert_rules_pass_their_tests() {
    let read = |file: &str| fs::read_to_string(in_repository("deploy").join(file)).unwrap();
    let tests = read("alerts_test.yml");
    for name in read("alerts.yml").lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "no test makes {name} fire");
    }
    for args in [["check", "config", "prometheus.yml"], ["test", "rules", "alerts_test.yml"]] {
        let output = match Command::new("promtool").args(args).current_dir(in_repository("deploy")).output() {
            Ok(output) => output,
            Err(error) => {
                return launcher::skip(format_args!(
                    "cannot run promtool ({error}): install Debian's prometheus"
                ));
            }
        };
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
}
