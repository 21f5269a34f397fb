//! The status of a network card, as known to a station.

use netio::NetStatistics;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Card {
    /// The counters; for a card with several queue pairs, those of the station's own pair.
    pub statistics: NetStatistics,
    /// Whether the link is up, if this station manages the card.
    pub is_link_up: Option<bool>,
    /// Whether the rings are packed, if that is known.
    pub is_packed: Option<bool>,
}

impl Card {
    /// Combines the status of all queue pairs of a card, the first of which manages it. Ring sizes are those
    /// of one pair.
    pub fn whole(pairs: impl Iterator<Item = Card>) -> Card {
        pairs.reduce(Card::and).unwrap_or_default()
    }

    fn and(self, other: Card) -> Card {
        let NetStatistics { receive_ring, transmit_ring, .. } = self.statistics;
        let sum = self.statistics + other.statistics;
        Card { statistics: NetStatistics { receive_ring, transmit_ring, ..sum }, ..self }
    }
}
