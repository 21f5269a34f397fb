//! What a node offers to workloads: `coterie.resources` and `coterie.labels`.

use alloc::vec::Vec;

use base::Name;
use base::limits::{SCHED_AMOUNT_MAX, SCHED_GPUS_MAX};
use base::notation::Unit;

/// Keys and values, in the order of the keys.
pub type Labels = Vec<(Name, Name)>;

/// What the operator says about a node. Its memory and its disk space are measured.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offer {
    /// Thousandths of a processor, unless the node offers all that it uses.
    pub cpu_millis: Option<u64>,
    /// Network traffic.
    pub bandwidth_bytes_per_second: u64,
    /// The number of GPUs that the node pretends to have.
    pub gpus: u16,
    /// The model of the GPUs. Invariant: `None` if there are none.
    pub gpu_model: Option<Name>,
    /// Keys and values, in the order of the keys.
    pub labels: Vec<(Name, Name)>,
}

/// All processors, and about a gigabit per second.
impl Default for Offer {
    fn default() -> Offer {
        Offer {
            cpu_millis: None,
            bandwidth_bytes_per_second: 128 << 20,
            gpus: 0,
            gpu_model: None,
            labels: Vec::new(),
        }
    }
}

impl Offer {
    /// What [`Offer::parse`] accepts.
    pub const RESOURCES: &str = "a list such as cpu:1000,bandwidth:1048576,gpu:4,gpu-model:t4, with \
    thousandths of a processor, bytes per second, at most 16 GPUs, and their model in lower case";
    /// What [`Offer::parse_labels`] accepts.
    pub const LABELS: &str =
        "a list such as zone:a,rack:r1, with names of lower-case letters, digits and hyphens";

    /// Parses `coterie.labels`.
    pub fn parse_labels(text: &str) -> Option<Labels> {
        let mut labels = Labels::new();
        for pair in text.split(',') {
            let (key, value) = pair.split_once(':')?;
            insert(&mut labels, (key.parse().ok()?, value.parse().ok()?));
        }
        Some(labels)
    }

    /// Parses `coterie.resources`.
    pub fn parse(text: &str) -> Option<Offer> {
        let mut offer = Offer::default();
        let mut seen = Vec::new();
        for pair in text.split(',') {
            let (key, value) = pair.split_once(':').filter(|(key, _)| !seen.contains(key))?;
            let number = |min, max| value.parse().ok().filter(|it| (min..=max).contains(it));
            match key {
                "cpu" => offer.cpu_millis = Some(number(1, SCHED_AMOUNT_MAX)?),
                "bandwidth" => {
                    let rate = Unit::BYTES_PER_SECOND.parse(value).ok();
                    offer.bandwidth_bytes_per_second =
                        rate.filter(|it| (1..=SCHED_AMOUNT_MAX).contains(it))?;
                }
                "gpu" => offer.gpus = number(0, SCHED_GPUS_MAX as u64)? as u16,
                "gpu-model" => offer.gpu_model = Some(value.parse().ok()?),
                _ => return None,
            }
            seen.push(key);
        }
        (offer.gpus > 0 || offer.gpu_model.is_none()).then_some(offer)
    }

    /// Adds the labels. The node's region and zone are labels too.
    ///
    /// # Errors
    /// If the labels contradict the region or the zone.
    pub fn labelled(
        mut self,
        mut labels: Labels,
        locality: [(&str, &Option<Name>); 2],
    ) -> Result<Offer, &'static str> {
        for (key, name) in locality {
            let Some(name) = name else { continue };
            let label = (key.parse()?, name.clone());
            match labels.iter().find(|(own, _)| *own == label.0) {
                Some(own) if *own == label => {}
                Some(_) => return Err("it contradicts coterie.zone or coterie.region"),
                None => insert(&mut labels, label),
            }
        }
        self.labels = labels;
        Ok(self)
    }
}

fn insert(labels: &mut Labels, label: (Name, Name)) {
    labels.insert(labels.partition_point(|other| *other < label), label);
}
