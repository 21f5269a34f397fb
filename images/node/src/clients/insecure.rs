//! The clients that a locked cluster would keep out, because they have no user or no TLS.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::IpAddr;

use acl::{DEFAULT, Login, Policy, Transport};
use base::{Duration, Instant};
use kv::KvService;
use shell::{Listing, Value};

use super::{Client, Clients};

/// How long a client is listed after it was last seen.
const REMEMBERED: Duration = Duration::from_secs(600);
/// Maximum number of entries in the list. The oldest entry makes room for a new one.
const ENTRIES_MAX: usize = 32;

/// What the list knows of a client. Clients that agree in all of this share an entry.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Description {
    protocol: &'static str,
    address: Option<IpAddr>,
    login: Login,
    is_encrypted: bool,
}

#[derive(Clone, Debug)]
struct Entry {
    client: Description,
    seen_at: Instant,
}

/// The recent clients without a user or without TLS.
#[derive(Clone, Debug, Default)]
pub(super) struct InsecureClients {
    /// Invariant: the latest entry is first, and no two entries have the same description.
    entries: VecDeque<Entry>,
}

impl InsecureClients {
    /// Records a client if it is insecure. The owner is exempt: `coterie` has the owner's token, and changes
    /// to TLS by itself.
    pub(super) fn note(
        &mut self,
        protocol: &'static str,
        transport: Transport,
        login: Login,
        now: Instant,
    ) {
        let Transport { address, is_encrypted, .. } = transport;
        let client = Description { protocol, address, login, is_encrypted };
        if login == Login::ANONYMOUS || !is_encrypted && login != Login::OWNER {
            self.entries.retain(|entry| entry.client != client);
            self.entries.truncate(ENTRIES_MAX - 1);
            self.entries.push_front(Entry { client, seen_at: now });
        }
    }
}

impl Clients {
    /// Lists the insecure clients that are connected, or were so recently.
    pub(crate) fn exposed(&self, kv: &KvService, policy: &Policy, now: Instant) -> Listing {
        let mut all = self.insecure.clone();
        for client in self.connections.values() {
            if let Client::Protocol { id, connection } = client {
                connection.note_user(*id, kv, &mut all, now);
            }
        }
        // The owner's commands change to TLS by themselves.
        all.entries.retain(|it| !policy.is_of_token(it.client.login));
        let recent =
            Vec::from_iter(all.entries.iter().filter(|it| now.since(it.seen_at) < REMEMBERED));
        Listing::of(recent)
            .column("protocol", |it| it.client.protocol)
            .column("address", |it| it.client.address.map(Value::text))
            .column("user", |it| {
                Value::text(policy.user(it.client.login).map_or(DEFAULT, |user| &user.name))
            })
            .column("has_tls", |it| it.client.is_encrypted)
            .column("seconds_ago", |it| now.since(it.seen_at).as_millis() / 1_000)
            .build()
    }
}
