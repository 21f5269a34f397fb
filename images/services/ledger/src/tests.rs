//! Simulates a group of replicas with their disks, which lose unflushed writes in a crash, and the network.

mod clients;
#[cfg(feature = "adversary")]
mod flood;
mod members;
mod proofs;
mod pruning;
mod reads;
mod repair;
mod room;
mod searches;

use alloc::collections::{BTreeMap, VecDeque};

use base::{ClusterId, Duration, Instant, LogIndex, Prng};
use kvproto::Reply;
use ledger::{Author, Exchange, Nonce, SignedEntry};
use pool::{PAGE_BYTES, Pool};
use serde_json::Value;
use service::testing::{Disk, id, identity_file as file};
use service::{Delivery, RequestId, Service};

use super::*;
use crate::command::Command;

/// 64 MiB.
const SECTORS: u64 = 128 * 1024;
const DATE_MS: u64 = 1_800_000_000_000;

struct World {
    nodes: Vec<Option<LedgerService>>,
    disks: Vec<Disk>,
    partitions: Vec<store::Partition>,
    membership: service::Membership,
    /// One message in so many is lost.
    loss: Option<u64>,
    wires: VecDeque<(u16, u16, Bytes)>,
    /// Number of messages by sender and receiver.
    sent: BTreeMap<(u16, u16), u64>,
    /// Replies as Redis clients receive them.
    replies: BTreeMap<RequestId, Reply>,
    notes: Vec<String>,
    now: Instant,
    prng: Prng,
    asked: u64,
}

impl World {
    fn new(seed: u64) -> World {
        World::with_disks(seed, SECTORS)
    }

    fn with_disks(seed: u64, sectors: u64) -> World {
        let mut world = World {
            partitions: Region::of(sectors).partitions(),
            membership: service::Membership {
                voters: (1..=4).map(id).collect(),
                retired: vec![],
                version: EXPIRY_VERSION,
            },
            loss: None,
            nodes: (0..4).map(|_| None).collect(),
            disks: (0..4).map(|_| Disk::default()).collect(),
            wires: VecDeque::new(),
            sent: BTreeMap::new(),
            replies: BTreeMap::new(),
            notes: Vec::new(),
            now: Instant::from_millis(1),
            prng: Prng::new(seed),
            asked: 0,
        };
        (1..=4).for_each(|node| world.start(node, true));
        world.run(50);
        world
    }

    fn start(&mut self, node: u16, may_format: bool) {
        let mut file = file(node as u8, 4);
        file.extend(members::invitation(node, &[1, 2, 3]));
        let mut identity = Identity::take(id(node), ClusterId(1), &mut file).unwrap();
        identity.keyring = identity.keyring.with_tables_up_to(200 * 1024);
        let blocks = || Pool::on_heap(4, 4 * PAGE_BYTES);
        let disk = Volumes {
            region: Region::among(&self.partitions).unwrap(),
            signed_blocks: blocks(),
            entry_blocks: blocks(),
            may_format,
        };
        let seed = self.prng.next_u64();
        let service = LedgerService::new(id(node), ClusterId(1), identity, disk, seed);
        let service = self.nodes[usize::from(node) - 1].insert(service.unwrap());
        service.set_dates(Dates { own_ms: DATE_MS, common_ms: DATE_MS });
        service.handle_membership(&self.membership, self.now);
    }

    fn crash(&mut self, node: u16) {
        self.nodes[usize::from(node) - 1] = None;
        self.disks[usize::from(node) - 1].crash();
    }

    fn restart_all(&mut self) {
        for node in self.voters() {
            self.crash(node);
            self.start(node, false);
        }
    }

    fn voters(&self) -> Vec<u16> {
        self.membership.voters.iter().map(|it| it.get()).collect()
    }

    fn service(&mut self, node: u16) -> &mut LedgerService {
        self.nodes[usize::from(node) - 1].as_mut().expect("it runs")
    }

    fn replica(&self, node: u16) -> &Participant {
        self.of(node).replica.as_ref().unwrap_or_else(|| panic!("{node} is off: {:?}", self.notes))
    }

    fn of(&self, node: u16) -> &LedgerService {
        self.nodes[usize::from(node) - 1].as_ref().expect("it runs")
    }

    fn length(&self, node: u16) -> u64 {
        self.of(node).ledger().map_or(0, Ledger::length)
    }

    fn ask(&mut self, node: u16, command: Command) -> RequestId {
        self.asked += 1;
        let question = RequestId(self.asked);
        let service = self.nodes[usize::from(node) - 1].as_mut().expect("it runs");
        service.execute_command(question, command, self.now);
        question
    }

    fn append(&mut self, node: u16, entry: &str) -> RequestId {
        self.ask(node, Command::Append(Bytes::copy_from_slice(entry.as_bytes())))
    }

    /// Executes a command, and runs until it is answered.
    fn answer(&mut self, node: u16, command: Command) -> Reply {
        let question = self.ask(node, command);
        for _ in 0..5_000 {
            self.run(1);
            if let Some(reply) = self.replies.remove(&question) {
                return reply;
            }
        }
        panic!("no answer: {:?}", self.notes);
    }

    /// Runs for this many milliseconds.
    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            for index in 0..self.nodes.len() {
                self.step(index);
            }
            let due: Vec<_> = self.wires.drain(..).collect();
            for (from, to, content) in due {
                let to = usize::from(to) - 1;
                if let Some(service) = &mut self.nodes[to]
                    && !self.loss.is_some_and(|it| self.prng.chance(1, it))
                {
                    service.handle_message(id(from), content);
                }
                self.step(to);
            }
            self.now += Duration::from_millis(1);
        }
    }

    /// Runs a node until it has nothing left to do now; each iteration verifies only a few signatures.
    fn step(&mut self, index: usize) {
        self.turn(index);
        let is_due = |world: &World| {
            let due = world.nodes[index].as_ref().and_then(LedgerService::poll_timeout);
            due.is_some_and(|at| at <= world.now)
        };
        while is_due(self) {
            self.turn(index);
        }
    }

    fn turn(&mut self, index: usize) {
        let now = self.now;
        let from = index as u16 + 1;
        let Some(service) = &mut self.nodes[index] else { return };
        if service.poll_timeout().is_some_and(|at| at <= now) {
            service.handle_timeout(now);
        }
        loop {
            while let Some(output) = service.poll_effect(now) {
                service.check_invariants();
                match output {
                    Effect::Disk(request) => self.disks[index].requests.push_back(request),
                    Effect::Send(to, Delivery::Prompt, content) => {
                        *self.sent.entry((from, to.get())).or_default() += 1;
                        self.wires.push_back((from, to.get(), content));
                    }
                    Effect::Send(to, Delivery::Unthrottled, content) => {
                        self.wires.push_back((from, to.get(), content));
                    }
                    Effect::Respond(id, response) => {
                        let before = self.replies.insert(id, response.into_redis());
                        assert!(before.is_none(), "one answer");
                    }
                    Effect::Signing(_)
                    | Effect::Defer(_)
                    | Effect::Relieved(_)
                    | Effect::Exhausted(..) => {}
                    Effect::Warn(_, text) => self.notes.push(format!("{from}: {text}")),
                    Effect::Log(_, text) => self.notes.push(format!("{from}: {text}")),
                    other => panic!("it uses no other log, service or connection: {other:?}"),
                }
            }
            // Some disk requests complete now, the others later.
            if self.prng.chance(1, 4) {
                return;
            }
            let Some(completion) = self.disks[index].finish() else { return };
            assert!(service.handle_completion(completion, now).is_ok(), "it is the ledger's");
        }
    }

    fn proof(&mut self, node: u16, position: u64) -> Value {
        self.json(node, Command::Proof(position))
    }

    fn json(&mut self, node: u16, command: Command) -> Value {
        match self.answer(node, command) {
            Reply::Bulk(text) => serde_json::from_slice(&text).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

/// The seeds that `SEEDS=FROM..TO` names, or else so many.
fn seeds(usual: u64) -> impl Iterator<Item = u64> {
    let range = std::env::var("SEEDS").unwrap_or(format!("0..{usual}"));
    let (from, to) = range.split_once("..").expect("SEEDS is FROM..TO");
    (from.parse().unwrap()..to.parse().unwrap()).inspect(|seed| println!("seed {seed}"))
}

fn position(reply: &Reply) -> i64 {
    match reply {
        Reply::Array(parts) => match parts[..] {
            [Reply::Integer(position), ..] => position,
            _ => panic!("{reply:?}"),
        },
        _ => panic!("{reply:?}"),
    }
}

/// Clients of all nodes append entries, while all nodes lose power together, repeatedly. Every acknowledged
/// entry is still at the acknowledged position, on every node and in the same chain; no position is assigned
/// twice.
#[test]
fn what_was_answered_survives_a_power_failure() {
    let mut answered: BTreeMap<i64, String> = BTreeMap::new();
    let mut world = World::new(1);
    for round in 0..6 {
        let entries: Vec<(u16, String)> =
            (0..8).map(|at| (1 + at % 4, format!("entry {at} of round {round}"))).collect();
        let questions: Vec<_> =
            entries.iter().map(|(node, entry)| world.append(*node, entry)).collect();
        let span = world.prng.between(5, 40);
        world.run(if round == 5 { 2_000 } else { span });
        for (question, (_, entry)) in questions.iter().zip(&entries) {
            if let Some(reply) = world.replies.remove(question) {
                assert_eq!(answered.insert(position(&reply), entry.clone()), None);
            }
        }
        world.restart_all();
        world.run(1_500);
    }
    assert!(answered.len() >= 8, "{}", answered.len());
    for (position, entry) in answered {
        let position = position.cast_unsigned();
        let reply = Reply::Bulk(entry.clone().into());
        let proofs: Vec<Value> = (1..=4).map(|node| world.proof(node, position)).collect();
        for (node, proof) in (1..=4).zip(&proofs) {
            assert_eq!(world.answer(node, Command::Get(position)), reply);
            assert_eq!((&proof["entry"], &proof["seq"]), (&entry.clone().into(), &position.into()));
            assert_eq!(proof["digest"], proofs[0]["digest"], "one chain");
            assert_eq!(proof["batch"], proofs[0]["batch"]);
        }
    }
    assert_eq!(world.answer(1, Command::Get(0)), Reply::Nil);
    assert_eq!(world.answer(1, Command::Proof(1_000)), Reply::Nil);
}

/// A node with a damaged signature log signs nothing, reports that, and still follows the others. It signs
/// again when everything that it may have signed is obsolete, and stays that way after a restart.
#[test]
fn a_node_with_a_damaged_record_abstains() {
    let mut world = World::new(2);
    for at in 0..6 {
        world.answer(1, Command::Append(Bytes::from(format!("an entry, number {at}"))));
    }
    world.run(100);
    let signed = Region::of(SECTORS).signed;
    let corrupt = |disk: &mut Disk| disk.corrupt(signed, b"an entry, number 2") > 0;
    let node = (2..=4).find(|node| corrupt(&mut world.disks[usize::from(*node) - 1])).unwrap();
    world.crash(node);
    world.start(node, false);
    world.run(300);
    let is_abstaining = |world: &World| world.of(node).bft().unwrap().status().is_abstaining;
    assert!(is_abstaining(&world));
    assert!(format!("{:?}", world.of(node).show_status()).contains("abstaining"));
    let name = format!("{node}: ");
    assert!(world.notes.iter().any(|log| log.starts_with(&name) && log.contains("damaged")));
    let other = if node == 2 { 3 } else { 2 };
    for at in 0..6 {
        world.answer(other, Command::Append(Bytes::from(format!("a later entry, number {at}"))));
    }
    world.run(3_000);
    let status = world.of(node).bft().unwrap().status();
    assert_eq!((world.length(node), status.counters.signed), (12, 0), "{status:?}");
    // It is unknown which views the node has left. So it only signs in a view that is certainly later, and
    // the group has to get there first.
    for at in 0..150 {
        if at % 40 == 20 {
            let primary = world.of(other).bft().unwrap().status().primary.get();
            world.crash(primary);
            world.append(if primary == other { 1 } else { other }, "for another primary");
            world.run(1_000);
            world.start(primary, false);
            world.run(3_000);
        }
        world.answer(other, Command::Append(Bytes::from(format!("entry {at}"))));
    }
    world.run(1_000);
    for _ in 0..2 {
        assert!(!is_abstaining(&world), "{:?}", world.of(node).bft().unwrap().status());
        assert_eq!(world.length(node), world.length(1));
        world.crash(node);
        world.start(node, false);
        world.run(1_000);
    }
}

/// Damage in the entry log loses no votes, so the node does not abstain.
#[test]
fn a_node_with_a_damaged_entry_has_it_from_the_others() {
    let mut world = World::new(6);
    for at in 0..6 {
        world.answer(1, Command::Append(Bytes::from(format!("an entry, number {at}"))));
    }
    world.run(100);
    let entries = Region::of(SECTORS).entries;
    world.crash(2);
    assert!(world.disks[1].corrupt(entries, b"an entry, number 2") > 0);
    for _ in 0..2 {
        world.start(2, false);
        world.run(1_000);
        assert!(!world.of(2).bft().unwrap().status().is_abstaining);
        assert_eq!(world.of(2).ledger(), world.of(1).ledger());
        for at in 0..6 {
            let entry = Bytes::from(format!("an entry, number {at}"));
            assert_eq!(world.answer(2, Command::Get(at + 1)), Reply::Bulk(entry));
        }
        world.crash(2);
    }
}

/// An empty partition that may not be formatted disables the ledger on that node, and nothing else.
#[test]
fn a_disk_that_is_lost_ends_the_ledger_there() {
    let mut world = World::new(5);
    world.crash(2);
    world.disks[1] = Disk::default();
    world.start(2, false);
    world.run(50);
    assert!(world.of(2).reason().is_some_and(|reason| reason.contains("empty")));
    let Reply::Error(text) = world.answer(2, Command::Get(1)) else { panic!("it has none") };
    assert!(String::from_utf8_lossy(&text).contains("takes no part in the ledger"));
    assert_eq!(position(&world.answer(3, Command::Append(Bytes::from_static(b"x")))), 1);
}

/// A malicious node is outvoted, as primary and as backup. If its own signatures prove the misbehaviour, the
/// others report it.
#[cfg(feature = "adversary")]
#[test]
fn a_node_that_lies_is_outvoted_and_named() {
    use bft::Behaviour;
    for behaviour in Behaviour::ALL {
        for adversary in [1, 3] {
            let mut world = World::new(6);
            let now = world.now;
            world.nodes[usize::from(adversary) - 1]
                .as_mut()
                .unwrap()
                .set_behaviour(Some(behaviour), now);
            let honest: Vec<u16> = (1..=4).filter(|node| *node != adversary).collect();
            for at in 0..18 {
                // A node that makes no progress is avoided for a while. Then it gets another chance to
                // misbehave.
                world.run(if at == 9 { limits::BFT_DOUBT_MS } else { 0 });
                let entry = Bytes::from(format!("entry {at}"));
                world.answer(honest[at % 3], Command::Append(entry));
            }
            let now = world.now;
            world.nodes[usize::from(adversary) - 1].as_mut().unwrap().set_behaviour(None, now);
            world.run(2_000);
            let head = |node: &u16| world.of(*node).ledger().map(|one| (one.length(), one.head()));
            let heads: Vec<_> = honest.iter().map(head).collect();
            assert!(
                heads.windows(2).all(|two| two[0] == two[1]),
                "{behaviour} {adversary}: {heads:?}"
            );
            let named: Vec<u32> = honest
                .iter()
                .map(|node| world.of(*node).bft().unwrap().evidence().proven.0)
                .collect();
            let others = !(1 << (adversary - 1));
            assert!(
                named.iter().all(|named| named & others == 0),
                "{behaviour} {adversary}: {named:?}"
            );
            if behaviour == Behaviour::Equivocate && adversary == 1 {
                assert!(named.iter().any(|named| *named != 0), "{behaviour} {adversary}");
            }
        }
    }
}

/// The chain is verified in the background; a damaged block is reported.
#[test]
fn the_chain_is_proven_in_passing() {
    let mut world = World::new(10);
    for at in 0..40 {
        world.answer(1 + at % 4, Command::Append(Bytes::from(format!("an entry, number {at}"))));
    }
    world.run(500);
    let verify = |world: &mut World, node: u16, is_anew: bool| {
        let now = world.now;
        world.nodes[usize::from(node) - 1].as_mut().unwrap().verify(is_anew, now);
        let shown = |world: &World| format!("{:?}", world.of(node).show_verification());
        assert!(shown(world).contains("running"), "{}", shown(world));
        world.run(1_000);
        shown(world)
    };
    let shown = verify(&mut world, 3, false);
    assert!(
        shown.contains("verified") && shown.contains(&format!("{}", world.length(3))),
        "{shown}"
    );
    let entries = Region::of(SECTORS).entries;
    assert!(world.disks[2].corrupt(entries, b"an entry, number 25") > 0);
    let shown = verify(&mut world, 3, true);
    assert!(shown.contains("failed") && shown.contains("block 26 does not verify"), "{shown}");
    assert!(verify(&mut world, 2, false).contains("verified"));
}
