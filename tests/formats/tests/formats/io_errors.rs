//! Makes each file operation of a program fail once, in turn. The program may then fail, but it must not return
//! wrong data or call its files corrupt, and its next run must have all the data.
//!
//! The tests try a sample of the operations, or all of them with `SWEEP=all`. The fault is injected into the C
//! library, so it misses the few system calls that `rustix` makes directly, such as `statvfs`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use grader::results::store::ResultStore;
use grader::submission::key::Seeds;
use kv::engine::{Cf, Engine, FjallEngine, FjallOptions, WriteBatch};
use labs::grade::Graded;

use crate::preload::Preload;
use crate::site::{Site, until};
use crate::support::{fixture, hashes, program, read, root};

/// The data that a run of a program has left or served, or else its output.
type Outcome = Result<String, String>;

const STANDALONE: &str = "tinykv-server --standalone --addr 127.0.0.1:20161 --status-addr= --path data/store";
const STANDALONE_SCAN: &str = "tinykv-ctl --standalone 127.0.0.1:20161 --timeout 2 scan";
const SCHEDULER: &str = "tinyscheduler-server --addr 127.0.0.1:2379 --path data/scheduler --replicas 1";
const STORE: &str = "tinykv-server --config store.toml --addr 127.0.0.1:20161 --status-addr= \
    --scheduler 127.0.0.1:2379 --path data/store1";

/// Sweeps the operations on the folder `data` of `site`. `run` runs the program with the shell's assignments that
/// it is given. Without a fault, its data must contain `expected`.
fn sweep(site: &mut Site, sample: &[&str], expected: &str, run: impl Fn(&mut Site, &str) -> Outcome) {
    let preload = match Preload::compile(&site.path("preload"), include_str!("failing_call.c")) {
        Ok(preload) => preload,
        Err(reason) => return launcher::skip(&reason),
    };
    // A new journal ends in 64 MiB of zeros, which would add a thousand equal reads.
    site.run("find data -name '*.jnl' -exec truncate -s '<128K' {} +; cp -a data original").unwrap();
    let (data, log) = (site.path("data").canonicalize().unwrap(), site.path("preload/control/operations"));
    let variables = format!("{} FAULT_ROOT='{}'", preload.variables(), data.display());
    let intact = run(site, &variables).unwrap();
    assert!(intact.contains(expected), "{intact}");
    let (operations, mut counts) = (read(&log), BTreeMap::new());
    operations.lines().for_each(|operation| *counts.entry(operation).or_insert(0) += 1);
    if std::env::var("SWEEP").as_deref() != Ok("all") {
        counts.retain(|operation, _| sample.contains(operation));
    }
    let (mut injected, mut problems) = (0, 0);
    for (operation, count) in counts.iter().flat_map(|(name, total)| (1..=*total).map(move |n| (name, n))) {
        site.run(&format!("rm -r data; cp -a original data; : >'{}'", log.display())).unwrap();
        let faulty = run(site, &format!("{variables} FAULT='{operation}' FAULT_COUNT={count}"));
        // A periodic check may not have run this time.
        injected += read(&log).lines().filter(|line| *line == "failed").count();
        let is_harmless = match &faulty {
            Ok(found) => *found == intact,
            Err(output) => !output.contains("corrupt") && !output.contains("damaged"),
        };
        let next = run(site, "");
        if !is_harmless || next.as_ref() != Ok(&intact) {
            let [faulty, next] = [faulty, next].map(|outcome| describe(outcome, &intact));
            println!("`{operation}`, call {count}:\n  that run {faulty}\n  the next {next}");
            problems += 1;
        }
    }
    println!("{injected} of {} operations were made to fail", counts.values().sum::<usize>());
    assert!(injected > 0 && problems == 0, "{problems} of {injected} faults did harm");
}

fn describe(outcome: Outcome, intact: &str) -> String {
    match outcome {
        Ok(found) if found == intact => "had all the data".to_owned(),
        Ok(found) => {
            let lost = intact.lines().filter(|line| !found.lines().any(|other| other == *line));
            format!("lacked {:.200}", Vec::from_iter(lost).join(", "))
        }
        Err(output) => format!("failed: {}", output.lines().last().unwrap_or_default()),
    }
}

/// Starts the server `command`, runs the script `query` against it, and kills it.
fn serve(site: &mut Site, command: &str, query: &str) -> Outcome {
    site.spawn("server", command);
    let outcome = until("the server responds or exits", || match site.log("server") {
        _ if site.has_exited("server") => Ok(Err(site.log("server"))),
        log if log.contains("listens on") => site.run(query).map(Ok),
        log => Err(log),
    });
    site.kill("server");
    fs::remove_file(site.path("server.log")).unwrap();
    outcome
}

/// Starts the scheduler and the store `command`, runs `query`, and kills them.
fn serve_cluster(site: &mut Site, command: &str, query: &str) -> Outcome {
    site.start_scheduler("--replicas 1");
    let outcome = serve(site, command, query);
    site.kill("scheduler");
    outcome
}

/// Returns a site with a stopped cluster of one store, on which `script` has run.
fn cluster_after(script: &str) -> Site {
    let mut site = Site::new();
    serve_cluster(&mut site, STORE, script).unwrap();
    site
}

#[test]
fn a_standalone_store_keeps_its_data_after_an_io_error() {
    let mut site = Site::new();
    // With these small memtables, the first keys end up in tables, and the last only in the journal.
    let options = FjallOptions { memtable_bytes: 16 << 10, ..FjallOptions::default() };
    let engine = FjallEngine::open_with(site.path("data/store/kv"), &Cf::ALL, &options).unwrap();
    for key in 0..100 {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, format!("key{key:02}"), "v".repeat(300));
        engine.write(batch).unwrap();
    }
    until("a table is written", || site.run("ls data/store/kv/data/db/keyspaces/1/tables/*"));
    drop(engine);
    sweep(&mut site, &["statx /store/kv/data"], "key99", |site, variables| {
        serve(site, &format!("{variables} {STANDALONE}"), STANDALONE_SCAN)
    });
}

#[test]
fn a_store_of_a_cluster_keeps_its_data_after_an_io_error() {
    let mut site = cluster_after("tinykv-ctl put a 1; tinykv-ctl region split --raw m; tinykv-ctl put z 2");
    fs::write(site.path("data/store1/snap/gen_2_6_9.snap"), "left by the previous run").unwrap();
    sweep(&mut site, &["statx /store1/kv/data"], "a\t1\nz\t2\n", |site, variables| {
        serve_cluster(site, &format!("{variables} {STORE}"), "tinykv-ctl --timeout 2 scan")
    });
}

#[test]
fn a_scheduler_keeps_its_state_after_an_io_error() {
    let mut site = cluster_after("tinykv-ctl config moves-max 9");
    sweep(&mut site, &["statx /scheduler/making"], "9", |site, variables| {
        let query = "tinykv-ctl region list; tinykv-ctl config moves-max";
        serve(site, &format!("{variables} {SCHEDULER}"), query)
    });
}

#[test]
fn a_failed_first_start_can_be_repeated() {
    for (command, query, sample) in [
        (STANDALONE, STANDALONE_SCAN, "statx /store/kv/data/db"),
        (SCHEDULER, "tinykv-ctl config moves-max", "write /scheduler/version"),
    ] {
        let mut site = Site::new();
        fs::create_dir(site.path("data")).unwrap();
        sweep(&mut site, &[sample], "", |site, variables| {
            serve(site, &format!("{variables} {command}"), query)
        });
    }
}

#[test]
fn a_failed_restore_can_be_repeated() {
    let mut site = cluster_after("tinykv-ctl put a 1; tinykv-ctl put z 2; tinykv-ctl backup backup");
    site.run("rm -r data/*; mv backup data").unwrap();
    sweep(&mut site, &["open64 /backup/00000000.chunk"], "a\t1\nz\t2\n", |site, variables| {
        site.start_scheduler("--replicas 1");
        site.start_store(1);
        let outcome = match site.run(&format!("{variables} tinykv-ctl restore data/backup")) {
            Err(output) if !output.contains("already has data") => Err(output),
            _ => Ok(site.ctl("scan")),
        };
        ["store1", "scheduler"].into_iter().for_each(|name| site.kill(name));
        outcome
    });
}

/// Sweeps `command`, which writes to the gradebook in `data`.
fn sweep_gradebook(sample: &[&str], command: &str) {
    let mut site = Site::new();
    site.run(&format!("cp -R '{}' data", fixture("fb1d24d4", "grades").display())).unwrap();
    fs::write(site.path("data/overrides.csv"), "student,part,points,reason\nalice,2aa,8.5,appeal\n").unwrap();
    fs::write(site.path("data/deadlines.csv"), "part,due,penalty_per_day\n2aa,2026-10-05,10%\n").unwrap();
    site.run(&rewrite_gradebook()).unwrap();
    sweep(&mut site, sample, "alice.json", |site, variables| {
        site.run(&format!("{variables} {command}"))?;
        let describe = |(file, hash): (&PathBuf, _)| format!("{:?} {hash:.8}\n", file.file_name().unwrap());
        Ok(hashes(&site.path("data")).iter().map(describe).collect())
    });
}

fn rewrite_gradebook() -> String {
    format!("'{}' gradebook --out data --course '{}'", program("grader").display(), root().display())
}

#[test]
fn rewriting_a_gradebook_keeps_its_results() {
    sweep_gradebook(&["open64 /grades.csv", "open64 /alice.json"], &rewrite_gradebook());
}

#[test]
fn adding_to_a_gradebook_keeps_its_results() {
    // Real grading takes too long, so the program is this test, which adds a result when it has the variable.
    if std::env::var_os("ADD_RESULT").is_some() {
        let graded = Graded { points: 3, max: 90, ..Graded::new("project2aa") };
        let mut book = ResultStore::open("data".as_ref()).unwrap();
        return book.add("bob", "digest", &graded, "{}", &Seeds::Open(1)).unwrap();
    }
    let command = format!("ADD_RESULT=1 {:?} adding_to_a_gradebook", std::env::current_exe().unwrap());
    sweep_gradebook(&["open64 /grades.csv", "statx /grades.csv"], &command);
}
