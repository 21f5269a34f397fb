//! Reads a specification from JSON, and writes it back.

use alloc::string::{String, ToString};

use serde_json::Value;

use super::document::{self, Field, Object, Parsed, list, object};
use super::{
    Constraints, HealthCheck, Policy, RestartPolicy, SchedulingStrategy, SpecError, Specification,
    Template,
};

/// The words for the variants, which are in the same order.
const RESTART_WORDS: [&str; 3] = ["always", "on_failure", "never"];
const STRATEGY_WORDS: [&str; 3] = ["first_fit", "best_fit", "bin_pack"];

impl SchedulingStrategy {
    /// The word for users.
    pub fn as_str(self) -> &'static str {
        STRATEGY_WORDS[self as usize]
    }
}

impl Specification {
    /// Parses and validates a JSON object. A field `status` is ignored, so that a `GET` may add one.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn parse(json: &[u8]) -> Parsed<Specification> {
        let mut root = document::parse(
            json,
            &[
                "image",
                "arguments",
                "environment",
                "resources",
                "restart",
                "ports",
                "check",
                "replicas",
                "update",
                "priority",
                "reserved",
                "placement",
                "status",
            ],
        )?;
        let image = root.take("image").ok_or_else(|| SpecError::new("image", "is required"))?;
        let mut specification = Specification {
            image: image.text()?.parse().map_err(|problem| image.error(problem))?,
            template: template(&mut root)?,
            policy: policy(&mut root)?,
        };
        if let Some(field) = root.take("placement") {
            placement(field, &mut specification.template.constraints, &mut specification.policy)?;
        }
        specification.validate()?;
        Ok(specification)
    }

    /// The JSON form with all fields, which parses to the same value.
    pub fn to_json(&self) -> Value {
        let (template, policy, asked) = (&self.template, &self.policy, &self.template.resources);
        let variables = template.environment.iter();
        let resources = [
            ("cpu_millis", asked.cpu_millis.into()),
            ("memory_bytes", asked.memory_bytes.into()),
            ("bandwidth_bytes_per_second", asked.bandwidth_bytes_per_second.into()),
            ("storage_bytes", asked.storage_bytes.into()),
            ("gpus", asked.gpus.into()),
            ("gpu_millis", asked.gpu_millis.into()),
        ];
        let check = template.check.as_ref().map(|check| {
            object([
                ("path", check.path.as_deref().into()),
                ("interval_ms", check.interval_ms.into()),
                ("timeout_ms", check.timeout_ms.into()),
            ])
        });
        let update = [
            ("deadline_ms", policy.deadline_ms.into()),
            ("min_healthy_ms", policy.min_healthy_ms.into()),
            ("drain_ms", policy.drain_ms.into()),
            ("surge", policy.surge.into()),
            ("unavailable", policy.unavailable.into()),
        ];
        object([
            ("image", self.image.to_string().into()),
            ("arguments", template.arguments.as_slice().into()),
            ("environment", object(variables.map(|(name, value)| (&**name, (**value).into())))),
            ("resources", object(resources)),
            ("restart", RESTART_WORDS[template.restart as usize].into()),
            ("ports", template.ports.as_slice().into()),
            ("check", check.into()),
            ("replicas", policy.replicas.into()),
            ("update", object(update)),
            ("priority", policy.priority.into()),
            ("reserved", policy.reserved.into()),
            ("placement", placement_json(&template.constraints, policy)),
        ])
    }
}

fn placement_json(constraints: &Constraints, policy: &Policy) -> Value {
    let labels = constraints.labels.iter().map(|(key, values)| (key.as_str(), list(values)));
    object([
        ("strategy", policy.strategy.as_str().into()),
        ("labels", object(labels)),
        ("gpu_models", list(&constraints.gpu_models)),
        ("groups", list(&constraints.groups)),
        ("partition", constraints.partition.into()),
        ("movable", policy.is_movable.into()),
        ("disruptions_max", policy.disruptions_max.into()),
    ])
}

fn placement(field: Field, constraints: &mut Constraints, policy: &mut Policy) -> Parsed<()> {
    use SchedulingStrategy::{BestFit, BinPack, FirstFit};
    let mut fields = field.object(&[
        "strategy",
        "labels",
        "gpu_models",
        "groups",
        "partition",
        "movable",
        "disruptions_max",
    ])?;
    if let Some(field) = fields.take("strategy") {
        policy.strategy = [FirstFit, BestFit, BinPack][field.word(&STRATEGY_WORDS)?];
    }
    if let Some(field) = fields.take("labels") {
        for (key, values) in field.entries()? {
            let key = key.parse().map_err(|problem| values.error(problem))?;
            constraints.labels.push((key, values.list(Field::name)?));
        }
    }
    constraints.gpu_models = fields.names("gpu_models")?;
    constraints.groups = fields.names("groups")?;
    constraints.partition = fields.number("partition")?;
    policy.disruptions_max = fields.number("disruptions_max")?;
    fields.set_flag("movable", &mut policy.is_movable)
}

fn template(root: &mut Object) -> Parsed<Template> {
    let mut template = Template::default();
    if let Some(field) = root.take("arguments") {
        template.arguments = field.list(|argument| argument.text().map(String::from))?;
    }
    if let Some(field) = root.take("environment") {
        for (name, variable) in field.entries()? {
            template.environment.push((name, variable.text()?.into()));
        }
    }
    if let Some(field) = root.take("resources") {
        let mut fields = field.object(&[
            "cpu_millis",
            "memory_bytes",
            "bandwidth_bytes_per_second",
            "storage_bytes",
            "gpus",
            "gpu_millis",
        ])?;
        let asked = &mut template.resources;
        fields.set("cpu_millis", &mut asked.cpu_millis)?;
        fields.set("memory_bytes", &mut asked.memory_bytes)?;
        fields.set("bandwidth_bytes_per_second", &mut asked.bandwidth_bytes_per_second)?;
        fields.set("storage_bytes", &mut asked.storage_bytes)?;
        fields.set("gpus", &mut asked.gpus)?;
        fields.set("gpu_millis", &mut asked.gpu_millis)?;
    }
    if let Some(field) = root.take("restart") {
        use RestartPolicy::{Always, Never, OnFailure};
        template.restart = [Always, OnFailure, Never][field.word(&RESTART_WORDS)?];
    }
    if let Some(field) = root.take("ports") {
        template.ports = field.list(Field::number)?;
    }
    template.check = root.take("check").map(check).transpose()?;
    Ok(template)
}

fn check(field: Field) -> Parsed<HealthCheck> {
    let mut fields = field.object(&["path", "interval_ms", "timeout_ms"])?;
    let path = fields.take("path").map(|path| path.text().map(String::from)).transpose()?;
    let mut check = HealthCheck { path, ..HealthCheck::default() };
    fields.set("interval_ms", &mut check.interval_ms)?;
    fields.set("timeout_ms", &mut check.timeout_ms)?;
    Ok(check)
}

fn policy(root: &mut Object) -> Parsed<Policy> {
    let mut policy = Policy::default();
    root.set("replicas", &mut policy.replicas)?;
    root.set("priority", &mut policy.priority)?;
    root.set("reserved", &mut policy.reserved)?;
    if let Some(field) = root.take("update") {
        let mut fields =
            field.object(&["deadline_ms", "min_healthy_ms", "drain_ms", "surge", "unavailable"])?;
        fields.set("deadline_ms", &mut policy.deadline_ms)?;
        fields.set("min_healthy_ms", &mut policy.min_healthy_ms)?;
        fields.set("drain_ms", &mut policy.drain_ms)?;
        fields.set("surge", &mut policy.surge)?;
        fields.set("unavailable", &mut policy.unavailable)?;
    }
    Ok(policy)
}
