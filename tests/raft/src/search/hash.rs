//! A fast non-cryptographic hash for states and messages. It is not safe against adversarial input.

use std::hash::{Hash, Hasher};

use proto::eraftpb::Message;

use crate::disk::mix;

/// A hasher that reduces its input to a 64-bit digest.
#[derive(Clone, Copy, Debug, Default)]
pub struct DigestHasher(u64);

impl Hasher for DigestHasher {
    fn finish(&self) -> u64 {
        mix(self.0)
    }

    fn write(&mut self, bytes: &[u8]) {
        let (chunks, rest) = bytes.as_chunks();
        for chunk in chunks {
            self.write_u64(u64::from_le_bytes(*chunk));
        }
        for &byte in rest {
            self.write_u64(u64::from(byte));
        }
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(u64::from(value));
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(u64::from(value));
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0.rotate_left(23) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 ^= self.0 >> 31;
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }
}

/// Returns a key that identifies a message by its contents.
pub fn message_key(message: &Message) -> u64 {
    let mut hasher = DigestHasher::default();
    message.hash(&mut hasher);
    hasher.finish()
}

/// A hash set of the digests of visited states. It is kept at most half full.
#[derive(Debug)]
pub struct VisitedSet {
    slots: Vec<u64>,
    count: usize,
}

impl VisitedSet {
    /// Creates an empty set of visited states.
    pub fn new() -> VisitedSet {
        VisitedSet { slots: vec![0; 1 << 12], count: 0 }
    }

    /// Adds a digest; returns false if it was there.
    pub fn insert(&mut self, digest: u64) -> bool {
        if self.count * 2 >= self.slots.len() {
            let old = std::mem::take(&mut self.slots);
            self.slots = vec![0; old.len() * 2];
            self.count = 0;
            old.into_iter().filter(|&digest| digest != 0).for_each(|digest| {
                self.insert(digest);
            });
        }
        let digest = digest.max(1);
        let mask = self.slots.len() - 1;
        let mut at = digest as usize & mask;
        while self.slots[at] != 0 {
            if self.slots[at] == digest {
                return false;
            }
            at = (at + 1) & mask;
        }
        self.slots[at] = digest;
        self.count += 1;
        true
    }
}
