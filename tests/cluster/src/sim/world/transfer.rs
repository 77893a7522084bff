//! Snapshot transfers between stores. The file is sent in chunks, and the Raft message is delivered once it
//! has arrived.

use std::collections::VecDeque;

use bytes::Bytes;
use harness::links::Report;
use harness::rng::Stream;
use harness::simulation::Wrong;
use kv::snap::SnapKey;
use proto::eraftpb::Snapshot;

use super::event::Event;
use super::net::Flying;
use super::story::What;
use crate::sim::World;

/// The default maximum delay between two chunks of a snapshot file that one store sends to another, in
/// microseconds.
const PIECE_US: u64 = 1_000;

/// A snapshot transfer in progress.
pub struct Transfer {
    flying: Flying,
    pieces: VecDeque<Bytes>,
    /// The receiving store's incarnation (start count) when the transfer began.
    life: u64,
    sent: u64,
}

impl Transfer {
    /// Returns the index of the receiving store in the simulation's list of stores.
    pub fn to(&self) -> usize {
        self.flying.to
    }
}

impl World<'_> {
    /// Starts transferring a snapshot's file between two stores. It is called when the network has carried
    /// the snapshot's Raft message, `flying`, to the receiver, which sees that message only after the whole
    /// file.
    pub fn begin_transfer(&mut self, flying: Flying) -> Result<(), Wrong> {
        let Flying { from, to, life, .. } = flying;
        let snapshot = flying.message.message.as_ref().and_then(|message| message.snapshot.clone());
        let alive = self.stores[from].life == life && self.stores[from].is_up();
        let number = self.transfers.len();
        let pieces = match snapshot.filter(|_| alive) {
            Some(snapshot) => self.open_ends(number, (from, to), &snapshot)?,
            None => None,
        };
        let Some(pieces) = pieces else {
            self.fail_transfer(number, &flying);
            return Ok(());
        };
        let transfer = Transfer { flying, pieces: pieces.into(), life: self.stores[to].life, sent: 0 };
        self.transfers.push(Some(transfer));
        self.stores[to].snapshots.push(self.now);
        self.queue.push(self.now + 1, Event::Piece { transfer: number });
        Ok(())
    }

    /// Starts sending `snapshot` from store `from` to store `to`: the sender opens the snapshot's file, and
    /// the receiver prepares to receive it. Returns the file's contents in chunks, or `None` if either store
    /// fails to do so.
    fn open_ends(
        &mut self,
        number: usize,
        (from, to): (usize, usize),
        snapshot: &Snapshot,
    ) -> Result<Option<Vec<Bytes>>, Wrong> {
        let Ok(key) = SnapKey::of(snapshot) else { return Ok(None) };
        let chunk = self.plan.knobs.store.chunk_bytes.max(1) as usize;
        let pieces = self.ask(from, "opens a snapshot for sending", |running| {
            let mut sender = running.store.snap_manager().open_for_sending(&key).ok()?;
            let pieces: Vec<Bytes> = std::iter::from_fn(|| sender.next_chunk(chunk).ok()?).collect();
            running.sending.insert(number, sender);
            Some(pieces)
        })?;
        let Some(pieces) = pieces.flatten() else { return Ok(None) };
        let is_taken = self.ask(to, "begins to receive a snapshot", |running| {
            let receiver = running.store.snap_manager().begin_receiving(snapshot);
            receiver.map(|receiver| running.receiving.insert(number, receiver)).is_ok()
        })?;
        Ok((is_taken == Some(true)).then_some(pieces))
    }

    /// Ends the snapshot transfer `number` by dropping the sending store's and the receiving store's handles
    /// to the snapshot file.
    fn close_ends(&mut self, number: usize, flying: &Flying) {
        for i in [flying.from, flying.to] {
            if let Some(machine) = &mut self.stores[i].machine {
                machine.ask(|running| {
                    drop((running.sending.remove(&number), running.receiving.remove(&number)))
                });
            }
        }
    }

    /// Delivers the next chunk of a snapshot, or its Raft message after the last chunk.
    pub fn on_piece(&mut self, number: usize) -> Result<(), Wrong> {
        let Some(mut transfer) = self.transfers[number].take() else { return Ok(()) };
        let (from, to) = (transfer.flying.from, transfer.flying.to);
        if self.stores[from].clogs > 0 || self.stores[to].clogs > 0 {
            self.transfers[number] = Some(transfer);
            self.queue.push(self.now + 20_000, Event::Piece { transfer: number });
            return Ok(());
        }
        transfer.sent += 1;
        self.pieces += 1;
        let (id, draw) = (transfer.flying.number, transfer.sent);
        let loss = if self.acts.healed() { 0 } else { self.plan.knobs.store.snapshot_loss_ppm };
        if self.stores[to].life != transfer.life
            || !self.stores[to].is_up()
            || self.net.links.is_cut(from as u64, to as u64)
            || self.noise.chance(Stream::Fate, 1_000 + id, draw, loss)
        {
            return self.drop_transfer(number, &transfer.flying);
        }
        let Some(piece) = transfer.pieces.pop_front() else {
            return self.end_transfer(number, transfer.flying);
        };
        let is_taken = self.ask(to, "receives a snapshot chunk", |running| {
            running.receiving.get_mut(&number).is_some_and(|receiver| receiver.append(&piece).is_ok())
        })?;
        if is_taken != Some(true) {
            return self.drop_transfer(number, &transfer.flying);
        }
        let most = if self.plan.knobs.store.beyond.piece_us > 0 && !self.acts.healed() {
            self.plan.knobs.store.beyond.piece_us
        } else {
            PIECE_US
        };
        let wait = 1 + self.noise.below(Stream::Delay, 1_000 + id, draw, most);
        self.transfers[number] = Some(transfer);
        self.queue.push(self.now + wait, Event::Piece { transfer: number });
        Ok(())
    }

    fn end_transfer(&mut self, number: usize, flying: Flying) -> Result<(), Wrong> {
        let has_arrived = self.ask(flying.to, "finishes receiving a snapshot", |running| {
            running.receiving.remove(&number).is_some_and(|receiver| receiver.finish().is_ok())
        })?;
        if has_arrived != Some(true) {
            self.fail_transfer(number, &flying);
            return Ok(());
        }
        self.close_ends(number, &flying);
        self.report(&flying, Report::SnapshotArrived);
        self.deliver(flying)
    }

    /// Aborts the snapshot transfer with the id `number`, and makes the receiving store discard its partial
    /// file. `flying` is the Raft message that carries the snapshot.
    fn drop_transfer(&mut self, number: usize, flying: &Flying) -> Result<(), Wrong> {
        self.at(flying.to, "discards a partly received snapshot", |running| {
            drop(running.receiving.remove(&number))
        })?;
        self.fail_transfer(number, flying);
        Ok(())
    }

    fn fail_transfer(&mut self, number: usize, flying: &Flying) {
        self.close_ends(number, flying);
        let to = flying.to as u64 + 1;
        self.told(flying.to, What::Lose { number: flying.number, to });
        self.lost(flying);
    }

    /// Aborts all transfers to and from store `i`, which has crashed.
    pub fn end_transfers(&mut self, i: usize) {
        for number in 0..self.transfers.len() {
            let ends = |transfer: &mut Transfer| transfer.flying.to == i || transfer.flying.from == i;
            if let Some(transfer) = self.transfers[number].take_if(ends) {
                self.fail_transfer(number, &transfer.flying);
            }
        }
    }
}
