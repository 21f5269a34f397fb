//! IDs of the replicated state machines, which identify their entries in the log. An ID is never reused.

use raft::StateMachineId;

/// The key-value store. Entries in the format of the first release have no ID, and belong to it, too.
pub(crate) const STORE: StateMachineId = StateMachineId(1);

/// Settings that the whole cluster has agreed on.
pub(crate) const SETTINGS: StateMachineId = StateMachineId(2);

/// The registry of the service mesh.
pub(crate) const MESH: StateMachineId = StateMachineId(3);

/// Images, containers and their replicas.
pub(crate) const SCHEDULE: StateMachineId = StateMachineId(4);

/// The example in `services/visits`, which is not part of the image.
#[cfg(any(test, feature = "example"))]
pub(crate) const VISITS: StateMachineId = StateMachineId(0x7fff);
