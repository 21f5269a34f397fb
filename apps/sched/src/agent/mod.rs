//! The part that runs on every node: it makes what runs here follow the state, and reports back.

mod images;
mod lease;
mod run;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use base::limits::{SCHED_BATCH_MAX, SCHED_REPORT_GAP_MS, SCHED_RESTART_REPORT_GAP_MS};
use base::{Duration, Instant, LogIndex, Prng};
use crypto::Digest;

use crate::output::{Outbox, Proposer};
use crate::planted::Bug;
use crate::state::{Command, Exit, Node, Observation, State};
use crate::{Config, Epoch, NodeKey, Ticket};
use images::Images;
use lease::{Lease, Permit};
pub use run::Event;
use run::{News, Run};

const REPORT_GAP: Duration = Duration::from_millis(SCHED_REPORT_GAP_MS);
const RESTART_REPORT_GAP: Duration = Duration::from_millis(SCHED_RESTART_REPORT_GAP_MS);

/// A node that is refused, because the state is full or a member is too old, asks again after this time.
const JOIN_GAP: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Agent {
    config: Config,
    prng: Prng,
    leader: Option<NodeKey>,
    lease: Option<Lease>,
    runs: BTreeMap<Epoch, Run>,
    images: Images,
    joins: Proposer,
    /// The session that it has last tried to replace.
    replaced: LogIndex,
    extensions: Proposer,
    /// Whether all members know the [latest extensions](Command::latest_extension).
    pub(crate) allows_latest: bool,
    conclusions: Proposer,
    reports: Proposer,
    reported_at: Instant,
    /// Whether the runs and images have to be compared with the state, and when at the latest. Renewals
    /// alone do not lead to that work.
    is_stale: bool,
    next_look: Option<Instant>,
    permit: Permit,
    is_store_blocked: bool,
}

impl Agent {
    pub(crate) fn new(config: Config, prng: Prng) -> Agent {
        Agent {
            config,
            prng,
            leader: None,
            lease: None,
            runs: BTreeMap::new(),
            images: Images::default(),
            joins: Proposer::default(),
            replaced: LogIndex(0),
            extensions: Proposer::default(),
            allows_latest: false,
            conclusions: Proposer::default(),
            reports: Proposer::default(),
            reported_at: Instant::ORIGIN,
            is_stale: true,
            next_look: None,
            permit: Permit::Stop,
            is_store_blocked: false,
        }
    }

    pub(crate) fn lease_end(&self) -> Option<Instant> {
        self.lease.as_ref()?.end()
    }

    pub(crate) fn has_lease(&self, now: Instant) -> bool {
        self.lease_end().is_some_and(|end| now < end)
    }

    pub(crate) fn may_run(&self, epoch: Epoch, now: Instant) -> bool {
        self.runs
            .get(&epoch)
            .is_some_and(|run| run.is_started() && (self.has_lease(now) || run.keeps_running()))
    }

    pub(crate) fn is_sole_owner(&self, epoch: Epoch) -> bool {
        !self.is_stale && self.runs.get(&epoch).is_some_and(|run| !run.is_migrating())
    }

    pub(crate) fn started(&self) -> usize {
        self.runs.values().filter(|run| run.is_started()).count()
    }

    pub(crate) fn handle_state_change(&mut self) {
        self.is_stale = true;
    }

    pub(crate) fn handle_store_blocked(&mut self, is_blocked: bool) {
        self.is_store_blocked = is_blocked;
        self.is_stale = true;
    }

    pub(crate) fn handle_leader(&mut self, leader: Option<NodeKey>) {
        self.leader = leader;
    }

    pub(crate) fn handle_grant(&mut self, session: LogIndex, sent: Instant, now: Instant) {
        if let Some(lease) = &mut self.lease {
            lease.handle_grant(session, sent, now);
        }
    }

    pub(crate) fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) {
        self.joins.handle_outcome(ticket, is_done, now);
        self.extensions.handle_outcome(ticket, is_done, now);
        self.is_stale |= self.conclusions.handle_outcome(ticket, is_done, now);
        self.is_stale |= self.reports.handle_outcome(ticket, is_done, now);
    }

    pub(crate) fn handle_event(
        &mut self,
        epoch: Epoch,
        event: Event,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        if let Some(run) = self.runs.get_mut(&epoch) {
            run.handle_event(event, &mut self.prng, outbox, now);
            self.is_stale = true;
        }
    }

    pub(crate) fn handle_image(&mut self, digest: Digest, is_stored: bool, now: Instant) {
        self.images.handle_image(digest, is_stored, &mut self.prng, now);
        self.is_stale = true;
    }

    pub(crate) fn advance(&mut self, state: &State, outbox: &mut Outbox, now: Instant) {
        let (is_enabled, enabling) = match self.allows_latest {
            true => (state.keeps_revisions(), &Command::KeepRevisions),
            false => (state.is_extended(), &Command::Extend),
        };
        if !is_enabled
            && self.leader == Some(self.config.id)
            && self.extensions.is_ready(outbox, now)
        {
            self.extensions.propose(enabling, now + JOIN_GAP, outbox);
        }
        let known = state.nodes().get(&self.config.id);
        let is_own =
            |node: &Node| node.boot == self.config.boot || Bug::SessionSurvivesRestart.is_planted();
        let Some(node) = known.filter(|node| node.is_live && is_own(node)) else {
            self.leave(state, outbox);
            for run in self.runs.values_mut() {
                run.start_if_due(self.images.is_stored(run.digest()), outbox, now);
            }
            return self.join(known, outbox, now);
        };
        if self.lease.as_ref().is_some_and(|lease| lease.session() != node.session) {
            self.leave(state, outbox);
        }
        let lease = self.lease.get_or_insert_with(|| Lease::new(node.session));
        let permit = lease.advance(state, self.leader, outbox, now);
        if permit != self.permit {
            outbox.counters.lapses += u64::from(self.permit == Permit::Run);
            self.permit = permit;
            self.is_stale = true;
        }
        if self.is_stale || self.next_look.is_some_and(|at| at <= now) {
            let others = outbox.wake.take();
            self.give_way(outbox);
            self.look(state, node, outbox, now);
            self.is_stale = false;
            self.next_look = outbox.wake;
            outbox.wake = others;
        }
        outbox.wake = Instant::earliest([outbox.wake, self.next_look]);
    }

    fn join(&mut self, known: Option<&Node>, outbox: &mut Outbox, now: Instant) {
        let previous = known.map(|node| node.session).unwrap_or_default();
        // An attempt from a state that was behind is no reason to wait.
        if core::mem::replace(&mut self.replaced, previous) != previous {
            self.joins = Proposer::default();
        }
        if self.leader.is_some()
            && self.config.profile.capacity.memory_bytes > 0
            && self.joins.is_ready(outbox, now)
        {
            let Config { id: node, boot, profile, .. } = self.config.clone();

            let command = if self.runs.is_empty() || known.is_none_or(|it| it.boot != boot) {
                Command::Join { node, boot, previous, profile }
            } else {
                Command::Rejoin { node, previous, kept: self.runs.keys().copied().collect() }
            };
            self.joins.propose(&command, now + JOIN_GAP, outbox);
        }
    }

    /// The session has ended. Only replicas that keep running and have no successor outlast it.
    fn leave(&mut self, state: &State, outbox: &mut Outbox) {
        outbox.counters.lapses += u64::from(self.permit == Permit::Run);
        self.lease = None;
        self.permit = Permit::Stop;
        self.is_stale = true;
        self.give_way(outbox);
        let node = self.config.id;
        self.retain_runs(&|_, run| run.outlasts_session(state, node), Some(Exit::NodeLost), outbox);
    }

    /// The state that would stop these runs cannot arrive while they hold memory that the data needs.
    fn give_way(&mut self, outbox: &mut Outbox) {
        if self.is_store_blocked && self.permit == Permit::Stop {
            self.runs.values_mut().for_each(|run| run.displace(outbox));
        }
    }

    fn retain_runs(
        &mut self,
        is_kept: &dyn Fn(&Epoch, &mut Run) -> bool,
        reason: Option<Exit>,
        outbox: &mut Outbox,
    ) {
        self.runs.retain(|epoch, run| {
            is_kept(epoch, run) || {
                run.discard(reason, outbox);
                false
            }
        });
    }

    fn look(&mut self, state: &State, node: &Node, outbox: &mut Outbox, now: Instant) {
        let is_here = |epoch: &Epoch, _: &mut Run| {
            node.replicas.contains_key(epoch) || node.arrivals.contains_key(epoch)
        };
        // Before the first grant of a session, these can only be left from the previous one.
        self.retain_runs(&is_here, self.lease_end().is_none().then_some(Exit::NodeLost), outbox);
        let mut needed = Vec::new();
        let mut news = Vec::new();
        let mut urgent = 0;
        let mut endings = Vec::new();
        for (&epoch, id) in node.replicas.iter().chain(&node.arrivals) {
            let Some(container) = state.containers().get(&id.container) else { continue };
            let Some(replica) = container.replicas.get(&id.number) else { continue };
            let Some(revision) = container.revision(replica.revision) else { continue };
            let has_image = self.images.is_stored(&revision.digest);
            if !has_image && !needed.contains(&revision.digest) {
                needed.push(revision.digest);
            }
            if replica.phase.is_dormant() {
                continue;
            }
            let run =
                self.runs.entry(epoch).or_insert_with(|| Run::new(id, epoch, replica, revision));
            if replica.epoch != epoch {
                run.await_arrival(replica, has_image, outbox);
                endings.extend(run.conclusion());
                continue;
            }
            run.advance(replica, container, self.permit, has_image, outbox, now);
            endings.extend(run.conclusion().filter(|(next, _)| *next != epoch));
            match run.news(replica, container, state.is_extended(), outbox, now) {
                Some(News::Urgent(observation)) => {
                    news.push(observation);
                    let last = news.len() - 1;
                    news.swap(urgent, last);
                    urgent += 1;
                }
                Some(News::Routine(observation)) => news.push(observation),
                None => {}
            }
        }
        // A program is paused until then, so this waits for no report.
        if !endings.is_empty() && self.conclusions.is_ready(outbox, now) {
            let command =
                Command::Conclude { node: self.config.id, session: node.session, endings };
            self.conclusions.propose(&command, now, outbox);
        }
        let images =
            self.images.advance(state, self.config.id, &needed, &mut self.prng, outbox, now);
        let is_urgent = urgent > 0 || !images.is_empty();
        if (is_urgent
            || (!news.is_empty() && outbox.is_due(self.reported_at + RESTART_REPORT_GAP, now)))
            && self.reports.is_ready(outbox, now)
        {
            self.report(state, node, news, images, outbox, now);
        }
    }

    fn report(
        &mut self,
        state: &State,
        node: &Node,
        mut replicas: Vec<Observation>,
        mut images: Vec<(Digest, bool)>,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        replicas.truncate(SCHED_BATCH_MAX);
        images.truncate(SCHED_BATCH_MAX);
        let session = node.session;
        let view = state.index();
        let report = Command::Report { node: self.config.id, session, view, replicas, images };
        self.reports.propose(&report, now + REPORT_GAP, outbox);
        self.reported_at = now;
    }
}

/// The wait after so many failures in a row: it doubles from `first` to `longest`, less up to half of it.
fn back_off(failures: u32, first: Duration, longest: Duration, prng: &mut Prng) -> Duration {
    let full = first.times(1 << failures.saturating_sub(1).min(32)).min(longest);
    prng.duration_between(Duration::from_nanos(full.as_nanos() / 2), full)
}
