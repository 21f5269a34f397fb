//! The service's side of its shards: sends them what they lack, and takes their reports.

use alloc::vec::Vec;
use core::mem::take;
use core::net::SocketAddrV4;

use base::{Duration, Instant};
use mesh::config::Name;
use proxy::{Status, Usage};
use service::{Effect, Letter, StreamId, Streams, Window};
use shell::Listing;

use super::{CATCHING_UP, MeshService};
use crate::detours::Detours;
use crate::letters::{Load, Orders, Report, Settings};
use crate::network::Tcp;

/// When to look again whether a shard has taken a letter.
const RETRY_AFTER: Duration = Duration::from_millis(1);
/// A shard that traces requests gets the node's samplers at this interval.
const SAMPLERS_EVERY: Duration = Duration::from_millis(200);

/// What the service knows about the shard on one worker.
pub(super) struct Member {
    window: Window,
    /// What the shard has been told.
    settings: Settings,
    retired: Vec<SocketAddrV4>,
    lacks_samplers: bool,
    samplers_at: Instant,
    pub(super) detours: Detours,
    load: Load,
}

impl Default for Member {
    fn default() -> Member {
        Member {
            window: Window::new(Window::LETTERS),
            settings: Settings::default(),
            retired: Vec::new(),
            lacks_samplers: false,
            samplers_at: Instant::ORIGIN,
            detours: Detours::default(),
            load: Load::default(),
        }
    }
}

impl MeshService {
    /// Takes a report of the shard on a processor.
    #[inline(never)]
    pub(super) fn handle_letter(&mut self, processor: usize, letter: Letter, now: Instant) {
        let Report { mesh, load, spans, shortages, is_waiting, segments } = letter.open();
        let member = &mut self.shards[processor - 1];
        member.load = load;
        member.detours.handle_segments(segments, now);
        if !spans.is_empty() && member.samplers_at <= now {
            member.samplers_at = now + SAMPLERS_EVERY;
            member.lacks_samplers = true;
        }
        self.has_relayed = false;
        self.mesh_mut().handle_report(processor - 1, mesh, now);
        self.director.adopt_spans(spans, now);
        for (service, resource) in shortages {
            self.note_proxy_shortage(service, resource, now);
        }
        self.collect_shortages(now);
        if is_waiting && !self.freshness.may_relay() && self.freshness.begin_read() {
            self.effects.push_back(Effect::Read(CATCHING_UP));
        }
        self.count_second(now);
    }

    /// No shard sends further requests on its current connections to an address.
    pub(super) fn retire_in_shards(&mut self, address: SocketAddrV4) {
        for member in self.shards.iter_mut().filter(|it| !it.retired.contains(&address)) {
            member.retired.push(address);
        }
    }

    /// The settings that a shard should have. It relays once it has all of a fresh registry.
    fn settings_of(&self, shard: usize) -> Settings {
        let is_ready = self.freshness.may_relay() && !self.mesh().is_ahead_of(shard);
        Settings { may_relay: is_ready || self.shards[shard].settings.may_relay, ..self.settings }
    }

    fn has_orders(&self, shard: usize) -> bool {
        let member = &self.shards[shard];
        self.mesh().has_update(shard)
            || member.detours.has_segments()
            || member.lacks_samplers
            || !member.retired.is_empty()
            || member.settings != self.settings_of(shard)
    }

    /// The next letter for a shard.
    #[inline(never)]
    pub(super) fn poll_orders(&mut self) -> Option<Effect> {
        let ready = (0..self.shards.len()).filter(|shard| self.has_orders(*shard));
        let (shard, permit) =
            ready.into_iter().find_map(|it| Some((it, self.shards[it].window.take()?)))?;
        let update = self.director.mesh.poll_update(shard);
        let settings = self.settings_of(shard);
        let member = &mut self.shards[shard];
        member.settings = settings;
        let orders = Orders {
            update,
            settings,
            retired: take(&mut member.retired),
            samplers: take(&mut member.lacks_samplers).then(|| self.director.samplers()),
            segments: member.detours.take_segments(),
        };
        Some(Effect::Shards(shard + 1, Letter::new(orders, permit)))
    }

    /// When to try again, after [`MeshService::poll_orders`] has found no room.
    pub(super) fn orders_timeout(&self, now: Instant) -> Option<Instant> {
        (0..self.shards.len()).any(|shard| self.has_orders(shard)).then_some(now + RETRY_AFTER)
    }

    /// When the detours of any shard need a turn.
    #[inline]
    pub(super) fn detours_timeout(&self) -> Option<Instant> {
        self.shards.iter().filter_map(|it| it.detours.poll_timeout()).min()
    }

    /// Passes news of a connection to the detours of each shard, until one of them has the connection.
    #[inline]
    pub(super) fn tell_detours(&mut self, id: StreamId, tell: fn(&mut Detours, StreamId) -> bool) {
        _ = self.shards.iter_mut().any(|it| tell(&mut it.detours, id));
    }

    #[inline(never)]
    pub(super) fn work_on_detours(&mut self, streams: &mut dyn Streams, now: Instant) {
        for Member { detours, .. } in &mut self.shards {
            detours.open(&mut Tcp { streams, callees: &self.callees, detoured: None }, now);
            detours.work(streams, now);
        }
    }

    /// The sums over all proxies of the node.
    pub(super) fn proxy_status(&self) -> Status {
        self.shards.iter().fold(self.proxy.status(), |sum, it| sum + it.load.status)
    }

    /// The memory that all proxies of the node may use.
    pub(super) fn limit_bytes(&self) -> usize {
        self.shards.iter().fold(self.budget.limit_bytes, |sum, it| sum + it.load.limit_bytes)
    }

    /// What a service has of all proxies of the node.
    pub(super) fn usage_of(&self, service: &Name) -> Usage {
        let own = self.mesh().tenant_of(service.as_str()).map(|it| self.proxy.usage(it));
        let of_shards =
            self.shards.iter().flat_map(|it| &it.load.usage).filter(|(name, _)| name == service);
        of_shards.fold(own.unwrap_or_default(), |sum, (_, usage)| sum + *usage)
    }

    /// The requests that the proxy on each processor has served.
    pub(super) fn requests_by_processor(&self) -> Vec<u64> {
        let of_shards = (0..self.shards.len()).map(|shard| self.mesh().shard_status(shard).1);
        let own = self.mesh().counters().requests - of_shards.clone().sum::<u64>();
        [own].into_iter().chain(of_shards).collect()
    }

    /// One row for the proxy of each processor.
    pub(super) fn list_shards(&self) -> Listing {
        let mut listing = Listing::new(&[
            "processor",
            "version",
            "client_connections",
            "in_progress",
            "requests",
        ]);
        let own = (self.mesh().version(), self.proxy.status());
        let others = self
            .shards
            .iter()
            .enumerate()
            .map(|(shard, it)| (self.mesh().shard_status(shard).0, it.load.status));
        let rows = [own].into_iter().chain(others).zip(self.requests_by_processor());
        for (processor, ((version, status), requests)) in rows.enumerate() {
            let Status { client_connections: clients, requests: in_progress, .. } = status;
            listing.push([
                processor.into(),
                version.into(),
                clients.into(),
                in_progress.into(),
                requests.into(),
            ]);
        }
        listing
    }
}
