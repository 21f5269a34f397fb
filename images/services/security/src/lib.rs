//! Users, certificates, secrets, the front door and the audit trail: their commands and routes. The node owns
//! their state.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod changes;
mod chores;
mod confirming;
mod definition;
mod fetch;
mod front_door;
mod identities;
mod operation;
mod ordering;
mod redis;
mod refusals;
mod views;

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::Codec;
use base::{ClusterId, Instant, LiteMap, NodeId};
use bytes::Bytes;
use crypto::{Digest, Random, SealingKey};
use security::verdict::{self, Failure, FailureKind};
use security::{Action, Change, Issuer, State};
use service::{
    Effect, ErrorCode, Event, Outcome, RequestId, Response, SecretsEffect, SecretsEvent, Service,
    ServiceError, Start, Ticket,
};
use telemetry::Page;

use changes::Applied;
use chores::Chores;
use confirming::Confirmations;
pub use definition::{DEFINITION, MACHINE, VERSION};
use identities::Identities;
use operation::{AclCommand, Operation, Query, Request, Update};
use refusals::Refusals;

/// The actor of changes that no user has asked for.
const CLUSTER: &str = "(cluster)";
const NO_KEY: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "this node was started without its link key, which has the key for certificates and secrets",
);

/// What a request waits for.
enum Pending {
    /// The query waits for this node to catch up with the log.
    Query(Query, Request),
    /// The update waits for the result of its proposal.
    Update(Update),
    /// The request waits until the new key of this node is on its disk.
    Key,
    /// The request for an identity waits for this node to catch up with the log.
    Identity(Request),
    /// The request for an identity waits for its certificate.
    Signature,
}

/// What a node can only do with its link key.
struct Keys {
    /// Seals and opens secrets.
    sealing: SealingKey,
    /// Issues certificates. Invariant: it has the same key as `sealing`.
    issuer: Issuer,
}

/// The service.
struct Security {
    cluster: ClusterId,
    id: NodeId,
    /// The node's state, as of the last entry that it has applied.
    state: Arc<State>,
    /// `None` if the node was started without its link key.
    keys: Option<Keys>,
    /// The hash of the token in the node's settings.
    token: Option<Digest>,
    random: Random,
    /// The date at which the node's clock began, in milliseconds since 1970.
    origin_unix_ms: u64,
    /// The requests that wait. The ticket of each is the number of its ID.
    pending: LiteMap<RequestId, Pending>,
    confirmations: Confirmations,
    identities: Identities,
    chores: Chores,
    orders: ordering::Orders,
    refusals: Refusals,
    effects: VecDeque<Effect>,
}

impl Security {
    fn new(start: &Start<'_>) -> Security {
        let mut random = Random::predictable(start.seed);
        random.reseed(&start.entropy.to_le_bytes());
        let keys = start.sealing.map(|key| Keys {
            sealing: key.clone(),
            issuer: Issuer::new(key.clone(), random.fork()),
        });
        Security {
            cluster: start.cluster,
            id: start.id,
            state: Arc::default(),
            keys,
            token: start.token,
            random,
            origin_unix_ms: start.wall_ms,
            pending: LiteMap::new(),
            confirmations: Confirmations::default(),
            identities: Identities::default(),
            chores: Chores::new(start.id, start.starts_locked),
            orders: ordering::Orders::default(),
            refusals: Refusals::default(),
            effects: VecDeque::new(),
        }
    }

    fn sealing_key(&self) -> Option<&SealingKey> {
        self.keys.as_ref().map(|keys| &keys.sealing)
    }

    fn issuer(&mut self) -> Result<&mut Issuer, ServiceError> {
        self.keys.as_mut().map(|keys| &mut keys.issuer).ok_or(NO_KEY)
    }

    fn unix_seconds(&self, now: Instant) -> u64 {
        self.origin_unix_ms.saturating_add(now.as_millis()) / 1_000
    }

    /// Causes the first effect of a request, which may be its response.
    fn begin(
        &mut self,
        id: RequestId,
        request: service::Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let request: Request = match request.operation.is::<AclCommand>() {
            true => redis::translate(request)?,
            false => request.into_typed(),
        };
        let effect = match request.operation {
            Operation::Update(update) => {
                let action = self.action_of(update, &request, now)?;
                let change = Change { actor: request.caller.name().into(), action };
                self.pending.insert(id, Pending::Update(update));
                Effect::Propose(Ticket(id.0), change.to_bytes().into())
            }
            Operation::Query(query) => {
                self.pending.insert(id, Pending::Query(query, request));
                Effect::Read(Ticket(id.0))
            }
            Operation::Identity => {
                self.pending.insert(id, Pending::Identity(request));
                Effect::Read(Ticket(id.0))
            }
            Operation::Inspect(query) => Effect::Respond(id, self.query(query, &request, now)?),
            Operation::Acl(query) => Effect::Respond(id, self.answer_redis(query, &request, now)?),
            Operation::ReplaceKey => {
                let key = self.link_key(request.arguments.last().map_or(&[], |file| file))?;
                self.pending.insert(id, Pending::Key);
                Effect::Secrets(SecretsEffect::ReplaceKey(id, key.into()))
            }
        };
        self.effects.push_back(effect);
        Ok(())
    }

    /// Continues a request with the outcome of its read or its proposal.
    fn resume(
        &mut self,
        id: RequestId,
        outcome: Outcome,
        now: Instant,
    ) -> Result<(), ServiceError> {
        match (self.pending.remove(&id), outcome) {
            (Some(_), Outcome::Failed(error)) => return Err(error),
            (Some(Pending::Query(query, request)), _) => {
                let response = self.query(query, &request, now)?;
                self.effects.push_back(Effect::Respond(id, response));
            }
            (Some(Pending::Identity(request)), _) => self.order_identity(id, &request, now)?,
            (Some(Pending::Update(update)), Outcome::Applied(result)) => {
                let count =
                    verdict::decode(&result).expect("this node has encoded it").map_err(explain)?;
                self.confirmations.begin(id, Applied { update, count }, self.state.revision(), now);
            }
            _ => {}
        }
        Ok(())
    }

    /// Responds to a request if it has failed.
    fn conclude(&mut self, id: RequestId, result: Result<(), ServiceError>) {
        if let Err(error) = result {
            self.effects.push_back(Effect::Respond(id, Response::Error(error)));
        }
    }

    /// Takes the new key of this node, and answers the requests that have waited for it.
    fn set_key(&mut self, new: &SealingKey) {
        if let Some(keys) = &mut self.keys {
            keys.issuer.set_key(new);
            keys.sealing = new.clone();
        }
        let is_waiting =
            |(id, it): (&RequestId, &Pending)| matches!(it, Pending::Key).then_some(*id);
        for id in Vec::from_iter(self.pending.iter().filter_map(is_waiting)) {
            self.pending.remove(&id);
            self.effects.push_back(Effect::Respond(id, changes::receipt("changed", &[])));
        }
        self.chores.wake();
    }

    fn set_state(&mut self, state: &Arc<State>) {
        self.state = state.clone();
        if let Some(Keys { issuer, .. }) = &mut self.keys {
            issuer.set_state(state);
        }
        self.orders.wake();
        self.chores.wake();
    }
}

impl Service for Security {
    fn handle_request(&mut self, id: RequestId, request: service::Request, now: Instant) {
        let result = self.begin(id, request, now);
        self.conclude(id, result);
    }

    fn handle_outcome(&mut self, ticket: Ticket, outcome: Outcome, now: Instant) {
        if ticket == chores::TICKET {
            return self.effects.extend(self.chores.handle_outcome(outcome, now));
        } else if ticket == ordering::TICKET {
            return self.handle_order_outcome(outcome, now);
        }
        let result = self.resume(RequestId(ticket.0), outcome, now);
        self.conclude(RequestId(ticket.0), result);
    }

    fn handle_event(&mut self, event: Event<'_>, now: Instant) {
        match event {
            Event::Cancelled(id) => {
                self.pending.remove(&id);
                self.identities.cancel(id);
            }
            Event::Slice(slice) => self.handle_slice(slice),
            Event::Workers(finished) => self.handle_job(finished),
            Event::Message(from, content) => self.confirmations.handle_message(from, &content),
            Event::Peers(peers) => self.confirmations.set_peers(peers.iter().copied().collect()),
            Event::RoundTrip(round_trip) => self.confirmations.round_trip = round_trip,
            Event::Membership(membership) => self.chores.handle_membership(membership),
            Event::Leader(leader) => {
                self.chores.handle_leader(leader);
                self.orders.wake();
            }
            Event::Network(event) => self.handle_network(event, now),
            Event::Date(nanos) => self.origin_unix_ms = nanos / 1_000_000,
            Event::Entropy(bits) => {
                self.random.reseed(&bits.to_le_bytes());
                if let Some(Keys { issuer, .. }) = &mut self.keys {
                    issuer.reseed(&bits.to_le_bytes());
                }
            }
            Event::Secrets(SecretsEvent::State(state)) => self.set_state(state),
            Event::Secrets(SecretsEvent::Key(key)) => self.set_key(key),
            Event::Audit(refusal) => self.refusals.note(refusal, now),
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Instant::earliest([
            self.confirmations.poll_timeout(),
            self.chores.poll_timeout(),
            self.orders.due,
        ])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        if self.orders.due.is_some_and(|due| due <= now) && self.effects.is_empty() {
            self.work_on_orders(now);
        }
        self.effects
            .pop_front()
            .or_else(|| self.identities.poll_effect())
            .or_else(|| self.confirmations.poll_effect(self.state.revision(), now))
            .or_else(|| {
                let key = self.keys.as_ref().map(|keys| &keys.sealing);
                self.chores.poll_effect(&self.state, key, &mut self.random, now)
            })
    }

    fn write_metrics(&self, page: &mut Page, now: Instant) {
        let State { policy, certificates, trail, .. } = &*self.state;
        page.gauge(
            "coterie_locked",
            "Whether clients need TLS and a user.",
            u8::from(policy.is_locked()),
        );
        page.counter(
            "coterie_refused_total",
            "Requests without the right to them.",
            self.refusals.total,
        );
        page.counter(
            "coterie_audit_records_total",
            "Changes of users, secrets and members.",
            trail.head().number,
        );
        if let Some(at_ms) = self.state.backed_up_at_ms {
            let age = self.unix_seconds(now).saturating_sub(at_ms / 1_000);
            page.gauge("coterie_backup_age_seconds", "Time since the latest backup.", age);
        }
        if let hosts @ [_, ..] = &self.state.additions.acme.hosts[..] {
            let help = "Orders of a certificate that have failed in a row.";
            page.metric("coterie_acme_failures", "gauge", help)
                .by("host", hosts.iter().map(|it| (&it.name, it.failures)));
        }
        if let Some(expires) = certificates.iter().map(|it| it.expires()).min() {
            let help = "Time until the first of the owner's certificates expires.";
            page.gauge(
                "coterie_certificate_remaining_seconds",
                help,
                expires.saturating_sub(self.unix_seconds(now)),
            );
        }
    }

    fn memory_bytes(&self) -> usize {
        self.state.save().len()
    }
}

/// The error for a change that the state has refused.
fn explain(Failure { kind, text }: Failure) -> ServiceError {
    let code = match kind {
        FailureKind::Invalid => ErrorCode::Invalid,
        FailureKind::Conflict => ErrorCode::Conflict,
        FailureKind::TooLarge => ErrorCode::TooLarge,
        FailureKind::Exists => ErrorCode::Precondition,
    };
    ServiceError::of(code, text)
}

/// The command for a change that no user has asked for.
fn own_change(action: Action) -> Bytes {
    Change { actor: CLUSTER.into(), action }.to_bytes().into()
}

/// Node numbers, separated by spaces.
fn numbers(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(" ")
}
