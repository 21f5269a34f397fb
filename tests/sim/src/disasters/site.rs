//! Machines on a wire, some of which may have the same number, and a client that writes to all of them.

use std::collections::BTreeMap;

use backup::{Device, Sparse};
use base::{ClusterId, Duration, Instant, NodeId, Prng};
use block::{BlockCompletion, BlockRequest, Operation, SECTOR_BYTES};
use bytes::Bytes;
use kv::Reply;
use node::admission::AdmissionState;
use node::{Hardware, Nic, Node, Output, RequestId, Settings};
use pool::{PAGE_BYTES, Pool};

pub(super) const CLUSTER: ClusterId = ClusterId(0xd);
pub(super) const MEMORY_BYTES: usize = 48 << 20;
const DISK_SECTORS: u64 = 16 << 11;
const TICK: Duration = Duration::from_millis(5);
/// On average, the client writes once in so many ticks, and a fault strikes once in so many.
const TICKS_PER_WRITE: u64 = 10;
const TICKS_PER_FAULT: u64 = 100;
/// One frame in so many is lost.
const FRAMES_PER_LOSS: u64 = 50;
/// A machine that has failed is off, or cut off, for at most this long.
const FAULT_MAX: Duration = Duration::from_millis(1_500);
/// A cluster without faults must accept a write within this time.
const SERVES_WITHIN: Duration = Duration::from_secs(10);

/// A key whose write was acknowledged.
pub(super) struct Acknowledged {
    pub(super) name: String,
    /// Whether the node was a second machine with its number.
    pub(super) is_by_twin: bool,
}

struct Machine {
    id: NodeId,
    is_twin: bool,
    disk: Sparse,
    node: Option<Node>,
    /// When it starts, if it is off.
    start_at: Instant,
    /// Until when its frames are lost.
    cut_off_until: Instant,
    /// The keys of the writes that it has not answered.
    writes: BTreeMap<RequestId, String>,
}

impl Machine {
    fn new(id: NodeId, disk: Sparse, is_twin: bool) -> Machine {
        let (start_at, cut_off_until) = (Instant::ORIGIN, Instant::ORIGIN);
        Machine { id, is_twin, disk, node: None, start_at, cut_off_until, writes: BTreeMap::new() }
    }

    fn switch_off(&mut self, until: Instant) {
        self.node = None;
        self.start_at = until;
        self.writes.clear();
    }
}

pub(super) struct Site {
    machines: Vec<Machine>,
    /// The value of `coterie.peers`.
    peers: String,
    /// The frames that arrive in the next tick.
    wire: Vec<Vec<u8>>,
    acknowledged: Vec<Acknowledged>,
    /// The number of writes so far.
    writes: u64,
    packets: Pool,
    prng: Prng,
    now: Instant,
}

impl Site {
    pub(super) fn new(nodes: u16, seed: u64) -> Site {
        let machine = |id| Machine::new(id, Sparse::new(DISK_SECTORS), false);
        Site {
            machines: (1..=nodes).filter_map(NodeId::new).map(machine).collect(),
            peers: Vec::from_iter((1..=nodes).map(|it| it.to_string())).join(","),
            wire: Vec::new(),
            acknowledged: Vec::new(),
            writes: 0,
            packets: Pool::on_heap(512, PAGE_BYTES),
            prng: Prng::new(seed),
            now: Instant::from_millis(1),
        }
    }

    fn members(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|it| !it.is_twin)
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.members().map(|it| it.id).collect()
    }

    pub(super) fn disk(&self, id: NodeId) -> &Sparse {
        &self.machines[usize::from(id.get()) - 1].disk
    }

    pub(super) fn admissions(&self) -> impl Iterator<Item = AdmissionState> {
        self.members().filter_map(|it| Some(it.node.as_ref()?.admission()))
    }

    pub(super) fn twin_admissions(&self) -> impl Iterator<Item = AdmissionState> {
        self.machines
            .iter()
            .filter(|it| it.is_twin)
            .filter_map(|it| Some(it.node.as_ref()?.admission()))
    }

    pub(super) fn take_acknowledged(&mut self) -> Vec<Acknowledged> {
        std::mem::take(&mut self.acknowledged)
    }

    /// Whether the disk of some member has both keys.
    pub(super) fn has_both(&self, one: &str, other: &str) -> bool {
        self.members().any(|machine| {
            let has = |store: &kv::KvMachine| {
                [one, other].iter().all(|key| store.version(key.as_bytes()).0 > 0)
            };
            let replay = || {
                backup::NodeDisk::open(&machine.disk, CLUSTER, machine.id)?
                    .replay(None, MEMORY_BYTES)
            };
            machine.node.as_ref().and_then(Node::kv).is_some_and(|kv| has(kv.machine()))
                || replay().is_ok_and(|it| has(it.state.store()))
        })
    }

    /// Switches all machines off, and returns copies of their disks.
    pub(super) fn seize(&mut self) -> Vec<(NodeId, Sparse)> {
        self.machines.iter_mut().for_each(|it| it.switch_off(self.now));
        self.wire.clear();
        self.machines.iter().map(|it| (it.id, it.disk.clone())).collect()
    }

    /// Switches all machines off, and gives some of them other disks. Returns the disks that these had.
    pub(super) fn swap_disks(&mut self, mut disks: Vec<(NodeId, Sparse)>) -> Vec<(NodeId, Sparse)> {
        self.seize();
        for (id, disk) in &mut disks {
            std::mem::swap(disk, &mut self.machines[usize::from(id.get()) - 1].disk);
        }
        disks
    }

    /// Adds a second machine for each of these disks.
    pub(super) fn add_twins(&mut self, disks: Vec<(NodeId, Sparse)>) {
        self.machines.extend(disks.into_iter().map(|(id, disk)| Machine::new(id, disk, true)));
    }

    /// Lets the members start at random within this time, and twins once a member has started.
    pub(super) fn start_all(&mut self, within: Duration) {
        let mut first = self.now + within;
        for machine in &mut self.machines {
            let earliest = if machine.is_twin { first } else { self.now };
            machine.start_at = earliest + self.prng.duration_between(Duration::ZERO, within);
            machine.cut_off_until = self.now;
            first = first.min(machine.start_at);
        }
    }

    /// Gives the operator's command, and lets the members record each other.
    pub(super) fn found(&mut self) {
        self.run(Duration::from_secs(1));
        self.machines[0]
            .node
            .as_mut()
            .expect("it has started")
            .handle_console(b"raft found\r", self.now);
        self.run(Duration::from_secs(2));
    }

    /// Writes a key through the first member until that is acknowledged.
    pub(super) fn insist(&mut self, key: &str) {
        let deadline = self.now + SERVES_WITHIN;
        while self.acknowledged.iter().all(|it| it.name != key) {
            assert!(self.now < deadline, "the cluster does not accept {key}");
            self.write(0, key.into());
            self.run(Duration::from_millis(500));
        }
    }

    fn write(&mut self, machine: usize, key: String) {
        let Machine { node: Some(node), writes, .. } = &mut self.machines[machine] else { return };
        let words = vec![Bytes::from("SET"), key.clone().into(), Bytes::from("value")];
        writes.insert(node.execute(words, self.now), key);
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
        }
    }

    /// Lets time pass, while machines lose power or are cut off now and then.
    pub(super) fn run_with_faults(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
            if self.prng.chance(1, TICKS_PER_FAULT) {
                let until = self.now + self.prng.duration_between(Duration::ZERO, FAULT_MAX);
                let victim = self.prng.below(self.machines.len() as u64) as usize;
                match self.prng.chance(1, 2) {
                    true => self.machines[victim].switch_off(until),
                    false => self.machines[victim].cut_off_until = until,
                }
            }
        }
    }

    fn tick(&mut self) {
        self.now += TICK;
        if self.prng.chance(1, TICKS_PER_WRITE) {
            self.writes += 1;
            let machine = self.prng.below(self.machines.len() as u64) as usize;
            self.write(machine, format!("key {}", self.writes));
        }
        let frames = std::mem::take(&mut self.wire);
        for place in 0..self.machines.len() {
            if self.machines[place].node.is_none() && self.machines[place].start_at <= self.now {
                self.machines[place].node = Some(self.boot(self.machines[place].id));
            }
            self.turn(place, &frames);
        }
    }

    fn boot(&mut self, id: NodeId) -> Node {
        let line = format!(
            "coterie.id={id} coterie.cluster={CLUSTER} coterie.peers={} coterie.format=yes \
             coterie.founding=command coterie.outside=none",
            self.peers
        );
        let settings = Settings::parse(&line).expect("the settings are valid");
        let hardware = Hardware::simulated(self.packets.clone(), DISK_SECTORS, MEMORY_BYTES);
        let raft = settings.consensus();
        Node::new(settings, raft, hardware, self.prng.next_u64(), self.now)
            .expect("the hardware suits them")
    }

    /// Gives a machine its frames, and lets it work until it rests.
    fn turn(&mut self, place: usize, frames: &[Vec<u8>]) {
        let Site { machines, wire, acknowledged, packets, prng, now, .. } = self;
        let Machine { id, is_twin, disk, node: Some(node), cut_off_until, writes, .. } =
            &mut machines[place]
        else {
            return;
        };
        let (is_connected, now) = (*cut_off_until <= *now, *now);
        let own = net::addresses::cluster_mac(*id).0;
        for bytes in frames.iter().filter(|it| is_connected && it.starts_with(&own)) {
            let mut frame = packets.allocate_frame().expect("the nodes hold few frames");
            frame.append_copy(bytes);
            node.handle_frame(Nic::Cluster, frame, now);
        }
        if node.poll_timeout(now).is_some_and(|at| at <= now) {
            node.handle_timeout(now);
        }
        while let Some(output) = node.poll_output(now) {
            match output {
                Output::Transmit(_, frame) if is_connected && !prng.chance(1, FRAMES_PER_LOSS) => {
                    wire.push(frame.to_vec())
                }
                Output::Disk(request) => node.handle_completion(execute(disk, request), now),
                Output::Answer(request, reply) => {
                    let key = writes.remove(&request).filter(|_| reply == Reply::Ok);
                    acknowledged
                        .extend(key.map(|name| Acknowledged { name, is_by_twin: *is_twin }));
                }
                Output::Transmit(..)
                | Output::Console(_)
                | Output::Job(..)
                | Output::Parcel(..)
                | Output::Stop(_) => {}
            }
        }
    }
}

fn execute(
    disk: &mut Sparse,
    BlockRequest { tag, operation, mut buffer }: BlockRequest,
) -> BlockCompletion {
    let done = match (operation, &mut buffer) {
        (Operation::Read { sector, sectors }, Some(buffer)) => {
            disk.read(sector, &mut buffer[..sectors as usize * SECTOR_BYTES])
        }
        (Operation::Write { sector, sectors }, Some(buffer)) => {
            disk.write(sector, &buffer[..sectors as usize * SECTOR_BYTES])
        }
        _ => Ok(()),
    };
    done.expect("the disk is in memory");
    BlockCompletion { tag, operation, buffer, result: Ok(()) }
}
