//! A director that does what a test has set, and records what it is told.

use base::{Duration, Instant, Prng};

use super::TCP_PORT;
use crate::{
    AttemptKind, AttemptOutcome, Director, Failure, Outcome, Plan, PortUse, RequestHead,
    ResponseHead, Routing, Target, Wire,
};

/// The host for which there is no route.
pub(super) const UNKNOWN_HOST: &str = "unknown";

/// Makes a ticket as large as the state of a real director.
const PADDING_BYTES: usize = 400;

pub(super) struct Script {
    pub plan: Plan,
    /// What each of the three instances speaks.
    pub wires: [Wire; 3],
    /// If it is set, attempts go to random instances.
    pub spread: Option<Prng>,
    pub attempts_max: u8,
    pub mirrors: usize,
    /// Whether each attempt gets its number in a field.
    pub numbers_attempts: bool,
    pub server_names: Vec<Option<String>>,
    pub established: usize,
    /// The attempts that have ended.
    pub attempts: Vec<(AttemptKind, AttemptOutcome)>,
    pub outcomes: Vec<Outcome>,
    pub open_requests: usize,
}

#[derive(Default)]
pub(super) struct Ticket {
    begun: u8,
    ended: u8,
    _padding: [[u64; PADDING_BYTES / 16]; 2],
}

impl Script {
    pub(super) fn new() -> Script {
        Script {
            plan: Plan {
                timeout: Some(Duration::from_secs(60)),
                attempt_timeout: None,
                connect_timeout: Some(Duration::from_secs(2)),
                idle_timeout: Some(Duration::from_secs(300)),
                is_repeatable: false,
                hedge_after: None,
                ..Plan::UNLIMITED
            },
            wires: [Wire::Http1; 3],
            spread: None,
            attempts_max: 3,
            mirrors: 0,
            numbers_attempts: false,
            server_names: Vec::new(),
            established: 0,
            attempts: Vec::new(),
            outcomes: Vec::new(),
            open_requests: 0,
        }
    }

    pub(super) fn ticket(&mut self) -> Ticket {
        self.open_requests += 1;
        Ticket::default()
    }

    fn decide(&mut self, host: Option<&str>) -> (Ticket, Routing<Ticket>) {
        if host == Some(UNKNOWN_HOST) {
            return (self.ticket(), Routing::Respond(Failure::NoRoute.into()));
        }
        let mirrors = (0..self.mirrors).map(|_| (self.ticket(), self.plan)).collect();
        (self.ticket(), Routing::Forward { plan: self.plan, mirrors })
    }
}

impl Director for Script {
    type Request = Ticket;
    type Attempt = AttemptKind;

    fn port_use(&self, port: u16) -> PortUse {
        if port == TCP_PORT { PortUse::Tcp } else { PortUse::Mesh }
    }

    fn route(
        &mut self,
        head: &mut RequestHead,
        _: &crate::Client,
        _: Instant,
    ) -> (Ticket, Routing<Ticket>) {
        self.decide(Some(&head.authority))
    }

    fn route_connection(
        &mut self,
        _: u16,
        server_name: Option<&str>,
        _: &crate::Client,
        _: Instant,
    ) -> (Ticket, Routing<Ticket>) {
        self.server_names.push(server_name.map(Into::into));
        self.decide(server_name)
    }

    fn begin_attempt(
        &mut self,
        ticket: &mut Ticket,
        kind: AttemptKind,
        head: Option<&mut RequestHead>,
        _: Instant,
    ) -> Result<(AttemptKind, Target), Failure> {
        assert_eq!(kind == AttemptKind::First, ticket.begun == 0);
        if ticket.begun == self.attempts_max {
            return Err(Failure::NoInstance);
        }
        let number = self.spread.as_mut().map_or(ticket.begun % 3, |prng| prng.below(3) as u8);
        ticket.begun += 1;
        if let Some(head) = head.filter(|_| self.numbers_attempts) {
            head.fields.set("attempt", &[b'0' + ticket.begun]);
        }
        Ok((
            kind,
            Target {
                address: super::target(number),
                wire: self.wires[usize::from(number)],
                callee: None,
            },
        ))
    }

    fn handle_response(
        &mut self,
        _: &mut Ticket,
        _: &mut AttemptKind,
        head: &mut ResponseHead,
        _: Instant,
    ) -> bool {
        head.status == 503
    }

    fn handle_established(&mut self, _: &mut Ticket, _: &mut AttemptKind, _: Instant) {
        self.established += 1;
    }

    fn end_attempt(
        &mut self,
        ticket: &mut Ticket,
        kind: AttemptKind,
        outcome: AttemptOutcome,
        _: Instant,
    ) {
        ticket.ended += 1;
        self.attempts.push((kind, outcome));
    }

    fn end_request(&mut self, ticket: Ticket, outcome: Outcome, _: Instant) {
        assert_eq!(ticket.begun, ticket.ended);
        self.open_requests -= 1;
        self.outcomes.push(outcome);
    }
}
