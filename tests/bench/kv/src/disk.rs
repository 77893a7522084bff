//! Measures the disk's raw fsync rate, and counts its flushes.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// How long the benchmark writes and fsyncs a file in order to measure the disk's raw fsync rate.
const PROBE_DURATION: Duration = Duration::from_millis(500);
/// The data that is appended before each fsync. It is about as long as a log entry with a 128-byte value.
const WRITE: [u8; 256] = [0x5a; 256];

/// Returns how many small appends per second can be fsynced sequentially.
pub fn raw_syncs_per_second(directory: &Path) -> Result<f64> {
    let path = directory.join("trial");
    let mut file = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    let (started_at, mut syncs) = (Instant::now(), 0_u32);
    while started_at.elapsed() < PROBE_DURATION {
        file.write_all(&WRITE)?;
        file.sync_data()?;
        syncs += 1;
    }
    let rate = f64::from(syncs) / started_at.elapsed().as_secs_f64();
    fs::remove_file(&path)?;
    Ok(rate)
}

/// Returns the number of flushes of the disk that holds `directory`, if the kernel counts them.
///
/// The count is the 16th field after the device name in `/proc/diskstats`. Only whole disks have it, so a
/// partition is mapped to its disk.
pub fn flushes(directory: &Path) -> Option<u64> {
    let device = fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let node = fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let disk = if node.join("partition").exists() { node.parent()? } else { &node };
    let name = disk.file_name()?.to_str()?;
    let table = fs::read_to_string("/proc/diskstats").ok()?;
    let line = table.lines().find(|line| line.split_whitespace().nth(2) == Some(name))?;
    let flushes = line.split_whitespace().nth(3 + 15)?.parse().ok()?;
    (flushes > 0).then_some(flushes)
}
