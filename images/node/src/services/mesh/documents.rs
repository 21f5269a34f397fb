//! Services, instances, route tables and canaries as JSON.

use alloc::format;
use alloc::string::{String, ToString};

use base::Instant;
use mesh::canary::Figures;
use mesh::config::{Name, Phase, Registered, Release, to_tree};
use mesh::registry::Service;
use mesh::{HealthStatus, ServiceMesh};
use serde_json::Value;

use crate::service::{ErrorCode, ServiceError};

pub(super) fn absent(what: &str, name: &Name) -> ServiceError {
    ServiceError::of(ErrorCode::Absent, format_args!("there is no {what} '{name}'"))
}

fn find<'a>(mesh: &'a ServiceMesh, name: &Name) -> Result<&'a Service, ServiceError> {
    mesh.registry().service(name.as_str()).ok_or_else(|| absent("service", name))
}

/// An instance with all of its fields, and its health.
fn with_health(mesh: &ServiceMesh, registered: &Registered) -> String {
    let health =
        mesh.detector().status(registered.key).map_or(HealthStatus::Healthy, |it| it.status);
    let mut tree = to_tree(&registered.instance);
    tree["health"] = health.name().into();
    tree.to_string()
}

pub(super) fn service(mesh: &ServiceMesh, name: &Name) -> Result<String, ServiceError> {
    let Service { policy, instances, version, .. } = find(mesh, name)?;
    let mut json = format!(
        "{{\"name\":\"{name}\",\"version\":{version},\"policy\":{},\"instances\":{{",
        to_tree(policy)
    );
    for (place, registered) in instances.iter().enumerate() {
        let comma = if place == 0 { "" } else { "," };
        json += &format!("{comma}\"{}\":{}", registered.id, with_health(mesh, registered));
    }
    Ok(json + "}}")
}

pub(super) fn instance(
    mesh: &ServiceMesh,
    service: &Name,
    id: &Name,
) -> Result<String, ServiceError> {
    let registered =
        find(mesh, service)?.instance(id.as_str()).ok_or_else(|| absent("instance", id))?;
    Ok(with_health(mesh, registered))
}

pub(super) fn table(mesh: &ServiceMesh, name: &Name) -> Result<String, ServiceError> {
    let route = mesh.registry().route(name.as_str()).ok_or_else(|| absent("route table", name))?;
    Ok(format!(
        "{{\"name\":\"{name}\",\"version\":{},\"table\":{}}}",
        route.version,
        route.table.to_json()
    ))
}

/// The name of a release's phase, and the canary's share of the requests in percent.
pub(super) fn progress(release: &Release) -> (&'static str, u8) {
    match release.phase {
        Phase::Step(step) => {
            ("running", release.canary.steps.get(usize::from(step)).map_or(0, |it| it.percent))
        }
        Phase::Promoted => ("promoted", 100),
        Phase::RolledBack => ("rolled_back", 0),
    }
}

pub(super) fn canary(
    mesh: &ServiceMesh,
    name: &Name,
    now: Instant,
) -> Result<String, ServiceError> {
    let release =
        mesh.registry().release(name.as_str()).ok_or_else(|| absent("canary for", name))?;
    let (phase, percent) = progress(release);
    let figures = |Figures { requests, errors, p99 }: Figures| {
        format!("{{\"requests\":{requests},\"errors\":{errors},\"p99_us\":{}}}", p99.as_micros())
    };
    let (verdict, evidence) = match mesh.canaries().evidence(name.as_str(), now) {
        None => (release.reason.clone(), "null".into()),
        Some(it) => {
            let (step, seconds) = (it.step + 1, it.elapsed.as_millis() / 1_000);
            let (baseline, canary) = (figures(it.baseline), figures(it.canary));
            let json = format!(
                "{{\"step\":{step},\"seconds\":{seconds},\"baseline\":{baseline},\"canary\":{canary}}}"
            );
            (it.verdict.to_string(), json)
        }
    };
    Ok(format!(
        "{{\"name\":\"{name}\",\"phase\":\"{phase}\",\"percent\":{percent},\"verdict\":{},\
         \"evidence\":{evidence},\"canary\":{}}}",
        Value::from(verdict),
        to_tree(&release.canary)
    ))
}
