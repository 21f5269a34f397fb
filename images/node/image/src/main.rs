//! The bootable image of a node: finds the machine's devices, creates the node, and runs it. The node itself
//! is in the library `node`; this crate only deals with hardware.
#![no_std]
#![no_main]
#![feature(optimize_attribute)] // For code that runs once.

extern crate alloc;

mod devices;
mod disks;
mod moment;
mod run;
mod terminal;

use alloc::vec::Vec;
use core::fmt::{Display, Write};
use core::mem::ManuallyDrop;

use base::limits::{RING_SIZE_MAX, packet_buffers};
use node::{Hardware, Identity, Instruments, Node};
use node::{Settings, SettingsError, Stop};
use platform::clock::{self, Clock};
use platform::interrupts::Interrupts;
use platform::pci::ConfigurationPorts;
use platform::power::{self, Exit};
use platform::serial::Serial;
use platform::{backtrace, boot, entropy, firmware, memory};
use pool::{PAGE_BYTES, Pool};
use store::Kind;
use virtio::transport::Transport;

use block::BlockDevice;
use devices::{DeviceError, Finder, Found};
use moment::Moment;

const _: () = assert!(RING_SIZE_MAX <= virtio::queue::SIZE_MAX);

/// Number and size of the disk buffers. They are large enough that a batch takes only a few requests.
const BLOCK_BUFFERS: usize = 24;
const BLOCK_BUFFER_BYTES: usize = 64 * 1024;
/// Machines of up to 64 MiB have fewer, which leaves another MiB for their data. Before the devices have
/// returned their unused memory, their heap is below this size.
const SMALL_BLOCK_BUFFERS: usize = 8;
const SMALL_HEAP_BYTES: usize = 48 << 20;

/// The firmware configuration file in which the hypervisor provides the node's keys. Hypervisors without
/// such files pass them as the initial RAM disk.
const KEYS_FILE: &str = "opt/coterie/keys";

const NO_ENTROPY: &str = "there is no source of random numbers: add a virtio-rng device, or choose a type \
                          of processor with RDRAND";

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
    let clock = Clock::new();
    let settings = boot::command_line()
        .ok_or(SettingsError::Unreadable)
        .and_then(Settings::parse)
        .unwrap_or_else(|error| refuse(Exit::Settings, &error));
    if let mib @ 1.. = boot::unused_memory_bytes() >> 20 {
        note(&format_args!("{mib} MiB of memory are not used: a node uses at most 64 GiB"));
    }
    let mut arena = memory::take_arena();
    let mut pool = |buffers: usize, buffer_bytes: usize| {
        let region = platform::devices::cut(&mut arena, buffers * buffer_bytes);
        region.map(|region| Pool::new(region, buffer_bytes))
    };
    let identity = identity(&settings);

    let is_small = platform::heap::capacity() < SMALL_HEAP_BYTES;
    let (Some(packets), Some(blocks), Some(volumes)) = (
        // 512 packet buffers of one page each, and more for longer rings.
        pool(packet_buffers(settings.ring_size), PAGE_BYTES),
        pool(if is_small { SMALL_BLOCK_BUFFERS } else { BLOCK_BUFFERS }, BLOCK_BUFFER_BYTES),
        Hardware::volume_buffers(identity.is_some())
            .map(|it| Some((it.kind, pool(it.buffers, it.buffer_bytes)?)))
            .collect::<Option<Vec<_>>>(),
    ) else {
        refuse(Exit::Device, &"the machine has too little memory: give it 32 MiB or more")
    };

    match ConfigurationPorts::take() {
        Some(ports) => {
            let found = Finder::new(&mut arena, &packets, &blocks, &settings)
                .on_pci(ports, &mut interrupts);
            memory::give_rest_to_heap(arena);
            start(found, settings, (packets, blocks, volumes), identity, clock)
        }
        None => {
            let line = boot::command_line().unwrap_or_default();
            let found = Finder::new(&mut arena, &packets, &blocks, &settings)
                .on_board(line, &mut interrupts);
            memory::give_rest_to_heap(arena);
            start(found, settings, (packets, blocks, volumes), identity, clock)
        }
    }
}

/// The node's keys, if it has and uses some.
fn identity(settings: &Settings) -> Option<Identity> {
    if settings.signs == Some(false) {
        return None;
    }
    let mut file = [0; Identity::FILE_MAX_BYTES];
    let found = match firmware::read_file(KEYS_FILE, &mut file) {
        Ok(None) => boot::take_initrd(&mut file),
        found => found,
    };
    match found {
        Ok(Some(length)) => {
            let taken = Identity::take(settings.id, settings.cluster, &mut file[..length]);
            Some(taken.unwrap_or_else(|error| refuse(Exit::Settings, &error)))
        }
        Ok(None) if settings.signs == Some(true) => refuse(
            Exit::Settings,
            &"coterie.services names bft, and the hypervisor gives no keys for it",
        ),
        Ok(None) => None,
        Err(firmware::TooLong) => refuse(Exit::Settings, &"the file with the keys is too long"),
    }
}

/// Creates a node with these devices, and runs it until it stops.
#[optimize(size)]
fn start<T: Transport>(
    found: Result<Found<T>, DeviceError>,
    mut settings: Settings,
    (packets, blocks, volumes): (Pool, Pool, Vec<(Kind, Pool)>),
    identity: Option<Identity>,
    clock: Clock,
) -> ! {
    let Found { mut devices, front, seed } =
        found.unwrap_or_else(|error| refuse(Exit::Device, &error));
    let [seed, high, low, _] =
        entropy::gather(seed).unwrap_or_else(|| refuse(Exit::Device, &NO_ENTROPY));
    settings.mtu = settings.mtu.min(devices.cluster.mtu());
    settings.outside_mtu =
        devices.outside.iter().map(|nic| nic.mtu()).fold(settings.outside_mtu, u16::min);
    settings.wall_ms = settings.wall_ms.max(clock::unix_seconds().unwrap_or(0) * 1_000);
    let raft = settings.consensus();
    let all_sectors = devices.disk.capacity_sectors();

    let hardware = Hardware {
        identity,
        packets,
        blocks,
        memory_bytes: platform::heap::capacity(),
        volumes: Vec::new(),
        disk_sectors: all_sectors,
        has_continuous_clock: clock.is_continuous(),
        entropy: u128::from(high) << 64 | u128::from(low),
        instruments: Some(INSTRUMENTS),
    };
    let hardware = hardware.with_volumes(&front, &volumes);
    let moment = Moment::new(clock, raft.lease_reads);
    let node = Node::new(settings, raft, hardware, seed, clock.now());
    // The node is never dropped, because the machine stops with it: the code to free its memory would be a
    // fortieth of the image.
    let stop = match node.map(ManuallyDrop::new) {
        Ok(node) => run::run(node, &mut devices, clock, moment),
        Err(stop) => stop,
    };
    if let Stop::Disk(reason) | Stop::Device(reason) | Stop::Settings(reason) = &stop {
        note(reason);
    }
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
    let _ = writeln!(Serial::new(), "coterie: {text}");
}

/// Prints why the node cannot run, in one line, and stops the machine.
fn refuse(exit: Exit, reason: &dyn Display) -> ! {
    note(reason);
    power::exit(exit)
}
