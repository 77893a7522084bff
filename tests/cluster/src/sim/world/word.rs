//! Messages to and from the simulated scheduler.

use bytes::Bytes;
use kv::raftstore::command::Split;
use proto::metapb::{Peer, Region, RegionEpoch};
use scheduler::operator::Instruction;
use scheduler::regions::RegionInfo;

/// A process of a store: a word for an earlier one of the same store concerns nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// Position of the store.
    pub store: usize,
    /// Its life.
    pub life: u64,
}

/// What the scheduler hears, and what it says.
#[derive(Clone, Debug)]
pub enum Word {
    /// A leader tells of its region, in its term.
    Heartbeat {
        /// Its store.
        from: Process,
        /// The region.
        info: RegionInfo,
    },
    /// A store tells that it lives.
    Alive {
        /// Which.
        store_id: u64,
    },
    /// A leader is to change its region.
    Instruct {
        /// Its store.
        to: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// What is wanted.
        instruction: Instruction,
    },
    /// A region has grown too large: ids for its parts are asked for.
    AskSplit {
        /// Who asks.
        from: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// Where it is to be cut.
        keys: Vec<Bytes>,
    },
    /// Here they are.
    SplitIds {
        /// Who has asked.
        to: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// Where it is cut, with the ids.
        split: Split,
    },
    /// A peer asks whether it is a member.
    IsMember {
        /// Who asks.
        from: Process,
        /// The region.
        region_id: u64,
        /// The peer.
        peer: Peer,
    },
    /// It is none.
    Gone {
        /// Who has asked.
        to: Process,
        /// The region.
        region_id: u64,
        /// The peer.
        peer_id: u64,
        /// Since these members.
        since: RegionEpoch,
    },
    /// A client asks for a timestamp.
    Now {
        /// Which of those that have transactions.
        teller: usize,
        /// Its wish.
        wish: u64,
    },
    /// Here it is.
    Timestamp {
        /// Who has asked.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// Greater than all before.
        ts: u64,
    },
    /// A client that has transactions asks who holds a key.
    Find {
        /// Which.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// The key.
        key: Bytes,
    },
    /// This region does, as far as is known.
    Found {
        /// Who has asked.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// The region, with its leader.
        info: Option<RegionInfo>,
    },
    /// A client asks who holds a key, or those below it.
    Where {
        /// Which client.
        client: usize,
        /// The key.
        key: Bytes,
        /// The keys right below it are meant.
        below: bool,
    },
    /// This region does, as far as is known.
    There {
        /// Which client.
        client: usize,
        /// The region, with its leader.
        info: Option<RegionInfo>,
    },
}
