//! Tests how the sandbox handles system calls that Landlock, the Linux access control feature, does not
//! restrict in all of its versions. A small C program, `probe.c`, makes each call directly from inside the
//! sandbox.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use grader::submission::sandbox;
use libc::*;

use crate::{levels, sandboxed, text};

/// One system call to test: a name, the call's number, its arguments, and two expected errno values. The
/// first applies in the sandbox for test processes, and the second in the sandbox for the compiler.
///
/// The arguments may contain placeholders. `FILE` is a file outside the sandbox. `PROBE` is the executable
/// that makes the call, a file that the sandbox allows it to read. `PID` is a child process of the test.
/// `-100` is `AT_FDCWD`. Signal 0 checks the permission and delivers nothing.
type Case = (&'static str, c_long, String, [c_int; 2]);

const DENIED: [c_int; 2] = [EPERM, EPERM];
const HIDDEN: [c_int; 2] = [ENOSYS, ENOSYS];
const COMPILER_ONLY: [c_int; 2] = [EPERM, 0];
/// The bit in a Linux system call number that selects the x32 ABI.
const X32: c_long = 1 << 30;

fn file_cases() -> Vec<Case> {
    vec![
        ("truncate", SYS_truncate, "FILE 0".into(), DENIED),
        ("openat to truncate", SYS_openat, format!("-100 FILE {}", O_RDONLY | O_TRUNC), DENIED),
        ("openat in mode 3", SYS_openat, format!("-100 FILE {}", O_ACCMODE | O_TRUNC), DENIED),
        #[cfg(target_arch = "x86_64")]
        ("open to truncate", SYS_open, format!("FILE {O_TRUNC}"), DENIED),
        ("openat2", SYS_openat2, "-100 FILE zeros 24".into(), HIDDEN),
        #[cfg(target_arch = "x86_64")]
        ("chmod", SYS_chmod, "FILE 420".into(), COMPILER_ONLY),
        ("fchmodat", SYS_fchmodat, "-100 FILE 420".into(), COMPILER_ONLY),
        ("fchmod", SYS_fchmod, "fd:PROBE 493".into(), COMPILER_ONLY),
        ("utimensat", SYS_utimensat, "-100 FILE 0 0".into(), COMPILER_ONLY),
        #[cfg(target_arch = "x86_64")]
        ("utimes", SYS_utimes, "FILE 0".into(), DENIED),
        ("fchownat", SYS_fchownat, "-100 FILE -1 -1 0".into(), DENIED),
        ("fchown", SYS_fchown, "fd:PROBE -1 -1".into(), DENIED),
        ("setxattr", SYS_setxattr, "FILE user.a b 1 0".into(), DENIED),
        ("removexattr", SYS_removexattr, "FILE user.a".into(), DENIED),
        ("F_SETLEASE", SYS_fcntl, format!("fd:PROBE {F_SETLEASE} {F_UNLCK}"), DENIED),
        ("F_GETFD", SYS_fcntl, format!("1 {F_GETFD}"), [0, 0]),
    ]
}

fn process_cases() -> Vec<Case> {
    vec![
        ("kill", SYS_kill, "PID 0".into(), DENIED),
        ("tkill", SYS_tkill, "PID 0".into(), DENIED),
        ("tgkill", SYS_tgkill, "PID PID 0".into(), DENIED),
        ("tgkill to itself", SYS_tgkill, "self self 0".into(), [0, EPERM]),
        ("kill to its group", SYS_kill, "0 0".into(), COMPILER_ONLY),
        // Without the filter, the null pointer gives `EFAULT`.
        ("rt_sigqueueinfo", SYS_rt_sigqueueinfo, "PID 0 0".into(), DENIED),
        ("rt_tgsigqueueinfo", SYS_rt_tgsigqueueinfo, "PID PID 0 0".into(), DENIED),
        ("pidfd_open", SYS_pidfd_open, "PID 0".into(), HIDDEN),
        ("pidfd_send_signal", SYS_pidfd_send_signal, "-1 0 0 0".into(), HIDDEN),
        ("F_SETOWN", SYS_fcntl, format!("1 {F_SETOWN} PID"), DENIED),
        ("F_SETOWN with high bits", SYS_fcntl, format!("1 {} PID", (1 << 32) + i64::from(F_SETOWN)), DENIED),
        ("F_SETOWN_EX", SYS_fcntl, "1 15 zeros".into(), DENIED),
        ("FIOSETOWN", SYS_ioctl, format!("1 {} zeros", 0x8901), DENIED),
        ("setpriority", SYS_setpriority, "0 PID 19".into(), DENIED),
        ("ioprio_set", SYS_ioprio_set, "1 PID 0".into(), DENIED),
        ("sched_setaffinity", SYS_sched_setaffinity, "PID 8 zeros".into(), DENIED),
        ("sched_setscheduler", SYS_sched_setscheduler, "PID 0 zeros".into(), DENIED),
        ("prlimit to set", SYS_prlimit64, format!("PID {RLIMIT_CORE} zeros 0"), DENIED),
        ("prlimit to read", SYS_prlimit64, format!("0 {RLIMIT_CORE} 0 zeros"), [0, 0]),
        ("setpgid", SYS_setpgid, "0 0".into(), DENIED),
        ("clone a process", SYS_clone, format!("{SIGCHLD}"), COMPILER_ONLY),
        ("TCP", SYS_socket, format!("{AF_INET} {SOCK_STREAM}"), DENIED),
        ("UDP", SYS_socket, format!("{AF_INET} {SOCK_DGRAM}"), DENIED),
        ("Unix socket", SYS_socket, format!("{AF_UNIX} {SOCK_STREAM}"), DENIED),
        ("datagram pair", SYS_socketpair, format!("{AF_UNIX} {} 0 zeros", SOCK_DGRAM | SOCK_CLOEXEC), DENIED),
        ("stream pair", SYS_socketpair, format!("{AF_UNIX} {SOCK_STREAM} 0 zeros"), COMPILER_ONLY),
        // These arguments are invalid, so nothing is created without the filter.
        ("shmget", SYS_shmget, "0 0 0".into(), DENIED),
        ("semget", SYS_semget, "0 -1 0".into(), DENIED),
        ("msgctl", SYS_msgctl, "-1 0 0".into(), DENIED),
        ("x32", X32 | SYS_getpid, String::new(), HIDDEN),
    ]
}

#[test]
fn seccomp_filter_denies_dangerous_syscalls_at_every_sandbox_level() {
    let [tree, scratch, outside] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (probe, file) = (tree.path().join("probe"), outside.path().join("file"));
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/jail/probe.c");
    assert!(Command::new("cc").arg(source).arg("-o").arg(&probe).status().unwrap().success());
    // It ends when its input is closed, even if the test panics.
    let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
    let pid = child.id().to_string();
    let errno = |command: &mut Command, (_, number, arguments, _): &Case| -> c_int {
        let (file, probe) = (file.to_str().unwrap(), probe.to_str().unwrap());
        command.arg(number.to_string()).args(arguments.split_whitespace().map(|word| match word {
            "FILE" => file.to_owned(),
            "PID" => pid.clone(),
            "fd:PROBE" => format!("fd:{probe}"),
            _ => word.to_owned(),
        }));
        let output = text(&command.output().unwrap());
        output.parse().unwrap_or_else(|_| panic!("{command:?}: {output}"))
    };
    let (mut mismatches, levels) = (Vec::new(), levels());
    for case @ (name, number, _, expected) in &[file_cases(), process_cases()].concat() {
        // Each denial must come from the sandbox. Many kernels have no x32 ABI at all.
        fs::write(&file, "content").unwrap();
        let unconfined = errno(&mut Command::new(&probe), case);
        assert!(
            ![EPERM, ENOSYS].contains(&unconfined) || number & X32 != 0,
            "{name} fails without a sandbox"
        );
        fs::write(&file, "content").unwrap();
        for level in levels.iter().filter(|level| *level != "limits") {
            let worker = errno(sandboxed(sandbox::ARGUMENT, level).args([scratch.path(), &probe]), case);
            let build = [scratch.path(), tree.path(), &probe];
            let compiler = errno(sandboxed(sandbox::BUILD_ARGUMENT, level).args(build), case);
            if [worker, compiler] != *expected || fs::read(&file).unwrap() != b"content" {
                mismatches.push(format!("{name} at {level}: {:?}, not {expected:?}", [worker, compiler]));
            }
        }
    }
    child.wait().unwrap();
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}
