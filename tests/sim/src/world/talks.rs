//! Keeps connections to containers open, and checks that only a fault at their anchor or owner cuts them.
//!
//! A power failure, a lost lease or a leap of the clock excuses a cut at any later time, unless the program
//! has left that node. A pause or a broken link does so only until later bytes have come back.

use std::collections::BTreeMap;

use base::{Duration, Instant, LogIndex, NodeId};
use sched::Epoch;
use sched::state::Replica;

use super::World;
use crate::containers::placements::id_of;
use crate::containers::programs::App;
use crate::containers::talk::{End, Talk};
use crate::counts::Kind;

/// The apps to which there is a connection at all times.
const APPS: [App; 3] = [App::Echo, App::Echo, App::Pipe];
const REOPEN_AFTER: Duration = Duration::from_millis(100);

/// How often a machine has started and its clock has leapt, and how often its node has lost its lease. `None`
/// while it is off.
type Scars = Option<[u64; 3]>;

/// All connections.
#[derive(Debug, Default)]
pub(super) struct Talks {
    open: [Option<Watched>; APPS.len()],
    due: [Instant; APPS.len()],
    /// The scars of the node of each epoch when the log gave that out.
    granted: BTreeMap<Epoch, Scars>,
}

/// A connection, and what it depends on.
#[derive(Debug)]
struct Watched {
    talk: Talk,
    /// The nodes at which it or the pipe's connection is anchored, with their scars and sessions then.
    anchors: BTreeMap<NodeId, (Scars, Option<LogIndex>)>,
    /// The replicas that it passes, as they were at its start.
    replicas: Vec<(App, Replica)>,
    /// The bytes that had been sent when one of its nodes was last paused or cut off.
    sent_in_fault: Option<u64>,
}

impl Talks {
    pub(super) fn are_all_over(&self) -> bool {
        self.open.iter().all(Option::is_none)
    }

    pub(super) fn describe(&self) -> String {
        format!("{:?}", self.open)
    }
}

impl World {
    /// Continues all connections, and opens new ones to this node.
    pub(super) fn serve_talks(&mut self, id: Option<NodeId>) {
        for (place, app) in APPS.into_iter().enumerate() {
            self.talks.open[place] = match (self.talks.open[place].take(), id) {
                (Some(watched), _) => {
                    self.talks.due[place] = self.now + REOPEN_AFTER;
                    self.continue_talk(watched)
                }
                (None, Some(id)) if self.now >= self.talks.due[place] => self.begin_talk(app, id),
                (None, _) => None,
            };
        }
    }

    /// Notes the scars of the nodes that have got new epochs.
    pub(super) fn note_epochs(&mut self) {
        for replica in self.placements.replicas() {
            let next = replica.migration.map(|it| (it.epoch, it.to.node));
            for (epoch, key) in next.into_iter().chain([(replica.epoch, replica.node)]) {
                let scars = self.scars(id_of(key));
                self.talks.granted.entry(epoch).or_insert(scars);
            }
        }
    }

    fn begin_talk(&mut self, app: App, id: NodeId) -> Option<Watched> {
        let apps = if app == App::Pipe { &[App::Echo, App::Pipe][..] } else { &[App::Echo] };
        let replica = |app: &App| Some((*app, *self.placements.replica_of(*app)?));
        let replicas = apps.iter().map(replica).collect::<Option<_>>()?;
        let anchors = [(id, (self.scars(id), self.session(id)))].into();
        let (seed, now) = (self.prng.next_u64(), self.now);
        let talk = Talk::new(&mut self.users().host, app, id, seed, now);
        self.trace.tell(now, || format!("a client connects to {app:?} through node {id}"));
        Some(Watched { talk, anchors, replicas, sent_in_fault: None })
    }

    fn continue_talk(&mut self, mut watched: Watched) -> Option<Watched> {
        self.watch(&mut watched);
        let (&Talk { app, anchor, .. }, now) = (&watched.talk, self.now);
        let life = |scars: Scars| scars.map(|[life, ..]| life);
        if life(self.scars(anchor)) != life(watched.anchors[&anchor].0) {
            // A client that only waits would never learn that.
            watched.talk.abort(&mut self.users().host);
            self.counts.increment(Kind::StreamsCut);
            return None;
        }
        let Some(end) = watched.talk.advance(&mut self.users().host, now) else {
            return Some(watched);
        };
        self.trace
            .tell(now, || format!("the connection to {app:?} through node {anchor} ends: {end:?}"));
        match end {
            End::Refused => {}
            End::Complete => self.count_complete(&watched),
            End::Cut => {
                let has_excuse = self.has_excuse(&watched);
                assert!(
                    has_excuse,
                    "streams: a connection is cut without a fault at its nodes: {watched:?}"
                );
                self.counts.increment(Kind::StreamsCut);
            }
        }
        None
    }

    fn watch(&self, watched: &mut Watched) {
        let Watched { talk, anchors, replicas, sent_in_fault } = watched;
        let owner = |app: App| self.placements.replica_of(app).map(|it| id_of(it.node));
        // The pipe connects from wherever it is before it answers.
        if let Some(id) = owner(App::Pipe).filter(|_| talk.app == App::Pipe && talk.echoed == 0) {
            anchors.entry(id).or_insert((self.scars(id), self.session(id)));
        }
        let mut nodes =
            replicas.iter().filter_map(|(app, _)| owner(*app)).chain(anchors.keys().copied());
        if nodes.any(|id| self.machine(id).paused_until.is_some() || self.network.is_impaired(id)) {
            *sent_in_fault = Some(talk.sent);
        }
        sent_in_fault.take_if(|sent| talk.echoed > *sent);
    }

    fn has_excuse(&self, Watched { anchors, replicas, sent_in_fault, .. }: &Watched) -> bool {
        let has_lost_anchor = anchors.iter().any(|(id, (scars, session))| {
            session.is_none() || (*scars, *session) != (self.scars(*id), self.session(*id))
        });
        let has_lost_program = replicas.iter().any(|(app, first)| {
            self.placements.replica_of(*app).is_none_or(|now| {
                let scars = self.scars(id_of(now.node));
                let is_hurt = scars.is_none() || scars != self.talks.granted[&now.epoch];
                is_hurt || (now.origin, now.restarts) != (first.origin, first.restarts)
            })
        });
        has_lost_anchor || has_lost_program || sent_in_fault.is_some()
    }

    fn count_complete(&mut self, watched: &Watched) {
        let has_moved = |(app, first): &(App, Replica)| {
            let now = self.placements.replica_of(*app);
            now.is_some_and(|now| now.origin == first.origin && now.epoch != first.epoch)
        };
        let kind =
            if watched.talk.app == App::Pipe { Kind::PipesMoved } else { Kind::StreamsMoved };
        self.counts.add(kind, watched.replicas.last().is_some_and(has_moved).into());
    }

    fn scars(&self, id: NodeId) -> Scars {
        let machine = self.machine(id);
        let status = machine.node.as_ref()?.scheduler().status(machine.local(self.now));
        Some([machine.life, machine.leaps, status.counters.lapses])
    }

    /// A node's session, unless it has ended.
    fn session(&self, id: NodeId) -> Option<LogIndex> {
        let node = self.placements.state()?.nodes().get(&id.into())?;
        node.is_live.then_some(node.session)
    }
}
