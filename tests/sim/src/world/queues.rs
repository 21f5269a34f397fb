//! Connects the [clients of a job queue](crate::queues) to the cluster, and checks the turns of waiters.

use base::{Duration, NodeId};
use kv::Reply;

use super::World;
use super::recovery::{ANSWER, RECOVERY};
use super::time::words;
use crate::etcd::Link;
use crate::queues::{Answer, Workload};

/// Without faults, a command has had its effect after this long.
const SETTLED: Duration = Duration::from_millis(100);
const POLL_EVERY: Duration = Duration::from_millis(5);

impl World {
    pub(super) fn serve_queues(&mut self) {
        if let Some(mut queues) = self.queues.take() {
            queues.advance(&mut self.context());
            self.queues = Some(queues);
        }
    }

    /// Checks that no worker stays blocked while there are jobs, and then all that the clients have seen.
    pub(super) fn check_queues(&mut self) {
        let is_waiting = |world: &World| world.queues.as_ref().is_some_and(Workload::is_waiting);
        self.run_while(RECOVERY, is_waiting);
        assert!(!is_waiting(self), "liveness: a client of the queue is never answered");
        let Some(queues) = self.queues.take() else { return };
        let history = queues.leave(&mut self.context());
        let has_sets = |kv: &kv::KvService| {
            kv.machine().settings().version >= kv::machine::APPLICATIONS_VERSION
        };
        if !self.present().all(|machine| machine.kv().is_some_and(has_sets)) {
            return;
        }
        self.run_for(SETTLED);
        let (left, taken) = self.read_lists();
        if let Err(violation) = history.check(&left, &taken, self.now) {
            panic!("queues: {violation}");
        }
        let mut nodes = Vec::from_iter(self.ids());
        nodes.extend(nodes.clone().iter().rev());
        self.check_turns(&nodes, |_| ());
    }

    /// The jobs in the queue and those that were moved, with the oldest first.
    fn read_lists(&mut self) -> (Vec<u64>, Vec<u64>) {
        let job = |reply: &Reply| match reply {
            Reply::Bulk(job) => str::from_utf8(job).ok()?.parse().ok(),
            _ => None,
        };
        let [left, taken] = ["jobs", "taken"].map(|key| {
            let reply = self.request(self.leader(), words(&format!("LRANGE {key} 0 -1")));
            let Reply::Array(jobs) = &reply else { panic!("queues: {key} is {reply:?}") };
            jobs.iter().rev().map(|it| job(it).expect("a job is a number")).collect()
        });
        (left, taken)
    }

    /// Blocks a client at each of these nodes, one after the other, and calls `meanwhile`. The clients must
    /// then be served in that order, and those before them that have left or timed out must take nothing.
    ///
    /// # Panics
    /// If they are not.
    pub fn check_turns(&mut self, nodes: &[NodeId], meanwhile: impl FnOnce(&mut World)) {
        let leaving = self.send(nodes[0], "BLPOP turns 0");
        let mut impatient = self.send(nodes[0], "BLPOP turns 0.3");
        assert_eq!(Answer::take(&mut impatient), None, "queues: a timeout comes early");
        let lines = ["BLPOP other turns 0", "BLMOVE turns served LEFT LEFT 60"].into_iter().cycle();
        let waiters =
            Vec::from_iter(nodes.iter().zip(lines).map(|(id, line)| self.send(*id, line)));
        assert_eq!(self.last_answer(impatient), Answer::Nil, "queues: a timeout has failed");
        leaving.close(&mut self.context());
        self.run_for(SETTLED);
        meanwhile(self);
        let jobs = String::from_iter((0..=nodes.len()).map(|job| format!(" {job}")));
        let producer = self.send(nodes[0], &format!("RPUSH turns{jobs}"));
        self.last_answer(producer);
        let mut served = Vec::from_iter(waiters.into_iter().map(|link| self.last_answer(link)));
        let latecomer = self.send(nodes[0], "LPOP turns");
        served.push(self.last_answer(latecomer));
        let wanted = Vec::from_iter((0..=nodes.len()).map(|job| Answer::Text(job.to_string())));
        assert_eq!(served, wanted, "queues: waiters at {nodes:?} are not served in turn");
    }

    /// Sends a command on a new connection, and gives it the time to have its effect.
    fn send(&mut self, id: NodeId, line: &str) -> Link {
        let mut link = Link::to(id, node::RESP_PORT, &mut self.context());
        link.unsent.extend(format!("{line}\r\n").bytes());
        let end = self.now + SETTLED;
        while self.now < end {
            link.transfer(&mut self.context());
            self.run_for(POLL_EVERY);
        }
        link
    }

    /// Waits for a reply, and closes the connection.
    fn last_answer(&mut self, mut link: Link) -> Answer {
        let end = self.now + ANSWER;
        loop {
            link.transfer(&mut self.context());
            if let Some(answer) = Answer::take(&mut link) {
                link.close(&mut self.context());
                return answer;
            }
            assert!(self.now < end, "liveness: a waiter at node {} is not served", link.node);
            self.run_for(POLL_EVERY);
        }
    }
}
