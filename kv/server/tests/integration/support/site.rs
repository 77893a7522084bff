//! A cluster of the real programs, laid out as in the operating guide, and used only through their command
//! lines.
//!
//! `TINYKV_PROGRAMS=dir` tests the programs of another build, such as those of an earlier release.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use launcher::{Process, Signal, TIMEOUT, free_addresses, retry};
use rustix::process::{Pid, WaitOptions, kill_process_group, waitpid};
use serde_json::Value;
use tempfile::TempDir;

/// The ports that appear in the commands of the operating guide. The tests replace each with a free port.
const PORTS: [u16; 14] =
    [2379, 2479, 20161, 20162, 20163, 20164, 20165, 20166, 20181, 20182, 20183, 20184, 20185, 20186];
/// The stores' configuration file. It disables the disk reserve, and makes heartbeats to the scheduler more
/// frequent.
const CONFIG: &str =
    "[server]\nreserve_bytes = 0\n[raftstore]\nstore_heartbeat_ticks = 5\nregion_heartbeat_ticks = 10\n";

/// A directory with a cluster's processes. Dropping it kills them, and prints their logs if the test has
/// failed.
pub struct Site {
    dir: TempDir,
    /// The directory that holds the TinyKV executables that the test runs, such as `tinykv-server`.
    programs: PathBuf,
    /// The free loopback address that replaces each port of the operating guide ([`PORTS`]) in this test.
    addresses: BTreeMap<u16, String>,
    running: BTreeMap<String, Process>,
    /// The process group ids of the scripts that were started, which may have left programs running.
    scripts: Vec<u32>,
    /// Further environment variables of all programs.
    env: BTreeMap<String, String>,
}

fn programs() -> PathBuf {
    if let Some(dir) = std::env::var_os("TINYKV_PROGRAMS") {
        return dir.into();
    }
    let test = std::env::current_exe().unwrap();
    // A test is in PROFILE/build/PACKAGE/HASH/out.
    let dir = test.ancestors().nth(5).unwrap();
    let scheduler = dir.join("tinyscheduler-server");
    assert!(
        scheduler.exists(),
        "add `-p tinyscheduler-server` to the command, so that cargo builds the scheduler"
    );
    dir.to_owned()
}

/// Calls `attempt` until it succeeds.
pub fn until<T>(description: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    let result = retry(TIMEOUT, Duration::from_millis(100), attempt);
    result.unwrap_or_else(|reason| panic!("timed out waiting until {description}: {reason}"))
}

impl Site {
    /// Creates an empty directory, and picks free ports.
    pub fn new() -> Site {
        let free = free_addresses(PORTS.len()).unwrap();
        let addresses = PORTS.into_iter().zip(free.iter().map(ToString::to_string));
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("store.toml"), CONFIG).unwrap();
        Site {
            dir,
            programs: programs(),
            addresses: addresses.collect(),
            running: BTreeMap::new(),
            scripts: Vec::new(),
            env: BTreeMap::new(),
        }
    }

    /// Starts a cluster of stores 1 to `stores`, which is also the number of replicas.
    pub fn start(stores: u16, scheduler_flags: &str) -> Site {
        let mut site = Site::new();
        site.start_scheduler(&format!("--replicas {stores} {scheduler_flags}"));
        for n in 1..=stores {
            site.spawn_store(n);
            // One after the other, so that each gets its number as its id.
            site.expect_stores(n.into());
        }
        site
    }

    /// Waits until `count` stores have registered.
    pub fn expect_stores(&self, count: usize) {
        until("the store registers", || {
            let store_count = self.json("stores")?.len();
            if store_count == count { Ok(()) } else { Err(format!("{store_count} stores")) }
        });
    }

    /// Returns the path of `name` in the cluster's temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the address that this test cluster uses where the commands in the operating guide say
    /// `127.0.0.1:<port>`.
    pub fn address(&self, port: u16) -> &str {
        &self.addresses[&port]
    }

    /// Makes this test cluster use `address` where the commands in the operating guide say
    /// `127.0.0.1:<port>`.
    pub fn set_address(&mut self, port: u16, address: &str) {
        self.addresses.insert(port, address.to_owned());
    }

    /// Sets the directory that holds the TinyKV executables. Every process that the test starts after this
    /// call runs an executable from `dir`.
    pub fn set_programs(&mut self, dir: &Path) {
        self.programs = dir.to_owned();
    }

    /// Sets an environment variable for every process that the test starts after this call.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.env.insert(name.to_owned(), value.to_owned());
    }

    /// Returns a command that runs `script` in bash. Scripts use the fixed example addresses of the operating
    /// guide, such as `127.0.0.1:2379`. In the arguments of TinyKV's programs, these are replaced with the
    /// addresses of this test cluster.
    fn shell(&self, script: &str) -> Command {
        let replace = |(port, address): (&u16, &String)| format!("a=${{a//127.0.0.1:{port}/@{address}}}; ");
        let replacements: String =
            self.addresses.iter().map(replace).collect::<String>().replace("@127.0.0.1", "@");
        let mut prelude = format!(
            "run() {{ local a all=(); for a; do {replacements} all+=(\"${{a//@/127.0.0.1}}\"); done; $HOW \"${{all[@]}}\"; }}\n"
        );
        for program in ["tinykv-server", "tinykv-ctl", "tinyscheduler-server"] {
            prelude += &format!("{program}() {{ run \"$PROGRAMS/{program}\" \"$@\"; }}\n");
        }
        let mut shell = Command::new("bash");
        shell.args(["-e", "-c", &(prelude + script)]).current_dir(self.dir.path()).envs(&self.env);
        shell.env("PROGRAMS", &self.programs).env("TINYKV_SCHEDULER", self.address(2379)).env("HOW", "");
        shell
    }

    /// Starts one program in the background, with its output in `name.log`.
    pub fn spawn(&mut self, name: &str, command: &str) {
        let log = self.path(&format!("{name}.log"));
        let process = Process::spawn(self.shell(command).env("HOW", "exec"), &log).unwrap();
        assert!(self.running.insert(name.to_owned(), process).is_none(), "{name} runs");
    }

    /// Starts the scheduler, and waits until it listens.
    pub fn start_scheduler(&mut self, flags: &str) {
        self.start_scheduler_with("", flags);
    }

    /// Like [`Site::start_scheduler`], with the shell's assignments `variables`.
    pub fn start_scheduler_with(&mut self, variables: &str, flags: &str) {
        self.spawn(
            "scheduler",
            &format!("{variables} tinyscheduler-server --addr 127.0.0.1:2379 --path data/scheduler {flags}"),
        );
        until("the scheduler listens", || {
            std::net::TcpStream::connect(self.address(2379)).map_err(|e| e.to_string())
        });
    }

    /// Starts store `n`, and does not wait for it.
    pub fn spawn_store(&mut self, n: u16) {
        self.spawn_store_with(n, "", "");
    }

    /// Like [`Site::spawn_store`], with the shell's assignments `variables` and further `flags`.
    pub fn spawn_store_with(&mut self, n: u16, variables: &str, flags: &str) {
        let addresses =
            format!("--addr 127.0.0.1:2016{n} --status-addr 127.0.0.1:2018{n} --scheduler 127.0.0.1:2379");
        self.spawn(
            &format!("store{n}"),
            &format!(
                "{variables} tinykv-server --config store.toml --path data/store{n} {addresses} {flags}"
            ),
        );
    }

    /// Starts store `n`, and waits until it serves.
    pub fn start_store(&mut self, n: u16) {
        let name = format!("store{n}");
        let starts = |site: &Site| site.log(&name).matches("store listens on").count();
        let before = starts(self);
        self.spawn_store(n);
        until("the store serves", || if starts(self) > before { Ok(()) } else { Err(self.log(&name)) });
    }

    /// Restarts store 3, so that it refreshes its backup of the scheduler's state.
    ///
    /// Each store keeps a copy of the scheduler's store list and options, in case the scheduler loses its
    /// data. A starting store fetches that copy immediately, so the test need not wait for the next
    /// heartbeat.
    pub fn sync_scheduler_state_to_store(&mut self) {
        self.kill("store3");
        self.start_store(3);
    }

    /// Sends a signal to a process.
    pub fn signal(&self, name: &str, signal: Signal) {
        self.running[name].signal(signal).unwrap();
    }

    /// Returns whether the process `name` has exited by itself.
    pub fn has_exited(&mut self, name: &str) -> bool {
        self.running.get_mut(name).unwrap().child.try_wait().unwrap().is_some()
    }

    /// Kills a process with SIGKILL.
    pub fn kill(&mut self, name: &str) {
        drop(self.running.remove(name).unwrap());
    }

    /// Stops a process gracefully.
    pub fn stop(&mut self, name: &str) {
        let status = self.running.remove(name).unwrap().terminate().unwrap();
        assert!(status.success(), "{}", self.log(name));
    }

    /// Waits until the process `name` exits by itself. Returns its exit status, and its output since it was
    /// last started.
    pub fn wait_for_exit(&mut self, name: &str) -> (ExitStatus, String) {
        let mut process = self.running.remove(name).unwrap();
        (process.wait_for_exit().unwrap(), process.output())
    }

    /// Waits until a server exits with an error that needs an administrator, and checks that its last lines
    /// contain `reason`.
    pub fn expect_failure(&mut self, name: &str, reason: &str) {
        self.expect_exit(name, 2, reason);
    }

    /// Waits until a program exits with the status `code`, and checks that its last lines contain `reason`.
    pub fn expect_exit(&mut self, name: &str, code: i32, reason: &str) {
        let process = self.running.get_mut(name).unwrap();
        let status =
            until(&format!("{name} ends"), || process.child.try_wait().unwrap().ok_or("it runs".to_owned()));
        self.running.remove(name);
        let log = self.log(name);
        let has_reason = log.lines().rev().take(3).any(|line| line.contains(reason));
        assert!(status.code() == Some(code) && has_reason, "{status}\n{log}");
    }

    /// The log of a process, over all its starts.
    pub fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    /// Waits until the log of the process `name` contains `text`.
    pub fn expect_log(&self, name: &str, text: &str) {
        until(text, || Some(self.log(name)).filter(|log| !log.contains(text)).map_or(Ok(()), Err));
    }

    /// Runs `script` with `input` as its standard input. Returns the script's output: as `Ok` if the script
    /// succeeds, and as `Err` if it fails. Programs that the script starts in the background may keep
    /// running.
    pub fn run_with_input(&mut self, script: &str, input: &str) -> Result<String, String> {
        let name = format!("script{}", self.scripts.len());
        let (mut shell, log) = (self.shell(script), self.path(&format!("{name}.log")));
        let process = Process::spawn_with(shell.process_group(0), &log, |shell| shell.stdin(Stdio::piped()));
        let mut process = process.unwrap();
        self.scripts.push(process.id());
        // A script that reads nothing may have ended already.
        drop(process.child.stdin.take().unwrap().write_all(input.as_bytes()));
        if process.child.wait().unwrap().success() { Ok(self.log(&name)) } else { Err(self.log(&name)) }
    }

    /// Runs a script that leaves nothing running. Returns its standard output, or all output if it fails.
    pub fn run(&self, script: &str) -> Result<String, String> {
        let output = self.shell(script).stdin(Stdio::null()).output().unwrap();
        let [out, errors] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        if output.status.success() { Ok(out) } else { Err(out + &errors) }
    }

    /// Runs `script` while the process `name` is frozen. A running server adds and deletes files, which makes
    /// commands such as `cp -R` and `rm -r` fail in its directory.
    pub fn run_while_frozen(&self, name: &str, script: &str) {
        self.signal(name, Signal::STOP);
        // Threads keep running for a moment after the signal was sent.
        let pid = Pid::from_child(&self.running[name].child);
        let (_, status) = waitpid(Some(pid), WaitOptions::UNTRACED).unwrap().unwrap();
        assert!(status.stopped(), "{name} has exited: {}", self.log(name));
        self.run(script).unwrap();
        self.signal(name, Signal::CONT);
    }

    /// Runs `tinykv-ctl` until it succeeds.
    pub fn ctl(&self, args: &str) -> String {
        until(&format!("`{args}` succeeds"), || self.run(&format!("tinykv-ctl {args}")))
    }

    /// Runs `tinykv-ctl --json` with `args`, and returns the objects that it prints.
    pub fn json(&self, args: &str) -> Result<Vec<Value>, String> {
        let output = self.run(&format!("tinykv-ctl --json {args}"))?;
        Ok(output.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
    }

    /// Returns the output of `tinykv-ctl --json status`, whatever the state of the cluster is.
    pub fn status(&self) -> Value {
        let (Ok(output) | Err(output)) = self.run("tinykv-ctl --json status");
        serde_json::from_str(&output).unwrap_or_else(|_| panic!("status printed {output}"))
    }

    /// Runs the shell commands in the section `heading` of the book page `page`, as an administrator would.
    /// They run in order, and prompts are answered with "yes". A block of commands that fails is retried,
    /// because a server may still be starting. Returns the output of the commands.
    pub fn follow(&mut self, page: &str, heading: &str) -> String {
        self.follow_on("monday", page, heading)
    }

    /// Like [`Site::follow`], with `day` in place of the page's `monday`.
    pub fn follow_on(&mut self, day: &str, page: &str, heading: &str) -> String {
        let text =
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src").join(page));
        let text = text.unwrap().replace("monday", day);
        let section =
            text.split("\n## ").find(|section| section.starts_with(&format!("{heading}\n"))).unwrap();
        let blocks: Vec<&str> =
            section.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
        assert!(!blocks.is_empty(), "{page} has no commands under {heading:?}");
        blocks.into_iter().map(|block| until(block, || self.run_with_input(block, "yes\n"))).collect()
    }

    /// Kills the programs that scripts have left running.
    pub fn kill_scripts(&mut self) {
        for group in &self.scripts {
            // A group without processes no longer exists.
            let _ = kill_process_group(Pid::from_raw(*group as i32).unwrap(), Signal::KILL);
        }
    }

    /// Writes the keys `a` to `z`, each with the value `value`.
    pub fn put_letters(&self, value: &str) {
        ('a'..='z').for_each(|key| _ = self.ctl(&format!("put {key} {value}")));
    }

    /// Checks that the cluster holds exactly the 26 keys `a` to `z`, and that each has the value `value`.
    pub fn expect_letters(&self, value: &str) {
        assert_eq!(self.ctl("scan"), ('a'..='z').map(|key| format!("{key}\t{value}\n")).collect::<String>());
    }

    /// Waits until every region has voters on exactly `count` stores, none of which is in `absent`.
    pub fn expect_replicas(&self, count: usize, absent: &[u64]) {
        until("every region has its replicas", || {
            let regions = self.json("region list")?;
            let is_fully_replicated = |region: &Value| {
                let peers = region["peers"].as_array().unwrap();
                let is_expected_voter =
                    |peer: &Value| peer["role"] != "learner" && !absent.iter().any(|id| peer["store"] == *id);
                peers.len() == count && peers.iter().all(is_expected_voter)
            };
            if regions.iter().all(is_fully_replicated) { Ok(()) } else { Err(format!("{regions:?}")) }
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.kill_scripts();
        self.running.clear();
        let files = fs::read_dir(self.dir.path()).unwrap().flatten().map(|entry| entry.path());
        for log in files.filter(|path| std::thread::panicking() && path.extension() == Some("log".as_ref())) {
            let text = fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            println!("--- {}\n{}", log.display(), lines[lines.len().saturating_sub(25)..].join("\n"));
        }
    }
}
