//! The seccomp filter. It denies the system calls that Landlock does not restrict, or restricts only in later
//! ABI versions.
//!
//! The filter does not depend on the Landlock version, so student code behaves the same on old and new
//! kernels.

use std::collections::BTreeMap;

use anyhow::Result;
use libc::*;
use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    sock_filter,
};

use super::Role;

/// System calls that always fail with `EPERM`.
#[rustfmt::skip]
const DENIED: &[&[c_long]] = &[
    // The network, and Unix sockets.
    &[SYS_socket, SYS_connect, SYS_bind],
    // Signals to other processes.
    &[SYS_tkill, SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo],
    // The memory of other processes.
    &[SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev, SYS_migrate_pages, SYS_move_pages],
    // Scheduling.
    &[SYS_setpriority, SYS_ioprio_set, SYS_sched_setaffinity, SYS_sched_setparam, SYS_sched_setscheduler,
      SYS_sched_setattr],
    // Leaving the process group that the supervisor kills, and raising limits.
    &[SYS_setsid, SYS_setpgid, SYS_setrlimit],
    // Changes to files that need no write access under Landlock. ABI 3 added truncation.
    &[SYS_truncate, SYS_fchown, SYS_fchownat, SYS_setxattr, SYS_lsetxattr, SYS_fsetxattr, SYS_removexattr,
      SYS_lremovexattr, SYS_fremovexattr],
    #[cfg(target_arch = "x86_64")]
    &[SYS_chown, SYS_lchown, SYS_utime, SYS_utimes, SYS_futimesat],
    // System V and POSIX IPC, and kernel keyrings, all of which outlive a process.
    &[SYS_shmget, SYS_shmat, SYS_shmctl, SYS_semget, SYS_semop, SYS_semtimedop, SYS_semctl, SYS_msgget,
      SYS_msgsnd, SYS_msgrcv, SYS_msgctl, SYS_mq_open, SYS_mq_unlink, SYS_keyctl, SYS_add_key, SYS_request_key],
    // Namespaces and large kernel interfaces.
    &[SYS_unshare, SYS_setns, SYS_bpf, SYS_perf_event_open, SYS_userfaultfd, SYS_fanotify_init],
    // Administration: in a container the grader often runs as root.
    &[SYS_mount, SYS_umount2, SYS_pivot_root, SYS_chroot, SYS_open_by_handle_at, SYS_reboot, SYS_kexec_load,
      SYS_init_module, SYS_finit_module, SYS_delete_module, SYS_swapon, SYS_swapoff, SYS_acct, SYS_quotactl,
      SYS_syslog, SYS_vhangup, SYS_sethostname, SYS_setdomainname, SYS_settimeofday, SYS_clock_settime,
      SYS_adjtimex, SYS_clock_adjtime],
    #[cfg(target_arch = "x86_64")]
    &[SYS_iopl, SYS_ioperm, SYS_kexec_file_load],
];

/// System calls that are denied to test processes but not to the compiler. Builds need them because linkers
/// set the mode of their output, and cargo sets modification times.
const DENIED_TO_WORKERS: &[&[c_long]] = &[
    &[SYS_socketpair, SYS_fchmod, SYS_fchmodat, SYS_utimensat, SYS_mknodat],
    #[cfg(target_arch = "x86_64")]
    &[SYS_chmod, SYS_mknod, SYS_fork, SYS_vfork],
];

/// System calls that open a file, each with the index of the argument that holds its flags.
const OPEN_SYSCALLS: &[(c_long, u8)] = &[
    (SYS_openat, 2),
    #[cfg(target_arch = "x86_64")]
    (SYS_open, 1),
];

/// The permitted `ioctl` requests. Others can direct signals (`FIOSETOWN`), type into a terminal (`TIOCSTI`)
/// or change the attributes of a file.
const IOCTLS: [Ioctl; 5] = [TCGETS, TIOCGWINSZ, FIONBIO, FIONREAD, FIOCLEX];

/// The denied `fcntl` commands. They could send signals to another process, or make it block when it opens a
/// file. 15 is `F_SETOWN_EX`, which the `libc` crate does not define.
const FCNTLS: [c_int; 3] = [F_SETOWN, 15, F_SETLEASE];

/// The rules of a seccomp filter. They map the number of each denied system call to the conditions under
/// which it is denied. An empty list means that it is always denied.
type Rules = BTreeMap<c_long, Vec<SeccompRule>>;

/// Returns whether this system supports seccomp filters. It finds out by installing one in a short-lived
/// thread.
pub fn is_available() -> bool {
    std::thread::spawn(|| restrict(Role::Worker).is_ok()).join().unwrap_or(false)
}

/// Installs a seccomp filter that denies the system calls which a process with this `role` must not make. The
/// filter applies to this thread and to everything that it starts or executes.
pub fn restrict(role: Role) -> Result<()> {
    let mut rules = common_rules()?;
    rules.extend(if role == Role::Worker { worker_rules()? } else { compiler_rules()? });
    let (default_action, denied) = (SeccompAction::Allow, SeccompAction::Errno(EPERM as u32));
    let filter = SeccompFilter::new(rules, default_action, denied, std::env::consts::ARCH.try_into()?)?;
    let program = [deny_recent_syscalls(), filter.try_into()?].concat();
    Ok(seccompiler::apply_filter(&program)?)
}

fn common_rules() -> Result<Rules> {
    let mut rules = unconditional_rules(DENIED);
    for &(call, flags) in OPEN_SYSCALLS {
        // Landlock checks only the access mode. `O_TRUNC` also works with `O_RDONLY`, and with mode 3, which
        // asks for neither reading nor writing.
        let truncates = rule_matching([(flags, MaskedEq((O_ACCMODE | O_TRUNC) as u64), O_RDONLY | O_TRUNC)])?;
        rules.insert(call, vec![truncates, rule_matching([(flags, MaskedEq(O_ACCMODE as u64), O_ACCMODE)])?]);
    }
    rules.insert(SYS_ioctl, vec![rule_matching(IOCTLS.map(|request| (1, Ne, request as c_int)))?]);
    rules.insert(
        SYS_fcntl,
        FCNTLS.iter().map(|&command| rule_matching([(1, Eq, command)])).collect::<Result<_>>()?,
    );
    // Limits may be read, which is a call with a null pointer for the new limit.
    let sets_limit = SeccompCondition::new(2, SeccompCmpArgLen::Qword, Ne, 0)?;
    rules.insert(SYS_prlimit64, vec![SeccompRule::new(vec![sets_limit])?]);
    Ok(rules)
}

fn worker_rules() -> Result<Rules> {
    let mut rules = unconditional_rules(DENIED_TO_WORKERS);
    // Threads are allowed, and processes are not.
    rules.insert(SYS_clone, vec![rule_matching([(0, MaskedEq(CLONE_THREAD as u64), 0)])?]);
    // `abort` sends a signal to its own process, whose id stays the same across `exec`.
    let pid = c_int::try_from(std::process::id())?;
    for call in [SYS_kill, SYS_tgkill] {
        rules.insert(call, vec![rule_matching([(0, Ne, pid)])?]);
    }
    Ok(rules)
}

fn compiler_rules() -> Result<Rules> {
    Ok(Rules::from([
        // The build script stops a cancelled build by signalling its own process group, 0.
        (SYS_kill, vec![rule_matching([(0, Ne, 0)])?]),
        // The jobserver in cargo and rustc wakes its helper thread with `SIGUSR1`.
        (SYS_tgkill, vec![rule_matching([(2, Ne, SIGUSR1)])?]),
        // Starting a process needs a connected pair. A datagram socket could send to any address.
        (
            SYS_socketpair,
            vec![
                rule_matching([(1, MaskedEq(0xf), SOCK_DGRAM)])?,
                rule_matching([(1, MaskedEq(0xf), SOCK_RAW)])?,
            ],
        ),
    ]))
}

fn unconditional_rules(groups: &[&[c_long]]) -> Rules {
    groups.concat().into_iter().map(|call| (call, Vec::new())).collect()
}

/// Returns a seccomp rule that matches a system call if all `comparisons` hold for its arguments.
///
/// Each comparison consists of the position of an `int` argument, an operator, and the value to compare with.
/// Only the low 32 bits of the argument are compared, because the kernel ignores the rest of an `int`
/// argument.
fn rule_matching<const N: usize>(comparisons: [(u8, SeccompCmpOp, c_int); N]) -> Result<SeccompRule> {
    let conditions = comparisons.into_iter().map(|(position, operator, value)| {
        SeccompCondition::new(position, SeccompCmpArgLen::Dword, operator, value.cast_unsigned().into())
    });
    Ok(SeccompRule::new(conditions.collect::<Result<_, _>>()?)?)
}

/// Returns instructions that fail every call added since Linux 5.1 with `ENOSYS`, except those of Landlock.
///
/// Libraries then fall back to the older calls, whose arguments a filter can inspect. This covers `clone3`,
/// `openat2`, `fchmodat2`, pidfds, io_uring, calls that future kernels add, and the x32 ABI, whose numbers
/// start at 2^30.
fn deny_recent_syscalls() -> BpfProgram {
    let instruction = |code: u32, k: u32, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    vec![
        // Load the call's number. A jump skips `jt` instructions if its test holds, and otherwise `jf`.
        instruction(BPF_LD | BPF_W | BPF_ABS, 0, 0, 0),
        instruction(BPF_JMP | BPF_JGE | BPF_K, SYS_pidfd_send_signal as u32, 0, 3),
        instruction(BPF_JMP | BPF_JGE | BPF_K, SYS_landlock_create_ruleset as u32, 0, 1),
        instruction(BPF_JMP | BPF_JGT | BPF_K, SYS_landlock_restrict_self as u32, 0, 1),
        instruction(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS as u32, 0, 0),
    ]
}
