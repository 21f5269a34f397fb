//! The instances: public data from a folder, or generated ones of a similar kind.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use base::Prng;
use sched::{Profile, ResourceRequirement};

use crate::figures::Target;

/// Items with five sizes, for bins that are all alike.
pub(super) struct Instance {
    pub(super) class: String,
    pub(super) capacity: [u64; 5],
    /// The optimum if it is known, and otherwise a lower bound.
    pub(super) reference: u64,
    pub(super) items: Vec<[u64; 5]>,
}

pub(super) struct Data {
    is_public: bool,
    pub(super) instances: Vec<Instance>,
    /// The nodes with GPUs, and all of them.
    pub(super) gpu_nodes: Vec<ResourceRequirement>,
    pub(super) all_nodes: Vec<ResourceRequirement>,
    pub(super) pods: Vec<ResourceRequirement>,
}

impl Data {
    pub(super) fn credit(&self) -> &'static str {
        match self.is_public {
            true => {
                "instances of Vectorpack (github.com/Vectorpack/experiments_vector_paper, MIT licence); \
                 Alibaba's openb trace as published with Weng et al., \"Beware of Fragmentation\", USENIX \
                 ATC 2023 (github.com/hkust-adsl/kubernetes-scheduler-simulator, Apache License 2.0)"
            }
            false => "generated; figures are not comparable with published ones, which need --data",
        }
    }

    /// A published figure is a target only for the data that it was measured with.
    pub(super) fn at_least(&self, published: f64) -> Option<Target> {
        self.is_public.then_some(Target::AtLeast(published))
    }
}

pub(super) fn profiles(nodes: &[ResourceRequirement]) -> Vec<Profile> {
    nodes.iter().copied().map(Profile::of).collect()
}

/// The trace says nothing about disks and bandwidth, so there is plenty of both.
pub(super) fn node(cpu_millis: u64, memory_mib: u64, gpus: u16) -> ResourceRequirement {
    let amounts = ResourceRequirement::new(cpu_millis, memory_mib << 20, 1 << 30);
    ResourceRequirement { storage_bytes: 1 << 30, gpus, ..amounts }
}

/// A request for nothing becomes one for the least that is allowed.
fn pod(cpu_millis: u64, memory_mib: u64, gpus: u16, gpu_millis: u16) -> ResourceRequirement {
    let amounts = ResourceRequirement::new(cpu_millis.max(1), (memory_mib << 20).max(1 << 16), 1);
    if gpus == 0 { amounts } else { ResourceRequirement { gpus, gpu_millis, ..amounts } }
}

pub(super) fn read(folder: &Path) -> Result<Data> {
    let read_node = |row: &[&str]| {
        let node = node(row[1].parse()?, row[2].parse::<u32>()?.into(), row[3].parse()?);
        Profile::of(node).validate().map_err(anyhow::Error::msg)?;
        Ok(node)
    };
    let read_pod = |row: &[&str]| {
        let pod =
            pod(row[1].parse()?, row[2].parse::<u32>()?.into(), row[3].parse()?, row[4].parse()?);
        sched::packing::Rig::specification(pod).validate().map_err(|it| anyhow::anyhow!("{it}"))?;
        Ok(pod)
    };
    Ok(Data {
        is_public: true,
        instances: table(&folder.join("vectorpack-public.csv"), 8, &read_instance)?,
        gpu_nodes: table(&folder.join("openb-nodes.csv"), 4, &read_node)?,
        all_nodes: table(&folder.join("openb-nodes-all.csv"), 4, &read_node)?,
        pods: table(&folder.join("openb-pods-default.csv"), 5, &read_pod)?,
    })
}

/// The rows after the header, which have at least so many columns.
fn table<T>(path: &Path, columns: usize, read: &dyn Fn(&[&str]) -> Result<T>) -> Result<Vec<T>> {
    let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
    let row = |line: &str| {
        let row: Vec<&str> = line.split(',').collect();
        ensure!(row.len() >= columns, "it has fewer than {columns} columns");
        read(&row)
    };
    let numbered =
        |(line, number)| row(line).with_context(|| format!("{}, line {number}", path.display()));
    let rows = text.lines().zip(1..).skip(1).map(numbered).collect::<Result<Vec<T>>>()?;
    ensure!(!rows.is_empty(), "{} has no rows", path.display());
    Ok(rows)
}

fn read_instance(row: &[&str]) -> Result<Instance> {
    let sizes = |text: &str| -> Result<[u64; 5]> {
        let sizes = text.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        sizes.try_into().ok().context("there must be five sizes")
    };
    let (capacity, items) = (sizes(row[3])?, row[7].split(';').map(sizes));
    let items = items.collect::<Result<Vec<_>>>()?;
    ensure!(capacity.iter().all(|it| (1..=1_000).contains(it)), "a capacity is from 1 to 1,000");
    let fits = |item: &[u64; 5]| item.iter().zip(capacity).all(|(size, max)| *size <= max);
    ensure!(
        items.len() < 1_000 && items.iter().all(fits),
        "there are too many items, or one is too large"
    );
    let reference = row[if row[5] == "-1" { 4 } else { 5 }].parse()?;
    Ok(Instance { class: row[0].into(), capacity, reference, items })
}

pub(super) fn generate() -> Data {
    let prng = &mut Prng::new(1);
    let classes = [("small", 25, 100), ("medium", 100, 400), ("mixed", 1, 600)];
    let instances = classes.iter().flat_map(|class| [class; 5]).map(|&(class, low, high)| {
        let items: Vec<[u64; 5]> =
            (0..500).map(|_| [(); 5].map(|()| prng.between(low, high))).collect();
        let sums = (0..5).map(|at| items.iter().map(|item| item[at]).sum::<u64>());
        let reference = sums.max().unwrap_or(0).div_ceil(1_000);
        Instance { class: class.into(), capacity: [1_000; 5], reference, items }
    });
    let instances = instances.collect();
    let kinds =
        [(96, 384, 8), (96, 384, 8), (128, 768, 8), (104, 512, 2), (32, 128, 4), (16, 128, 2)];
    let gpu_node = |number: usize| kinds[number % kinds.len()];
    let sized = |(cores, gib, gpus): (u64, u64, u16)| node(cores * 1_000, gib << 10, gpus);
    let gpu_nodes: Vec<_> = (0..1_213).map(gpu_node).map(sized).collect();
    let all_nodes = [gpu_nodes.clone(), vec![sized((64, 256, 0)); 310]].concat();
    let pods = (0..8_000).map(|_| {
        let (gpus, gpu_millis) = match prng.below(100) {
            0 => (2 << prng.below(3), 1_000),
            1..15 => (0, 0),
            15..55 => (1, [150, 250, 330, 500, 650, 800][prng.below(6) as usize]),
            _ => (1, 1_000),
        };
        let cores = if gpus > 1 { 10 * u64::from(gpus) } else { prng.between(2, 16) };
        pod(cores * 1_000, (cores * prng.between(1, 4)) << 10, gpus, gpu_millis)
    });
    Data { is_public: false, instances, gpu_nodes, all_nodes, pods: pods.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_measured_against_its_optimum_if_that_is_known() {
        let read =
            |optimum, items| read_instance(&["A", "0", "5", "9 9 9 9 9", "1", optimum, "3", items]);
        assert_eq!(read("2", "1 2 3 4 5;9 0 0 0 0").unwrap().reference, 2);
        assert_eq!(read("-1", "1 2 3 4 5").unwrap().reference, 1);
        assert!(read("2", "1 2 3 4").is_err() && read("2", "1 2 3 4 10").is_err());
    }
}
