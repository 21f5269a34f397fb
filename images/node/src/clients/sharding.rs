//! What the shards need to know about the node's connections, and what they report about their own.

use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use net::host::HostStack;
use security::Issuer;
use service::{Definition, Nic};
use shard::Setup;
use telemetry::Sampling;

use super::admission::{NO_CLIENTS, NO_SESSIONS};
use super::{Clients, stack_mut};

const MINUTE_MS: u64 = 60_000;

impl Clients {
    /// The stack of the NIC that shards use too.
    pub(crate) fn cluster_stack(&mut self) -> &mut HostStack {
        stack_mut(&mut self.stacks, Nic::Cluster).expect("every node has this NIC")
    }

    pub(crate) fn issuer(&mut self) -> Option<&mut Issuer> {
        self.encryption.issuer.as_mut()
    }

    pub(crate) fn setup_of_shards(
        &mut self,
        service: &Definition,
        sampling: Sampling,
        is_shaped: bool,
    ) -> Setup {
        Setup {
            addressing: self.cluster_stack().addressing(),
            ports: self
                .listeners
                .iter()
                .filter(|(_, it)| *it == service)
                .map(|(port, _)| *port)
                .collect(),
            reserved_hosts: self.gate.given_to_nodes().map(String::from).collect(),
            // Rounded up, because a certificate that was just issued must count as valid.
            origin_unix_minutes: self.encryption.origin_unix_ms.div_ceil(MINUTE_MS),
            sampling,
            is_shaped,
        }
    }

    /// Treats the trouble of a shard like that of the node's own connections.
    pub(crate) fn note_trouble(
        &mut self,
        has_rejected: bool,
        has_evicted: bool,
        failures: Vec<String>,
        now: Instant,
    ) {
        if has_rejected || has_evicted {
            self.shares.note_shortage(if has_rejected { NO_CLIENTS } else { NO_SESSIONS });
        }
        failures.into_iter().for_each(|line| self.encryption.failures.note(line, now));
    }
}
