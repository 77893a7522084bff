//! Benchmarks TinyKV's Raft core against raft-rs (the `raft` crate), with the same message loop. In this
//! program's file names and options, `ours` means TinyKV and `peer` means raft-rs.
//!
//! `make bench-raft` prints a table, draws `target/bench/raft.svg`, and ends with one line for each batch
//! size. `ratio batch-64 1.7` means that TinyKV commits 1.7 times as many entries per second as raft-rs.
//!
//! # What is measured
//!
//! Three nodes run on one thread, each with its library's in-memory storage. A client proposes a batch of
//! 128-byte entries at the leader. Messages are then delivered until every node has persisted and applied the
//! batch. One sample is many such batches on a new cluster. The libraries alternate, so that a slow period of
//! the machine affects all of them, and medians are compared. Time is the thread's CPU time, which other
//! programs affect only through the caches.
//!
//! | file | what |
//! |---|---|
//! | `cluster.rs` | the trait that both libraries implement, and the shared message loop |
//! | `ours.rs`, `peer.rs` | the trait's implementations for the two libraries |
//! | `measure.rs` | samples, rounds, medians |
//! | `allocator.rs` | counts allocations |
//! | `growth.rs` | cost by log length, cluster size, follower lag, and its chart |
//!
//! # What is fair
//!
//! Both libraries run in the same optimised build (`opt-level` 3, thin link-time optimisation), with all the
//! checks of their own release builds. They have the same settings: 1 MiB per message, 256 messages in
//! flight, no pre-vote and no quorum check. Both get every command as a fresh `Vec<u8>`, and compact their
//! logs every 4,096 entries. raft-rs runs twice, with `batch_append` off (its default) and on. The ratio is
//! computed against the faster of the two.
//!
//! # Options
//!
//! - `--rounds N`: the number of samples of each library.
//! - `--entries N`: the number of entries in one sample.
//! - `--no-growth`: skips the measurements by log length, cluster size and follower lag.
//! - `--profile ours|peer|peer-batched BATCH`: runs only one library with one batch size, for a profiler.

mod allocator;
mod cluster;
mod growth;
mod measure;
mod ours;
mod peer;

use measure::{Contender, Sample, median};

/// The batch sizes: the numbers of entries that are proposed before messages are delivered.
const BATCHES: [usize; 3] = [1, 64, 256];

struct Options {
    rounds: usize,
    entries: usize,
    growth: bool,
    profile: Option<(Contender, usize)>,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = parse()?;
    if let Some((contender, batch)) = options.profile {
        let sample = measure::sample(contender, 3, batch, options.entries);
        println!(
            "the Raft library {} processed batches of {batch} entries at {:.0} entries/s",
            contender.name(),
            sample.entries_per_second()
        );
        return Ok(());
    }
    let results = BATCHES.map(|batch| measure::rounds(batch, options.entries, options.rounds));
    print_table(&results, &options);
    if options.growth {
        let panels = growth::measure();
        growth::print(&panels);
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/bench/raft.svg");
        growth::chart(&panels).save(path.as_ref())?;
        println!("\npicture: target/bench/raft.svg");
    }
    println!();
    for (batch, samples) in BATCHES.iter().zip(&results) {
        println!("ratio batch-{batch} {:.2}", ratio(samples));
    }
    Ok(())
}

fn parse() -> Result<Options, String> {
    let mut options = Options { rounds: 9, entries: 50_000, growth: true, profile: None };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let mut number =
            |name| args.next().and_then(|n| n.parse().ok()).ok_or(format!("{name} needs a number"));
        match arg.as_str() {
            "--rounds" => options.rounds = number("--rounds")?,
            "--entries" => options.entries = number("--entries")?,
            "--no-growth" => options.growth = false,
            "--profile" => {
                let name = args.next().unwrap_or_default();
                let contender = Contender::ALL.into_iter().find(|c| c.flag() == name);
                let batch = args.next().and_then(|n| n.parse().ok());
                options.profile = Some((
                    contender.ok_or("--profile needs the library to run: ours, peer or peer-batched")?,
                    batch.ok_or("--profile needs a batch size after the library's name")?,
                ));
            }
            _ => {
                return Err(format!(
                    "unknown argument {arg}: the usage is at the top of \
                     tests/bench/raft/src/main.rs"
                ));
            }
        }
    }
    if options.rounds == 0 || options.entries == 0 {
        return Err("the numbers of rounds and of entries must be at least 1".to_owned());
    }
    Ok(options)
}

/// Returns TinyKV's median throughput divided by that of the faster raft-rs variant. `samples` holds the
/// measurements of TinyKV, raft-rs, and raft-rs with `batch_append`, in this order.
fn ratio(samples: &[Vec<Sample>; 3]) -> f64 {
    let [tinykv, peer, batched] =
        samples.each_ref().map(|samples| median(samples, Sample::entries_per_second));
    tinykv / peer.max(batched)
}

fn print_table(results: &[[Vec<Sample>; 3]; 3], options: &Options) {
    println!(
        "three in-memory nodes, entries of {} bytes, {} entries per sample, median of {} rounds\n",
        measure::ENTRY_BYTES,
        options.entries,
        options.rounds
    );
    println!(
        "batch  library                 entries/s   (slowest … fastest)   ns/entry   allocations/entry   messages/entry"
    );
    for (batch, samples) in BATCHES.iter().zip(results) {
        for (contender, samples) in Contender::ALL.into_iter().zip(samples) {
            let speeds = samples.iter().map(Sample::entries_per_second);
            let (low, high) =
                speeds.fold((f64::MAX, 0.0_f64), |(low, high), speed| (low.min(speed), high.max(speed)));
            println!(
                "{batch:>5}  {:<22} {:>10.0}   {:>9.0} … {:>9.0}   {:>8.0}   {:>17.2}   {:>14.3}",
                contender.name(),
                median(samples, Sample::entries_per_second),
                low,
                high,
                1e9 / median(samples, Sample::entries_per_second),
                median(samples, Sample::allocations_per_entry),
                median(samples, Sample::messages_per_entry),
            );
        }
        println!(
            "{:>5}  TinyKV's throughput divided by that of the faster raft-rs variant: {:.2}\n",
            "",
            ratio(samples)
        );
    }
}
