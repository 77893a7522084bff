//! The values of the knob [`read_mode`](verdict::StoreKnobs::read_mode), which saved plans store as a number.

/// Reads go through the Raft log.
pub(super) const LOG: u8 = 0;
/// A majority confirms each read.
pub(super) const INDEX: u8 = 1;
/// The peer's FSM serves reads under the leader's lease.
pub(super) const LEASE: u8 = 2;
/// The thread that submits a read serves it under the leader's lease.
pub(super) const LOCAL_LEASE: u8 = 3;

/// Returns whether the stores rely on leases in this `mode`.
pub(super) fn uses_leases(mode: u8) -> bool {
    !matches!(mode, LOG | INDEX)
}
