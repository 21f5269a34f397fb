//! The compact JSON form of settings: without nulls, which TOML lacks, and without default values.
//!
//! Snapshots and commands contain this form, so a default must never change.

use alloc::string::{String, ToString};
use core::net::SocketAddrV4;

use serde::Serialize;
use serde_json::Value;

use crate::{
    Address, Backend, Canary, Match, Mirror, RateLimit, Region, RouteTable, Rule, ServiceInstance,
    TrafficPolicy, Trial,
};

macro_rules! impl_compact {
    ($($type:ty: $defaults:expr),*) => {$(
        impl $type {
            /// The compact JSON form, which parses to the same value.
            pub fn to_json(&self) -> String {
                self.to_compact_tree().to_string()
            }

            /// The compact JSON form as a tree.
            pub fn to_compact_tree(&self) -> Value {
                let mut tree = to_tree(self);
                strip(&mut tree, &$defaults);
                tree
            }
        }
    )*};
}

impl_compact!(
    TrafficPolicy: to_tree(&TrafficPolicy::default()),
    ServiceInstance: instance_defaults(),
    RouteTable: to_tree(&RouteTable::default()),
    Region: to_tree(&Region::default()),
    Canary: to_tree(&Canary::default())
);

/// The JSON form with all fields.
pub fn to_tree<T: Serialize>(settings: &T) -> Value {
    // Only a map with keys that are not strings could fail.
    serde_json::to_value(settings).unwrap_or_default()
}

fn instance_defaults() -> Value {
    let any_address = Address::new(SocketAddrV4::new(Address::HOST, 1));
    let mut defaults =
        any_address.map_or(Value::Null, |address| to_tree(&ServiceInstance::at(address)));
    if let Value::Object(fields) = &mut defaults {
        fields.remove("address");
    }
    defaults
}

/// Makes the value of an optional field or of a list compact. The defaults of its parent say nothing about
/// it, so they follow from the name of the field.
pub fn compact_field(field: &str, value: &mut Value) {
    if !value.is_object() && !value.is_array() {
        return;
    }
    let defaults = match field {
        "trial" => to_tree(&Trial::default()),
        "rules" => to_tree(&Rule::DEFAULT),
        "matches" => to_tree(&Match::default()),
        "backends" => to_tree(&Backend::default()),
        "mirrors" => to_tree(&Mirror::default()),
        "rate_limit" => to_tree(&RateLimit::default()),
        _ => Value::Null,
    };
    strip(value, &defaults);
}

fn strip(value: &mut Value, defaults: &Value) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| strip(element, defaults)),
        Value::Object(fields) => fields.retain(|field, value| {
            let default = &defaults[field.as_str()];
            if value == default {
                return false;
            }
            if default.is_object() {
                strip(value, default);
            } else {
                compact_field(field, value);
            }
            true
        }),
        _ => {}
    }
}
