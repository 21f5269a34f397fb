//! The metrics of the mesh.

use alloc::format;

use base::Instant;
use mesh::balancer::{BreakerState, EndpointStatus};
use mesh::routing::RuleCounters;
use mesh::{HealthStatus, Host, ServiceMesh};
use proxy::{Failure, Usage};
use telemetry::Page;

use super::MeshService;
use super::views::{STATUS_5XX, is_available, route_hosts, service_hosts};

/// A metric by rule or by instance has at most so many samples, or the page would not fit a small node.
const SAMPLES_MAX: usize = 256;

/// A metric that has a sample for each item of some kind.
struct Metric<F> {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    /// Gets the value of an item.
    value: F,
}

type OfService = fn(&Host, Instant) -> u64;
type OfUsage = fn(&Usage) -> usize;
type OfRule = fn(&RuleCounters) -> u64;
type OfInstance = fn(&EndpointStatus<'_>) -> u32;

const OF_SERVICES: [Metric<OfService>; 4] = [
    Metric {
        name: "coterie_mesh_service_requests_total",
        kind: "counter",
        help: "Requests for a service.",
        value: |host, _| host.requests,
    },
    Metric {
        name: "coterie_mesh_service_instances",
        kind: "gauge",
        help: "Its instances.",
        value: |host, now| host.balancer.endpoints(now).count() as u64,
    },
    Metric {
        name: "coterie_mesh_service_available",
        kind: "gauge",
        help: "Those that can get traffic.",
        value: |host, now| host.balancer.endpoints(now).filter(is_available).count() as u64,
    },
    Metric {
        name: "coterie_mesh_service_is_in_panic",
        kind: "gauge",
        help: "1 if health is ignored.",
        value: |host, _| host.balancer.is_in_panic().into(),
    },
];

const OF_USAGE: [Metric<OfUsage>; 3] = [
    Metric {
        name: "coterie_mesh_service_in_progress",
        kind: "gauge",
        help: "Requests and connections of a service.",
        value: |it| it.requests,
    },
    Metric {
        name: "coterie_mesh_service_waiting",
        kind: "gauge",
        help: "Those beyond its share.",
        value: |it| it.waiting,
    },
    Metric {
        name: "coterie_mesh_service_buffer_bytes",
        kind: "gauge",
        help: "Its part of the buffers.",
        value: |it| it.bytes,
    },
];

const OF_RULES: [Metric<OfRule>; 6] = [
    Metric {
        name: "coterie_mesh_rule_requests_total",
        kind: "counter",
        help: "Requests that match a rule.",
        value: |it| it.requests,
    },
    Metric {
        name: "coterie_mesh_rule_errors_total",
        kind: "counter",
        help: "Those with a status from 500.",
        value: |it| it.by_status_class[STATUS_5XX],
    },
    Metric {
        name: "coterie_mesh_rule_limited_total",
        kind: "counter",
        help: "Those above its rate limit.",
        value: |it| it.rate_limited,
    },
    Metric {
        name: "coterie_mesh_rule_retries_total",
        kind: "counter",
        help: "Its retries.",
        value: |it| it.retries,
    },
    Metric {
        name: "coterie_mesh_rule_retries_refused_total",
        kind: "counter",
        help: "Retries beyond its limits.",
        value: |it| it.retries_refused,
    },
    Metric {
        name: "coterie_mesh_rule_hedges_total",
        kind: "counter",
        help: "Its hedges.",
        value: |it| it.hedges,
    },
];

const OF_INSTANCES: [Metric<OfInstance>; 5] = [
    Metric {
        name: "coterie_mesh_instance_tries_total",
        kind: "counter",
        help: "Tries at an instance.",
        value: |it| it.totals.requests,
    },
    Metric {
        name: "coterie_mesh_instance_local_errors_total",
        kind: "counter",
        help: "Those without a response.",
        value: |it| it.totals.local_errors,
    },
    Metric {
        name: "coterie_mesh_instance_remote_errors_total",
        kind: "counter",
        help: "Those answered with an error.",
        value: |it| it.totals.remote_errors,
    },
    Metric {
        name: "coterie_mesh_instance_is_healthy",
        kind: "gauge",
        help: "1 if its checks pass.",
        value: |it| (it.health == HealthStatus::Healthy).into(),
    },
    Metric {
        name: "coterie_mesh_instance_is_ejected",
        kind: "gauge",
        help: "1 unless its breaker is closed.",
        value: |it| (it.breaker != BreakerState::Closed).into(),
    },
];

pub(super) fn write(service: &MeshService, page: &mut Page, now: Instant) {
    let mesh = service.mesh();
    let proxy = service.proxy_status();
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
    let help = "Those that the proxy on each processor has routed.";
    page.metric("coterie_mesh_processor_requests_total", "counter", help)
        .by("processor", service.requests_by_processor().into_iter().enumerate());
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
    let outside = &service.director.outside;
    page.gauge("coterie_mesh_outside_connections", "Calls to outside hosts.", outside.len());
    page.counter(
        "coterie_mesh_outside_refused_total",
        "Those that were refused or have failed.",
        outside.refused_total,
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
    for Metric { name, kind, help, value } in OF_SERVICES {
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
    for Metric { name, kind, help, value } in OF_USAGE {
        page.metric(name, kind, help)
            .by("service", usage.iter().map(|(service, usage)| (service, value(usage))));
    }
    let help = "1 if requests have failed for lack of a resource in the last minute.";
    let mut exhausted = page.metric("coterie_mesh_is_exhausted", "gauge", help);
    for shortage in service.recent_shortages(now) {
        let name = shortage.service.as_ref().map_or("", |name| name.as_str());
        exhausted.sample(&format!("service=\"{name}\",resource=\"{}\"", shortage.resource), 1_u64);
    }
}

fn write_rules(mesh: &ServiceMesh, page: &mut Page) {
    for Metric { name, kind, help, value } in OF_RULES {
        page.metric(name, kind, help);
        let rules =
            route_hosts(mesh).flat_map(|host| host.router.rules().map(move |rule| (host, rule)));
        for (host, (rule, counters)) in rules.take(SAMPLES_MAX) {
            page.sample(name, &format!("host=\"{}\",rule=\"{rule}\"", host.name), value(counters));
        }
    }
}

fn write_instances(mesh: &ServiceMesh, page: &mut Page, now: Instant) {
    for Metric { name, kind, help, value } in OF_INSTANCES {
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
