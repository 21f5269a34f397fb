//! The settings that nodes of release 0.2.0 would refuse, or store differently.
//!
//! A command that uses one starts with a mark, so that its node can keep it out of the log until all members
//! understand it. All other commands, and the snapshots that they lead to, have the bytes of that release.

use super::Command;
use crate::config::{Name, RouteTable, Rule, ServiceInstance, Timeouts, TrafficPolicy};

/// The first byte of the mark, which no command has as its tag. The second is the [`Extension`].
pub(super) const MARK: u8 = 16;

/// A kind of setting that release 0.2.0 does not have. Its number is in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Extension {
    HostName = 0,
    DnsName = 1,
    ServiceLimit = 2,
    GrpcCheck = 3,
    RuleTimeout = 4,
    /// It is later than the others above.
    Identity = 5,
    /// Release 0.3.0 does not have it either.
    Outside = 6,
}

const DESCRIPTIONS: [&str; 7] = [
    "full host names",
    "DNS names as addresses",
    "these timeouts and limits of a service",
    "gRPC health checks",
    "a rule that sets a timeout to its default, or idle_timeout_ms to 0",
    "TLS and rules for callers in the mesh",
    "public route tables and tls_server_name",
];

/// What an encoded command uses that release 0.2.0 does not have, if anything.
pub fn extension_of(command: &[u8]) -> Option<&'static str> {
    let [MARK, number, ..] = *command else { return None };
    DESCRIPTIONS.get(usize::from(number)).copied()
}

/// Whether an encoded command uses TLS or rules for callers.
pub fn has_identity(command: &[u8]) -> bool {
    command.starts_with(&[MARK, Extension::Identity as u8])
}

/// Whether an encoded command has settings for the world outside the cluster, which are the latest
/// extensions.
pub fn faces_outside(command: &[u8]) -> bool {
    command.starts_with(&[MARK, Extension::Outside as u8])
}

impl Command {
    fn faces_outside(&self) -> bool {
        let of_policy = |it: &TrafficPolicy| it.tls_server_name.is_some();
        match self {
            Command::PutService { policy, .. } => of_policy(policy),
            Command::PutRoute { table, .. } => table.public,
            Command::ApplyManifest { manifest, .. } => {
                manifest.services.values().any(of_policy)
                    || manifest.routes.values().any(|it| it.public)
            }
            _ => false,
        }
    }

    fn has_identity(&self) -> bool {
        let of_policy =
            |it: &TrafficPolicy| it.terminate_tls || it.instance_tls || !it.callers.is_empty();
        match self {
            Command::PutService { policy, .. } => of_policy(policy),
            Command::PutRoute { table, .. } => table.terminate_tls,
            Command::PutRegion { region, .. } => region.ca.is_some(),
            Command::ApplyManifest { manifest, .. } => {
                manifest.services.values().any(of_policy)
                    || manifest.routes.values().any(|it| it.terminate_tls)
                    || manifest.regions.values().any(|it| it.ca.is_some())
            }
            _ => false,
        }
    }

    /// The first extension that it uses.
    pub(super) fn extension(&self) -> Option<Extension> {
        match self {
            _ if self.faces_outside() => Some(Extension::Outside),
            _ if self.has_identity() => Some(Extension::Identity),
            Command::PutService { policy, .. } => of_policy(policy),
            Command::PutInstance { instance, .. } => of_instance(instance),
            Command::PutRoute { name, table } => of_host(name).or(of_table(table)),
            Command::DeleteRoute { name }
            | Command::StartCanary { name, .. }
            | Command::DeleteCanary { name }
            | Command::AdvanceCanary { name, .. } => of_host(name),
            Command::ApplyManifest { manifest, .. } => (manifest
                .services
                .values()
                .find_map(of_policy))
            .or(manifest.instances.values().find_map(|it| it.values().find_map(of_instance)))
            .or(manifest.routes.iter().find_map(|(name, it)| of_host(name).or(of_table(it))))
            .or(manifest.canaries.keys().find_map(of_host)),
            _ => None,
        }
    }
}

fn of_host(name: &Name) -> Option<Extension> {
    (!name.is_label()).then_some(Extension::HostName)
}

fn of_instance(instance: &ServiceInstance) -> Option<Extension> {
    instance.address.fixed().is_none().then_some(Extension::DnsName)
}

fn of_policy(policy: &TrafficPolicy) -> Option<Extension> {
    let limits = |it: &TrafficPolicy| (it.timeouts(), it.streams_max, it.head_max_bytes);
    if limits(policy) != limits(&TrafficPolicy::default()) || policy.connect_timeout_ms == 0 {
        return Some(Extension::ServiceLimit);
    }
    policy.check.grpc.then_some(Extension::GrpcCheck)
}

fn of_table(table: &RouteTable) -> Option<Extension> {
    // An old node takes a default for a timeout that is not set, and leaves it out of its snapshots.
    let is_new = |rule: &Rule| {
        rule.idle_timeout_ms == Some(0)
            || rule.timeouts().fields().iter().any(|it| Timeouts::HTTP.fields().contains(it))
    };
    let trial_rules = table.trial.iter().flat_map(|trial| &trial.rules);
    table.rules.iter().chain(trial_rules).any(is_new).then_some(Extension::RuleTimeout)
}
