//! Sends published messages to the other nodes, without losing any in silence.
//!
//! A message waits until the links of all nodes that answer have room for it, and its publisher waits with
//! it. Nobody waits for a silent node. If that misses a message, it is told so when it is back.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;

use base::{Instant, LiteMap, NodeId};
use bytes::Bytes;
use kv::service::MISSED_MESSAGES;
use net::links::Backlog;
use wire::TraceContext;

use super::Node;

/// Published messages wait while a link has this much to send, so that entries of the log neither wait long
/// behind them nor find the link full.
const BACKLOG_MAX_MESSAGES: usize = 256;
const BACKLOG_MAX_BYTES: usize = 128 * 1024;

/// The published messages that are under way.
#[derive(Debug, Default)]
pub(super) struct Publishing {
    /// The messages that wait for room in the links. The store publishes no more while there are any.
    unsent: VecDeque<Bytes>,
    /// The nodes that have not acknowledged everything.
    receivers: LiteMap<NodeId, Receiver>,
}

#[derive(Debug)]
struct Receiver {
    /// The backlog of the link to the node, when it was last reviewed.
    link: Backlog,
    /// Whether the node has yet to be told that it has missed a message.
    has_missed: bool,
}

fn is_full(link: &Backlog) -> bool {
    link.messages >= BACKLOG_MAX_MESSAGES || link.bytes >= BACKLOG_MAX_BYTES
}

impl Publishing {
    pub(super) fn is_backed_up(&self) -> bool {
        !self.unsent.is_empty()
    }
}

impl Node {
    /// Sends a message of the store to all other members.
    pub(super) fn publish(&mut self, message: Bytes, now: Instant) {
        self.publishing.unsent.push_back(message);
        self.send_published(now);
    }

    /// Continues with the messages that wait, and tells nodes what they have missed.
    #[inline]
    pub(super) fn advance_publishing(&mut self, now: Instant) {
        if !self.publishing.receivers.is_empty() {
            self.review_receivers(now);
        }
        if self.publishing.is_backed_up() {
            self.send_published(now);
        }
    }

    #[inline(never)]
    fn send_published(&mut self, now: Instant) {
        while let Some((message, member)) =
            self.publishing.unsent.front().zip(self.replica.member())
        {
            let link = |id| Some((id, member.links.backlog(id)?));
            let links: Vec<_> = member.raft.configuration().members().filter_map(link).collect();
            let must_wait = |(_, link): &(NodeId, Backlog)| !link.is_silent && is_full(link);
            if links.iter().any(must_wait) || !member.links.has_memory_for(message.len()) {
                break;
            }
            let Some(message) = self.publishing.unsent.pop_front() else { break };
            for (to, link) in links {
                self.publish_to(to, link, &message, now);
            }
        }
        if let Some(kv) = self.state.store_mut() {
            kv.set_backed_up(self.publishing.is_backed_up());
        }
        self.give_up_on_lost();
    }

    /// Keeps the store from waiting for the nodes that do not get its messages.
    fn give_up_on_lost(&mut self) {
        let Some((kv, member)) = self.state.store_mut().zip(self.replica.member()) else { return };
        kv.give_up_on(&|peer| {
            !member.raft.configuration().members().any(|it| it == peer)
                || member.links.backlog(peer).is_none_or(|link| link.is_silent)
                || self.publishing.receivers.get(&peer).is_some_and(|it| it.has_missed)
        });
    }

    fn publish_to(&mut self, to: NodeId, link: Backlog, message: &Bytes, now: Instant) {
        // A silent node must not keep the memory that the others need.
        let fits = !is_full(&link) && (!link.is_silent || message.len() <= BACKLOG_MAX_BYTES);
        let is_sent =
            fits && self.replica.send_kv(to, TraceContext::default(), message.clone(), now);
        self.publishing.receivers.try_insert(to, Receiver { link, has_missed: false });
        if let Some(receiver) = self.publishing.receivers.get_mut(&to).filter(|_| !is_sent)
            && !core::mem::replace(&mut receiver.has_missed, true)
        {
            self.report_missed(to, now);
        }
    }

    #[inline(never)]
    fn review_receivers(&mut self, now: Instant) {
        let mut receivers = core::mem::take(&mut self.publishing.receivers);
        for (to, receiver) in receivers.iter_mut() {
            self.review_receiver(*to, receiver, now);
        }
        receivers.retain(|_, it| it.has_missed || !it.link.is_idle);
        self.publishing.receivers = receivers;
        self.give_up_on_lost();
    }

    fn review_receiver(&mut self, to: NodeId, receiver: &mut Receiver, now: Instant) {
        let Some(link) = self.replica.member().and_then(|member| member.links.backlog(to)) else {
            receiver.has_missed = false;
            receiver.link.is_idle = true;
            return;
        };
        let before = core::mem::replace(&mut receiver.link, link);
        if before.epoch.is_some() && link.epoch > before.epoch {
            // It has restarted, which has ended its subscriptions.
            receiver.has_missed = false;
            self.state.store_mut().into_iter().for_each(|kv| kv.give_up_on(&|peer| peer == to));
        } else if link.stream != before.stream {
            receiver.has_missed = true;
        }
        if receiver.has_missed && !is_full(&link) {
            let notice = Bytes::from_static(MISSED_MESSAGES);
            receiver.has_missed = !self.replica.send_kv(to, TraceContext::default(), notice, now);
            receiver.link.is_idle = false;
        }
    }

    #[cold]
    fn report_missed(&mut self, node: NodeId, now: Instant) {
        let text = format!(
            "node {node} does not answer, and misses published messages; its subscribers will be disconnected"
        );
        self.shortages.report("clients", "published_messages", text.into(), &mut self.log, now);
    }
}
