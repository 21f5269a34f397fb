//! The settings of a container as JSON: their shortest form, and the difference between two.

use anyhow::Context;
use api::{Answer, Nodes, document};
use sched::spec::Specification;
use serde_json::{Value, json};

use crate::changes::Change;

/// The settings that a container has in the cluster.
pub(super) fn fetch(nodes: &mut Nodes<'_>, name: &str) -> anyhow::Result<Option<Specification>> {
    match nodes.ask(&format!("/v1/containers/{name}"), None)? {
        Answer::NotFound(_) => Ok(None),
        answer => parse(&document(answer)?).map(Some).map_err(|error| {
            anyhow::anyhow!("container '{name}' needs a later version of this program: {error}")
        }),
    }
}

pub(super) fn parse(document: &Value) -> Result<Specification, sched::spec::SpecError> {
    Specification::parse(document.to_string().as_bytes())
}

/// Adds the arguments and the environment of an image, in the way of `docker run`.
pub(super) fn inherit(container: &mut Specification, start: &oci::Start) -> anyhow::Result<()> {
    let template = &mut container.template;
    let own =
        if template.arguments.is_empty() { &start.default_arguments } else { &template.arguments };
    template.arguments = [&start.fixed_arguments[..], own].concat();
    let mut environment = start.environment.clone();
    environment.extend(template.environment.drain(..));
    template.environment = environment.into_iter().collect();
    container.validate().context("with the arguments and the environment of its image")
}

/// Without the defaults, so that it also suits nodes that do not know the latest settings. Memory and CPU
/// stay, because their defaults depend on the program.
pub(super) fn shortest(specification: &Specification) -> Value {
    let mut document = specification.to_json();
    // The default strategy depends on the groups, and other defaults on the schedule.
    let placement = json!({ "groups": document["placement"]["groups"] });
    let schedule = &document["schedule"];
    let defaults = json!({
        "image": "a", "check": {}, "ports": [80], "placement": placement, "schedule": schedule,
    });
    let defaults = parse(&defaults);
    let mut defaults = defaults.map(|it| it.to_json()).unwrap_or_default();
    defaults["image"] = Value::Null;
    defaults["placement"]["groups"] = json!([]);
    if defaults["schedule"].take().is_string() {
        defaults["ports"] = json!([]);
    }
    for derived in ["memory_bytes", "cpu_millis"] {
        defaults["resources"][derived].take();
    }
    remove_defaults(&mut document, &defaults);
    if specification.template.check.is_some() && document["check"].is_null() {
        document["check"] = json!({});
    }
    document
}

/// Removes defaults, nulls, and the tables that are empty then. Returns whether anything is left.
pub(super) fn remove_defaults(value: &mut Value, defaults: &Value) -> bool {
    let Value::Object(fields) = value else { return !value.is_null() && value != defaults };
    fields.retain(|key, field| remove_defaults(field, &defaults[key]));
    !fields.is_empty()
}

/// `None` if they are the same. The values of the environment are hidden, since they may be secrets.
pub(super) fn change(
    name: &str,
    old: Option<&Specification>,
    new: &Specification,
) -> Option<Change> {
    // The name in front of a digest has no effect.
    let without_name = |mut document: Value| {
        document["image"] = json!(document["image"].as_str().and_then(|it| it.rsplit('@').next()));
        document
    };
    let new = without_name(if old.is_some() { new.to_json() } else { shortest(new) });
    let change = Change::between("container", name, old.map(|it| without_name(it.to_json())), &new);
    change.map(|change| change.hiding("environment."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_form_has_all_that_is_no_default() {
        for mut document in [
            json!({}),
            json!({ "compile": false }),
            json!({ "check": {}, "environment": { "A": "" }, "replicas": 0 }),
            json!({ "ports": [], "placement": { "strategy": "best_fit" } }),
            json!({ "placement": { "groups": ["a"] }, "check": { "restart_after": 2 } }),
            json!({ "placement": { "groups": ["a"], "strategy": "spread" } }),
        ] {
            document["image"] = "a".into();
            document["resources"] = json!({ "cpu_millis": 50, "memory_bytes": 1 << 20 });
            assert_eq!(shortest(&parse(&document).unwrap()), document);
        }
    }

    #[test]
    fn own_settings_come_before_those_of_the_image() {
        let start = oci::Start {
            fixed_arguments: vec!["app.py".into()],
            default_arguments: vec!["--help".into()],
            environment: ["A", "C"].map(|name| (name.into(), "image".into())).into(),
        };
        let inherited = |own: Value| {
            let mut container = parse(&own).unwrap();
            inherit(&mut container, &start).map(|()| container.to_json())
        };
        assert_eq!(
            inherited(json!({ "image": "a" })).unwrap()["arguments"],
            json!(["app.py", "--help"])
        );
        let own = json!({ "image": "a", "arguments": ["x"], "environment": { "A": "", "B": "b" } });
        let both = inherited(own).unwrap();
        assert_eq!(both["arguments"], json!(["app.py", "x"]));
        assert_eq!(both["environment"], json!({ "A": "", "B": "b", "C": "image" }));
        let most = json!({ "image": "a", "arguments": vec!["x"; base::limits::SCHED_LIST_MAX] });
        assert!(inherited(most).unwrap_err().to_string().contains("of its image"));
    }

    #[test]
    fn what_is_dropped_shows_but_no_secret() {
        let environment = json!({ "A": "secret", "B": "secret", "C": "secret" });
        let old =
            parse(&json!({ "image": "a", "replicas": 3, "environment": environment })).unwrap();
        let new =
            parse(&json!({ "image": "a", "environment": { "B": "", "C": "secret" } })).unwrap();
        let expected = "update container web\n    environment.A: (hidden) -> (none)\n    \
            environment.B: (hidden) -> (hidden)\n    replicas: 3 -> 1\n";
        assert_eq!(change("web", Some(&old), &new).unwrap().to_string(), expected);
        assert!(!json!(change("web", None, &old).unwrap()).to_string().contains("secret"));
        assert!(change("web", Some(&old), &old).is_none());
    }
}
