//! The queue of future events, ordered by virtual time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::slab::Slab;

/// A queue of events in time order. Events with equal times keep their insertion order.
pub struct Queue<E> {
    heap: BinaryHeap<Reverse<(u64, u64)>>,
    events: Slab<E>,
    pushed_count: u64,
}

/// Number of bits for an event's slot in the queue's `events`. A heap entry packs that slot number into the
/// low bits of a `u64`, below a sequence number. No run has more than `2^SLOT_BITS` pending events.
const SLOT_BITS: u32 = 24;

impl<E> Default for Queue<E> {
    fn default() -> Queue<E> {
        Queue { heap: BinaryHeap::new(), events: Slab::default(), pushed_count: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds an event that is due at the virtual time `at_us`, in microseconds.
    pub fn push(&mut self, at_us: u64, event: E) {
        let slot = self.events.hold(event);
        self.pushed_count += 1;
        self.heap.push(Reverse((at_us, (self.pushed_count << SLOT_BITS) | slot as u64)));
    }

    /// Takes the next event and its time.
    pub fn pop(&mut self) -> Option<(u64, E)> {
        let Reverse((at_us, key)) = self.heap.pop()?;
        let slot = (key & ((1 << SLOT_BITS) - 1)) as usize;
        Some((at_us, self.events.take(slot)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_pop_by_time_then_by_insertion_order() {
        let mut queue = Queue::default();
        for name in ['c', 'a', 'b'] {
            queue.push(u64::from(name) * 10, name);
        }
        queue.push(u64::from('b') * 10, '!');
        let order: String = std::iter::from_fn(|| queue.pop()).map(|(_, name)| name).collect();
        assert_eq!(order, "ab!c");
    }
}
