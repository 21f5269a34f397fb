//! Reads a specification from JSON, and writes it back.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::limits::SCHED_JSON_MAX_BYTES;
use serde_json::{Map, Value};

use super::{HealthCheck, Policy, RestartPolicy, SpecError, Specification, Template};

const RESTART_POLICIES: [(&str, RestartPolicy); 3] = [
    ("always", RestartPolicy::Always),
    ("on_failure", RestartPolicy::OnFailure),
    ("never", RestartPolicy::Never),
];

type Parsed<T> = Result<T, SpecError>;

impl Specification {
    /// Parses and validates a JSON object. A field `status` is ignored, so that a `GET` may add one.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn parse(json: &[u8]) -> Parsed<Specification> {
        if json.len() > SCHED_JSON_MAX_BYTES {
            let problem = format!("must have at most {SCHED_JSON_MAX_BYTES} bytes of JSON");
            return Err(SpecError::new("", &problem));
        }
        let value = serde_json::from_slice(json)
            .map_err(|error| SpecError::new("", &format!("malformed JSON: {error}")))?;
        if let Some(path) = super::repeats::first(json) {
            return Err(SpecError::new(&path, "appears twice"));
        }
        let mut root = Field { path: String::new(), value }.object(&[
            "image",
            "arguments",
            "environment",
            "resources",
            "restart",
            "ports",
            "check",
            "replicas",
            "update",
            "status",
        ])?;
        let image = root.take("image").ok_or_else(|| SpecError::new("image", "is required"))?;
        let specification = Specification {
            image: image.text()?.parse().map_err(|problem| image.error(problem))?,
            template: template(&mut root)?,
            policy: policy(&mut root)?,
        };
        specification.validate()?;
        Ok(specification)
    }

    /// The JSON form with all fields, which parses to the same value.
    pub fn to_json(&self) -> Value {
        let (template, policy, asked) = (&self.template, &self.policy, &self.template.resources);
        let restart = RESTART_POLICIES.iter().find(|(_, policy)| *policy == template.restart);
        let variables = template.environment.iter();
        let resources = [
            ("cpu_millis", asked.cpu_millis.into()),
            ("memory_bytes", asked.memory_bytes.into()),
            ("bandwidth_bytes_per_second", asked.bandwidth_bytes_per_second.into()),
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
            ("restart", restart.map(|(word, _)| *word).into()),
            ("ports", template.ports.as_slice().into()),
            ("check", check.into()),
            ("replicas", policy.replicas.into()),
            ("update", object(update)),
        ])
    }
}

fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
    let mut map = Map::new();
    for (name, value) in fields {
        map.insert(name.into(), value);
    }
    Value::Object(map)
}

fn template(root: &mut Object) -> Parsed<Template> {
    let mut template = Template::default();
    if let Some(field) = root.take("arguments") {
        template.arguments = field.list(|argument| argument.text().map(String::from))?;
    }
    if let Some(field) = root.take("environment") {
        let Object { path, fields } = field.any_object()?;
        for (name, value) in fields {
            let variable = Field { path: join(&path, &name), value };
            let place = template.environment.partition_point(|(other, _)| *other < name);
            template.environment.insert(place, (name, variable.text()?.into()));
        }
    }
    if let Some(field) = root.take("resources") {
        let mut fields =
            field.object(&["cpu_millis", "memory_bytes", "bandwidth_bytes_per_second"])?;
        let asked = &mut template.resources;
        fields.set("cpu_millis", &mut asked.cpu_millis)?;
        fields.set("memory_bytes", &mut asked.memory_bytes)?;
        fields.set("bandwidth_bytes_per_second", &mut asked.bandwidth_bytes_per_second)?;
    }
    if let Some(field) = root.take("restart") {
        let found = RESTART_POLICIES.iter().find(|(word, _)| field.value == *word);
        template.restart =
            found.ok_or_else(|| field.error("expected always, on_failure or never"))?.1;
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

pub(super) fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.into() } else { format!("{path}.{name}") }
}

/// A value, and where it is in the document.
struct Field {
    path: String,
    value: Value,
}

impl Field {
    fn error(&self, problem: &str) -> SpecError {
        SpecError::new(&self.path, problem)
    }

    fn text(&self) -> Parsed<&str> {
        self.value.as_str().ok_or_else(|| self.error("expected a string"))
    }

    /// `T` is an unsigned integer.
    fn number<T: TryFrom<u64>>(&self) -> Parsed<T> {
        let max = u64::MAX >> (64 - 8 * size_of::<T>());
        let number = self.value.as_u64().and_then(|number| T::try_from(number).ok());
        number.ok_or_else(|| self.error(&format!("expected a whole number from 0 to {max}")))
    }

    fn list<T>(self, read: fn(&Field) -> Parsed<T>) -> Parsed<Vec<T>> {
        let Value::Array(values) = self.value else { return Err(self.error("expected a list")) };
        let mut elements = Vec::new();
        for (index, value) in values.into_iter().enumerate() {
            elements.push(read(&Field { path: format!("{}[{index}]", self.path), value })?);
        }
        Ok(elements)
    }

    fn any_object(self) -> Parsed<Object> {
        match self.value {
            Value::Object(fields) => Ok(Object { path: self.path, fields }),
            _ => Err(self.error("expected an object")),
        }
    }

    fn object(self, known: &[&str]) -> Parsed<Object> {
        let object = self.any_object()?;
        if let Some(name) = object.fields.keys().find(|name| !known.contains(&name.as_str())) {
            let problem = format!("unknown field, expected one of {}", known.join(", "));
            return Err(SpecError::new(&join(&object.path, name), &problem));
        }
        Ok(object)
    }
}

struct Object {
    path: String,
    fields: Map<String, Value>,
}

impl Object {
    /// A null counts as left out.
    fn take(&mut self, name: &str) -> Option<Field> {
        let value = self.fields.get_mut(name).map(Value::take).filter(|value| !value.is_null())?;
        Some(Field { path: join(&self.path, name), value })
    }

    fn set<T: TryFrom<u64>>(&mut self, name: &str, number: &mut T) -> Parsed<()> {
        if let Some(field) = self.take(name) {
            *number = field.number()?;
        }
        Ok(())
    }
}
