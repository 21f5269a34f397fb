//! The spans of shards. A shard opens them, and so decides whether they are sampled, with a recent copy of
//! the node's samplers. The first processor ends them, so the node has one flight recorder and one set of
//! histograms.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::Instant;
use mesh::ServiceMesh;
use mesh::config::Name;
use proxy::Outcome;
use telemetry::Probe;
use trace::Sampler;

use super::describing::{Decisions, RequestSpans, Source};
use super::{SharedOperations, Traced, operation_of};
use crate::outside::Outside;

/// A request that has ended in a shard.
struct Ended {
    spans: Box<RequestSpans>,
    host: Option<Name>,
    decisions: mesh::Decisions,
    outcome: Outcome,
    at: Instant,
}

/// What a shard has traced since its last report.
#[derive(Default)]
pub(crate) struct Handover {
    ended: Vec<Ended>,
    /// See [`telemetry::Counts::invalid_headers`].
    invalid_headers: [u64; 3],
}

impl Handover {
    pub(crate) fn is_empty(&self) -> bool {
        self.ended.is_empty()
    }
}

/// The sampler of each host that has its own, and without a name that of all others.
pub(crate) struct Samplers(Vec<(Option<Name>, Sampler)>);

impl Traced {
    /// A shard has no programs, and so no calls to outside hosts.
    pub(crate) fn in_shard(mesh: ServiceMesh, probe: Probe) -> Traced {
        Traced {
            handover: Some(Handover::default()),
            ..Traced::new(mesh, Outside::new(&[], 0), probe)
        }
    }

    #[inline(never)]
    pub(super) fn hand_over(
        &mut self,
        spans: Box<RequestSpans>,
        request: &mesh::Request,
        outcome: Outcome,
        at: Instant,
    ) {
        if spans.mirror == 0 {
            self.probe.get().tracer.hand_over();
        }
        let (host, decisions) = (self.mesh.name_of(request).cloned(), self.mesh.decisions(request));
        self.handover.get_or_insert_default().ended.push(Ended {
            spans,
            host,
            decisions,
            outcome,
            at,
        });
    }

    pub(crate) fn take_handover(&mut self) -> Handover {
        let invalid_headers = core::mem::take(&mut self.probe.get().counts.invalid_headers);
        Handover {
            invalid_headers,
            ..self.handover.replace(Handover::default()).unwrap_or_default()
        }
    }

    /// Ends the spans of a shard.
    pub(crate) fn adopt_spans(&mut self, handover: Handover, now: Instant) {
        let telemetry = &mut *self.probe.get();
        for (sum, count) in
            telemetry.counts.invalid_headers.iter_mut().zip(handover.invalid_headers)
        {
            *sum += count;
        }
        for Ended { mut spans, host, decisions, outcome, at } in handover.ended {
            let tracer = &mut telemetry.tracer;
            let SharedOperations { other_hosts, tries } =
                SharedOperations::get(&mut self.shared, tracer);
            if spans.mirror == 0 {
                let own = host.and_then(|name| operation_of(&mut self.operations, &name, tracer));
                tracer.adopt(&mut spans.span, own.unwrap_or(other_hosts), spans.is_requested, now);
            }
            let decisions = Decisions { mesh: &self.mesh, source: Source::Shard(&decisions) };
            spans.end(outcome, tries, decisions, telemetry, at);
        }
    }

    pub(crate) fn samplers(&self) -> Samplers {
        let tracer = &mut self.probe.get().tracer;
        let own = self.operations.iter().map(|(name, operation)| (Some(name.clone()), *operation));
        let all = own.chain(self.shared.map(|it| (None, it.other_hosts)));
        Samplers(
            all.map(|(name, operation)| (name, tracer.sampler_mut(operation).clone())).collect(),
        )
    }

    /// Replaces the samplers of a shard. They go on counting its own requests, and so react to a burst.
    pub(crate) fn follow_samplers(&mut self, Samplers(all): Samplers) {
        let tracer = &mut self.probe.get().tracer;
        let own = self.operations.iter().map(|(name, operation)| (Some(name), *operation));
        for (name, operation) in own.chain(self.shared.map(|it| (None, it.other_hosts))) {
            let find = |name: Option<&Name>| all.iter().find(|(other, _)| other.as_ref() == name);
            if let Some((_, sampler)) = find(name).or_else(|| find(None)) {
                tracer.sampler_mut(operation).follow(sampler);
            }
        }
    }
}
