//! Carries out the outputs of replicas.

use base::Duration;
use bft::{Event, Message, Outgoing, Output};
use bytes::Bytes;
use crypto::Digest;

use super::cluster::{Cluster, SimEvent, lane};
use super::counts::Kind;
use super::machine::Machine;
use super::replica::Replica;
use crate::trace::Label;

impl Cluster {
    /// Carries out all pending outputs of a replica, and checks them.
    pub(super) fn settle(&mut self, index: usize) {
        while let Some(node) = &mut self.copies[index].node {
            node.check_invariants();
            let Some(output) = node.poll_output() else { break };
            self.carry_out(index, output);
        }
        self.note_role(index);
    }

    fn carry_out(&mut self, index: usize, output: Output) {
        match output {
            Output::Send { to, message } => {
                let to = self.config.keyring.slot(to).unwrap();
                self.send(index, to, message);
            }
            Output::Persist(persist) => {
                let at = self.now + Duration::from_micros(self.prng.between(100, 3_000));
                // The disk completes writes in order.
                let at = at.max(self.copies[index].last_write);
                self.copies[index].last_write = at;
                let boot = self.copies[index].boot;
                let ticket = persist.ticket;
                let records = persist.records;
                self.copies[index].writing += records.len();
                self.queue.push(at, SimEvent::Written { index, boot, ticket, records });
            }
            Output::Apply { sequence, batch, certificate } => {
                let group = self.config.keyring.clone();
                let quorums = self.config.quorums;
                let copy = &mut self.copies[index];
                if copy.is_honest() {
                    let group = (&group, quorums);
                    self.checkers.applies(&copy.machine, sequence, &batch, &certificate, group);
                }
                copy.machine.apply(sequence, &batch);
                if copy.is_honest() {
                    self.checkers.applied(&copy.machine);
                }
                copy.node.as_mut().unwrap().handle_applied(sequence);
            }
            Output::TakeCheckpoint { sequence } => {
                let copy = &mut self.copies[index];
                let snapshot = copy.machine.snapshot();
                let digest = Digest::of(&snapshot);
                copy.snapshots.insert(sequence, snapshot);
                copy.node.as_mut().unwrap().handle_checkpoint(sequence, digest);
            }
            Output::Stable { certificate } => {
                let copy = &mut self.copies[index];
                copy.snapshots = copy.snapshots.split_off(&certificate.sequence);
            }
            // These replicas store no decisions.
            Output::OfferStored { .. } => {}
            Output::ReadState { peer, sequence, offset, max_bytes } => {
                let copy = &mut self.copies[index];
                let Some(all) = copy.snapshots.get(&sequence) else { return };
                let from = usize::try_from(offset).unwrap_or(usize::MAX).min(all.len());
                // Small parts, so that a state consists of several.
                let part = all.slice(from..all.len().min(from + max_bytes.min(100)));
                if !part.is_empty() {
                    let node = copy.node.as_mut().unwrap();
                    let total = all.len() as u64;
                    node.handle_state_part(peer, sequence, offset, total, part);
                }
            }
            Output::StoreState { certificate, offset, bytes, is_last } => {
                self.store_state(index, &certificate, offset, &bytes, is_last);
            }
            Output::Event(event) => {
                self.trace.log(self.now, || format!("node {} says {event}", lane(index)));
                self.check_accusation(index, &event);
                self.copies[index].events.push(event);
            }
        }
    }

    /// Checks that honest replicas never accuse an honest replica.
    fn check_accusation(&self, index: usize, event: &Event) {
        let (Event::Equivocation { primary: named, .. } | Event::FalseVote { from: named, .. }) =
            event
        else {
            return;
        };
        let is_named = |copy: &&Replica| self.config.keyring.member(copy.slot) == Some(*named);
        let is_right = self.copies.iter().filter(is_named).all(|copy| !copy.is_honest());
        assert!(is_right || !self.copies[index].is_honest(), "an honest replica is named: {event}");
    }

    fn store_state(
        &mut self,
        index: usize,
        certificate: &bft::QuorumCertificate,
        offset: u64,
        bytes: &Bytes,
        is_last: bool,
    ) {
        let sequence = certificate.sequence;
        let now = self.now;
        let copy = &mut self.copies[index];
        if offset == 0 {
            copy.incoming.clear();
        }
        copy.incoming.extend_from_slice(bytes);
        if !is_last {
            return;
        }
        let node = copy.node.as_mut().unwrap();
        if Digest::of(&copy.incoming) != certificate.digest {
            return node.handle_state_refused(sequence, now);
        }
        copy.machine = Machine::restore(&copy.incoming).unwrap();
        copy.snapshots.insert(sequence, core::mem::take(&mut copy.incoming).into());
        node.handle_state_installed(sequence, now);
    }

    fn send(&mut self, index: usize, to: usize, message: Message) {
        let copy = &mut self.copies[index];
        if copy.is_honest() {
            self.checkers.sends(copy.slot, &message, &copy.disk);
        }
        self.counts.add(Kind::Twinned, copy.is_twin.into());
        let said = match &mut copy.adversary {
            Some(adversary) => {
                self.counts.increment(Kind::Tampered(adversary.behaviour()));
                adversary.tamper(to, &message, &mut self.prng)
            }
            None => {
                let mut bytes = Vec::new();
                message.encode(&mut bytes);
                vec![Outgoing { from: copy.slot, to, bytes: bytes.into(), late: Duration::ZERO }]
            }
        };
        for said in said {
            self.messages += 1;
            self.bytes += said.bytes.len() as u64;
            self.put_on_wire(index, &said);
        }
    }

    /// Sends a message to every copy of the recipient.
    fn put_on_wire(&mut self, index: usize, said: &Outgoing) {
        let Outgoing { from, to, late, .. } = *said;
        let indexes: Vec<usize> =
            (0..self.copies.len()).filter(|at| self.copies[*at].slot == to).collect();
        for to in indexes {
            let now = self.now;
            let prng = &mut self.prng;
            let counts = &mut self.counts;
            let arrivals = self.network.arrivals((index, to), now, prng, counts);
            let first = arrivals.iter().min().map(|at| *at + late);
            self.trace.sent(now, (lane(index), lane(to)), first, || Label::of_bft(&said.bytes));
            for at in arrivals {
                let bytes = said.bytes.clone();
                self.queue.push(at + late, SimEvent::Arrives { from, to, bytes });
            }
        }
    }
}
