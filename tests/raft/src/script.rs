//! Lets a test function, the *script*, control a simulation. Raft groups and clusters of stores share this
//! code, and a *node* is a peer of the former or a store of the latter.

use std::panic::{AssertUnwindSafe, Location, catch_unwind, resume_unwind};

use harness::links::{MOST_PEERS, across};
use harness::rule::{Rule, Strength, Violation};
use harness::simulation::{self, Place, Played, World, Wrong};
use harness::{panics, story};
use proto::eraftpb::{Message, MessageType};
use verdict::Layers;

/// The virtual time after which a step stops waiting and fails the test, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
/// The virtual time after which a request without effect is first repeated, in milliseconds. It then doubles.
const RETRY_MS: u64 = 100;
/// The maximum number of nodes at the start of a test.
const NODES_MAX: u64 = 9;

/// The rule that a script violates if it panics.
const EXPECTATION: Rule = Rule {
    id: "expectation",
    title: "the test's own checks pass",
    strength: Strength::Contract,
    layer: "exact",
    section: "writing-tests.md#failures",
    promised: "Every step of your test completes, and its assertions hold.",
    why: "Either your code has a bug, or the test expects something that is not guaranteed.",
};

/// A message that is about to arrive.
#[derive(Debug)]
#[non_exhaustive]
pub struct Packet<'a> {
    /// The id of the sending node.
    pub from: u64,
    /// The id of the receiving node.
    pub to: u64,
    /// The id of the region, or 0 in a Raft group.
    pub region_id: u64,
    /// The Raft message. A store's own notices, such as a tombstone message, have none.
    pub message: Option<&'a Message>,
}

impl Packet<'_> {
    /// Returns whether this is a Raft message of type `kind`.
    pub fn is(&self, kind: MessageType) -> bool {
        self.message.is_some_and(|message| message.msg_type() == kind)
    }
}

type Filter = Box<dyn FnMut(&Packet<'_>) -> bool>;

/// The closures that decide which messages are dropped.
#[derive(Default)]
pub struct Filters(Vec<Filter>);

impl Filters {
    /// Returns whether a filter drops the packet with these fields.
    pub fn drops(&mut self, (from, to): (u64, u64), region_id: u64, message: Option<&Message>) -> bool {
        self.0.iter_mut().any(|filter| filter(&Packet { from, to, region_id, message }))
    }
}

/// The operations of a simulation on which [`Control`] is built. Scripts do not call them.
pub trait Backend: Sized {
    /// Returns the simulation.
    fn world(&mut self) -> &mut dyn World;
    /// Returns the filters.
    fn filters(&mut self) -> &mut Filters;
    /// Returns the number of nodes.
    fn node_count(&self) -> u64;
    /// Returns the virtual time, in microseconds.
    fn now_us(&self) -> u64;
    /// Describes the state of all running nodes.
    fn describe_nodes(&self) -> String;
    /// Adds an event to the trace.
    fn record(&mut self, text: String);
    /// Cuts these links between nodes, in addition to those that are cut already.
    fn cut_links(&mut self, links: Vec<(u64, u64)>);
    /// Restores all links.
    fn restore_links(&mut self);
    /// Stops the node at position `at`.
    fn stop_node(&mut self, at: usize, loses_power: bool);
    /// Starts the node at position `at`, if it is down.
    fn start_node(&mut self, at: usize);
    /// Starts all nodes for the first time.
    fn begin(&mut self);
    /// Handles the events of the next `ms` virtual milliseconds.
    fn advance(&mut self, ms: u64);
    /// Ends all faults, and runs the final phases and checks of a graded simulation.
    fn finish(&mut self);

    /// Returns the position of `node`, and fails the test if there is no such node.
    #[track_caller]
    fn position(&self, node: u64) -> usize {
        let count = self.node_count();
        assert!((1..=count).contains(&node), "there is no node {node}: use an id from 1 to {count}");
        node as usize - 1
    }

    /// Logs a step of the script, with its line.
    #[track_caller]
    fn note_step(&mut self, description: &str) {
        let text = format!("line {}: {description}", Location::caller().line());
        story::note(format!("{:>9.3} ms  {text}", self.now_us() as f64 / 1_000.0));
        self.record(text);
    }

    /// Runs the simulation until `poll` returns a value. `description` names that value in the report of a
    /// timeout.
    #[track_caller]
    fn wait_for<T>(&mut self, description: &str, mut poll: impl FnMut(&mut Self) -> Option<T>) -> T {
        let deadline_us = self.now_us() + TIMEOUT_MS * 1_000;
        while self.now_us() < deadline_us {
            if let Some(value) = poll(self) {
                return value;
            }
            self.advance(1);
        }
        panic!(
            "timed out after {TIMEOUT_MS} virtual ms, waiting for {description}: {}",
            self.describe_nodes()
        );
    }

    /// Logs the step `description`, and sends a `request` to the current `leader` until it `is_done`.
    #[track_caller]
    fn request_until<L>(
        &mut self,
        description: &str,
        leader: impl Fn(&Self) -> Option<L>,
        is_done: impl Fn(&Self, &L) -> bool,
        mut request: impl FnMut(&mut Self, &L),
    ) {
        self.note_step(description);
        let (mut retry_us, mut backoff_us) = (0, RETRY_MS * 1_000);
        self.wait_for(&format!("a leader to {description}"), |this| {
            let leader = leader(this)?;
            if is_done(this, &leader) {
                return Some(());
            }
            if this.now_us() >= retry_us {
                retry_us = this.now_us() + backoff_us;
                backoff_us *= 2;
                request(this, &leader);
            }
            None
        });
    }
}

/// Faults and virtual time. Nodes are numbered from 1.
pub trait Control: Backend {
    /// Returns the ids of all nodes except `node`, in ascending order.
    fn others(&self, node: u64) -> Vec<u64> {
        (1..=self.node_count()).filter(|other| *other != node).collect()
    }

    /// Cuts the links between the nodes in `side` and all others. Clients still reach every node.
    #[track_caller]
    fn partition(&mut self, side: &[u64]) {
        for &node in side {
            self.position(node);
        }
        self.note_step(&format!("cut off the nodes {side:?}"));
        self.cut_links(across(1..MOST_PEERS as u64, |node| side.contains(&node)));
    }

    /// Drops each message for which `filter` returns true, also if it is already in flight.
    #[track_caller]
    fn drop_messages(&mut self, filter: impl FnMut(&Packet<'_>) -> bool + 'static) {
        self.note_step("drop the messages that match a filter");
        self.filters().0.push(Box::new(filter));
    }

    /// Removes all partitions and filters.
    #[track_caller]
    fn heal(&mut self) {
        self.note_step("heal the network");
        self.filters().0.clear();
        self.restore_links();
    }

    /// Kills the process of `node`. All of its writes survive.
    #[track_caller]
    fn crash(&mut self, node: u64) {
        self.note_step(&format!("crash n{node}"));
        self.stop_node(self.position(node), false);
    }

    /// Cuts the power of `node`, which may lose the writes that it has not synced.
    #[track_caller]
    fn cut_power(&mut self, node: u64) {
        self.note_step(&format!("cut the power of n{node}"));
        self.stop_node(self.position(node), true);
    }

    /// Starts `node` from its disk. If it is running, it crashes first.
    #[track_caller]
    fn restart(&mut self, node: u64) {
        self.note_step(&format!("restart n{node}"));
        self.stop_node(self.position(node), false);
        self.start_node(self.position(node));
    }

    /// Lets `ms` virtual milliseconds pass. A tick takes 10 ms, and an election timeout 100 to 200 ms.
    #[track_caller]
    fn run_for(&mut self, ms: u32) {
        self.note_step(&format!("run for {ms} ms"));
        self.advance(ms.into());
    }

    /// Lets time pass until `condition` holds, which is checked every virtual millisecond.
    #[track_caller]
    fn run_until(&mut self, mut condition: impl FnMut(&Self) -> bool) {
        self.note_step("wait for a condition");
        self.wait_for("the condition", |this| condition(this).then_some(()));
    }
}

/// Returns the checks of a script's run: all of them, or only the `outcomes` in the copy that a bug hunt edits.
pub fn layers(outcomes: Layers) -> Layers {
    if option_env!("TINYKV_HUNT").is_some() { outcomes } else { Layers::ALL }
}

/// Returns `nodes`, and fails the test if a simulation cannot start with that many.
#[track_caller]
pub fn checked_size(nodes: u64) -> u64 {
    assert!((1..=NODES_MAX).contains(&nodes), "cannot simulate {nodes} nodes: use 1 to {NODES_MAX}");
    nodes
}

/// Calls into the code under test. If it violates a rule or panics, unwinds the script with that failure.
pub fn checked<W: World, T>(world: &mut W, call: impl FnOnce(&mut W) -> Result<T, Wrong>) -> T {
    panics::catch(|| call(world))
        .unwrap_or_else(|panic| Err(Wrong::Panicked(panic, world.place())))
        .unwrap_or_else(|failure| resume_unwind(Box::new(failure)))
}

/// Runs `script` on `nodes`, and then the final checks. Leaves the script's steps in [`story`].
pub fn play<B: Backend>(nodes: B, script: impl Fn(&mut B)) -> Played {
    story::forget();
    simulation::play(Run { nodes, script, has_own_failure: false })
}

struct Run<B, F> {
    nodes: B,
    script: F,
    /// Whether the script itself has panicked, so that no call into the code under test is at fault.
    has_own_failure: bool,
}

impl<B: Backend, F: Fn(&mut B)> World for Run<B, F> {
    fn run(&mut self) -> Result<(), Wrong> {
        let run = AssertUnwindSafe(|| {
            self.nodes.begin();
            (self.script)(&mut self.nodes);
            let ms = self.nodes.now_us() as f64 / 1_000.0;
            story::note(format!("{ms:>9.3} ms  your test has returned, and the final checks begin"));
            self.nodes.finish();
        });
        let result = panics::catch(|| {
            catch_unwind(run)
                .map_err(|payload| *payload.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
        });
        result.unwrap_or_else(|panic| {
            self.has_own_failure = true;
            let seen = format!("{}: {}", panic.place, panic.message);
            Err(Violation { rule: &EXPECTATION, node: 0, seen }.into())
        })
    }

    fn place(&self) -> Place {
        // `checked` has already added the place to a panic.
        Place::default()
    }

    fn tell_last(&mut self) {
        if !self.has_own_failure {
            self.nodes.world().tell_last();
        }
    }

    fn close(&mut self, result: Result<(), Wrong>) -> Played {
        self.nodes.world().close(result)
    }
}
