//! The second phase: without faults, the cluster must recover within a bound.

use base::{Duration, NodeId, Term};
use bytes::Bytes;
use simkit::Conditions;

use super::World;
use super::event::Event;
use crate::disk::DiskModel;
use crate::ledger::Entries;
use crate::machine::Machine;

/// After all faults have ended, there must be a leader, and all clients must have their answers, within this
/// time.
pub const RECOVERY: Duration = Duration::from_secs(5);
/// After [`RECOVERY`], all nodes must catch up within this time, plus the maximum transfer time of the
/// entries that they lack.
pub const CATCH_UP: Duration = Duration::from_secs(1);
/// Once all nodes have caught up, every node must answer a request within this time.
pub const ANSWER: Duration = Duration::from_secs(1);
/// Once every node has answered, all nodes must have applied everything within this time.
pub const AGREEMENT: Duration = Duration::from_secs(3);
/// Once all nodes agree, nothing may change for this long, which is more than the longest election timeout.
pub const CALM: Duration = Duration::from_millis(500);
/// How often conditions are checked.
const POLL_EVERY: Duration = Duration::from_millis(5);

impl World {
    pub(super) fn recover(&mut self) {
        self.trace.note(self.now, || "all faults end".into());
        self.end_faults();
        self.finish_operations();
        self.check_liveness();
        if self.plan.profile == crate::plan::Profile::Operators {
            self.check_records();
        }
        if self.users.is_some() {
            self.check_containers();
        }
        if self.mesh.is_some() {
            self.check_mesh();
        }
        self.clients.check();
        self.check_ledger();
        self.check_spans();
    }

    /// Checks the traces, after all spans have ended.
    fn check_spans(&mut self) {
        // Nodes tell each other about traces only when the cluster has agreed on its version.
        let has_agreed = |kv: &kv::KvService| kv.machine().settings().version > 0;
        if self.present().filter_map(Machine::kv).all(has_agreed)
            && let Some(id) = self.ids().last()
        {
            self.ask(id);
            self.spans.note_undisturbed();
        }
        let open = |world: &World| {
            world
                .present()
                .flat_map(|machine| &machine.node)
                .find_map(|node| node.open_traces().pop())
        };
        self.run_while(RECOVERY, |world| open(world).is_some());
        assert_eq!(open(self).map(|id| id.to_string()), None, "spans: a trace never ends");
        self.spans.check_trees(self.present().count());
    }

    /// Checks that every acknowledged entry of the ledger is at its position on every node.
    fn check_ledger(&mut self) {
        let reads: Vec<_> = self.clients.entries().into_iter().flat_map(Entries::reads).collect();
        self.run_while(RECOVERY, |world| !world.is_ledger_settled());
        assert!(self.is_ledger_settled(), "ledger: the replicas are not the members");
        let replicas: Vec<NodeId> = self.ids().collect();
        for (id, (words, expected)) in replicas.iter().cycle().zip(reads) {
            let end = self.now + RECOVERY;
            let mut found = kv::Reply::Nil;
            // The node may still be fetching the entry from others.
            while found != expected && self.now < end {
                found = self.request(*id, words.clone());
                self.run_for(POLL_EVERY);
            }
            assert_eq!(found, expected, "ledger: node {id} lacks what was acknowledged: {words:?}");
        }
    }

    /// Checks liveness after all faults have ended.
    fn check_liveness(&mut self) {
        // Waits until pending removals have succeeded or timed out.
        self.run_until(self.now.max(self.orders_end));
        let start = self.now;
        self.run_while(RECOVERY, |world| world.leaders().next().is_none());
        assert!(self.leaders().next().is_some(), "liveness: no leader within {RECOVERY:?}");
        self.ids().for_each(|id| self.help_in(id));
        self.run_while(RECOVERY, |world| !world.are_members_settled());
        let is_settled = self.are_members_settled();
        assert!(is_settled, "liveness: the members are not settled: {}", self.describe_members());
        self.retire_removed();
        self.run_while(RECOVERY, |world| !world.clients.are_all_idle());
        assert!(self.clients.are_all_idle(), "liveness: a client was never answered");
        self.run_while(RECOVERY, |world| !world.are_all_up());
        self.catch_up();
        self.ids().for_each(|id| self.ask(id));
        let asked = self.now;
        self.outlast_locks();
        self.check_etcd();
        self.check_queues();
        let start = start + self.now.since(asked);
        self.run_while(AGREEMENT, |world| !world.is_agreed());
        assert!(self.is_agreed(), "liveness: no agreement: {:?}", self.states());
        self.recovery = self.now.since(start);
        let terms = self.checkers.leaders().len();
        self.run_until(self.now + CALM);
        if self.plan.has_outside() {
            // Programs and users go on writing.
            self.run_while(AGREEMENT, |world| !world.is_agreed());
        }
        assert!(self.checkers.leaders().len() == terms, "liveness: an election for no reason");
        assert!(self.is_agreed(), "states differ after agreement: {:?}", self.states());
    }

    /// Waits until all nodes have caught up. A node that was off or partitioned may lack thousands of
    /// entries, and does not answer before it has applied them. That time depends on their number, so it has
    /// a bound of its own.
    fn catch_up(&mut self) {
        let lag = self.lag_max();
        let bound = CATCH_UP + self.transfer_max(lag);
        self.run_while(bound, |world| !world.is_agreed());
        let is_agreed = self.is_agreed();
        let states = self.states();
        assert!(is_agreed, "liveness: {lag} entries not caught up within {bound:?}: {states:?}");
    }

    /// The largest number of committed entries that a node has not applied.
    fn lag_max(&self) -> u64 {
        let applied = |machine: &Machine| Some(machine.kv()?.applied().0);
        let least = self.present().map(|machine| applied(machine).unwrap_or(0)).min();
        self.checkers.committed().0.saturating_sub(least.unwrap_or(0))
    }

    /// The maximum time to send this number of entries to a follower without faults, if none of them is in
    /// the leader's memory.
    ///
    /// N appends in flight have at least the throughput of N per round trip plus N times the work on each (E.
    /// Lazowska et al., "Quantitative system performance", 1984, chapter 5: X >= N / (Z + N D)). The work:
    /// the leader reads headers, then bodies; the follower writes, then flushes.
    fn transfer_max(&self, entries: u64) -> Duration {
        let wire = Conditions::calm();
        let disk = DiskModel::calm();
        let entries_max = self.plan.tuning.append_entries_max as u64;
        let in_flight = self.plan.tuning.append_in_flight_max as u64;
        let work = disk.access_max.times(3) + disk.flush_max;
        let window = wire.delay_max.times(2) + work.times(in_flight);
        window.times(entries.div_ceil(entries_max * in_flight))
    }

    fn end_faults(&mut self) {
        self.injects_faults = false;
        self.are_clients_busy = false;
        self.network.set_conditions(Conditions::calm());
        self.machines.iter_mut().for_each(|machine| machine.disk.model = DiskModel::calm());
        self.script.dropped.clear();
        self.end_stops();
        self.restore();
    }

    /// Runs until `is_wrong` returns false, or until the bound.
    pub(super) fn run_while(&mut self, bound: Duration, is_wrong: impl Fn(&World) -> bool) {
        let end = self.now + bound;
        while self.now < end && is_wrong(self) {
            self.run_until((self.now + POLL_EVERY).min(end));
        }
    }

    pub(super) fn present(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| !self.gone.contains(&machine.id))
    }

    fn are_all_up(&self) -> bool {
        self.present().all(|machine| machine.raft().is_some())
    }

    /// Writes through a node.
    ///
    /// # Panics
    /// If the node does not answer `OK` in time.
    pub fn ask(&mut self, id: NodeId) {
        let words = [&b"SET"[..], b"probe", b"alive"].map(Bytes::from_static);
        let answer = self.request(id, words.to_vec());
        assert_eq!(answer, kv::Reply::Ok, "liveness: node {id} does not serve");
    }

    /// Stores a value through a node.
    ///
    /// # Panics
    /// If the node does not answer `OK` in time.
    pub fn store(&mut self, id: NodeId, key: &str, value: Vec<u8>) {
        let words = [b"SET".to_vec(), key.into(), value].map(Bytes::from);
        let answer = self.request(id, words.to_vec());
        assert_eq!(answer, kv::Reply::Ok, "liveness: node {id} does not store {key}");
    }

    /// Executes a command on a node, which must answer in time.
    pub(super) fn request(&mut self, id: NodeId, words: Vec<Bytes>) -> kv::Reply {
        let end = self.now + ANSWER;
        self.begin(id, words);
        while self.found.is_none() && self.step_until(end) {}
        self.found.take().unwrap_or_else(|| panic!("liveness: node {id} does not answer"))
    }

    /// Starts a write through a node, without waiting for the answer.
    ///
    /// # Panics
    /// If the node is off.
    pub fn begin_write(&mut self, id: NodeId) {
        self.begin(id, [&b"SET"[..], b"probe", b"alive"].map(Bytes::from_static).to_vec());
    }

    fn begin(&mut self, id: NodeId, words: Vec<Bytes>) {
        let local = self.machine(id).local(self.now);
        let login = self.login;
        let request = self.node_mut(id).expect("the machine is on").execute_as(login, words, local);
        self.awaited = Some((id, request));
        self.found = None;
        self.drain(id);
    }

    /// What each node has applied, and a digest of the resulting state.
    fn states(&self) -> Vec<(base::LogIndex, u64)> {
        let kv = self.present().filter_map(Machine::kv);
        kv.map(|kv| (kv.applied(), kv.machine().digest())).collect()
    }

    /// Whether all nodes have applied all committed entries, with the same result.
    fn is_agreed(&self) -> bool {
        let committed = self.checkers.committed();
        let is_there = |machine: &Machine| machine.kv().is_some_and(|kv| kv.applied() == committed);
        self.present().all(is_there) && self.states().windows(2).all(|pair| pair[0] == pair[1])
    }
}

/// Functions for tests that inject their own faults.
impl World {
    /// Runs for a while.
    pub fn run_for(&mut self, span: Duration) {
        self.run_until(self.now + span);
    }

    /// Runs until `find` returns something. It is called every `every_ms`.
    ///
    /// # Panics
    /// If that takes `timeout_ms`.
    #[track_caller]
    pub fn wait_for<T>(
        &mut self,
        every_ms: u64,
        timeout_ms: u64,
        find: impl Fn(&World) -> Option<T>,
    ) -> T {
        for _ in 0..timeout_ms / every_ms {
            if let Some(found) = find(self) {
                return found;
            }
            self.run_for(Duration::from_millis(every_ms));
        }
        panic!("liveness: still waiting after {timeout_ms} ms");
    }

    /// Starts the clients.
    pub fn start_clients(&mut self) {
        for client in 0..self.clients.len() {
            self.queue.push(self.now, Event::Client { client });
        }
        if self.plan.has_locks || self.plan.has_etcd {
            self.queue.push(self.now, Event::Locks);
        }
        if self.plan.has_outside() {
            self.queue.push(self.now, Event::Users);
        }
    }

    /// The term of a node, or 0 if it is off.
    pub fn term(&self, id: NodeId) -> Term {
        self.machine(id).raft().map_or(Term(0), raft::RaftNode::term)
    }

    /// The parts of snapshots that a node has received since its start.
    pub fn snapshot_parts(&self, id: NodeId) -> u64 {
        self.machine(id).raft().map_or(0, |raft| raft.counters().snapshot_parts_stored)
    }

    /// Ends all faults, and checks that the cluster recovers.
    pub fn check_recovery(&mut self) -> super::Summary {
        self.recover();
        self.summary()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Plan, Tuning, node};

    /// Runs three nodes for half a second without faults, and then `spoil`. Returns the violation that the
    /// liveness check finds. Entries are sent one by one.
    fn verdict(spoil: impl FnOnce(&mut World)) -> Option<String> {
        let plan = Plan::quiet(1, 3);
        let tuning = Tuning {
            append_entries_max: 1,
            append_in_flight_max: 1,
            entry_cache_max_bytes: 64,
            snapshot_entries: 100_000,
            ..plan.tuning
        };
        let plan = Plan {
            clients: 16,
            think_max: Duration::from_millis(1),
            network: Conditions::calm(),
            disk_model: DiskModel::calm(),
            tuning,
            ..plan
        };
        let mut world = World::new(plan, 1);
        world.run_for(Duration::from_millis(500));
        world.end_faults();
        spoil(&mut world);
        simkit::seeds::caught(|| world.check_liveness()).err()
    }

    /// Stops a follower while clients write, and starts it again.
    fn leave_behind(world: &mut World) -> NodeId {
        let behind = world.follower();
        world.crash(behind);
        world.are_clients_busy = true;
        world.start_clients();
        world.run_for(Duration::from_secs(4));
        world.end_faults();
        // Even without delays, sending the entries one by one takes longer than a node may take to answer.
        let wire = Conditions::calm();
        let disk = DiskModel::calm();
        let lag = world.lag_max();
        let append = wire.delay_min.times(2) + disk.access_min.times(3) + disk.flush_min;
        assert!(append.times(lag) > ANSWER, "{lag} entries");
        behind
    }

    #[test]
    fn a_cluster_that_recovers_passes() {
        assert_eq!(verdict(|_| ()), None);
    }

    #[test]
    fn a_cluster_without_a_leader_is_not_alive() {
        let text = verdict(|world| {
            world.network.partition(&[vec![node(1)], vec![node(2)], vec![node(3)]]);
            world.run_for(Duration::from_secs(1));
        });
        assert!(text.is_some_and(|text| text.starts_with("liveness: no leader")));
    }

    #[test]
    fn a_node_that_does_not_answer_is_not_alive() {
        let text = verdict(|world| world.cut_off(&[world.follower()]));
        assert!(text.is_some_and(|text| text.contains("does not answer")));
    }

    #[test]
    fn a_node_that_is_far_behind_gets_time_to_catch_up() {
        assert_eq!(verdict(|world| _ = leave_behind(world)), None);
    }

    #[test]
    fn a_node_that_makes_no_progress_is_not_alive() {
        let text = verdict(|world| {
            let behind = leave_behind(world);
            let leader = world.leader();
            world.network.slow_down(leader, behind, Duration::from_millis(5));
        });
        assert!(text.is_some_and(|text| text.contains("not caught up")));
    }
}
