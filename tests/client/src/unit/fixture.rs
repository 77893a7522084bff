//! The fixture of the unit tests: two clients on a network with a fixed delay, and scripted transactions and
//! faults.

use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;

use bytes::Bytes;
use harness::exact::{Check, Fail, Promise};
use harness::rule::Violation;
use harness::timestamps::timestamp;
use harness::{ensure, panics, story};
use percolator::Request;
use proto::kvrpcpb::{BatchRollbackRequest, CommitRequest, Mutation, Op, PrewriteRequest};

use crate::cluster::{HEARTBEAT_US, STORES};
use crate::describe;
use crate::monitor::{Origin, Requirement};
use crate::process::{Call, Operation, Outcome};
use crate::store::keys_of;
use crate::world::{Delivery, MILLISECOND, Notice, SECOND, Usage, World};

/// The client that the scripted faults hit.
pub const CLIENT: usize = 1;
/// A second client, which no scripted fault hits.
pub const OTHER: usize = 2;
/// The duration of a [`Fault::Pause`], which exceeds every legal TTL.
pub const PAUSE: u64 = 8 * SECOND;
/// The number of an operation's first calls at which a test tries a fault.
const FAULTY_CALLS_MAX: u64 = 40;
const HEALTHY: Delivery =
    Delivery { request_delay: Some(MILLISECOND), response_delay: Some(MILLISECOND), is_rejected: false };

/// > An operation that meets the lock of a committed, rolled back or expired transaction resolves that lock,
/// > and continues.
///
/// > A read waits for a live lock, until it gives up.
///
/// > an operation succeeds whichever of its calls meets a split, a new leader or an overloaded store.
///
/// > An operation retries after lost requests and lost responses.
const SUCCEEDS: Promise = Promise::new(
    "5-client.md#locks, 5-client.md#routing, 5-client.md#outcomes",
    "an operation succeeds unless a live transaction is in its way or the cluster stays unavailable",
    "the application would have to repeat the work of the client",
);

/// A fault that hits one call of [`CLIENT`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The receiver is overloaded.
    Reject,
    /// The regions split at every stored key, or right after it if they have split before.
    Split,
    /// Every region gets a new leader.
    TransferLeaders,
    /// Every region has no leader for a while.
    Election,
    /// The store that leads the region of this key fails permanently, and its regions elect other leaders. If
    /// the flag is set, its requests time out. Otherwise they are rejected.
    StoreFails(&'static str, bool),
    LoseRequest,
    LoseResponse,
    /// From now on, the store that leads the region of this key executes requests, but its responses are
    /// lost.
    LoseResponsesFor(&'static str),
    /// The request arrives after this many microseconds.
    DelayRequest(u64),
    /// From now on, the stores and the scheduler reject all requests for this many microseconds.
    Outage(u64),
    /// From now on, all requests are lost for this many microseconds.
    Partition(u64),
    /// The client crashes after it has sent the request.
    Crash,
    /// The client is suspended for [`PAUSE`] after it has sent the request.
    Pause,
}

/// A transaction that a test scripts itself.
pub struct ScriptedTxn {
    pub start_ts: u64,
    primary: Bytes,
    writes: BTreeMap<Bytes, Option<Bytes>>,
}

/// The state of one test case.
pub struct Fixture {
    pub world: World,
    /// The faults that have not happened yet, each with the number of the call that it hits.
    faults: Vec<(u64, Fault)>,
    call_count: u64,
    /// The faults for the retries of a call, in order.
    retry_faults: VecDeque<Fault>,
    /// The latest call that a fault has hit.
    faulty_call: Option<Call>,
    /// The number of times that [`Fault::Split`] has happened.
    split_count: usize,
    /// The descriptions of the faults that have happened.
    injected: Vec<String>,
    /// The time at which each client's operation has returned, with its outcome.
    outcomes: BTreeMap<usize, (u64, Outcome)>,
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn get(key: &str) -> Operation {
    Operation::Get(bytes(key))
}

pub fn scan(start: &str, end: &str, limit: usize) -> Operation {
    Operation::Scan { start: bytes(start), end: bytes(end), limit }
}

/// Parses writes such as `a=1 b= c`: `a` is set to `1`, `b` to the empty value, and `c` is deleted.
fn parse_writes(writes: &str) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
    writes.split_whitespace().map(|write| match write.split_once('=') {
        Some((key, value)) => (bytes(key), Some(bytes(value))),
        None => (bytes(write), None),
    })
}

fn to_fail(Violation { rule, seen, .. }: Violation) -> Fail {
    Promise::new(rule.section, rule.promised, rule.why).broken(format!("{seen} (rule {})", rule.id))
}

/// Runs `case` in a cluster whose regions are divided at the keys in `splits`, and which holds `data` (see
/// [`parse_writes`]). Then lets delayed requests arrive, and checks the history. Returns whether all faults
/// of the case have happened.
pub fn run_case(splits: &str, data: &str, case: impl Fn(&mut Fixture) -> Check) -> Check<bool> {
    let splits: Vec<Bytes> = splits.split_whitespace().map(bytes).collect();
    let fixture = |is_recorded| Fixture {
        world: World::new(&splits, OTHER, is_recorded),
        faults: Vec::new(),
        call_count: 0,
        retry_faults: VecDeque::new(),
        faulty_call: None,
        split_count: 0,
        injected: Vec::new(),
        outcomes: BTreeMap::new(),
    };
    let run = |fixture: &mut Fixture| {
        fixture.commit_scripted(data)?;
        fixture.world.log_step(|| {
            format!(
                "the regions are divided at [{}]",
                Vec::from_iter(splits.iter().map(|key| describe::key(key))).join(", ")
            )
        });
        case(fixture)?;
        fixture.run_until(|_| false)?;
        fixture.world.monitor.check_history().map_err(to_fail)?;
        Ok(fixture.faults.is_empty())
    };
    // Formatting events takes most of the time, so only a case that fails is repeated with an event log.
    if let Ok(Ok(is_complete)) = panics::catch(|| run(&mut fixture(false))) {
        return Ok(is_complete);
    }
    story::forget();
    let mut recorded = fixture(true);
    let result = panics::catch(|| run(&mut recorded));
    recorded.world.log.iter_mut().flat_map(|log| log.select_relevant_lines("")).for_each(story::note);
    match result {
        Ok(Err(fail)) if recorded.injected.is_empty() => Err(fail),
        Ok(Err(fail)) => {
            Err(Fail { seen: format!("{}. Faults: {}", fail.seen, recorded.injected.join("; ")), ..fail })
        }
        Ok(Ok(_)) => {
            Err(DETERMINISTIC.broken("a case failed once, and passed when it was repeated".to_owned()))
        }
        // The test runner reports a panic, with its place, when it passes through this function.
        Err(_) => run(&mut fixture(false)),
    }
}

/// > Your client must behave the same whenever it gets the same replies at the same times
const DETERMINISTIC: Promise = Promise::new(
    "5-client.md#what-you-write",
    "the client behaves the same when it gets the same replies at the same times",
    "a failure could not be repeated; the usual cause is iterating over a `HashMap` or a `HashSet`",
);

/// Calls `case` with 0, 1, 2 and so on, until it returns `false` because the client made fewer calls.
pub fn for_each_call(mut case: impl FnMut(u64) -> Check<bool>) -> Check {
    for nth in 0..FAULTY_CALLS_MAX {
        if !case(nth)? {
            break;
        }
    }
    Ok(())
}

/// Returns every ordered pair of `faults`, including each fault with itself.
pub fn fault_pairs<const N: usize>(faults: [Fault; N]) -> impl Iterator<Item = [Fault; 2]> {
    faults.into_iter().flat_map(move |first| faults.map(|second| [first, second]))
}

/// Returns whether `call` repeats `earlier`: it is of the same type, and shares a key with it if it has keys.
fn is_retry(call: &Call, earlier: &Call) -> bool {
    let (Call::Send(_, request), Call::Send(_, earlier)) = (call, earlier) else {
        return discriminant(call) == discriminant(earlier);
    };
    let (keys, earlier_keys) = (keys_of(request), keys_of(earlier));
    discriminant(&**request) == discriminant(&**earlier)
        && (keys.is_empty() || keys.iter().any(|key| earlier_keys.contains(key)))
}

impl Fixture {
    /// Makes this case also check `requirement`, which the running test must be the only one to enforce.
    pub fn enforce(&mut self, requirement: Requirement) {
        self.world.monitor.enforced = Some(requirement);
    }

    /// Schedules `faults`. Their numbers count the calls of [`CLIENT`] from now on, starting at 0.
    pub fn schedule_faults(&mut self, faults: &[(u64, Fault)]) {
        (self.faults, self.call_count) = (faults.to_vec(), 0);
        (self.retry_faults, self.faulty_call) = (VecDeque::new(), None);
    }

    /// Schedules `first` for the call `nth`, as [`Fixture::schedule_faults`] does. Each of the `retry_faults`
    /// faults hits the next retry of that call, if there is one, whichever calls the client makes in between.
    pub fn schedule_faults_with_retries(&mut self, nth: u64, first: Fault, retry_faults: &[Fault]) {
        self.schedule_faults(&[(nth, first)]);
        self.retry_faults.extend(retry_faults);
    }

    /// Makes `client` call `operation`, without waiting for it.
    pub fn start(&mut self, client: usize, operation: Operation) -> Check {
        self.outcomes.remove(&client);
        self.world.start(client, operation).map_err(to_fail)
    }

    /// Waits for the operation of `client`, and returns when it has returned and its outcome. Returns `None`
    /// if the client has crashed.
    pub fn await_outcome(&mut self, client: usize) -> Check<Option<(u64, Outcome)>> {
        self.run_until(|fixture| fixture.outcomes.contains_key(&client))?;
        Ok(self.outcomes.remove(&client))
    }

    /// Runs `operation`, and returns its outcome.
    pub fn run(&mut self, client: usize, operation: Operation) -> Check<Outcome> {
        self.start(client, operation)?;
        Ok(self.await_outcome(client)?.expect("the test does not crash this client").1)
    }

    /// Runs `operation`, which must succeed, and returns its cost.
    pub fn run_expecting_success(&mut self, client: usize, operation: Operation) -> Check<Usage> {
        let outcome = self.run(client, operation.clone())?;
        expect_success(&operation, &outcome)?;
        Ok(self.world.clients[client].usage)
    }

    /// Begins a transaction, and makes `writes` in it (see [`parse_writes`]).
    pub fn begin(&mut self, client: usize, writes: &str) -> Check {
        self.run_expecting_success(client, Operation::Begin)?;
        self.write(client, writes)
    }

    /// Makes `writes` in the transaction of `client` (see [`parse_writes`]).
    pub fn write(&mut self, client: usize, writes: &str) -> Check {
        parse_writes(writes).try_for_each(|(key, value)| {
            self.run_expecting_success(client, Operation::Write(key, value)).map(drop)
        })
    }

    /// Lets `micros` microseconds pass.
    pub fn wait(&mut self, micros: u64) -> Check {
        let until = self.world.now + micros;
        self.world.set_timer(until, 0);
        self.run_until(|fixture| fixture.world.now >= until)
    }

    /// Returns the keys that are locked, formatted.
    pub fn locked_keys(&self) -> Vec<String> {
        let locked = self.world.store.keys.iter().filter(|(_, records)| records.lock.is_some());
        locked.map(|(key, _)| describe::key(key)).collect()
    }

    fn run_until(&mut self, is_done: impl Fn(&Fixture) -> bool) -> Check {
        while !is_done(self) {
            match self.world.step().map_err(to_fail)? {
                Some(Notice::Called { client: CLIENT, message }) => self.on_call(message),
                Some(Notice::Called { message, .. }) => self.world.transmit(message, HEALTHY),
                Some(Notice::Returned { client, outcome }) => {
                    _ = self.outcomes.insert(client, (self.world.now, outcome))
                }
                Some(Notice::Timer(_)) => {}
                None => break,
            }
        }
        Ok(())
    }

    fn on_call(&mut self, message: usize) {
        let (mut delivery, nth) = (HEALTHY, self.call_count);
        self.call_count += 1;
        let mut faults: Vec<Fault> =
            self.faults.extract_if(.., |(at, _)| *at == nth).map(|(_, fault)| fault).collect();
        let call = self.world.call(message);
        if self.faulty_call.as_ref().is_some_and(|earlier| is_retry(call, earlier)) {
            faults.extend(self.retry_faults.pop_front());
        }
        if !faults.is_empty() {
            self.faulty_call = Some(call.clone());
        }
        for fault in &faults {
            match *fault {
                Fault::Reject => delivery.is_rejected = true,
                Fault::LoseRequest => delivery.request_delay = None,
                Fault::LoseResponse => delivery.response_delay = None,
                Fault::DelayRequest(delay) => delivery.request_delay = Some(delay),
                _ => self.inject_fault(*fault),
            }
            let text = format!("{} at call {} of the operation", describe_fault(*fault), nth + 1);
            self.world.log_step(|| text.clone());
            self.injected.push(text);
        }
        self.world.transmit(message, delivery);
        if faults.contains(&Fault::Crash) {
            self.world.crash(CLIENT);
        }
    }

    /// Applies a fault that concerns more than one message.
    fn inject_fault(&mut self, fault: Fault) {
        let (now, world) = (self.world.now, &mut self.world);
        let keys: Vec<Bytes> = world.store.keys.keys().cloned().collect();
        match fault {
            Fault::Split => {
                let suffix = vec![b'~'; self.split_count];
                for (key, right_derive) in keys.iter().zip([false, true].into_iter().cycle()) {
                    world.cluster.split(now, &[key, &suffix[..]].concat().into(), right_derive);
                }
                self.split_count += 1;
            }
            Fault::TransferLeaders => world.cluster.transfer_leaders(now, |_| true),
            Fault::Election => (1..=STORES).for_each(|store| world.cluster.replace_leaders_on(now, store)),
            Fault::Outage(micros) => {
                world.cluster.health.iter_mut().for_each(|health| health.down_until = now + micros)
            }
            Fault::Partition(micros) => {
                world.cluster.health.iter_mut().for_each(|health| health.drop_requests_until = now + micros)
            }
            Fault::StoreFails(key, is_silent) => {
                let store = world.cluster.locate(now, key.as_bytes()).leader.store_id;
                let health = &mut world.cluster.health[store as usize];
                *(if is_silent { &mut health.drop_requests_until } else { &mut health.down_until }) =
                    u64::MAX;
                world.cluster.replace_leaders_on(now, store);
            }
            Fault::LoseResponsesFor(key) => {
                let store = world.cluster.locate(now, key.as_bytes()).leader.store_id;
                world.cluster.health[store as usize].drop_responses_until = u64::MAX;
            }
            Fault::Pause => world.clients[CLIENT].paused_until = now + PAUSE,
            _ => {}
        }
        world.faults_end = now + HEARTBEAT_US;
    }

    /// Starts a scripted transaction with `writes` (see [`parse_writes`]). The first is its primary key.
    pub fn begin_scripted(&mut self, writes: &str) -> ScriptedTxn {
        let primary = parse_writes(writes).next().map(|(key, _)| key).unwrap_or_default();
        let txn = ScriptedTxn { start_ts: self.timestamp(), primary, writes: parse_writes(writes).collect() };
        self.world.monitor.add_scripted(txn.start_ts, txn.primary.clone(), txn.writes.clone());
        txn
    }

    pub fn timestamp(&mut self) -> u64 {
        self.world.cluster.issue_timestamp(self.world.now)
    }

    /// Prewrites the `keys` of `txn`, with locks that expire in `valid_ms` milliseconds.
    pub fn prewrite(&mut self, txn: &ScriptedTxn, keys: &str, valid_ms: u64) -> Check {
        let lock_ttl = self.world.now / MILLISECOND - percolator::physical_ms(txn.start_ts) + valid_ms;
        self.execute(txn, keys, |key| {
            let op = if txn.writes[&key].is_some() { Op::Put } else { Op::Del }.into();
            let mutations = vec![Mutation { op, value: txn.writes[&key].clone().unwrap_or_default(), key }];
            let (primary_lock, start_version) = (txn.primary.clone(), txn.start_ts);
            PrewriteRequest { mutations, primary_lock, start_version, lock_ttl, ..Default::default() }.into()
        })
    }

    pub fn commit(&mut self, txn: &ScriptedTxn, keys: &str, commit_version: u64) -> Check {
        let start_version = txn.start_ts;
        self.execute(txn, keys, |key| {
            CommitRequest { context: None, start_version, keys: vec![key], commit_version }.into()
        })
    }

    pub fn roll_back(&mut self, txn: &ScriptedTxn, keys: &str) -> Check {
        self.execute(txn, keys, |key| {
            BatchRollbackRequest { context: None, start_version: txn.start_ts, keys: vec![key] }.into()
        })
    }

    /// Runs a whole scripted transaction with `writes`, without adding it to the event log.
    pub fn commit_scripted(&mut self, writes: &str) -> Check {
        let (log, txn) = (self.world.log.take(), self.begin_scripted(writes));
        self.prewrite(&txn, writes, 1_000)?;
        let commit_ts = self.timestamp();
        self.commit(&txn, writes, commit_ts)?;
        self.world.log = log;
        let write = |(key, value): (&Bytes, &Option<Bytes>)| {
            format!("{} = {}", describe::key(key), describe::value(value.as_ref()))
        };
        self.world.log_step(|| {
            format!(
                "txn {} commits {}",
                timestamp(txn.start_ts),
                Vec::from_iter(txn.writes.iter().map(write)).join(", ")
            )
        });
        Ok(())
    }

    /// Executes one request of `txn` for each of `keys`.
    fn execute(&mut self, txn: &ScriptedTxn, keys: &str, request: impl Fn(Bytes) -> Request) -> Check {
        let origin = Origin { start_ts: txn.start_ts, ..Origin::default() };
        for (key, _) in parse_writes(keys) {
            let route = self.world.cluster.locate(u64::MAX, &key);
            self.world.execute(origin, &route, &request(key), "").map_err(to_fail)?;
        }
        Ok(())
    }
}

/// Checks that `operation` has not failed.
pub fn expect_success(operation: &Operation, outcome: &Outcome) -> Check {
    let (operation, text) = (describe::operation(operation), describe::outcome(outcome));
    ensure!(SUCCEEDS, !matches!(outcome, Outcome::Failed(_)), "{operation} returned {text}");
    Ok(())
}

fn describe_fault(fault: Fault) -> String {
    match fault {
        Fault::Reject => "the receiver is overloaded".to_owned(),
        Fault::Split => "the regions split at every key".to_owned(),
        Fault::TransferLeaders => "every region gets a new leader".to_owned(),
        Fault::Election => "every region starts an election".to_owned(),
        Fault::StoreFails(key, _) => format!("the store that leads the region of {key} fails permanently"),
        Fault::LoseRequest => "the request is lost".to_owned(),
        Fault::LoseResponse => "the response is lost".to_owned(),
        Fault::LoseResponsesFor(key) => format!("the responses from the store of {key} start to be lost"),
        Fault::DelayRequest(micros) => format!("the request is delayed by {} ms", micros / MILLISECOND),
        Fault::Outage(micros) => format!("the cluster goes down for {} ms", micros / MILLISECOND),
        Fault::Partition(micros) => format!("the cluster is cut off for {} ms", micros / MILLISECOND),
        Fault::Crash => "the client crashes".to_owned(),
        Fault::Pause => format!("the client is suspended for {} ms", PAUSE / MILLISECOND),
    }
}
