//! Enforces the limits of a test process (worker) on CPU time, memory and file size.

use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Pid;

use super::Program;

/// The time between two measurements of a test process's resident memory. Without `/proc`, each one starts a
/// process.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(target_os = "linux") { 40 } else { 250 });

/// The resource limits of a test process.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// CPU time.
    pub cpu: Duration,
    /// Maximum wall-clock time. It stops code that blocks without using CPU time.
    pub wall: Duration,
    /// Memory in bytes: address space on Linux, resident memory elsewhere.
    pub memory: u64,
    /// Maximum size of the test process's output, in bytes. The process checks the size at least every 256
    /// calls into the student's code and discards the output, so only a burst of this size stops it.
    pub output: u64,
    /// Maximum size in bytes of a file that the test process writes. It must allow for the 64 MiB journal
    /// that an on-disk database preallocates.
    pub file: u64,
}

impl Limits {
    /// Returns the limits for a process that should finish within `time` on an otherwise idle machine.
    pub fn lasting(time: Duration) -> Limits {
        let wall = time * 3 + Duration::from_secs(5);
        Limits { cpu: time, wall, memory: 4 << 30, output: 16 << 20, file: 128 << 20 }
    }
}

/// The mechanism that limits a test process's CPU time, memory and file size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitMethod {
    /// Limits are set by calling `prlimit` on the started process. Only Linux has that call.
    Prlimit,
    /// Limits are set with `ulimit` in the shell that executes the test program. Memory is polled with `ps`
    /// instead, because macOS does not enforce `RLIMIT_AS`.
    Portable,
}

impl LimitMethod {
    /// The method of enforcing resource limits that this operating system supports.
    pub(crate) const NATIVE: LimitMethod =
        if cfg!(target_os = "linux") { LimitMethod::Prlimit } else { LimitMethod::Portable };

    /// Returns the command that starts `program`. The caller adds the program's arguments. With the
    /// `Portable` method, the command is a shell that first sets `limits` with `ulimit`.
    pub fn command(self, program: &Program, limits: Limits) -> Command {
        if self == LimitMethod::Prlimit {
            return Command::new(&program.path);
        }
        // A `ulimit` fails if a stricter limit is inherited, which then stays. Files are measured in blocks
        // of 512 bytes; a shell that uses 1024 allows twice the size.
        let (seconds, blocks) = (cpu_limit_seconds(limits), limits.file / 512);
        let cpu = format!("ulimit -t {}; ulimit -S -t {seconds}", seconds + 1);
        let script = format!("{{ {cpu}; ulimit -c 0; ulimit -f {blocks}; }} 2>/dev/null; exec \"$0\" \"$@\"");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &script]).arg(&program.path);
        shell
    }

    /// Applies the resource limits to a test process that has just started. It is still waiting for its job,
    /// so no student code has run yet. `share` is a lower limit on its resident memory, in bytes.
    pub fn apply(self, pid: Pid, limits: Limits, share: Option<u64>) -> MemoryWatch {
        #[cfg(target_os = "linux")]
        if self == LimitMethod::Prlimit {
            set_limits(pid, limits);
        }
        let bytes_max = share.or((self == LimitMethod::Portable).then_some(limits.memory));
        MemoryWatch { pid, bytes_max, measured_at: Instant::now() }
    }
}

/// A monitor that polls the resident memory of a test process.
pub struct MemoryWatch {
    pid: Pid,
    /// `None` if only the kernel limits the process.
    bytes_max: Option<u64>,
    measured_at: Instant,
}

impl MemoryWatch {
    /// Returns whether the test process uses more resident memory than its limit. Returns `false` without
    /// measuring if the polling interval has not elapsed.
    pub(crate) fn is_exceeded(&mut self) -> bool {
        let Some(bytes_max) = self.bytes_max.filter(|_| self.measured_at.elapsed() >= POLL_INTERVAL) else {
            return false;
        };
        let bytes = resident_bytes(self.pid);
        self.measured_at = Instant::now();
        bytes.is_some_and(|bytes| bytes > bytes_max)
    }
}

fn resident_bytes(pid: Pid) -> Option<u64> {
    if let Ok(status) = std::fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())) {
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        return Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10);
    }
    let ps =
        Command::new("ps").args(["-o", "rss=", "-p", &pid.as_raw_nonzero().to_string()]).output().ok()?;
    let kibibytes: u64 = String::from_utf8_lossy(&ps.stdout).trim().parse().ok()?;
    Some(kibibytes << 10)
}

/// Returns the soft limit on CPU time, in seconds. At this limit the kernel sends `SIGXCPU`, from which the
/// grader can tell why the process ended. The hard limit is one second later, and sends `SIGKILL`.
fn cpu_limit_seconds(limits: Limits) -> u64 {
    limits.cpu.as_secs() + u64::from(limits.cpu.subsec_nanos() > 0)
}

#[cfg(target_os = "linux")]
fn set_limits(pid: Pid, limits: Limits) {
    use rustix::process::{Resource, Rlimit, prlimit};
    let set = |resource, soft, hard| {
        // If this fails, the wall-clock limit still applies.
        let _ = prlimit(Some(pid), resource, Rlimit { current: Some(soft), maximum: Some(hard) });
    };
    set(Resource::Cpu, cpu_limit_seconds(limits), cpu_limit_seconds(limits) + 1);
    set(Resource::As, limits.memory, limits.memory);
    set(Resource::Core, 0, 0);
    set(Resource::Fsize, limits.file, limits.file);
}

#[cfg(test)]
mod tests {
    use verdict::Job;

    use super::super::{Ending, run_with};
    use super::*;

    /// Runs a shell script as a worker, with one second of CPU time and 32 MiB of memory.
    fn ending(method: LimitMethod, script: &str) -> Ending {
        let program = Program { path: "/bin/sh".into(), args: vec!["-c".into(), script.into()], env: vec![] };
        let wall = Duration::from_secs(60);
        let limits = Limits { wall, memory: 32 << 20, ..Limits::lasting(Duration::from_secs(1)) };
        let job = Job::List { part: "1".into() };
        run_with(method, &program, &job, limits, None, &|| false, drop).unwrap().ending
    }

    #[test]
    fn an_endless_loop_is_stopped_by_the_cpu_limit() {
        for method in [LimitMethod::Portable, LimitMethod::NATIVE] {
            let expected =
                "did not finish within 1 s of CPU time: look for an infinite loop or heavy printing";
            assert_eq!(ending(method, "while :; do :; done"), Ending::Died(expected.into()), "{method:?}");
        }
    }

    #[test]
    fn polling_stops_a_worker_over_the_memory_limit() {
        let script = "exec awk 'BEGIN { s = \"x\"; for (i = 0; i < 26; i++) s = s s; system(\"sleep 30\") }'";
        let expected = "ran out of memory: it used more than 32 MiB";
        assert_eq!(ending(LimitMethod::Portable, script), Ending::Died(expected.into()));
    }

    #[test]
    fn polling_leaves_a_worker_within_its_limits_alone() {
        assert_eq!(
            ending(LimitMethod::Portable, "sleep 1; exit 7"),
            Ending::Died("exited early with status 7".into())
        );
    }
}
