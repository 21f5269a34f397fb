//! Issues the certificates of a node when they are needed, so that none is ever stored or expires.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use core::ops::{Range, RangeInclusive};

use crypto::{Random, SealingKey};
use tls::{Authority, Certificate, Identity, Key, Name};

use crate::State;

/// A name that every node has, for clients that reach it by an address that it does not know.
pub const NODE_HOST: &str = "node.coterie.internal";

/// The path in the SPIFFE name of a node's proxy.
pub const PROXY_PATH: &str = "/proxy";
/// The beginning of the path in the SPIFFE name of a service, which the service's name follows.
pub const SERVICE_PATH: &str = "/service/";

// All dates and durations here are in seconds.
const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// A node's certificate is valid for this long, and is replaced after half of that time.
const LIFETIME: u64 = 30 * DAY;
/// A node's certificate is valid from this long before its issue, for clients whose clocks are behind.
const BACKDATED: u64 = DAY;
/// A clock that is further ahead than a century lengthens no certificate further.
const AHEAD_MAX: u64 = 36_500 * DAY;

/// The certificate authority on one node.
#[derive(Debug)]
pub struct Issuer {
    key: SealingKey,
    random: Random,
    state: Arc<State>,
    /// Derived at the first use, which takes milliseconds. Invariant: it belongs to `key` and to the
    /// authorities in `state`.
    derived: Option<Derived>,
    /// The current period: while the date is in this range, the issued certificates need no replacement.
    fresh: Range<u64>,
    /// How far the clocks of the members are from the cluster's date.
    spread: Spread,
    /// Counts the changes that [forks](Issuer::fork) have to follow.
    revision: u64,
}

/// How far some clocks are from a date, in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Spread {
    /// The distance to the earliest clock.
    pub behind: u64,
    /// The distance to the latest clock.
    pub ahead: u64,
}

/// The keys and certificates that are expensive to compute.
#[derive(Debug)]
struct Derived {
    authority: Authority,
    /// During a rotation: the certificate by which clients of the previous authority trust the current one.
    endorsement: Option<Certificate>,
    /// The key of all certificates of this node.
    own: Key,
    /// The certificates of the authorities, once somebody has asked for them.
    anchors: Option<Vec<Certificate>>,
}

/// A certificate that has yet to be signed, which takes milliseconds. Any processor can do that.
#[derive(Clone, Debug)]
pub struct Draft {
    authority: Authority,
    endorsement: Option<Certificate>,
    key: Key,
    names: Vec<Name>,
    /// In seconds since 1970.
    validity: RangeInclusive<u64>,
}

impl Draft {
    /// Signs the certificate, and returns its chain.
    pub(crate) fn sign(&self) -> Vec<Certificate> {
        let leaf = self.authority.issue(&self.key, &self.names, &self.validity);
        [leaf].into_iter().chain(self.endorsement.clone()).collect()
    }

    /// Signs the certificate, and returns its chain and its key in PEM.
    pub fn sign_as_pem(&self) -> String {
        self.sign().iter().map(Certificate::to_pem).collect::<String>() + &self.key.to_pem()
    }
}

impl Issuer {
    /// An issuer for the initial state.
    pub fn new(key: SealingKey, random: Random) -> Issuer {
        Issuer {
            key,
            random,
            state: Arc::default(),
            derived: None,
            fresh: 0..0,
            spread: Spread::default(),
            revision: 0,
        }
    }

    /// Lets the node's certificates be valid by the clock of every member. The majority may be wrong, and
    /// then clients agree with a member that the cluster overrules.
    pub fn set_spread(&mut self, Spread { behind, ahead }: Spread) {
        // The measurements vary, and the certificates have a margin.
        let days = |seconds: u64| seconds.saturating_add(DAY / 2) / DAY * DAY;
        let spread = Spread { behind: days(behind), ahead: days(ahead) };
        if core::mem::replace(&mut self.spread, spread) != spread {
            self.end_period();
        }
    }

    /// Follows a change of the replicated state. New authorities or certificates end the current period.
    pub fn set_state(&mut self, state: &Arc<State>) {
        if state.authorities != self.state.authorities {
            self.derived = None;
            self.end_period();
        } else if state.certificates != self.state.certificates
            || state.additions != self.state.additions
        {
            self.end_period();
        }
        self.state = state.clone();
    }

    /// Replaces the node's sealing key, which ends the current period.
    pub fn set_key(&mut self, key: &SealingKey) {
        self.key = key.clone();
        self.derived = None;
        self.end_period();
    }

    fn end_period(&mut self) {
        self.fresh = 0..0;
        self.revision += 1;
    }

    /// Changes whenever a [fork](Issuer::fork) has to be replaced.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// An issuer for another processor, with a key and random numbers of its own.
    pub fn fork(&mut self) -> Issuer {
        let fork = Issuer::new(self.key.clone(), self.random.fork());
        Issuer { state: self.state.clone(), spread: self.spread, ..fork }
    }

    /// Mixes new bits into the issuer's random generator.
    pub fn reseed(&mut self, bits: &[u8]) {
        self.random.reseed(bits);
        self.revision += 1;
    }

    /// Forks a random generator for a connection.
    pub fn random(&mut self) -> Random {
        self.random.fork()
    }

    /// Begins a new period if the date, in seconds since 1970, is outside the current one. Returns whether it
    /// has, in which case the caller must replace all identities that it got from the issuer.
    pub fn begins_period(&mut self, unix_seconds: u64) -> bool {
        let is_over = !self.fresh.contains(&unix_seconds);
        if is_over {
            self.fresh = unix_seconds.saturating_sub(BACKDATED / 2)
                ..unix_seconds.saturating_add(LIFETIME / 2);
        }
        is_over
    }

    fn derived(&mut self) -> &mut Derived {
        self.derived.get_or_insert_with(|| {
            let (authority, previous) = self.state.authorities.derive(&self.key);
            let endorsement = previous.map(|it| it.endorse(&authority));
            Derived {
                authority,
                endorsement,
                own: Key::of_secret(self.random.bytes()),
                anchors: None,
            }
        })
    }

    /// An identity of this node with these names, for the current period. Its first handshake signs it.
    pub fn identity(&mut self, names: &[Name]) -> Identity {
        let own = self.derived().own.clone();
        let end = self.fresh.end;
        let first = end.saturating_sub(LIFETIME / 2 + BACKDATED).saturating_sub(self.spread.behind);
        let last =
            end.saturating_add(LIFETIME / 2).saturating_add(self.spread.ahead.min(AHEAD_MAX));
        let draft = self.draft(own.clone(), names.into(), first..=last);
        Identity::deferred(move || draft.sign(), own)
    }

    /// The host names and addresses that the owner has given to all nodes.
    pub fn host_names(&self) -> &[String] {
        &self.state.additions.host_names
    }

    /// The certificates of the authorities that the owner trusts for outside servers.
    pub fn server_anchors(&self) -> Vec<Certificate> {
        let authorities = &self.state.additions.server_authorities;
        authorities.iter().flat_map(|it| &it.certificates).cloned().collect()
    }

    /// The SPIFFE name with this path.
    pub fn uri(&self, path: &str) -> String {
        alloc::format!(
            "spiffe://coterie-{:.16}{path}",
            alloc::format!("{}", self.state.authorities.domain(&self.key))
        )
    }

    /// The certificate of a new key for a service, valid for a day from this date.
    pub fn draft_for(&mut self, service: &base::Name, unix_seconds: u64) -> Draft {
        let uri = self.uri(&[SERVICE_PATH, service.as_str()].concat());
        let validity = unix_seconds.saturating_sub(HOUR)..=unix_seconds.saturating_add(DAY);
        let key = Key::of_secret(self.random.bytes());
        self.draft(key, [Name::Uri(uri)].into(), validity)
    }

    /// The certificate for a key, valid for these seconds since 1970.
    pub(crate) fn draft(
        &mut self,
        key: Key,
        names: Vec<Name>,
        validity: RangeInclusive<u64>,
    ) -> Draft {
        let Derived { authority, endorsement, .. } = self.derived();
        let (authority, endorsement) = (authority.clone(), endorsement.clone());
        Draft { authority, endorsement, key, names, validity }
    }

    /// The certificates of the authorities.
    pub fn anchors(&mut self) -> &[Certificate] {
        if self.derived().anchors.is_none() {
            self.derived().anchors = Some(self.state.authorities.anchors(&self.key));
        }
        self.derived().anchors.as_deref().unwrap_or_default()
    }

    /// The owner's certificate for the first of these addresses that has one.
    pub fn owned_for(&self, addresses: &[Ipv4Addr]) -> Option<Identity> {
        let all = self.state.certificates.iter().map(|it| (it, self.state.addresses_of(it)));
        let ranked = all.filter_map(|(certificate, own)| {
            Some((addresses.iter().position(|it| own.contains(it))?, certificate))
        });
        ranked.min_by_key(|(rank, _)| *rank)?.1.open(&self.key)
    }

    /// The owner's certificates, by their host names. Names without a wildcard come first.
    pub fn owned(&self) -> Vec<(String, Identity)> {
        let mut all = Vec::new();
        for certificate in &self.state.certificates {
            let Some(identity) = certificate.open(&self.key) else { continue };
            for host in certificate.hosts().filter(|host| !Name::includes_host(host, NODE_HOST)) {
                let place = if host.starts_with('*') { all.len() } else { 0 };
                all.insert(place, (host, identity.clone()));
            }
        }
        all
    }
}
