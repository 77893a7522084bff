//! The memory for the keys and values in a column family's memtables.

use bytes::{Bytes, BytesMut};

const BLOCK_BYTES: usize = 8 << 10;
/// The size of the longest key or value that shares a block. It limits the unused end of a block.
const SHARED_BYTES_MAX: usize = BLOCK_BYTES / 16;

/// Copies short byte strings into shared blocks, which saves an allocation for each. A block is freed with
/// the last of its strings, so strings that are flushed at different times need different arenas.
#[derive(Default)]
pub(super) struct Arena {
    /// The unused end of the current block.
    free: BytesMut,
}

impl Arena {
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHARED_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }
        if self.free.capacity() < bytes.len() {
            self.free = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.free.extend_from_slice(bytes);
        self.free.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arena_copies_keep_their_bytes_and_short_copies_share_a_block() {
        let mut arena = Arena::default();
        let originals = Vec::from_iter((0..2 * SHARED_BYTES_MAX).map(|length| vec![length as u8; length]));
        let copies = Vec::from_iter(originals.iter().map(|original| arena.copy(original)));
        assert_eq!(copies, originals);
        assert_eq!(copies[1].as_ptr_range().end, copies[2].as_ptr());
    }
}
