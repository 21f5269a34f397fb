//! The JSON form of a specification, which groups the fields by topic.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::de::{Error, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::document::{self, Parsed};
use super::{
    Constraints, HealthCheck, Policy, RestartPolicy, SchedulingStrategy, SpecError, Specification,
    Template, WithoutMajority,
};
use crate::{Name, ResourceRequirement};

#[derive(Serialize, Deserialize)]
#[serde(default = "defaults", deny_unknown_fields)]
struct Document {
    image: Option<String>,
    arguments: Vec<String>,
    environment: BTreeMap<String, String>,
    resources: Resources,
    #[serde(skip_serializing_if = "Option::is_none")]
    instances: Option<u16>,
    /// The default is left out, because the programs of earlier releases refuse unknown fields.
    #[serde(skip_serializing_if = "is_true")]
    compile: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    /// Its default depends on `schedule`.
    #[serde(default, deserialize_with = "present")]
    restart: Option<RestartPolicy>,
    /// Its default depends on `schedule`.
    #[serde(default, deserialize_with = "present")]
    ports: Option<Vec<u16>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outside_hosts: Vec<String>,
    check: Option<HealthCheck>,
    without_majority: WithoutMajority,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<Name>,
    replicas: u16,
    update: Update,
    priority: u16,
    reserved: u16,
    placement: Placement,
    #[serde(rename = "status", skip_serializing)]
    _status: IgnoredAny,
}

#[derive(Serialize, Deserialize)]
#[serde(default = "default_resources", deny_unknown_fields)]
struct Resources {
    cpu_millis: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_limit_millis: Option<u32>,
    memory_bytes: u64,
    bandwidth_bytes_per_second: u64,
    storage_bytes: u64,
    gpus: u16,
    gpu_millis: u16,
}

#[derive(Serialize, Deserialize)]
#[serde(default = "default_update", deny_unknown_fields)]
struct Update {
    deadline_ms: u32,
    min_healthy_ms: u32,
    drain_ms: u32,
    surge: u16,
    unavailable: u16,
}

#[derive(Serialize, Deserialize)]
#[serde(default = "default_placement", deny_unknown_fields)]
struct Placement {
    /// Its default depends on `groups`.
    #[serde(default)]
    strategy: Option<SchedulingStrategy>,
    labels: BTreeMap<Name, Vec<Name>>,
    gpu_models: Vec<Name>,
    groups: Vec<Name>,
    partition: Option<u16>,
    movable: bool,
    disruptions_max: Option<u16>,
}

/// A field that may be left out, but not be null.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

fn is_true(value: &bool) -> bool {
    *value
}

fn defaults() -> Document {
    Document::new(None, Template::default(), Policy::default())
}

fn default_resources() -> Resources {
    defaults().resources
}

fn default_update() -> Update {
    defaults().update
}

fn default_placement() -> Placement {
    defaults().placement
}

impl Resources {
    fn new(request: &ResourceRequirement, cpu_limit_millis: Option<u32>) -> Resources {
        Resources {
            cpu_millis: request.cpu_millis,
            cpu_limit_millis,
            memory_bytes: request.memory_bytes,
            bandwidth_bytes_per_second: request.bandwidth_bytes_per_second,
            storage_bytes: request.storage_bytes,
            gpus: request.gpus,
            gpu_millis: request.gpu_millis,
        }
    }

    fn request(&self) -> ResourceRequirement {
        ResourceRequirement {
            cpu_millis: self.cpu_millis,
            memory_bytes: self.memory_bytes,
            bandwidth_bytes_per_second: self.bandwidth_bytes_per_second,
            storage_bytes: self.storage_bytes,
            gpus: self.gpus,
            gpu_millis: self.gpu_millis,
        }
    }
}

impl Document {
    fn new(image: Option<String>, template: Template, policy: Policy) -> Document {
        let Constraints { labels, gpu_models, groups, partition } = template.constraints;
        let Policy { deadline_ms, min_healthy_ms, drain_ms, surge, unavailable, .. } = policy;
        let Policy { strategy, is_movable: movable, disruptions_max, .. } = policy;
        let labels = to_map(labels);
        let strategy = Some(strategy);
        let placement =
            Placement { strategy, labels, gpu_models, groups, partition, movable, disruptions_max };
        Document {
            image,
            arguments: template.arguments,
            environment: to_map(template.environment),
            resources: Resources::new(&template.resources, template.cpu_limit_millis),
            instances: template.instances,
            compile: template.compile,
            schedule: template.schedule,
            restart: Some(template.restart),
            ports: Some(template.ports),
            outside_hosts: template.outside_hosts,
            check: template.check,
            without_majority: template.without_majority,
            user: template.user,
            secrets: template.secrets,
            replicas: policy.replicas,
            update: Update { deadline_ms, min_healthy_ms, drain_ms, surge, unavailable },
            priority: policy.priority,
            reserved: policy.reserved,
            placement,
            _status: IgnoredAny,
        }
    }

    fn into_specification(self) -> Parsed<Specification> {
        let image = self.image.as_deref().map_or(Err("is required"), str::parse);
        let image = image.map_err(|problem| SpecError::new("image", problem))?;
        Ok(Specification { image, policy: self.policy(), template: self.into_template() })
    }

    fn policy(&self) -> Policy {
        let default_strategy = match self.placement.groups[..] {
            [] => SchedulingStrategy::Spread,
            _ => SchedulingStrategy::BestFit,
        };
        Policy {
            replicas: self.replicas,
            deadline_ms: self.update.deadline_ms,
            min_healthy_ms: self.update.min_healthy_ms,
            drain_ms: self.update.drain_ms,
            surge: self.update.surge,
            unavailable: self.update.unavailable,
            reserved: self.reserved,
            strategy: self.placement.strategy.unwrap_or(default_strategy),
            priority: self.priority,
            disruptions_max: self.placement.disruptions_max,
            is_movable: self.placement.movable,
        }
    }

    fn into_template(self) -> Template {
        let Document { arguments, environment, resources, restart, ports, check, .. } = self;
        let Placement { labels, gpu_models, groups, partition, .. } = self.placement;
        let (environment, labels) = (Vec::from_iter(environment), Vec::from_iter(labels));
        let constraints = Constraints { labels, gpu_models, groups, partition };
        let usual = match self.schedule {
            Some(_) => {
                Template { restart: RestartPolicy::Never, ports: Vec::new(), ..Template::default() }
            }
            None => Template::default(),
        };
        Template {
            arguments,
            environment,
            resources: resources.request(),
            cpu_limit_millis: resources.cpu_limit_millis,
            instances: self.instances,
            compile: self.compile,
            constraints,
            restart: restart.unwrap_or(usual.restart),
            ports: ports.unwrap_or(usual.ports),
            check,
            without_majority: self.without_majority,
            user: self.user,
            secrets: self.secrets,
            outside_hosts: self.outside_hosts,
            schedule: self.schedule,
        }
    }
}

/// `collect` would add a sorting algorithm for each type to the image.
fn to_map<K: Ord, V>(pairs: Vec<(K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    map.extend(pairs);
    map
}

impl Specification {
    /// Parses and validates a JSON object. A field `status` is ignored, so that a `GET` may add one.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn parse(json: &[u8]) -> Parsed<Specification> {
        let specification = document::parse::<Document>(json)?.into_specification()?;
        specification.validate()?;
        Ok(specification)
    }

    /// The JSON form with all fields, which parses to the same value.
    pub fn to_json(&self) -> Value {
        let image = Some(self.image.to_string());
        document::to_json(&Document::new(image, self.template.clone(), self.policy))
    }
}

/// For documents in other formats. The result is not validated.
impl<'de> Deserialize<'de> for Specification {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Document::deserialize(deserializer)?.into_specification().map_err(D::Error::custom)
    }
}

/// Parses `{"replicas": NUMBER}`.
///
/// # Errors
/// If it is anything else.
pub fn parse_scale(json: &[u8]) -> Parsed<u16> {
    let tree = document::tree(json).unwrap_or_default();
    let count = tree.as_object().filter(|it| it.len() == 1).and_then(|_| tree["replicas"].as_u64());
    let problem = r#"expected {"replicas": NUMBER}, with a whole number from 0 to 65535"#;
    count.and_then(|it| it.try_into().ok()).ok_or_else(|| SpecError::new("", problem))
}
