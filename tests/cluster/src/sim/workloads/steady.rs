//! Generates client requests at regular intervals, for simulated tests whose faults follow a fixed script
//! instead of being random.

use verdict::{ClientRequest, Defect, Operation, Plan, Request, Timed};

/// Returns a fixed, non-random mix of gets, puts, deletes, scans and compare-and-swaps. Each client of `plan`
/// sends one request every `gap_ms` milliseconds, until the virtual time `until_ms`.
pub fn steady(plan: &Plan, until_ms: u64, gap_ms: u64) -> Vec<Timed<Operation>> {
    let (clients, keys) = (plan.knobs.store.clients, plan.knobs.store.keys);
    let mut operations = Vec::new();
    for (nth, at_ms) in (100..until_ms).step_by(gap_ms as usize).enumerate() {
        for client in 1..=clients {
            let sequence = nth as u64 + client;
            let key = sequence * 7 % keys;
            let request = match sequence % 6 {
                0 | 3 => Request::Get { key },
                5 => Request::Cas { key },
                4 if sequence.is_multiple_of(4) => Request::Delete { key },
                4 => Request::Scan { from: 0, to: keys, limit: keys, reverse: false },
                _ => Request::Put { key },
            };
            let what = ClientRequest { client, request, defect: Defect::None };
            operations.push(Timed { at_us: at_ms * 1_000 + client * 700, what: Operation::Client(what) });
        }
    }
    operations
}
