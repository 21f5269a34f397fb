//! One or two regions, and the phases of a run.

use base::{Duration, Instant};
use simkit::Counts;

use super::bridge::Bridge;
use super::client::Client;
use super::context::{Bug, Context, Count, Scenario};
use super::region::Region;

const FAULT_PHASE: Duration = Duration::from_secs(12);

/// Each of the later phases must reach its goal within this time.
const PHASE_MAX: Duration = Duration::from_secs(60);

/// Checking all invariants takes longer than a step.
const CHECK_EVERY_MS: u64 = 50;

struct World {
    context: Context,
    regions: Vec<Region>,
    bridges: Vec<Bridge>,
    /// The regions are partitioned until then.
    heals_at: Instant,
    has_traffic: bool,
}

/// Runs a seed, and panics if a checker fires.
pub fn run(scenario: Scenario, bug: Option<Bug>, seed: u64) -> Counts<Count> {
    let mut world = World::new(Context::new(scenario, bug, seed));
    while world.context.now < Instant::ORIGIN + FAULT_PHASE {
        world.step();
    }

    world.context.injects_faults = false;
    world.regions.iter_mut().for_each(|region| region.end_faults(&mut world.context));
    world.run_while(Region::health_problem);
    // A node that is short of memory may go on refusing the requests for its summary.
    if world.regions.iter().flat_map(|it| &it.cluster.nodes).all(|node| !node.is_short_of_memory) {
        world.run_while(Region::federation_problem);
    }

    world.has_traffic = false;
    world.run_while(|region, _| {
        region.clients.iter().any(Client::is_waiting).then(|| "a client still waits".into())
    });

    world.regions.iter_mut().for_each(|region| region.shut_down(&world.context));
    world.run_while(|region, _| region.leftovers());
    world.context.counts
}

impl World {
    fn new(mut context: Context) -> World {
        let count = context.pick(&[1, 1, 2]);
        let mut regions: Vec<_> =
            (0..count).map(|index| Region::new(index, &mut context)).collect();
        if let [first, second] = &mut regions[..] {
            first.federate(second, &context);
            second.federate(first, &context);
        }
        regions.iter_mut().for_each(|region| region.cluster.catch_up());
        World {
            context,
            regions,
            bridges: Vec::new(),
            heals_at: Instant::ORIGIN,
            has_traffic: true,
        }
    }

    fn step(&mut self) {
        let World { context, regions, bridges, heals_at, has_traffic } = self;
        context.now += context.tick;
        if regions.len() > 1 && context.is_chaotic() && context.once_in(6_000) {
            context.log(format_args!("the regions are partitioned"));
            context.count(Count::RegionPartition);
            *heals_at = context.after(300, 8_000);
        }
        for index in 0..regions.len() {
            let region = &mut regions[index];
            region.is_isolated = context.now < *heals_at;
            if *has_traffic {
                region.begin_requests(context);
            }
            for (socket, to) in region.step(context) {
                bridges.push(Bridge::new(index, socket, to, regions));
            }
        }
        bridges.retain_mut(|bridge| bridge.step(regions));
        for node in regions.iter_mut().flat_map(|region| &mut region.cluster.nodes) {
            if context.once_in(CHECK_EVERY_MS) {
                node.check_invariants(context.now);
            }
            if *has_traffic {
                node.check_summary();
            }
        }
    }

    /// Steps until there is no complaint about any region.
    fn run_while(&mut self, complain: fn(&Region, Instant) -> Option<String>) {
        let deadline = self.context.now + PHASE_MAX;
        while let Some(complaint) =
            self.regions.iter().find_map(|it| complain(it, self.context.now))
        {
            assert!(self.context.now < deadline, "long after the faults, {complaint}");
            (0..10).for_each(|_| self.step());
        }
    }
}
