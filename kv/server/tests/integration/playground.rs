//! Tests `tinykv-ctl playground` by running it as a process on free ports. The program `tinyscheduler-server`
//! must be in the same directory as `tinykv-ctl`; `cargo test --workspace` builds both.

use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::support::wait::ctl_timeout;
use launcher::{Process, Signal};
use rustix::process::{Pid, kill_process_group};
use serde_json::Value;
use tempfile::{NamedTempFile, tempdir};

const CTL: &str = env!("CARGO_BIN_EXE_tinykv-ctl");

/// A playground process in its own process group, as a shell starts it. Dropping it kills it.
struct Playground {
    process: Process,
    stdout: NamedTempFile,
    _stderr: NamedTempFile,
}

impl Playground {
    fn spawn(mut command: Command) -> Playground {
        let (stdout, stderr) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        command.env_remove("TINYKV_SCHEDULER").process_group(0);
        let file = stdout.reopen().unwrap();
        let process = Process::spawn_with(&mut command, stderr.path(), |command| command.stdout(file));
        Playground { process: process.unwrap(), stdout, _stderr: stderr }
    }

    /// Starts a playground and returns it with its JSON summary.
    fn start(dir: &Path, args: &[&str]) -> (Playground, Value) {
        let mut playground = Playground::spawn(command(CTL, dir, &[&["--json"], args].concat()));
        let summary = serde_json::from_str(&playground.wait_for_stdout("\n")).unwrap();
        (playground, summary)
    }

    fn wait_for_stdout(&mut self, text: &str) -> String {
        until(text, || {
            self.process.check_running().unwrap();
            Some(fs::read_to_string(&self.stdout).unwrap()).filter(|stdout| stdout.contains(text))
        })
    }

    fn stderr(&self) -> String {
        self.process.output()
    }

    fn exit_code(&mut self) -> Option<i32> {
        until("the playground exits", || self.process.child.try_wait().unwrap()).code()
    }

    /// Signals the process group, as a terminal does, and expects a graceful stop.
    fn stop(mut self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.process.child), signal).unwrap();
        assert_eq!(self.exit_code(), Some(0), "{}", self.stderr());
        assert!(self.stderr().contains("Stopped. The data stays in"), "{}", self.stderr());
    }
}

fn command(program: impl AsRef<Path>, dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(program.as_ref());
    command.args(["playground", "--port", "0", "--dir"]).arg(dir).args(args);
    command
}

fn until<T>(description: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let result = launcher::retry(launcher::TIMEOUT, Duration::from_millis(50), || attempt().ok_or(()));
    result.unwrap_or_else(|()| panic!("timed out waiting for {description:?}"))
}

fn ctl(summary: &Value, args: &[&str]) -> String {
    let scheduler = summary["scheduler"]["address"].as_str().unwrap();
    let output =
        Command::new(CTL).args(["--scheduler", scheduler, "--timeout", &ctl_timeout()]).args(args).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the value of `field` for the scheduler and for every store, from a playground's JSON summary.
fn field_of_each_server(summary: &Value, field: &str) -> Vec<Value> {
    let servers = std::iter::once(&summary["scheduler"]).chain(summary["stores"].as_array().unwrap());
    servers.map(|server| server[field].clone()).collect()
}

fn kill(server: &Value) {
    launcher::signal(server["pid"].as_u64().unwrap() as u32, Signal::KILL).unwrap();
}

/// Returns whether the process `pid` is running. A zombie counts as not running, because a container may have
/// no init process that reaps orphans.
fn is_running(pid: &Value) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
    let exists = rustix::process::test_kill_process(Pid::from_raw(pid.as_i64().unwrap() as i32).unwrap());
    exists.is_ok() && !stat.is_ok_and(|stat| stat.contains(") Z "))
}

/// Returns whether child processes ignore SIGHUP, as they do when the tests run under `nohup`.
fn children_ignore_hangup() -> bool {
    Command::new("sh").args(["-c", "kill -HUP $$"]).status().unwrap().success()
}

fn assert_rejected(command: Command, expected: &[&str]) {
    let mut playground = Playground::spawn(command);
    assert_eq!(playground.exit_code(), Some(2), "{}", playground.stderr());
    let stderr = playground.stderr();
    assert!(expected.iter().all(|text| stderr.contains(text)), "{expected:?} is not in\n{stderr}");
}

#[test]
fn playground_keeps_data_and_addresses_across_every_kind_of_shutdown() {
    let dir = tempdir().unwrap();
    let (playground, first) = Playground::start(dir.path(), &[]);
    assert_eq!(field_of_each_server(&first, "id")[1..], [1, 2, 3]);
    ctl(&first, &["put", "hello", "world"]);
    assert_rejected(
        command(CTL, dir.path(), &[]),
        &["another playground", &playground.process.id().to_string()],
    );
    playground.stop(Signal::INT);
    // The playground's reservation of its ports has ended, so other tests could take them. This socket renews
    // it, as `launcher::free_addresses` does: the scheduler has the first port of the block.
    let _reservation = UdpSocket::bind(first["scheduler"]["address"].as_str().unwrap()).unwrap();
    assert!(!field_of_each_server(&first, "pid").iter().any(is_running));
    assert_rejected(command(CTL, dir.path(), &["--stores", "2"]), &["has 3 stores", "--stores 2"]);

    let (playground, second) = Playground::start(dir.path(), &[]);
    assert_eq!(field_of_each_server(&second, "address"), field_of_each_server(&first, "address"));
    assert_eq!(
        field_of_each_server(&second, "status_address"),
        field_of_each_server(&first, "status_address")
    );
    assert_eq!(ctl(&second, &["get", "hello"]), "world\n");
    // Dropping sends SIGKILL. The next start has to wait until the servers have noticed.
    drop(playground);

    let (playground, third) = Playground::start(dir.path(), &["--stores", "4"]);
    until("the servers of the killed playground exit", || {
        (!field_of_each_server(&second, "pid").iter().any(is_running)).then_some(())
    });
    assert_eq!(field_of_each_server(&third, "address")[..4], field_of_each_server(&first, "address"));
    assert_eq!(ctl(&third, &["stores", "--json"]).lines().count(), 4);
    assert_eq!(ctl(&third, &["get", "hello"]), "world\n");
    playground.stop(Signal::TERM);
}

#[test]
fn a_server_that_exits_is_reported_with_its_log() {
    let dir = tempdir().unwrap();
    let (mut playground, summary) = Playground::start(dir.path(), &[]);
    kill(&summary["stores"][1]);
    let report = until("the report", || {
        Some(playground.stderr()).filter(|text| text.contains("2 of 3 stores still run"))
    });
    for text in
        ["store2 has exited", "SIGKILL", summary["stores"][1]["log"].as_str().unwrap(), "store listens on"]
    {
        assert!(report.contains(text), "{text:?} is not in\n{report}");
    }
    ctl(&summary, &["put", "two stores", "are a quorum"]);
    kill(&summary["scheduler"]);
    assert_eq!(playground.exit_code(), Some(2));
    assert!(playground.stderr().contains("cannot run without the scheduler"), "{}", playground.stderr());
    assert!(!field_of_each_server(&summary, "pid").iter().any(is_running));
}

#[test]
fn an_installed_ctl_finds_the_servers_on_the_path_and_prints_commands_that_work() {
    let (bin, home) = (tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(), tempdir().unwrap());
    let installed = bin.path().join("tinykv-ctl");
    fs::hard_link(CTL, &installed).unwrap();
    let config = home.path().join("store.toml");
    fs::write(&config, "[raftstore]\nraft_entry_bytes_max = 4096\n").unwrap();
    let playground = |path: PathBuf| {
        let mut command = Command::new(&installed);
        command.args(["playground", "--port", "0", "--stores", "1", "--config"]).arg(&config);
        command.current_dir(&home).env("PATH", path).env("HOME", home.path()).env_remove("XDG_DATA_HOME");
        command
    };
    assert_rejected(playground(home.path().into()), &["cannot find tinykv-server", "PATH"]);

    let mut playground = Playground::spawn(playground(Path::new(CTL).parent().unwrap().into()));
    let summary = playground.wait_for_stdout("Ctrl-C");
    assert!(summary.contains(".local/share/tinykv/playground/*.log"), "{summary}");
    let commands: Vec<&str> = summary.lines().filter(|line| line.contains(" --scheduler ")).collect();
    let shell = |script: &str| Command::new("sh").args(["-ec", script]).output().unwrap();
    assert_eq!(shell(&commands.join("\n")).stdout, b"world\n", "{summary}");
    let too_large = shell(&commands[0].replace("world", &"x".repeat(5000)));
    assert_eq!(too_large.status.code(), Some(2), "the configuration file limits the size of a write");
    playground.stop(if children_ignore_hangup() { Signal::TERM } else { Signal::HUP });
}

#[test]
fn unusable_ports_directories_and_configurations_are_rejected() {
    let dir = tempdir().unwrap();
    let data = dir.path().join("data");
    let occupied = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = occupied.local_addr().unwrap().port().to_string();
    assert_rejected(command(CTL, &data, &["--store-port", &port]), &[&port, "is in use", "--store-port"]);
    assert_rejected(command(CTL, &data, &["--scheduler", &format!("127.0.0.1:{port}")]), &["use --port"]);
    let config = dir.path().join("store.toml");
    for (text, expected) in [("adr = 1", "store.toml"), ("standalone = true", "remove that line")] {
        fs::write(&config, format!("[server]\n{text}\n")).unwrap();
        assert_rejected(command(CTL, &data, &["--config", config.to_str().unwrap()]), &[expected]);
    }
    assert!(!data.join("playground.json").exists(), "a rejected start must not fix the ports");

    assert_rejected(command(CTL, dir.path(), &[]), &["holds other files"]);
    assert!(File::open(dir.path().join("playground.lock")).is_err());
    assert_rejected(command(CTL, &config, &[]), &["as a directory"]);
}
