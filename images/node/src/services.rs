//! The list of services. No other file of the node names one that has a crate of its own.

pub(crate) mod cluster;
#[cfg(any(test, feature = "example"))]
mod echo;
pub(crate) mod keys;
mod running;
#[cfg(any(test, feature = "example"))]
mod visits;

use kv::command::Spec;
use raft::StateMachineId;
use service::{Definition, MachineDefinition};

pub(crate) use running::Services;

/// All services, in the order in which they start.
pub(crate) const SERVICES: &[&Definition] = &[
    &cluster::DEFINITION,
    &keys::DEFINITION,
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
];

/// A request whose user has its permission.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) service: &'static Definition,
    pub(crate) request: service::Request,
    /// Whether it may change something.
    pub(crate) is_change: bool,
}

/// The service that is told of refused requests.
pub(crate) const GUARDIAN: wire::ServiceId = security_service::DEFINITION.messages;

/// The version of the cluster that this image supports: the newest one that introduced a format, a message or
/// a state machine.
pub(crate) const VERSION: u32 = {
    assert!(mesh_service::VERSION >= replica::members::VERSION);
    assert!(containers_service::VERSION >= mesh_service::VERSION);
    assert!(containers_service::VERSION >= ledger_service::VERSION);
    assert!(replica::ENCRYPTION_VERSION >= containers_service::VERSION);
    assert!(kv::machine::TYPES_VERSION >= replica::ENCRYPTION_VERSION);
    let (mut newest, mut service) = (kv::machine::TYPES_VERSION, 0);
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

/// The Redis commands of each service.
pub(crate) static REDIS: [&[Spec]; SERVICES.len()] = {
    let (mut tables, mut service): ([&[Spec]; SERVICES.len()], _) = ([&[]; SERVICES.len()], 0);
    while service < SERVICES.len() {
        tables[service] = SERVICES[service].redis;
        service += 1;
    }
    tables
};

/// The service that a Redis command belongs to.
pub(crate) fn of_redis(spec: &Spec) -> Option<&'static Definition> {
    let has_it = |service: &&&Definition| service.redis.iter().any(|own| own.name == spec.name);
    SERVICES.iter().find(has_it).copied()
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

    use super::*;
    use replica::SETTINGS;

    #[test]
    fn names_and_numbers_are_given_once() {
        let numbers: BTreeSet<_> = SERVICES.iter().map(|service| service.messages).collect();
        let names: BTreeSet<_> = SERVICES.iter().map(|service| service.name).collect();
        assert_eq!((numbers.len(), names.len()), (SERVICES.len(), SERVICES.len()));
        let machines = SERVICES.iter().filter_map(|service| service.machine);
        let ids: BTreeSet<_> = machines.clone().map(|machine| machine.id.0).collect();
        assert_eq!(ids.len(), machines.count());
        assert!(ids.iter().all(|id| *id > SETTINGS.0) && ids.len() <= limits::SERVICES_MAX);
        assert_eq!(SERVICES.iter().filter(|service| service.signs).count(), 1);
        let redis: BTreeSet<_> = REDIS.concat().iter().map(|spec| spec.name).collect();
        assert_eq!(redis.len(), REDIS.concat().len());
        assert!(redis.iter().all(|name| kv::command::find(name.as_bytes(), &[]).is_none()));
    }
}
