//! Starts a node in two steps: creates its parts, and begins to serve once the disk has been read.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;

use base::{Faults, Instant, Prng};
use kv::service::ClientMemory;
use kv::{KvMachine, KvService};
use raft::NamedCommand;
use replica::health::Monitor;
use replica::members::LedgerGroup;
use replica::{ReplicatedLog, Signed};
use service::{Identity, Stop};
use sessions::{Config, Coordinator, Timekeeper};
use shell::Console;
use store::Store;
use telemetry::Shortages;
use telemetry::{LogBuffer, MachineReport, Probe};
use traffic::Traffic;

use super::sharding::Sharded;
use super::{
    About, Held, Incoming, Node, Pending, Waiting, guarding, network, publishing, seizure,
    store_memory, time,
};
use crate::clients::Clients;
use crate::commands::COMMANDS;
use crate::hardware::Hardware;
use crate::machines::{ETCD, STORE};
use crate::memory::MemoryPlan;
use crate::services::{self, SERVICES, VERSION};
use crate::settings::Settings;
use crate::state::{CommandObserver, SecurityMachine, Serving, State, Validator};
use crate::workers::Workers;

/// Error message for lease reads on a machine without a continuous clock.
const CLOCK_MAY_STOP: &str = "coterie.reads=lease needs a clock that goes on while the machine is paused, \
    and this machine's is not known to: say coterie.reads=index, or coterie.clock=continuous if this \
    hypervisor never stops a guest's clock";

/// Error message for a locked cluster whose links could not be encrypted.
const NO_KEY: &str = "a locked cluster needs a link key: 'coterie export' writes one into the user data. \
    To trust the whole network instead, set coterie.secure=no";

/// The warning in the log of an image with the feature `adversary`.
const FOR_TESTS: &str =
    "THIS IMAGE IS FOR TESTS: its shell makes the node lie ('bft adversary'). Do not use it.";

impl Node {
    /// Creates a node, which starts to read its disk. `seed` determines all randomness, and must differ
    /// between nodes and between starts. `raft` is the configuration of consensus, usually
    /// [`Settings::consensus`].
    ///
    /// # Errors
    /// Returns the reason if the settings or the hardware are unsuitable.
    pub fn new(
        settings: Settings,
        mut raft: raft::Config,
        mut hardware: Hardware,
        seed: u64,
        now: Instant,
    ) -> Result<Node, Stop> {
        check_hardware(&settings, &raft, &hardware)?;
        let key_tables = hardware.identity.as_ref().map_or(0, Identity::table_bytes);
        let of_shards = hardware.sharding.as_ref().map_or(0, |it| it.layout.memory_bytes());
        let memory = MemoryPlan::with_key_tables(hardware.memory_bytes - of_shards, key_tables)
            .map_err(Stop::Settings)?;
        memory.bound(&mut raft);
        let machine = KvMachine::with_memory(memory.store)
            .map_err(|error| Stop::Settings(format!("not enough memory for the store: {error}")))?;
        let store = open_disk(&settings, &hardware)?;
        raft.validate().map_err(|error| Stop::Settings(format!("{error}")))?;
        let probe = Probe::new(
            (settings.cluster, settings.id),
            &settings.tracing,
            &memory.tracing,
            hardware.instruments,
            !seed,
            settings.wall_ms,
            now,
        );
        // The parts draw their random numbers in this order, on which the replay of a seed depends.
        let mut prng = Prng::new(seed);
        let config = configure_log(&settings, raft, &mut hardware, &memory, &probe, &mut prng);
        let faults = config.faults.clone();
        let mut log = LogBuffer::default();
        if cfg!(feature = "adversary") {
            log::warn!(logger: log.at(now), target: "adversary", "{FOR_TESTS}");
        }
        let mut clients = Clients::new(&settings, &mut hardware, &memory, prng.next_u64(), now);
        let prompt = format!("node{}> ", settings.id);
        let mut traffic = Traffic::new(settings.id, [prng.next_u64(), prng.next_u64()], now);
        let routed = network::Routed::new(
            &settings,
            hardware.mac,
            &hardware.packets,
            hardware.random.number(),
            now,
        );
        if routed.is_some() {
            traffic.set_mac(hardware.mac);
        }
        let services = hardware.start_services(&settings, &memory, &probe, &mut prng)?;
        let sharded =
            hardware.sharding.map(|it| Sharded::new(it, &settings, &mut clients, &mut prng));
        let origin_unix_nanos = settings.wall_ms.saturating_mul(time::NANOS_PER_MS);
        Ok(Node {
            console: Console::new(prompt, |line| COMMANDS.complete(line)),
            replica: ReplicatedLog::new(config, store, hardware.packets.clone(), now),
            state: State::new(machine),
            security: SecurityMachine::default(),
            random: hardware.random,
            fresh_bits: hardware.fresh_bits,
            timekeeper: Timekeeper::new(settings.id, settings.wall_ms, now),
            own_origin_unix_nanos: origin_unix_nanos,
            origin_unix_nanos,
            observer: CommandObserver::new(probe.clone()),
            incoming: Incoming::default(),
            lending: store_memory::Lending::default(),
            faults,
            services,
            slices: VecDeque::new(),
            workers: Workers::new(hardware.processors),
            sharded,
            waiting: Waiting::default(),
            held: Held::default(),
            guard: guarding::Guard::default(),
            clients,
            traffic,
            routed: routed.map(Box::new),
            disk: seizure::DiskUse::default(),
            is_confirmed: false,
            about: About {
                settings,
                packets: hardware.packets,
                machine: MachineReport::default(),
                memory,
            },
            probe,
            log,
            monitor: Monitor::default(),
            shortages: Shortages::default(),
            evicted: 0,
            sentinel: Default::default(),
            publishing: publishing::Publishing::default(),
            outputs: VecDeque::new(),
            executing: BTreeMap::new(),
            has_moved: false,
            facts_due: now,
            called: now,
            removing: None,
            leaving: None,
            is_stopped: false,
            pending: Pending::Anything,
            #[cfg(feature = "mutants")]
            kv_mutant: None,
        })
    }

    /// The disk has been read and the data restored: starts the coordinator and the key-value service.
    pub(super) fn begin_service(&mut self, epoch: u64, now: Instant) {
        let config = Config { id: self.about.settings.id, epoch };
        self.probe.get().set_epoch(epoch);
        self.clients.set_epoch(epoch);
        let wall_ms = self.timekeeper.wall_ms(now);
        let MemoryPlan { clients: buffers, replies: values, writes, .. } = self.about.memory;
        let memory = ClientMemory { buffers, values, writes };
        let last = self.replica.member().map(|member| member.raft.status(now).last_index);
        let mut coordinator = Coordinator::new(config, wall_ms, now);
        coordinator.set_prefix(NamedCommand::header(STORE));
        coordinator.add_machine(NamedCommand::header(ETCD));
        for machine in SERVICES.iter().filter_map(|service| service.machine) {
            coordinator.add_machine(NamedCommand::header(machine.id));
        }
        self.state.begin_serving(|machine| {
            let kv = KvService::with_machine(machine, memory, &mut coordinator, now)
                .with_replayed(last.unwrap_or_default())
                .with_observer(Box::new(self.observer.clone()))
                .with_token(self.about.settings.access.token)
                .with_commands(&services::REDIS);
            #[cfg(feature = "mutants")]
            let kv = kv.with(self.kv_mutant);
            self.timekeeper.adopt(coordinator.clock_mut(), epoch, now);
            Serving { kv, coordinator }
        });
        self.begin_guarding(now);
        self.tell_agreed();
    }
}

/// Checks that the machine has what the settings rely on.
fn check_hardware(
    settings: &Settings,
    raft: &raft::Config,
    hardware: &Hardware,
) -> Result<(), Stop> {
    if raft.lease_reads && !(hardware.has_continuous_clock || settings.has_continuous_clock) {
        return Err(Stop::Settings(CLOCK_MAY_STOP.into()));
    }
    if settings.is_secure && hardware.link_key.is_none() {
        return Err(Stop::Settings(NO_KEY.into()));
    }
    Ok(())
}

/// Creates the durable log on the disk, beside the partitions of the services.
fn open_disk(settings: &Settings, hardware: &Hardware) -> Result<Store, Stop> {
    let config = store::Config {
        cluster: settings.cluster,
        node: settings.id,
        capacity_sectors: hardware.disk_sectors,
        wanted_kinds: &[raft::Payload::CONFIGURATION],
        may_format: settings.may_format,
        has_snapshots: true,
        others: hardware.volumes.iter().map(|volume| volume.partition).collect(),
    };
    Store::new(config, hardware.blocks.clone()).map_err(|error| Stop::Disk(format!("{error}")))
}

/// The configuration of the replicated log.
fn configure_log(
    settings: &Settings,
    raft: raft::Config,
    hardware: &mut Hardware,
    memory: &MemoryPlan,
    probe: &Probe,
    prng: &mut Prng,
) -> replica::Config {
    let signers = hardware.identity.as_ref().map(|it| it.keyring.nodes());
    replica::Config {
        raft,
        beginning: settings.beginning.clone(),
        founding: settings.founding_rule(),
        ledger_group: LedgerGroup(signers.unwrap_or_default()),
        cluster: settings.cluster,
        seed: prng.next_u64(),
        nonce: u32::try_from(prng.between(1, u64::from(u32::MAX))).expect("it is below that"),
        admission_timeout: settings.admission_timeout,
        holds_formats: settings.holds_formats,
        signed: if hardware.identity.is_some() { Signed::Unknown } else { Signed::Known(None) },
        snapshot_entries: settings.snapshot_entries,
        data_bytes: memory.data_bytes() as u64,
        supported_settings: |data, snapshot| {
            kv::machine::supported_settings(VERSION, data, snapshot)
        },
        new_validator: || Box::new(Validator::default()),
        secrets: hardware.link_key.clone().map(|key| net::links::Secrets {
            key,
            random: hardware.random.fork(),
            accepts_clear: settings.accepts_clear_links,
        }),
        mtu: settings.mtu.into(),
        links_bytes: memory.links,
        faults: Faults::default(),
        probe: probe.clone(),
    }
}
