//! Tests that data directories of every released format open with all their data. `golden/make-cluster.sh`
//! writes a fixture.

use crate::support::site::Site;

fn open(format: u32) {
    let mut site = Site::new();
    let fixture = format!("{}/tests/golden/cluster-format-{format}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    site.run(&format!("tar -xzf '{fixture}'; cp -R data/scheduler old-scheduler")).unwrap();
    let standalone = "tinykv-server --standalone --addr 127.0.0.1:20164 --status-addr=";
    site.spawn("wrong", &format!("{standalone} --path data/store1"));
    site.expect_failure("wrong", "belongs to a store of a cluster");
    site.spawn("alone", &format!("{standalone} --path data/standalone"));
    site.expect_log("alone", "listens");

    // The stores come back at other addresses, so the old ones must time out first.
    site.start_scheduler("--replicas 2 --store-dead-after 5");
    (1..=2).for_each(|n| site.spawn_store(n));
    site.expect_letters("1");
    assert_eq!(site.json("config moves-max").unwrap()[0]["value"], 9);
    site.ctl("region split --raw f");

    // A copy of the scheduler from before the upgrade must not repeat the ids of that split.
    site.kill("scheduler");
    site.run("rm -r data/scheduler; mv old-scheduler data/scheduler").unwrap();
    site.start_scheduler("--replicas 2");
    site.ctl("region split --raw t");
    site.expect_letters("1");
    assert_eq!(site.json("region list").unwrap().len(), 4);
}

#[test]
fn data_of_format_1_opens() {
    open(1);
}

#[test]
fn data_of_format_2_opens() {
    open(2);
}
