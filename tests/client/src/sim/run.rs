//! Runs one plan.
//!
//! Plans have the same format as those of the other suites. Three of their entries have another meaning here:
//!
//! - `Pause` suspends the client with the number `node`, and not a store.
//! - `AllDown` with `power` also stops the scheduler.
//! - `Transfer` moves the leadership to the next store, whichever store it names.

use std::collections::VecDeque;

use bytes::Bytes;
use harness::rng::{Noise, Stream};
use harness::simulation::{self, Place, Played, Wrong};
use verdict::{Cost, Fault, Layers, Plan, RegionAct, RegionChange, SplitPlace, StoreFault, Strength, TxnAct};

use super::plan::{CLIENTS, KEYS};
use crate::cluster::STORES;
use crate::describe;
use crate::monitor::{Verdict, violation};
use crate::process::{Operation, Outcome};
use crate::rules::{FIRST_WINS, RETURNS, SNAPSHOT_READ};
use crate::world::{Delivery, MILLISECOND, Notice, SECOND, World};

/// The longest delay of a slow message.
const SLOW_DELAY_MAX: u64 = 6 * SECOND;
/// The number of the client that reads all keys at the end of a run.
const AUDITOR: usize = CLIENTS as usize + 1;

/// The work of one client.
#[derive(Default)]
struct Script {
    /// The transactions that are due.
    due_transactions: VecDeque<TxnAct>,
    /// The remaining operations of the current transaction.
    operations: VecDeque<Operation>,
    /// The number of calls until the client crashes, or 0 if it does not crash in this transaction.
    calls_until_crash: u64,
    /// The number of calls so far, which selects the random fate of the next one.
    call_count: u64,
}

/// The state of one run.
pub struct Run<'a> {
    plan: &'a Plan,
    layers: Layers,
    world: World,
    scripts: Vec<Script>,
    /// The number of values written so far, which makes each value unique.
    value_count: u64,
}

fn key(number: u64) -> Bytes {
    format!("k{number}").into()
}

impl<'a> Run<'a> {
    pub fn new(plan: &'a Plan, layers: Layers, is_recorded: bool) -> Run<'a> {
        let scripts = (0..=AUDITOR).map(|_| Script::default()).collect();
        let mut world = World::new(&[], AUDITOR, is_recorded);
        world.is_monitored = layers.relation || layers.invariants;
        Run { plan, layers, world, scripts, value_count: 0 }
    }

    fn run_plan(&mut self) -> Verdict {
        let times = self.plan.operations.iter().map(|timed| timed.at_us);
        for (tag, at) in times.chain(self.plan.faults.iter().map(|timed| timed.at_us)).enumerate() {
            self.world.set_timer(at, tag);
        }
        self.world.faults_end = self.plan.knobs.chaos_ms * MILLISECOND + SLOW_DELAY_MAX;
        self.run_until_idle()?;
        self.world.monitor.check_history()?;
        // A new client resolves the remaining locks, once they have expired and the cluster is healthy.
        let locks = self.world.store.keys.values().filter_map(|records| records.lock.as_ref());
        let expiry_ms = locks.map(|lock| lock.expiry_ms()).max().unwrap_or(0);
        self.world.now = self.world.now.max(self.world.faults_end).max(expiry_ms * MILLISECOND) + SECOND;
        let scan = Operation::Scan { start: Bytes::new(), end: Bytes::new(), limit: usize::MAX };
        self.scripts[AUDITOR].operations = [Operation::Begin, scan].into();
        self.start_next_operation(AUDITOR)?;
        self.run_until_idle()?;
        self.world.monitor.check_history()
    }

    fn run_until_idle(&mut self) -> Verdict {
        while let Some(notice) = self.world.step()? {
            match notice {
                Notice::Called { client, message } => self.on_call(client, message)?,
                Notice::Returned { client: AUDITOR, outcome: Outcome::Failed(error) } => {
                    let name = self.world.clients[AUDITOR].origin.name();
                    let seen = format!(
                        "the final scan of {name} failed with {error:?}, although the cluster was healthy \
                         and all locks had expired"
                    );
                    return Err(violation(&RETURNS, seen));
                }
                Notice::Returned { client, outcome } => {
                    if matches!(outcome, Outcome::Failed(_)) {
                        self.scripts[client].operations.clear();
                    }
                    self.start_next_operation(client)?;
                }
                Notice::Timer(tag) => match self.plan.operations.get(tag).map(|timed| timed.what) {
                    Some(verdict::Operation::Txn(act)) => {
                        let client = act.client.clamp(1, CLIENTS) as usize;
                        self.scripts[client].due_transactions.push_back(act);
                        self.start_next_operation(client)?;
                    }
                    Some(verdict::Operation::Region(act)) => self.change_region(act),
                    Some(_) => {}
                    None => self.inject_fault(self.plan.faults[tag - self.plan.operations.len()].what),
                },
            }
        }
        Ok(())
    }

    /// Starts the next operation of `client`, if it is idle and has one.
    fn start_next_operation(&mut self, client: usize) -> Verdict {
        if self.world.clients[client].operation.is_some() {
            return Ok(());
        }
        if self.scripts[client].operations.is_empty()
            && let Some(act) = self.scripts[client].due_transactions.pop_front()
        {
            self.scripts[client].operations = self.operations_of(act);
            self.scripts[client].calls_until_crash = act.dies_after;
        }
        self.scripts[client]
            .operations
            .pop_front()
            .map_or(Ok(()), |operation| self.world.start(client, operation))
    }

    fn operations_of(&mut self, act: TxnAct) -> VecDeque<Operation> {
        let members = |set: u64| (0..KEYS).filter(move |number| set >> number & 1 == 1);
        let mut operations = VecDeque::from([Operation::Begin]);
        operations.extend(members(act.reads).map(|number| Operation::Get(key(number))));
        for number in members(act.writes) {
            self.value_count += 1;
            let value = (act.removes >> number & 1 == 0).then(|| format!("v{}", self.value_count).into());
            operations.push_back(Operation::Write(key(number), value));
        }
        if act.scans {
            // The range and the limit depend only on the transaction, so that shrinking does not change them.
            let pick =
                |nth, limit| Noise(act.reads << KEYS | act.writes).below(Stream::Client, 0, nth, limit);
            let (start, end) = (key(pick(0, KEYS / 2)), key(KEYS - pick(1, KEYS / 2)));
            operations.push_back(Operation::Scan { start, end, limit: 1 + pick(2, KEYS) as usize });
        }
        operations.push_back(Operation::Commit);
        operations
    }

    /// Sends a call of `client` through the network, and then lets the client crash if that is due.
    fn on_call(&mut self, client: usize, message: usize) -> Verdict {
        let (knobs, noise, script) = (&self.plan.knobs, Noise(self.plan.noise), &mut self.scripts[client]);
        script.call_count += 1;
        let is_faulty = self.world.now < knobs.chaos_ms * MILLISECOND;
        let delay = |direction: u64| {
            let (entity, nth) = (client as u64, 2 * script.call_count + direction);
            let is_slow = is_faulty && noise.chance(Stream::Copy, entity, nth, knobs.slow_ppm);
            let delay_max = if is_slow { SLOW_DELAY_MAX } else { knobs.delay_max_us };
            let is_lost = is_faulty && noise.chance(Stream::Fate, entity, nth, knobs.loss_ppm);
            (!is_lost).then(|| knobs.delay_min_us + noise.below(Stream::Delay, entity, nth, delay_max))
        };
        self.world.transmit(
            message,
            Delivery { request_delay: delay(0), response_delay: delay(1), is_rejected: false },
        );
        let is_crash = script.calls_until_crash == 1;
        script.calls_until_crash = script.calls_until_crash.saturating_sub(1);
        if is_crash {
            script.operations.clear();
            self.world.crash(client);
            self.start_next_operation(client)?;
        }
        Ok(())
    }

    fn change_region(&mut self, act: RegionAct) {
        let (world, key) = (&mut self.world, key(act.key));
        if let RegionChange::Split { place, right_derive, .. } = act.change {
            let key = if place == SplitPlace::Behind { [&key[..], &[0]].concat().into() } else { key };
            world.cluster.split(world.now, &key, right_derive);
            world.log_step(|| format!("a region splits at {}", describe::key(&key)));
        } else {
            world.cluster.transfer_leaders(world.now, |route| route.contains(&key));
            world.log_step(|| format!("the region of {} gets a new leader", describe::key(&key)));
        }
    }

    fn inject_fault(&mut self, fault: Fault) {
        let (now, world) = (self.world.now, &mut self.world);
        let (stores, ms, description) = match fault {
            Fault::Pause { node, for_ms } => {
                let client = &mut world.clients[node.clamp(1, CLIENTS) as usize];
                client.paused_until = client.paused_until.max(now + for_ms * MILLISECOND);
                (Vec::new(), for_ms, format!("client {node} is suspended"))
            }
            Fault::Crash { node, down_ms } => (vec![node], down_ms, format!("store {node} is down")),
            Fault::Partition { side, for_ms } => {
                let node = u64::from(side.trailing_zeros()) + 1;
                (vec![node], for_ms, format!("store {node} is cut off"))
            }
            Fault::Store(StoreFault::AllDown { power, down_ms }) => {
                let description =
                    if power { "all stores and the scheduler are down" } else { "all stores are down" };
                (Vec::from_iter(u64::from(!power)..=STORES), down_ms, description.to_owned())
            }
            _ => return,
        };
        let until = now + ms * MILLISECOND;
        for store in stores.into_iter().filter(|store| *store <= STORES) {
            let health = &mut world.cluster.health[store as usize];
            let end = if matches!(fault, Fault::Partition { .. }) {
                &mut health.drop_requests_until
            } else {
                &mut health.down_until
            };
            *end = until.max(*end);
            world.cluster.replace_leaders_on(now, store);
        }
        world.faults_end = world.faults_end.max(until);
        world.log_step(|| format!("{description} for {ms} ms"));
    }
}

impl simulation::World for Run<'_> {
    fn run(&mut self) -> Result<(), Wrong> {
        let Err(violation) = self.run_plan() else { return Ok(()) };
        let is_checked = match violation.rule {
            rule if [SNAPSHOT_READ, FIRST_WINS].contains(rule) => self.layers.relation,
            rule if rule.strength == Strength::Liveness => self.layers.liveness,
            _ => self.layers.invariants,
        };
        if is_checked { Err(Wrong::Broken(violation)) } else { Ok(()) }
    }

    fn place(&self) -> Place {
        let client = &self.world.clients[self.world.last_client];
        let operation = client.operation.as_ref().map_or("drop".to_owned(), describe::operation);
        Place {
            node: self.world.last_client as u64,
            call: format!("{operation} of {}", client.origin.name()),
        }
    }

    fn tell_last(&mut self) {
        if let Some(log) = &mut self.world.log {
            log.record_output(self.world.now, self.world.last_client);
        }
    }

    fn close(&mut self, result: Result<(), Wrong>) -> Played {
        let recorder = self.world.log.take().map(|mut log| {
            log.recorder.event_log = match &result {
                Ok(()) => None,
                Err(Wrong::Broken(violation)) => Some(log.select_relevant_lines(&violation.seen)),
                Err(Wrong::Panicked(_, place)) => Some(log.select_relevant_lines(&place.call)),
            };
            log.recorder
        });
        let cost = Cost { runs: 1, events: self.world.event_count, ..Cost::default() };
        Played { result, hash: self.world.hash, cost, now: self.world.now, should: Vec::new(), recorder }
    }
}
