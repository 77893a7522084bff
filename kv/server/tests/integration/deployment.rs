//! What a service manager and the other users of a machine see: exit statuses, and the modes of files.

use std::fs;
use std::path::Path;

use crate::support::site::Site;

const STORE: &str = "tinykv-server --status-addr '' --addr 127.0.0.1:0 --scheduler 127.0.0.1:2379";
const SCHEDULER: &str = "tinyscheduler-server --addr 127.0.0.1:0";

/// Runs a server that fails with `reason`, and returns whether the systemd units would restart it.
fn is_restarted(site: &mut Site, command: &str, reason: &str) -> bool {
    site.spawn("server", command);
    let (status, output) = site.wait_for_exit("server");
    assert!(!status.success() && output.contains(reason), "{command}: {status}\n{output}");
    let program = command.split(' ').next().unwrap();
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../deploy/{program}.service"));
    let unit = fs::read_to_string(unit).unwrap();
    assert!(unit.contains("\nRestart=on-failure\n"));
    !unit.contains(&format!("\nRestartPreventExitStatus={}\n", status.code().unwrap()))
}

#[test]
fn systemd_units_restart_only_after_transient_errors() {
    let mut site = Site::start(1, "");
    site.ctl("put a 1");
    for (command, reason) in [
        (format!("{STORE} --path data/store1"), "in use by another process"),
        (format!("{SCHEDULER} --path data/scheduler"), "is in use"),
        (STORE.replace(":0 ", ":20161 ") + " --path new", "cannot listen"),
        (SCHEDULER.replace(":0", ":2379") + " --path new", "cannot listen"),
        (format!("{SCHEDULER} --path new --rebuild 127.0.0.1:20162"), "no store of a cluster responds"),
    ] {
        assert!(is_restarted(&mut site, &command, reason), "{command}");
    }

    site.stop("store1");
    site.stop("scheduler");
    site.run(
        "mv data/scheduler scheduler; touch file; mkdir -p foreign/raft; touch foreign/raft/notes
         cp -R scheduler newer-scheduler; echo 99 > newer-scheduler/format
         cp -R data/store1 newer-store; echo 'format 99' > newer-store/purpose
         cp -R data/store1 unmarked; rm -r unmarked/purpose unmarked/snap
         cp -R data/store1 half; rm -r half/raft",
    )
    .unwrap();
    site.start_scheduler("");
    assert!(is_restarted(&mut site, &format!("{STORE} --path half"), "half/raft is missing: mount its disk"));
    for (command, reason) in [
        (format!("{STORE} --path data/store1"), "belongs to cluster"),
        (format!("{STORE} --path scheduler"), "belongs to a scheduler"),
        (format!("{STORE} --path newer-store"), "use a newer release"),
        (format!("{STORE} --path foreign"), "is not a data directory"),
        (format!("{STORE} --path file"), "cannot use the directory"),
        (format!("{STORE} --path unmarked --standalone"), "belongs to a store of a cluster"),
        (format!("{STORE} --config missing.toml"), "cannot read the configuration"),
        (format!("{SCHEDULER} --path data/store1"), "belongs to a store"),
        (format!("{SCHEDULER} --path newer-scheduler"), "use a newer release"),
        (format!("{SCHEDULER} --path file"), "cannot use"),
        (format!("{SCHEDULER} --path scheduler --rebuild 700000"), "and not to cluster 700000"),
        (format!("{SCHEDULER} --path new --rebuild nowhere"), "invalid --rebuild"),
    ] {
        assert!(!is_restarted(&mut site, &command, reason), "{command}");
    }
}

#[test]
fn guide_installs_the_programs_where_the_systemd_units_expect_them() {
    let read =
        |path: &str| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path));
    let guide = read("docs/src/deploying.md").unwrap();
    let install = guide.lines().find(|line| line.starts_with("install ")).unwrap();
    let directory = install.rsplit(' ').next().unwrap();
    for program in ["tinykv-server", "tinyscheduler-server"] {
        assert!(install.contains(program), "{install}");
        let unit = read(&format!("deploy/{program}.service")).unwrap();
        assert!(unit.contains(&format!("\nExecStart={directory}{program} ")), "{unit}");
    }
}

#[test]
fn data_and_backups_are_private_whatever_the_umask_is() {
    let mut site = Site::new();
    let start = |site: &mut Site| {
        site.spawn(
            "scheduler",
            "umask 0; tinyscheduler-server --addr 127.0.0.1:2379 --path data/scheduler --replicas 1",
        );
        site.spawn_store_with(1, "umask 0;", "");
        site.ctl("put secret 1");
    };
    start(&mut site);
    site.run("umask 0; tinykv-ctl backup backups/first").unwrap();
    let shared = r"find data backups \( -perm -g=r -o -perm -o=r -o -perm -g=w -o -perm -o=w \) -print";
    assert_eq!(site.run(shared).unwrap(), "");

    // Earlier releases created directories that every user could read.
    site.stop("store1");
    site.stop("scheduler");
    site.run("chmod -R a+rX data").unwrap();
    start(&mut site);
    let readable = site.run("find data ! -perm -o=x -type d -prune -o -type f -perm -o=r -print").unwrap();
    assert_eq!(readable, "data/store1/purpose\n");
}
