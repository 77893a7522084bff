//! Tests the crash recovery of [`FjallEngine`] while it flushes, compacts and rotates journals. Each test
//! runs the engine in a child process. To start that process, it runs the test binary again with the name of
//! a single test.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::ops::Bound::Unbounded;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};

use bytes::Bytes;
use fjall::AbstractTree as _;

use super::super::{Cf, Engine, FjallEngine, FjallOptions, MemEngine, Read, WriteBatch};
use super::{journals, wait_until, written_length};

/// Environment variable that holds the engine's directory. It is set only in the child process.
const CHILD: &str = "TINYKV_ENGINE_CRASH_DIRECTORY";
/// The 64 KiB value with which the test pads its write batches, so that 8 batches fill a memtable, and about
/// 1,000 fill a journal.
static FILLER: [u8; 64 << 10] = [7; 64 << 10];

fn child(test: &str, path: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("engine::tests::crash::{test}"), "--nocapture"]).env(CHILD, path);
    command
}

fn open(path: &Path) -> FjallEngine {
    let options = FjallOptions { memtable_bytes: 512 << 10, ..FjallOptions::default() };
    FjallEngine::open_with(path, &Cf::ALL, &options).unwrap()
}

/// Returns batch number `n` of the fixed sequence of batches that the test writes. A batch writes different
/// amounts to each column family, so their memtables are flushed at different times. At a crash, a batch is
/// therefore usually flushed in part, and the rest of it exists only in the journal.
fn batch(n: usize) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "filler", &FILLER[..]);
    batch.put(Cf::Lock, "filler", &FILLER[..8 << 10]);
    for cf in [Cf::Default, Cf::Lock] {
        let (kept, deleted) = (format!("{}", n % 50), format!("{}", (n + 20) % 50));
        batch.delete(cf, kept.clone());
        batch.put(cf, kept, n.to_string());
        batch.put(cf, deleted.clone(), n.to_string());
        batch.delete(cf, deleted);
    }
    batch.put(Cf::Write, format!("{n:05}"), "");
    batch
}

fn batch_count(engine: &FjallEngine) -> usize {
    engine.range(Cf::Write, Unbounded, Unbounded).unwrap().count()
}

/// Checks that the engine holds exactly the first `n` batches of the test's fixed write sequence, for some
/// `n`, and returns `n`.
fn check_prefix(engine: &FjallEngine) -> usize {
    let count = batch_count(engine);
    let expected = MemEngine::new();
    (0..count).for_each(|n| expected.write(batch(n)).unwrap());
    for cf in Cf::ALL {
        let pairs = |read: &dyn Read| -> Vec<(Bytes, Bytes)> {
            read.range(cf, Unbounded, Unbounded).unwrap().map(Result::unwrap).collect()
        };
        assert!(pairs(engine) == pairs(&expected), "{cf:?} is not the result of the first {count} batches");
    }
    count
}

#[test]
fn a_kill_keeps_every_acknowledged_batch_and_no_partial_batch() {
    if let Some(path) = std::env::var_os(CHILD) {
        let engine = open(Path::new(&path));
        for n in batch_count(&engine)..5000 {
            engine.write(batch(n)).unwrap();
            println!("{}", n + 1);
        }
        return;
    }
    let root = super::directory();
    let path = root.path().join("kv");
    let mut recovered = 0;
    for batches in [100, 700, 150, 50, 150] {
        let mut command = child("a_kill_keeps_every_acknowledged_batch_and_no_partial_batch", &path);
        let mut writer = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(writer.stdout.take().unwrap()).lines();
        let mut counts = lines.filter_map(|line| line.unwrap().parse::<usize>().ok());
        let reached = counts.find(|count| *count >= recovered + batches);
        writer.kill().unwrap();
        writer.wait().unwrap();
        let acknowledged = counts.last().or(reached).expect("the child process failed before it was killed");
        recovered = check_prefix(&open(&path));
        assert!(recovered >= acknowledged, "{acknowledged} batches were written, {recovered} recovered");
    }
    assert!(!journals(&path).pop().unwrap().ends_with("0.jnl"), "the journal was never rotated");
}

/// Records the length of the journal at each fsync, including those of the background thread. fjall logs
/// every fsync while it holds the journal lock.
struct SyncLog {
    journal: OnceLock<PathBuf>,
    lengths: Mutex<Vec<u64>>,
}

static SYNC_LOG: SyncLog = SyncLog { journal: OnceLock::new(), lengths: Mutex::new(Vec::new()) };

impl log::Log for SyncLog {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        if record.target() == "fjall::journal::writer" && record.args().to_string().contains("mode=Sync") {
            self.lengths.lock().unwrap().push(written_length(self.journal.get().unwrap()));
        }
    }

    fn flush(&self) {}
}

/// Simulates a power loss just after the flush of a memtable whose writes the background thread has not
/// synced to the journal. The steps are:
///
/// 1. The background thread syncs the journal.
/// 2. Another memtable fills up and is sealed.
/// 3. The background thread flushes that memtable too.
/// 4. The test discards the part of the journal that was not synced when this flush started.
fn lose_power_after_a_late_flush(path: &Path) {
    let engine = open(path);
    let journal = SYNC_LOG.journal.get_or_init(|| journals(path).pop().unwrap());
    log::set_logger(&SYNC_LOG).unwrap();
    log::set_max_level(log::LevelFilter::Trace);
    let synced = || SYNC_LOG.lengths.lock().unwrap().last().copied();

    let keyspace = engine.keyspace_of(Cf::Default);
    let flush_lock = keyspace.tree.get_flush_lock();
    engine.write(batch(0)).unwrap();
    keyspace.rotate_memtable().unwrap();
    wait_until("the background thread has synced the journal", || synced().is_some());
    // The background thread now waits for the lock. A writer under backpressure flushes in its place.
    keyspace.tree.flush(&flush_lock, 0).unwrap();
    while keyspace.sealed_memtable_count() == 0 {
        engine.write(batch(batch_count(&engine))).unwrap();
    }
    let durable = synced().unwrap();
    drop(flush_lock);
    wait_until("the memtable is flushed", || keyspace.sealed_memtable_count() == 0);
    drop(engine);
    File::options().write(true).open(journal).unwrap().set_len(durable).unwrap();
}

#[test]
fn a_power_loss_after_a_flush_keeps_no_partial_batch() {
    if let Some(path) = std::env::var_os(CHILD) {
        return lose_power_after_a_late_flush(Path::new(&path));
    }
    let root = super::directory();
    let path = root.path().join("kv");
    let output = child("a_power_loss_after_a_flush_keeps_no_partial_batch", &path).output().unwrap();
    assert!(output.status.success(), "the child process failed: {}", String::from_utf8_lossy(&output.stderr));
    assert!(check_prefix(&open(&path)) > 0, "the synced batch was lost");
}
