//! The memory, CPU time, file descriptors and disk writes of a process, from Linux's `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of CPU time in `/proc` (`USER_HZ`), which does not depend on the kernel's own tick.
const TICKS_PER_SECOND: u64 = 100;

/// Measures how far the resident memory of a process grows above a baseline.
pub struct Growth {
    pid: u32,
    before: u64,
}

impl Growth {
    /// Starts measuring the memory growth of the process `pid`, with its current resident memory as the
    /// baseline.
    pub fn begin(pid: u32) -> Result<Growth> {
        forget_peak(pid)?;
        Ok(Growth { pid, before: memory(pid, "VmRSS")? })
    }

    /// Starts another measurement of memory growth. It resets the process's peak resident memory but keeps
    /// the baseline, so memory that an earlier measurement left allocated still counts as growth.
    pub fn again(&self) -> Result<()> {
        forget_peak(self.pid)
    }

    /// Returns the process's memory growth in bytes: its peak resident memory, minus its resident memory at
    /// the time when this `Growth` was created.
    pub fn bytes(&self) -> Result<u64> {
        Ok(peak(self.pid)?.saturating_sub(self.before))
    }
}

/// Returns the peak resident memory in bytes since the process started, or since [`forget_peak`].
pub fn peak(pid: u32) -> Result<u64> {
    memory(pid, "VmHWM")
}

/// Returns the resident memory in bytes.
pub fn resident(pid: u32) -> Result<u64> {
    memory(pid, "VmRSS")
}

/// Returns the user and system CPU time of the process.
pub fn cpu(pid: u32) -> Result<Duration> {
    let ticks = cpu_ticks(&read(pid, "stat")?).with_context(|| format!("cannot parse /proc/{pid}/stat"))?;
    Ok(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// Parses the contents of `/proc/PID/stat`, and returns the sum of the user and system CPU time in clock
/// ticks. These are fields 14 and 15 (`proc(5)`). Field 2 is the program's name, which may contain spaces.
fn cpu_ticks(text: &str) -> Option<u64> {
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

/// Resets the process's peak resident memory to its current resident memory (see `clear_refs` in `proc(5)`).
pub fn forget_peak(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    fs::write(&path, "5").with_context(|| format!("cannot write {path}"))
}

fn memory(pid: u32, what: &str) -> Result<u64> {
    let bytes = kibibytes(&read(pid, "status")?, what);
    bytes.with_context(|| format!("/proc/{pid}/status has no line {what}: has the process exited?"))
}

/// Finds the line `<what>: <number> kB` in `text`, and returns its value in bytes.
fn kibibytes(text: &str, what: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(what)?.strip_prefix(':'))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? << 10)
}

/// Returns the number of open file descriptors.
pub fn descriptors(pid: u32) -> Result<usize> {
    let path = format!("/proc/{pid}/fd");
    Ok(fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?.count())
}

/// Returns the bytes that the process has written to the file system.
pub fn written_bytes(pid: u32) -> Result<u64> {
    let bytes = read(pid, "io")?.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.with_context(|| format!("/proc/{pid}/io has no line write_bytes"))
}

/// Returns the CPU time of the process's threads, summed by thread name.
pub fn thread_times(pid: u32) -> Result<BTreeMap<String, Duration>> {
    let path = format!("/proc/{pid}/task");
    let mut times = BTreeMap::<String, Duration>::new();
    for thread in fs::read_dir(&path).with_context(|| format!("cannot read {path}"))? {
        let thread = thread?.path();
        let read = |file| fs::read_to_string(thread.join(file));
        // A thread that cannot be read has exited.
        let (Ok(name), Ok(stat)) = (read("comm"), read("schedstat")) else { continue };
        let nanos = stat.split_whitespace().next().and_then(|nanos| nanos.parse().ok());
        *times.entry(name.trim().to_owned()).or_default() += Duration::from_nanos(nanos.unwrap_or(0));
    }
    Ok(times)
}

fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_found_by_its_whole_name() {
        let text = "Name:\tstore\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\nVmRSSx:\t 1 kB\n";
        assert_eq!(kibibytes(text, "VmRSS"), Some(1 << 20));
        assert_eq!(kibibytes(text, "VmHWM"), Some(2 << 20));
        assert_eq!(kibibytes(text, "Vm"), None);
    }

    #[test]
    fn processor_time_is_found_behind_any_name() {
        let text = "12 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 70 30 0 0 20";
        assert_eq!(cpu_ticks(text), Some(100));
    }
}
