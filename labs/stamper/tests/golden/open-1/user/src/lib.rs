//! What others use of `mini`.

/// Puts a card on a pile, and pays for it.
pub fn buy(pile: &mut mini::Pile<u8>, shop: &mut mini::Shop) {
    pile.push(shop.sell(1));
}
