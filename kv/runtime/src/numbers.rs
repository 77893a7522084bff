//! Numbers for Prometheus that every server has: its version, and what the operating system knows of the process.

use std::fmt::{Result, Write};
use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::descriptors;

/// Writes one number.
///
/// # Errors
/// Those of `text`; a string has none.
pub fn write_one(text: &mut impl Write, kind: &str, name: &str, help: &str, value: f64) -> Result {
    writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}")
}

/// Writes what is known of this process, which runs for `up`. A system may not tell all of it.
///
/// # Errors
/// Those of `text`; a string has none.
pub fn write_process(text: &mut impl Write, up: Duration) -> Result {
    writeln!(text, "# HELP tinykv_build_info version of the program\n# TYPE tinykv_build_info gauge")?;
    writeln!(text, "tinykv_build_info{{version=\"{}\"}} 1", env!("CARGO_PKG_VERSION"))?;
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(up);
    let help = "start of the process, in seconds since 1970";
    write_one(text, "gauge", "process_start_time_seconds", help, started.as_secs_f64())?;
    let used = clock_gettime(ClockId::ProcessCPUTime);
    let used = used.tv_sec as f64 + used.tv_nsec as f64 / 1e9;
    write_one(text, "counter", "process_cpu_seconds_total", "processor time", used)?;
    if let Some(bytes) = resident_bytes() {
        write_one(text, "gauge", "process_resident_memory_bytes", "memory in use", bytes as f64)?;
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        write_one(text, "gauge", "process_open_fds", "open file descriptors", open.count() as f64)?;
    }
    let max = descriptors::limit() as f64;
    write_one(text, "gauge", "process_max_fds", "file descriptors that there may be", max)
}

/// Linux tells it in kB.
fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    size.split_whitespace().next()?.parse::<u64>().ok().map(|kilobytes| 1024 * kilobytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_knows_itself() {
        let mut text = String::new();
        write_process(&mut text, Duration::from_secs(5)).unwrap();
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.parse::<f64>().ok()).unwrap_or_else(|| panic!("no {name} in\n{text}"))
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        assert!((now - 3600.0..now).contains(&value("process_start_time_seconds")));
        assert!(value("process_cpu_seconds_total") > 0.0);
        assert!(value("process_max_fds") > 0.0);
        if cfg!(target_os = "linux") {
            assert!(value("process_resident_memory_bytes") > 1e5);
            assert!(value("process_open_fds") > 2.0);
        }
    }
}
