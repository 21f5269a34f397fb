//! The clients that a lock would keep out, because they have no user or no TLS.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::IpAddr;

use acl::{DEFAULT, Login, Policy};
use base::{Duration, Instant};
use kv::KvService;
use shell::{Listing, Value};

use super::grpc::connection_of;
use super::{Client, Clients, ConnectionKey};
use crate::web::{Transport, transport_of};

/// A client that has left is remembered for this long …
const REMEMBERED: Duration = Duration::from_secs(600);
/// … unless there are more than this.
const KEPT: usize = 32;

/// Clients that are alike.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Visitor {
    protocol: &'static str,
    address: Option<IpAddr>,
    login: Login,
    is_encrypted: bool,
}

/// The latest first, each with the time at which it was last seen.
#[derive(Clone, Debug, Default)]
pub(super) struct Exposure(VecDeque<(Visitor, Instant)>);

impl Exposure {
    /// The token is exempt: `coterie` has it, and changes to TLS by itself.
    pub(super) fn note(
        &mut self,
        protocol: &'static str,
        transport: Transport,
        login: Login,
        now: Instant,
    ) {
        let Transport { address, is_encrypted, .. } = transport;
        let visitor = Visitor { protocol, address, login, is_encrypted };
        if login == Login::ANONYMOUS || !is_encrypted && login != Login::OWNER {
            self.0.retain(|(known, _)| *known != visitor);
            self.0.truncate(KEPT - 1);
            self.0.push_front((visitor, now));
        }
    }
}

impl Clients {
    /// How a client is connected.
    pub(crate) fn transport(&self, socket: ConnectionKey) -> Transport {
        let (nic, id) = connection_of(socket);
        self.stack(nic).map(|stack| transport_of(stack, id)).unwrap_or_default()
    }

    /// An HTTP client has made a request that needs a user.
    pub(crate) fn note_request(&mut self, transport: Transport, login: Login, now: Instant) {
        self.exposure.note("http", transport, login, now);
    }

    /// A Redis client is there, or has just left.
    pub(super) fn note_redis(
        exposure: &mut Exposure,
        client: &Client,
        kv: &KvService,
        now: Instant,
    ) {
        if let Client::Resp(id, _) = client
            && let Some((address, login, is_encrypted)) = kv.login_of(*id)
        {
            let transport =
                Transport { address: Some(address.ip()), is_encrypted, fingerprint: None };
            exposure.note("redis", transport, login, now);
        }
    }

    /// The report.
    pub(crate) fn exposed(&self, kv: &KvService, policy: &Policy, now: Instant) -> Listing {
        let mut all = self.exposure.clone();
        self.connections.values().for_each(|client| Clients::note_redis(&mut all, client, kv, now));
        let recent = Vec::from_iter(all.0.iter().filter(|(_, at)| now.since(*at) < REMEMBERED));
        Listing::of(recent)
            .column("protocol", |(it, _)| it.protocol)
            .column("address", |(it, _)| it.address.map(Value::text))
            .column("user", |(it, _)| {
                Value::text(policy.user(it.login).map_or(DEFAULT, |user| &user.name))
            })
            .column("has_tls", |(it, _)| it.is_encrypted)
            .column("seconds_ago", |(_, at)| now.since(*at).as_millis() / 1_000)
            .build()
    }
}
