//! Disks that the real store has written, backups of them, and new disks from those.

mod audits;
mod continuity;
mod files;
mod in_place;
mod ledgers;
mod overwriting;
mod states;

use std::io::Cursor;

use base::{ClusterId, LogIndex, NodeId, Term};
use bytes::Bytes;
use containers_service::SCHEDULE;
use crypto::{Digest, Keyring, SigningKey};
use kv::machine::{Entry, Request, RequestId, Settings, Stamp};
use mesh_service::REGISTRY;
use node::Identity;
use raft::{NamedCommand, StateMachineId};
use sched::state::Command as Scheduling;
use sched::{NodeKey, Profile, ResourceRequirement};
use store::Record;

use crate::images::Images;
use crate::log::{Location, Log};
use crate::{Backup, Collector, Keys, NewCluster, NodeDisk, Origin, Replayed, Shape, Sparse};

const OLD: ClusterId = ClusterId(0xa);
const NEW: ClusterId = ClusterId(0xb);
const MEMORY_BYTES: usize = 32 << 20;
const GAP: u64 = 1_000;
/// The kind of a record with a command for a named state machine.
const NAMED: u8 = 3;

type Opened = Backup<Cursor<Vec<u8>>>;

fn id(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

fn shape(nodes: u16, mib: u64) -> Shape {
    Shape { nodes, disk_sectors: mib << 11, has_ledger: true, has_images: true }
}

fn secret(node: u16) -> [u8; 32] {
    Digest::of(&node.to_le_bytes()).0
}

fn keys(cluster: ClusterId, nodes: u16) -> Keys {
    let member = |node| (id(node), SigningKey::take(&mut secret(node)).verifying_key());
    let keyring = Keyring::new(cluster, Identity::EPOCH, (1..=nodes).map(member).collect());
    Keys { cluster, keyring: keyring.unwrap() }
}

/// The entries of a log.
struct History {
    records: Vec<Record>,
    first: u64,
    writes: u64,
}

impl History {
    /// A log that has enabled all state machines.
    fn new() -> History {
        let mut history = History::after(0);
        let settings = Settings { version: 4, store_bytes: 16 << 20 }.encode();
        history.push([&NamedCommand::header(StateMachineId(2))[..], &settings].concat().into());
        history
    }

    /// The log of a node that has started once, behind this entry.
    fn after(index: u64) -> History {
        History { records: Vec::new(), first: index + 1, writes: 0 }
    }

    fn last(&self) -> LogIndex {
        LogIndex(self.first + self.records.len() as u64 - 1)
    }

    fn push(&mut self, payload: Bytes) {
        let index = self.last().next();
        self.records.push(Record { index, term: Term(2), kind: NAMED, payload });
    }

    fn command(&mut self, machine: u16, command: &[u8]) -> LogIndex {
        self.writes += 1;
        let id = RequestId { origin: id(1), epoch: 1, sequence: self.writes };
        let mut request = Vec::new();
        Request::encode(id, 0, self.writes, command, &mut request);
        let stamp = Stamp { time_ms: 1_000 + self.writes, offset_ms: Some(0) };
        self.push(Entry::request(stamp, &request, NamedCommand::header(StateMachineId(machine))));
        self.last()
    }

    fn write(&mut self, words: &[&[u8]]) -> LogIndex {
        let words: Vec<_> = words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        let Ok(kv::Command::Write(write)) = kv::Command::parse(&words) else { panic!("{words:?}") };
        let mut command = Vec::new();
        write.encode(&mut command);
        self.command(1, &command)
    }

    fn mesh(&mut self, command: &mesh::registry::Command) {
        self.command(REGISTRY, &command.encode());
    }

    fn schedule(&mut self, command: &Scheduling) -> LogIndex {
        self.command(SCHEDULE, &command.encode())
    }

    /// Node 7 joins the scheduler, and gets these images, which are called `image0` and so on. Returns its
    /// session.
    fn upload(&mut self, images: &[Vec<u8>]) -> LogIndex {
        let capacity = ResourceRequirement::new(1_000, 1 << 30, 1 << 30);
        let capacity = ResourceRequirement { storage_bytes: 1 << 30, ..capacity };
        let node = NodeKey(7);
        let profile = Profile::of(capacity).into();
        let session =
            self.schedule(&Scheduling::Join { node, boot: 1, previous: LogIndex(0), profile });
        for (number, image) in images.iter().enumerate() {
            let name = format!("image{number}").parse().unwrap();
            let digest = Digest::of(image);
            let size_bytes = image.len() as u32;
            let view =
                self.schedule(&Scheduling::PutImage { name, digest, size_bytes, members: 1 });
            let replicas = Vec::new();
            let images = vec![(digest, true)];
            self.schedule(&Scheduling::Report { node, session, view, replicas, images });
        }
        session
    }

    /// The disk of a node of the old cluster with these entries and images, and an empty ledger.
    fn disk(&self, node: u16, images: &[Vec<u8>]) -> Sparse {
        let shape = shape(1, 64);
        let owner = (OLD, id(node));
        let mut disk = Sparse::new(shape.disk_sectors);
        Log::format(&mut disk, shape.log_location(owner)).unwrap();
        self.append_to(&mut disk, shape, owner);
        for part in shape.region().unwrap().parts() {
            Log::format(&mut disk, Location::of_part(owner, part)).unwrap();
        }
        let mut store = Images::open(&mut disk, &shape.images()).unwrap();
        images.iter().for_each(|image| store.write(Digest::of(image), image).unwrap());
        disk
    }

    fn append_to(&self, disk: &mut Sparse, shape: Shape, owner: (ClusterId, NodeId)) {
        let mut log = Log::open(disk, shape.log_location(owner)).unwrap();
        self.records.iter().for_each(|record| log.persist(None, vec![record.clone()]).unwrap());
        log.close().unwrap();
    }
}

fn replay(disk: &Sparse, cluster: ClusterId, upto: Option<LogIndex>) -> anyhow::Result<Replayed> {
    NodeDisk::open(disk, cluster, id(1))?.replay(upto, MEMORY_BYTES)
}

/// Takes the state from the first disk, and the rest from all. They are those of the nodes from 1 on.
fn collect(disks: &[Sparse], keys: Keys) -> Collector<Cursor<Vec<u8>>> {
    let cluster = keys.cluster;
    let name = "old".into();
    let settings = serde_json::json!({ "a": 1 });
    let origin = Origin { name, cluster, keys: Some(keys), created: 1_700_000_000, settings };
    let state = replay(&disks[0], cluster, None).unwrap();
    let mut collector = Collector::new(origin, state, Cursor::default());
    for (disk, node) in disks.iter().zip(1..) {
        collector.add(id(node), &NodeDisk::open(disk, cluster, id(node)).unwrap()).unwrap();
    }
    collector
}

fn write(collector: Collector<Cursor<Vec<u8>>>) -> Vec<u8> {
    let mut file = Cursor::default();
    collector.write(&mut file).unwrap();
    file.into_inner()
}

fn open(file: &[u8]) -> anyhow::Result<Opened> {
    Backup::open(Cursor::new(file.to_vec()))
}

fn back_up(disks: &[Sparse], keys: Keys) -> Opened {
    open(&write(collect(disks, keys))).unwrap()
}

fn restore(backup: &mut Opened, cluster: ClusterId, shape: Shape) -> Vec<Sparse> {
    let mut disks = vec![Sparse::new(shape.disk_sectors); shape.nodes.into()];
    let secrets: Vec<_> = (1..=shape.nodes).map(secret).collect();
    let new = NewCluster { cluster, shape, secrets: &secrets, index_gap: GAP };
    backup.restore(&new, &mut disks).unwrap();
    disks
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

/// Flips a bit of these bytes, wherever they are on the disk.
fn corrupt(disk: &mut Sparse, bytes: &[u8]) {
    let mut count = 0;
    for sector in disk.written.values_mut() {
        if let Some(at) = find(sector, bytes) {
            sector[at] ^= 1;
            count += 1;
        }
    }
    assert!(count > 0, "they are not within one sector");
}
