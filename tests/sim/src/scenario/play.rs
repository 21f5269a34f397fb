//! Takes the steps of a scenario.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use base::{Duration, LogIndex, NodeId, Term};
use bytes::Bytes;
use raft::RaftNode;

use super::{Condition, Scenario, Step, Switch, Who};
use crate::trace::Role;
use crate::world::{Summary, World};

/// How long `wait until` and `elect` wait.
const PATIENCE: Duration = Duration::from_secs(10);
/// The number of entries of each log that a failure shows.
const ENTRIES_SHOWN: u64 = 8;

impl Scenario {
    /// Takes all steps, ends the faults, and checks that the cluster recovers.
    ///
    /// # Errors
    /// If a step cannot be taken, or an expectation is not met. The text shows the state of each node.
    ///
    /// # Panics
    /// If a property is violated.
    pub fn play(&self, world: &mut World) -> Result<Summary, String> {
        world.start_clients();
        let mut player = Player { world, entries: BTreeMap::new() };
        for line in &self.lines {
            if !matches!(line.step, Step::Wait(_) | Step::WaitUntil(_) | Step::WaitUntilTime(_)) {
                player.world.note(&line.text);
            }
            player.take(&line.step).map_err(|error| {
                format!("line {}, '{}': {error}\n{}", line.number, line.text, player.describe())
            })?;
        }
        Ok(world.check_recovery())
    }
}

struct Player<'a> {
    world: &'a mut World,
    /// The content of all entries so far. A node that has restarted has them only on its disk.
    entries: BTreeMap<(LogIndex, Term), Bytes>,
}

impl Player<'_> {
    fn take(&mut self, step: &Step) -> Result<()> {
        self.read_logs();
        let now = self.world.now();
        match step {
            Step::Wait(span) => _ = self.run(*span, |_| false),
            Step::WaitUntilTime(end) => {
                ensure!(*end >= now, "it is already {now} s");
                self.run(end.since(now), |_| false);
            }
            Step::WaitUntil(condition) => self.wait_until(condition)?,
            Step::Expect(condition) => ensure!(self.holds(condition)?, "that is not the case"),
            Step::Elect(who) => self.elect(self.find(*who)?)?,
            Step::Machines(switch, nodes) => {
                self.find_all(nodes)?.into_iter().for_each(|id| self.switch(*switch, id));
            }
            Step::Partition(groups) => self.partition(groups)?,
            Step::Block(from, to) => {
                let (from, to) = (self.find(*from)?, self.find(*to)?);
                self.world.network().block(from, to);
            }
            Step::Delay(from, to, span) => {
                let (from, to) = (self.find(*from)?, self.find(*to)?);
                self.world.network().slow_down(from, to, *span);
            }
            Step::Drop { kind, from, to } => {
                self.drop(kind, &self.find_all(from)?, &self.find_all(to)?)
            }
            Step::Heal => {
                self.world.mend();
                self.world.script.dropped.clear();
            }
            Step::Ask { client, node, words } => self.ask(client, self.find(*node)?, words)?,
        }
        Ok(())
    }

    /// Runs event by event until `is_done`, for at most this time. Returns whether it is done.
    fn run(&mut self, span: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now() + span;
        while !is_done(self) {
            if !self.world.step_until(end) {
                self.world.run_until(end);
                return false;
            }
            self.read_logs();
        }
        true
    }

    fn wait_until(&mut self, condition: &Condition) -> Result<()> {
        let is_met = self.run(PATIENCE, |player| player.holds(condition).unwrap_or(false));
        ensure!(is_met, "that did not happen within {PATIENCE}");
        Ok(())
    }

    /// Keeps all other nodes from starting an election until this one has won.
    fn elect(&mut self, id: NodeId) -> Result<()> {
        let before = self.world.script.dropped.clone();
        self.drop(
            "PreVote",
            &Vec::from_iter(self.world.others(id)),
            &Vec::from_iter(self.world.ids()),
        );
        let is_elected = self.run(PATIENCE, |player| player.world.role(id) == Role::Leader);
        self.world.script.dropped = before;
        ensure!(
            is_elected,
            "it needs a majority that has no leader, and no newer log than its own"
        );
        Ok(())
    }

    fn drop(&mut self, kind: &'static str, from: &[NodeId], to: &[NodeId]) {
        let links = from.iter().flat_map(|from| to.iter().map(|to| (kind, *from, *to)));
        self.world.script.dropped.extend(links);
    }

    fn switch(&mut self, switch: Switch, id: NodeId) {
        match (switch, self.world.role(id)) {
            (Switch::Crash, _) => self.world.crash(id),
            (Switch::Start, Role::Off) => self.world.start(id),
            (Switch::Start, _) | (Switch::Pause, Role::Off | Role::Paused) => {}
            (Switch::Pause, _) => self.world.freeze(id),
            (Switch::Resume, _) => self.world.resume(id),
        }
    }

    /// Only nodes that share a group remain connected.
    fn partition(&mut self, groups: &[Vec<Who>]) -> Result<()> {
        let mut groups = groups.iter().map(|it| self.find_all(it)).collect::<Result<Vec<_>>>()?;
        let named: BTreeSet<NodeId> = groups.iter().flatten().copied().collect();
        groups.push(self.world.ids().filter(|id| !named.contains(id)).collect());
        self.world.mend();
        for from in self.world.ids() {
            let is_apart =
                |to: &NodeId| !groups.iter().any(|it| it.contains(&from) && it.contains(to));
            self.world.ids().filter(is_apart).for_each(|to| self.world.network().block(from, to));
        }
        Ok(())
    }

    fn ask(&mut self, client: &str, id: NodeId, words: &[String]) -> Result<()> {
        self.run(PATIENCE, |player| player.world.role(id) != Role::Starting);
        ensure!(self.world.machine(id).is_ready(), "node {id} is {}", self.world.role(id).name());
        self.world.send_request(client, id, words.iter().cloned().map(Bytes::from).collect());
        Ok(())
    }

    fn find(&self, who: Who) -> Result<NodeId> {
        let with = |role| self.world.ids().filter(move |id| self.world.role(*id) == role);
        match who {
            Who::Node(id) => Ok(id),
            Who::Leader => {
                let latest = with(Role::Leader).max_by_key(|id| self.world.term(*id));
                latest.context("there is no leader; try 'wait until a leader' first")
            }
            Who::Follower => with(Role::Follower).next().context("there is no follower"),
        }
    }

    fn find_all(&self, nodes: &[Who]) -> Result<Vec<NodeId>> {
        nodes.iter().map(|who| self.find(*who)).collect()
    }

    fn raft(&self, who: Who) -> Result<&RaftNode> {
        let id = self.find(who)?;
        let raft = self.world.machine(id).raft();
        raft.with_context(|| format!("node {id} is {}", self.world.role(id).name()))
    }

    fn holds(&self, condition: &Condition) -> Result<bool> {
        let replies = &self.world.script.replies;
        Ok(match condition {
            Condition::Not(other) => !self.holds(other)?,
            Condition::AnyLeader => self.find(Who::Leader).is_ok(),
            Condition::Is(who, role) => self.world.role(self.find(*who)?) == *role,
            Condition::InTerm(who, term) => self.raft(*who)?.term().0 == *term,
            Condition::VotedFor(who, other) => self.raft(*who)?.vote() == Some(self.find(*other)?),
            Condition::Stores(who, word) => {
                self.has(self.raft(*who)?, word, RaftNode::persisted_index)
            }
            Condition::Commits(who, word) => {
                self.has(self.raft(*who)?, word, RaftNode::commit_index)
            }
            Condition::Gets(client, words) => replies
                .get(client)
                .is_some_and(|reply| reply.split(' ').take(words.len()).eq(words)),
            Condition::Waits(client) => !replies.contains_key(client),
        })
    }

    /// Whether the word is in a log, up to some index.
    fn has(&self, raft: &RaftNode, word: &str, last: fn(&RaftNode) -> LogIndex) -> bool {
        self.entries.iter().any(|((index, term), bytes)| {
            *index <= last(raft)
                && raft.term_at(*index) == Some(*term)
                && bytes.windows(word.len()).any(|part| part == word.as_bytes())
        })
    }

    fn read_logs(&mut self) {
        for raft in self.world.ids().filter_map(|id| self.world.machine(id).raft()) {
            let indices = (1..=raft.last_index().0).rev().map(LogIndex);
            for entry in indices.map_while(|index| raft.entry_in_memory(index)) {
                if self.entries.insert((entry.index, entry.term), entry.payload.bytes()).is_some() {
                    break;
                }
            }
        }
    }

    fn describe(&self) -> String {
        let nodes = self.world.ids().map(|id| {
            let log = self.world.machine(id).raft().map(describe_log).unwrap_or_default();
            format!("  node {id}: {}{log}", self.world.role(id).name())
        });
        let replies = self.world.script.replies.iter();
        let replies = replies.map(|(client, reply)| format!("  {client} got {reply}"));
        Vec::from_iter(nodes.chain(replies)).join("\n")
    }
}

fn describe_log(raft: &RaftNode) -> String {
    let last = raft.last_index().0;
    let entry = |index| Some(format!("{index}@{}", raft.term_at(LogIndex(index))?));
    let entries = Vec::from_iter((last.saturating_sub(ENTRIES_SHOWN) + 1..=last).filter_map(entry));
    let vote = raft.vote().map(|id| format!(", voted for {id}")).unwrap_or_default();
    format!(
        ", term {}{vote}, commit {}, log [{}]",
        raft.term(),
        raft.commit_index(),
        entries.join(" ")
    )
}
