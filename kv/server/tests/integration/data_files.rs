//! Tests how the servers start on data that has a foreign, unreachable, inaccessible or shortened file.

use std::sync::Arc;

use kv::engine::{Cf, FjallEngine};
use kv::storage::StandaloneStorage;
use kv::txn::commands;
use kv::txn::mvcc::{Kind, Lock, MvccReader, MvccTxn, Write};

use crate::support::assert_contains;
use crate::support::site::{Site, until};

const STORE: &str = "tinykv-server --standalone --addr 127.0.0.1:20161 --status-addr= --path store";
const STORE_CTL: &str = "tinykv-ctl --standalone 127.0.0.1:20161";
const SCHEDULER: &str = "tinyscheduler-server --addr 127.0.0.1:2379 --path data/scheduler --replicas 1";

/// A stopped server with data.
struct Server {
    site: Site,
    command: &'static str,
    /// The directory of its fjall database.
    db: &'static str,
    /// A script that fails unless the server has its data.
    check: String,
}

impl Server {
    fn store() -> Server {
        let mut site = Site::new();
        site.spawn("server", STORE);
        until("the store serves", || site.run(&format!("{STORE_CTL} put key value")));
        site.stop("server");
        Server { site, command: STORE, db: "store/kv/data/db", check: format!("{STORE_CTL} get key") }
    }

    fn scheduler() -> Server {
        let mut site = Site::start(1, "");
        site.ctl("put key value");
        ["store1", "scheduler"].into_iter().for_each(|name| site.kill(name));
        Server {
            site,
            command: SCHEDULER,
            db: "data/scheduler",
            check: "tinykv-ctl region show --raw a".to_owned(),
        }
    }

    /// Runs `script`, in which `$db` is the database's directory.
    fn run(&self, script: &str) {
        self.site.run(&format!("db={}; {script}", self.db)).unwrap();
    }

    /// Starts the server after the shell's words `prefix`. Returns its output if it exits, and otherwise checks its
    /// data.
    fn start(&mut self, prefix: &str) -> Result<(), String> {
        let site = &mut self.site;
        site.run("rm -f server.log").unwrap();
        site.spawn("server", &format!("{prefix} {}", self.command));
        let has_exited = until("the server starts or exits", || match site.log("server") {
            log if log.contains("listens on") => Ok(false),
            log => site.has_exited("server").then_some(true).ok_or(log),
        });
        if has_exited {
            let (status, output) = site.wait_for_exit("server");
            // A disk may be mounted later, so a service manager must restart the server.
            let expected = if output.contains("mount its disk") { 1 } else { 2 };
            assert_eq!(status.code(), Some(expected), "{output}");
            return Err(output);
        }
        site.run(&self.check).unwrap();
        site.kill("server");
        Ok(())
    }

    /// Checks that the server fails with all of `expected`, and does not call its data corrupt.
    fn expect_rejection(&mut self, prefix: &str, expected: &[&str]) {
        let output = self.start(prefix).expect_err(expected[0]);
        assert_contains(&output, expected);
        assert!(!output.contains("corrupt"), "{output}");
    }
}

#[test]
fn foreign_file_in_the_data_directory_is_reported_and_kept() {
    for mut server in [Server::store(), Server::scheduler()] {
        for (create, name) in [
            ("touch", "keyspaces/1/tables/.gitkeep"),
            ("touch", "keyspaces/0/tables/.nfs000012"),
            ("touch", "keyspaces/1/v0.bak"),
            ("mkdir", "keyspaces/.snapshot"),
            ("touch", "copy.jnl"),
        ] {
            server.run(&format!("{create} $db/{name}"));
            server.expect_rejection("", &[name, "move it away"]);
            server.run(&format!("rm -r $db/{name}"));
        }
        server.start("").unwrap();
    }
}

#[test]
fn a_stray_creation_marker_deletes_nothing() {
    for (mut server, marker) in [(Server::store(), "store/kv/making"), (Server::scheduler(), "$db/making")] {
        // The first release wrote no format file.
        server.run(&format!("touch {marker}; rm -f $db/format"));
        server.start("").unwrap();
    }
    let mut site = Site::new();
    site.run("mkdir -p data/scheduler/notes; touch data/scheduler/making").unwrap();
    site.start_scheduler("");
    site.ctl("config moves-max");
    assert!(site.path("data/scheduler/notes").exists());
}

#[test]
fn unmounted_disk_is_not_mistaken_for_a_new_or_corrupt_one() {
    for (mut server, links, mount_points) in [
        (
            Server::store(),
            &["store", "store/kv", "store/kv/data", "$db"][..],
            &["store/kv", "store/kv/data"][..],
        ),
        (Server::scheduler(), &["$db", "$db/keyspaces", "$db/keyspaces/0/tables"], &[]),
    ] {
        let links = links.iter().map(|path| ("ln -s unmounted", path));
        for (create, path) in links.chain(mount_points.iter().map(|path| ("mkdir", path))) {
            server.run(&format!("mv {path} disk; {create} {path}"));
            server.expect_rejection("", &["mount its disk"]);
            server.run(&format!("rm -r {path}; mv disk {path}"));
        }
        server.start("").unwrap();
    }
}

#[test]
fn inaccessible_data_file_is_named_in_the_error() {
    // Without these capabilities, modes apply to root too.
    let as_user = match rustix::process::getuid().is_root() {
        true => "HOW='exec setpriv --bounding-set=-dac_override,-dac_read_search'",
        false => "",
    };
    for mut server in [Server::store(), Server::scheduler()] {
        for name in ["0.jnl", "keyspaces/1", "keyspaces/1/current", "keyspaces/0/tables"] {
            server.run(&format!("chmod 0 $db/{name}"));
            server.expect_rejection(as_user, &[&format!("{}/{name}", server.db), "Permission denied"]);
            server.run(&format!("chmod 700 $db/{name}"));
        }
        let data_dir = server.db.trim_end_matches("/kv/data/db");
        server.run(&format!("chmod 0 {data_dir}"));
        server.expect_rejection(as_user, &[&format!("correct the owner or the mode of {data_dir}")]);
        server.run(&format!("chmod 700 {data_dir}"));
        server.start(as_user).unwrap();
    }
}

#[test]
fn a_half_copied_journal_is_reported_with_the_remedy() {
    let mut server = Server::store();
    server.run("mv $db/0.jnl $db/1.jnl; head -c 30 $db/1.jnl >$db/0.jnl");
    assert_contains(&server.start("").unwrap_err(), &["0.jnl", "copied in several passes", "--delete"]);
    server.run("rm $db/0.jnl");
    server.start("").unwrap();
}

/// Returns a script that cuts the journal of the database `$db` where it first has `text`. That must be in an
/// acknowledged write, because a killed server's last batch may be unsynced, and is then no loss.
fn cut_journal(text: &str) -> String {
    format!("truncate -s $(grep -aboF {text} $db/0.jnl | head -1 | cut -d: -f1) $db/0.jnl")
}

#[test]
fn a_server_that_has_lost_writes_starts_only_after_the_owner_of_a_standalone_store_accepts_that() {
    let mut server = Server::store();
    server.check = format!("{STORE_CTL} get key && {STORE_CTL} put last value");
    server.start("").unwrap();
    server.run(&cut_journal("last"));
    for _ in 0..2 {
        assert_contains(
            &server.start("").unwrap_err(),
            &["lost writes", "accept-loss", "replace this store"],
        );
        assert_contains(&server.site.run("tinykv-ctl inspect store").unwrap_err(), &["lost writes"]);
    }
    assert_contains(&server.site.run("tinykv-ctl accept-loss store").unwrap(), &["can start"]);
    server.check = format!("{STORE_CTL} get key && ! {STORE_CTL} get last");
    server.start("").unwrap();

    let mut server = Server::scheduler();
    server.run(&cut_journal("127.0.0.1"));
    assert_contains(&server.start("").unwrap_err(), &["lost writes", "recover-scheduler"]);
    server.run(&format!("db=data/store1/raft/data/db; {}", cut_journal("value")));
    assert_contains(
        &server.site.run("tinykv-ctl accept-loss data/store1").unwrap_err(),
        &["replace the store"],
    );
    server.site.spawn_store(1);
    server.site.expect_failure("store1", "lost writes");
}

#[test]
fn accepting_the_loss_cuts_a_damaged_journal_and_keeps_a_copy() {
    let mut server = Server::store();
    server.check = format!("{STORE_CTL} put damaged value && {STORE_CTL} put last value");
    server.start("").unwrap();
    server.run(
        "printf X | dd of=$db/0.jnl bs=1 conv=notrunc seek=$(grep -abo damaged $db/0.jnl | cut -d: -f1)",
    );
    server.run("cp $db/0.jnl before.jnl");
    assert_contains(&server.start("").unwrap_err(), &["is damaged near byte", "accept-loss"]);
    let output = server.site.run("tinykv-ctl accept-loss store").unwrap();
    assert_contains(&output, &["can start", "store/kv/before-loss-1", "and 1 intact batches"]);
    server.run("cmp before.jnl store/kv/before-loss-1/0.jnl");
    server.check = format!("{STORE_CTL} get key && ! {STORE_CTL} get last && {STORE_CTL} put new value");
    server.start("").unwrap();

    server.run("rm $db/0.jnl");
    assert_contains(&server.start("").unwrap_err(), &["lost writes", "accept-loss"]);
    assert_contains(&server.site.run("tinykv-ctl accept-loss store").unwrap(), &["can start"]);
    server.check = format!("{STORE_CTL} put new value");
    server.start("").unwrap();
    server.run("cmp before.jnl store/kv/before-loss-1/0.jnl");
}

#[test]
fn accepting_the_loss_names_the_keys_that_have_lost_a_value_and_makes_them_readable() {
    let site = Site::new();
    let open = || Arc::new(FjallEngine::open(site.path("store/kv"), &Cf::ALL).unwrap());
    let storage = StandaloneStorage::new(open());
    // Each column family reaches its tables at another time, so a lost batch may survive in some of them.
    let reader = storage.reader();
    let mut txn = MvccTxn::new(MvccReader::new(&reader), 5);
    let lock = Lock { primary: "stale".into(), ts: 5, ttl_ms: 1, kind: Kind::Put, short_value: None };
    txn.put_write(b"committed", 2, &Write { kind: Kind::Put, start_ts: 1, short_value: Some("old".into()) });
    for key in ["committed", "stale"] {
        txn.put_write(key.as_bytes(), 6, &Write { kind: Kind::Put, start_ts: 5, short_value: None });
    }
    ["locked", "stale"].into_iter().for_each(|key| txn.put_lock(key.as_bytes(), &lock));
    txn.put_value(b"stale", "new".into());
    storage.write(txn.into_modifies()).unwrap();
    drop((reader, storage));

    let output = site.run("tinykv-ctl accept-loss store").unwrap();
    assert!(output.contains("\ncommitted\nlocked\n") && !output.contains("stale"), "{output}");
    let reader = StandaloneStorage::new(open()).reader();
    let reader = MvccReader::new(&reader);
    assert_eq!(commands::get(reader, b"committed", 9).unwrap(), None);
    assert_eq!(commands::get(reader, b"stale", 9).unwrap().unwrap(), "new");
    assert_eq!(reader.get_lock(b"locked").unwrap().unwrap().kind, Kind::Delete);
}

#[test]
fn files_that_root_creates_in_a_stopped_store_belong_to_its_owner() {
    if !rustix::process::getuid().is_root() {
        return launcher::skip("it needs root");
    }
    let server = Server::store();
    server.run("rm $db/0.jnl; chown -R 4321:4321 store");
    for command in ["accept-loss", "inspect"] {
        server.run(&format!("tinykv-ctl {command} store"));
        assert_eq!(server.site.run("find store ! -user 4321 -o ! -group 4321").unwrap(), "", "{command}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn no_database_is_created_below_a_listed_mount_point_that_is_not_mounted() {
    let mut site = Site::new();
    let root = site.path("").canonicalize().unwrap();
    let root = root.display();
    let fstab = format!(
        "# {root}/spare\n/dev/sda1 / ext4 defaults 0 1\nproc /proc proc defaults\n/swap none swap sw\n\
         UUID=1 {root}/my\\040disk/ ext4 nofail\nUUID=2 {root}/split/raft ext4 nofail\n"
    );
    std::fs::write(site.path("fstab"), fstab).unwrap();
    site.set_env("LIBMOUNT_FSTAB", &format!("{root}/fstab"));
    site.run("mkdir 'my disk'; ln -s 'my disk' link").unwrap();
    let store = "tinykv-server --addr 127.0.0.1:20161 --status-addr= --scheduler 127.0.0.1:2379";
    let standalone = STORE.trim_end_matches("store");
    for command in [
        format!("{standalone} 'my disk'"),
        format!("{standalone} link/new/store"),
        format!("{standalone} absent/../link/store"),
        format!("{store} --path link/store"),
        format!("{store} --path split"),
        "tinyscheduler-server --addr 127.0.0.1:2379 --path link/scheduler".to_owned(),
        "tinykv-ctl playground --dir link/playground".to_owned(),
        format!("{store} --config link/store.toml"),
        format!("{store} --path new --cacert link/ca.pem --cert link/store.pem --key link/key.pem"),
        "tinyscheduler-server --path new --cacert link/ca.pem --cert link/store.pem --key link/key.pem"
            .to_owned(),
    ] {
        site.spawn("server", &command);
        site.expect_exit("server", if command.contains("playground") { 2 } else { 1 }, "mount its disk");
        assert_eq!(site.run("ls -A 'my disk'; ! test -e split").unwrap(), "", "{command}");
    }
    site.spawn("server", &format!("{standalone} spare"));
    site.expect_log("server", &format!("creating a new, empty database in {root}/spare/kv"));
    site.start_scheduler("");
    site.expect_log("scheduler", "creating a new, empty database");

    // The disks of both servers vanish. A restart cannot create a new database there, so it is safe.
    site.expect_log("server", "listens on");
    site.expect_log("scheduler", "listens on");
    site.run(&format!(
        "printf 'UUID=3 {root}/%s ext4 nofail\\n' spare data >>fstab; mv spare data 'my disk'"
    ))
    .unwrap();
    ["server", "scheduler"].into_iter().for_each(|name| site.expect_exit(name, 1, "is not mounted"));
}
