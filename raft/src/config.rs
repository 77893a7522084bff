//! The configuration of a Raft peer.

use crate::error::{Error, Result};
use crate::inflight::InflightMax;
use crate::types::{Index, NONE, PeerId};

/// Configuration of one peer. Start from [`Config::new`], and change what you need.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// This peer's id, which must not be [`NONE`].
    pub id: PeerId,
    /// The minimum election timeout. Each timeout is drawn at random from
    /// `election_ticks..2 * election_ticks`.
    pub election_ticks: u32,
    /// The number of ticks between a leader's heartbeats. It must be less than `election_ticks`.
    pub heartbeat_ticks: u32,
    /// The seed for the random election timeouts. Raft combines the seed with the peer's id, so peers with
    /// the same seed still get different timeouts. Do not compute the seed from the id: combining the two
    /// could then give several peers the same timeouts.
    pub seed: u64,
    /// Last index that the caller's state machine has applied; 0 on the first start. Only later entries are
    /// returned for applying.
    pub applied: Index,
    /// The limit on the entry data in one message, in bytes. One entry is always allowed, so 0 means one
    /// entry per message.
    pub max_message_bytes: u64,
    /// The maximum number of appends in flight to one follower.
    pub max_inflight_messages: usize,
    /// The limit on the entry data in flight to one follower, in bytes (at least 1). The append that crosses
    /// it is still sent.
    pub max_inflight_bytes: u64,
    /// The number of heartbeat responses after which a leader assumes that its oldest unacknowledged append
    /// to a follower was lost. Responses count only while the leader is at its limit of appends in flight to
    /// that follower. An acknowledged append restarts the count.
    ///
    /// Set it above 1 if the transport reports lost messages to Raft. Without such a report, a missing
    /// acknowledgement then probably means that the follower is just slow.
    pub inflight_lost_after: u32,
    /// The limit on the data in a leader's uncommitted entries, including inherited ones, in bytes. A
    /// proposal that would exceed it is rejected, unless nothing is uncommitted. [`u64::MAX`] means no limit.
    pub max_uncommitted_bytes: u64,
    /// The limit on the data in the committed entries of one `Ready`, in bytes. One entry is always allowed.
    pub max_ready_bytes: u64,
    /// The limit on the data in entries that were returned for applying but are not yet reported as applied,
    /// in bytes (at least 1). The entry that crosses it is still returned, but no later one. [`u64::MAX`]
    /// means no limit.
    pub max_unapplied_bytes: u64,
    /// Whether a new commit index waits for the next append or heartbeat, instead of getting its own message.
    /// This saves messages in a busy group. In an idle group, followers apply an entry up to one heartbeat
    /// interval later.
    pub lazy_commit: bool,
    /// Whether this peer has never run before, and so may vote immediately. Otherwise a peer that starts in a
    /// term above 0 assumes that it has just heard from a leader. This matters only with `check_quorum`.
    pub is_new: bool,
    /// Whether a peer asks if it could win before it increases its term, so that a peer that was partitioned
    /// away does not disrupt the group (thesis §9.6). Requires `check_quorum`.
    pub pre_vote: bool,
    /// Whether a leader steps down if no quorum has responded for `election_ticks` (thesis §6.2). If set, a
    /// peer also neither votes nor campaigns for `election_ticks` after it hears from a leader or restarts,
    /// except in a leader transfer.
    pub check_quorum: bool,
    /// How linearizable reads are confirmed.
    pub read_mode: ReadMode,
}

/// The way in which a leader confirms its leadership before it serves a read (thesis §6.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReadMode {
    /// The leader exchanges heartbeats with a quorum for each batch of reads. This makes no assumption about
    /// clocks.
    #[default]
    Quorum,
    /// The leader relies on its lease: no other leader is elected within `election_ticks`. This requires
    /// `check_quorum`, and that no peer ticks more than 10% faster than the leader.
    Lease,
}

impl Config {
    /// Whether this Raft core implements pre-vote, check-quorum, read index and leases. If it does not, the
    /// store and the tests leave them off. It is `false` in student trees of the open level, where they are
    /// an optional exercise (`docs/src/2a-extensions.md`).
    pub const EXTENSIONS: bool = true;

    /// Returns the default configuration for peer `id`, with election timeouts of 10 to 19 ticks and a
    /// heartbeat every 2 ticks.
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

    /// Checks that the values are valid and consistent with each other.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`], with the first invalid field and the reason.
    pub fn validate(&self) -> Result<()> {
        let invalid = |reason: &str| Err(Error::InvalidConfig(reason.to_owned()));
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
            return invalid(
                "election_ticks must be at most 2147483647, because randomized timeouts are up to twice \
                 as long",
            );
        }
        if self.max_inflight_messages == 0 {
            return invalid("max_inflight_messages must be at least 1, or no entries can be sent");
        }
        if self.max_inflight_bytes == 0 {
            return invalid("max_inflight_bytes must be at least 1, or no entries can be sent");
        }
        if self.max_unapplied_bytes == 0 {
            return invalid("max_unapplied_bytes must be at least 1, or no entries can be applied");
        }
        if self.pre_vote && !self.check_quorum {
            return invalid(
                "pre_vote needs check_quorum. Without it, a leader that has lost its quorum never steps \
                 down, and the followers that still hear from it reject every pre-vote",
            );
        }
        if self.read_mode == ReadMode::Lease && !self.check_quorum {
            return invalid(
                "read_mode Lease needs check_quorum. Without it, followers may elect a new leader while the \
                 old one still serves reads under its lease",
            );
        }
        if self.read_mode == ReadMode::Lease && self.lease_ticks() <= self.heartbeat_ticks {
            return invalid(
                "election_ticks is too small for read_mode Lease: the lease must last longer than \
                 heartbeat_ticks, or it expires before it is renewed",
            );
        }
        Ok(())
    }

    /// Returns the limits on the appends in flight to one follower.
    pub(crate) fn inflight_max(&self) -> InflightMax {
        InflightMax {
            messages: self.max_inflight_messages,
            bytes: self.max_inflight_bytes,
            lost_after: self.inflight_lost_after,
        }
    }

    /// Returns the length of a leader's lease, in the leader's ticks. The lease starts at the last tick
    /// before the leader sent the heartbeats that established it.
    ///
    /// After a heartbeat, a follower does not vote for `election_ticks` ticks. Its next tick may come
    /// immediately, so only `election_ticks - 1` full ticks are certain. The lease is 90 % of that, in case
    /// the follower's clock runs faster than the leader's.
    pub fn lease_ticks(&self) -> u32 {
        let safe_ticks = u64::from(self.election_ticks.saturating_sub(1)) * 9 / 10;
        u32::try_from(safe_ticks).unwrap_or(u32::MAX)
    }
}
