//! The rules for a specification, whether it comes from JSON, a command or a snapshot.

use alloc::format;
use alloc::string::String;

use base::codec::record;
use base::limits::{
    SCHED_AMOUNT_MAX, SCHED_BATCH_MAX, SCHED_CONSTRAINTS_MAX, SCHED_DURATION_MAX_MS,
    SCHED_GPUS_MAX, SCHED_LIST_MAX, SCHED_OVERSUBSCRIPTION_MAX_PERCENT, SCHED_PATH_MAX_BYTES,
    SCHED_PORTS_MAX, SCHED_TEXT_MAX_BYTES, WASI_INSTANCES_MAX,
};

use super::hosts::HostPattern;
use super::{
    Constraints, Group, HealthCheck, PlacementGroup, Policy, RestartPolicy, Schedule, Settings,
    Specification, Template,
};
use crate::resources::GPU_MILLIS;
use crate::{Name, ResourceRequirement};

/// A page of WebAssembly's memory.
const MEMORY_MIN_BYTES: u64 = 64 * 1_024;
/// With more, what a `GET` returns could be too long for a `PUT`.
const LABELS_MAX_BYTES: usize = 1_024;
const HOSTS_MAX_BYTES: usize = 1_024;
const CHECK_MIN_MS: u32 = 10;
const DEADLINE_MIN_MS: u32 = 100;

/// Errors may quote their input, so each part is cut to this length.
const QUOTE_MAX_BYTES: usize = 256;

/// Says which setting is wrong, and why.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{field}{}{problem}", if field.is_empty() { "" } else { ": " })]
pub struct SpecError {
    /// The path of the field, such as `resources.cpu_millis`. It is empty for the document as a whole.
    pub field: String,
    /// What is wrong with it.
    pub problem: String,
}

record!(SpecError { field, problem });

impl SpecError {
    pub(crate) fn new(field: &str, problem: &str) -> SpecError {
        let [field, problem] = [field, problem]
            .map(|text| String::from(&text[..text.floor_char_boundary(QUOTE_MAX_BYTES)]));
        SpecError { field, problem }
    }
}

impl Specification {
    /// Checks everything that does not depend on the state of the cluster.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.template.validate()?;
        self.policy.validate()
    }
}

impl Template {
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        self.validate_texts()?;
        self.validate_hosts_and_schedule()?;
        self.resources.validate()?;
        reject(
            self.cpu_max_millis().is_some_and(|max| max < self.resources.cpu_millis),
            "resources.cpu_limit_millis",
            "must be at least resources.cpu_millis, or 0 for no limit",
        )?;
        between("instances", self.instances.unwrap_or(1).into(), 1, WASI_INSTANCES_MAX as u64)?;
        self.constraints.validate(self.resources.gpus)?;
        entries("ports", self.ports.len(), SCHED_PORTS_MAX)?;
        for (index, port) in self.ports.iter().enumerate() {
            let field = format!("ports[{index}]");
            between(&field, (*port).into(), 1, u16::MAX.into())?;
            reject(self.ports[..index].contains(port), &field, "appears twice")?;
        }
        reject(self.check.is_some() && self.ports.is_empty(), "check", "needs a port")?;
        self.check.as_ref().map_or(Ok(()), HealthCheck::validate)
    }

    fn validate_hosts_and_schedule(&self) -> Result<(), SpecError> {
        entries("outside_hosts", self.outside_hosts.len(), SCHED_LIST_MAX)?;
        for (index, host) in self.outside_hosts.iter().enumerate() {
            let field = format!("outside_hosts[{index}]");
            HostPattern::parse(host).map_err(|problem| SpecError::new(&field, problem))?;
            reject(self.outside_hosts[..index].contains(host), &field, "appears twice")?;
        }
        let is_long = self.outside_hosts.iter().map(String::len).sum::<usize>() > HOSTS_MAX_BYTES;
        reject(is_long, "outside_hosts", "must have at most 1024 characters together")?;
        let Some(schedule) = &self.schedule else { return Ok(()) };
        schedule.parse::<Schedule>().map_err(|problem| SpecError::new("schedule", problem))?;
        let never_ends = self.restart == RestartPolicy::Always;
        reject(never_ends, "restart", "must be never or on_failure for a job with a schedule")?;
        reject(self.keeps_running(), "without_majority", "must be stop for a job with a schedule")
    }

    fn validate_texts(&self) -> Result<(), SpecError> {
        entries("arguments", self.arguments.len(), SCHED_LIST_MAX)?;
        entries("environment", self.environment.len(), SCHED_LIST_MAX)?;
        entries("secrets", self.secrets.len(), SCHED_LIST_MAX)?;
        let mut total = 0;
        let mut check = |field: &str, text: &str| {
            total += text.len();
            if total > SCHED_TEXT_MAX_BYTES {
                let problem = format!(
                    "arguments and environment must have at most {SCHED_TEXT_MAX_BYTES} bytes together"
                );
                return Err(SpecError::new(field, &problem));
            }
            let has_control = text.bytes().any(|byte| byte < b' ' && !b"\t\n\r".contains(&byte));
            reject(has_control, field, "must have no control characters but tabs and line breaks")
        };
        for (index, argument) in self.arguments.iter().enumerate() {
            check(&format!("arguments[{index}]"), argument)?;
        }
        // These count with the lengths in front of them, so that no template is larger than before.
        if self.has_identity() {
            check("user", &format!("{:9}{}", "", self.user.as_deref().unwrap_or_default()))?;
        }
        for (index, name) in self.secrets.iter().enumerate() {
            let field = format!("secrets[{index}]");
            reject(self.secrets[..index].contains(name), &field, "appears twice")?;
            check(&field, &format!(" {name}"))?;
        }
        let mut previous = "";
        for (name, value) in &self.environment {
            let field = format!("environment.{name}");
            reject(name.is_empty() || name.contains('='), &field, "needs a name without =")?;
            reject(name.as_str() <= previous, &field, "appears twice, or out of order")?;
            check(&field, name)?;
            check(&field, value)?;
            previous = name;
        }
        Ok(())
    }
}

impl ResourceRequirement {
    fn validate(&self) -> Result<(), SpecError> {
        for (field, amount, min) in [
            ("resources.cpu_millis", self.cpu_millis, 1),
            ("resources.memory_bytes", self.memory_bytes, MEMORY_MIN_BYTES),
            ("resources.bandwidth_bytes_per_second", self.bandwidth_bytes_per_second, 1),
            ("resources.storage_bytes", self.storage_bytes, 0),
        ] {
            between(field, amount, min, SCHED_AMOUNT_MAX)?;
        }
        between("resources.gpus", self.gpus.into(), 0, SCHED_GPUS_MAX as u64)?;
        between("resources.gpu_millis", self.gpu_millis.into(), 1, GPU_MILLIS.into())?;
        let is_shared = self.gpu_millis < GPU_MILLIS;
        reject(is_shared && self.gpus != 1, "resources.gpu_millis", "needs resources.gpus to be 1")
    }
}

impl Constraints {
    fn validate(&self, gpus: u16) -> Result<(), SpecError> {
        entries("placement.labels", self.labels.len(), SCHED_CONSTRAINTS_MAX)?;
        let mut previous = None;
        for (key, values) in &self.labels {
            let field = format!("placement.labels.{key}");
            reject(Some(key) <= previous, &field, "appears twice, or out of order")?;
            reject(values.is_empty(), &field, "needs a value")?;
            names(&field, values)?;
            previous = Some(key);
        }
        let texts = self.labels.iter().flat_map(|(key, values)| values.iter().chain([key]));
        let is_long = texts.map(|it| it.as_str().len()).sum::<usize>() > LABELS_MAX_BYTES;
        reject(is_long, "placement.labels", "must have at most 1024 characters together")?;
        names("placement.gpu_models", &self.gpu_models)?;
        let is_pointless = gpus == 0 && !self.gpu_models.is_empty();
        reject(is_pointless, "placement.gpu_models", "needs resources.gpus")?;
        names("placement.groups", &self.groups)?;
        between("placement.partition", self.partition.unwrap_or(1).into(), 1, u16::MAX.into())
    }
}

impl Group {
    /// Checks everything that does not depend on the state of the cluster.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Result<(), SpecError> {
        let count = |field, count: u16| between(field, count.into(), 1, u16::MAX.into());
        match self.rule {
            Some(PlacementGroup::Spread { max_skew, per_domain_max }) => {
                count("max_skew", max_skew)?;
                count("per_domain_max", per_domain_max.unwrap_or(1))?;
            }
            Some(PlacementGroup::Partition { partitions }) => count("partitions", partitions)?,
            Some(PlacementGroup::Cluster) | None => {}
        }
        // They are placed by one command.
        between("members_min", self.members_min.into(), 0, SCHED_BATCH_MAX as u64)?;
        names("near", &self.near)?;
        names("apart", &self.apart)?;
        let is_torn = self.near.iter().any(|other| self.apart.contains(other));
        reject(is_torn, "apart", "must not name a group that is also in near")
    }
}

impl Settings {
    /// Checks the limits.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Result<(), SpecError> {
        let max = SCHED_OVERSUBSCRIPTION_MAX_PERCENT.into();
        between("cpu_percent", self.cpu_percent.into(), 100, max)?;
        between("bandwidth_percent", self.bandwidth_percent.into(), 100, max)?;
        duration("settle_ms", self.settle_ms, 0)
    }
}

impl HealthCheck {
    fn validate(&self) -> Result<(), SpecError> {
        if let Some(path) = &self.path {
            let too_long = format!("must have at most {SCHED_PATH_MAX_BYTES} bytes");
            reject(path.len() > SCHED_PATH_MAX_BYTES, "check.path", &too_long)?;
            reject(!path.starts_with('/'), "check.path", "must start with /")?;
            let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic());
            reject(
                !is_plain,
                "check.path",
                "must be ASCII without spaces; percent-encode the rest",
            )?;
        }
        between("check.restart_after", self.restart_after.unwrap_or(1).into(), 1, u16::MAX.into())?;
        duration("check.interval_ms", self.interval_ms, CHECK_MIN_MS)?;
        duration("check.timeout_ms", self.timeout_ms, CHECK_MIN_MS)
    }
}

impl Policy {
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        duration("update.deadline_ms", self.deadline_ms, DEADLINE_MIN_MS)?;
        duration("update.drain_ms", self.drain_ms, 0)?;
        let is_hopeless = self.min_healthy_ms >= self.deadline_ms;
        reject(is_hopeless, "update.min_healthy_ms", "must be less than update.deadline_ms")?;
        let is_stuck = self.surge == 0 && self.unavailable == 0;
        reject(is_stuck, "update.surge", "must not be 0 while update.unavailable is 0")
    }
}

pub(super) fn reject(is_wrong: bool, field: &str, problem: &str) -> Result<(), SpecError> {
    if is_wrong { Err(SpecError::new(field, problem)) } else { Ok(()) }
}

fn entries(field: &str, count: usize, max: usize) -> Result<(), SpecError> {
    reject(count > max, field, &format!("must have at most {max} entries"))
}

fn names(field: &str, names: &[Name]) -> Result<(), SpecError> {
    entries(field, names.len(), SCHED_CONSTRAINTS_MAX)?;
    match (0..names.len()).find(|index| names[..*index].contains(&names[*index])) {
        Some(index) => Err(SpecError::new(&format!("{field}[{index}]"), "appears twice")),
        None => Ok(()),
    }
}

fn duration(field: &str, millis: u32, min: u32) -> Result<(), SpecError> {
    between(field, millis.into(), min.into(), SCHED_DURATION_MAX_MS.into())
}

fn between(field: &str, value: u64, min: u64, max: u64) -> Result<(), SpecError> {
    reject(value < min || value > max, field, &format!("must be between {min} and {max}"))
}
