//! What a manifest would change, field by field.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::Serialize;
use serde_json::Value;

use super::edit::Edit;
use super::entry::Entry;
use super::{Prune, Refusal, Registry};
use crate::config::{
    Canary, Manifest, Name, Region, Registered, RouteTable, ServiceInstance, Timeouts,
    TrafficPolicy, compact_field, to_tree,
};

/// A change of one service, instance, route table, canary or region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Change {
    /// What happens.
    pub action: Action,
    /// To what kind of thing.
    pub kind: Kind,
    /// Its name, which is `SERVICE/ID` for an instance.
    pub name: String,
    /// For an update, the fields that differ. For a creation, those that are not at their default.
    pub fields: Vec<FieldChange>,
}

/// What a change does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// It creates something.
    Create,
    /// It changes some fields.
    Update,
    /// It deletes something.
    Delete,
}

/// What a change is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A service and its policy.
    Service,
    /// An instance.
    Instance,
    /// A route table.
    Route,
    /// A canary release.
    Canary,
    /// Another region.
    Region,
}

/// A change of one field.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct FieldChange {
    /// Its path, such as `check.path` or `rules[1].timeout_ms`.
    pub field: String,
    /// The old value, or `null`.
    pub from: Value,
    /// The new one.
    pub to: Value,
}

impl Change {
    /// Its JSON form.
    pub fn to_json(&self) -> String {
        to_tree(self).to_string()
    }
}

/// What a manifest would change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Difference {
    /// The first changes, in the order of the names. They end after about a thousand fields, because each
    /// takes far more memory than in the registry.
    pub changes: Vec<Change>,
    /// The number of further ones.
    pub more: usize,
    /// The number of instances that are deleted or get another address, listed or not.
    pub removed: usize,
}

const LISTED_FIELDS_MAX: usize = 1_024;

impl Registry {
    /// What applying the manifest would change.
    ///
    /// # Errors
    /// Why it would be refused.
    pub fn diff(&self, manifest: &Manifest, prune: Prune) -> Result<Difference, Refusal> {
        manifest.validate()?;
        let mut edit = Edit::new(self);
        edit.apply_manifest(manifest, prune)?;
        edit.check()?;
        let mut changes = Changes::default();
        for (name, new) in edit.staged.iter() {
            changes.compare_entries(name, self.entry(name.as_str()), new);
        }
        Ok(changes.difference)
    }
}

#[derive(Default)]
struct Changes {
    difference: Difference,
    listed_fields: usize,
}

impl Changes {
    fn compare_entries(&mut self, name: &Name, old: &Entry, new: &Entry) {
        let host = name.as_str();
        self.compare(
            Kind::Service,
            host,
            [old, new].map(Entry::policy),
            TrafficPolicy::to_compact_tree,
        );
        let is_removed =
            |it: &&Registered| new.instance(it.id.as_str()).is_none_or(|new| new.key != it.key);
        self.difference.removed += old.instances().iter().filter(is_removed).count();
        let created = new
            .instances()
            .iter()
            .filter(|registered| old.instance(registered.id.as_str()).is_none());
        for id in old.instances().iter().chain(created).map(|registered| registered.id.as_str()) {
            let instances =
                [old, new].map(|entry| entry.instance(id).map(|registered| &registered.instance));
            self.compare(
                Kind::Instance,
                &format!("{name}/{id}"),
                instances,
                ServiceInstance::to_compact_tree,
            );
        }
        self.compare(Kind::Route, host, [old, new].map(Entry::table), RouteTable::to_compact_tree);
        let canaries = [old, new].map(|entry| entry.release().map(|release| &release.canary));
        self.compare(Kind::Canary, host, canaries, Canary::to_compact_tree);
        self.compare(Kind::Region, host, [old, new].map(Entry::region), Region::to_compact_tree);
    }

    fn compare<T: PartialEq + Serialize>(
        &mut self,
        kind: Kind,
        name: &str,
        old_and_new: [Option<&T>; 2],
        to_compact_tree: fn(&T) -> Value,
    ) {
        let (action, from, to) = match old_and_new {
            [old, new] if self.listed_fields >= LISTED_FIELDS_MAX => {
                return self.difference.more += usize::from(old != new);
            }
            [None, Some(new)] => (Action::Create, Value::Null, to_compact_tree(new)),
            [Some(old), Some(new)] if old != new => (Action::Update, to_tree(old), to_tree(new)),
            [Some(_), None] => (Action::Delete, Value::Null, Value::Null),
            _ => return,
        };
        let mut fields = Vec::new();
        compare_objects("", &from, &to, &mut fields);
        fields.shrink_to_fit();
        self.listed_fields += 1 + fields.len();
        self.difference.changes.push(Change { action, kind, name: name.into(), fields });
    }
}

/// Compares the fields of two objects. A null counts as an object without fields.
fn compare_objects(path: &str, from: &Value, to: &Value, fields: &mut Vec<FieldChange>) {
    let [old_keys, new_keys] =
        [from, to].map(|value| value.as_object().into_iter().flat_map(|map| map.keys()));
    let dot = if path.is_empty() { "" } else { "." };
    for key in old_keys.chain(new_keys.filter(|key| from.get(key.as_str()).is_none())) {
        let count = fields.len();
        compare_values(
            &format!("{path}{dot}{key}"),
            key,
            &from[key.as_str()],
            &to[key.as_str()],
            fields,
        );
        if let [change] = &mut fields[count..]
            && path.ends_with(']')
            && !from.is_null()
        {
            show_default_timeout(key, change);
        }
    }
}

/// Scripts expect numbers for the timeouts of a rule that changes, also where they are not set.
fn show_default_timeout(key: &str, change: &mut FieldChange) {
    let Some((_, default)) = Timeouts::HTTP.fields().into_iter().find(|it| it.0 == key) else {
        return;
    };
    for value in [&mut change.from, &mut change.to].into_iter().filter(|it| it.is_null()) {
        *value = default.into();
    }
}

fn compare_values(path: &str, key: &str, from: &Value, to: &Value, fields: &mut Vec<FieldChange>) {
    if from == to || compare_parts(path, key, from, to, fields) {
        return;
    }
    let [mut from, mut to] = [from.clone(), to.clone()];
    compact_field(key, &mut from);
    compact_field(key, &mut to);
    // Something new is listed field by field too, because thousands of small trees would take megabytes.
    let count = fields.len();
    match &to {
        Value::Object(_) if from.is_null() => compare_objects(path, &from, &to, fields),
        Value::Array(_) if from.is_null() => {
            _ = compare_parts(path, key, &Value::Array(Vec::new()), &to, fields)
        }
        _ => {}
    }
    if fields.len() == count {
        fields.push(FieldChange { field: path.into(), from, to });
    }
}

/// Compares two objects, or two lists of objects, part by part. Returns whether they were such.
fn compare_parts(
    path: &str,
    key: &str,
    from: &Value,
    to: &Value,
    fields: &mut Vec<FieldChange>,
) -> bool {
    match (from, to) {
        (Value::Object(_), Value::Object(_)) => compare_objects(path, from, to, fields),
        (Value::Array(old), Value::Array(new)) if old.iter().chain(new).all(Value::is_object) => {
            for index in 0..old.len().max(new.len()) {
                compare_values(&format!("{path}[{index}]"), key, &from[index], &to[index], fields);
            }
        }
        _ => return false,
    }
    true
}
