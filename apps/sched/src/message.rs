//! The messages between agents and the controller.

use base::LogIndex;
use base::codec::choice;

/// `sent` is the agent's clock in nanoseconds, which the controller only returns. A session belongs to one
/// start of one node, so it also identifies the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Message {
    Renew { session: LogIndex, sent: u64 },
    Grant { session: LogIndex, sent: u64 },
}

choice!(Message { 0 => Renew { session, sent }, 1 => Grant { session, sent } });
