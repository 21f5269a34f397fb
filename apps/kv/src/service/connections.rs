//! `CLIENT` and `RESET`: naming, listing and disconnecting clients.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{Display, Write};
use core::net::SocketAddr;

use base::limits;

use super::client::{Client, Origin, Phase};
use super::transaction::Queue;
use super::{ClientId, KvService, Output};
use crate::command::{ClientFilter, Replying};
use crate::resp::{Protocol, Reply, parse_u64};

/// What a client can say about itself, in the order of [`Client::labels`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    Name,
    Library,
    Version,
}

impl Client {
    #[inline(never)]
    pub(super) fn label(&self, label: Label) -> &str {
        let bytes = self.labels.split(|byte| *byte == b' ').nth(label as usize);
        str::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
    }
}

/// Compares the port first, because formatting thousands of addresses takes long.
fn is_address(text: &[u8], address: SocketAddr) -> bool {
    let port = text.rsplit(|byte| *byte == b':').next().and_then(parse_u64);
    port == Some(address.port().into()) && address.to_string().as_bytes() == text
}

impl KvService {
    /// A client that is known to exist.
    #[inline(never)]
    pub(super) fn client(&mut self, id: ClientId) -> &mut Client {
        self.clients.get_mut(&id).expect("the caller has found the client")
    }

    /// Searches all clients, which only rare events may do. The oldest comes first.
    #[inline(never)]
    pub(super) fn find_clients(
        &self,
        is_wanted: &dyn Fn(ClientId, &Client) -> bool,
    ) -> Vec<ClientId> {
        let mut found = Vec::new();
        for (id, client) in self.clients.iter() {
            if is_wanted(*id, client) {
                found.push(*id);
            }
        }
        found.sort_unstable();
        found
    }

    #[inline(never)]
    pub(super) fn set_label(&mut self, id: ClientId, label: Label, text: &[u8]) -> Reply {
        let client = self.client(id);
        let part = |other| if other == label { text } else { client.label(other).as_bytes() };
        let labels =
            [part(Label::Name), b" ", part(Label::Library), b" ", part(Label::Version)].concat();
        let before = core::mem::replace(&mut client.labels, labels.trim_ascii_end().into());
        let after = client.labels.len();
        self.keep(id, before.len(), after);
        Reply::Ok
    }

    /// Forgets a client's user, name, protocol, transaction and subscriptions.
    pub(super) fn reset(&mut self, id: ClientId) {
        self.take_transaction(id);
        self.unwatch(id);
        self.unsubscribe_all(id);
        self.set_label(id, Label::Name, b"");
        let client = self.client(id);
        client.protocol = Protocol::default();
        client.replying = Replying::On;
        client.database = 0;
        if client.origin != Origin::Internal {
            client.login = acl::Login::ANONYMOUS;
        }
    }

    /// The connections that match, for a command of the client `own`.
    #[inline(never)]
    pub(super) fn select(&self, own: ClientId, filter: &ClientFilter) -> Vec<ClientId> {
        let matches = |id, client: &Client| {
            let Origin::Connection(address) = client.origin else { return false };
            filter.is_subscriber != Some(client.topics.is_empty())
                && filter.address.as_ref().is_none_or(|text| is_address(text, address))
                && filter.user.as_ref().is_none_or(|name| name == self.user_name(client))
                && !(filter.skips_me && id == own)
        };
        let Some(ids) = &filter.ids else { return self.find_clients(&matches) };
        let mut found = Vec::new();
        for id in ids.iter().copied().map(ClientId) {
            if self.clients.get(&id).is_some_and(|client| matches(id, client)) {
                found.push(id);
            }
        }
        found
    }

    /// Disconnects all connections that match. The one that asks gets its reply first.
    pub(super) fn kill(&mut self, own: ClientId, filter: &ClientFilter) -> Reply {
        let found = self.select(own, filter);
        for &client in &found {
            if client == own {
                self.client(own).phase = Phase::Finishing;
            } else if self.clients.get(&client).is_some() {
                self.outputs.push_back(Output::Abort { client });
                self.forget(client);
            }
        }
        match (filter.is_old, found.len()) {
            (true, 0) => Reply::error("ERR No such client"),
            (true, _) => Reply::Ok,
            (false, count) => Reply::count(count),
        }
    }

    /// A line for each client, up to [`limits::KV_CLIENT_LIST_MAX_BYTES`].
    #[inline(never)]
    pub(super) fn describe_clients(&self, ids: &[ClientId]) -> Reply {
        let mut lines = String::new();
        for id in ids {
            if lines.len() >= limits::KV_CLIENT_LIST_MAX_BYTES {
                break;
            }
            self.describe(*id, &self.clients[id], &mut lines);
        }
        lines.shrink_to_fit();
        Reply::Text(lines.into())
    }

    fn user_name(&self, client: &Client) -> &str {
        self.machine.policy().user(client.login).map_or(acl::DEFAULT, |user| &user.name)
    }

    fn describe(&self, id: ClientId, client: &Client, lines: &mut String) {
        let address: &dyn Display = match &client.origin {
            Origin::Connection(address) => address,
            Origin::Internal => &"internal",
        };
        let flags = match (client.topics.is_empty(), &client.transaction) {
            (false, _) => "P",
            (true, Some(_)) => "x",
            (true, None) => "N",
        };
        let database = client.database;
        let patterns = client.topics.iter().filter(|topic| topic.is_pattern()).count();
        writeln!(
            lines,
            "id={} addr={address} name={} age={} idle={} flags={flags} db={database} sub={} \
             psub={patterns} multi={} qbuf={} qbuf-free=0 argv-mem=0 obl=0 oll={} omem={} tot-mem={} \
             events=r cmd=NULL user={} resp={} lib-name={} lib-ver={}",
            id.0,
            client.label(Label::Name),
            self.now.since(client.opened_at).as_millis() / 1000,
            self.now.since(client.active_at).as_millis() / 1000,
            client.topics.len() - patterns,
            client.transaction.as_deref().map_or(-1, Queue::len),
            client.input_bytes,
            client.slots.len() + client.replies.len(),
            client.replies.total_bytes(),
            client.buffered_bytes() + client.replies.published_bytes(),
            self.user_name(client),
            client.protocol.number(),
            client.label(Label::Library),
            client.label(Label::Version),
        )
        .expect("a string takes all text");
    }
}
