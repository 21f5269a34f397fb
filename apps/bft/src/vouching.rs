//! Lets most replicas accept several certificates for the price of f + 1 signatures.
//!
//! If every replica verified every certificate, the work for a decision would grow with N². So the primary
//! first sends decisions only to f *vouchers*, and to replicas whose clients wait. After a few decisions, it
//! and the vouchers sign the list of these certificates. One of any f + 1 replicas is honest, and signs only
//! for what it has accepted. So the list proves that exactly these certificates are valid, signature by
//! signature, and the others accept them without verifying them. The certificate of a checkpoint joins the
//! next list.
//!
//! The replicas accept the same certificates as without this, and store nothing else. If a voucher does not
//! answer, the certificates are sent without the list, and everybody verifies them.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Duration, Instant, LiteMap, limits};
use crypto::{Digest, Hasher, Signature, Signed, Statement};

use crate::certificate::{PROTOCOL, QuorumCertificate};
use crate::message::Message;
use crate::numbers::{PhaseState, VoterSet};
use crate::state::BftNode;

/// The number of this statement; those of the phases and of view changes are lower.
const VOUCH: u8 = 18;

/// Certificates that are held back for most replicas, until they are vouched for together.
#[derive(Clone, Debug)]
struct Bundle {
    /// Each with the replicas that it is held back for.
    held: Vec<(Arc<QuorumCertificate>, VoterSet)>,
    vouchers: VoterSet,
    /// When the first decision was added.
    begun: Instant,
    /// When the vouchers are sent the last decision.
    told: Instant,
    is_full: bool,
    /// Set once the vouchers are asked.
    asked: Option<Asked>,
}

#[derive(Clone, Debug)]
struct Asked {
    at: Instant,
    identities: Vec<Digest>,
    signatures: LiteMap<usize, Signature>,
}

/// The bundles of a primary, and the requests for them at a voucher.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vouching {
    /// The oldest one first.
    bundles: VecDeque<Bundle>,
    /// Replicas that did not vouch when they were asked. They may run a version that does not know how.
    declined: VoterSet,
    /// Replicas that have waited for a decision of the last bundle. They verify certificates anyway.
    askers: VoterSet,
    /// The lists that this replica was asked to sign, and cannot yet.
    requests: VecDeque<Vec<Digest>>,
}

impl BftNode {
    /// How long the first decision of a bundle waits for further ones. Each of them may be late by the
    /// allowance. With a fixed time, slow decisions would make bundles smaller, and so become slower still.
    fn bundle_timeout(&self) -> Duration {
        let usual = Duration::from_nanos(self.config.progress_timeout.as_nanos() / 2);
        usual + self.allowance().times(limits::BFT_VOUCHED_EVERY - 1)
    }

    /// Holds a new decision or checkpoint back for those of `others` that need not verify it. Returns the
    /// rest, which are to be `told` at that time.
    pub(crate) fn hold_back(
        &mut self,
        proof: &Arc<QuorumCertificate>,
        others: VoterSet,
        told: Instant,
    ) -> VoterSet {
        let is_crowded = self.vouching.bundles.len() as u64 >= self.config.window;
        let is_decision = proof.phase != PhaseState::Checkpoint;
        let is_current = if is_decision { proof.view == self.view } else { self.leads() };
        if !self.config.vouches || !self.is_steady() || !is_current || is_crowded {
            return others;
        }
        let askers = self.all_others().without(others);
        self.vouching.askers.0 |= askers.0;
        if self.vouching.bundles.back().is_none_or(|last| last.is_full || last.asked.is_some()) {
            let Some(vouchers) = self.choose_vouchers() else { return others };
            self.vouching.askers = askers;
            let held = Vec::new();

            let bundle =
                Bundle { held, vouchers, begun: self.now, told, is_full: false, asked: None };
            self.vouching.bundles.push_back(bundle);
        }
        let bundle = self.vouching.bundles.back_mut().expect("there is one by now");
        let held = others.without(bundle.vouchers);
        bundle.held.push((proof.clone(), held));
        bundle.told = told;
        // So a bundle ends with each checkpoint, which all replicas vote for.
        bundle.is_full = is_decision && proof.sequence.0.is_multiple_of(limits::BFT_VOUCHED_EVERY)
            || bundle.held.len() == limits::BFT_VOUCHED_MAX;
        others.without(held)
    }

    /// Chooses vouchers, as far as possible the same ones each time, which have the tables for all keys in
    /// their caches.
    fn choose_vouchers(&mut self) -> Option<VoterSet> {
        let Vouching { declined, askers, .. } = self.vouching;
        let willing = self.others().filter(|slot| !declined.contains(*slot));
        let mut slots: Vec<usize> = self.recipients.trusted(willing, self.now).collect();
        slots.sort_unstable_by_key(|slot| (!askers.contains(*slot), *slot));
        let Some(slots) = slots.get(..self.config.quorums.weak() - 1) else {
            self.vouching.declined = VoterSet::default();
            return None;
        };
        Some(slots.iter().copied().collect())
    }

    /// Whether this certificate is held back for a replica.
    pub(crate) fn holds_back(&self, proof: &Arc<QuorumCertificate>, slot: usize) -> bool {
        let mut held = self.vouching.bundles.iter().flat_map(|it| &it.held);
        held.any(|(it, slots)| slots.contains(slot) && Arc::ptr_eq(it, proof))
    }

    /// Sends these replicas all certificates that are held back for them.
    pub(crate) fn release_for(&mut self, slots: VoterSet) {
        let mut due = Vec::new();
        for (proof, held) in self.vouching.bundles.iter_mut().flat_map(|it| &mut it.held) {
            due.push((proof.clone(), VoterSet(held.0 & slots.0)));
            *held = held.without(slots);
        }
        due.into_iter().for_each(|(proof, slots)| self.tell(&proof, slots));
    }

    /// When the vouchers of a bundle are asked, or are no longer waited for.
    fn bundle_deadline(&self, bundle: &Bundle) -> Instant {
        let latest = bundle.told.max(bundle.begun + self.bundle_timeout());
        match &bundle.asked {
            // Giving up makes everybody verify everything, which a busy host can least afford.
            Some(asked) => asked.at + self.resend_interval() + self.slack(),
            None if bundle.is_full => bundle.told,
            // On a busy host the next request is late too, and smaller bundles would make it busier.
            None if self.requests.len() == 0 => latest.min(bundle.told + self.allowance()),
            None => latest,
        }
    }

    pub(crate) fn vouching_deadline(&self) -> Option<Instant> {
        let bundles = &self.vouching.bundles;
        let unasked = bundles.iter().find(|bundle| bundle.asked.is_none());
        let waiting = bundles.front().into_iter().chain(unasked);
        waiting.map(|bundle| self.bundle_deadline(bundle)).min()
    }

    /// Asks the vouchers of bundles that are complete, and sends those that are vouched for or overdue.
    pub(crate) fn advance_vouching(&mut self) {
        while let Some(position) = self.vouching.bundles.iter().position(|it| it.asked.is_none())
            && self.bundle_deadline(&self.vouching.bundles[position]) <= self.now
        {
            self.ask_vouchers(position);
        }
        while let Some(bundle @ Bundle { asked: Some(asked), .. }) = self.vouching.bundles.front()
            && (asked.signatures.len() == bundle.vouchers.len()
                || self.bundle_deadline(bundle) <= self.now)
            && let Some(bundle) = self.vouching.bundles.pop_front()
        {
            self.send_bundle(bundle);
        }
    }

    fn ask_vouchers(&mut self, position: usize) {
        let vouchers = self.vouching.bundles[position].vouchers;
        self.tell_now(vouchers);
        let bundle = &mut self.vouching.bundles[position];
        let identities: Vec<_> = bundle.held.iter().map(|(proof, _)| proof.identity()).collect();
        let message = Message::AskVouch { identities: identities.clone() };
        bundle.asked = Some(Asked { at: self.now, identities, signatures: LiteMap::new() });
        vouchers.iter().for_each(|slot| self.send(slot, message.clone()));
    }

    fn send_bundle(&mut self, bundle: Bundle) {
        let Bundle { held: mut certificates, vouchers, asked, .. } = bundle;
        let Some(Asked { identities, mut signatures, .. }) = asked else { return };
        let silent = vouchers.without(signatures.keys().copied().collect());
        self.vouching.declined.0 |= silent.0;
        if silent.is_empty() && self.may_sign() && self.leads() {
            signatures.insert(self.slot, self.sign_vouch(&identities));
            let message = Message::Vouched {
                certificates: certificates.iter().map(|(proof, _)| proof.clone()).collect(),
                signers: signatures.keys().copied().collect(),
                signatures: signatures.values().copied().collect(),
            };
            let all: VoterSet = certificates.iter().flat_map(|(_, held)| held.iter()).collect();
            all.iter().for_each(|slot| self.send(slot, message.clone()));
            for (proof, held) in &mut certificates {
                // Replicas that were not asked for their votes still lack the batch.
                let entry = self.log.get(proof.sequence);
                let entry = entry.filter(|_| proof.phase != PhaseState::Checkpoint);
                *held = held.without(entry.map_or(*held, |entry| entry.asked));
            }
        }
        certificates.into_iter().for_each(|(proof, held)| self.tell(&proof, held));
    }

    fn vouch_statement(&self, identities: &[Digest]) -> Statement {
        let mut hasher = Hasher::new();
        hasher.update(b"coterie vouched\x01");
        identities.iter().for_each(|identity| _ = hasher.update(&identity.0));
        let group = self.config.keyring.group();
        let digest = hasher.finish();
        Statement { protocol: PROTOCOL, group, phase: VOUCH, view: 0, sequence: 0, digest }
    }

    fn sign_vouch(&mut self, identities: &[Digest]) -> Signature {
        self.counters.signed += 1;
        self.key.sign(&self.vouch_statement(identities))
    }

    /// Signs a list that proves nothing, and verifies that with the first table. An emulator translates this
    /// code when it first runs, which would otherwise double the time for the first entry of a large group.
    pub(crate) fn rehearse_signatures(&self) {
        let statement = self.vouch_statement(&[]);
        let signed = Signed { slot: 0, statement, signature: self.key.sign(&statement) };
        // It is only valid at the first replica, but the work is the same.
        _ = core::hint::black_box(self.config.keyring.verify_all(&[signed]));
    }

    /// Handles the primary's request to vouch, which may have overtaken a certificate.
    pub(crate) fn handle_ask_vouch(&mut self, from: usize, identities: Vec<Digest>) {
        if from == self.primary() && self.may_sign() && self.guard.may_answer(from) {
            let requests = &mut self.vouching.requests;
            if requests.len() as u64 >= self.config.in_flight_max {
                requests.pop_front();
            }
            requests.push_back(identities);
        }
    }

    /// Signs the lists whose certificates are all known to be valid. That stays true, so it needs no record.
    pub(crate) fn answer_vouch_requests(&mut self) {
        while let Some(position) = self.vouching.requests.iter().position(|identities| {
            identities.iter().all(|identity| self.verified.contains(identity))
        }) && let Some(identities) = self.vouching.requests.remove(position)
        {
            let signature = self.sign_vouch(&identities);
            self.send(self.primary(), Message::Vouch { identities, signature });
        }
    }

    /// Accepts the certificates of a bundle, if the examination has found its signatures valid.
    pub(crate) fn handle_vouched(
        &mut self,
        from: usize,
        certificates: Vec<Arc<QuorumCertificate>>,
    ) {
        for proof in certificates {
            if self.verified.contains(&proof.identity()) {
                self.handle_certificate(from, proof);
            }
        }
    }

    /// Handles the answer of a voucher.
    pub(crate) fn handle_vouch(
        &mut self,
        from: usize,
        identities: &[Digest],
        signature: Signature,
    ) {
        let statement = self.vouch_statement(identities);
        let bundles = self.vouching.bundles.iter_mut().filter(|it| it.vouchers.contains(from));
        let mut asked = bundles.filter_map(|bundle| bundle.asked.as_mut());
        let Some(asked) =
            asked.find(|it| it.identities == identities && !it.signatures.contains_key(&from))
        else {
            return;
        };
        self.counters.verified += 1;
        if self.config.keyring.verify(from, &statement, &signature).is_err() {
            return self.blame(from);
        }
        asked.signatures.insert(from, signature);
        self.advance_vouching();
    }

    /// The signatures that prove a list of certificates; none if it is malformed.
    pub(crate) fn vouch_checks(
        &self,
        identities: &[Digest],
        signers: VoterSet,
        signatures: &[Signature],
    ) -> Option<Vec<Signed>> {
        let is_well_formed =
            signers.len() == self.config.quorums.weak() && signatures.len() == signers.len();
        let statement = self.vouch_statement(identities);
        let check = |(slot, &signature)| Signed { slot, statement, signature };
        is_well_formed.then(|| signers.iter().zip(signatures).map(check).collect())
    }

    /// Whether the next decision may merely be held back for this replica, so that it should not fetch it.
    pub(crate) fn expects_decision(&self) -> bool {
        let next = self.log.get(self.executed.next()).filter(|it| it.has_voted_in(self.view));
        let is_recent = |at: Instant| self.now.since(at) < self.view_timeout();
        // On a busy host, requests are relayed to all because decisions are slow. Fetching them would make
        // them slower still, so it waits for half of the time by which the view's timeout has grown.
        let grown = self.slack().times(limits::BFT_VIEW_BACKOFFS);
        self.config.vouches
            && self.is_active()
            && !self.requests.has_any_of(self.slot)
            && self.requests.oldest().is_none_or(|at| self.now.since(at).times(2) < grown)
            && next.and_then(|entry| entry.accepted_at).is_some_and(is_recent)
    }
}
