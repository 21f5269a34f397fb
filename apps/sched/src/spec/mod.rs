//! What users say about a container, with its JSON form.
//!
//! Fields that are left out have their default, and unknown fields are errors.

mod document;
mod hosts;
mod image;
mod json;
mod placement;
mod placement_json;
mod repeats;
mod schedule;
mod validate;

use alloc::string::String;
use alloc::vec::Vec;

use base::codec::{Codec, Decoded, Reader, Writer, choice, ensure, record};
use serde::{Deserialize, Serialize};

pub use image::ImageReference;
pub use json::parse_scale;
pub use placement::{Constraints, Group, PlacementGroup, SchedulingStrategy, Settings};
pub use schedule::Schedule;
pub use validate::SpecError;

use crate::ResourceRequirement;

/// The body of a `PUT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Specification {
    /// The program. It is resolved to a digest when the command is applied.
    pub image: ImageReference,
    /// How each replica runs. A change to it, or to the digest, starts a rolling update.
    pub template: Template,
    /// How many replicas there are, and how they are replaced. A change to it restarts nothing.
    pub policy: Policy,
}

record!(Specification { image, template, policy });

impl Specification {
    /// A container of this image with the defaults.
    pub fn of(image: ImageReference) -> Specification {
        Specification { image, template: Template::default(), policy: Policy::default() }
    }
}

/// How a replica runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Template {
    /// The arguments after the program's name.
    pub arguments: Vec<String>,
    /// Names and values, in the order of the names.
    pub environment: Vec<(String, String)>,
    /// What each replica needs.
    pub resources: ResourceRequirement,
    /// The most thousandths of a processor that a replica may use. 0 means no limit, and `None` its request.
    pub cpu_limit_millis: Option<u32>,
    /// The most instances with which a replica of an HTTP component serves requests at the same time. The
    /// default depends on the program.
    pub instances: Option<u16>,
    /// Whether nodes may compile the program to machine code. Otherwise they only interpret it.
    pub compile: bool,
    /// Where it may run.
    pub constraints: Constraints,
    /// What happens when the program ends.
    pub restart: RestartPolicy,
    /// The ports of its listeners. Without any, it is not registered in the mesh.
    pub ports: Vec<u16>,
    /// Without a check, a program is healthy while it runs.
    pub check: Option<HealthCheck>,
    /// What happens while its node cannot reach a majority.
    pub without_majority: WithoutMajority,
    /// The user whose keys it has, if not `default`.
    pub user: Option<String>,
    /// The secrets that it has as files.
    pub secrets: Vec<crate::Name>,
    /// The hosts outside the cluster that it may reach: see [`Template::may_reach`].
    pub outside_hosts: Vec<String>,
    /// The text of a [`Schedule`]. With one, the replicas run at its times, and at no others.
    pub schedule: Option<String>,
}

// Extensions are flags in the byte of the restart policy, so a template without them keeps its released form.
const KEEPS_RUNNING: u8 = 0x80;
const HAS_RESTART_AFTER: u8 = 0x40;
const HAS_IDENTITY: u8 = 0x20;
const HAS_CPU_LIMIT: u8 = 0x10;
const HAS_INSTANCES: u8 = 0x08;
/// Another byte of flags follows the fields of these.
const HAS_MORE: u8 = 0x04;
const FLAGS: u8 =
    KEEPS_RUNNING | HAS_RESTART_AFTER | HAS_IDENTITY | HAS_CPU_LIMIT | HAS_INSTANCES | HAS_MORE;
const HAS_OUTSIDE_HOSTS: u8 = 0x01;
const HAS_SCHEDULE: u8 = 0x02;
const IS_INTERPRETED: u8 = 0x04;

/// The value of [`Template::cpu_limit_millis`] that lets a replica use all idle processor time.
pub const NO_CPU_LIMIT: u32 = 0;

impl Template {
    /// The most thousandths of a processor that a replica may use, unless it may use all idle time.
    pub fn cpu_max_millis(&self) -> Option<u64> {
        match self.cpu_limit_millis {
            None => Some(self.resources.cpu_millis),
            Some(NO_CPU_LIMIT) => None,
            Some(limit) => Some(limit.into()),
        }
    }

    pub(crate) fn keeps_running(&self) -> bool {
        self.without_majority == WithoutMajority::KeepRunning
    }

    /// The name of a setting that it has and that release 0.3.0 does not know.
    pub(crate) fn latest_setting(&self) -> Option<&'static str> {
        let settings = [
            (self.instances.is_some(), "instances"),
            (!self.compile, "compile"),
            (!self.outside_hosts.is_empty(), "outside_hosts"),
            (self.schedule.is_some(), "schedule"),
            (self.cpu_limit_millis.is_some(), "resources.cpu_limit_millis"),
        ];
        settings.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
    }

    /// Whether a replica may connect to this port of an outside host, whose name is in lower case.
    pub fn may_reach(&self, host: &str, port: u16) -> bool {
        let mut patterns = self.outside_hosts.iter().flat_map(|it| hosts::HostPattern::parse(it));
        patterns.any(|pattern| pattern.matches(host, port))
    }

    /// Whether a replica that may have started must not start again, even if its node is lost.
    pub(crate) fn starts_once(&self) -> bool {
        self.schedule.is_some() && self.restart == RestartPolicy::Never
    }

    fn more_flags(&self) -> u8 {
        u8::from(!self.outside_hosts.is_empty()) * HAS_OUTSIDE_HOSTS
            + u8::from(self.schedule.is_some()) * HAS_SCHEDULE
            + u8::from(!self.compile) * IS_INTERPRETED
    }

    fn write_more(&self, writer: &mut Writer<'_>) {
        writer.u8(self.more_flags());
        if !self.outside_hosts.is_empty() {
            self.outside_hosts.write(writer);
        }
        if let Some(schedule) = &self.schedule {
            schedule.write(writer);
        }
    }

    fn read_more(&mut self, reader: &mut Reader<'_>) -> Decoded<()> {
        let flags = reader.u8()?;
        if flags & HAS_OUTSIDE_HOSTS != 0 {
            self.outside_hosts = Codec::read(reader)?;
        }
        self.schedule = (flags & HAS_SCHEDULE != 0).then(|| Codec::read(reader)).transpose()?;
        self.compile = flags & IS_INTERPRETED == 0;
        ensure(flags != 0 && flags == self.more_flags())
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.user.is_some() || !self.secrets.is_empty()
    }

    pub(crate) fn restart_after(&self) -> Option<u16> {
        self.check.as_ref()?.restart_after
    }
}

impl Codec for Template {
    fn write(&self, writer: &mut Writer<'_>) {
        self.arguments.write(writer);
        self.environment.write(writer);
        self.resources.write(writer);
        self.constraints.write(writer);
        let flags = u8::from(self.keeps_running()) * KEEPS_RUNNING
            + u8::from(self.restart_after().is_some()) * HAS_RESTART_AFTER
            + u8::from(self.has_identity()) * HAS_IDENTITY
            + u8::from(self.cpu_limit_millis.is_some()) * HAS_CPU_LIMIT
            + u8::from(self.instances.is_some()) * HAS_INSTANCES
            + u8::from(self.more_flags() != 0) * HAS_MORE;
        self.ports.write(writer.u8(self.restart as u8 | flags));
        self.check.write(writer);
        if let Some(count) = self.restart_after() {
            count.write(writer);
        }
        if self.has_identity() {
            self.user.write(writer);
            self.secrets.write(writer);
        }
        if let Some(limit) = self.cpu_limit_millis {
            limit.write(writer);
        }
        if let Some(count) = self.instances {
            count.write(writer);
        }
        if flags & HAS_MORE != 0 {
            self.write_more(writer);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Template> {
        let (arguments, environment) = (Codec::read(reader)?, Codec::read(reader)?);
        let (resources, constraints) = (Codec::read(reader)?, Codec::read(reader)?);
        let flags = reader.u8()?;
        let restart = Codec::from_bytes(&[flags & !FLAGS])?;
        let ports = Codec::read(reader)?;
        let mut check = Option::<HealthCheck>::read(reader)?;
        if flags & HAS_RESTART_AFTER != 0 {
            ensure(check.is_some())?;
            check.get_or_insert_default().restart_after = Some(reader.u16()?);
        }
        let (user, secrets): (Option<String>, Vec<_>) =
            if flags & HAS_IDENTITY == 0 { Default::default() } else { Codec::read(reader)? };
        ensure((flags & HAS_IDENTITY == 0) == (user.is_none() && secrets.is_empty()))?;
        let cpu_limit_millis = (flags & HAS_CPU_LIMIT != 0).then(|| reader.u32()).transpose()?;
        let instances = (flags & HAS_INSTANCES != 0).then(|| reader.u16()).transpose()?;
        let without_majority = match flags & KEEPS_RUNNING {
            0 => WithoutMajority::Stop,
            _ => WithoutMajority::KeepRunning,
        };
        let mut template = Template {
            arguments,
            environment,
            resources,
            cpu_limit_millis,
            instances,
            compile: true,
            constraints,
            restart,
            ports,
            check,
            without_majority,
            user,
            secrets,
            outside_hosts: Vec::new(),
            schedule: None,
        };
        if flags & HAS_MORE != 0 {
            template.read_more(reader)?;
        }
        Ok(template)
    }
}

impl Default for Template {
    fn default() -> Template {
        Template {
            arguments: Vec::new(),
            environment: Vec::new(),
            resources: ResourceRequirement::of_replica(),
            cpu_limit_millis: None,
            instances: None,
            compile: true,
            constraints: Constraints::default(),
            restart: RestartPolicy::Always,
            ports: alloc::vec![80],
            check: None,
            without_majority: WithoutMajority::Stop,
            user: None,
            secrets: Vec::new(),
            outside_hosts: Vec::new(),
            schedule: None,
        }
    }
}

/// When a program that has ended is started again. One whose node was lost always is, except for a
/// scheduled job with [`RestartPolicy::Never`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartPolicy {
    /// However it has ended.
    Always,
    /// After a trap, or an exit code other than 0.
    OnFailure,
    /// Not at all.
    Never,
}

choice!(RestartPolicy { 0 => Always, 1 => OnFailure, 2 => Never });

/// What a replica does when the lease of its node runs out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WithoutMajority {
    /// It stops, so that it never runs beside its successor.
    Stop,
    /// It runs until its node learns that it has a successor. Its epoch still fences it from the store.
    KeepRunning,
}

/// How the owner of a replica checks its first port.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HealthCheck {
    /// The path for a `GET`. Without one, a check only opens a connection.
    pub path: Option<String>,
    /// The time between two checks.
    pub interval_ms: u32,
    /// The longest time for a check.
    pub timeout_ms: u32,
    /// After so many failed checks in a row the program is ended, and its restart policy applies.
    pub restart_after: Option<u16>,
}

record!(HealthCheck { path, interval_ms, timeout_ms; restart_after });

impl Default for HealthCheck {
    fn default() -> HealthCheck {
        HealthCheck { path: None, interval_ms: 1_000, timeout_ms: 1_000, restart_after: None }
    }
}

/// How many replicas a container has, and how they are placed and replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    /// The wanted number of replicas.
    pub replicas: u16,
    /// An update is rolled back if no further replica becomes healthy within this time.
    pub deadline_ms: u32,
    /// A replica counts as healthy when it has been so for this long without a break.
    pub min_healthy_ms: u32,
    /// A replica that drains is stopped after this time, even if it still has connections.
    pub drain_ms: u32,
    /// An update may run this many replicas more than wanted.
    pub surge: u16,
    /// An update may run this many healthy replicas fewer than wanted, which lets it proceed in a cluster
    /// without spare room.
    pub unavailable: u16,
    /// Room is kept for so many further replicas, so that they start at once when they are needed.
    pub reserved: u16,
    /// How their nodes are chosen.
    pub strategy: SchedulingStrategy,
    /// A replica without room displaces those of a lower priority.
    pub priority: u16,
    /// Preemption and draining stop a replica only if at most so many are not ready then.
    pub disruptions_max: Option<u16>,
    /// Whether the controller may migrate its replicas. Otherwise it can only stop them.
    pub is_movable: bool,
}

record!(Policy {
    replicas,
    deadline_ms,
    min_healthy_ms,
    drain_ms,
    surge,
    unavailable,
    reserved,
    strategy,
    priority,
    disruptions_max,
    is_movable
});

impl Policy {
    /// Its strategy, unless there is nothing to spread.
    pub(crate) fn effective_strategy(&self) -> SchedulingStrategy {
        match self.strategy {
            SchedulingStrategy::Spread if self.replicas_and_reserved() < 2 => {
                SchedulingStrategy::BestFit
            }
            strategy => strategy,
        }
    }

    /// The number of replicas and reservations.
    pub(crate) fn replicas_and_reserved(&self) -> usize {
        usize::from(self.replicas) + usize::from(self.reserved)
    }
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            replicas: 1,
            deadline_ms: 60_000,
            min_healthy_ms: 1_000,
            drain_ms: 10_000,
            surge: 1,
            unavailable: 0,
            reserved: 0,
            strategy: SchedulingStrategy::default(),
            priority: 0,
            disruptions_max: None,
            is_movable: true,
        }
    }
}
