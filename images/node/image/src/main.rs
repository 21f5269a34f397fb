//! The bootable image of a node: finds the machine's devices, creates the node, and runs it. The node itself
//! is in the library `node`; this crate only deals with hardware.
#![no_std]
#![no_main]
#![feature(optimize_attribute)] // For code that runs once.

extern crate alloc;

mod configuration;
mod device_error;
mod devices;
mod disks;
mod features;
mod moment;
mod overseer;
mod queues;
mod recorder;
mod run;
mod shard;
mod terminal;
mod workers;

use alloc::vec::Vec;
use core::fmt::{Display, Write};
use core::mem::ManuallyDrop;

use base::limits::{RING_SIZE_MAX, packet_buffers};
use bootdisk::area::Ending;
use node::{Hardware, Instruments, Node, Random, Settings, Stop};
use platform::buttons::Buttons;
use platform::clock::{self, Clock};
use platform::entropy::Seed;
use platform::interrupts::Interrupts;
use platform::pci::ConfigurationPorts;
use platform::power::{self, Exit};
use platform::processors::{Processors, Unused};
use platform::screen::Everywhere;
use platform::{backtrace, boot, entropy, memory, trial};
use pool::{PAGE_BYTES, Pool, Region};
use virtio::InitError;
use virtio::transport::{Advice, Purpose, Unsupported};

use device_error::DeviceError;
use devices::{Devices, Finder};
use disks::{Controller, Survey};
use moment::Moment;
use queues::{Bus, Shards};
use recorder::{RecordedDisk, Recorder};
use workers::Workers;

const _: () = assert!(RING_SIZE_MAX <= virtio::queue::SIZE_MAX);

/// Number and size of the disk buffers. They are large enough that a batch takes only a few requests.
const BLOCK_BUFFERS: usize = 24;
const BLOCK_BUFFER_BYTES: usize = 64 * 1024;
/// Machines of up to 64 MiB have fewer, which leaves another MiB for their data. Before the devices have
/// returned their unused memory, their heap is below this size.
const SMALL_BLOCK_BUFFERS: usize = 8;
const SMALL_HEAP_BYTES: usize = 48 << 20;

const NO_ENTROPY: &str = "there is no source of random numbers: add a virtio-rng device, or choose a type \
                          of processor with RDRAND";

const NO_SETTINGS: &str = "there are no settings: attach a NoCloud volume or a config drive with user data \
    as a virtio or SCSI device, or make the disk with 'coterie disk-image --user-data'";

const INSTRUMENTS: Instruments = Instruments {
    clock: || Clock::new().now(),
    backtrace: |addresses| backtrace::capture(addresses),
};

/// The entry point, which the kernel calls in its first task.
#[unsafe(no_mangle)]
#[optimize(size)]
extern "C" fn main(_argc: i32, _argv: *const *const u8, _env: *const *const u8) {
    // SAFETY: this is the first statement of the first task.
    let mut interrupts = unsafe { Interrupts::install() };
    // SAFETY: this function never returns, and there is no other task.
    unsafe { backtrace::enable() };
    platform::instructions::choose();
    let line = boot::command_line().unwrap_or_default();
    let loaded = bootdisk::Start::of(line);
    if let Some(seconds) = loaded.and_then(|it| it.trial_seconds) {
        match trial::arm(seconds) {
            true => note(&format_args!("this image is on trial for {seconds} s")),
            false => {
                note(&"this image is on trial until the next start: the machine has no alarm clock")
            }
        }
    }
    if let mib @ 1.. = boot::unused_memory_bytes() >> 20 {
        note(&format_args!("{mib} MiB of memory are not used: a node uses at most 64 GiB"));
    }
    let mut arena = memory::take_arena();
    match ConfigurationPorts::take() {
        Some(ports) => {
            let mut finder = Finder::new(&mut arena);
            let result =
                platform::devices::on_pci(ports, &mut interrupts, |kind, it| finder.take(kind, it));
            let Finder { nics, disks, seed, .. } = finder;
            start((nics, disks, seed, or_refuse(result, &[])), arena, &interrupts, loaded)
        }
        None => {
            let mut finder = Finder::new(&mut arena);
            let result = platform::devices::on_board(line, &mut interrupts, |kind, it| {
                finder.take(kind, it)
            });
            let Finder { nics, disks, seed, .. } = finder;
            start((nics, disks, seed, or_refuse(result, &[])), arena, &interrupts, loaded)
        }
    }
}

/// The NICs, the disks and the random bits of a machine, and its devices without a driver.
type Found<T> = (Vec<T>, Vec<Result<Controller<T>, InitError>>, Option<Seed>, Vec<Unsupported>);

/// Stops the machine if there is an error. The message names the devices that may have caused it.
fn or_refuse<V>(result: Result<V, DeviceError>, unsupported: &[Unsupported]) -> V {
    result.unwrap_or_else(|error| match error.lack() {
        Some(lack) => refuse(Exit::Device, &format_args!("{error}{}", Advice(lack, unsupported))),
        None => refuse(Exit::Device, &error),
    })
}

/// Takes buffers that devices can access.
fn pool(arena: &mut Option<Region>, buffers: usize, buffer_bytes: usize) -> Pool {
    match platform::devices::cut(arena, buffers * buffer_bytes) {
        Some(region) => Pool::new(region, buffer_bytes),
        None => refuse(Exit::Device, &"the machine has too little memory: give it 48 MiB or more"),
    }
}

/// Reads the settings, and starts the devices for them.
#[optimize(size)]
fn equip<T: Bus>(
    (nics, disks, seed, unsupported): Found<T>,
    mut arena: Option<Region>,
    interrupts: &Interrupts,
    loaded: Option<bootdisk::Start>,
) -> (Settings, Hardware, Devices<T>, u64) {
    let is_small = platform::heap::capacity() < SMALL_HEAP_BYTES;
    let blocks = pool(
        &mut arena,
        if is_small { SMALL_BLOCK_BUFFERS } else { BLOCK_BUFFERS },
        BLOCK_BUFFER_BYTES,
    );
    let mut survey =
        Survey::of(disks, &blocks, &mut |bytes| platform::devices::cut(&mut arena, bytes));
    let Some(layers) = configuration::layers(&survey.user_data) else {
        // They may well be on a disk that is out of sight.
        or_refuse(survey.expect_bootable(), &unsupported);
        let advice = Advice(Purpose::Disks, &unsupported);
        refuse(Exit::Settings, &format_args!("{NO_SETTINGS}{advice}"))
    };
    let mut settings = configuration::settings(&layers);
    let link_key = configuration::link_key(&settings, &mut survey.user_data);
    let identity = configuration::identity(&settings, core::mem::take(&mut survey.user_data));
    // 512 packet buffers of one page each, and more for longer rings and for the frames of shards.
    let for_shards = if settings.shards > 1 { ::shard::Layout::BUFFERS } else { 0 };
    let packets = pool(&mut arena, packet_buffers(settings.ring_size) + for_shards, PAGE_BYTES);
    let volumes = Hardware::volume_buffers(identity.is_some());
    let volumes: Vec<_> =
        volumes.map(|it| (it.kind, pool(&mut arena, it.buffers, it.buffer_bytes))).collect();
    let log_buffer = pool(&mut arena, 1, Recorder::BUFFER_BYTES);
    let mut disk = survey.choose(&settings);
    let opened = disk
        .as_mut()
        .ok()
        .and_then(|it| it.open_area(&settings, layers, identity.is_some(), &blocks));
    let (mut area, tail) = opened.unzip();
    if let Some(area) = &mut area {
        configuration::apply_overrides(&mut settings, area);
    }
    let processors = start_processors(settings.processors_max);
    let mut shards = Shards::plan(settings.shards, processors);
    let nics = devices::start_nics(nics, &settings, &packets, shards.as_mut(), &mut arena);
    let (cluster, outside) = or_refuse(nics, &unsupported);
    let mut disk = or_refuse(disk, &unsupported);
    memory::give_rest_to_heap(arena);
    let (sharding, pools, pairs) =
        shards.map(|it| it.finish(&cluster, &packets)).unwrap_or_default();
    let bits = entropy::gather(seed).unwrap_or_else(|| refuse(Exit::Device, &NO_ENTROPY));
    let mut random = Random::new(core::array::from_fn(|at| bits[at / 8].to_le_bytes()[at % 8]));
    let seed = random.number() as u64;
    settings.mtu = settings.mtu.min(cluster.mtu());
    settings.wall_ms = settings.wall_ms.max(clock::unix_seconds().unwrap_or(0) * 1_000);
    let recorder = area.as_ref().zip(tail).map(|(area, tail)| {
        Recorder::new(tail, disk.first + area.first_sector, log_buffer, settings.wall_ms)
    });
    let hardware = Hardware {
        processors: processors.count(),
        sharding,
        identity,
        packets,
        blocks,
        memory_bytes: platform::heap::capacity() - processors.memory_bytes(),
        volumes: Vec::new(),
        disk_sectors: disk.sectors,
        boot: None,
        area,
        mac: cluster.mac().0,
        outside_mtu: outside.iter().map(|nic| nic.mtu()).fold(Settings::MTU_MAX, u16::min),
        has_continuous_clock: Clock::new().is_continuous(),
        link_key,
        random,
        fresh_bits,
        instruments: Some(INSTRUMENTS),
        sandboxes: Some(&platform::ring3::Ring3),
    };
    let mut hardware = hardware.with_volumes(&disk.front, &volumes);
    let partitions = &mut hardware.volumes.iter().map(|volume| volume.partition);
    hardware.boot = disk.prepare(partitions, &settings, &hardware.blocks, loaded);
    // New formats would keep the node from going back to the other image.
    settings.holds_formats |= hardware.boot.as_ref().is_some_and(|it| it.record.newest.is_some());
    let buttons = Buttons::enable(interrupts);
    let (first_sector, disk) = (disk.first, RecordedDisk::new(disk.driver, recorder));
    let workers = Workers::new(processors, &pools, pairs);
    (settings, hardware, Devices { cluster, outside, disk, first_sector, buttons, workers }, seed)
}

/// Starts at most so many processors, and says if the node has to do without some.
#[optimize(size)]
fn start_processors(limit: usize) -> Processors {
    let (processors, Unused { without_memory, silent }) = Processors::start(limit);
    if without_memory > 0 {
        note(&format_args!(
            "{without_memory} of the processors are not used: give the machine more memory"
        ));
    }
    if silent > 0 {
        note(&format_args!("{silent} of the processors are not used: they have not started"));
    }
    processors
}

/// The processor's random numbers if it has some, and its clock.
#[optimize(size)]
fn fresh_bits() -> Vec<u8> {
    let words = entropy::gather(None).into_iter().flatten().chain([Clock::new().now().as_nanos()]);
    words.flat_map(u64::to_le_bytes).collect()
}

/// Creates a node with these devices, and runs it until it stops.
#[optimize(size)]
fn start<T: Bus + 'static>(
    found: Found<T>,
    arena: Option<Region>,
    interrupts: &Interrupts,
    loaded: Option<bootdisk::Start>,
) -> ! {
    let (settings, hardware, mut devices, seed) = equip(found, arena, interrupts, loaded);
    // SAFETY: this is the first processor.
    unsafe { power::on_failure(devices.disk.failure_handler()) };
    let (raft, clock) = (settings.consensus(), Clock::new());
    let moment = Moment::new(clock, raft.lease_reads);
    let node = Node::new(settings, raft, hardware, seed, clock.now());
    // The node is never dropped, because the machine stops with it: the code to free its memory would be a
    // fortieth of the image.
    let stop = match node.map(ManuallyDrop::new) {
        Ok(node) => run::run(node, &mut devices, clock, moment, loaded),
        Err(stop) => stop,
    };
    devices.disk.finish(match &stop {
        Stop::PowerOff => Ending::Stopped(&"the node was powered off"),
        Stop::Restart => Ending::Stopped(&"the node was restarted"),
        Stop::Disk(reason) | Stop::Device(reason) | Stop::Settings(reason) => {
            note(reason);
            Ending::Failed(reason)
        }
    });
    // This resets them, which tells the switch at once. It comes second, because a device may take its time.
    drop(devices);
    match stop {
        Stop::PowerOff => power::exit(Exit::PowerOff),
        Stop::Restart => power::reset(),
        Stop::Disk(_) => power::exit(Exit::Disk),
        Stop::Device(_) => power::exit(Exit::Device),
        Stop::Settings(_) => power::exit(Exit::Settings),
    }
}

/// Prints a line, before the node has its log or after it has stopped.
fn note(text: &dyn Display) {
    // Errors on the serial port are ignored: there is no other way to report them.
    let _ = writeln!(Everywhere, "coterie: {text}");
}

/// Prints why the node cannot run, in one line, and stops the machine.
fn refuse(exit: Exit, reason: &dyn Display) -> ! {
    note(reason);
    power::exit(exit)
}
