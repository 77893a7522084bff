//! The names that earlier releases gave to renamed methods. Programs may still use them.

#[cfg(feature = "simulations")]
mod search {
    use proto::eraftpb::MessageType;

    use crate::check::Violation;
    use crate::search::act::{Act, Step};
    use crate::search::world::World;

    #[doc(hidden)]
    impl World {
        pub fn leads(&self, id: u64) -> bool {
            self.is_leader(id)
        }

        pub fn lags(&self, id: u64) -> bool {
            self.is_apply_stalled(id)
        }

        pub fn is_held(&self, id: u64) -> bool {
            self.has_unsynced_ready(id)
        }

        pub fn can(&self, act: Act) -> bool {
            self.is_enabled(act)
        }

        pub fn place(&self, act: Act) -> u64 {
            self.peer_of(act)
        }

        pub fn take(&mut self, step: Step) -> Result<(), Violation> {
            self.execute(step)
        }

        pub fn travels(&self, kind: MessageType, from: u64, to: u64) -> bool {
            self.is_in_flight(kind, from, to)
        }
    }
}

#[cfg(feature = "fixtures")]
mod fixtures {
    use proto::eraftpb::{ConfChange, Message, MessageType};
    use raft::{Index, PeerId, Ready, Term};

    use crate::unit::Check;
    use crate::unit::fixture::Peer;
    use crate::unit::model_follower::ModelFollower;
    use crate::unit::net::Net;

    #[doc(hidden)]
    impl Peer {
        pub fn hears(&mut self, message: Message) -> Check {
            self.receive(message)
        }

        pub fn survives(&mut self, message: Message) -> bool {
            self.receive_allowing_panic(message)
        }

        pub fn until_campaign(&mut self) -> Check<u32> {
            self.tick_until_campaign()
        }

        pub fn wins(&mut self) -> Check {
            self.win_election()
        }

        pub fn sends(&mut self) -> Vec<Message> {
            self.take_messages()
        }

        pub fn sends_kind(&mut self, kind: MessageType) -> Vec<Message> {
            self.take_messages_of_type(kind)
        }

        pub fn serves(&mut self, models: &mut [ModelFollower]) -> Check {
            self.exchange_with(models)
        }

        pub fn serves_for(&mut self, intervals: u32, models: &mut [ModelFollower]) -> Check {
            self.exchange_for(intervals, models)
        }

        pub fn round(&mut self) -> Check {
            self.handle_readys()
        }

        pub fn campaigns(&mut self) -> Check {
            self.campaign()
        }

        pub fn proposes(&mut self, data: &str) -> Check {
            self.propose(data)
        }

        pub fn proposes_change(&mut self, change: &ConfChange) -> Check {
            self.propose_conf_change(change)
        }

        pub fn compacts(&mut self, index: Index) {
            self.compact(index)
        }

        pub fn restarts(self) -> Check<Peer> {
            self.restart()
        }

        pub fn writes(&mut self, ready: &Ready) {
            self.persist_ready(ready)
        }

        pub fn applies(&mut self, ready: &Ready) -> Index {
            self.apply_ready(ready)
        }
    }

    #[doc(hidden)]
    impl ModelFollower {
        pub fn poor(id: PeerId, terms: &[Term]) -> ModelFollower {
            Self::with_poor_hints(id, terms)
        }
    }

    #[doc(hidden)]
    impl Net {
        pub fn given(&self, id: PeerId) -> Vec<String> {
            self.applied_data(id)
        }

        pub fn beats(&mut self, leader: PeerId, intervals: u32) -> Check {
            self.run_heartbeats(leader, intervals)
        }
    }
}
