//! Startup: restores the services from the newest snapshot, reads the later configurations, and then starts
//! the member.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Instant, LogIndex};
use log::Level;
use net::links;
use raft::{Configuration, Payload, RaftNode, Restored, SnapshotMeta, TermRuns};
use store::{Damage, Record, Recovered};

use super::restoring::{QUESTION, Restoring};
use super::{LogOutput, Member, ReplicatedLog};
use crate::Signed;
use crate::admission::{Admission, PeerProgress};
use crate::members::Members;

/// Configurations are small; this reads one record at a time.
const CONFIGURATION_READ_BYTES: usize = 1;

/// A startup in progress.
#[derive(Debug)]
pub(super) struct Loading {
    recovered: Recovered,
    /// Records with configurations that have not been read yet.
    wanted: VecDeque<LogIndex>,
    configurations: Vec<(LogIndex, Configuration)>,
    /// Whether the newest snapshot is unreadable and the log does not reach back to the previous one.
    lacks_state: bool,
    /// Damage found during startup.
    pub(super) damaged: Vec<Damage>,
}

impl ReplicatedLog {
    /// The store has been recovered.
    #[inline(never)]
    pub(super) fn load(&mut self, recovered: Recovered, now: Instant) {
        let covered = recovered.snapshot.as_ref().map_or(LogIndex(0), |stored| stored.meta.index);
        let wanted = wanted_behind(&recovered, covered);
        let has_snapshot = recovered.snapshot.is_some();
        self.loading = Some(Loading {
            recovered,
            wanted,
            configurations: Vec::new(),
            lacks_state: false,
            damaged: Vec::new(),
        });
        if has_snapshot { self.begin_restoring() } else { self.load_configurations(now) }
    }

    /// The newest snapshot is damaged. Uses the previous one if the log reaches back to it; otherwise this
    /// node starts without a state and receives one from another node.
    pub(super) fn load_older_snapshot(&mut self, damage: String, now: Instant) {
        let older = self.store.fall_back();
        let Some(loading) = &mut self.loading else { return };
        self.snapshots.set_damaged();
        let Ok(older) = older else {
            // The position of the snapshot and the log after it are intact, so only the state is missing.
            let text = format!("{damage}: another node is asked for one");
            self.outputs.push_back(LogOutput::Log(Level::Error, "disk", text));
            loading.lacks_state = true;
            self.outputs.push_back(LogOutput::Restore(Restoring::Nothing));
            self.store.doubt_snapshot();
            return self.load_configurations(now);
        };
        let covered = older.as_ref().map_or(LogIndex(0), |stored| stored.meta.index);
        let text = format!("{damage}: going on from entry {covered}");
        self.outputs.push_back(LogOutput::Log(Level::Warn, "disk", text));
        loading.wanted = wanted_behind(&loading.recovered, covered);
        loading.recovered.snapshot = older;
        if loading.recovered.snapshot.is_some() {
            self.begin_restoring();
        } else {
            self.outputs.push_back(LogOutput::Restore(Restoring::Nothing));
            self.load_configurations(now);
        }
    }

    /// The services have restored the snapshot.
    pub(super) fn state_loaded(&mut self, index: LogIndex, now: Instant) {
        let Some(loading) = &self.loading else { return };
        let stored = loading.recovered.snapshot.as_ref();
        if stored.is_some_and(|stored| stored.meta.index == index) {
            self.load_configurations(now);
        } else {
            self.fail(format!("the snapshot contains the state of another entry, {index}"));
        }
    }

    /// Reads the next configuration; starts the member when all have been read.
    fn load_configurations(&mut self, now: Instant) {
        let Some(loading) = &self.loading else { return };
        match loading.wanted.front().copied() {
            Some(index) => {
                let asked = self.store.read(QUESTION, index, index, CONFIGURATION_READ_BYTES);
                if let Err(error) = asked {
                    self.fail(format!("entry {index} cannot be read: {error}"));
                }
            }
            None => self.finish_loading(now),
        }
    }

    /// Handles a record that was read during startup; returns false if the read was for something else.
    pub(super) fn load_record(&mut self, id: u64, records: &[Record], now: Instant) -> bool {
        let Some(loading) = self.loading.as_mut().filter(|_| id == QUESTION) else { return false };
        let record = records.first();
        let payload = record.map(|r| Payload::from_parts(r.kind, r.payload.clone()));
        match (record, payload, loading.wanted.pop_front()) {
            (Some(record), Some(Ok(Payload::Configuration(configuration))), Some(_)) => {
                loading.configurations.push((record.index, *configuration));
                self.load_configurations(now);
            }
            // It is damaged. Another node will provide it; until then this one does not become leader.
            (None, None, Some(_)) => self.load_configurations(now),
            _ => self.fail("an entry on the disk should be a configuration but is not".into()),
        }
        true
    }

    fn finish_loading(&mut self, now: Instant) {
        let Some(loading) = self.loading.take() else { return };
        let Loading { recovered, configurations, damaged, lacks_state, .. } = loading;
        let Some(terms) = TermRuns::new(recovered.terms.clone()) else {
            return self.fail("terms on the disk decrease".into());
        };
        let snapshot = match &recovered.snapshot {
            Some(stored) => match meta_of(&stored.meta) {
                Some(meta) => Some(meta),
                None => return self.fail("the snapshot has no valid configuration".into()),
            },
            None => None,
        };
        let hard_state = recovered.hard_state;
        let restored = Restored {
            hard_state: raft::HardState { term: hard_state.term, vote: hard_state.vote },
            snapshot,
            terms,
            last_index: recovered.last_index,
            configurations,
            recent: Vec::new(),
            lacks_state,
        };
        self.begin(&recovered, restored, now);
        damaged.into_iter().for_each(|damage| self.tell_damage(damage, now));
    }

    /// Everything is loaded: starts the member.
    fn begin(&mut self, recovered: &Recovered, restored: Restored, now: Instant) {
        self.note_recovery(recovered);
        let newest = restored.snapshot.as_ref().map_or(LogIndex(0), |meta| meta.index);
        let status = self.store.status();
        let [all, since] = [recovered.first_index, newest.next()]
            .map(|from| (recovered.last_index.0 + 1).saturating_sub(from.0));
        // An estimate, which assumes entries of equal size before and after the snapshot.
        let bytes_since = status.body_bytes_used / all.max(1) * since.min(all);
        let took = now.since(self.started);
        self.snapshots.restored(newest, recovered.first_index, bytes_since, took);
        let config = self.config.raft.clone();
        let Ok(notes) = PeerProgress::decode(&recovered.notes) else {
            return self.fail("the disk has notes of a later version: boot a newer image".into());
        };
        let epoch = u32::try_from(recovered.epoch).unwrap_or(u32::MAX);
        let life = links::Life { epoch, nonce: self.config.nonce };
        let is_encrypted = notes.is_encrypted;
        self.recall_key(notes.key.as_deref());
        let mut admission =
            Admission::new(notes, life, promise_of(recovered), self.config.admission_timeout)
                .with_founding(self.config.founding);
        if let Signed::Known(signed) = self.config.signed {
            admission.handle_signed(signed, now);
        }
        if admission.unfounded().is_some() {
            let text = "the disk is empty, so this node waits for the founding; see 'raft status'";
            self.outputs.push_back(LogOutput::Log(Level::Info, "members", text.into()));
        }
        let links = links::Config {
            id: config.id,
            cluster: self.config.cluster,
            peers: Vec::new(),
            epoch,
            nonce: self.config.nonce,
            mtu: self.config.mtu,
            memory_bytes: self.config.links_bytes,
        };
        let mut links = match self.open_links(links, is_encrypted, now) {
            Ok(links) => links,
            Err(reason) => return self.outputs.push_back(LogOutput::Refused(reason)),
        };
        match RaftNode::new(config, self.config.seed, restored, now) {
            Ok(mut raft) => {
                if let Some((index, term)) = admission.milestone() {
                    raft.recall_committed(index, term);
                }
                raft.set_faults(self.config.faults.clone());
                links.set_faults(&self.config.faults);
                let beginning = &self.config.beginning;
                let snapshot_bytes = self.store.status().snapshot_max_bytes;
                let storage =
                    (self.config.supported_settings)(self.config.data_bytes, snapshot_bytes);
                let mut members =
                    Members::new(self.config.raft.id, beginning, storage, recovered.epoch, now)
                        .with_ledger_group(self.config.ledger_group.clone());
                members.hold_formats(self.config.holds_formats, now);
                let (linked, encoder, leader) = Default::default();
                self.member =
                    Some(Member { raft, links, members, admission, linked, encoder, leader });
                self.note_room();
                let epoch = recovered.epoch;
                self.outputs.push_back(LogOutput::Ready { epoch });
                self.follow_configuration(now);
            }
            Err(error) => self.fail(format!("{error}")),
        }
    }

    fn note_recovery(&mut self, recovered: &Recovered) {
        let Recovered { epoch, last_index, torn, repaired, is_fresh, .. } = recovered;
        let text = if *is_fresh {
            String::from("formatted an empty disk")
        } else {
            format!("start {epoch}: log up to {last_index}, term {}", recovered.hard_state.term)
        };
        self.outputs.push_back(LogOutput::Log(Level::Info, "disk", text));
        if *torn > 0 {
            let text = format!("dropped {torn} entries of a torn write: never acknowledged");
            self.outputs.push_back(LogOutput::Log(Level::Warn, "disk", text));
        }
        if *repaired > 0 {
            let text = format!("repaired {repaired} headers from their copies");
            self.outputs.push_back(LogOutput::Log(Level::Warn, "disk", text));
        }
    }
}

/// The term, the vote and the end of the log that a start has found.
fn promise_of(recovered: &Recovered) -> raft::Promise {
    let store::HardState { term, vote } = recovered.hard_state;
    let last_term = recovered.terms.last().map_or(recovered.front_term, |(_, term)| *term);
    raft::Promise::new(raft::HardState { term, vote }, recovered.last_index, last_term)
}

/// The records with configurations after the end of a snapshot.
fn wanted_behind(recovered: &Recovered, covered: LogIndex) -> VecDeque<LogIndex> {
    recovered.wanted.iter().copied().filter(|index| *index > covered).collect()
}

/// Converts the store's snapshot metadata for Raft; `None` if the configuration is invalid.
pub(super) fn meta_of(meta: &store::SnapshotMeta) -> Option<SnapshotMeta> {
    let configuration = Configuration::decode(&meta.configuration).ok()?;
    Some(SnapshotMeta { index: meta.index, term: meta.term, configuration })
}

/// Converts Raft's snapshot metadata for the store.
pub(super) fn stored_meta_of(meta: &SnapshotMeta) -> store::SnapshotMeta {
    let mut configuration = Vec::new();
    meta.configuration.encode(&mut configuration);
    store::SnapshotMeta { index: meta.index, term: meta.term, configuration: configuration.into() }
}
