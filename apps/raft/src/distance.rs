//! Longer timeouts over a distance.
//!
//! Heartbeats arrive as regularly from afar as from nearby, so a follower notices the loss of its leader just
//! as soon. Only a member that waits for an answer, or for the end of an election, allows for round trips.

use base::Duration;

use crate::node::RaftNode;

impl RaftNode {
    /// Sets the round trip to the farthest member, which the caller measures and bounds. It is zero on a LAN.
    /// It also affects the timers that are running.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip;
    }

    /// See [`RaftNode::set_round_trip`].
    pub fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// How much longer a step of an election may take. A member that has granted a pre-vote hears from the
    /// candidate after one round trip; the second is for a repeated frame.
    pub(crate) fn election_allowance(&self) -> Duration {
        self.round_trip.times(2)
    }

    /// How much longer an answer with data may take, on a link whose window has yet to grow.
    pub(crate) fn transfer_allowance(&self) -> Duration {
        self.round_trip.times(4)
    }
}
