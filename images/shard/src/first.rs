//! The shards, as the first processor sees them.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::{replace, take};

use base::{Duration, Instant};
use net::host::{Ownership, concerns_all_stacks};
use netio::FlowKey;
use pool::{Frame, Pool};
use security::Issuer;
use service::{Letter, Permit, Window};
use traffic::Flow;

use crate::owners::Owners;
use crate::parcel::{self, Content, NOTICES_MAX, Orders, Report};
use crate::{Figures, Layout, Parcel, Plan, Setup};

/// When to try again to send orders to a shard that has not taken the last ones.
const RETRY_AFTER: Duration = Duration::from_millis(5);
/// So many frames that concern all stacks wait for a shard. Whoever needs a further one asks again.
const COPIES_MAX: usize = 64;
/// Replies of ARP and reports of ICMP have all that counts in so many bytes.
const COPY_MAX_BYTES: usize = 600;

/// What a machine has for its shards.
#[derive(Debug)]
pub struct Sharding {
    /// Where they run.
    pub layout: Layout,
    /// The packet buffers of each worker's shard.
    pub pools: Vec<Pool>,
    /// Whether each has its own queue pair of the NIC.
    pub has_queues: bool,
}

/// What a parcel brings for the rest of the node.
#[derive(Debug)]
pub enum Delivery {
    /// A received frame.
    Frame(Frame),
    /// A letter for the service.
    Letter(Letter),
    /// News of a shard's connections.
    Trouble {
        /// Whether it has refused clients.
        has_rejected: bool,
        /// Whether it has closed connections because TLS had no memory.
        has_evicted: bool,
        /// The lines for the log about handshakes that have failed.
        failures: Vec<String>,
    },
}

#[derive(Debug)]
struct Member {
    frames: Window,
    orders: Window,
    lacks_setup: bool,
    /// The revision of its issuer, if it has one.
    issuer: Option<u64>,
    copies: Vec<Vec<u8>>,
    figures: Figures,
    flows: Vec<Flow>,
}

/// All shards on workers.
#[derive(Debug)]
pub struct Shards {
    layout: Layout,
    owners: Owners,
    /// That of processor 1 comes first.
    members: Vec<Member>,
    /// The plans, until their processors take them.
    plans: Vec<Plan>,
    setup: Option<Setup>,
    /// Set while a shard lacks orders.
    retry_at: Option<Instant>,
    parcels: VecDeque<(usize, Parcel)>,
    /// The frames of shards that wait for room in the node's queues.
    outgoing: VecDeque<(Frame, Permit)>,
    own: Figures,
}

impl Shards {
    /// Plans the shards of a NIC with this MAC address. Only the first processor listens on the `unsharded`
    /// ports. `context` is called once for each shard.
    pub fn new(
        Sharding { layout, pools, has_queues }: Sharding,
        mac: [u8; 6],
        unsharded: Vec<u16>,
        mut context: impl FnMut() -> crate::Context,
    ) -> Shards {
        let owners = Owners::new(&layout, mac, unsharded);
        let plan = |(processor, pool)| Plan {
            processor,
            layout,
            owners: owners.clone(),
            mac,
            pool,
            has_queue: has_queues,
            context: context(),
        };
        let member = |_| Member {
            frames: parcel::window_for_frames(&layout, 0),
            orders: Window::new(NOTICES_MAX),
            lacks_setup: false,
            issuer: None,
            copies: Vec::new(),
            figures: Figures { queue: has_queues.then(Default::default), ..Figures::default() },
            flows: Vec::new(),
        };
        Shards {
            layout,
            plans: (1..).zip(pools).map(plan).collect(),
            members: (0..layout.workers).map(member).collect(),
            owners,
            setup: None,
            retry_at: None,
            parcels: VecDeque::new(),
            outgoing: VecDeque::new(),
            own: Figures::default(),
        }
    }

    /// What each shard is made of, from processor 1 on. Only the first call returns any.
    pub fn take_plans(&mut self) -> Vec<Plan> {
        take(&mut self.plans)
    }

    /// Where the shards run.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// For the stack of the first processor.
    pub fn ownership(&self) -> Ownership {
        self.owners.ownership(0)
    }

    /// Passes a received frame to its shard, or returns it if it belongs to the first processor.
    pub fn steer(&mut self, frame: Frame, now: Instant) -> Option<Frame> {
        let flow = FlowKey::of_frame(&frame);
        let owner @ 1.. = self.owners.of_frame(&frame, flow.as_ref()) else {
            if flow.is_none_or(|it| it.ports.is_none()) && concerns_all_stacks(&frame) {
                self.copy_to_all(&frame[..frame.len().min(COPY_MAX_BYTES)], now);
            }
            return Some(frame);
        };
        match self.members[owner - 1].frames.take() {
            Some(permit) => {
                self.own.passed += 1;
                self.parcels.push_back((owner, Parcel(Content::Received(frame, permit))));
            }
            // Waiting would delay all other frames of the queue, including heartbeats.
            None => self.own.dropped += 1,
        }
        None
    }

    fn copy_to_all(&mut self, frame: &[u8], now: Instant) {
        for member in self.members.iter_mut().filter(|it| it.copies.len() < COPIES_MAX) {
            member.copies.push(frame.into());
        }
        self.retry_at = Some(now);
    }

    /// What the shards have last been given, or will be.
    pub fn setup(&self) -> Option<&Setup> {
        self.setup.as_ref()
    }

    /// Sends the shards what they lack. The setup is `None` if it has not changed.
    pub fn give_orders(
        &mut self,
        setup: Option<Setup>,
        mut issuer: Option<&mut Issuer>,
        now: Instant,
    ) {
        if setup.is_some() && setup != self.setup {
            self.setup = setup;
            self.members.iter_mut().for_each(|it| it.lacks_setup = true);
        }
        self.retry_at = None;
        let revision = issuer.as_ref().map(|it| it.revision());
        for (processor, member) in (1..).zip(&mut self.members) {
            if !member.lacks_setup && member.issuer == revision && member.copies.is_empty() {
                continue;
            }
            let Some(permit) = member.orders.take() else {
                self.retry_at = Some(now + RETRY_AFTER);
                continue;
            };
            let lacks_issuer = replace(&mut member.issuer, revision) != revision;
            let orders = Orders {
                setup: take(&mut member.lacks_setup).then(|| self.setup.clone()).flatten(),
                issuer: issuer.as_deref_mut().filter(|_| lacks_issuer).map(Issuer::fork),
                frames: take(&mut member.copies),
                _permit: permit,
            };
            self.parcels.push_back((processor, Parcel(Content::Orders(Box::new(orders)))));
        }
    }

    /// When to call [`Shards::give_orders`] although nothing has changed.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Sends a letter of the service to its shard on a processor.
    pub fn post(&mut self, processor: usize, letter: Letter) {
        self.parcels.push_back((processor, Parcel(Content::Letter(letter))));
    }

    /// The next parcel, and the processor that it is for.
    pub fn poll_parcel(&mut self) -> Option<(usize, Parcel)> {
        self.parcels.pop_front()
    }

    /// Takes a parcel from the shard on a processor.
    pub fn handle_parcel(&mut self, from: usize, Parcel(content): Parcel) -> Option<Delivery> {
        match content {
            Content::Received(frame, _) => return Some(Delivery::Frame(frame)),
            Content::Letter(letter) => return Some(Delivery::Letter(letter)),
            Content::Report(report) => return Some(self.members[from - 1].handle_report(*report)),
            Content::Transmitted(frame, permit) => self.outgoing.push_back((frame, permit)),
            Content::Orders(_) => unreachable!("only the first processor gives orders"),
        }
        None
    }

    /// The next frame that a shard sends through the first processor.
    pub fn poll_transmit(&mut self) -> Option<Frame> {
        self.outgoing.pop_front().map(|(frame, _)| frame)
    }

    /// What a processor has done. Those of shards are up to half a second old, and that of the first only
    /// has the frames that were not its own.
    pub fn figures(&self, processor: usize) -> Option<&Figures> {
        let Some(index) = processor.checked_sub(1) else { return Some(&self.own) };
        self.members.get(index).map(|it| &it.figures)
    }

    /// The figures of all workers.
    pub fn all_figures(&self) -> impl Iterator<Item = &Figures> {
        self.members.iter().map(|it| &it.figures)
    }

    /// The active flows of a worker.
    pub fn flows(&self, processor: usize, now: Instant) -> impl Iterator<Item = Flow> {
        let member = processor.checked_sub(1).and_then(|index| self.members.get(index));
        member.into_iter().flat_map(|it| &it.flows).copied().filter(move |it| it.is_active(now))
    }
}

impl Member {
    fn handle_report(&mut self, Report { figures, flows, failures, .. }: Report) -> Delivery {
        let before = replace(&mut self.figures, figures);
        self.flows = flows;
        Delivery::Trouble {
            has_rejected: figures.rejected > before.rejected,
            has_evicted: figures.evicted > before.evicted,
            failures,
        }
    }
}
