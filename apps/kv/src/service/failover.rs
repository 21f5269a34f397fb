//! Moves the clients of [Sentinel](crate::sentinel) to a new primary. The node decides when.

use base::Term;
use kvproto::APPLICATIONS_VERSION;

use super::client::{Client, Origin, Phase};
use super::deadlines::{NOT_EXECUTED, NOT_READ};
use super::{ClientId, KvService};
use crate::command::Message;
use crate::resp::Reply;
use crate::sentinel::SWITCH_CHANNEL;

/// Tells the other nodes that a client uses Sentinel: the primary cannot tell that from its connections.
pub(super) const SENTINEL_IS_USED: &[u8] = &[66];
/// Clients ask a sentinel after this code. If their connection merely closes, some return to the same node.
const NOT_PRIMARY: Reply = Reply::error(
    "READONLY this node cannot reach a leader, so ask a sentinel for another one: \
     the command was not executed",
);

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

/// Clients of other protocols have not spoken to this service.
fn speaks_redis(client: &Client) -> bool {
    client.has_spoken && client.origin != Origin::Internal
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
        let is_open = |it: &Client| speaks_redis(it) && it.phase == Phase::Open;
        for id in self.find_clients(&|_, client| is_open(client) && is_meant(client)) {
            self.unsubscribe_all(id);
            self.client(id).phase = Phase::Finishing;
            self.list(id);
        }
    }

    /// The error for a command that has failed with `error`. A client that is being sent away may have missed
    /// the announcement of the new primary, so it is told to ask, if the command can safely be repeated.
    #[cold]
    pub(super) fn redirect(&self, client: ClientId, error: Reply) -> Reply {
        let Some(client) = self.clients.get(&client) else { return error };
        let is_dismissed =
            self.sentinel.is_used && speaks_redis(client) && client.phase == Phase::Finishing;
        if is_dismissed && [NOT_EXECUTED, NOT_READ].contains(&error) { NOT_PRIMARY } else { error }
    }
}
