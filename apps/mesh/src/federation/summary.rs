//! What a region tells others about its own services, and the requests that fetch it.
//!
//! The summary travels in the heads of responses, in pages that follow the order of the names:
//!
//! ```text
//! GET /?after=billing HTTP/1.1            HTTP/1.1 200 OK
//! host: summary.federation.mesh           coterie-version: 17
//!                                         coterie-ttl-ms: 5000
//!                                         coterie-fingerprint: 6b86b273ff34fce19d6b804eff5a3f57
//!                                         coterie-services: cache tcp 1 100,orders http 2 200
//! ```
//!
//! A service has its protocol, and the number and the weight of its available instances. A page that is not
//! full is the last one.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Write;

use base::limits::{MESH_SERVICE_INSTANCES_MAX, MESH_SERVICES_MAX};
use base::{Duration, Instant};
use proxy::{Fields, LocalResponse, Plan, RequestHead, ResponseHead};

use super::token::{Fingerprint, Token};
use crate::balancer::Capacity;
use crate::config::{Address, Name, Protocol};

/// The host of requests for a summary. It has several labels, so no service has this name.
pub const SUMMARY_HOST: &str = "summary.federation.mesh";

/// How long other regions may use the summary of this region.
const TTL: Duration = Duration::from_secs(5);
/// The longest time for which this region uses the summary of another one.
const TTL_MAX: Duration = Duration::from_secs(30);
/// The longest wait for a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// With the longest names and numbers, so many services take a third of the largest head.
const PAGE_SERVICES: usize = 64;

const VERSION_FIELD: &str = "coterie-version";
const TTL_FIELD: &str = "coterie-ttl-ms";
const FINGERPRINT_FIELD: &str = "coterie-fingerprint";
const SERVICES_FIELD: &str = "coterie-services";
const AFTER: &str = "/?after=";
const PROTOCOLS: [(Protocol, &str); 3] =
    [(Protocol::Http, "http"), (Protocol::Http2, "http2"), (Protocol::Tcp, "tcp")];

/// A service of another region.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    pub name: Name,
    pub protocol: Protocol,
    /// The number of the service's available instances.
    pub available: u16,
    /// The total weight of the service's available instances.
    pub weight: u32,
}

/// All services of another region.
#[derive(Clone, Debug)]
pub(super) struct Summary {
    /// The version of that region's registry, at the first page.
    pub version: u64,
    /// The fingerprint of the region's token, if it has one.
    pub fingerprint: Option<Fingerprint>,
    /// When it was asked for. Its age counts from here, so that a delay does not prolong its life.
    pub asked_at: Instant,
    pub expires_at: Instant,
    /// In the order of their names.
    pub offers: Vec<Offer>,
}

impl Summary {
    /// The service with this name, if it takes HTTP requests.
    pub fn offer(&self, service: &str) -> Option<&Offer> {
        let index = self.offers.binary_search_by(|offer| offer.name.as_str().cmp(service)).ok()?;
        Some(&self.offers[index]).filter(|offer| offer.protocol != Protocol::Tcp)
    }
}

/// The name after which the page begins that a request asks for.
pub(crate) fn page_start(head: &RequestHead) -> &str {
    head.target.strip_prefix(AFTER).unwrap_or_default()
}

/// The page that begins with the first of these services.
pub(crate) fn page(
    version: u64,
    token: Option<Token>,
    services: &mut dyn Iterator<Item = (&Name, Protocol, Capacity)>,
) -> LocalResponse {
    let mut list = String::new();
    for (name, protocol, capacity) in services.take(PAGE_SERVICES) {
        let comma = if list.is_empty() { "" } else { "," };
        let word = PROTOCOLS.iter().find(|(it, _)| *it == protocol).map_or("", |(_, word)| word);
        // Writing to a string cannot fail.
        _ = write!(
            list,
            "{comma}{name} {word} {} {}",
            capacity.available, capacity.available_weight
        );
    }
    let mut fields = Fields::default();
    fields.add(VERSION_FIELD, version.to_string().as_bytes());
    fields.add(TTL_FIELD, TTL.as_millis().to_string().as_bytes());
    if let Some(token) = token {
        fields.add(FINGERPRINT_FIELD, token.fingerprint().to_string().as_bytes());
    }
    fields.add(SERVICES_FIELD, list.as_bytes());
    LocalResponse { status: 200, fields, text: String::new(), failure: None }
}

/// What has come of the request for a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// There is no valid response.
    Unanswered,
    /// Another page follows.
    Partial,
    Complete,
}

/// The fetching of one summary from one node.
#[derive(Debug)]
pub(crate) struct Poll {
    pub(super) region: Name,
    pub(crate) address: Address,
    /// The pages so far.
    pub(super) summary: Summary,
    pub(super) progress: Progress,
}

impl Poll {
    /// The limits of each of its requests.
    pub(crate) const PLAN: Plan = Plan {
        timeout: Some(PAGE_TIMEOUT),
        attempt_timeout: None,
        connect_timeout: Some(PAGE_TIMEOUT),
        idle_timeout: Some(PAGE_TIMEOUT),
        is_repeatable: true,
        hedge_after: None,
        ..Plan::UNLIMITED
    };

    pub(super) fn new(region: Name, address: Address, now: Instant) -> Poll {
        let summary = Summary {
            version: 0,
            fingerprint: None,
            asked_at: now,
            expires_at: now,
            offers: Vec::new(),
        };
        Poll { region, address, summary, progress: Progress::Unanswered }
    }

    /// The request for the next page.
    pub(crate) fn request(&self) -> RequestHead {
        let last = self.summary.offers.last().map_or("", |offer| offer.name.as_str());
        RequestHead {
            method: "GET".into(),
            authority: SUMMARY_HOST.into(),
            target: format!("{AFTER}{last}"),
            fields: Fields::default(),
        }
    }

    /// Takes the response to that request. It can be anything.
    pub(crate) fn handle_response(&mut self, head: &ResponseHead) {
        self.progress = self.add_page(head).unwrap_or(Progress::Unanswered);
    }

    fn add_page(&mut self, head: &ResponseHead) -> Option<Progress> {
        let text = |name| str::from_utf8(head.fields.get(name)?).ok();
        let version: u64 = text(VERSION_FIELD)?.parse().ok()?;
        let ttl_ms: u64 = text(TTL_FIELD)?.parse().ok()?;
        let offers = &mut self.summary.offers;
        let before = offers.len();
        let asked_at = self.summary.asked_at;
        if head.status != 200 || version < self.summary.version {
            return None;
        }
        for entry in text(SERVICES_FIELD)?.split_terminator(',') {
            let offer = parse_offer(entry)?;
            let is_full = offers.len() == MESH_SERVICES_MAX.min(before + PAGE_SERVICES);
            if is_full || offers.last().is_some_and(|last| last.name >= offer.name) {
                return None;
            }
            offers.push(offer);
        }
        let is_last = offers.len() < before + PAGE_SERVICES;
        if before == 0 {
            self.summary.version = version;
            self.summary.fingerprint =
                head.fields.get(FINGERPRINT_FIELD).and_then(Fingerprint::parse);
            self.summary.expires_at =
                asked_at + Duration::from_millis(ttl_ms.min(TTL_MAX.as_millis()));
        }
        Some(if is_last { Progress::Complete } else { Progress::Partial })
    }
}

fn parse_offer(entry: &str) -> Option<Offer> {
    let mut words = entry.split(' ');
    let name = words.next()?.parse().ok()?;
    let protocol = words.next()?;
    let (protocol, _) = *PROTOCOLS.iter().find(|(_, word)| *word == protocol)?;
    let (available, weight): (u16, u32) =
        (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let weights = u32::from(available)..=u32::from(available) * u32::from(u16::MAX);
    let is_valid = usize::from(available) <= MESH_SERVICE_INSTANCES_MAX
        && weights.contains(&weight)
        && words.next().is_none();
    is_valid.then_some(Offer { name, protocol, available, weight })
}
