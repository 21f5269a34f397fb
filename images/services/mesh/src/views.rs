//! The reports of `mesh`. They show what this node knows and has seen.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::Instant;
use mesh::balancer::{BreakerState, EndpointStatus};
use mesh::config::{Location, Name, to_tree};
use mesh::{HealthStatus, Host, ServiceMesh};
use proxy::{Failure, Usage};
use service::{Response, ServiceError};
use shell::{Listing, Record, Value};

use super::MeshService;
use super::documents::{self, absent};

/// A report has at most so many rows, which are those of the largest service.
const ROWS_MAX: usize = base::limits::MESH_SERVICE_INSTANCES_MAX;

/// Indices into the counts of responses by their class, which begin with 1xx.
const STATUS_4XX: usize = 3;
pub(super) const STATUS_5XX: usize = 4;

/// The hosts of all services, in the order of their names.
pub(super) fn service_hosts(mesh: &ServiceMesh) -> impl Iterator<Item = &Host> {
    mesh.registry().services().filter_map(|(name, _)| mesh.host(name.as_str()))
}

/// The hosts of all route tables, and of the services without one.
pub(super) fn route_hosts(mesh: &ServiceMesh) -> impl Iterator<Item = &Host> {
    let tables = mesh.registry().routes().filter_map(|(name, _)| mesh.host(name.as_str()));
    tables.chain(
        service_hosts(mesh).filter(|host| mesh.registry().route(host.name.as_str()).is_none()),
    )
}

pub(super) fn is_available(endpoint: &EndpointStatus<'_>) -> bool {
    endpoint.health != HealthStatus::Unhealthy && endpoint.breaker == BreakerState::Closed
}

/// The address of an instance as it was registered.
pub(super) fn address_of(mesh: &ServiceMesh, endpoint: &EndpointStatus<'_>) -> Value {
    let named = mesh.resolution(endpoint.key).map(|it| Location::Named(it.named.clone()));
    Value::text(named.unwrap_or(Location::Fixed(endpoint.address)))
}

/// The name of a setting's value in JSON.
pub(super) fn word(tree: serde_json::Value) -> Value {
    Value::text(tree.as_str().unwrap_or_default())
}

pub(super) fn status(service: &MeshService, now: Instant) -> Record {
    let mesh = service.mesh();
    let proxy = service.proxy_status();
    let registry = mesh.registry();
    let counters = mesh.counters();
    let locality = mesh.locality();
    let age = now.since(service.synchronized_at);
    let mut failures = Listing::new(&["failure", "requests"]);
    for (failure, count) in Failure::ALL.into_iter().zip(service.failures()) {
        failures.push([failure.name().into(), count.into()]);
    }
    let mut usage = Listing::new(&["service", "in_progress", "waiting", "buffer_bytes"]);
    for (name, Usage { requests, waiting, bytes }) in service.usage() {
        usage.push([Value::text(name), requests.into(), waiting.into(), bytes.into()]);
    }
    let status = Record::default()
        .with("version", mesh.version())
        .with("version_age_ms", (mesh.version() > 0).then_some(age.as_millis()))
        .with("region", locality.region.as_ref().map(Value::text))
        .with("zone", locality.zone.as_ref().map(Value::text))
        .with("services", registry.services().count())
        .with("instances", registry.instance_count())
        .with("route_tables", registry.routes().count())
        .with("canaries", registry.releases().count())
        .with("registry_bytes", registry.saved_bytes())
        .with("registry_bytes_max", base::limits::MESH_REGISTRY_MAX_BYTES)
        .with("client_connections", proxy.client_connections)
        .with("instance_connections", proxy.instance_connections)
        .with("idle_connections", proxy.idle_connections)
        .with("buffer_bytes", proxy.used_bytes)
        .with("buffer_bytes_max", service.limit_bytes())
        .with("in_progress", mesh.in_progress().1)
        .with("requests", counters.requests)
        .with("mirrored", counters.mirrored)
        .with("checks", mesh.detector().counters().probes)
        .with("checks_failed", mesh.detector().counters().probes_failed)
        .with("events_not_logged", service.events_not_logged)
        .with("invalid_messages", service.invalid_messages)
        .with("failures", failures)
        .with("usage", usage)
        .with("exhausted", service.list_shortages(None, now));
    if service.shards.is_empty() { status } else { status.with("shards", service.list_shards()) }
}

impl MeshService {
    /// The services that have a part of the proxy now.
    pub(super) fn usage(&self) -> Vec<(&Name, Usage)> {
        let all = self.mesh().registry().services().map(|(name, _)| (name, self.usage_of(name)));
        all.filter(|(_, usage)| *usage != Usage::default()).collect()
    }

    /// The failed requests in the order of [`Failure::ALL`], with those that were never routed.
    pub(super) fn failures(&self) -> [u64; Failure::ALL.len()] {
        let mut failures = self.mesh().counters().failures;
        let proxy = self.proxy_status();
        failures[Failure::BadRequest as usize] += proxy.invalid_total;
        failures[Failure::Overloaded as usize] += proxy.overloaded_total;
        failures[Failure::Loop as usize] += proxy.loops_total;
        failures
    }
}

pub(super) fn services(mesh: &ServiceMesh, now: Instant) -> Record {
    let services =
        mesh.registry().services().map(|(name, it)| (name, it, mesh.host(name.as_str())));
    let listing = Listing::of(services)
        .column("name", |(name, ..)| Value::text(name))
        .column("protocol", |(_, service, _)| word(to_tree(&service.policy.protocol)))
        .column("port", |(_, service, _)| service.policy.port)
        .column("balancing", |(_, service, _)| word(to_tree(&service.policy.balancing)))
        .column("instances", |(_, service, _)| service.instances.len())
        .column("available", |(.., host)| {
            host.map_or(0, |host| host.balancer.endpoints(now).filter(is_available).count())
        })
        .column("requests", |(.., host)| host.map_or(0, |host| host.requests))
        .column("failed", |(.., host)| host.map_or(0, |host| host.failures.iter().sum::<u64>()))
        .build();
    Record::default().with("version", mesh.registry().version()).with("services", listing)
}

/// The instances of one service or of all, those with problems first.
pub(super) fn health(
    service: &MeshService,
    only: Option<&Name>,
    now: Instant,
) -> Result<Record, ServiceError> {
    let mesh = service.mesh();
    if let Some(name) = only.filter(|name| mesh.registry().service(name.as_str()).is_none()) {
        return Err(absent("service", name));
    }
    let hosts = || service_hosts(mesh).filter(|host| only.is_none_or(|name| host.name == *name));
    let mut listing = Listing::new(&[
        "service", "id", "address", "health", "breaker", "active", "requests", "errors", "checker",
        "note",
    ]);
    let mut rows = 0_usize;
    for is_well in [false, true] {
        for host in hosts() {
            let is_next = |it: &EndpointStatus<'_>| {
                is_well == (is_available(it) && it.health == HealthStatus::Healthy)
            };
            for endpoint in host.balancer.endpoints(now).filter(is_next) {
                rows += 1;
                if rows <= ROWS_MAX {
                    listing.push(health_row(service, host, &endpoint));
                }
            }
        }
    }
    let mut panicking = Listing::new(&["service"]);
    for host in hosts().filter(|host| host.balancer.is_in_panic()) {
        panicking.push([Value::text(&host.name)]);
    }
    Ok(Record::default()
        .with("not_listed", rows.saturating_sub(ROWS_MAX))
        .with("instances", listing)
        .with("in_panic", panicking)
        .with("exhausted", service.list_shortages(only, now)))
}

fn health_row(service: &MeshService, host: &Host, endpoint: &EndpointStatus<'_>) -> [Value; 10] {
    let mesh = service.mesh();
    let checks = mesh.detector().status(endpoint.key);
    let failing = checks.filter(|it| it.status != HealthStatus::Healthy || it.is_in_doubt);
    let trial = endpoint.trial_in.map(|wait| format!("trial in {wait}"));
    let mut notes = Vec::from_iter(failing.and_then(|it| Some(it.reason?.to_string())).or(trial));
    notes.extend(mesh.resolution(endpoint.key).map(|it| service.describe_resolution(it)));
    let note = (!notes.is_empty()).then(|| Value::text(notes.join("; ")));
    [
        Value::text(&host.name),
        Value::text(endpoint.id),
        address_of(mesh, endpoint),
        endpoint.health.name().into(),
        endpoint.breaker.name().into(),
        endpoint.in_progress.into(),
        endpoint.totals.requests.into(),
        (u64::from(endpoint.totals.local_errors) + u64::from(endpoint.totals.remote_errors)).into(),
        checks.map(|it| it.checker.get()).into(),
        note.into(),
    ]
}

pub(super) fn routes(mesh: &ServiceMesh, only: Option<&Name>) -> Result<Record, ServiceError> {
    if let Some(name) = only.filter(|name| mesh.host(name.as_str()).is_none()) {
        return Err(absent("route table or service", name));
    }
    let mut rules = route_hosts(mesh)
        .filter(|host| only.is_none_or(|name| host.name == *name))
        .flat_map(|host| host.router.rules().map(move |rule| (host, rule)));
    let listing = Listing::of(rules.by_ref().take(ROWS_MAX))
        .column("host", |(host, _)| Value::text(&host.name))
        .column("rule", |(_, (label, _))| Value::text(label))
        .column("trial", |(host, _)| host.router.is_trial())
        .column("requests", |(_, (_, counters))| counters.requests)
        .column("4xx", |(_, (_, counters))| counters.by_status_class[STATUS_4XX])
        .column("5xx", |(_, (_, counters))| counters.by_status_class[STATUS_5XX])
        .column("limited", |(_, (_, counters))| counters.rate_limited)
        .column("retries", |(_, (_, counters))| counters.retries)
        .column("hedges", |(_, (_, counters))| counters.hedges)
        .build();
    Ok(Record::default().with("not_listed", rules.count()).with("rules", listing))
}

pub(super) fn canaries(
    mesh: &ServiceMesh,
    only: Option<&Name>,
    now: Instant,
) -> Result<Response, ServiceError> {
    if let Some(name) = only.filter(|name| mesh.registry().release(name.as_str()).is_none()) {
        return Err(absent("canary for", name));
    }
    let mut text = String::new();
    let mut list = Vec::new();
    for (name, release) in
        mesh.registry().releases().filter(|(name, _)| only.is_none_or(|it| it == *name))
    {
        let (phase, percent) = documents::progress(release);
        text += &format!("{name}: {}, {percent} % to the canary\n", phase.replace('_', " "));
        text += &match mesh.canaries().evidence(name.as_str(), now) {
            Some(it) => format!(
                "  step      {} of {}, for {} s\n  baseline  {}\n  canary    {}\n  verdict   {}\n",
                it.step + 1,
                release.canary.steps.len(),
                it.elapsed.as_millis() / 1_000,
                it.baseline,
                it.canary,
                it.verdict
            ),
            None => format!(
                "  {}\n",
                trace::printable(&release.reason, base::limits::MESH_REASON_MAX_BYTES)
            ),
        };
        list.push(documents::canary(mesh, name, now)?);
    }
    if text.is_empty() {
        text = "no canaries\n".to_string();
    }
    #[derive(serde::Serialize)]
    struct Document {
        canaries: Vec<documents::Canary>,
    }
    let json = serde_json::to_string(&Document { canaries: list }).expect("its keys are text");
    Ok(Response::Document { text, json })
}
