//! Puts a ledger together from the disks of several replicas. None of them need have all of it: a replica
//! that has caught up by state transfer lacks the decisions before that state.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};

use base::limits::BFT_CHECKPOINT_EVERY;
use bft::{PhaseState, QuorumCertificate};
use bytes::Bytes;
use crypto::{Digest, Keyring};
use ledger::{Archived, Change, Pruned, quorums};

use crate::archive::{ARCHIVE_MAGIC, write_record};
use crate::chain::Chain;
use crate::keys::Keys;

/// A temporary file for what has been collected, which may be larger than the host's memory.
pub(crate) struct Spool<S>(pub(crate) S);

/// A range of the spool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    offset: u64,
    pub(crate) length: usize,
}

impl<S: Read + Write + Seek> Spool<S> {
    pub(crate) fn put(&mut self, bytes: &[u8]) -> io::Result<Span> {
        let offset = self.0.seek(SeekFrom::End(0))?;
        self.0.write_all(bytes)?;
        Ok(Span { offset, length: bytes.len() })
    }

    pub(crate) fn get(&mut self, span: Span) -> io::Result<Bytes> {
        let mut bytes = vec![0; span.length];
        self.0.seek(SeekFrom::Start(span.offset))?;
        self.0.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

/// A record whose payload is in the spool.
#[derive(Clone, Copy)]
struct Spooled {
    kind: u8,
    span: Span,
}

/// The place of a record in the order in which chains are tried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The sequence number in the record's certificate.
    number: u64,
    rank: Rank,
    /// The index of the group that has certified the record.
    group: usize,
}

/// A record with a valid certificate.
struct Certified {
    record: Spooled,
    /// The index of the group that decides what follows the record.
    next_group: usize,
}

/// The kinds of records with the same sequence number, in the order in which they are used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Rank {
    Decision,
    State,
    Checkpoint,
}

/// The records that have a valid certificate, each once.
pub(crate) struct Merger {
    keys: Keys,
    /// The founders, and the groups that changes name. One may have lost to another of its epoch.
    groups: Vec<Keyring>,
    /// Invariant: all indices of groups are within `groups`.
    records: BTreeMap<Place, Certified>,
    /// Records that may be of a group which is not known yet.
    deferred: Vec<Spooled>,
    /// The last block that any disk has pruned, and what replaces the blocks up to it.
    pruned: Option<(u64, Certified)>,
}

/// The records that form a chain.
#[derive(Default)]
pub(crate) struct Selection {
    records: Vec<Spooled>,
    group: usize,
    /// The number of the last batch.
    pub(crate) last: u64,
    /// The first and the last batch of each run that a state replaces.
    pub(crate) gaps: Vec<[u64; 2]>,
    /// The highest number in any certificate. Batches behind a gap without a state have no positions.
    pub(crate) decided: u64,
}

impl Merger {
    pub(crate) fn new(keys: Keys) -> Merger {
        Merger {
            groups: vec![keys.keyring.clone()],
            keys,
            records: BTreeMap::new(),
            deferred: Vec::new(),
            pruned: None,
        }
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The replicas at the end of the longest chain.
    pub(crate) fn group(&self) -> &Keyring {
        &self.groups[self.select().group]
    }

    /// Adds a record of an entry log, unless it is known or invalid.
    pub(crate) fn add<S: Read + Write + Seek>(
        &mut self,
        kind: u8,
        payload: &Bytes,
        spool: &mut Spool<S>,
    ) -> io::Result<()> {
        let Ok(archived) = Archived::decode(kind, payload) else { return Ok(()) };
        let (number, rank) = match &archived {
            Archived::Decision { decision, .. } => {
                (decision.certificate.sequence.0, Rank::Decision)
            }
            Archived::State { certificate, .. } => (certificate.sequence.0, Rank::State),
            Archived::Checkpoint(certificate) => (certificate.sequence.0, Rank::Checkpoint),
            Archived::Void(_) => return Ok(()),
            Archived::Pruned(pruned) => {
                return self.add_pruned(pruned, Spooled { kind, span: spool.put(payload)? }, spool);
            }
        };
        let is_known = |group: usize| self.records.contains_key(&Place { number, rank, group });
        let is_its =
            |group: &usize| is_known(*group) || Self::is_valid(&archived, &self.groups[*group]);
        // Without a change in between, it is of the same group as the record before.
        let before = self.records.range(..Place { number, rank, group: 0 }).next_back();
        let likely = before.map_or(0, |(_, certified)| certified.next_group);
        let Some(group) = (likely..self.groups.len()).chain(0..likely).find(is_its) else {
            self.deferred.push(Spooled { kind, span: spool.put(payload)? });
            return Ok(());
        };
        if is_known(group) {
            return Ok(());
        }
        let change = match &archived {
            Archived::Decision { decision, .. } => {
                Change::find(&decision.batch, &self.groups[group])
            }
            _ => None,
        };
        let next_group = change.as_ref().map_or(group, |(keyring, _)| self.index_of(keyring));
        let record = Spooled { kind, span: spool.put(payload)? };
        self.records.insert(Place { number, rank, group }, Certified { record, next_group });
        change.map_or(Ok(()), |(keyring, _)| self.add_group(keyring, spool))
    }

    fn add_pruned<S: Read + Write + Seek>(
        &mut self,
        pruned: &Pruned,
        record: Spooled,
        spool: &mut Spool<S>,
    ) -> io::Result<()> {
        let block = pruned.prefix.block;
        let is_later = self.pruned.as_ref().is_none_or(|(known, _)| *known < block);
        let Some(ledger) = pruned.open(&self.keys.keyring).filter(|_| is_later) else {
            return Ok(());
        };
        self.pruned =
            Some((block, Certified { record, next_group: self.index_of(ledger.keyring()) }));
        self.add_group(ledger.keyring().clone(), spool)
    }

    /// The index that a group has, or will get.
    fn index_of(&self, keyring: &Keyring) -> usize {
        self.groups.iter().position(|it| it == keyring).unwrap_or(self.groups.len())
    }

    fn add_group<S: Read + Write + Seek>(
        &mut self,
        keyring: Keyring,
        spool: &mut Spool<S>,
    ) -> io::Result<()> {
        if !self.groups.contains(&keyring) {
            self.groups.push(keyring);
            for Spooled { kind, span } in std::mem::take(&mut self.deferred) {
                self.add(kind, &spool.get(span)?, spool)?;
            }
        }
        Ok(())
    }

    fn is_valid(archived: &Archived, keyring: &Keyring) -> bool {
        let is_checkpoint = |proof: &QuorumCertificate| {
            proof.phase == PhaseState::Checkpoint
                && proof.sequence.0.is_multiple_of(BFT_CHECKPOINT_EVERY)
                && proof.verify(keyring, quorums(keyring)).is_ok()
        };
        match archived {
            Archived::Decision { decision, .. } => decision.verify(keyring).is_ok(),
            Archived::Checkpoint(certificate) => is_checkpoint(certificate),
            Archived::Void(_) | Archived::Pruned(_) => false,
            Archived::State { certificate, state } => {
                certificate.digest == Digest::of(state) && is_checkpoint(certificate)
            }
        }
    }

    /// The longest chain. It uses a state only where a decision is missing.
    pub(crate) fn select(&self) -> Selection {
        let mut chosen = Selection::default();
        if let Some((block, Certified { record, next_group })) = &self.pruned {
            let (records, group) = (vec![*record], *next_group);
            chosen = Selection { records, group, last: *block, gaps: Vec::new(), decided: *block };
        }
        let first = Place { number: chosen.last + 1, rank: Rank::Decision, group: 0 };
        for (&Place { number, rank, group }, certified) in self.records.range(first..) {
            // What a group has decided after its change is void.
            if self.groups[group].epoch() < self.groups[chosen.group].epoch() {
                continue;
            }
            chosen.decided = number;
            match rank {
                _ if group != chosen.group => continue,
                Rank::Decision if number == chosen.last + 1 => {}
                Rank::State if number > chosen.last => chosen.gaps.push([chosen.last + 1, number]),
                Rank::Checkpoint if number == chosen.last => {}
                _ => continue,
            }
            chosen.last = number;
            chosen.group = certified.next_group;
            chosen.records.push(certified.record);
        }
        chosen
    }

    /// Writes the longest chain as the file of a ledger, and verifies it on the way.
    pub(crate) fn write<S: Read + Write + Seek>(
        &self,
        spool: &mut Spool<S>,
        out: &mut dyn Write,
    ) -> anyhow::Result<Chain> {
        let mut chain = Chain::new(&self.keys, None);
        out.write_all(ARCHIVE_MAGIC)?;
        for Spooled { kind, span } in self.select().records {
            let payload = spool.get(span)?;
            let Err(fault) = chain.take(kind, &payload) else {
                write_record(out, kind, &payload)?;
                continue;
            };
            // No certificate covers a replica's claim that all requests of a batch were executed.
            let Ok(Archived::Decision { decision, .. }) = Archived::decode(kind, &payload) else {
                return Err(fault.into());
            };
            let (kind, payload) = Archived::Decision { decision, is_clean: false }.encode();
            chain.take(kind, &payload)?;
            write_record(out, kind, &payload)?;
        }
        Ok(chain)
    }
}
