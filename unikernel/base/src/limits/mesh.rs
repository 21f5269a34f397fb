//! Limits of the service mesh. Those of the registry are replicated decisions, so they are the same on every
//! node, whatever its memory.

/// Maximum number of services, and of route tables.
pub const MESH_SERVICES_MAX: usize = 256;

/// Maximum number of instances of all services together.
pub const MESH_INSTANCES_MAX: usize = 4_096;

/// Maximum number of instances of one service. It bounds the time to rebuild its tables.
pub const MESH_SERVICE_INSTANCES_MAX: usize = 256;

/// Maximum length of a name, as for a DNS label.
pub const MESH_NAME_MAX_BYTES: usize = 63;

/// Maximum size of the registry in a snapshot.
pub const MESH_REGISTRY_MAX_BYTES: usize = 256 * 1_024;
