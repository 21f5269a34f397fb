//! Orders certificates by ACME. The leader begins one order at a time, and proposes its result.
//!
//! A node that loses the lead finishes its order. The state takes only the first result of each order.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use acme::{Failure, Order, Progress, Url};
use base::{Duration, Instant};
use log::Level;
use security::{AcmeChange, AcmeHost, Action, OwnCertificate, verdict};
use service::{Effect, NetworkEffect, NetworkEvent, Outcome, Streams, Ticket};
use tls::{Certificate, Key};

use crate::fetch::Fetch;
use crate::{NO_KEY, Security, changes, own_change};

/// The ticket of the reads and proposals. No request has this number.
pub(crate) const TICKET: Ticket = Ticket(u64::MAX - 1);

/// The longest time for a request, and for a whole order.
const REQUEST_MAX: Duration = Duration::from_secs(45);
const ORDER_MAX: Duration = Duration::from_secs(600);
/// The pause after a read or a proposal that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The dates are looked at again after this time. A warning lasts a little longer.
const REVIEW_EVERY: Duration = Duration::from_secs(50);

/// An order in progress.
struct Job {
    host: AcmeHost,
    order: Order,
    /// `None` between two requests.
    fetch: Option<Fetch>,
    /// When the next request is sent, or the current one has taken too long.
    until: Instant,
    deadline: Instant,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    /// The node catches up with the log, which may have the result of another node's order.
    Reading,
    Ordering(Box<Job>),
    /// This result of an order is being proposed.
    Recording(Box<(AcmeHost, AcmeChange)>),
}

#[derive(Default)]
pub(crate) struct Orders {
    phase: Phase,
    /// When the phase needs a turn; `None` while it waits for an outcome, or there are no host names.
    pub(crate) due: Option<Instant>,
}

impl Orders {
    /// Looks for work soon, because the state or the leader has changed.
    pub(crate) fn wake(&mut self) {
        if matches!(self.phase, Phase::Idle) {
            self.due = Some(Instant::ORIGIN);
        }
    }
}

impl Security {
    /// Gives the orders their turn, which is due.
    #[cold]
    pub(crate) fn work_on_orders(&mut self, now: Instant) {
        self.orders.due = None;
        match &self.orders.phase {
            Phase::Idle => self.review_orders(now),
            Phase::Reading => self.effects.push_back(Effect::Read(TICKET)),
            Phase::Ordering(_) => self.effects.push_back(Effect::Network(NetworkEffect::Relay)),
            Phase::Recording(result) => self
                .effects
                .push_back(Effect::Propose(TICKET, own_change(Action::Acme(result.1.clone())))),
        }
    }

    /// The host whose order this node has to begin next, and the seconds until then.
    fn next_host(&self, now: Instant) -> Option<(&AcmeHost, u64)> {
        let acme = &self.state.additions.acme;
        acme.account.as_ref().filter(|_| self.chores.is_leader())?;
        let wait = |host| self.state.order_due(host).saturating_sub(self.unix_seconds(now));
        acme.hosts.iter().map(|host| (host, wait(host))).min_by_key(|(_, seconds)| *seconds)
    }

    fn review_orders(&mut self, now: Instant) {
        let acme = &self.state.additions.acme;
        if acme.account.is_none() || acme.hosts.is_empty() {
            return;
        }
        if let Some(AcmeHost { name, error, .. }) = acme.hosts.iter().find(|it| it.failures > 0) {
            let text = format!("ACME gives no certificate for {name}: {error}");
            self.effects.push_back(Effect::Exhausted("acme", text.into()));
        }
        let wait =
            self.next_host(now).map(|(_, seconds)| seconds.min(REVIEW_EVERY.as_millis() / 1_000));
        if wait == Some(0) {
            self.orders.phase = Phase::Reading;
        }
        self.orders.due = Some(now + wait.map_or(REVIEW_EVERY, Duration::from_secs));
    }

    /// A read or a proposal has ended.
    pub(crate) fn handle_order_outcome(&mut self, outcome: Outcome, now: Instant) {
        self.orders.due = Some(now);
        match (core::mem::take(&mut self.orders.phase), outcome) {
            (phase, Outcome::Failed(_)) => {
                self.orders = Orders { phase, due: Some(now + RETRY_AFTER) };
            }
            (Phase::Reading, _) => {
                let Some((host, 0)) = self.next_host(now) else { return };
                let host = host.clone();
                match self.new_order(&host) {
                    Ok(order) => {
                        let job =
                            Job { host, order, fetch: None, until: now, deadline: now + ORDER_MAX };
                        self.orders.phase = Phase::Ordering(job.into());
                    }
                    Err(failure) => self.record(host, Err(failure), now),
                }
            }
            (Phase::Recording(result), Outcome::Applied(bytes)) => {
                if let Ok(Err(refusal)) = verdict::decode(&bytes) {
                    self.record(result.0, Err(refusal.text.as_str().into()), now);
                }
            }
            _ => {}
        }
    }

    fn new_order(&mut self, host: &AcmeHost) -> Result<Order, Failure> {
        if self.state.additions.front_door.is_none() {
            return Err(
                "the front door is closed, so no node would answer the challenge; open it".into()
            );
        }
        let sealing = self.sealing_key().ok_or(NO_KEY.text())?;
        let opened = self.state.additions.acme.account.as_ref().and_then(|account| {
            let key = Key::from_bytes(&account.key.open(sealing)?)?;
            Some((Url::parse(&account.directory)?, key, &account.email))
        });
        let (directory, account_key, email) =
            opened.ok_or("the key of the account cannot be opened; set the directory again")?;
        Ok(Order::new(
            directory,
            account_key,
            email,
            &host.name,
            Key::of_secret(self.random.bytes()),
        ))
    }

    pub(crate) fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant) {
        let Phase::Ordering(job) = &mut self.orders.phase else { return };
        match event {
            NetworkEvent::Relay(streams) => {
                let result = job.advance(streams, now).transpose();
                self.orders.due = Some(job.until);
                if let Some(result) = result {
                    job.hang_up(streams);
                    let (host, key) = (job.host.clone(), job.order.key().clone());
                    let result = result.and_then(|chain| self.seal(&host, chain, &key, now));
                    self.record(host, result, now);
                }
            }
            NetworkEvent::Closed(id) => {
                if let Some(fetch) = job.fetch.as_mut().filter(|it| it.stream == id) {
                    fetch.is_closed = true;
                    self.orders.due = Some(now);
                }
            }
            NetworkEvent::Ready(_) => self.orders.due = Some(now),
            _ => {}
        }
    }

    fn seal(
        &mut self,
        host: &AcmeHost,
        chain: Vec<Certificate>,
        key: &Key,
        now: Instant,
    ) -> Result<OwnCertificate, Failure> {
        changes::check_dates(&chain, self.unix_seconds(now))?;
        let random = self.random.bytes();
        let sealer = self.state.authorities.sealer(self.sealing_key().ok_or(NO_KEY.text())?);
        Ok(OwnCertificate::seal(&host.certificate_name(), chain, key, sealer, random))
    }

    /// Logs the result of an order, and begins to propose it.
    fn record(&mut self, entry: AcmeHost, result: Result<OwnCertificate, Failure>, now: Instant) {
        let (host, order): (String, _) = (entry.name.clone(), entry.order);
        let change = match result {
            Ok(certificate) => {
                self.effects.push_back(Effect::Log(
                    Level::Info,
                    format!("ACME has issued a certificate for {host}"),
                ));
                AcmeChange::Issued { host, order, certificate }
            }
            Err(Failure { text, retry_after }) => {
                self.effects.push_back(Effect::Log(
                    Level::Warn,
                    format!("the ACME order for {host} has failed: {text:.500}"),
                ));
                AcmeChange::Failed { host, order, error: text, retry_after }
            }
        };
        self.orders = Orders { phase: Phase::Recording((entry, change).into()), due: Some(now) };
    }
}

impl Job {
    /// Does what is possible now. Returns the chain once the order has brought one.
    fn advance(
        &mut self,
        streams: &mut dyn Streams,
        now: Instant,
    ) -> Result<Option<Vec<Certificate>>, Failure> {
        if now >= self.deadline || self.fetch.is_some() && now >= self.until {
            return Err("the authority has not answered in time".into());
        }
        if self.fetch.is_none() && now >= self.until {
            self.fetch = Some(Fetch::begin(self.order.request(), streams)?);
            self.until = now + REQUEST_MAX;
        }
        let Some(fetch) = &mut self.fetch else { return Ok(None) };
        let Some(response) = fetch.advance(streams)? else { return Ok(None) };
        match self.order.handle_response(response)? {
            Progress::Issued(chain) => return Ok(Some(chain)),
            Progress::Next(wait) => self.until = now + wait,
        }
        self.hang_up(streams);
        Ok(None)
    }

    fn hang_up(&mut self, streams: &mut dyn Streams) {
        if let Some(fetch) = self.fetch.take() {
            streams.get(fetch.stream).abort();
        }
    }
}
