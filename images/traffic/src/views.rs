//! Reports of `netio` about NICs, traffic classes and flows, for the shell and Prometheus.

use alloc::vec::Vec;
use core::cmp::Reverse;

use net::host;
use net::links::Links;
use netio::limits::FLOWS_MAX;
use netio::{
    Class, ClassStatistics, FlowStatistics, LatencyHistogram, NetStatistics, OffloadCounts,
    OffloadSet, ZeroCopyPath,
};
use pool::Pool;
use service::Nic;
use shell::{Listing, Record, Value};

use super::flow::{P50, P99};
use super::plan::ClassPlan;
use super::{Flow, Gate, Latencies, Traffic, plan};

/// The counters of the network stack on each NIC, if the node has that NIC.
pub type StackCounters = [(Nic, Option<host::Counters>); 2];

/// How many interrupts the machine has had.
#[derive(Clone, Copy, Debug)]
pub struct Interrupts {
    /// The interrupts from devices.
    pub devices: u64,
    /// The interrupts from the timer.
    pub timer: u64,
}

/// The name of a NIC's counter, and how to read it.
pub type Figure = (&'static str, fn(&NetStatistics) -> u64);

/// The counters of a NIC.
pub const FIGURES: [Figure; 17] = [
    ("received_frames", |it| it.received_frames),
    ("received_bytes", |it| it.received_bytes),
    ("sent_frames", |it| it.sent_frames),
    ("sent_bytes", |it| it.sent_bytes),
    ("dropped_bad_length", |it| it.receive_bad_length),
    ("dropped_bad_header", |it| it.receive_bad_header),
    ("dropped_bad_chain", |it| it.receive_bad_chain),
    ("dropped_unsendable", |it| it.send_refused),
    ("pool_empty", |it| it.receive_pool_empty),
    ("ring_full", |it| it.send_ring_full),
    ("kicks", |it| it.kicks),
    ("interrupts_armed", |it| it.interrupts_armed),
    ("interrupts_overtaken", |it| it.interrupts_overtaken),
    ("polls", |it| it.receive_polls),
    ("polls_empty", |it| it.receive_polls_empty),
    ("restarts", |it| it.restarts),
    ("link_changes", |it| it.link_changes),
];

/// The name of a class's counter, its description, and how to read it.
pub type ClassFigure = (&'static str, &'static str, fn(&ClassStatistics) -> u64);

/// The counters of each class.
pub const CLASS_FIGURES: [ClassFigure; 5] = [
    ("sent", "Frames sent, by traffic class.", |it| it.sent_frames),
    ("dropped", "Frames dropped because the queue was full, by traffic class.", |it| {
        it.refused_full + it.refused_long
    }),
    ("starved", "Times that a class waited too long behind others, by traffic class.", |it| {
        it.starved
    }),
    ("shaped", "Times that rate limiting delayed a frame, by traffic class.", |it| it.shaped),
    ("passed_over", "Times that a frame was overtaken by another class, by traffic class.", |it| {
        it.passed_over
    }),
];

/// The names of the NICs.
pub const NICS: [&str; 2] = ["cluster", "outside"];

impl Traffic {
    /// Both NICs with their names.
    fn gates(&self) -> impl Iterator<Item = (&'static str, &Gate)> {
        NICS.into_iter().zip([&self.cluster, &self.outside])
    }

    /// The counters of all NICs that have reported any.
    pub fn nics(&self) -> impl Iterator<Item = (&'static str, &NetStatistics)> {
        self.gates().filter_map(|(name, gate)| Some((name, &gate.nic.as_ref()?.statistics)))
    }

    /// The counters of each class, summed over both NICs, in the order of [`CLASS_FIGURES`].
    pub fn class_counts(&self) -> impl Iterator<Item = (&'static str, [u64; CLASS_FIGURES.len()])> {
        Class::all().zip(plan::CLASS).map(|(class, ClassPlan { name, .. })| {
            let both = [&self.cluster, &self.outside].map(|gate| gate.classes.statistics(class));
            (name, CLASS_FIGURES.map(|(.., figure)| both.iter().map(figure).sum()))
        })
    }

    /// Statistics of the flow table.
    pub fn flow_counts(&self) -> FlowStatistics {
        self.flows.statistics()
    }

    /// Processing time per frame.
    pub fn costs(&self) -> &Latencies {
        &self.costs
    }

    /// Durations of the iterations of the event loop that handled frames.
    pub fn turns(&self) -> &Latencies {
        &self.turns
    }

    /// Queueing time of frames for each NIC.
    pub fn waits(&self) -> impl Iterator<Item = (&'static str, &Latencies)> {
        self.gates().map(|(name, gate)| (name, &gate.waits))
    }

    /// How often each NIC has used its offloads.
    pub fn offloads_used(&self) -> impl Iterator<Item = (&'static str, [(&'static str, u64); 5])> {
        let used = |gate: &Gate| Some(used(&gate.nic.as_ref()?.offloads.used));
        self.gates().filter_map(move |(name, gate)| Some((name, used(gate)?)))
    }
}

/// `netio status`: rates and queues of the NICs, processing time per packet.
pub fn status(traffic: &Traffic, path: Option<ZeroCopyPath>, interrupts: Interrupts) -> Record {
    let present = traffic.gates().filter_map(|(name, gate)| Some((name, gate, gate.nic.as_ref()?)));
    let nics = Listing::of(present)
        .column("card", |(name, ..)| *name)
        .column("link", |(.., nic)| if nic.statistics.link_up { "up" } else { "down" })
        .column("received_per_second", |(_, gate, _)| gate.rates.received_frames)
        .column("received_gbit", |(_, gate, _)| gbit(gate.rates.received_bits))
        .column("sent_per_second", |(_, gate, _)| gate.rates.sent_frames)
        .column("sent_gbit", |(_, gate, _)| gbit(gate.rates.sent_bits))
        .column("waiting", |(_, gate, _)| gate.classes.len())
        .column("in_ring", |(.., nic)| nic.statistics.transmit_buffers)
        .column("receive_ring", |(.., nic)| nic.statistics.receive_ring)
        .column("transmit_ring", |(.., nic)| nic.statistics.transmit_ring)
        .column("wait_us_p50", |(_, gate, _)| micros(gate.waits.quantiles(), P50))
        .column("wait_us_p99", |(_, gate, _)| micros(gate.waits.quantiles(), P99))
        .build();
    let costs = traffic.costs.quantiles();
    Record::default()
        .with("path", path.map(ZeroCopyPath::name))
        .with("packet_ns_p50", costs.percentile_ns(P50))
        .with("packet_ns_p99", costs.percentile_ns(P99))
        .with("flows", traffic.flows.statistics().active)
        .with("device_interrupts", interrupts.devices)
        .with("timer_interrupts", interrupts.timer)
        .with("cards", nics)
}

/// A class of one NIC.
struct ClassRow {
    nic: &'static str,
    class: Class,
    counts: ClassStatistics,
    shape: Option<netio::Shape>,
}

/// `netio packets`: packet buffers and traffic classes.
pub fn packets(traffic: &Traffic, packets: &Pool) -> Record {
    let pool = packets.statistics();
    let all = traffic.gates().flat_map(|(nic, Gate { classes, .. })| {
        Class::all().map(move |class| ClassRow {
            nic,
            class,
            counts: classes.statistics(class),
            shape: classes.shape(class),
        })
    });
    let used = all.filter(|ClassRow { counts, .. }| {
        counts.sent_frames > 0 || counts.waiting > 0 || counts.refused_full > 0
    });
    let classes = Listing::of(used)
        .column("card", |it| it.nic)
        .column("class", |it| u64::from(it.class.number()))
        .column("name", |it| plan::CLASS[usize::from(it.class.number())].name)
        .column("waiting", |it| it.counts.waiting)
        .column("sent", |it| it.counts.sent_frames)
        .column("sent_bytes", |it| it.counts.sent_bytes)
        .column("refused", |it| it.counts.refused_full + it.counts.refused_long)
        .column("shape_mbit", |it| {
            it.shape.map(|shape| shape.bytes_per_second() / plan::BYTES_PER_MBIT)
        })
        .column("shaped", |it| it.counts.shaped)
        .column("passed_over", |it| it.counts.passed_over)
        .column("starved", |it| it.counts.starved)
        .column("longest_wait_us", |it| it.counts.longest_wait_ns / 1_000)
        .build();
    Record::default()
        .with("buffers", pool.buffers)
        .with("buffers_free", pool.free)
        .with("pool_empty", pool.exhausted)
        .with("copied_bytes", pool.copied_bytes)
        .with("classes", classes)
}

/// `netio shape`: the rate limit of a class.
pub fn shape(traffic: &Traffic, class: Class) -> Record {
    let shape = traffic.cluster.classes.shape(class);
    Record::default()
        .with("class", u64::from(class.number()))
        .with("name", plan::CLASS[usize::from(class.number())].name)
        .with("shape_mbit", shape.map(|shape| shape.bytes_per_second() / plan::BYTES_PER_MBIT))
}

/// The sort order of flows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlowOrder {
    /// Most recent first.
    Recent,
    /// Most bytes first.
    Bytes,
    /// Most packets first.
    Packets,
    /// Highest 99th percentile of response times first.
    Latency,
}

impl FlowOrder {
    fn rank(self, flow: &Flow) -> Option<u64> {
        match self {
            FlowOrder::Recent => Some(flow.last_seen),
            FlowOrder::Bytes => Some(flow.bytes),
            FlowOrder::Packets => Some(flow.packets),
            FlowOrder::Latency => flow.answer_p99,
        }
    }
}

/// `netio flows`: the first `count` active flows, among those of the first processor and of the shards.
pub fn flows(
    traffic: &Traffic,
    of_shards: &[Flow],
    count: usize,
    order: FlowOrder,
    now_ns: u64,
) -> Record {
    let counts = traffic.flows.statistics();
    let own = traffic.flows.iter().map(|flow| Flow::new(0, flow));
    let mut flows = Vec::from_iter(own.chain(of_shards.iter().copied()));
    flows.sort_by_cached_key(|flow| Reverse(order.rank(flow)));
    Record::default()
        .with("active", counts.active + of_shards.len())
        .with("room", FLOWS_MAX)
        .with("new", counts.inserted)
        .with("evicted", counts.evicted)
        .with("expired", counts.expired)
        .with("flows", flow_rows(flows.into_iter().take(count), now_ns))
}

fn flow_rows(flows: impl Iterator<Item = Flow>, now_ns: u64) -> Listing {
    let end = |address, port| match port {
        Some(port) => Value::text(core::net::SocketAddr::new(address, port)),
        None => Value::text(address),
    };
    Listing::of(flows)
        .column("source", |it| end(it.key.source, it.key.ports.map(|(port, _)| port)))
        .column("destination", |it| end(it.key.destination, it.key.ports.map(|(_, port)| port)))
        .column("protocol", |it| match it.key.protocol {
            1 => "icmp".into(),
            6 => "tcp".into(),
            17 => "udp".into(),
            58 => "icmpv6".into(),
            other => Value::Integer(other.into()),
        })
        .column("packets", |it| it.packets)
        .column("bytes", |it| it.bytes)
        .column("seen_ms_ago", |it| now_ns.saturating_sub(it.last_seen) / 1_000_000)
        .column("answer_us_p50", |it| it.answer_p50.map(|nanos| nanos / 1_000))
        .column("answer_us_p99", |it| it.answer_p99.map(|nanos| nanos / 1_000))
        .column("processor", |it| it.processor)
        .build()
}

/// `netio offloads`: which offloads each NIC offers, which were negotiated, and how often they were used.
pub fn offloads(traffic: &Traffic) -> Listing {
    let mut rows = Listing::new(&["card", "offload", "offered", "negotiated", "used"]);
    for (name, gate) in traffic.gates() {
        let Some(nic) = &gate.nic else { continue };
        let used = used(&nic.offloads.used);
        for (offload, has) in OFFLOADS {
            // NICs do not count segmentation offloads separately for IPv4 and IPv6.
            let count = used.iter().find(|(name, _)| *name == offload).map(|(_, count)| *count);
            let [offered, negotiated] =
                [&nic.offloads.offered, &nic.offloads.negotiated].map(|set| has(set).into());
            rows.push([name.into(), offload.into(), offered, negotiated, count.into()]);
        }
    }
    rows
}

/// The name of an offload, and how to find it in a set.
type Offload = (&'static str, fn(&OffloadSet) -> bool);

/// All offloads.
const OFFLOADS: [Offload; 9] = [
    ("transmit_checksum", |set| set.transmit_checksum),
    ("receive_checksum", |set| set.receive_checksum),
    ("transmit_tso", |set| set.transmit_tso_ipv4 || set.transmit_tso_ipv6),
    ("transmit_tso_ipv4", |set| set.transmit_tso_ipv4),
    ("transmit_tso_ipv6", |set| set.transmit_tso_ipv6),
    ("receive_tso", |set| set.receive_tso_ipv4 || set.receive_tso_ipv6),
    ("receive_tso_ipv4", |set| set.receive_tso_ipv4),
    ("receive_tso_ipv6", |set| set.receive_tso_ipv6),
    ("mergeable_buffers", |set| set.mergeable_buffers),
];

/// How often a NIC has used each offload.
fn used(used: &OffloadCounts) -> [(&'static str, u64); 5] {
    [
        ("transmit_checksum", used.sent_partial),
        ("receive_checksum", used.received_partial + used.received_valid),
        ("transmit_tso", used.sent_large),
        ("receive_tso", used.received_large),
        ("mergeable_buffers", used.received_in_several),
    ]
}

/// `netio stats`: all counters of the NICs, and drops by cause.
pub fn stats(traffic: &Traffic, stacks: &StackCounters, links: Option<&Links>) -> Listing {
    let mut rows = Listing::new(&["figure", "cluster", "outside"]);
    let both = [&traffic.cluster, &traffic.outside];
    let of = |gate: &Gate, figure: fn(&NetStatistics) -> u64| -> Value {
        gate.nic.as_ref().map(|nic| figure(&nic.statistics)).into()
    };
    for (name, figure) in FIGURES {
        let [cluster, outside] = both.map(|gate| of(gate, figure));
        rows.push([name.into(), cluster, outside]);
    }
    for (name, [cluster, outside]) in drops(traffic, stacks, links) {
        rows.push([name.into(), cluster.into(), outside.into()]);
    }
    let [cluster, outside] = both.map(|gate| sum_of_classes(gate, |it| it.shaped).into());
    rows.push(["kept_back_by_shape".into(), cluster, outside]);
    rows
}

/// Frames that were dropped after reception or before transmission, by cause and NIC.
pub fn drops(
    traffic: &Traffic,
    stacks: &StackCounters,
    links: Option<&Links>,
) -> [(&'static str, [Option<u64>; 2]); 5] {
    let of_gates = |of: fn(&Gate) -> u64| [Some(of(&traffic.cluster)), Some(of(&traffic.outside))];
    let of_stacks =
        |of: fn(&host::Counters) -> u64| stacks.each_ref().map(|(_, stack)| stack.as_ref().map(of));
    let of_links = links.map_or(0, |it| it.counters().refused[wire::FrameError::Checksum as usize]);
    let [cluster, outside] = of_stacks(|it| it.bad_checksum);
    let of_classes = |gate: &Gate| sum_of_classes(gate, |it| it.refused_full + it.refused_long);
    [
        ("dropped_bad_checksum", [cluster.map(|count| count + of_links), outside]),
        ("dropped_filter", of_gates(|gate| gate.filtered)),
        ("dropped_starting", of_gates(|gate| gate.early)),
        ("dropped_stack_full", of_stacks(|it| it.overrun)),
        ("dropped_queue_full", of_gates(of_classes)),
    ]
}

fn sum_of_classes(gate: &Gate, of: fn(&ClassStatistics) -> u64) -> u64 {
    Class::all().map(|class| of(&gate.classes.statistics(class))).sum()
}

/// Converts bits to gigabits, with a precision of one millionth.
fn gbit(bits: u64) -> Value {
    Value::Millionths(bits / 1_000)
}

fn micros(histogram: &LatencyHistogram, per_mille: u64) -> Value {
    histogram.percentile_ns(per_mille).map(|nanos| nanos / 1_000).into()
}
