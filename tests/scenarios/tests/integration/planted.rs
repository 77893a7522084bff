//! Checks that each scenario of `stores.rs` catches a planted bug.

use std::path::Path;
use std::process::Command;

use staff::switchable;
use stamper::Stamper;

/// Each scenario, with the id of a bug that it must catch.
const CATCHES: [(&str, &str); 8] = [
    ("a_minority_acknowledges_no_write", "2b-stale-answered-ok"),
    ("a_deposed_leader_serves_no_stale_read", "2b-read-locally"),
    ("writes_survive_a_power_loss_of_all_stores", "2b-delete-is-no-op"),
    ("a_snapshot_replaces_the_data_of_a_lagging_store", "2c-store-old-data-kept"),
    ("a_lost_snapshot_is_sent_again", "2c-store-status-not-reported"),
    ("every_store_can_take_the_leadership", "3b-transfer-not-asked"),
    ("a_region_moves_to_other_stores", "3b-removed-stays"),
    ("a_partitioned_store_learns_of_a_split", "3b-new-region-not-saved"),
];

#[test]
#[ignore = "compiles a copy of the tree"]
fn each_scenario_catches_its_bug_before_the_final_checks() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    let (stamper, copy) = (Stamper::new(&root).unwrap(), root.join("target/zoo"));
    let injections = switchable::injections(&root, &stamper).unwrap();
    switchable::generate(&root, &stamper, &injections, &copy).unwrap();
    let run = |scenario: &str, planted: u16| {
        let mut cargo = Command::new("cargo");
        cargo.args(["test", "--profile=quick", "-p", "scenarios", "--test=integration", scenario]);
        cargo.arg("--target-dir").arg(root.join("target")).current_dir(&copy).env_remove("TINYKV_TREE");
        let output = cargo.env("TINYKV_PLANTED", planted.to_string()).output().unwrap();
        String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned()
    };
    let output = run("stores::", 0);
    assert!(output.contains(&format!("ok. {} passed", CATCHES.len())), "{output}");
    for (scenario, id) in CATCHES {
        let output = run(scenario, injections.iter().find(|bug| bug.id == id).unwrap().number);
        let is_caught = output.contains("fails with seed") && !output.contains("your test has returned");
        assert!(is_caught, "{scenario} misses {id}:\n{output}");
    }
}
