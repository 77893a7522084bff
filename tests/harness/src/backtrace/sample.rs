//! The backtrace of another thread on macOS, from the system's profiler `sample`.

/// The escapes in Rust's legacy symbol names, which `sample` leaves in place.
const ESCAPES: [(&str, &str); 8] = [
    ("_$LT$", "<"),
    ("$LT$", "<"),
    ("$GT$", ">"),
    ("$u20$", " "),
    ("$C$", ","),
    ("$RF$", "&"),
    ("_$u7b$$u7b$closure$u7d$$u7d$", "{{closure}}"),
    ("..", "::"),
];

/// Returns the functions that stay on the stack of `thread`, innermost first, or none if sampling fails.
#[cfg(not(target_os = "linux"))]
pub(crate) fn stuck_frames<T>(thread: &std::thread::JoinHandle<T>) -> Vec<String> {
    let mut sample = std::process::Command::new("/usr/bin/sample");
    // One second, with a sample every 20 ms.
    let report = sample.args([&std::process::id().to_string(), "1", "20"]).output();
    let report = report.map(|report| report.stdout).unwrap_or_default();
    parse_frames(&String::from_utf8_lossy(&report), thread.thread().name().unwrap_or_default())
}

/// Reads the stack of the thread `name` from `report`, which has a tree of calls for each thread. The frames
/// that all samples share come first. The tree then branches at the function whose position has changed.
fn parse_frames(report: &str, name: &str) -> Vec<String> {
    let is_thread_header =
        |line: &&str| line.contains(" Thread_") && line.trim_end().ends_with(&format!(": {name}"));
    let nodes = report.lines().skip_while(|line| !is_thread_header(line));
    let mut nodes =
        nodes.map_while(|line| line.trim_start_matches([' ', '+', '!', ':', '|']).split_once(' '));
    let Some((total_samples, _)) = nodes.next() else { return Vec::new() };
    let mut frames = Vec::new();
    for (count, frame) in nodes {
        let Some((symbol, _)) = frame.split_once("  (in ") else { break };
        let symbol =
            symbol.rsplit_once("::h").filter(|(_, hash)| hash.len() == 16).map_or(symbol, |(path, _)| path);
        frames
            .insert(0, ESCAPES.iter().fold(symbol.to_owned(), |symbol, (from, to)| symbol.replace(from, to)));
        if count != total_samples {
            break;
        }
    }
    frames
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_stack_ends_at_the_function_with_the_loop() {
        let report = "\
Call graph:
    50 Thread_11   DispatchQueue_1: com.apple.main-thread  (serial)
    + 50 start  (in dyld) + 2360  [0x186ee10e0]
    50 Thread_12: test
    + 50 thread_start  (in libsystem_pthread.dylib) + 8  [0x18722c0fc]
    +   50 raft::raft::Raft::step::h0123456789abcdef  (in raft-worker) + 52  [0x10221b4f0]
    +     30 raft::log::_$LT$impl$u20$raft..Log$GT$::find::h0123456789abcdef  (in raft-worker) + 8  [0x10221bbbc]
    +     ! 30 raft::log::term::h0123456789abcdef  (in raft-worker) + 4  [0x1022a7cdc]
    +     20 raft::log::_$LT$impl$u20$raft..Log$GT$::find::h0123456789abcdef  (in raft-worker) + 24  [0x10221bbcc]
";
        let expected = ["raft::log::<impl raft::Log>::find", "raft::raft::Raft::step", "thread_start"];
        assert_eq!(super::parse_frames(report, "test"), expected);
        assert_eq!(super::parse_frames(report, "other"), Vec::<String>::new());
    }
}
