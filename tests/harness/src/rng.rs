//! Keyed randomness: each random value is a pure function of the seed and of the draw's purpose.
//!
//! With one shared generator, removing a fault from a run would change every later delay, loss and timeout.
//! Here each draw is `hash(noise, stream, entity, counter)`, where `noise` is the seed and `stream` the
//! purpose. Removing a fault to simplify a failing run therefore changes the rest of the run as little as the
//! code under test allows.

/// The purpose of a random value. The variant's number is hashed into the value, so a number must never be
/// reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub enum Stream {
    /// The random stream that generates a run's plan: its parameters, faults and requests.
    Plan = 1,
    /// The random stream that turns the test's seed into a second seed, called `Noise`. The simulation draws
    /// a run's message delays and losses from that second seed.
    Noise = 2,
    /// The random stream that decides the delay of a message.
    Delay = 3,
    /// The random stream that decides whether a message is lost, duplicated or slow.
    Fate = 4,
    /// The random stream that decides the delay of a duplicated message.
    Copy = 5,
    /// The random stream that decides whether a disk sync is slow, and how long it takes.
    Disk = 6,
    /// The random stream that decides whether applying committed entries is slow, and how long it takes.
    Apply = 7,
    /// The random stream that decides how many unsynced writes survive a simulated crash.
    Keep = 8,
    /// The random stream for election timeouts. It supplies the `Config::seed` from which a peer derives
    /// them, each time the peer starts.
    Timeout = 10,
    /// The random stream that decides the time of a peer's first tick.
    Phase = 11,
    /// The random stream for a client's choices, such as which peer to try as the leader and how long to wait
    /// before a retry.
    Client = 12,
    /// The random stream that decides whether and when the sender is notified of a lost message.
    Report = 13,
    /// The random stream that decides whether a peer's storage reports that its snapshot is not ready yet.
    Busy = 14,
    /// The random numbers that decide when a simulated peer stops. They choose the details of an injected
    /// crash, such as the I/O call at which it happens. They also choose how long a peer keeps running after
    /// its removal from the group.
    Fuse = 16,
    /// The random stream that decides which old message the simulated network delivers again, and with what
    /// delay.
    Stray = 17,
    /// The random stream that decides whether, and for how long, a store's poller pauses between collecting a
    /// batch of writes and writing it to disk.
    Split = 18,
    /// The random stream that decides the delay or loss of a message to or from the scheduler.
    Scheduler = 19,
}

/// The seed from which all random delays, losses and timeouts of one run are derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noise(pub u64);

impl Noise {
    /// Returns 64 random bits, computed as a hash of this seed and the arguments. `stream` is the purpose of
    /// the value, `entity` identifies what it is for (such as a peer or a link), and `counter` distinguishes
    /// successive values. The same arguments always give the same result.
    pub fn draw(self, stream: Stream, entity: u64, counter: u64) -> u64 {
        let key = mix(self.0 ^ (stream as u64).wrapping_mul(0xD6E8_FEB8_6659_FD93));
        let key = mix(key ^ entity.wrapping_mul(0xA24B_AED4_963E_E407));
        mix(key ^ counter.wrapping_mul(0x9FB2_1C65_1E98_DF25))
    }

    /// Returns a random number below `limit`, or 0 if `limit` is 0.
    pub fn below(self, stream: Stream, entity: u64, counter: u64, limit: u64) -> u64 {
        scale(self.draw(stream, entity, counter), limit)
    }

    /// Returns `true` with a probability of `ppm` per million.
    pub fn chance(self, stream: Stream, entity: u64, counter: u64, ppm: u32) -> bool {
        ppm > 0 && self.below(stream, entity, counter, 1_000_000) < u64::from(ppm)
    }
}

/// Maps 64 random bits to `0..limit`, evenly enough for any limit that occurs here.
pub fn scale(bits: u64, limit: u64) -> u64 {
    ((u128::from(bits) * u128::from(limit)) >> 64) as u64
}

/// Spreads every bit of the input over the output (two multiply-and-fold rounds).
pub fn mix(x: u64) -> u64 {
    let x = (x ^ (x >> 32)).wrapping_mul(0xE703_7ED1_A0B4_28DB);
    let x = (x ^ (x >> 29)).wrapping_mul(0x8EBC_6AF0_9C88_C6E3);
    x ^ (x >> 32)
}

/// Folds `value` into a running digest.
pub fn fold(digest: u64, value: u64) -> u64 {
    (digest.rotate_left(23) ^ value).wrapping_mul(0x9E6C_63D0_876A_3F6B) ^ (digest >> 31)
}

/// Folds bytes into a running digest, eight at a time.
pub fn fold_bytes(digest: u64, bytes: &[u8]) -> u64 {
    let mut digest = fold(digest, bytes.len() as u64);
    let (chunks, rest) = bytes.as_chunks();
    for chunk in chunks {
        digest = fold(digest, u64::from_le_bytes(*chunk));
    }
    let mut tail = [0; 8];
    tail[..rest.len()].copy_from_slice(rest);
    fold(digest, u64::from_le_bytes(tail))
}

/// Hashes a name, such as a test's, into a number. The number is used as an extra input to the RNG
/// (`entity`), so that each name gets its own random values from the same seed.
pub fn name(text: &str) -> u64 {
    mix(fold_bytes(0x51, text.as_bytes()))
}

/// A sequential RNG for generating the parameters, faults and requests of one run. These are stored once
/// generated, so it does no harm that each value depends on the earlier ones.
pub struct Rng {
    noise: Noise,
    entity: u64,
    counter: u64,
}

impl Rng {
    /// Creates an RNG from `seed`. `entity` is a number that identifies the user of the RNG, such as the hash
    /// of a test's name. Different numbers give independent sequences for the same seed.
    pub fn new(seed: u64, entity: u64) -> Rng {
        Rng { noise: Noise(seed), entity, counter: 0 }
    }

    /// Returns a random number below `limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.counter += 1;
        self.noise.below(Stream::Plan, self.entity, self.counter, limit)
    }

    /// Returns a random number in `low..=high`.
    pub fn range(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Returns `true` with a probability of 1 in `n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns a random element of `values`.
    pub fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_values_depend_on_every_part_of_the_key_and_on_nothing_else() {
        let noise = Noise(7);
        let base = noise.draw(Stream::Delay, 1, 1);
        assert_eq!(base, Noise(7).draw(Stream::Delay, 1, 1));
        for other in [
            Noise(8).draw(Stream::Delay, 1, 1),
            noise.draw(Stream::Fate, 1, 1),
            noise.draw(Stream::Delay, 2, 1),
            noise.draw(Stream::Delay, 1, 2),
        ] {
            assert_ne!(base, other);
        }
    }

    #[test]
    fn random_values_are_uniformly_distributed() {
        let noise = Noise(1);
        let mut buckets = [0u32; 16];
        for counter in 0..160_000 {
            buckets[noise.below(Stream::Fate, counter % 5, counter, 16) as usize] += 1;
        }
        assert!(buckets.iter().all(|&n| (9_500..10_500).contains(&n)), "{buckets:?}");
        let hits = (0..1_000_000).filter(|&n| noise.chance(Stream::Fate, 3, n, 1_000)).count();
        assert!((850..1_150).contains(&hits), "{hits}");
    }
}
