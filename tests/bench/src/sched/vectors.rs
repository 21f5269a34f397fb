//! Vector bin packing: each item is a container with the strategy `bin_pack`, and each bin a node.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use sched::packing::Rig;
use sched::state::Command;
use sched::{Profile, ResourceRequirement, SchedulingStrategy};

use super::data::{Data, Instance};
use super::{in_parallel, mean, name, thread_time};
use crate::Arguments;
use crate::figures::Figures;

pub(super) fn measure(figures: &mut Figures, data: &Data, args: &Arguments) -> Result<()> {
    figures.condition(
        "packing",
        "the optimum, or else a lower bound, divided by the nodes used; mean of the classes' means; the time \
         is processor time of one thread; the state verifies each placement",
    );
    let long = args.choose(("200ms", 200, 90.8), ("10s", 10_000, 90.8));
    for (label, budget_ms, published) in [("100ms", 100, 90.3), long] {
        let pack = |number| pack(&data.instances[number], Duration::from_millis(budget_ms));
        let mut classes = BTreeMap::<&str, Vec<f64>>::new();
        for (instance, result) in
            data.instances.iter().zip(in_parallel(data.instances.len(), &pack)?)
        {
            classes.entry(&instance.class).or_default().push(result);
        }
        let means: Vec<f64> = classes.values().map(|results| mean(results)).collect();
        let lines = classes.keys().zip(&means).map(|(class, mean)| format!("{class}: {mean:.1}"));
        figures.condition(&format!("classes_{label}"), lines.collect::<Vec<_>>().join(", "));
        figures
            .add(&format!("packing_{label}_percent"), mean(&means), "%")
            .target(data.at_least(published));
    }
    Ok(())
}

/// The five dimensions are the five resources. A container cannot ask for no CPU, memory or bandwidth, so a
/// size is 1,024 of the least amounts, and a node has 1,000 of those to spare.
fn resources(sizes: [u64; 5], capacity: [u64; 5], is_node: bool) -> ResourceRequirement {
    let fine = |size: u64| if is_node { size * 1_024 + 1_000 } else { (size * 1_024).max(1) };
    let gpu_millis = (sizes[4] * 1_000 / capacity[4]) as u16;
    let amounts = ResourceRequirement::new(fine(sizes[0]), fine(sizes[1]) << 16, fine(sizes[2]));
    // The image takes a block too.
    let amounts =
        ResourceRequirement { storage_bytes: sizes[3] << 20 | u64::from(is_node) << 19, ..amounts };
    if gpu_millis == 0 { amounts } else { ResourceRequirement { gpus: 1, gpu_millis, ..amounts } }
}

/// The reference in percent of the nodes used.
fn pack(instance: &Instance, budget: Duration) -> Result<f64> {
    let Instance { capacity, items, .. } = instance;
    let node = Profile::of(resources(*capacity, *capacity, true));
    let mut rig = Rig::new(vec![node; items.len()], items.len());
    for (number, item) in items.iter().enumerate() {
        let mut specification = Rig::specification(resources(*item, *capacity, false));
        specification.policy.strategy = SchedulingStrategy::BinPack;
        let put = Command::PutContainer { name: name(number), specification };
        ensure!(rig.apply(&put).is_ok(), "an item was refused");
    }
    let deadline = thread_time() + budget;
    ensure!(rig.pack(&mut || thread_time() < deadline) == 0, "an item has found no node");
    // Thousandths of a GPU are rounded, so the result is checked with the original sizes.
    let mut bins = BTreeMap::<_, [u64; 5]>::new();
    for (item, container) in items.iter().zip(rig.state().containers().values()) {
        let bin = bins.entry(container.replicas[&1].node).or_default();
        *bin = std::array::from_fn(|at| bin[at] + item[at]);
        ensure!(bin.iter().zip(capacity).all(|(sum, max)| sum <= max), "a bin is too full");
    }
    Ok(100.0 * instance.reference as f64 / bins.len() as f64)
}
