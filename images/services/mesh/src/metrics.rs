//! The metrics of the mesh.

use alloc::format;

use base::Instant;
use mesh::balancer::{BreakerState, EndpointStatus};
use mesh::routing::RuleCounters;
use mesh::{HealthStatus, Host, ServiceMesh};
use proxy::{Failure, Usage};
use telemetry::Page;

use super::MeshService;
use super::views::{is_available, route_hosts, service_hosts};

/// A metric by rule or by instance has at most so many samples, or the page would not fit a small node.
const SAMPLES_MAX: usize = 256;

/// The name, the type and the help text of a metric, and how to get its value.
type Metric<F> = (&'static str, &'static str, &'static str, F);
type OfService = fn(&Host, Instant) -> u64;
type OfUsage = fn(&Usage) -> usize;
type OfRule = fn(&RuleCounters) -> u64;
type OfInstance = fn(&EndpointStatus<'_>) -> u32;

const OF_SERVICES: [Metric<OfService>; 4] = [
    ("coterie_mesh_service_requests_total", "counter", "Requests for a service.", |host, _| {
        host.requests
    }),
    ("coterie_mesh_service_instances", "gauge", "Its instances.", |host, now| {
        host.balancer.endpoints(now).count() as u64
    }),
    ("coterie_mesh_service_available", "gauge", "Those that can get traffic.", |host, now| {
        host.balancer.endpoints(now).filter(is_available).count() as u64
    }),
    ("coterie_mesh_service_is_in_panic", "gauge", "1 if health is ignored.", |host, _| {
        host.balancer.is_in_panic().into()
    }),
];

const OF_USAGE: [Metric<OfUsage>; 3] = [
    ("coterie_mesh_service_in_progress", "gauge", "Requests and connections of a service.", |it| {
        it.requests
    }),
    ("coterie_mesh_service_waiting", "gauge", "Those beyond its share.", |it| it.waiting),
    ("coterie_mesh_service_buffer_bytes", "gauge", "Its part of the buffers.", |it| it.bytes),
];

const OF_RULES: [Metric<OfRule>; 6] = [
    ("coterie_mesh_rule_requests_total", "counter", "Requests that match a rule.", |it| {
        it.requests
    }),
    ("coterie_mesh_rule_errors_total", "counter", "Those with a status from 500.", |it| {
        it.by_status_class[4]
    }),
    ("coterie_mesh_rule_limited_total", "counter", "Those above its rate limit.", |it| {
        it.rate_limited
    }),
    ("coterie_mesh_rule_retries_total", "counter", "Its retries.", |it| it.retries),
    ("coterie_mesh_rule_retries_refused_total", "counter", "Retries beyond its limits.", |it| {
        it.retries_refused
    }),
    ("coterie_mesh_rule_hedges_total", "counter", "Its hedges.", |it| it.hedges),
];

const OF_INSTANCES: [Metric<OfInstance>; 5] = [
    ("coterie_mesh_instance_tries_total", "counter", "Tries at an instance.", |it| {
        it.totals.requests
    }),
    ("coterie_mesh_instance_local_errors_total", "counter", "Those without a response.", |it| {
        it.totals.local_errors
    }),
    (
        "coterie_mesh_instance_remote_errors_total",
        "counter",
        "Those answered with an error.",
        |it| it.totals.remote_errors,
    ),
    ("coterie_mesh_instance_is_healthy", "gauge", "1 if its checks pass.", |it| {
        (it.health == HealthStatus::Healthy).into()
    }),
    ("coterie_mesh_instance_is_ejected", "gauge", "1 unless its breaker is closed.", |it| {
        (it.breaker != BreakerState::Closed).into()
    }),
];

pub(super) fn write(service: &MeshService, page: &mut Page, now: Instant) {
    let (mesh, proxy) = (service.mesh(), service.proxy.status());
    page.gauge(
        "coterie_mesh_version",
        "Version of the table by which requests are routed.",
        mesh.version(),
    );
    page.counter(
        "coterie_mesh_requests_total",
        "Requests that were routed.",
        mesh.counters().requests,
    );
    page.metric("coterie_mesh_failures_total", "counter", "Requests that have failed.")
        .by("failure", Failure::ALL.iter().map(|it| it.name()).zip(service.failures()));
    page.metric("coterie_mesh_connections", "gauge", "Connections of the proxy.");
    page.sample("coterie_mesh_connections", "side=\"client\"", proxy.client_connections);
    page.sample("coterie_mesh_connections", "side=\"instance\"", proxy.instance_connections);
    page.gauge("coterie_mesh_buffer_bytes", "Buffers of the proxy.", proxy.used_bytes);
    page.counter(
        "coterie_mesh_checks_total",
        "Health checks by this node.",
        mesh.detector().counters().probes,
    );
    super::regions::write_metrics(mesh, page, now);
    if mesh.registry().services().next().is_some() {
        write_services(mesh, page, now);
        write_usage(service, page, now);
        write_rules(mesh, page);
        write_instances(mesh, page, now);
    }
}

fn write_services(mesh: &ServiceMesh, page: &mut Page, now: Instant) {
    for (name, kind, help, value) in OF_SERVICES {
        page.metric(name, kind, help)
            .by("service", service_hosts(mesh).map(|host| (&host.name, value(host, now))));
    }
    let help = "Requests for a service that have failed.";
    let mut failures = page.metric("coterie_mesh_service_failures_total", "counter", help);
    let all = service_hosts(mesh)
        .flat_map(|host| Failure::ALL.into_iter().zip(host.failures).map(move |it| (host, it)));
    for (host, (failure, count)) in all.filter(|(_, (_, count))| *count > 0).take(SAMPLES_MAX) {
        let labels = format!("service=\"{}\",failure=\"{}\"", host.name, failure.name());
        failures.sample(&labels, count);
    }
}

fn write_usage(service: &MeshService, page: &mut Page, now: Instant) {
    let usage = service.usage();
    for (name, kind, help, value) in OF_USAGE {
        page.metric(name, kind, help).by("service", usage.iter().map(|it| (it.0, value(&it.1))));
    }
    let help = "1 if requests have failed for lack of a resource in the last minute.";
    let mut exhausted = page.metric("coterie_mesh_is_exhausted", "gauge", help);
    for shortage in service.recent_shortages(now) {
        let name = shortage.service.as_ref().map_or("", |name| name.as_str());
        exhausted.sample(&format!("service=\"{name}\",resource=\"{}\"", shortage.resource), 1_u64);
    }
}

fn write_rules(mesh: &ServiceMesh, page: &mut Page) {
    for (name, kind, help, value) in OF_RULES {
        page.metric(name, kind, help);
        let rules =
            route_hosts(mesh).flat_map(|host| host.router.rules().map(move |rule| (host, rule)));
        for (host, (rule, counters)) in rules.take(SAMPLES_MAX) {
            page.sample(name, &format!("host=\"{}\",rule=\"{rule}\"", host.name), value(counters));
        }
    }
}

fn write_instances(mesh: &ServiceMesh, page: &mut Page, now: Instant) {
    for (name, kind, help, value) in OF_INSTANCES {
        page.metric(name, kind, help);
        let all = service_hosts(mesh)
            .flat_map(|host| host.balancer.endpoints(now).map(move |it| (host, it)));
        for (host, endpoint) in all.take(SAMPLES_MAX) {
            // Prometheus uses the label `instance` for the node.
            let labels = format!("service=\"{}\",id=\"{}\"", host.name, endpoint.id);
            page.sample(name, &labels, value(&endpoint));
        }
    }
}
