//! A shop: only a part of it is open.

/// Sells cards.
#[derive(Default)]
pub struct Shop {
    sold: u8,
}

impl Shop {
    /// Sells a card.
    pub fn sell(&mut self, card: u8) -> u8 {
        self.sold += 1;
        self.price(card)
    }

    /// What a card costs.
    #[allow(unused)] // Delete this line when you write the function.
    fn price(&self, card: u8) -> u8 {
        todo!("2: mini::shop::Shop::price")
    }
}
