//! The steps of a run: an event is passed to a node, the node's outputs are carried out, and the checkers
//! examine it.

use std::collections::BTreeSet;

use base::{Duration, Instant, LogIndex, NodeId, Term};
use kv::KvService;
use kv::machine::TYPES_VERSION;
use net::addresses::{GATEWAY_MAC, cluster_ip, cluster_mac, node_of_mac};
use node::{Nic, Node, Output};
use raft::{Configuration, RaftNode};

use super::World;
use super::event::Event;
use crate::checkers::{Checkers, Observation, Terms, Transitions};
use crate::counts::Kind;
use crate::machine::Hang;
use crate::plan::Moment;
use crate::trace::{self, Label, messages};

/// How often the services' own invariants are checked, in steps. That check reads all data of the services,
/// which takes longer than a step.
const INVARIANTS_EVERY: u64 = 16;
/// After one entry in this many, the whole histories of the nodes are compared.
const HISTORY_DIGEST_EVERY: u64 = 8;

/// With more steps at one instant, a node wakes itself in an endless loop.
const STEPS_AT_ONCE_MAX: u64 = 100_000;
/// With more outputs at one instant, a node is in an endless loop.
const OUTPUTS_AT_ONCE_MAX: u64 = 100_000;

/// The kinds of events in the digest.
const ARRIVAL: u64 = 1;
const DISK_DONE: u64 = 2;
const WAKE: u64 = 3;
const CALL: u64 = 4;
const START: u64 = 5;
const CRASH: u64 = 6;

impl World {
    /// Processes the next event, if it is due by `end`.
    pub(crate) fn step_until(&mut self, end: Instant) -> bool {
        let Some((at, event)) = self.queue.pop(end) else { return false };
        self.steps_now = if at > self.now { 0 } else { self.steps_now + 1 };
        assert!(self.steps_now < STEPS_AT_ONCE_MAX, "liveness: time stands still: {event:?}");
        self.now = at;
        self.handle(event);
        true
    }

    fn handle(&mut self, event: Event) {
        let concerned = match &event {
            Event::Arrival { to: id, .. }
            | Event::DiskDone { id, .. }
            | Event::JobDone { id, .. }
            | Event::Parcel { id, .. }
            | Event::WakeShard { id, .. }
            | Event::Wake { id, .. } => Some(*id),
            _ => None,
        };
        if let Some(id) = concerned
            && self.machine(id).paused_until.is_some()
        {
            return self.held.push((id, event));
        }
        let event = match concerned {
            Some(id) => self.wait_for_processor(id, event),
            None => Some(event),
        };
        if let Some(event) = event {
            self.carry_out(event);
        }
    }

    pub(super) fn carry_out(&mut self, event: Event) {
        match event {
            Event::Turn { id } => self.take_turn(id),
            Event::Arrival { from, to, bytes } => {
                self.arrive(from, to, &bytes);
                self.network.take_back(bytes);
            }
            Event::DiskDone { id, boot, operation } => self.finish(id, boot, operation),
            Event::JobDone { id, boot, job } => self.return_job(id, boot, job),
            Event::Parcel { id, boot, from, to } => self.deliver_parcel(id, boot, (from, to)),
            Event::WakeShard { id, processor, at } => self.wake_shard(id, processor, at),
            Event::Wake { id, at } => self.wake(id, at),
            Event::Client { client } => self.call(client),
            Event::Users => self.serve_users(),
            Event::Backup => self.advance_backup(),
            Event::Locks => self.tend_locks(),
            Event::Operators => self.continue_replacing(),
            Event::Fault if self.injects_faults => self.inject_next_fault(),
            Event::Action { act, id } if self.injects_faults => self.act(act, id),
            Event::Fault | Event::Action { .. } => {}
            Event::Resume { id, until } => {
                if self.machine(id).paused_until == Some(until) {
                    self.resume(id);
                }
            }
            Event::DiskResumes { id, until } => {
                if self.machine(id).hang == Some(Hang::Until(until)) {
                    self.release_disk(id);
                }
            }
            Event::Power { id, boot } => {
                let machine = self.machine(id);
                if machine.boot == boot && !machine.is_on() {
                    self.start(id);
                }
            }
        }
    }

    pub(super) fn arrive(&mut self, from: Option<NodeId>, to: NodeId, bytes: &[u8]) {
        let now = self.now;
        let machine = self.machine_mut(to);
        let local = machine.local(now);
        let frame = machine.packets.allocate_frame();
        let (Some(node), Some(mut frame)) = (&mut machine.node, frame) else { return };
        frame.append_copy(bytes);
        let asks_for_address = bytes[0] == 0xff && bytes.ends_with(&cluster_ip(to).octets());
        let is_of_client =
            from.is_none() && (asks_for_address || bytes.starts_with(&cluster_mac(to).0));
        if is_of_client && let processor @ 1.. = machine.shards.queue_of(bytes) {
            return self.run_shard(to, processor, |shard| shard.handle_frame(frame, local));
        }
        let nic = if from.is_some() || is_of_client { Nic::Cluster } else { Nic::Outside };
        node.handle_frame(nic, frame, local);
        if let Some(all) = &mut self.recorded {
            all.push((to, bytes.into()));
        }
        self.trace.mix(now, ARRIVAL, to, bytes);
        self.trace.log(now, || {
            let from = from.map_or("users".into(), |from| format!("node {from}"));
            let place = messages::place(bytes).unwrap_or_default();
            format!("{from} -> node {to}: {}{place}", Label::of_frame(bytes).text)
        });
        self.drain(to);
    }

    fn finish(&mut self, id: NodeId, boot: u64, operation: u64) {
        let now = self.now;
        let machine = self.machine_mut(id);
        if machine.boot != boot {
            return;
        }
        if machine.hang.is_some() {
            return machine.stuck.push(operation);
        }
        let local = machine.local(now);
        let completion = machine.disk.complete(operation);
        let (Some(node), Some(completion)) = (&mut machine.node, completion) else { return };
        let done = completion.operation;
        node.handle_completion(completion, local);
        self.trace.mix(now, DISK_DONE, id, &operation.to_le_bytes());
        self.trace.log(now, || format!("node {id}'s disk has done {done:?}"));
        self.drain(id);
    }

    fn wake(&mut self, id: NodeId, at: Instant) {
        let now = self.now;
        let machine = self.machine_mut(id);
        if machine.wake != Some(at) {
            return;
        }
        machine.wake = None;
        let local = machine.local(now);
        let Some(node) = &mut machine.node else { return };
        let raft_due = node.raft().and_then(|raft| raft.poll_timeout());
        node.handle_timeout(local);
        self.trace.mix(now, WAKE, id, &[]);
        self.drain(id);
        if raft_due.is_some_and(|due| due <= local) {
            self.pause_after_heartbeat(id);
        }
    }

    /// Sends the next request of a client. Tries again later if its node is not ready.
    fn call(&mut self, client: usize) {
        if !self.are_clients_busy || !self.clients.is_idle(client) {
            return;
        }
        let own_node = (1..=self.plan.readers).nth(client).map(crate::plan::node);
        let id = own_node.unwrap_or_else(|| self.anyone());
        let now = self.now;
        let machine = self.machine(id);
        if !machine.is_ready() {
            return self.wake_client(client);
        }
        let local = machine.local(now);
        let has_scripts = self.plan.has_etcd
            && machine.kv().is_some_and(|kv| kv.machine().settings().version >= TYPES_VERSION);
        let question = match own_node {
            Some(_) => self.clients.next_read(),
            None if has_scripts && self.prng.chance(1, 4) => self.clients.next_script_or_hash(),
            None => self.clients.next_question(client),
        };
        if let Some(node) = self.node_mut(id) {
            let request = node.execute(question.words(), local);
            self.clients.note_call(client, id, request, question, now);
            self.trace.mix(now, CALL, id, &client.to_le_bytes());
            self.trace.log(now, || format!("client {client} asks node {id}: {question:?}"));
            self.drain(id);
        }
    }

    /// Schedules the next request of a client.
    pub(super) fn wake_client(&mut self, client: usize) {
        let pause = self.prng.duration_between(Duration::from_millis(1), self.plan.think_max);
        self.queue.push(self.now + pause, Event::Client { client });
    }

    /// Starts a machine.
    pub fn start(&mut self, id: NodeId) {
        if self.gone.contains(&id) {
            return;
        }
        let now = self.now;
        let seed = self.prng.next_u64();
        let unix_ms = self.unix_ms();
        self.machine_mut(id).start(seed, unix_ms, now);
        if let Some(mesh) = &mut self.mesh {
            mesh.registry.handle_restart(id);
        }
        self.trace.mix(now, START, id, &[]);
        self.trace.log(now, || format!("node {id} starts"));
        if self.trace.keeps_transitions()
            && let Some(node) = self.node_mut(id)
        {
            node.set_trace(true, now);
        }
        self.drain(id);
    }

    /// Cuts the power of a machine.
    pub fn crash(&mut self, id: NodeId) {
        if !self.machine(id).is_on() {
            return;
        }
        self.collect_spans(id);
        let open = self.node_mut(id).map(|node| node.open_traces());
        self.spans.note_crash(id, open.unwrap_or_default());
        self.placements.note_crash(id, self.machine(id).is_leader(), &mut self.counts);
        self.machine_mut(id).crash();
        self.resume(id);
        self.trace.mix(self.now, CRASH, id, &[]);
        self.trace.log(self.now, || format!("node {id} loses power"));
        let lost = self.clients.note_crash(id);
        lost.into_iter().for_each(|client| self.wake_client(client));
    }

    /// Carries out the outputs of a node, and checks its state.
    pub(super) fn drain(&mut self, id: NodeId) {
        let now = self.now;
        self.steps += 1;
        self.costs.wake_ups +=
            u64::from(std::mem::replace(&mut self.machine_mut(id).woken_at, now) != now);
        self.read_wall_clock(id);
        // A new role is shown before the messages that it causes.
        self.note_role(id);
        let local = self.machine(id).local(now);
        let mut has_answered = false;
        let mut stopped = None;
        let mut outputs = 0;
        while let Some(output) = self.node_mut(id).and_then(|node| node.poll_output(local)) {
            outputs += 1;
            assert!(outputs < OUTPUTS_AT_ONCE_MAX, "liveness: node {id} never comes to an end");
            match output {
                Output::Transmit(Nic::Cluster, frame) => self.transmit(id, &frame),
                Output::Transmit(Nic::Outside, frame) => self.host().handle_frame(&frame, now),
                Output::Disk(request) => {
                    self.costs.flushes += u64::from(request.operation == block::Operation::Flush);
                    let machine = self.machine_mut(id);
                    let (operation, delay) = machine.disk.submit(request);
                    let boot = machine.boot;
                    self.queue.push(now + delay, Event::DiskDone { id, boot, operation });
                }
                Output::Job(processor, job) => self.run_job(id, processor, job),
                Output::Parcel(to, parcel) => self.post(id, (0, to), parcel),
                Output::Console(text) => {
                    self.trace.take_console(&text);
                    self.note_refusal(&text);
                    if let Some((_, heard)) = self.heard.as_mut().filter(|(from, _)| *from == id) {
                        heard.extend_from_slice(&text);
                    }
                    self.trace.log(now, || {
                        format!("node {id} says {}", String::from_utf8_lossy(&text).trim())
                    });
                }
                Output::Answer(request, reply) => {
                    self.take_answer(id, request, reply);
                    has_answered = true;
                }
                // The machine of a removed node is no longer needed.
                Output::Stop(_) if self.is_retired(id) => return self.retire(id),
                Output::Stop(stop) => stopped = Some(stop),
            }
        }
        if let Some(stop) = stopped {
            return self.take_stop(id, stop);
        }
        if has_answered {
            self.react(Moment::Answered, id);
        }
        self.collect_spans(id);
        if self.users.is_some() {
            self.inspect_programs(id);
        }
        if self.plan.has_locks {
            self.inspect_locks(id);
        }
        self.note_role(id);
        self.look(id);
        self.schedule_wake(id);
    }

    fn collect_spans(&mut self, id: NodeId) {
        if let Some(finished) = self.node_mut(id).map(Node::collect_spans) {
            self.spans.collect(id, &finished);
        }
    }

    fn take_answer(&mut self, id: NodeId, request: node::RequestId, reply: kv::Reply) {
        self.trace.log(self.now, || format!("node {id} answers {reply:?}"));
        self.note_answer_for_backup(id, request, &reply);
        self.note_answer_for_script(id, request, &reply);
        if self.awaited == Some((id, request)) {
            self.awaited = None;
            self.found = Some(reply);
        } else if let Some(client) = self.clients.note_answer(id, request, &reply, self.now) {
            self.wake_client(client);
        }
    }

    pub(super) fn transmit(&mut self, from: NodeId, bytes: &[u8]) {
        if self.plan.has_shards
            && (bytes.starts_with(&GATEWAY_MAC.0) || bytes.starts_with(&[0xff; 6]))
        {
            let now = self.now;
            self.host().handle_cluster_frame(bytes, now);
            if bytes.starts_with(&GATEWAY_MAC.0) {
                return;
            }
        }
        self.costs.frames += 1;
        let mac = bytes.first_chunk::<6>().copied().unwrap_or_default();
        let to = node_of_mac(mac);
        for other in self.ids().filter(|id| to.is_none_or(|to| to == *id) && *id != from) {
            let erased = self.script.drops(from, other, bytes).then(|| messages::erase(bytes));
            let mut arrival = None;
            let sent = erased.as_deref().unwrap_or(bytes);
            self.network.send((from, other), sent, self.now, |at, bytes| {
                arrival = Instant::earliest([arrival, erased.is_none().then_some(at)]);
                self.queue.push(at, Event::Arrival { from: Some(from), to: other, bytes });
            });
            let arrival = arrival.filter(|_| self.machine(other).is_on());
            self.trace
                .sent(self.now, (from.get(), other.get()), arrival, || Label::of_frame(bytes));
        }
    }

    /// Schedules a node's next timeout. Only the earliest one is needed.
    fn schedule_wake(&mut self, id: NodeId) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.local(now);
        let wanted = machine.node.as_ref().and_then(|node| node.poll_timeout(local));
        let Some(at) = wanted.map(|at| now + machine.clock.until(at, now)) else { return };
        if machine.wake.is_none_or(|known| at < known) {
            machine.wake = Some(at);
            self.queue.push(at, Event::Wake { id, at });
        }
    }

    fn look(&mut self, id: NodeId) {
        let machine = &self.machines[usize::from(id.get()) - 1];
        let Some(node) = &machine.node else { return };
        if self.steps.is_multiple_of(INVARIANTS_EVERY) {
            node.check_invariants();
        }
        if self.operators.lost == Some(id) {
            let is_granted = node.admission() == node::admission::AdmissionState::Granted;
            return assert!(!is_granted, "lost state: node {id} takes part with an old disk");
        }
        let (Some(raft), Some(kv)) = (node.raft(), node.kv()) else { return };
        let terms = terms_of(raft, &self.checkers, &mut self.terms);
        let look = observe(id, machine.boot, terms, raft, kv);
        let content = |index: LogIndex| {
            let payload = &raft.entry_in_memory(index)?.payload;
            Some(trace::fingerprint(payload.kind(), &payload.bytes()))
        };
        let has_quorum = |holders: &BTreeSet<NodeId>| {
            let agree = |configuration| is_majority(configuration, holders);
            agree(raft.configuration()) || agree(raft.final_configuration())
        };
        let news = self.checkers.look(&look, content, || digest(kv), has_quorum);
        self.spans.look(&look, has_quorum);
        self.inspect_log(id);
        self.handle_transitions(id, news);
    }

    fn handle_transitions(&mut self, id: NodeId, news: Transitions) {
        if news.was_cut {
            self.counts.increment(Kind::Truncations);
            self.trace.note(self.now, || format!("node {id} cuts its log"));
        }
        if let Some(candidate) = news.voted_for {
            self.trace.log(self.now, || format!("node {id} votes for {candidate}"));
            self.react(Moment::Voted, id);
        }
        if news.was_elected {
            // Otherwise leaders filter out all repetitions, and the sessions are never tested.
            if self.term(id).0.is_multiple_of(2)
                && let Some(node) = self.node_mut(id)
            {
                node.pass_repeats();
            }
            self.react(Moment::Elected, id);
        }
        if news.has_committed {
            self.react(Moment::Committed, id);
        }
        if news.is_first_commit {
            self.react(Moment::FirstCommitted, id);
        }
    }
}

/// A digest of the store. That of a history takes long, so after most entries its revisions stand for it.
fn digest(kv: &KvService) -> u64 {
    let keyspace = kv.machine().keyspace();
    if keyspace.has_order() && !kv.applied().0.is_multiple_of(HISTORY_DIGEST_EVERY) {
        return keyspace.revisions().current << 32 | keyspace.revisions().dropped;
    }
    kv.machine().digest()
}

/// The terms of a node's log, including the entries that only its snapshot has. `whole` is a buffer for them.
fn terms_of<'a>(
    raft: &'a RaftNode,
    checkers: &Checkers,
    whole: &'a mut Vec<(LogIndex, Term)>,
) -> &'a Terms {
    let base = base_of(raft);
    if base == LogIndex(0) {
        return raft.terms().as_slice();
    }
    let base_term = raft.term_at(base).expect("the log knows where it begins");
    checkers.whole_terms((base, base_term), raft.terms().as_slice(), whole);
    whole
}

fn base_of(raft: &RaftNode) -> LogIndex {
    raft.first_index().previous().unwrap_or(LogIndex(0))
}

/// Whether these nodes are a majority of the voters and, in a joint configuration, also of the outgoing
/// voters. This does not use the nodes' own code, which is under test.
fn is_majority(configuration: &Configuration, holders: &BTreeSet<NodeId>) -> bool {
    let majority = |voters: &[NodeId]| {
        let count = voters.iter().filter(|voter| holders.contains(voter)).count();
        count > voters.len() / 2 || voters.is_empty()
    };
    !configuration.voters.is_empty()
        && majority(&configuration.voters)
        && majority(&configuration.voters_outgoing)
}

fn observe<'a>(
    id: NodeId,
    boot: u64,
    terms: &'a Terms,
    raft: &RaftNode,
    kv: &KvService,
) -> Observation<'a> {
    Observation {
        id,
        boot,
        term: raft.term(),
        vote: raft.vote(),
        is_leader: raft.is_leader(),
        base: base_of(raft),
        terms,
        last: raft.last_index(),
        durable: raft.persisted_index(),
        commit: raft.commit_index(),
        applied: kv.applied(),
    }
}
