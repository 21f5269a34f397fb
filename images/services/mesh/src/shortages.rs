//! What requests have recently failed for lack of.

use alloc::format;

use base::{Duration, Instant};
use mesh::config::Name;
use proxy::{Resource, Tenant};
use service::Effect;
use shell::{Listing, Value};

use super::{MeshService, SECOND};

/// A shortage is shown for as long as its warning in the node's health.
const SHOWN_FOR: Duration = Duration::from_secs(60);
/// Beyond so many shortages, the oldest is forgotten.
const KEPT_MAX: usize = 64;
const RAISE: &str = "raise this setting of the service";

pub(super) struct Shortage {
    /// `None` for the whole node.
    pub(super) service: Option<Name>,
    pub(super) resource: &'static str,
    at: Instant,
}

impl MeshService {
    #[inline]
    pub(super) fn collect_shortages(&mut self, now: Instant) {
        while let Some(proxy::Shortage { resource, tenant }) = self.proxy.poll_shortage() {
            self.note_proxy_shortage(self.name_of(tenant), resource, now);
        }
        while let Some(tenant) = self.director.mesh.poll_full() {
            self.note_shortage(self.name_of(tenant), "requests_max", RAISE, now);
        }
    }

    #[cold]
    fn name_of(&self, tenant: Tenant) -> Option<Name> {
        self.mesh().host_of(tenant).map(|host| host.name.clone())
    }

    #[cold]
    pub(super) fn note_proxy_shortage(
        &mut self,
        service: Option<Name>,
        resource: Resource,
        now: Instant,
    ) {
        let advice = match resource {
            Resource::Streams => RAISE,
            _ => "spread the clients over more nodes, or give nodes more memory",
        };
        self.note_shortage(service, resource.name(), advice, now);
    }

    #[cold]
    fn note_shortage(
        &mut self,
        service: Option<Name>,
        resource: &'static str,
        advice: &str,
        now: Instant,
    ) {
        let all = &mut self.shortages;
        match all.iter().position(|it| it.service == service && it.resource == resource) {
            Some(index) if now < all[index].at + SECOND => return,
            Some(index) => drop(all.remove(index)),
            None if all.len() == KEPT_MAX => drop(all.remove(0)),
            None => {}
        }
        let who = service.as_ref().map_or("the mesh", Name::as_str);
        let text = format!("requests for {who} fail at the limit of {resource}: {advice}");
        self.effects.push_back(Effect::Exhausted(resource, text.into()));
        all.push(Shortage { service, resource, at: now });
    }

    /// The shortages of the last minute, the latest first.
    pub(super) fn recent_shortages(&self, now: Instant) -> impl Iterator<Item = &Shortage> {
        self.shortages.iter().rev().take_while(move |it| now < it.at + SHOWN_FOR)
    }

    /// The recent shortages that concern one service, or all.
    pub(super) fn list_shortages(&self, only: Option<&Name>, now: Instant) -> Listing {
        let mut listing = Listing::new(&["service", "resource", "seconds_ago"]);
        for Shortage { service, resource, at } in self.recent_shortages(now) {
            if only.zip(service.as_ref()).is_none_or(|(only, service)| only == service) {
                let seconds = now.since(*at).as_millis() / 1_000;
                listing.push([
                    service.as_ref().map(Value::text).into(),
                    (*resource).into(),
                    seconds.into(),
                ]);
            }
        }
        listing
    }
}
