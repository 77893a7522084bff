//! The syntax of golden scripts, which are text files of cluster commands with their expected output.

use std::str::FromStr;

use raft::{Index, PeerId, Term};

/// A list of numbers in a script, usually peer ids, written as `1/2/3`. The word `all` gives an empty list,
/// which selects all running peers.
#[derive(Clone, Debug, Default)]
pub struct Ids(pub Vec<u64>);

impl FromStr for Ids {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> std::result::Result<Ids, Self::Err> {
        if text == "all" || text.is_empty() {
            return Ok(Ids(Vec::new()));
        }
        text.split('/').map(u64::from_str).collect::<std::result::Result<_, _>>().map(Ids)
    }
}

/// A list of log positions in a script. `5@2` means index 5 and term 2, and a list is written as `5@2/6@3`.
#[derive(Clone, Debug, Default)]
pub struct Positions(pub Vec<(Index, Term)>);

impl FromStr for Positions {
    type Err = String;
    fn from_str(text: &str) -> std::result::Result<Positions, String> {
        let parse_position = |part: &str| {
            let (index, term) = part.split_once('@')?;
            Some((index.parse().ok()?, term.parse().ok()?))
        };
        let parts = text.split('/').filter(|part| !part.is_empty());
        parts
            .map(|part| parse_position(part).ok_or(format!("'{part}' is not index@term")))
            .collect::<std::result::Result<_, _>>()
            .map(Positions)
    }
}

/// A command in a golden script, which is a text file that drives a test cluster and lists the expected
/// output.
#[derive(Debug, goldenscript::Command)]
pub enum Command {
    /// Starts peers 1 to `nodes` with the given configuration: `cluster nodes=3`. The peers in `learners` are
    /// learners, and the others are voters. If a `leader` is given, it is elected in term 1, and all peers
    /// apply its first entry. That election is left out of the transcript.
    Cluster {
        #[arg(key)]
        nodes: u64,
        #[arg(key, optional)]
        learners: Ids,
        #[arg(key)]
        election_ticks: Option<u32>,
        #[arg(key)]
        heartbeat_ticks: Option<u32>,
        #[arg(key)]
        max_message_bytes: Option<u64>,
        #[arg(key)]
        max_ready_bytes: Option<u64>,
        #[arg(key)]
        max_inflight: Option<usize>,
        #[arg(key, optional)]
        pre_vote: bool,
        #[arg(key, optional)]
        check_quorum: bool,
        #[arg(key, optional)]
        lease_reads: bool,
        #[arg(key, optional)]
        lazy_commit: bool,
        #[arg(key, optional)]
        manual: bool,
        #[arg(key)]
        leader: Option<PeerId>,
    },
    /// Starts or restarts peer `id` with prepared storage. For example, `disk 2 terms=1/1/4 term=7` gives
    /// peer 2 three log entries, of terms 1, 1 and 4, and the current term 7. The optional argument `fill`
    /// sets the data of every entry.
    Disk {
        id: PeerId,
        #[arg(key, optional)]
        terms: Ids,
        #[arg(key)]
        term: Option<Term>,
        #[arg(key, optional)]
        vote: PeerId,
        #[arg(key, optional)]
        commit: Index,
        #[arg(key, optional)]
        fill: String,
    },
    /// Starts a peer that will join the group. It has an empty log and the cluster's initial membership.
    Start(PeerId),
    /// Crashes a peer, which loses all state that it has not persisted.
    Crash(PeerId),
    /// Restarts a peer from its persisted state.
    Restart(PeerId),
    /// Makes a peer start an election.
    Campaign(PeerId),
    /// Advances the clocks of some peers by a number of ticks: `tick 1 5`, `tick all`.
    Tick(Ids, #[arg(optional)] Option<u32>),
    /// Proposes several commands at a peer before it processes the next `Ready`: `propose 1 foo bar`.
    Propose(PeerId, Vec<String>),
    /// Proposes a membership change: `conf 1 add=4`.
    Conf {
        id: PeerId,
        #[arg(key)]
        add: Option<PeerId>,
        #[arg(key)]
        learner: Option<PeerId>,
        #[arg(key)]
        remove: Option<PeerId>,
    },
    /// Asks the first peer for a leader transfer to the second one: `transfer 1 2`.
    Transfer(PeerId, PeerId),
    /// Asks a peer for a linearizable read: `read 1 a`.
    Read(PeerId, String),
    /// Reports to a leader that a peer is unreachable, or whether a snapshot reached a peer:
    /// `report 1 snapshot=2 failed=true`.
    Report {
        id: PeerId,
        #[arg(key)]
        unreachable: Option<PeerId>,
        #[arg(key)]
        snapshot: Option<PeerId>,
        #[arg(key, optional)]
        failed: bool,
    },
    /// Replaces a peer's log up to an index with a snapshot: `compact 1 3`. The index defaults to the applied
    /// index.
    Compact(PeerId, #[arg(optional)] Option<Index>),
    /// Delivers the messages that are currently in flight, optionally filtered by sender, receiver and type.
    /// `copy=true` also keeps them in flight, which duplicates them. `last=true` delivers only the newest of
    /// them.
    Deliver {
        #[arg(key)]
        from: Option<PeerId>,
        #[arg(key)]
        to: Option<PeerId>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key, optional)]
        copy: bool,
        #[arg(key, optional)]
        last: bool,
    },
    /// Drops the messages in flight, optionally filtered by sender, receiver and type.
    Drop {
        #[arg(key)]
        from: Option<PeerId>,
        #[arg(key)]
        to: Option<PeerId>,
        #[arg(key)]
        kind: Option<String>,
    },
    /// Delivers messages until none is in flight between the given peers, or between all running peers if
    /// none are given.
    Stabilize(#[arg(optional)] Option<Ids>),
    /// Partitions the network, with the given peers on one side and all others on the other side.
    Partition(Ids),
    /// Ends the network partition.
    Heal,
    /// Passes a message that the script has constructed to a peer: `step 2 MsgAppend from=1 term=2 prev=1@1
    /// entries=2@2 commit=1`.
    Step {
        id: PeerId,
        kind: String,
        #[arg(key)]
        from: PeerId,
        #[arg(key)]
        term: Term,
        #[arg(key, optional)]
        prev: Positions,
        #[arg(key, optional)]
        entries: Positions,
        #[arg(key, optional)]
        commit: Index,
        #[arg(key, optional)]
        commit_term: Term,
        #[arg(key, optional)]
        reject: bool,
        #[arg(key, optional)]
        hint: Index,
        #[arg(key, optional)]
        snapshot: Positions,
        #[arg(key, optional)]
        voters: Ids,
        #[arg(key, optional)]
        learners: Ids,
    },
    /// Shows the status of all running peers or of the given ones: `status`, `status 1/2`.
    Status(#[arg(optional)] Option<Ids>),
    /// Shows the log on a peer's disk.
    Log(Ids),
    /// A script command that prints, in the test's output, how far the given leader has replicated its log to
    /// each other member.
    Progress(PeerId),
    /// Shows the applied index and the applied commands of each given peer's state machine.
    App(Ids),
    /// Shows the members that a peer knows.
    Members(PeerId),
    /// Shows the messages in flight.
    Messages,
    /// Takes a peer's next `Ready` and shows it. For clusters that do not process `Ready`s automatically
    /// (`manual`).
    Ready(PeerId),
    /// Persists the snapshot, entries and hard state of a peer's current `Ready`. For clusters that do not
    /// process `Ready`s automatically (`manual`).
    Write(PeerId),
    /// A script command that sends the messages in the given peer's current `Ready`. It is for scripts in
    /// `manual` mode, in which peers do not process their `Ready`s automatically.
    Send(PeerId),
    /// A script command that applies committed entries to the given peer's state machine. It covers the
    /// entries of all `Ready`s taken so far. Raft learns of this only through a later `Applied` command. It
    /// is for scripts in `manual` mode, in which peers do not process their `Ready`s automatically.
    Apply(PeerId),
    /// Reports a peer's current `Ready` to Raft as done (`advance`). For clusters that do not process
    /// `Ready`s automatically (`manual`).
    Advance(PeerId),
    /// A script command that calls `advance_apply` on the given peer, to tell Raft how far the state machine
    /// has applied the log. It is for scripts in `manual` mode, in which peers do not process their `Ready`s
    /// automatically.
    Applied(PeerId),
    /// A script command that makes the given peer persist, send and apply its `Ready`s until none is left. It
    /// is for scripts in `manual` mode, in which peers do not process their `Ready`s automatically.
    Work(PeerId),
}
