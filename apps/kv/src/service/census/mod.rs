//! Counts the subscribers of the whole cluster, for `PUBLISH` and `PUBSUB`.
//!
//! No node keeps the subscriptions of another. It asks all others for each command, and the reply waits for
//! their answers. So a confirmed subscription always counts, those of a dead node never do, and an idle
//! cluster has nothing to do. A message has also reached all nodes when its `PUBLISH` is answered.
//!
//! Links keep the order of messages, so each node answers in order, and questions are completed in order.

mod answering;
mod message;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Instant, LiteMap, NodeId};
use bytes::Bytes;
use kvproto::APPLICATIONS_VERSION;
use sessions::Coordinator;

use self::message::{Exchange, Inquiry, Tally};
use super::client::State;
use super::pubsub::RESERVED;
use super::{ClientId, KvService, Output};
use crate::command::{Command, Local, Message, PubSub, Transaction};
use crate::machine::Answer;
use crate::resp::Reply;
use crate::sentinel::SWITCH_CHANNEL;

const UNANSWERED: Reply =
    Reply::error("TRYAGAIN another node has not said in time what its clients subscribe to");
const TOO_MANY_NAMES: Reply = Reply::error(
    "ERR the channels or patterns have more than 1 MiB of names: give PUBSUB CHANNELS a narrower pattern",
);

/// The questions that this node has asked the others.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// The other nodes, each with the number of the first question whose answer is awaited from it.
    peers: LiteMap<NodeId, u64>,
    /// The number of the first question in `pending`. The others are numbered consecutively.
    first: u64,
    pending: VecDeque<Count>,
    /// Whether one of the pending questions is for names. Only one may be, because names take much memory.
    is_listing: bool,
    /// The transactions that publish, until they are applied.
    transactions: Vec<Publisher>,
}

/// A question, and the sum of the answers so far.
#[derive(Debug)]
struct Count {
    client: ClientId,
    /// The number of the client's command.
    slot: u64,
    deadline: Instant,
    purpose: Purpose,
    tally: Tally,
    /// Whether an answer was lost, or has come too late.
    is_partial: bool,
}

/// The command that a question is for.
#[derive(Debug)]
enum Purpose {
    Publish,
    /// `EXEC`, with the position of each `PUBLISH` in the transaction.
    Exec(Vec<usize>),
    Subscribers,
    Channels,
    Patterns,
}

/// A transaction that publishes, and has not been applied.
#[derive(Debug)]
struct Publisher {
    client: ClientId,
    slot: u64,
    /// The receivers on the other nodes, once they are counted.
    count: Option<Count>,
}

impl Census {
    /// Whether there are other nodes, which can be asked.
    #[inline]
    pub(super) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// When to stop waiting for the oldest question.
    #[inline]
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.pending.front().map(|count| count.deadline)
    }

    fn next_number(&self) -> u64 {
        self.first + self.pending.len() as u64
    }

    fn question(&mut self, number: u64) -> Option<&mut Count> {
        self.pending.get_mut(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    /// Adds the answer of a node. Those that it has skipped were lost.
    fn record(&mut self, from: NodeId, number: u64, tally: Tally) {
        let end = self.next_number();
        let is_due = |awaited: &&mut u64| (**awaited..end).contains(&number);
        let Some(awaited) = self.peers.get_mut(&from).filter(is_due) else { return };
        for skipped in core::mem::replace(awaited, number + 1).max(self.first)..number {
            self.question(skipped).into_iter().for_each(|count| count.is_partial = true);
        }
        if let Some(count) = self.question(number) {
            count.tally.add(tally);
        }
    }

    /// Takes the oldest question, if all have answered it or its time is up.
    fn poll_complete(&mut self, now: Instant) -> Option<Count> {
        let is_answered = self.peers.iter().all(|(_, awaited)| *awaited > self.first);
        let mut count = self.pending.pop_front_if(|it| is_answered || it.deadline <= now)?;
        count.is_partial |= !is_answered;
        self.first += 1;
        self.is_listing &= !matches!(count.purpose, Purpose::Channels | Purpose::Patterns);
        if self.pending.is_empty() {
            self.pending = VecDeque::new();
        }
        Some(count)
    }
}

impl KvService {
    /// Sets the other nodes of the cluster.
    pub fn set_peers(&mut self, peers: impl IntoIterator<Item = NodeId>) {
        let next = self.census.next_number();
        let before = core::mem::take(&mut self.census.peers);
        for peer in peers {
            self.census.peers.insert(peer, before.get(&peer).copied().unwrap_or(next));
        }
        self.complete_counts();
    }

    /// Stops waiting for the nodes that will not answer what they have been asked so far, because they are
    /// silent or have missed an [`Output::Broadcast`]. Their subscribers do not count.
    pub fn give_up_on(&mut self, is_lost: &dyn Fn(NodeId) -> bool) {
        if self.census.pending.is_empty() {
            return;
        }
        let next = self.census.next_number();
        for (_, awaited) in self.census.peers.iter_mut().filter(|(peer, _)| is_lost(**peer)) {
            *awaited = next;
        }
        self.complete_counts();
    }

    /// Handles a message from another node, if it is a question or an answer.
    pub(super) fn take_exchange(&mut self, from: NodeId, message: &Bytes) -> bool {
        match Exchange::decode(message).ok() {
            Some(Exchange::Ask { number, inquiry }) => {
                let bytes = Exchange::Tell { number, tally: self.tally(&inquiry) }.encode().into();
                self.outputs.push_back(Output::Send { to: from, bytes });
            }
            Some(Exchange::Tell { number, tally }) => {
                self.census.record(from, number, tally);
                self.complete_counts();
            }
            None => return false,
        }
        true
    }

    /// Whether commands ask the other nodes. Until all of them can answer, commands describe this node.
    pub(super) fn counts_everywhere(&self) -> bool {
        self.census.has_peers() && self.machine.settings().version >= APPLICATIONS_VERSION
    }

    /// Starts the commands of the clients that wait to publish or to count, as far as the links have room.
    #[cold]
    pub(super) fn start_publishers(&mut self, coordinator: &Coordinator) {
        if self.publishers.must_wait() {
            return;
        }
        for client in core::mem::take(&mut self.publishers.waiting) {
            if !self.start_counts(client, coordinator) {
                self.publishers.waiting.push(client);
            }
        }
    }

    /// Starts all commands of a client that only follow others of their kind, so that a pipeline needs one
    /// round trip. Returns false if one has to wait.
    fn start_counts(&mut self, client: ClientId, coordinator: &Coordinator) -> bool {
        let mut slot = self.clients.get(&client).map_or(0, |known| known.first_slot);
        // A message may exhaust the memory, at the expense of this client.
        while let Some(found) = self.clients.get_mut(&client).and_then(|known| known.slot(slot)) {
            match &found.state {
                State::Counting(_) | State::Answered(_) => {}
                State::Deferred(local @ (Local::Publish(_) | Local::PubSub(_))) => {
                    let is_listing =
                        matches!(local, Local::PubSub(PubSub::Channels(_) | PubSub::Patterns));
                    if self.publishers.must_wait() || is_listing && self.census.is_listing {
                        return false;
                    }
                    let local = local.clone();
                    self.census.is_listing |= is_listing && self.counts_everywhere();
                    let state = self.start_count(client, slot, local, coordinator);
                    self.set_state(client, slot, state);
                    self.list(client);
                }
                _ => break,
            }
            slot += 1;
        }
        true
    }

    /// Executes a command on this node, and asks the others. Returns the new state of the command.
    fn start_count(
        &mut self,
        client: ClientId,
        slot: u64,
        local: Local,
        coordinator: &Coordinator,
    ) -> State {
        if !self.counts_everywhere() {
            return State::Answered(self.execute_local(client, local, coordinator).into());
        }
        let (purpose, inquiry, reply) = match local {
            Local::Publish(message) if message.channel == SWITCH_CHANNEL => {
                return State::Answered(RESERVED.into());
            }
            Local::Publish(Message { channel, text }) => {
                let grant = self.grant_of(client).unwrap_or_default();
                (Purpose::Publish, Inquiry::Publish { channel, text, grant }, Reply::Integer(0))
            }
            Local::PubSub(PubSub::Subscribers(names)) => {
                let pair = |name: &Bytes| [Reply::Bulk(name.clone()), Reply::Integer(0)];
                let reply = Reply::Array(names.iter().flat_map(pair).collect());
                (Purpose::Subscribers, Inquiry::Subscribers(names), reply)
            }
            Local::PubSub(PubSub::Channels(pattern)) => {
                let pattern = pattern.unwrap_or(Bytes::from_static(b"*"));
                (Purpose::Channels, Inquiry::Channels(pattern), Reply::Nil)
            }
            _ => (Purpose::Patterns, Inquiry::Patterns, Reply::Nil),
        };
        let tally = self.tally(&inquiry);
        let deadline = self.now + coordinator.patience().timeout();
        self.ask(inquiry, Count { client, slot, deadline, purpose, tally, is_partial: false });
        State::Counting(reply)
    }

    fn ask(&mut self, inquiry: Inquiry, count: Count) {
        self.broadcast(Exchange::Ask { number: self.census.next_number(), inquiry }.encode());
        self.census.pending.push_back(count);
    }

    /// Counts who on the other nodes will get the messages of a transaction, which is the client's next
    /// command. Afterwards would be too late: a subscriber may leave as soon as it has its message.
    #[cold]
    pub(super) fn count_for_transaction(
        &mut self,
        client: ClientId,
        transaction: &Transaction,
        coordinator: &Coordinator,
    ) {
        let mut positions = Vec::new();
        let mut channels = Vec::new();
        for (position, command) in transaction.commands().enumerate() {
            if let Ok(Command::Local(Local::Publish(message))) = command {
                positions.push(position);
                channels.push(message.channel);
            }
        }
        // Without a leader nothing is applied, and transactions that have failed would pile up.
        self.settle_transactions();
        let slot = self.client(client).next_slot();
        self.census.transactions.push(Publisher { client, slot, count: None });
        let tally = Tally::of_counts(positions.iter().map(|_| 0));
        let deadline = self.now + coordinator.patience().timeout();
        let purpose = Purpose::Exec(positions);
        let count = Count { client, slot, deadline, purpose, tally, is_partial: false };
        self.ask(Inquiry::Receivers(channels), count);
    }

    /// Adds the counts to the replies of transactions that have just been applied, or holds them back.
    #[inline]
    pub(super) fn settle_transactions(&mut self) {
        if !self.census.transactions.is_empty() {
            self.settle_each_transaction();
        }
    }

    #[cold]
    fn settle_each_transaction(&mut self) {
        let mut transactions = core::mem::take(&mut self.census.transactions);
        transactions.retain_mut(|publisher| !self.settle_transaction(publisher));
        self.census.transactions = transactions;
    }

    /// Returns whether the transaction has ended.
    #[cold]
    fn settle_transaction(&mut self, Publisher { client, slot, count }: &mut Publisher) -> bool {
        match self.state_of(*client, *slot) {
            Some(State::WriteToStart(_) | State::Writing { .. }) => return false,
            Some(State::Answered(Answer::Reply(Reply::Array(_)))) => {}
            _ => return true,
        }
        if let Some(State::Answered(Answer::Reply(reply))) =
            self.set_state(*client, *slot, State::Counting(Reply::Nil))
        {
            self.set_state(*client, *slot, State::Counting(reply));
        }
        if let Some(count) = count.take() {
            self.answer_with(count);
        }
        true
    }

    fn state_of(&mut self, client: ClientId, slot: u64) -> Option<&State> {
        Some(&self.clients.get_mut(&client)?.slot(slot)?.state)
    }

    /// Answers the commands whose questions are complete.
    pub(super) fn complete_counts(&mut self) {
        while let Some(count) = self.census.poll_complete(self.now) {
            // Another question for names may have waited for this one.
            self.needs_coordinator |= !self.publishers.waiting.is_empty();
            let is_it = |it: &&mut Publisher| (it.client, it.slot) == (count.client, count.slot);
            match self.census.transactions.iter_mut().find(is_it) {
                Some(publisher) => publisher.count = Some(count),
                None => self.answer_with(count),
            }
        }
    }

    fn answer_with(&mut self, count: Count) {
        let Count { client, slot, .. } = count;
        if matches!(self.state_of(client, slot), Some(State::Counting(_)))
            && let Some(State::Counting(reply)) =
                self.set_state(client, slot, State::Counting(Reply::Nil))
        {
            let reply = self.complete_reply(reply, count);
            self.set_state(client, slot, State::Answered(reply.into()));
            self.list(client);
        }
    }

    /// A command that has published cannot fail any more, so it reports the receivers that are known.
    fn complete_reply(&self, mut reply: Reply, count: Count) -> Reply {
        let Tally { counts, mut names, is_too_long } = count.tally;
        let add = |(reply, count): (Option<&mut Reply>, &u32)| {
            if let Some(Reply::Integer(sum)) = reply {
                *sum += i64::from(*count);
            }
        };
        match (count.purpose, &mut reply) {
            (Purpose::Publish, reply) => add((Some(reply), &counts[0])),
            (Purpose::Exec(positions), Reply::Array(replies)) => positions
                .iter()
                .zip(&counts)
                .for_each(|(at, count)| add((replies.get_mut(*at), count))),
            _ if count.is_partial => return UNANSWERED,
            _ if is_too_long => return TOO_MANY_NAMES,
            (Purpose::Subscribers, Reply::Array(pairs)) => {
                pairs.chunks_mut(2).map(|pair| pair.last_mut()).zip(&counts).for_each(add)
            }
            (Purpose::Patterns, _) => return Reply::count(names.len()),
            _ => {
                let login = self.clients[&count.client].login;
                names.retain(|name| self.machine.shows(login, name, None));
                return Reply::Array(names.into_iter().map(Reply::Bulk).collect());
            }
        }
        reply
    }
}
