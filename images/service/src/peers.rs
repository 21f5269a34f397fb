//! TLS on the connections of services: certificates for their host names, and the identities of their peers.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use security::{Issuer, NODE_HOST, PROXY_PATH, SERVICE_PATH};
use tls::{Certificate, Client, Expected, Identity, Name, Server, Session, Voucher};

use crate::{Callee, ClientHello, Peer, StreamId};

/// Maximum number of host names whose certificates are kept.
const SERVERS_MAX: usize = 32;

/// A TLS server for one host name.
#[derive(Debug)]
struct HostServer {
    host: String,
    /// The application protocols that it offers.
    protocols: &'static [&'static str],
    /// Whether it is for visitors.
    is_public: bool,
    server: Server,
    /// The certificates of the cluster's authorities.
    anchors: Arc<[Certificate]>,
}

/// The certificates of services, and what is known about their peers.
#[derive(Debug, Default)]
pub struct Peers {
    /// Handshakes that wait for their first step.
    pub client_hellos: BTreeMap<StreamId, ClientHello>,
    /// The handshakes in progress, each with the authorities of other regions that it trusts.
    regions: BTreeMap<StreamId, Arc<[Certificate]>>,
    /// Who the clients are. Invariant: has an entry for every connection that is in one of the maps above.
    pub known: BTreeMap<StreamId, Peer>,
    /// The servers of the current period, the least recently used first.
    servers: VecDeque<HostServer>,
    /// The certificate with which services open connections.
    proxy: Option<Identity>,
}

impl Peers {
    /// Drops all issued certificates, because they are out of date.
    pub fn expire(&mut self) {
        self.servers = VecDeque::new();
        self.proxy = None;
    }

    /// Keeps the first message of a client until [`Peers::accept`].
    pub fn greet(&mut self, socket: StreamId, client_hello: ClientHello) {
        self.client_hellos.insert(socket, client_hello);
        self.known.insert(socket, Peer::Handshaking);
    }

    /// A connection is closed.
    pub fn forget(&mut self, socket: StreamId) {
        if self.known.remove(&socket).is_some() {
            self.client_hellos.remove(&socket);
            self.regions.remove(&socket);
        }
    }

    /// A session that has taken this first message of a client. `date` is in seconds since 1970.
    pub fn accept(
        &mut self,
        socket: StreamId,
        client_hello: ClientHello,
        issuer: &mut Issuer,
        date: u64,
    ) -> Option<Session> {
        let ClientHello { bytes: hello, host, protocols, regions, is_public } = client_hello;
        // Clients send their passwords to whoever has these names.
        if [NODE_HOST, "localhost"].contains(&host.as_str()) || issuer.host_names().contains(&host)
        {
            return None;
        }
        let wanted = (&host, protocols, is_public);
        let known =
            self.servers.iter().position(|it| (&it.host, it.protocols, it.is_public) == wanted);
        let entry = known.and_then(|at| self.servers.remove(at)).unwrap_or_else(|| {
            let owned =
                issuer.owned().into_iter().find(|(name, _)| Name::includes_host(name, &host));
            let identity = owned.map_or_else(
                || issuer.identity(&[Name::Host(host.clone())]),
                |(_, identity)| identity,
            );
            let server = match is_public {
                true => Server::public(identity, protocols),
                false => Server::new(identity, Vec::new(), protocols, issuer.anchors()),
            };
            HostServer { host, protocols, is_public, server, anchors: issuer.anchors().into() }
        });
        let mut session = entry.server.accept(issuer.random());
        session.trust([entry.anchors.clone(), regions.clone()].into(), date);
        self.servers.push_back(entry);
        self.servers.drain(..self.servers.len().saturating_sub(SERVERS_MAX));
        // The step that answers the ClientHello is left for a later turn.
        let mut rest = &hello[session.receive(&hello)..];
        if !rest.is_empty() {
            rest = &rest[session.feed(rest).ok()?..];
        }
        if !rest.is_empty() {
            return None;
        }
        self.regions.insert(socket, regions);
        Some(session)
    }

    /// Identifies the peer of a connection whose handshake is over.
    pub fn conclude(
        &mut self,
        socket: StreamId,
        chain: &[Certificate],
        voucher: Option<&Voucher>,
        issuer: &mut Issuer,
    ) {
        let Some(regions) = self.regions.remove(&socket) else { return };
        let names = chain.first().map(Certificate::names).unwrap_or_default();
        let is_vouched_by = |anchors: &[Certificate]| {
            voucher.is_some_and(|it| anchors.iter().any(|one| one.fingerprint() == it.authority))
        };
        let peer = match &names[..] {
            [Name::Uri(uri)] => match uri.strip_prefix(&issuer.uri(SERVICE_PATH)).map(str::parse) {
                Some(Ok(name)) if is_vouched_by(issuer.anchors()) => Peer::Service(name),
                _ if is_of_proxy(uri) && is_vouched_by(&regions) => Peer::Region,
                _ => Peer::Stranger,
            },
            _ => Peer::Stranger,
        };
        self.known.insert(socket, peer);
    }

    /// The session for a connection that a service opens.
    pub fn connect(
        &mut self,
        callee: &Callee,
        protocols: &'static [&'static str],
        issuer: &mut Issuer,
        date: u64,
    ) -> Option<Session> {
        let (anchors, server) = match callee {
            Callee::Service(name) => {
                let uri = issuer.uri(&[SERVICE_PATH, name.as_str()].concat());
                // The name of a service may look like a number, which is no host name.
                let host = [name.as_str(), ".coterie.internal"].concat();
                (issuer.anchors().into(), Expected { host, uri: Some(uri) })
            }
            Callee::Region(host, anchors) => {
                (anchors.clone(), Expected { host: (*host).into(), uri: None })
            }
            Callee::Host(host) => {
                let client = Client { anchors: issuer.server_anchors(), identity: None, protocols };
                let server = Expected { host: host.clone(), uri: None };
                return client.connect_public(server, date, issuer.random()).ok();
            }
        };
        let own =
            self.proxy.get_or_insert_with(|| issuer.identity(&[Name::Uri(issuer.uri(PROXY_PATH))]));
        Client { anchors, identity: Some(own.clone()), protocols }
            .connect(server, date, issuer.random())
            .ok()
    }
}

/// Whether a URI names the proxies of any trust domain. A service may be called `proxy` too.
fn is_of_proxy(uri: &str) -> bool {
    let domain = uri.strip_prefix("spiffe://").and_then(|it| it.strip_suffix(PROXY_PATH));
    domain.is_some_and(|it| !it.contains('/'))
}
