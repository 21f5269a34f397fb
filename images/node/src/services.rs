//! The list of services. No other file of the node names one that has a crate of its own.

#[cfg(test)]
pub(crate) mod bridge;
pub(crate) mod cluster;
#[cfg(any(test, feature = "example"))]
mod echo;
mod running;
#[cfg(any(test, feature = "example"))]
mod visits;

use kv::command::Spec;
use raft::StateMachineId;
use service::{AnyOperation, Definition, MachineDefinition};

pub(crate) use running::Services;

/// All services, in the order in which they start.
pub(crate) const SERVICES: &[&Definition] = &[
    &cluster::DEFINITION,
    &keys_service::DEFINITION,
    &ledger_service::DEFINITION,
    &trace_service::DEFINITION,
    &mesh_service::DEFINITION,
    &containers_service::DEFINITION,
    &machine_service::DEFINITION,
    &security_service::DEFINITION,
    #[cfg(any(test, feature = "example"))]
    &visits::DEFINITION,
    #[cfg(any(test, feature = "example"))]
    &echo::DEFINITION,
    #[cfg(test)]
    &bridge::DEFINITION,
];

/// A request whose user has its permission.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) service: &'static Definition,
    pub(crate) request: service::Request,
    /// Whether the request may change something.
    pub(crate) is_change: bool,
}

/// The version of the cluster that this image supports: the newest one that introduced a format, a message or
/// a state machine.
pub(crate) const VERSION: u32 = {
    assert!(mesh_service::VERSION >= replica::members::VERSION);
    assert!(containers_service::VERSION >= mesh_service::VERSION);
    assert!(replica::ENCRYPTION_VERSION >= containers_service::VERSION);
    assert!(kv::machine::TYPES_VERSION >= replica::ENCRYPTION_VERSION);
    assert!(security::CERTIFICATES_VERSION >= kv::machine::TYPES_VERSION);
    assert!(security::CERTIFICATES_VERSION >= containers_service::POOLS_VERSION);
    assert!(kv::machine::APPLICATIONS_VERSION >= security::CERTIFICATES_VERSION);
    assert!(kv::machine::APPLICATIONS_VERSION >= ledger_service::EXPIRY_VERSION);
    let (mut newest, mut service) = (kv::machine::APPLICATIONS_VERSION, 0);
    while service < SERVICES.len() {
        if let Some(machine) = SERVICES[service].machine
            && machine.since > newest
        {
            newest = machine.since;
        }
        service += 1;
    }
    newest
};

/// A version that enables all state machines, for what does not depend on the version of the cluster.
pub(crate) const ANY_VERSION: u32 = u32::MAX;

/// The Redis commands of all services.
pub(crate) static REDIS: [&Spec; redis_count()] = {
    let mut specs = [&kv::command::TABLE[0]; redis_count()];
    let mut filled = 0;
    let mut service = 0;
    while service < SERVICES.len() {
        let mut commands = SERVICES[service].redis;
        while let [command, rest @ ..] = commands {
            specs[filled] = &command.spec;
            filled += 1;
            commands = rest;
        }
        service += 1;
    }
    specs
};

const fn redis_count() -> usize {
    let mut count = 0;
    let mut service = 0;
    while service < SERVICES.len() {
        count += SERVICES[service].redis.len();
        service += 1;
    }
    count
}

/// The service that a Redis command belongs to, and the operation that the command asks for.
pub(crate) fn of_redis(spec: &Spec) -> Option<(&'static Definition, AnyOperation)> {
    SERVICES.iter().find_map(|service| {
        let command = service.redis.iter().find(|command| command.spec.name == spec.name)?;
        Some((*service, command.operation))
    })
}

/// The service whose messages have this number.
pub(crate) fn of_messages(id: wire::ServiceId) -> Option<&'static Definition> {
    SERVICES.iter().copied().find(|service| service.messages == id)
}

/// The state machine with this ID, and the name of its service.
pub(crate) fn of_machine(id: StateMachineId) -> Option<(&'static str, MachineDefinition)> {
    SERVICES
        .iter()
        .find_map(|service| Some((service.name, service.machine.filter(|it| it.id == id)?)))
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use base::limits;
    use service::Capability;

    use super::*;
    use replica::SETTINGS;

    #[test]
    fn ports_and_partitions_come_with_their_capabilities() {
        for service in SERVICES {
            let listens = !(service.ports.is_empty()
                && service.udp_ports.is_empty()
                && service.networks.is_empty());
            assert!(!listens || service.has(Capability::Network), "{}", service.name);
            assert!(
                service.volumes.is_empty() || service.has(Capability::Disk),
                "{}",
                service.name
            );
        }
    }

    #[test]
    fn names_and_numbers_are_given_once() {
        let numbers: BTreeSet<_> = SERVICES.iter().map(|service| service.messages).collect();
        let names: BTreeSet<_> = SERVICES.iter().map(|service| service.name).collect();
        assert_eq!((numbers.len(), names.len()), (SERVICES.len(), SERVICES.len()));
        let machines = SERVICES.iter().filter_map(|service| service.machine);
        let ids: BTreeSet<_> = machines.clone().map(|machine| machine.id.0).collect();
        assert_eq!(ids.len(), machines.count());
        assert!(ids.iter().all(|id| *id > SETTINGS.0) && ids.len() <= limits::SERVICES_MAX);
        assert_eq!(SERVICES.iter().filter(|service| service.has(Capability::Signing)).count(), 1);
        let redis: BTreeSet<_> = REDIS.iter().map(|spec| spec.name).collect();
        assert_eq!(redis.len(), REDIS.len());
        assert!(redis.iter().all(|name| kv::command::find(name.as_bytes(), &[]).is_none()));
    }
}
