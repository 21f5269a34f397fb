//! The event loop's work on a worker: frames and parcels go in, and frames and parcels come out.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::{Duration, Instant, Prng};
use net::addresses::Mac;
use net::host::{self, HostStack};
use netio::{FlowKey, FlowTable, NetStatistics};
use pool::{Frame, Pool};
use service::{NetworkEvent, ShardStart, Window};
use telemetry::{Probe, TraceBudget, Tracing};
use traffic::{Flow, note_flow};

use crate::owners::Owners;
use crate::parcel::{self, Content, NOTICES_MAX, Orders, Report, TRANSMITTED_MAX};
use crate::sockets::Sockets;
use crate::{Figures, Parcel, Plan};

/// The figures of a shard with traffic are reported at this interval.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// When to look again whether there is room for frames. Nothing tells a shard of that.
const RETRY_AFTER: Duration = Duration::from_micros(200);
/// The service gets so many turns in one call. A request to a container needs two.
const TURNS_MAX: usize = 3;
/// The stack leaves so many buffers for replies that belong to no connection.
const SPARE_BUFFERS: usize = 8;

/// An action for the caller.
#[derive(Debug)]
pub enum Output {
    /// Send a frame with the shard's own queue pair.
    Transmit(Frame),
    /// Deliver a parcel to the processor with this number, after the earlier ones.
    Parcel(usize, Parcel),
}

/// The part of a node's network that one worker serves.
pub struct Shard {
    processor: usize,
    owners: Owners,
    pool: Pool,
    sockets: Sockets,
    service: Box<dyn service::Shard>,
    probe: Probe,
    /// Whether the node has begun to serve.
    is_set_up: bool,
    has_queue: bool,
    is_shaped: bool,
    /// How many frames the own queue pair accepts.
    queue_room: usize,
    /// For received frames, by their owner.
    passing: Vec<Window>,
    transmitting: Window,
    reporting: Window,
    flows: FlowTable,
    figures: Figures,
    /// Set while the first processor lacks the latest figures.
    report_at: Option<Instant>,
    outputs: VecDeque<Output>,
}

impl Shard {
    /// Starts a shard. It serves nobody before the first processor has sent its first parcel.
    ///
    /// # Panics
    /// If the service has no shards.
    pub fn new(plan: Plan, now: Instant) -> Shard {
        let Plan { processor, layout, owners, mac, pool, has_queue, context } = plan;
        let mut prng = Prng::new(context.seed);
        let config = host::Config {
            mac: Mac::from_bytes(&mac),
            address: Ipv4Addr::UNSPECIFIED,
            prefix: 32,
            gateway: None,
            ports: Vec::new(),
            mtu: base::limits::IPV4_MTU_MIN.into(),
        };
        let mut stack = HostStack::new(config, pool.clone(), prng.next_u64(), now);
        stack.set_ownership(owners.ownership(processor));
        let probe = Probe::new(
            context.node,
            &Tracing::default(),
            &TraceBudget::OPENING,
            None,
            prng.next_u64(),
            0,
            now,
        );
        let service = context.service.start_shard.expect("the service has shards")(ShardStart {
            id: context.node.1,
            region: context.region.clone(),
            zone: context.zone.clone(),
            buffer_bytes: layout.budget.service_bytes,
            probe: probe.clone(),
            seed: prng.next_u64(),
        });
        Shard {
            processor,
            owners,
            pool,
            sockets: Sockets::new(stack, layout.budget, &context, now),
            service,
            probe,
            is_set_up: false,
            has_queue,
            is_shaped: false,
            queue_room: usize::MAX,
            passing: (0..=layout.workers)
                .map(|_| parcel::window_for_frames(&layout, processor))
                .collect(),
            transmitting: Window::new(TRANSMITTED_MAX),
            reporting: Window::new(NOTICES_MAX),
            flows: FlowTable::new([prng.next_u64(), prng.next_u64()], netio::limits::FLOW_IDLE_NS),
            figures: Figures::default(),
            report_at: None,
            outputs: VecDeque::new(),
        }
    }

    /// Takes a frame from the shard's own queue pair. [`Shard::work`] must follow.
    pub fn handle_frame(&mut self, frame: Frame, now: Instant) {
        let flow = FlowKey::of_frame(&frame);
        let owner = self.owners.of_frame(&frame, flow.as_ref());
        if owner == self.processor {
            return self.receive(frame, flow, now);
        }
        self.outdate_figures(now);
        match self.passing[owner].take() {
            Some(permit) => {
                self.figures.passed += 1;
                self.outputs
                    .push_back(Output::Parcel(owner, Parcel(Content::Received(frame, permit))));
            }
            None => self.figures.dropped += 1,
        }
    }

    /// Takes a parcel from another processor. [`Shard::work`] must follow.
    pub fn handle_parcel(&mut self, Parcel(content): Parcel, now: Instant) {
        match content {
            Content::Received(frame, _) => {
                let flow = FlowKey::of_frame(&frame);
                self.receive(frame, flow, now);
            }
            Content::Orders(orders) => self.obey(*orders, now),
            Content::Letter(letter) => self.service.handle_letter(letter, now),
            Content::Transmitted(..) | Content::Report(_) => {
                unreachable!("they are for the first processor")
            }
        }
    }

    fn receive(&mut self, frame: Frame, flow: Option<FlowKey>, now: Instant) {
        if self.is_set_up {
            note_flow(&mut self.flows, flow.as_ref(), frame.len(), now);
            self.outdate_figures(now);
            self.sockets.stack.handle_frame(frame, now);
        }
    }

    fn obey(&mut self, Orders { setup, issuer, frames, .. }: Orders, now: Instant) {
        if let Some(setup) = setup {
            self.is_set_up = true;
            self.is_shaped = setup.is_shaped;
            self.sockets.stack.follow(&setup.addressing, now);
            self.sockets.stack.set_other_ports(setup.ports);
            self.sockets.reserved_hosts = setup.reserved_hosts;
            self.sockets.sessions.origin_date = setup.origin_unix_minutes * 60;
            if self.probe.get().sampling() != setup.sampling {
                self.probe.get().set_sampling(setup.sampling);
            }
        }
        if let Some(issuer) = issuer {
            self.sockets.sessions.set_issuer(issuer);
        }
        for bytes in frames {
            let Some(mut frame) = self.pool.allocate_frame() else { break };
            frame.append(bytes.len()).copy_from_slice(&bytes);
            self.sockets.stack.handle_frame(frame, now);
        }
    }

    /// Sets how many frames the own queue pair accepts now, and its counters. Without a call, there is no
    /// limit.
    pub fn handle_queue(&mut self, room: usize, statistics: NetStatistics) {
        self.queue_room = room;
        self.figures.queue = Some(statistics);
    }

    /// Records that the processor has worked for the shard for so long.
    pub fn handle_iteration(&mut self, took: Duration) {
        self.figures.busy = self.figures.busy + took;
    }

    /// Does a bounded part of what the inputs and the time lead to. Take all outputs afterwards.
    pub fn work(&mut self, now: Instant) {
        self.sockets.now = now;
        self.sockets.serve(&mut *self.service);
        for _ in 0..TURNS_MAX {
            self.sockets.serve_local(&mut *self.service);
            if !self.service.wants_relay(now) {
                break;
            }
            self.service.handle_network(NetworkEvent::Relay(&mut self.sockets), now);
        }
        self.transmit(now);
        if let Some(letter) = self.service.poll_letter(now) {
            self.outputs.push_back(Output::Parcel(0, Parcel(Content::Letter(letter))));
        }
        if self.report_at.is_some_and(|at| at <= now) {
            self.report(now);
        }
    }

    fn transmit(&mut self, now: Instant) {
        let is_direct = self.has_queue && !self.is_shaped;
        let room = if is_direct { self.queue_room } else { self.transmitting.room() };
        let room = room.min(self.pool.free().saturating_sub(SPARE_BUFFERS));
        self.sockets.stack.set_room(|_| room);
        self.sockets.stack.flush(now);
        while let Some(frame) = self.sockets.stack.poll_transmit() {
            note_flow(&mut self.flows, FlowKey::of_frame(&frame).as_ref(), frame.len(), now);
            self.outdate_figures(now);
            if is_direct {
                self.outputs.push_back(Output::Transmit(frame));
            } else if let Some(permit) = self.transmitting.take() {
                self.outputs
                    .push_back(Output::Parcel(0, Parcel(Content::Transmitted(frame, permit))));
            } else {
                // Only a reply that belongs to no connection exceeds the room.
                self.figures.dropped += 1;
            }
        }
    }

    fn outdate_figures(&mut self, now: Instant) {
        self.report_at.get_or_insert(now + REPORT_EVERY);
    }

    fn report(&mut self, now: Instant) {
        let Some(permit) = self.reporting.take() else {
            self.report_at = Some(now + REPORT_EVERY);
            return;
        };
        self.flows.handle_timeout(now.as_nanos());
        let report = Report {
            figures: self.sockets.complete(self.figures),
            flows: self.flows.iter().map(|flow| Flow::new(self.processor, flow)).collect(),
            failures: core::mem::take(&mut self.sockets.sessions.failures),
            _permit: permit,
        };
        self.report_at = None;
        self.outputs.push_back(Output::Parcel(0, Parcel(Content::Report(Box::new(report)))));
    }

    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When to call [`Shard::work`] without any input. A shard without connections has no timers.
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let retry = self.sockets.stack.is_short_of_room().then_some(now + RETRY_AFTER);
        Instant::earliest([
            retry,
            self.sockets.poll_timeout(now),
            self.service.poll_timeout(now),
            self.report_at,
        ])
    }

    /// Checks the invariants of the service's shard.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    pub fn check_invariants(&self) {
        self.service.check_invariants();
    }
}
