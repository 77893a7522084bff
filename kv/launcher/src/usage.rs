//! The memory, CPU time and disk writes of a process, from Linux's `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of CPU time in `/proc` (`USER_HZ`), which does not depend on the kernel's own tick.
const TICKS_PER_SECOND: u64 = 100;

/// Measures how far the resident memory of a process grows above a baseline.
pub struct MemoryGrowth {
    pid: u32,
    baseline_bytes: u64,
}

impl MemoryGrowth {
    /// Starts measuring the memory growth of the process `pid`, with its current resident memory as the
    /// baseline.
    pub fn start(pid: u32) -> Result<MemoryGrowth> {
        reset_peak_memory(pid)?;
        Ok(MemoryGrowth { pid, baseline_bytes: memory_field_bytes(pid, "VmRSS")? })
    }

    /// Starts another measurement of memory growth. It resets the process's peak resident memory but keeps
    /// the baseline, so memory that an earlier measurement left allocated still counts as growth.
    pub fn reset_peak(&self) -> Result<()> {
        reset_peak_memory(self.pid)
    }

    /// Returns the process's memory growth in bytes: its peak resident memory, minus its resident memory at
    /// the time when this `MemoryGrowth` was created.
    pub fn bytes(&self) -> Result<u64> {
        Ok(peak_memory_bytes(self.pid)?.saturating_sub(self.baseline_bytes))
    }
}

/// Returns the peak resident memory in bytes since the process started, or since [`reset_peak_memory`].
pub fn peak_memory_bytes(pid: u32) -> Result<u64> {
    memory_field_bytes(pid, "VmHWM")
}

/// Returns the resident memory in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    memory_field_bytes(pid, "VmRSS")
}

/// Returns the user and system CPU time of the process.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let ticks = parse_cpu_ticks(&read_proc_file(pid, "stat")?)
        .with_context(|| format!("cannot parse /proc/{pid}/stat"))?;
    Ok(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// Parses the contents of `/proc/PID/stat`, and returns the sum of the user and system CPU time in clock
/// ticks. These are fields 14 and 15 (`proc(5)`). Field 2 is the program's name, which may contain spaces.
fn parse_cpu_ticks(text: &str) -> Option<u64> {
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

/// Resets the process's peak resident memory to its current resident memory (see `clear_refs` in `proc(5)`).
pub fn reset_peak_memory(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    fs::write(&path, "5").with_context(|| format!("cannot write {path}"))
}

fn memory_field_bytes(pid: u32, field: &str) -> Result<u64> {
    let bytes = parse_kibibytes(&read_proc_file(pid, "status")?, field);
    bytes.with_context(|| format!("/proc/{pid}/status has no line {field}: has the process exited?"))
}

/// Finds the line `<field>: <number> kB` in `text`, and returns its value in bytes.
fn parse_kibibytes(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? << 10)
}

/// Returns the bytes that the process has written to the file system.
pub fn written_bytes(pid: u32) -> Result<u64> {
    let bytes =
        read_proc_file(pid, "io")?.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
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

fn read_proc_file(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_field_is_matched_by_its_full_name() {
        let text = "Name:\tstore\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\nVmRSSx:\t 1 kB\n";
        assert_eq!(parse_kibibytes(text, "VmRSS"), Some(1 << 20));
        assert_eq!(parse_kibibytes(text, "VmHWM"), Some(2 << 20));
        assert_eq!(parse_kibibytes(text, "Vm"), None);
    }

    #[test]
    fn cpu_time_is_parsed_for_any_process_name() {
        let text = "12 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 70 30 0 0 20";
        assert_eq!(parse_cpu_ticks(text), Some(100));
    }
}
