//! What the mesh and its shards write to each other.

use alloc::vec::Vec;
use core::net::SocketAddrV4;

use mesh::config::Name;
use proxy::{Resource, Status, Usage};

use crate::detours::Segments;
use crate::spans::{Handover, Samplers};

/// From the service to a shard.
pub(super) struct Orders {
    pub(super) update: Option<mesh::Update>,
    pub(super) settings: Settings,
    /// The addresses whose current connections must carry no further requests.
    pub(super) retired: Vec<SocketAddrV4>,
    pub(super) samplers: Option<Samplers>,
    pub(super) segments: Segments,
}

/// The settings of a shard's proxy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Settings {
    /// Whether the shard's registry has become fresh enough for requests.
    pub(super) may_relay: bool,
    pub(super) is_draining: bool,
    pub(super) origin_unix_nanos: u64,
}

/// From a shard to the service.
pub(super) struct Report {
    pub(super) mesh: mesh::Report,
    pub(super) load: Load,
    pub(super) spans: Handover,
    /// What requests have failed for lack of, with their service unless the whole shard lacks it.
    pub(super) shortages: Vec<(Option<Name>, Resource)>,
    /// Whether requests wait for [`Settings::may_relay`].
    pub(super) is_waiting: bool,
    pub(super) segments: Segments,
}

/// What a shard's proxy has now.
#[derive(Default)]
pub(super) struct Load {
    pub(super) status: Status,
    pub(super) limit_bytes: usize,
    /// The services that have a part of it.
    pub(super) usage: Vec<(Name, Usage)>,
}
