//! A slab allocator for values such as in-flight messages. Events store only a slot number, which keeps them
//! small.

/// Values in numbered slots. Freed slots are reused, the most recently freed first.
pub struct Slab<T> {
    slots: Vec<Option<T>>,
    free: Vec<usize>,
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab { slots: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slab<T> {
    /// Stores a value and returns its slot.
    pub fn hold(&mut self, value: T) -> usize {
        match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = Some(value);
                slot
            }
            None => {
                self.slots.push(Some(value));
                self.slots.len() - 1
            }
        }
    }

    /// Returns the number of values.
    pub fn count(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Returns a reference to the value in `slot`.
    ///
    /// # Panics
    /// If the slot is empty.
    pub fn get(&self, slot: usize) -> &T {
        self.slots[slot].as_ref().expect("each slot is taken only once")
    }

    /// Returns a mutable reference to the value in `slot`.
    ///
    /// # Panics
    /// If the slot is empty.
    pub fn get_mut(&mut self, slot: usize) -> &mut T {
        self.slots[slot].as_mut().expect("each slot is taken only once")
    }

    /// Removes and returns the value in `slot`.
    ///
    /// # Panics
    /// If the slot is empty, because each value can be taken only once.
    pub fn take(&mut self, slot: usize) -> T {
        self.free.push(slot);
        self.slots[slot].take().expect("each slot is taken only once")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_slots_are_reused() {
        let mut slab = Slab::default();
        let slots = ['a', 'b', 'c'].map(|value| slab.hold(value));
        assert_eq!((slots, *slab.get(1), slab.take(1), slab.take(0)), ([0, 1, 2], 'b', 'b', 'a'));
        assert_eq!((slab.hold('d'), slab.hold('e'), slab.hold('f')), (0, 1, 3));
        assert_eq!((slab.take(0), slab.take(1), slab.take(2)), ('d', 'e', 'c'));
    }
}
