//! What this node knows about other regions: as a report, as JSON and as metrics.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use base::Instant;
use mesh::ServiceMesh;
use mesh::balancer::Capacity;
use mesh::config::{Name, to_tree};
use mesh::federation::RegionState;
use service::{Response, ServiceError};
use shell::{Listing, Record, Value};
use telemetry::Page;

use super::documents::absent;

pub(super) fn list(mesh: &ServiceMesh, now: Instant) -> Record {
    let listing = Listing::of(mesh.federation().regions())
        .column("region", |it| Value::text(&it.name))
        .column("state", |it| it.state(now).name())
        .column("version", |it| it.version())
        .column("age_ms", |it| it.validity().map(|(from, _)| now.since(from).as_millis()))
        .column("expires_in_ms", |it| it.validity().map(|(_, to)| to.since(now).as_millis()))
        .column("working", |it| it.working().count())
        .column("services", |it| it.services().count())
        .column("requests", |it| it.requests)
        .build();
    Record::default().with("regions", listing)
}

/// A region with its addresses, and the number of available instances of each of its services.
pub(super) fn document(
    mesh: &ServiceMesh,
    name: &Name,
    now: Instant,
) -> Result<Response, ServiceError> {
    #[derive(serde::Serialize)]
    struct Document<'a> {
        name: &'a Name,
        addresses: serde_json::Value,
        state: &'a str,
        available: serde_json::Value,
    }
    let region = mesh.registry().region(name.as_str()).ok_or_else(|| absent("region", name))?;
    let remote = mesh.federation().regions().iter().find(|it| it.name == *name);
    let state = remote.map_or(RegionState::Unknown, |it| it.state(now)).name();
    let services = remote.into_iter().flat_map(|it| it.services());
    let available = services.map(|(service, count)| (service.to_string(), count)).collect();
    Ok(Response::json(&Document { name, addresses: to_tree(&region.addresses), state, available }))
}

/// The shares of other regions in the requests for a service, if they have any.
pub(super) fn shares(shares: &[(Name, u32)]) -> Option<Value> {
    let describe = |(region, parts): &(Name, u32)| {
        format!("{} % to {region}", (100 * parts + Capacity::WHOLE / 2) / Capacity::WHOLE)
    };
    let texts: Vec<_> = shares.iter().map(describe).collect();
    (!texts.is_empty()).then(|| Value::text(texts.join(", ")))
}

pub(super) fn write_metrics(mesh: &ServiceMesh, page: &mut Page, now: Instant) {
    const REQUESTS: &str = "coterie_mesh_region_requests_total";
    const IS_FRESH: &str = "coterie_mesh_region_is_fresh";
    let regions = mesh.federation().regions();
    if regions.is_empty() {
        return;
    }
    page.metric(REQUESTS, "counter", "Tries that were sent to another region.")
        .by("region", regions.iter().map(|it| (&it.name, it.requests)));
    let fresh = regions.iter().map(|it| (&it.name, u8::from(it.state(now) == RegionState::Fresh)));
    page.metric(IS_FRESH, "gauge", "1 if its summary is valid and it can be reached.")
        .by("region", fresh);
}
