//! A shop: only a part of it is open.

/// Sells cards.
#[derive(Default)]
pub struct Shop {
    sold: u8,
    tax: u8,
}

impl Shop {
    /// Sells a card.
    pub fn sell(&mut self, card: u8) -> u8 {
        self.sold += 1;
        self.price(card)
    }

    /// What a card costs.
    fn price(&self, card: u8) -> u8 {
        card + self.added(LIMIT)
    }

    // Only the price needs it.
    /// What is added to the price.
    fn added(&self, limit: u8) -> u8 {
        self.tax.min(limit)
    }
}

/// Nothing costs more.
const LIMIT: u8 = 7;
