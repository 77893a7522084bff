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
use super::net::InFlight;
use super::story::LoggedEvent;
use crate::sim::World;

/// The default maximum delay between two chunks of a snapshot file that one store sends to another, in
/// microseconds.
const CHUNK_DELAY_US: u64 = 1_000;

/// A snapshot transfer in progress.
pub struct Transfer {
    message: InFlight,
    chunks: VecDeque<Bytes>,
    /// The receiving store's incarnation (start count) when the transfer began.
    receiver_incarnation: u64,
    chunks_sent: u64,
}

impl Transfer {
    /// Returns the index of the receiving store in the simulation's list of stores.
    pub fn to(&self) -> usize {
        self.message.to
    }
}

impl World<'_> {
    /// Starts transferring a snapshot's file between two stores. It is called when the network has carried
    /// the snapshot's Raft message, `in_flight`, to the receiver, which sees that message only after the
    /// whole file.
    pub fn begin_transfer(&mut self, in_flight: InFlight) -> Result<(), Wrong> {
        let InFlight { from, to, sender_incarnation: incarnation, .. } = in_flight;
        let snapshot = in_flight.message.message.as_ref().and_then(|message| message.snapshot.clone());
        let is_sender_up = self.stores[from].incarnation == incarnation && self.stores[from].is_up();
        let number = self.transfers.len();
        let chunks = match snapshot.filter(|_| is_sender_up) {
            Some(snapshot) => self.open_snapshot_streams(number, (from, to), &snapshot)?,
            None => None,
        };
        let Some(chunks) = chunks else {
            self.fail_transfer(number, &in_flight);
            return Ok(());
        };
        let transfer = Transfer {
            message: in_flight,
            chunks: chunks.into(),
            receiver_incarnation: self.stores[to].incarnation,
            chunks_sent: 0,
        };
        self.transfers.push(Some(transfer));
        self.stores[to].snapshot_send_times.push(self.now);
        self.queue.push(self.now + 1, Event::Piece { transfer: number });
        Ok(())
    }

    /// Starts sending `snapshot` from store `from` to store `to`: the sender opens the snapshot's file, and
    /// the receiver prepares to receive it. Returns the file's contents in chunks, or `None` if either store
    /// fails to do so.
    fn open_snapshot_streams(
        &mut self,
        number: usize,
        (from, to): (usize, usize),
        snapshot: &Snapshot,
    ) -> Result<Option<Vec<Bytes>>, Wrong> {
        let Ok(key) = SnapKey::of(snapshot) else { return Ok(None) };
        let chunk = self.plan.knobs.store.chunk_bytes.max(1) as usize;
        let chunks = self.call_store(from, "opens a snapshot for sending", |process| {
            let mut sender = process.store.snap_manager().open_for_sending(&key).ok()?;
            let chunks: Vec<Bytes> = std::iter::from_fn(|| sender.next_chunk(chunk).ok()?).collect();
            process.outgoing_snapshots.insert(number, sender);
            Some(chunks)
        })?;
        let Some(chunks) = chunks.flatten() else { return Ok(None) };
        let is_accepted = self.call_store(to, "begins to receive a snapshot", |process| {
            let receiver = process.store.snap_manager().begin_receiving(snapshot);
            receiver.map(|receiver| process.incoming_snapshots.insert(number, receiver)).is_ok()
        })?;
        Ok((is_accepted == Some(true)).then_some(chunks))
    }

    /// Ends the snapshot transfer `number` by dropping the sending store's and the receiving store's handles
    /// to the snapshot file.
    fn close_snapshot_streams(&mut self, number: usize, in_flight: &InFlight) {
        for i in [in_flight.from, in_flight.to] {
            if let Some(machine) = &mut self.stores[i].machine {
                machine.call(|process| {
                    drop((
                        process.outgoing_snapshots.remove(&number),
                        process.incoming_snapshots.remove(&number),
                    ))
                });
            }
        }
    }

    /// Delivers the next chunk of a snapshot, or its Raft message after the last chunk.
    pub fn on_snapshot_chunk(&mut self, number: usize) -> Result<(), Wrong> {
        let Some(mut transfer) = self.transfers[number].take() else { return Ok(()) };
        let (from, to) = (transfer.message.from, transfer.message.to);
        if self.stores[from].hold_fault_count > 0 || self.stores[to].hold_fault_count > 0 {
            self.transfers[number] = Some(transfer);
            self.queue.push(self.now + 20_000, Event::Piece { transfer: number });
            return Ok(());
        }
        transfer.chunks_sent += 1;
        self.transfer_step_count += 1;
        let (id, draw) = (transfer.message.number, transfer.chunks_sent);
        let loss = if self.phases.is_healed() { 0 } else { self.plan.knobs.store.snapshot_loss_ppm };
        if self.stores[to].incarnation != transfer.receiver_incarnation
            || !self.stores[to].is_up()
            || self.net.links.is_cut(from as u64, to as u64)
            || self.noise.chance(Stream::Fate, 1_000 + id, draw, loss)
        {
            return self.abort_transfer(number, &transfer.message);
        }
        let Some(chunk) = transfer.chunks.pop_front() else {
            return self.end_transfer(number, transfer.message);
        };
        let is_accepted = self.call_store(to, "receives a snapshot chunk", |process| {
            process
                .incoming_snapshots
                .get_mut(&number)
                .is_some_and(|receiver| receiver.append(&chunk).is_ok())
        })?;
        if is_accepted != Some(true) {
            return self.abort_transfer(number, &transfer.message);
        }
        let delay_max_us = if self.plan.knobs.store.extra.piece_us > 0 && !self.phases.is_healed() {
            self.plan.knobs.store.extra.piece_us
        } else {
            CHUNK_DELAY_US
        };
        let wait = 1 + self.noise.below(Stream::Delay, 1_000 + id, draw, delay_max_us);
        self.transfers[number] = Some(transfer);
        self.queue.push(self.now + wait, Event::Piece { transfer: number });
        Ok(())
    }

    fn end_transfer(&mut self, number: usize, in_flight: InFlight) -> Result<(), Wrong> {
        let has_arrived = self.call_store(in_flight.to, "finishes receiving a snapshot", |process| {
            process.incoming_snapshots.remove(&number).is_some_and(|receiver| receiver.finish().is_ok())
        })?;
        if has_arrived != Some(true) {
            self.fail_transfer(number, &in_flight);
            return Ok(());
        }
        self.close_snapshot_streams(number, &in_flight);
        self.schedule_report(&in_flight, Report::SnapshotArrived);
        self.deliver(in_flight)
    }

    /// Aborts the snapshot transfer with the id `number`, and makes the receiving store discard its partial
    /// file. `in_flight` is the Raft message that carries the snapshot.
    fn abort_transfer(&mut self, number: usize, in_flight: &InFlight) -> Result<(), Wrong> {
        self.run_at_store(in_flight.to, "discards a partly received snapshot", |process| {
            drop(process.incoming_snapshots.remove(&number))
        })?;
        self.fail_transfer(number, in_flight);
        Ok(())
    }

    fn fail_transfer(&mut self, number: usize, in_flight: &InFlight) {
        self.close_snapshot_streams(number, in_flight);
        let to = in_flight.to as u64 + 1;
        self.log_event(in_flight.to, LoggedEvent::Lose { number: in_flight.number, to });
        self.report_lost_message(in_flight);
    }

    /// Aborts all transfers to and from store `i`, which has crashed.
    pub fn abort_transfers_of(&mut self, i: usize) {
        for number in 0..self.transfers.len() {
            let involves_store =
                |transfer: &mut Transfer| transfer.message.to == i || transfer.message.from == i;
            if let Some(transfer) = self.transfers[number].take_if(involves_store) {
                self.fail_transfer(number, &transfer.message);
            }
        }
    }
}
