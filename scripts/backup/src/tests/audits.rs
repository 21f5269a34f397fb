//! Disks whose logs are written by the store itself, whole, damaged and forged.

use std::sync::Arc;

use base::checksum::crc32c;
use base::{ClusterId, LogIndex, NodeId, Prng, Term, limits};
use bft::{Batch, PhaseState, QuorumCertificate, Sequence, ViewNumber, VoterSet};
use block::SECTOR_BYTES;
use crypto::{Digest, Keyring, Signature, SigningKey, Statement};
use ledger::{Archived, Author, Decision, Ledger, Request};
use ledger_service::{Part, Region};
use node::Identity;
use store::Record;
use store::anatomy::{Anatomy, DiskImage, DiskOffset};

use crate::audit::{Audit, Verified, audit_disk, read};
use crate::log::{Location, Log};
use crate::{Device, Keys, Sparse};

const CLUSTER: ClusterId = ClusterId(0xc0ffee);
/// The smallest disk that `scripts/cluster` makes.
const DISK_BYTES: u64 = 16 << 20;
const DISK_SECTORS: u64 = DISK_BYTES / SECTOR_BYTES as u64;
const MEMBERS: u8 = 4;
/// Blocks of each log, one more than up to a checkpoint.
const BLOCKS: u64 = limits::BFT_CHECKPOINT_EVERY + 1;

fn id(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

fn key(number: u8) -> SigningKey {
    SigningKey::take(&mut [number; 32])
}

/// The public keys of four nodes, whose secrets are these numbers and those that follow.
fn public(cluster: ClusterId, first_secret: u8) -> Keys {
    let member = |index: u8| (id(u16::from(index) + 1), key(first_secret + index).verifying_key());
    let keyring = Keyring::new(cluster, Identity::EPOCH, (0..MEMBERS).map(member).collect());
    Keys { cluster, keyring: keyring.unwrap() }
}

fn keyring() -> Keyring {
    public(CLUSTER, 1).keyring
}

fn certify(phase: PhaseState, sequence: u64, digest: Digest) -> Arc<QuorumCertificate> {
    let statement = Statement {
        protocol: *b"cot-bft\x02",
        group: keyring().group(),
        phase: phase.number(),
        view: 0,
        sequence,
        digest,
    };
    let signatures: Vec<Signature> = [2, 3, 4].map(|member| key(member).sign(&statement)).into();
    let view = ViewNumber(0);
    let sequence = Sequence(sequence);
    let signers = VoterSet(0b1110);
    Arc::new(QuorumCertificate { phase, view, sequence, digest, signers, signatures })
}

/// What an honest node keeps of this many blocks, each of one entry, and the ledger there.
fn log(blocks: u64) -> (Vec<Archived>, Ledger) {
    let mut ledger = Ledger::new(keyring());
    let mut log = Vec::new();
    for number in 1..=blocks {
        let entries = vec![format!("entry {number}").into_bytes().into()];
        let request = Request { author: Author::Gateway(id(2)), serial: number, entries };
        let batch = Batch::new(vec![request.seal(&key(2), &keyring())]);
        let certificate = certify(PhaseState::Commit, number, batch.digest());
        ledger.apply(Sequence(number), &batch);
        let decision = Decision { batch, certificate };
        log.push(Archived::Decision { decision, is_clean: true });
        if number.is_multiple_of(limits::BFT_CHECKPOINT_EVERY) {
            let state = Digest::of(&ledger.snapshot());
            log.push(Archived::Checkpoint(certify(PhaseState::Checkpoint, number, state)));
        }
    }
    (log, ledger)
}

/// The disk of node 1. An audit gets a shared reference, so it cannot change it.
struct Image(Sparse);

impl Image {
    fn empty() -> Image {
        Image(Sparse::new(DISK_SECTORS))
    }

    /// With the replicated log and these other partitions.
    fn formatted(others: &[store::Partition]) -> Image {
        let mut image = Image::empty();
        let location = Location::of_log((CLUSTER, id(1)), DISK_SECTORS, others.to_vec());
        Log::format(&mut image.0, location).unwrap();
        image
    }

    /// With these entries, written record by record.
    fn with(records: &[Archived]) -> Image {
        let mut image = Image::formatted(&Region::of(DISK_SECTORS).partitions());
        let location = Location::of_part((CLUSTER, id(1)), entries());
        let mut log = Log::format(&mut image.0, location).unwrap();
        for (archived, index) in records.iter().zip(1..) {
            let (kind, payload) = archived.encode();
            let record = Record { index: LogIndex(index), term: Term(1), kind, payload };
            log.persist(None, vec![record]).unwrap();
        }
        log.close().unwrap();
        image
    }

    fn resize(&mut self, sectors: u64) {
        self.0.sectors = sectors;
        self.0.written.retain(|sector, _| *sector < sectors);
    }

    fn audit(&self) -> Audit {
        self.audit_by(&public(CLUSTER, 1))
    }

    fn audit_by(&self, keys: &Keys) -> Audit {
        let mut last = 0;
        let found = audit_disk(&self.0, keys, None, &mut |done, of| {
            assert!(last <= done && done <= of);
            last = done;
        });
        found.unwrap()
    }

    /// Flips bits of a byte in the log of entries.
    fn flip(&mut self, at: DiskOffset, bits: u8) {
        self.0.written.get_mut(&(entries().first() + at.sector)).unwrap()[at.offset] ^= bits;
    }

    /// The layout of the log of entries.
    fn look(&self) -> DiskImage {
        let read =
            |sector| read(&self.0, entries().first() + sector, 1).unwrap().try_into().unwrap();
        Anatomy::without_snapshots(entries().sectors()).unwrap().look(&read).unwrap()
    }
}

fn entries() -> Part {
    Region::of(DISK_SECTORS).parts()[1].clone()
}

/// Nothing is proven, for this reason.
fn is_refused(audit: &Audit, reason: &str) {
    let flaw = audit.flaw.as_ref().expect("nothing can be proven");
    assert!(flaw.reason.contains(reason), "{flaw:?}");
    assert_eq!((flaw.block, audit.chain), (None, Verified::default()));
}

#[test]
fn a_clean_disk_is_proven() {
    let (log, ledger) = log(BLOCKS);
    let audit = Image::with(&log).audit();
    assert_eq!((&audit.flaw, audit.owner), (&None, Some((id(1), CLUSTER))));
    assert_eq!(audit.chain.records, BLOCKS + 1);
    assert_eq!((audit.chain.blocks, audit.chain.entries), (BLOCKS, BLOCKS));
    assert_eq!((audit.chain.head, audit.chain.checkpoints), (ledger.head(), 1));
    assert_eq!((audit.chain.absent, audit.remarks), (0, Default::default()));
    // An empty ledger is valid.
    let audit = Image::with(&[]).audit();
    assert_eq!((audit.flaw, audit.chain.blocks), (None, 0));
}

/// After corruption, either the result is the same, or the first damaged block is named.
#[test]
fn a_flipped_bit_is_found_wherever_it_matters() {
    let log = log(BLOCKS).0;
    let mut image = Image::with(&log);
    let whole = image.audit().chain;
    let records = image.look().records;
    assert_eq!(records.len(), log.len());
    // Of a payload there is one copy. The record behind 32 blocks is the checkpoint.
    for (at, block) in [(0, 1), (8, 9), (31, 32), (32, 33), (33, 33)] {
        let (first, last) = records[at].payload.unwrap();
        for byte in [first, last] {
            image.flip(byte, 1);
            let audit = image.audit();
            let flaw = audit.flaw.expect("it is found");
            assert_eq!(flaw.block, Some(Sequence(block)));
            assert_eq!(flaw.record, Some(LogIndex(at as u64 + 1)));
            assert!(flaw.reason.contains("damaged on the disk (sector "), "{}", flaw.reason);
            assert_eq!((audit.chain.records, audit.chain.blocks), (at as u64, block - 1));
            image.flip(byte, 1);
        }
    }
    // Of a header there are two.
    let slot = records[5].slot;
    let copy = records[5].copy;
    image.flip(slot, 4);
    let audit = image.audit();
    assert_eq!((audit.flaw, audit.chain), (None, whole));
    assert_eq!(audit.remarks.headers_from_copies, 1);
    image.flip(copy, 4);
    let flaw = image.audit().flaw.expect("neither can be read");
    assert_eq!((flaw.block, flaw.record), (Some(Sequence(6)), Some(LogIndex(6))));
    image.flip(slot, 4);
    assert_eq!(image.audit().chain, whole);
}

/// Flips bits of any sector that something was written to.
#[test]
fn no_flipped_bit_falsifies_the_result() {
    let (log, _) = log(6);
    let mut image = Image::with(&log);
    let whole = image.audit().chain;
    let mut prng = Prng::new(7);
    let mut written = image.0.written.clone().split_off(&entries().first());
    written.retain(|_, bytes| bytes.iter().any(|byte| *byte != 0));
    let mut harmless = 0;
    let mut found = 0;
    for sector in written.keys().map(|sector| sector - entries().first()) {
        for _ in 0..4 {
            let byte = DiskOffset { sector, offset: prng.below(SECTOR_BYTES as u64) as usize };
            let bit = 1 << prng.below(8);
            image.flip(byte, bit);
            let audit = image.audit();
            match audit.flaw {
                None => assert_eq!(audit.chain, whole, "{byte:?}"),
                Some(_) => assert!(audit.chain.blocks < whole.blocks, "{byte:?}"),
            }
            harmless += u32::from(audit.flaw.is_none());
            found += u32::from(audit.flaw.is_some());
            image.flip(byte, bit);
        }
    }
    assert!(harmless > 20 && found > 5, "{harmless} {found}");
}

/// What a Byzantine node has written, with valid checksums.
#[test]
fn forgeries_are_named() {
    let whole = log(BLOCKS).0;
    let flaw = |name: &str, change: &dyn Fn(&mut Vec<Archived>)| {
        let mut log = whole.clone();
        change(&mut log);
        let flaw = Image::with(&log).audit().flaw.expect(name);
        (flaw.block.expect("it is a block").0, flaw.record.expect("and a record").0, flaw.reason)
    };
    let expect = |(block, record, reason): (u64, u64, String), wanted: (u64, u64, &str)| {
        assert_eq!((block, record), (wanted.0, wanted.1), "{reason}");
        assert!(reason.contains(wanted.2), "{reason}");
    };
    // Another entry in an old block.
    let other = log_with_other_entry(4);
    expect(flaw("entry", &|log| log[3] = other.clone()), (4, 4, "of another batch"));
    // A signature in its certificate.
    let forged = flaw("signature", &|log| {
        change_certificate(&mut log[3], |certificate| certificate.signatures[1].0[9] ^= 1);
    });
    expect(forged, (4, 4, "the signature of replica 2 does not verify"));
    // A quorum that is none.
    let few = flaw("few", &|log| {
        change_certificate(&mut log[3], |certificate| {
            certificate.signatures.truncate(2);
            certificate.signers = VoterSet(0b0110);
        });
    });
    expect(few, (4, 4, "do not form a quorum"));
    // The digest of the chain that a quorum has signed is another one: this one is of nobody.
    let digest = flaw("digest", &|log| {
        change_certificate(&mut log[32], |certificate| certificate.digest.0[0] ^= 1);
    });
    expect(digest, (32, 33, "does not verify"));
    // A quorum's signatures on a state that does not follow from the entries.
    let state = certify(PhaseState::Checkpoint, 32, Digest::of(b"another chain"));
    let state = flaw("state", &|log| log[32] = Archived::Checkpoint(state.clone()));
    expect(state, (32, 33, "not the one that a quorum has signed"));
    // A block that is left out, and two that are swapped.
    expect(flaw("left-out", &|log| drop(log.remove(6))), (7, 7, "not the one that follows"));
    expect(flaw("swapped", &|log| log.swap(6, 7)), (7, 7, "not the one that follows"));
}

/// The block of this number with a forged entry, under the certificate of the honest one.
fn log_with_other_entry(number: u64) -> Archived {
    let Archived::Decision { decision, .. } = log(number).0.pop().unwrap() else {
        panic!("a block")
    };
    let entries = vec![b"forged".to_vec().into()];
    let request = Request { author: Author::Gateway(id(2)), serial: number, entries };
    let batch = Batch::new(vec![request.seal(&key(2), &keyring())]);
    Archived::Decision { decision: Decision { batch, ..decision }, is_clean: true }
}

fn change_certificate(archived: &mut Archived, change: impl Fn(&mut QuorumCertificate)) {
    match archived {
        Archived::Decision { decision, .. } => change(Arc::make_mut(&mut decision.certificate)),
        Archived::Checkpoint(certificate) => change(Arc::make_mut(certificate)),
        Archived::State { .. } | Archived::Void(_) | Archived::Pruned(_) => panic!("there is none"),
    }
}

/// A state in the place of blocks that the node has not seen is proven by its certificate, and counted.
#[test]
fn a_fetched_state_replaces_blocks() {
    let (_, ledger) = log(BLOCKS);
    let state = ledger.snapshot();
    let certificate = certify(PhaseState::Checkpoint, BLOCKS, Digest::of(&state));
    let audit = Image::with(&[Archived::State { certificate, state }]).audit();
    assert_eq!((audit.flaw, audit.chain.absent, audit.chain.head), (None, BLOCKS, ledger.head()));
}

#[test]
fn blocks_that_were_fetched_later_are_proven_in_their_place() {
    let (whole, ledger) = log(BLOCKS);
    let result = |image: &Image| {
        let Audit { flaw, chain, .. } = image.audit();
        flaw.map_or(Ok((chain.head, chain.absent)), |flaw| Err(flaw.block.unwrap().0))
    };
    let Archived::Checkpoint(certificate) = whole[32].clone() else { panic!("no checkpoint") };
    let state = [Archived::State { certificate, state: log(32).1.snapshot() }];
    for (fetched, absent) in [(3..3, 29), (3..20, 12), (9..32, 29), (3..32, 0)] {
        let image = Image::with(&[&whole[..3], &state, &whole[33..], &whole[fetched]].concat());
        assert_eq!(result(&image), Ok((ledger.head(), absent)));
    }
    for (repair, expected) in [
        (vec![whole[4].clone(), Archived::Void(5)], Ok((ledger.head(), 0))),
        (vec![Archived::Void(5)], Err(5)),
        (vec![log_with_other_entry(5), Archived::Void(5)], Err(5)),
        (vec![Archived::Void(9)], Err(5)),
    ] {
        let mut image = Image::with(&[whole.clone(), repair].concat());
        image.flip(image.look().records[4].payload.unwrap().0, 1);
        assert_eq!(result(&image), expected);
    }
}

/// There the superblock says how long the replicated log's part is, and the ledger's is behind it.
#[test]
fn disks_of_format_3_are_proven_also_when_they_have_grown() {
    let mut image = Image::with(&log(2).0);
    let log = DISK_SECTORS / 4 * 3;
    let sizes = [log, log / 8, log / 8].map(u64::to_le_bytes).concat();
    let mut superblock = b"COTERIE\0\x03\0\0\0\x01\0\0\0".to_vec();
    superblock.extend(CLUSTER.0.to_le_bytes());
    superblock.extend(sizes);
    superblock.extend(crc32c(&superblock).to_le_bytes());
    superblock.resize(SECTOR_BYTES, 0);
    for sector in [0, 24] {
        image.0.write(sector, &superblock).unwrap();
    }
    for bytes in [DISK_BYTES, 3 * DISK_BYTES] {
        image.resize(bytes / SECTOR_BYTES as u64);
        let audit = image.audit();
        assert_eq!((audit.flaw, audit.chain.blocks), (None, 2));
    }
}

#[test]
fn other_keys_prove_nothing() {
    let image = Image::with(&log(2).0);
    let flaw = image.audit_by(&public(CLUSTER, 5)).flaw.expect("they are not of this group");
    assert_eq!((flaw.block, flaw.record), (Some(Sequence(1)), Some(LogIndex(1))));
    assert!(flaw.reason.contains("does not verify"), "{}", flaw.reason);
    is_refused(&image.audit_by(&public(ClusterId(7), 1)), "the keys belong to 0000000000000007");
    let others = (2..=5).map(|one| (id(u16::from(one)), key(one).verifying_key())).collect();
    let keyring = Keyring::new(CLUSTER, Identity::EPOCH, others).unwrap();
    let audit = image.audit_by(&Keys { cluster: CLUSTER, keyring });
    assert_eq!((audit.flaw.unwrap().block, audit.chain), (Some(Sequence(1)), Verified::default()));
}

#[test]
fn images_without_a_ledger_are_refused() {
    is_refused(&Image::empty().audit(), "the disk is empty");

    let mut image = Image::with(&log(2).0);
    for bytes in [DISK_BYTES - 512, DISK_BYTES / 2] {
        image.resize(bytes / SECTOR_BYTES as u64);
        is_refused(&image.audit(), "when it was formatted");
    }
    for bytes in [8192, 512, 511, 0] {
        image.resize(bytes / SECTOR_BYTES as u64);
        is_refused(&image.audit(), "");
    }
    // What was cut off has come back as zeros.
    let mut image = Image::with(&log(2).0);
    image.resize(entries().first());
    image.resize(DISK_SECTORS);
    is_refused(&image.audit(), "superblock is damaged");

    let mut image = Image::empty();
    let mut prng = Prng::new(3);
    let garbage: Vec<u8> =
        (0..DISK_BYTES / 8).flat_map(|_| prng.next_u64().to_le_bytes()).collect();
    image.0.write(0, &garbage).unwrap();
    is_refused(&image.audit(), "not the disk of a node");

    // A node whose disk was never divided.
    is_refused(&Image::formatted(&[]).audit(), "has no ledger");
}
