//! The names that earlier releases gave to renamed methods. Programs may still use them.

#[cfg(feature = "fixtures")]
mod fixtures {
    use kv::raftstore::msg::GenSnapTask;
    use kv::raftstore::peer_storage::{InvokeContext, RoundWrites};
    use kv::raftstore::system::Job;
    use proto::eraftpb::{Entry, Message};
    use proto::raft_cmdpb::{RaftCmdRequest, RaftCmdResponse};
    use proto::raft_serverpb::RaftMessage;
    use raft::Ready;

    use crate::unit::fixture::applying::Applying;
    use crate::unit::fixture::ask::Ask;
    use crate::unit::fixture::halves::Halves;
    use crate::unit::fixture::peer_storage::StorageFixture;
    use crate::unit::fixture::power::Tail;
    use crate::unit::fixture::snap::Made;
    use crate::unit::fixture::store::{Setup, Store};
    use crate::unit::fixture::stores::Stores;
    use crate::unit::{Check, Promise};
    use crate::witness::Tested;

    #[doc(hidden)]
    impl Applying {
        pub fn waits(&mut self, index: u64, term: u64) -> Ask {
            self.add_pending_command(index, term)
        }

        pub fn round(&mut self, term: u64, entries: &[Entry]) {
            self.apply_entries(term, entries)
        }
    }

    #[doc(hidden)]
    impl Halves {
        pub fn hears(&mut self, message: Message) {
            self.receive(message)
        }

        pub fn is_asked(&mut self, request: RaftCmdRequest) -> Ask {
            self.propose(request)
        }

        pub fn collects(&mut self) -> RoundWrites {
            self.collect_ready()
        }

        pub fn finishes(&mut self, writes: RoundWrites) {
            self.finish_ready(writes)
        }

        pub fn left(&self) -> Vec<String> {
            self.take_output()
        }
    }

    #[doc(hidden)]
    impl StorageFixture {
        pub fn collects(&mut self, ready: &Ready) -> Check<(Tested<InvokeContext>, RoundWrites)> {
            self.collect_writes(ready)
        }

        pub fn writes(&self, writes: RoundWrites) {
            self.persist_writes(writes)
        }

        pub fn saves(&mut self, ready: &Ready) -> Check {
            self.save_ready(ready)
        }

        pub fn finishes(&mut self, ctx: Tested<InvokeContext>) {
            self.finish_ready(ctx)
        }

        pub fn started(&mut self) -> Option<Tested<GenSnapTask>> {
            self.take_snapshot_task()
        }

        pub fn reopens(&self, raft: Tail, kv: Tail) -> Check<StorageFixture> {
            self.reopen(raft, kv)
        }

        pub fn holds(&self, promise: &Promise, expected: &[Entry], context: &str) -> Check {
            self.check_log(promise, expected, context)
        }
    }

    #[doc(hidden)]
    impl Made {
        pub fn arrives(&self, store: &Store, term: u64) {
            self.deliver_to(store, term)
        }
    }

    #[doc(hidden)]
    impl Store {
        pub fn restarts(self, raft: Tail, kv: Tail) -> Check<Store> {
            self.restart(raft, kv)
        }

        pub fn reborn(&self, raft: Tail, kv: Tail) -> Check<Store> {
            self.copy_after_power_loss(raft, kv)
        }

        pub fn runs(&mut self) -> Check {
            self.run_until_idle()
        }

        pub fn wakes(&mut self) -> Check {
            self.wake_peer()
        }

        pub fn runs_but(&mut self, is_held_back: impl Fn(&Job) -> bool) -> Check {
            self.run_except(is_held_back)
        }

        pub fn ticks(&mut self, ticks: u32) -> Check {
            self.run_ticks(ticks)
        }

        pub fn hears(&self, message: Message) {
            self.deliver(message)
        }

        pub fn receives(&self, envelope: RaftMessage) {
            self.deliver_envelope(envelope)
        }

        pub fn is_sent(&self, term: u64, prev: (u64, u64), entries: &[Entry], commit: u64) {
            self.deliver_append(term, prev, entries, commit)
        }

        pub fn sends(&self) -> Vec<Message> {
            self.take_messages()
        }

        pub fn posts(&self) -> Vec<RaftMessage> {
            self.take_envelopes()
        }

        pub fn replicates(&mut self) -> Check<usize> {
            self.replicate()
        }

        pub fn replicates_to(&mut self, peers: &[u64]) -> Check<usize> {
            self.replicate_to(peers)
        }

        pub fn wins(&mut self) -> Check {
            self.win_election()
        }

        pub fn is_asked(&self, request: RaftCmdRequest) -> Ask {
            self.submit(request)
        }
    }

    #[doc(hidden)]
    impl Setup {
        pub fn listening(self) -> Check<Store> {
            self.start_ready_to_vote()
        }

        pub fn serving(self) -> Check<Store> {
            self.start_as_leader()
        }
    }

    #[doc(hidden)]
    impl Stores {
        pub fn joins(&mut self, id: u64) -> Check {
            self.add_store(id)
        }

        pub fn at(&self, id: u64) -> &Store {
            self.store_mut(id)
        }

        pub fn settles(&mut self) -> Check {
            self.run_until_idle()
        }

        pub fn ticks(&mut self, ticks: usize) -> Check {
            self.run_ticks(ticks)
        }

        pub fn until(
            &mut self,
            promise: &Promise,
            description: &str,
            condition: impl Fn(&Stores) -> bool,
        ) -> Check {
            self.tick_until(promise, description, condition)
        }

        pub fn is_asked(&mut self, region_id: u64, request: &RaftCmdRequest) -> Check<Ask> {
            self.submit(region_id, request)
        }

        pub fn answers(
            &mut self,
            promise: &Promise,
            region_id: u64,
            request: &RaftCmdRequest,
        ) -> Check<RaftCmdResponse> {
            self.request(promise, region_id, request)
        }

        pub fn serves(
            &mut self,
            promise: &Promise,
            region_id: u64,
            request: &RaftCmdRequest,
        ) -> Check<RaftCmdResponse> {
            self.request_ok(promise, region_id, request)
        }

        pub fn holds(&self, id: u64, key: &str) -> Option<String> {
            self.value_on(id, key)
        }
    }
}

#[cfg(feature = "part-1")]
mod part_1 {
    use kv::storage::Modify;

    use crate::unit::Check;
    use crate::unit::p1::bench::Bench;
    use crate::unit::p1::table_reader::{ReadFault, TableReader};

    #[doc(hidden)]
    impl Bench {
        pub fn write_well(&self, modifies: Vec<Modify>) -> Check {
            self.write_ok(modifies)
        }
    }

    #[doc(hidden)]
    impl TableReader {
        pub fn in_trouble(self, fault: ReadFault) -> TableReader {
            self.with_fault(fault)
        }
    }
}
