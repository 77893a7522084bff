//! Old versions go in simulated clusters, too, by the code that real stores run: the safe point moves, stores hear of it one after the other, and
//! each removes what the one before it allows.

use kv::client::{Link, resolve_locks};
use kv::txn::time;
use raft::Role;
use verdict::TxnAct;

use super::desk::SharedDesk;
use crate::sim::World;
use crate::sim::world::event::Bell;
use crate::sim::world::stop::Stop;

/// Every store has heard of a safe point after so long, …
const HEARD_US: u64 = 5_000;
/// … and the next one comes after this at the earliest.
const APART_US: u64 = 12_000;

/// The safe point of a cluster.
#[derive(Clone, Copy, Default)]
pub struct SafePoint {
    /// Where it is.
    pub now: u64,
    /// Where it was before.
    before: u64,
    /// When it has moved.
    moved_us: u64,
}

/// Has transactions end that are older than the act says, and moves the safe point there.
pub async fn run(mut desk: SharedDesk, act: TxnAct) {
    let Ok(now) = desk.timestamp().await else { return };
    let wanted = time::at_ms(time::physical_ms(now).saturating_sub(act.ttl_ms));
    if let Ok(ended) = resolve_locks(&mut desk, wanted).await {
        desk.move_safe_point(ended).await;
    }
}

impl World<'_> {
    /// The scheduler moves the safe point, and tells everybody.
    pub fn move_safe_point(&mut self, teller: usize, safe_point: u64) {
        let known = self.tellers.safe_point;
        if safe_point <= known.now || (known.now > 0 && self.now < known.moved_us + APART_US) {
            return;
        }
        self.tellers.safe_point = SafePoint { now: safe_point, before: known.now, moved_us: self.now };
        for store in 0..self.stores.len() {
            let after = 1 + self.teller_draw(teller, HEARD_US);
            self.ring(teller, after, Bell::SafePoint { store });
        }
    }

    /// A store hears of the safe point, if it is up.
    pub fn hear_safe_point(&mut self, store: usize) -> Result<(), Stop> {
        let SafePoint { now, before, .. } = self.tellers.safe_point;
        let mut led = self.peers(store);
        led.retain(|peer| peer.raft.role == Role::Leader && before > 0);
        self.at(store, "collect garbage", |running| {
            running.service.set_safe_point(now);
            for peer in &led {
                // What fails is done next time.
                running.service.collect_garbage(peer, before, Box::new(|_| {}));
            }
        })
    }
}
