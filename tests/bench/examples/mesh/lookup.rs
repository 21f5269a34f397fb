//! The time to find a service by its name and to choose one of its instances.
//!
//! Each operation is timed on its own, because batches would hide the slow ones. The median time of an empty
//! operation is subtracted, so the high percentiles still include the jitter of the clock.

use std::hint::black_box;
use std::net::{Ipv4Addr, SocketAddr};

use base::{Duration, Instant, Prng};
use mesh::ServiceMesh;
use mesh::balancer::Choice;
use mesh::registry::Command;
use proxy::{AttemptKind, AttemptOutcome, Director, Fields, Outcome, RequestHead};

use crate::{Figures, instance, locality};

const SERVICES: usize = 256;
const INSTANCES: u32 = 16;
const OPERATIONS: usize = 200_000;
/// The mesh's clock advances as with 100,000 requests per second.
const PERIOD: Duration = Duration::from_micros(10);

type Operation = fn(&mut ServiceMesh, &mut RequestHead, Instant);

fn pick(mesh: &mut ServiceMesh, head: &mut RequestHead, now: Instant) {
    let balancer = mesh.balancer_mut(&head.authority).expect("it is registered");
    let lease = balancer.pick(&Choice::ANY, now).expect("it has instances");
    balancer.release(black_box(lease), now);
}

/// What the proxy asks of the mesh for a request, except that there is no response.
fn direct(mesh: &mut ServiceMesh, head: &mut RequestHead, now: Instant) {
    let (mut request, routing) = mesh.route(head, SocketAddr::from((Ipv4Addr::LOCALHOST, 1)), now);
    let begun = mesh.begin_attempt(&mut request, AttemptKind::First, Some(head), now);
    let (attempt, target) = begun.expect("it has instances");
    black_box((routing, target));
    mesh.end_attempt(&mut request, attempt, AttemptOutcome::Completed { grpc_status: None }, now);
    mesh.end_request(request, Outcome { status: Some(200), failure: None }, now);
}

struct Bench {
    mesh: ServiceMesh,
    names: Vec<String>,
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
        Bench { mesh, names, prng: Prng::new(1), now }
    }

    /// The median and p99.9 of an operation on a random one of so many services, in nanoseconds.
    fn time(&mut self, operation: Operation, services: usize) -> [u128; 2] {
        let (method, authority, target) = ("GET".into(), String::new(), "/".into());
        let mut head = RequestHead { method, authority, target, fields: Fields::default() };
        let sample = |_| {
            self.now += PERIOD;
            head.authority.clone_from(&self.names[self.prng.below(services as u64) as usize]);
            #[allow(clippy::disallowed_methods, reason = "this is what it measures with")]
            let started = std::time::Instant::now();
            black_box(operation)(&mut self.mesh, &mut head, self.now);
            started.elapsed().as_nanos()
        };
        let mut samples: Vec<_> = (0..OPERATIONS).map(sample).collect();
        samples.sort_unstable();
        [samples[OPERATIONS / 2], samples[OPERATIONS - OPERATIONS / 1_000 - 1]]
    }
}

/// Adds the medians of so many rounds, after one to warm up.
pub fn measure(figures: &mut Figures, rounds: usize) {
    let operations: [(&str, Operation, usize); 4] = [
        ("clock", |_, _, _| {}, SERVICES),
        ("lookup", pick, SERVICES),
        // This shows how much of the time is spent waiting for memory.
        ("one_service_lookup", pick, 1),
        ("decision", direct, SERVICES),
    ];
    let mut bench = Bench::new();
    let times: Vec<_> = (0..=rounds)
        .map(|_| operations.map(|(_, operation, services)| bench.time(operation, services)))
        .collect();
    for (place, (name, ..)) in operations.into_iter().enumerate() {
        for (rank, percentile) in ["p50", "p999"].into_iter().enumerate() {
            let mut nanos: Vec<_> =
                times[1..].iter().map(|it| it[place][rank].saturating_sub(it[0][0])).collect();
            nanos.sort_unstable();
            figures.insert(format!("{name}_{percentile}_ns"), (nanos[rounds / 2] as f64).into());
        }
    }
}
