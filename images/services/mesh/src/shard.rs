//! A shard of the mesh: a proxy with a copy of the tables, on a worker.

use alloc::format;
use alloc::vec::Vec;

use base::{Duration, Instant};
use mesh::ServiceMesh;
use mesh::balancer::Locality;
use proxy::{Proxy, Usage};
use service::{Letter, NetworkEvent, Shard, ShardStart, StreamId, Streams, Window};

use crate::callees::Callees;
use crate::detours::Detours;
use crate::letters::{Load, Orders, Report, Settings};
use crate::network::{Tcp, proxy_id};
use crate::spans::Traced;

/// What is not urgent is reported after this time, so that the first processor gets it in batches.
const REPORT_AFTER: Duration = Duration::from_millis(20);
/// So many notes are reported at once. A request makes about five.
const NOTES_AT_ONCE: usize = 512;
/// With so many notes, requests wait until the first processor has caught up.
const NOTES_MAX: usize = 2 * NOTES_AT_ONCE;
/// When to look again whether the first processor has taken a letter.
const RETRY_AFTER: Duration = Duration::from_micros(200);

pub(super) struct MeshShard {
    director: Traced,
    proxy: Proxy<Traced>,
    limit_bytes: usize,
    callees: Callees,
    detours: Detours,
    settings: Settings,
    window: Window,
    /// Set while there is something to report.
    report_at: Option<Instant>,
    /// Whether the service has been told that requests wait for the registry.
    has_asked: bool,
}

impl MeshShard {
    pub(super) fn new(
        ShardStart { id, region, zone, buffer_bytes, probe, seed }: ShardStart,
    ) -> MeshShard {
        let mesh =
            ServiceMesh::for_shard(Locality { node: id, region, zone }, seed, Instant::ORIGIN);
        MeshShard {
            director: Traced::in_shard(mesh, probe),
            proxy: Proxy::new(proxy::Config {
                memory_bytes: buffer_bytes,
                via: format!("coterie-{id}"),
            }),
            limit_bytes: buffer_bytes,
            callees: Callees::default(),
            detours: Detours::in_shard(),
            settings: Settings::default(),
            window: Window::new(Window::LETTERS),
            report_at: None,
            has_asked: false,
        }
    }

    fn may_relay(&self) -> bool {
        self.settings.may_relay && self.director.mesh.unreported().0 < NOTES_MAX
    }

    fn relay_due(&self, now: Instant) -> Option<Instant> {
        let proxy = if self.proxy.has_work() { Some(now) } else { self.proxy.poll_timeout() };
        Instant::earliest([proxy, self.detours.poll_timeout()]).filter(|_| self.may_relay())
    }

    fn relay(&mut self, streams: &mut dyn Streams, now: Instant) {
        self.detours.work(streams, now);
        self.callees.update(self.director.mesh.registry());
        let mut network =
            Tcp { streams, callees: &self.callees, detoured: Some(&mut self.detours.encrypted) };
        self.proxy.work(&mut network, &mut self.director, now);
        // The end of a request changes its label, but may leave no other news.
        self.director.relabelled().for_each(|id| _ = self.detours.handle_ready(id.other_end()));
        self.director.label_streams(streams);
        self.report_at.get_or_insert(now + REPORT_AFTER);
    }

    fn is_waiting(&self) -> bool {
        !self.settings.may_relay && self.proxy.has_work()
    }

    fn report_due(&self, now: Instant) -> Option<Instant> {
        let (notes, is_urgent) = self.director.mesh.unreported();
        let must_ask = self.is_waiting() && !self.has_asked;
        let is_due = is_urgent || notes >= NOTES_AT_ONCE || self.detours.has_segments() || must_ask;
        if is_due { Some(now) } else { self.report_at }
    }

    fn load(&self) -> Load {
        let mesh = &self.director.mesh;
        let usage = self.proxy.tenants().filter(|(_, usage)| *usage != Usage::default());
        let usage =
            usage.filter_map(|(tenant, usage)| Some((mesh.host_of(tenant)?.name.clone(), usage)));
        Load { status: self.proxy.status(), limit_bytes: self.limit_bytes, usage: usage.collect() }
    }
}

impl Shard for MeshShard {
    fn handle_letter(&mut self, letter: Letter, now: Instant) {
        let Orders { update, settings, retired, samplers, segments } = letter.open();
        if let Some(update) = update {
            self.director.mesh.follow(update, now);
            self.proxy.set_head_max_bytes(crate::head_max_bytes(&self.director.mesh));
        }
        while let Some(address) = self.director.mesh.poll_disconnect() {
            self.proxy.close_idle(address);
        }
        if settings.is_draining != self.settings.is_draining {
            self.proxy.set_draining(settings.is_draining);
        }
        self.proxy.set_date(settings.origin_unix_nanos);
        self.settings = settings;
        retired.into_iter().for_each(|address| self.proxy.stop_reusing(address));
        samplers.into_iter().for_each(|it| self.director.follow_samplers(it));
        self.detours.handle_segments(segments, now);
    }

    fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant) {
        match event {
            NetworkEvent::Accepted(stream) if stream.id().is_local() => self.detours.begin(&stream),
            NetworkEvent::Accepted(stream) => {
                if let Some((port, client)) = stream.addresses() {
                    self.proxy.handle_accepted(proxy_id(stream.id()), port, client, now);
                }
            }
            NetworkEvent::Ready(mut stream) => {
                stream.dismiss_news();
                if !(stream.id().is_local() && self.detours.handle_ready(stream.id())) {
                    self.proxy.handle_ready(proxy_id(stream.id()));
                }
            }
            NetworkEvent::Closed(id) if self.detours.handle_closed(id) => {}
            NetworkEvent::Closed(id) => self.proxy.handle_closed(proxy_id(id)),
            NetworkEvent::Relay(streams) => self.relay(streams, now),
            NetworkEvent::Datagram(_) | NetworkEvent::Configured { .. } => {}
        }
    }

    fn handle_opened(&mut self, id: StreamId, is_open: bool) {
        match is_open {
            true => self.proxy.handle_connected(proxy_id(id)),
            false => self.proxy.handle_closed(proxy_id(id)),
        }
    }

    fn wants_relay(&self, now: Instant) -> bool {
        self.relay_due(now).is_some_and(|due| due <= now)
    }

    fn poll_letter(&mut self, now: Instant) -> Option<Letter> {
        self.report_due(now).filter(|due| *due <= now)?;
        let permit = self.window.take()?;
        self.report_at = None;
        self.has_asked = self.is_waiting();
        let mut shortages = Vec::new();
        while let Some(proxy::Shortage { resource, tenant }) = self.proxy.poll_shortage() {
            shortages
                .push((self.director.mesh.host_of(tenant).map(|it| it.name.clone()), resource));
        }
        let report = Report {
            mesh: self.director.mesh.take_report(),
            load: self.load(),
            spans: self.director.take_handover(),
            shortages,
            is_waiting: self.has_asked,
            segments: self.detours.take_segments(),
        };
        Some(Letter::new(report, permit))
    }

    fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let earliest = if self.window.room() > 0 { now } else { now + RETRY_AFTER };
        Instant::earliest([self.relay_due(now), self.report_due(now).map(|due| due.max(earliest))])
    }

    fn check_invariants(&self) {
        if service::CHECKS_INVARIANTS {
            self.director.mesh.check_invariants();
            self.proxy.check_invariants();
            self.detours.check_invariants();
        }
    }
}
