//! If a database fails in the background or loses its files, or start-up cannot continue, the process must
//! exit and say why.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use kv::engine::{Cf, Engine, Engines, FjallEngine, FjallOptions, WriteBatch};
use kv::raftstore::bootstrap::bootstrap_store;
use launcher::{Process, Signal};
use proto::kvrpcpb::{RawPutRequest, RawPutResponse};
use rpc::tikvpb::tikv_client::TikvClient;

use crate::support::preload::Preload;
use crate::support::site::Site;
use crate::support::{assert_contains, spawn_store};

/// Waits until a store has exited because its database failed.
fn expect_database_failure(mut store: Process) {
    let (status, output) = (store.wait_for_exit().unwrap(), store.output());
    assert_eq!(status.code(), Some(1), "{output}");
    assert_contains(&output, &["the store cannot continue", "a background flush or compaction failed"]);
}

/// Returns the directories of the column families of the engine at `path`.
fn keyspaces(path: &Path) -> Vec<PathBuf> {
    let keyspaces = fs::read_dir(path.join("data/db/keyspaces")).unwrap();
    // Number 0 is fjall's own.
    keyspaces.map(|entry| entry.unwrap().path()).filter(|path| !path.ends_with("0")).collect()
}

/// Returns an empty directory in `/proc` or `/sys`, in which not even root can create a file.
fn unwritable_directory() -> Option<&'static Path> {
    let candidates = ["/proc/driver", "/proc/fs/nfsd", "/sys/fs/pstore", "/sys/kernel/software_nodes"];
    let is_empty = |path: &&Path| fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
    let is_unwritable = |path: &&Path| is_empty(path) && fs::File::create(path.join("tinykv-test")).is_err();
    candidates.into_iter().map(Path::new).filter(is_empty).find(is_unwritable)
}

/// Creates a database at `path` that is set up to fail in a background flush, once the test opens it.
///
/// The database has unflushed writes in its write-ahead logs, as after a crash, so opening it starts a flush.
/// That flush cannot create its files, because the table directories are links to an unwritable directory.
/// Returns `None` if this system has no unwritable directory.
fn create_unflushable_database(path: &Path) -> Option<()> {
    let unwritable_directory = unwritable_directory()?;
    let engine = FjallEngine::open(path, &Cf::ALL).unwrap();
    for _ in 0..6 {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, "k".to_owned(), vec![7; 1000]);
        engine.write(batch).unwrap();
    }
    engine.sync().unwrap();
    drop(engine);
    // The last batches move to journals of their own. fjall treats every journal but the last as a full memtable.
    let journal = |id: u64| path.join(format!("data/db/{id}.jnl"));
    let mut bytes = fs::read(journal(0)).unwrap();
    bytes.truncate(1 << 16);
    let mut ends = Vec::from_iter((0..=bytes.len()).filter(|end| bytes[..*end].ends_with(b"FJL\x03")));
    bytes.truncate(ends.pop().unwrap());
    for id in (1..6).rev() {
        fs::write(journal(id), bytes.split_off(ends.pop().unwrap())).unwrap();
    }
    fs::write(journal(0), bytes).unwrap();
    for keyspace in keyspaces(path) {
        let tables = keyspace.join("tables");
        fs::remove_dir(&tables).unwrap();
        symlink(unwritable_directory, &tables).unwrap();
    }
    Some(())
}

#[test]
fn database_failure_during_startup_makes_the_store_exit() {
    // The second store waits for a scheduler that does not exist, so only the failure can end it. Each store
    // needs its own directory, because a start marks the directory as standalone or not.
    for flags in [&["--standalone"][..], &["--scheduler", "127.0.0.1:1"]] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        fs::create_dir(&path).unwrap();
        if flags != ["--standalone"] {
            // A store of a cluster rejects data without an identity before it waits for the scheduler.
            let open = |name, cfs: &[Cf]| Arc::new(FjallEngine::open(path.join(name), cfs).unwrap());
            bootstrap_store(&Engines { raft: open("raft", &[Cf::Raft]), kv: open("kv", &Cf::ALL) }, 1, 1)
                .unwrap();
        }
        if create_unflushable_database(&path.join("kv")).is_none() {
            return launcher::skip("this system has no empty directory in which root cannot create a file");
        }
        expect_database_failure(spawn_store(&path, flags));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn background_database_failure_makes_an_idle_store_exit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let mut store = spawn_store(&path, &["--standalone"]);
    let addr = store.wait_for_line("store listens on ").unwrap();
    for keyspace in keyspaces(&path.join("kv")) {
        fs::rename(keyspace.join("tables"), keyspace.join("gone")).unwrap();
    }
    let mut client = TikvClient::connect(format!("http://{addr}")).await.unwrap();
    let put = RawPutRequest { key: "k".into(), value: vec![7; 7 << 20].into(), ..RawPutRequest::default() };
    for _ in 0..FjallOptions::default().memtable_bytes / put.value.len() as u64 {
        assert_eq!(client.raw_put(put.clone()).await.unwrap().into_inner(), RawPutResponse::default());
    }
    // This write fills the memtable. The background flush may fail before the response arrives.
    drop(client.raw_put(put).await);
    expect_database_failure(store);
}

#[test]
fn a_server_that_loses_its_files_exits() {
    let replace = "mv $d $d.old; cp -R $d.old $d";
    let unpack = "cp -R $d copy; tar -cSf copy.tar -C copy .; tar -C $d -xf copy.tar";
    // This is what rsync does with a file that has changed.
    let replace_journal = "for f in $(find $d -name '*.jnl'); do cp $f new; mv new $f; done";
    let clean = "find $d -type f ! -name '*.jnl' -delete";
    let mut sites = [
        ("rm -r $d", "store1"),
        (replace, "store1"),
        ("find $d/raft -name '*.jnl' -delete", "store1"),
        ("rm -r $d/snap", "store1"),
        ("rm -r $d/*", "scheduler"),
        (replace, "scheduler"),
        (replace_journal, "store1"),
        (clean, "store1"),
        (unpack, "scheduler"),
    ]
    .map(|(script, server)| {
        let site = Site::start(1, "");
        site.ctl("put key value");
        site.run_while_frozen(server, &format!("d=data/{server}; {script}"));
        (site, server)
    });
    for (site, server) in &mut sites {
        site.expect_failure(server, "was deleted, replaced or unmounted");
    }
}

#[test]
fn startup_blocked_on_the_disk_exits_on_a_signal() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    drop(FjallEngine::open(path.join("kv"), &Cf::ALL).unwrap());
    // Opening a named pipe blocks until it has a writer, which simulates a hanging disk.
    let pipe = keyspaces(&path.join("kv"))[0].join("current");
    fs::remove_file(&pipe).unwrap();
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    for signal in [Signal::TERM, Signal::INT] {
        let mut store = spawn_store(&path, &["--standalone"]);
        let _writer = store.wait_for("a reader of the pipe", |_| open_for_writing(&pipe)).unwrap();
        store.signal(signal).unwrap();
        assert_eq!(store.wait_for_exit().unwrap().code(), Some(0), "{signal:?}: {}", store.output());
    }
}

#[test]
fn an_idle_store_notices_a_hung_disk_and_still_exits_on_sigterm() {
    let mut site = Site::new();
    let disk = match Preload::disk(&site.path("disk")) {
        Ok(disk) => disk,
        Err(reason) => return launcher::skip(reason),
    };
    let flags = "--standalone --path data --addr 127.0.0.1:0 --status-addr ''";
    site.spawn("store", &format!("{} tinykv-server {flags}", disk.variables()));
    site.expect_log("store", "store listens on");
    disk.hang();
    site.expect_log("store", "stalled: no progress");
    site.signal("store", Signal::TERM);
    let (status, output) = site.wait_for_exit("store");
    assert_eq!(status.code(), Some(1), "{output}");
    assert_contains(&output, &["the shutdown has not finished"]);
}

/// Opens the named pipe `pipe` for writing, or returns `None` if it has no reader. While the returned file
/// stays open, the reader blocks, because it gets neither data nor EOF.
fn open_for_writing(pipe: &Path) -> Option<fs::File> {
    use rustix::fs::{Mode, OFlags, open};
    open(pipe, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).ok().map(fs::File::from)
}

/// The disk needs 24 s for the snapshot, and a store is stalled after 15 s without progress.
#[test]
fn large_snapshot_on_a_slow_disk_is_not_reported_as_a_stall() {
    let mut site = Site::start(1, "--manual");
    let disk = match Preload::disk(&site.path("disk")) {
        Ok(disk) => disk,
        Err(reason) => return launcher::skip(reason),
    };
    for key in 0..6 {
        let put = format!("head -c 4000000 /dev/zero | tr '\\0' v | tinykv-ctl put {key}");
        crate::support::site::until("a large value is written", || site.run(&put));
    }
    site.stop("store1");
    site.run("echo 'compaction_check_ms = 0' >>store.toml").unwrap();
    site.spawn_store_with(1, &disk.variables(), "");
    site.start_store(2);
    site.ctl("put small 1");
    disk.throttle(1_000_000);
    let (regions, stores) = (site.json("region list").unwrap(), site.json("stores").unwrap());
    site.ctl(&format!("region add-peer {} {} --learner", regions[0]["region"], stores[1]["store"]));
    site.expect_log("store2", "snapshot installed");
    assert!(disk.has_delayed() && !site.log("store1").contains("is stalled"));
}
