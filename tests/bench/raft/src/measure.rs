//! Takes throughput samples of each library in alternating rounds, and computes their medians.

use rustix::time::{ClockId, clock_gettime};

use crate::allocator;
use crate::cluster::{Cluster, Node};
use crate::ours::TinyKvNode;
use crate::peer::{Peer, Tuning};

/// The size of a command, in bytes.
pub const ENTRY_BYTES: usize = 128;

/// The number of entries between two log compactions. It is a multiple of every batch size.
const COMPACTION_INTERVAL: usize = 4_096;

/// The number of entries that a compaction keeps in the log.
const RETAINED_ENTRIES: u64 = 1_024;

/// The Raft libraries that are compared: TinyKV's, and raft-rs in two configurations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Contender {
    /// TinyKV's Raft core.
    Ours,
    /// The library that TinyKV is compared with, raft-rs, with its default settings.
    Peer,
    /// The raft-rs library with its option `batch_append`, which adds new entries to an unsent append
    /// message.
    PeerBatched,
}

impl Contender {
    /// All library variants, in the order in which they are shown.
    pub const ALL: [Contender; 3] = [Contender::Ours, Contender::Peer, Contender::PeerBatched];

    /// Returns the name shown in tables and charts.
    pub fn name(self) -> &'static str {
        match self {
            Contender::Ours => "ours",
            Contender::Peer => "raft-rs",
            Contender::PeerBatched => "raft-rs, batch_append",
        }
    }

    /// Returns the name that selects this Raft library on the benchmark's command line, such as `ours`.
    pub fn flag(self) -> &'static str {
        match self {
            Contender::Ours => "ours",
            Contender::Peer => "peer",
            Contender::PeerBatched => "peer-batched",
        }
    }
}

/// The measurements of one benchmark run, which commits many batches of entries on a new cluster.
#[derive(Clone, Copy)]
pub struct Sample {
    entries: usize,
    seconds: f64,
    allocations_per_entry: f64,
    messages_per_entry: f64,
}

impl Sample {
    /// Returns the number of entries per second that were committed and applied by every node.
    pub fn entries_per_second(&self) -> f64 {
        self.entries as f64 / self.seconds
    }

    /// Returns the number of memory allocations per log entry, summed over all nodes. It includes the
    /// allocation of the proposed command.
    pub fn allocations_per_entry(&self) -> f64 {
        self.allocations_per_entry
    }

    /// Returns the number of messages per entry between all nodes.
    pub fn messages_per_entry(&self) -> f64 {
        self.messages_per_entry
    }
}

/// Takes `rounds` throughput samples of each Raft library that is compared, alternating between the
/// libraries.
pub fn rounds(batch: usize, entries: usize, rounds: usize) -> [Vec<Sample>; 3] {
    let mut samples = [const { Vec::new() }; 3];
    for round in 0..rounds {
        for turn in 0..3 {
            let index = (round + turn) % 3;
            samples[index].push(sample(Contender::ALL[index], 3, batch, entries));
        }
    }
    samples
}

/// Measures the Raft library `contender` once: a new cluster of `size` nodes commits `entries` entries, in
/// batches of `batch`.
pub fn sample(contender: Contender, size: u64, batch: usize, entries: usize) -> Sample {
    with(contender, Sampling { size, batch, entries })
}

/// Returns the CPU time of this thread, in seconds.
pub fn cpu_seconds() -> f64 {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    now.tv_sec as f64 + now.tv_nsec as f64 / 1e9
}

/// Returns the median of `value` over `samples`.
///
/// # Panics
/// If there are no samples.
pub fn median<T>(samples: &[T], value: impl Fn(&T) -> f64) -> f64 {
    let mut values: Vec<f64> = samples.iter().map(value).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// A measurement that can run on a cluster of either TinyKV or raft-rs nodes.
pub trait Job {
    /// The measurement's result.
    type Output;

    /// Runs the measurement on nodes of the type `N`.
    fn run<N: Node>(&self, tuning: N::Tuning) -> Self::Output;
}

/// Runs the measurement `job` on nodes of the Raft library `contender`.
pub fn with<J: Job>(contender: Contender, job: J) -> J::Output {
    match contender {
        Contender::Ours => job.run::<TinyKvNode>(()),
        Contender::Peer => job.run::<Peer>(Tuning { batch_append: false }),
        Contender::PeerBatched => job.run::<Peer>(Tuning { batch_append: true }),
    }
}

struct Sampling {
    size: u64,
    batch: usize,
    entries: usize,
}

impl Job for Sampling {
    type Output = Sample;

    fn run<N: Node>(&self, tuning: N::Tuning) -> Sample {
        let command = vec![7; ENTRY_BYTES];
        let mut cluster = Cluster::<N>::new(self.size, tuning);
        let warm_up = COMPACTION_INTERVAL.next_multiple_of(self.batch);
        run(&mut cluster, &command, self.batch, warm_up);
        let entries = self.entries.next_multiple_of(self.batch);
        let messages = cluster.messages;
        let calls = allocator::calls();
        let start = cpu_seconds();
        run(&mut cluster, &command, self.batch, entries);
        let seconds = cpu_seconds() - start;
        let calls = allocator::calls() - calls;
        cluster.check((warm_up + entries) as u64);
        Sample {
            entries,
            seconds,
            allocations_per_entry: calls as f64 / entries as f64,
            messages_per_entry: (cluster.messages - messages) as f64 / entries as f64,
        }
    }
}

/// Commits `entries` entries. Logs are compacted periodically, as in a store. Otherwise, most of the time
/// would be spent in the kernel providing fresh memory.
fn run<N: Node>(cluster: &mut Cluster<N>, command: &[u8], batch: usize, entries: usize) {
    let batches_per_compaction = COMPACTION_INTERVAL / batch;
    for k in 1..=entries / batch {
        cluster.commit(command, batch);
        if k % batches_per_compaction == 0 {
            cluster.compact(RETAINED_ENTRIES);
        }
    }
}
