//! How a peer behaves.

use crate::error::{Error, Result};
use crate::inflight::InflightMax;
use crate::types::{Index, NONE, PeerId};

/// Configuration of one peer. Start from [`Config::new`], and change what you need.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// This peer; never [`NONE`].
    pub id: PeerId,
    /// A follower that hears nothing campaigns after `election_ticks..2 * election_ticks` ticks, drawn at random.
    pub election_ticks: u32,
    /// A leader sends a heartbeat every so many ticks. Less than `election_ticks`.
    pub heartbeat_ticks: u32,
    /// Decides the random election timeouts. Two peers of a group differ even with equal seeds. Give them equal or unrelated
    /// ones: a seed that is made of the id may cancel it out.
    pub seed: u64,
    /// Last index that the caller's state machine has applied; 0 on the first start. `Ready` hands out later entries.
    pub applied: Index,
    /// Limit on the entries of one message, in bytes of their data; one entry always goes. 0: one entry a message.
    pub max_message_bytes: u64,
    /// Limit on the append messages on their way to one follower.
    pub max_inflight_messages: usize,
    /// Limit on what they hold together, in bytes of their entries' data; at least 1. The message that reaches it still goes.
    pub max_inflight_bytes: u64,
    /// When as much is on its way to a follower as may be, and it has answered so many heartbeats since its last answer to an append, the
    /// oldest one counts as lost, and another may go. More than 1 if the network tells of what it loses: then it is most likely slow.
    pub inflight_lost_after: u32,
    /// Limit on the entries of a leader's log that are not committed, its own and those it took over, in bytes of their data.
    /// Proposals that would go beyond it are refused; one always goes if there is nothing uncommitted. [`u64::MAX`]: no limit.
    pub max_uncommitted_bytes: u64,
    /// Limit on the committed entries of one `Ready`, in bytes of their data; one entry always goes.
    pub max_ready_bytes: u64,
    /// Limit on the committed entries that were handed out and are not reported as applied, in bytes of their data; at least 1.
    /// None is handed out while they hold as much or more. The entry that reaches the limit still goes. [`u64::MAX`]: no limit.
    pub max_unapplied_bytes: u64,
    /// Tell the others what is committed with the next append or heartbeat, and not in a message of its own. Fewer messages for a
    /// busy group; in an idle one, followers apply an entry up to a heartbeat later than the leader.
    pub lazy_commit: bool,
    /// Whether this peer has never run before, in any process: then it has promised nothing to any leader, and votes at once.
    /// Otherwise it takes it that it has just done so. Only with `check_quorum`.
    pub is_new: bool,
    /// Ask for votes before raising the term, so that a peer that was cut off does not disturb (thesis §9.6). Needs
    /// `check_quorum`.
    pub pre_vote: bool,
    /// A leader that has not heard from a quorum for `election_ticks` steps down (thesis §6.2), and a peer that has heard a
    /// leader within `election_ticks` neither votes nor campaigns, unless that leader hands over. A peer that starts again
    /// takes it that it has just heard one.
    pub check_quorum: bool,
    /// How linearizable reads are confirmed.
    pub read_mode: ReadMode,
}

/// How a leader makes sure that it still leads before it answers a read (thesis §6.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReadMode {
    /// A round of heartbeats for each batch of reads. Needs no clock.
    #[default]
    Quorum,
    /// Trusts that no other leader is elected within `election_ticks`. Needs `check_quorum`, and that no peer's ticks come more
    /// than a tenth faster than the leader's.
    Lease,
}

impl Config {
    /// The default configuration for peer `id`: election after 10 to 19 ticks, a heartbeat every 2.
    pub fn new(id: PeerId) -> Config {
        Config {
            id,
            election_ticks: 10,
            heartbeat_ticks: 2,
            seed: 0,
            applied: 0,
            max_message_bytes: 1 << 20,
            max_inflight_messages: 256,
            max_inflight_bytes: 64 << 20,
            inflight_lost_after: 1,
            max_uncommitted_bytes: 64 << 20,
            max_ready_bytes: 16 << 20,
            max_unapplied_bytes: 64 << 20,
            lazy_commit: false,
            is_new: false,
            pre_vote: false,
            check_quorum: false,
            read_mode: ReadMode::Quorum,
        }
    }

    /// Checks that the values make sense together.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] names the first field that does not, and why.
    pub fn validate(&self) -> Result<()> {
        let invalid = |why: &str| Err(Error::InvalidConfig(why.to_owned()));
        if self.id == NONE {
            return invalid("id must not be 0: 0 means no peer");
        }
        if self.heartbeat_ticks == 0 {
            return invalid("heartbeat_ticks must be at least 1");
        }
        if self.election_ticks <= self.heartbeat_ticks {
            return invalid(
                "election_ticks must be greater than heartbeat_ticks, or followers campaign against a live leader",
            );
        }
        if self.election_ticks > u32::MAX / 2 {
            return invalid("election_ticks must be at most 2147483647, as timeouts are up to twice as long");
        }
        if self.max_inflight_messages == 0 {
            return invalid("max_inflight_messages must be at least 1, or nothing is ever sent");
        }
        if self.max_inflight_bytes == 0 {
            return invalid("max_inflight_bytes must be at least 1, or nothing is ever sent");
        }
        if self.max_unapplied_bytes == 0 {
            return invalid("max_unapplied_bytes must be at least 1, or nothing is ever applied");
        }
        if self.pre_vote && !self.check_quorum {
            return invalid("pre_vote needs check_quorum, or a leader that cannot commit is kept for ever");
        }
        if self.read_mode == ReadMode::Lease && !self.check_quorum {
            return invalid("read_mode Lease needs check_quorum, or a deposed leader keeps its lease");
        }
        if self.read_mode == ReadMode::Lease && self.lease_ticks() <= self.heartbeat_ticks {
            return invalid(
                "election_ticks leaves read_mode Lease less time than heartbeat_ticks, after which a lease is renewed",
            );
        }
        Ok(())
    }

    /// How much may be on its way to one follower.
    pub(crate) fn inflight_max(&self) -> InflightMax {
        InflightMax {
            messages: self.max_inflight_messages,
            bytes: self.max_inflight_bytes,
            lost_after: self.inflight_lost_after,
        }
    }

    /// For how long a leader may trust its lease, in its own ticks, counted from the tick before the round of heartbeats that
    /// gave it.
    ///
    /// A peer that has heard a leader waits for `election_ticks` ticks, and the first of them may come at once. A tenth is left
    /// for clocks that run faster than the leader's.
    pub fn lease_ticks(&self) -> u32 {
        let safe = u64::from(self.election_ticks.saturating_sub(1)) * 9 / 10;
        u32::try_from(safe).unwrap_or(u32::MAX)
    }
}
