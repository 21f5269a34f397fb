//! The time to find a service by its name and to choose one of its instances.
//!
//! Each operation is timed on its own, because batches would hide the slow ones. The median time of an empty
//! operation is subtracted, so the high percentiles still include the jitter of the clock. The times go into
//! a histogram: a list of them would push the mesh out of the cache.

use std::hint::black_box;
use std::net::{Ipv4Addr, SocketAddr};

use base::{Duration, Instant, Prng};
use mesh::ServiceMesh;
use mesh::balancer::Choice;
use mesh::registry::Command;
use proxy::{AttemptKind, AttemptOutcome, Director, Fields, Outcome, RequestHead, ResponseHead};

use crate::{Figures, instance, locality};

const SERVICES: usize = 256;
const INSTANCES: u32 = 16;
const OPERATIONS: usize = 200_000;
/// Longer times count as this.
const NANOS_MAX: usize = 4_095;
/// The mesh's clock advances as with 100,000 requests per second.
const PERIOD: Duration = Duration::from_micros(10);

/// The names of the percentiles, and how many operations in a thousand take longer.
const PERCENTILES: [(&str, usize); 3] = [("p50", 500), ("p99", 10), ("p999", 1)];

type Operation = fn(&mut Bench, &mut RequestHead);

/// The least that any balancer does: it counts a request at one of the instances. What this takes is the
/// machine's doing.
fn count(bench: &mut Bench, _: &mut RequestHead) {
    let instance = bench.prng.below(bench.counters.len() as u64) as usize;
    bench.counters[instance][0] += 1;
}

fn pick(&mut Bench { ref mut mesh, now, .. }: &mut Bench, head: &mut RequestHead) {
    let balancer = mesh.balancer_mut(&head.authority).expect("it is registered");
    let lease = balancer.pick(&Choice::ANY, now).expect("it has instances");
    balancer.release(black_box(lease), now);
}

/// What the proxy asks of the mesh for a request.
fn direct(&mut Bench { ref mut mesh, now, .. }: &mut Bench, head: &mut RequestHead) {
    let (mut request, routing) =
        mesh.route(head, &SocketAddr::from((Ipv4Addr::LOCALHOST, 1)).into(), now);
    let begun = mesh.begin_attempt(&mut request, AttemptKind::First, Some(head), now);
    let (mut attempt, target) = begun.expect("it has instances");
    black_box((routing, target));
    let mut response = ResponseHead { status: 200, fields: Fields::default() };
    mesh.handle_response(&mut request, &mut attempt, &mut response, now);
    mesh.end_attempt(&mut request, attempt, AttemptOutcome::Completed { grpc_status: None }, now);
    mesh.end_request(request, Outcome { status: Some(200), failure: None }, now);
}

struct Bench {
    mesh: ServiceMesh,
    names: Vec<String>,
    /// A cache line for each instance.
    counters: Vec<[u64; 8]>,
    prng: Prng,
    now: Instant,
}

impl Bench {
    fn new() -> Bench {
        let names: Vec<_> = (0..SERVICES).map(|number| format!("service-{number}")).collect();
        let mut now = Instant::from_millis(1);
        let mut mesh = ServiceMesh::new(locality(), 1, 1, now);
        for (name, first) in names.iter().zip((0..).step_by(INSTANCES as usize)) {
            for number in first..first + INSTANCES {
                let command = Command::PutInstance {
                    service: name.parse().expect("it is a name"),
                    id: format!("i{number}").parse().expect("it is a name"),
                    instance: instance(number),
                };
                mesh.apply(&command.encode()).expect("there is room");
            }
        }
        while mesh.version() < mesh.registry().version() {
            now += Duration::from_millis(1);
            while mesh.poll_output(now).is_some() {}
        }
        Bench {
            mesh,
            names,
            counters: vec![[1; 8]; SERVICES * INSTANCES as usize],
            prng: Prng::new(1),
            now,
        }
    }

    /// The percentiles of an operation on a random one of so many services, in nanoseconds.
    fn time(&mut self, operation: Operation, services: usize) -> [usize; 3] {
        let (method, authority, target) = ("GET".into(), String::new(), "/".into());
        let mut head = RequestHead { method, authority, target, fields: Fields::default() };
        let mut counts = vec![0; NANOS_MAX + 1];
        for _ in 0..OPERATIONS {
            self.now += PERIOD;
            head.authority.clone_from(&self.names[self.prng.below(services as u64) as usize]);
            #[allow(clippy::disallowed_methods, reason = "this is what it measures with")]
            let started = std::time::Instant::now();
            black_box(operation)(self, &mut head);
            counts[(started.elapsed().as_nanos() as usize).min(NANOS_MAX)] += 1;
        }
        PERCENTILES.map(|(_, slower)| {
            let (rank, mut total) = (OPERATIONS - OPERATIONS * slower / 1_000, 0);
            let is_reached = |count: &usize| {
                total += count;
                total >= rank
            };
            counts.iter().position(is_reached).unwrap_or(NANOS_MAX)
        })
    }
}

/// Adds the medians of so many rounds, after one to warm up.
pub fn measure(figures: &mut Figures, rounds: usize) {
    let operations: [(&str, Operation, usize); 5] = [
        ("clock", |_, _| {}, SERVICES),
        ("counter", count, SERVICES),
        ("lookup", pick, SERVICES),
        // This shows how much of the time is spent waiting for memory.
        ("one_service_lookup", pick, 1),
        ("decision", direct, SERVICES),
    ];
    let mut bench = Bench::new();
    let times: Vec<_> = (0..=rounds)
        .map(|_| operations.map(|(_, operation, services)| bench.time(operation, services)))
        .collect();
    figures.insert("tables_bytes".into(), bench.mesh.memory_bytes().into());
    for (place, (name, ..)) in operations.into_iter().enumerate() {
        for (rank, (percentile, _)) in PERCENTILES.into_iter().enumerate() {
            let mut nanos: Vec<_> =
                times[1..].iter().map(|it| it[place][rank].saturating_sub(it[0][0])).collect();
            nanos.sort_unstable();
            figures.insert(format!("{name}_{percentile}_ns"), (nanos[rounds / 2] as f64).into());
        }
    }
}
