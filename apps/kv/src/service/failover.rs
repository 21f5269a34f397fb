//! Moves the clients of [Sentinel](crate::sentinel) to a new primary. The node decides when.

use base::Term;
use kvproto::APPLICATIONS_VERSION;

use super::KvService;
use super::client::{Client, Origin, Phase};
use crate::command::Message;
use crate::sentinel::SWITCH_CHANNEL;

/// Tells the other nodes that a client uses Sentinel: the primary cannot tell that from its connections.
pub(super) const SENTINEL_IS_USED: &[u8] = &[66];

/// Whether clients use Sentinel.
#[derive(Debug, Default)]
pub(super) struct SentinelUse {
    /// Whether a client of any node has used it since this node started.
    pub(super) is_used: bool,
    /// The term in which the other nodes were last told. A node that has restarted leads in a later one.
    told_in: Option<Term>,
}

/// Which connections are closed, so that their clients look for the primary again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dismissal {
    /// All, except those that listen for a new primary.
    All,
    /// Those whose commands wait.
    Waiting,
}

impl KvService {
    /// Whether a client of any node has used Sentinel, as far as this node knows.
    pub fn is_sentinel_used(&self) -> bool {
        self.sentinel.is_used
    }

    /// Records that a client has learned of the primary from this node, in this term.
    pub fn note_sentinel_client(&mut self, term: Term) {
        self.sentinel.is_used = true;
        if self.machine.settings().version >= APPLICATIONS_VERSION
            && self.sentinel.told_in.replace(term) != Some(term)
        {
            self.broadcast(SENTINEL_IS_USED.into());
        }
    }

    /// Sends these messages to the clients of this node that listen for a new primary.
    pub fn announce_primary(&mut self, messages: &[Message], term: Term) {
        if self.sentinel.is_used {
            self.note_sentinel_client(term);
            for Message { channel, text } in messages {
                self.deliver_unchecked(channel, text);
            }
        }
    }

    /// Closes connections after the replies to their pending commands, if any client uses Sentinel. A command
    /// that gets no reply was not executed.
    pub fn dismiss(&mut self, dismissal: Dismissal) {
        if !self.sentinel.is_used {
            return;
        }
        let is_meant = |client: &Client| match dismissal {
            Dismissal::All => client.topics.iter().all(|topic| topic.name != SWITCH_CHANNEL),
            Dismissal::Waiting => !client.slots.is_empty(),
        };
        // Clients of other protocols have not spoken to this service.
        let is_open =
            |it: &Client| it.has_spoken && it.origin != Origin::Internal && it.phase == Phase::Open;
        for id in self.find_clients(&|_, client| is_open(client) && is_meant(client)) {
            self.unsubscribe_all(id);
            self.client(id).phase = Phase::Finishing;
            self.list(id);
        }
    }
}
