//! What is counted when a request ends.

use base::Instant;
use proxy::{Failure, Outcome};

use super::Delivery;
use crate::ServiceMesh;
use crate::routing::Routed;
use crate::service_mesh::hosts::Slot;
use crate::service_mesh::shards::Note;

impl ServiceMesh {
    #[inline]
    pub(super) fn end_forwarded(
        &mut self,
        host: Slot,
        routed: &Routed,
        delivery: &Delivery,
        outcome: Outcome,
        now: Instant,
    ) {
        self.finish(host, routed.rule, outcome);
        if let Some(assignment) = routed.canary {
            let is_error = match outcome.failure {
                None
                | Some(
                    Failure::ClientGone | Failure::BadRequest | Failure::Idle | Failure::Forbidden,
                ) => outcome.status >= Some(500) || delivery.has_grpc_error,
                Some(_) => true,
            };
            let latency = delivery.answered.unwrap_or(now).since(delivery.started);
            self.canaries.record(routed.host(), assignment, is_error, latency);
            self.note(Some(host), || Note::Judged(assignment, is_error, latency));
        }
        self.end_delivery(delivery, outcome);
        self.hosts.release(host);
    }

    #[inline]
    pub(super) fn end_delivery(&mut self, delivery: &Delivery, outcome: Outcome) {
        let Some(slot) = delivery.service else { return };
        self.hosts[slot].count_delivery(outcome.failure);
        self.note(Some(slot), || Note::Delivered(outcome.failure));
        self.hosts.release(slot);
    }
}
