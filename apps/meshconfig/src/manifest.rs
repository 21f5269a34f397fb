//! A description of many services, instances, routes and canaries, which is applied as a whole.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use base::limits::{
    MESH_INSTANCES_MAX, MESH_REGIONS_MAX, MESH_ROUTES_MEMORY_MAX_BYTES, MESH_SERVICE_INSTANCES_MAX,
    MESH_SERVICES_MAX,
};
use serde::{Deserialize, Deserializer};

use crate::error::{Validity, at_most};
use crate::parse::{MapVisitor, map};
use crate::{Canary, Name, Region, RouteTable, ServiceInstance, TrafficPolicy, parse_host};

/// The contents of a configuration file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Manifest {
    /// Policies by service.
    #[serde(deserialize_with = "map")]
    pub services: BTreeMap<Name, TrafficPolicy>,
    /// Instances by service and ID.
    #[serde(deserialize_with = "bounded_instances")]
    pub instances: BTreeMap<Name, BTreeMap<Name, ServiceInstance>>,
    /// Route tables by host name.
    #[serde(deserialize_with = "bounded_routes")]
    pub routes: BTreeMap<Name, RouteTable>,
    /// Canaries by host name.
    #[serde(deserialize_with = "canaries")]
    pub canaries: BTreeMap<Name, Canary>,
    /// Other regions by name.
    #[serde(deserialize_with = "map")]
    pub regions: BTreeMap<Name, Region>,
}

impl Manifest {
    /// Checks each part on its own. The registry checks how they go together.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        at_most("services", self.services.len(), MESH_SERVICES_MAX, "entries")?;
        for (name, policy) in &self.services {
            entry("services", name, policy.validate())?;
        }
        for (service, instances) in &self.instances {
            let section = format!("instances.{service}");
            at_most(&section, instances.len(), MESH_SERVICE_INSTANCES_MAX, "entries")?;
            for (id, instance) in instances {
                entry(&section, id, instance.validate())?;
            }
        }
        for (name, table) in &self.routes {
            entry("routes", name, table.validate())?;
            entry("routes", name, table.validate_for(name))?;
        }
        for (name, canary) in &self.canaries {
            entry("canaries", name, canary.validate())?;
        }
        at_most("regions", self.regions.len(), MESH_REGIONS_MAX, "entries")?;
        for (name, region) in &self.regions {
            entry("regions", name, region.validate())?;
        }
        Ok(())
    }

    /// The compact JSON form, which parses to the same value.
    pub fn to_json(&self) -> String {
        let instances = |instances: &BTreeMap<Name, _>| object(instances, ServiceInstance::to_json);
        let sections = [
            ("services", object(&self.services, TrafficPolicy::to_json)),
            ("instances", object(&self.instances, instances)),
            ("routes", object(&self.routes, RouteTable::to_json)),
            ("canaries", object(&self.canaries, Canary::to_json)),
            ("regions", object(&self.regions, Region::to_json)),
        ];
        let mut json = String::from("{");
        for (section, value) in sections.into_iter().filter(|(_, value)| value != "{}") {
            push_member(&mut json, section, &value);
        }
        json + "}"
    }
}

fn entry(section: &str, name: &Name, validity: Validity) -> Validity {
    validity.map_err(|error| error.within(&format!("{section}.{name}")))
}

fn object<T>(map: &BTreeMap<Name, T>, to_json: fn(&T) -> String) -> String {
    let mut json = String::from("{");
    map.iter().for_each(|(name, value)| push_member(&mut json, name.as_str(), &to_json(value)));
    json + "}"
}

/// Appends to an open object. The key needs no escapes.
fn push_member(json: &mut String, key: &str, value: &str) {
    let comma = if json == "{" { "" } else { "," };
    json.extend([comma, "\"", key, "\":", value]);
}

// The messages below state these limits.
const _: () = assert!(MESH_INSTANCES_MAX == 4_096 && MESH_ROUTES_MEMORY_MAX_BYTES == 512 * 1_024);

/// The instances of one service.
#[derive(Deserialize)]
#[serde(transparent)]
struct Instances(#[serde(deserialize_with = "map")] BTreeMap<Name, ServiceInstance>);

fn bounded_instances<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Name, BTreeMap<Name, ServiceInstance>>, D::Error> {
    let mut count = 0;
    deserializer.deserialize_map(MapVisitor(str::parse, &mut |Instances(instances)| {
        count += instances.len();
        (count <= MESH_INSTANCES_MAX)
            .then_some(instances)
            .ok_or("there are more than 4096 instances")
    }))
}

fn canaries<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Name, Canary>, D::Error> {
    deserializer.deserialize_map(MapVisitor(parse_host, &mut Ok))
}

fn bounded_routes<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Name, RouteTable>, D::Error> {
    let mut bytes = 0;
    deserializer.deserialize_map(MapVisitor(parse_host, &mut |table: RouteTable| {
        bytes += table.structure_bytes();
        (bytes <= MESH_ROUTES_MEMORY_MAX_BYTES)
            .then_some(table)
            .ok_or("the route tables need more than 512 KiB of memory; use fewer rules")
    }))
}
