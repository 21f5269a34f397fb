//! The bootable image of a node: finds the machine's devices, creates the node, and runs it. The node itself
//! is in the library `node`; this crate only deals with hardware.
#![no_std]
#![no_main]
#![feature(optimize_attribute)] // For code that runs once.

extern crate alloc;

mod devices;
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
use store::{Kind, Table};
use virtio::transport::Transport;

use block::{BlockDevice, BlockRequest, Operation, SECTOR_BYTES};
use devices::{DeviceError, Devices};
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
        // Informational only, so errors on the serial port are ignored.
        let _ = writeln!(
            Serial::new(),
            "coterie: {mib} MiB of memory lie above 4 GiB and are not used"
        );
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
            let found = devices::on_pci(ports, &mut interrupts, &mut arena, &packets, &settings);
            memory::give_rest_to_heap(arena);
            start(found, settings, (packets, blocks, volumes), identity, clock)
        }
        None => {
            let line = boot::command_line().unwrap_or_default();
            let found = devices::on_board(line, &mut interrupts, &mut arena, &packets, &settings);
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
    found: Result<Devices<T>, DeviceError>,
    mut settings: Settings,
    (packets, blocks, volumes): (Pool, Pool, Vec<(Kind, Pool)>),
    identity: Option<Identity>,
    clock: Clock,
) -> ! {
    let mut devices = found.unwrap_or_else(|error| refuse(Exit::Device, &error));
    settings.wall_ms = settings.wall_ms.max(clock::unix_seconds().unwrap_or(0) * 1_000);
    let raft = settings.consensus();
    let all_sectors = devices.disk.capacity_sectors();
    let front = read_front(&mut devices.disk, &blocks);

    let hardware = Hardware {
        identity,
        packets,
        blocks,
        memory_bytes: platform::heap::capacity(),
        volumes: Vec::new(),
        disk_sectors: all_sectors,
        has_continuous_clock: clock.is_continuous(),
        entropy: u128::from(entropy::random_u64()) << 64 | u128::from(entropy::random_u64()),
        instruments: Some(INSTRUMENTS),
    };
    let hardware = hardware.with_volumes(&front, &volumes);
    let moment = Moment::new(clock, raft.lease_reads);
    let node = Node::new(settings, raft, hardware, entropy::random_u64(), clock.now());
    // The node is never dropped, because the machine stops with it: the code to free its memory would be a
    // fortieth of the image.
    let stop = match node.map(ManuallyDrop::new) {
        Ok(node) => run::run(node, devices, clock, moment),
        Err(stop) => stop,
    };
    match stop {
        Stop::PowerOff => power::exit(Exit::PowerOff),
        Stop::Restart => power::reset(),
        Stop::Disk(reason) => refuse(Exit::Disk, &reason),
        Stop::Device(reason) => refuse(Exit::Device, &reason),
        Stop::Settings(reason) => refuse(Exit::Settings, &reason),
    }
}

/// Reads the first sectors of the disk, which contain the partition table. This blocks, because nothing else
/// is running yet.
fn read_front(disk: &mut impl BlockDevice, blocks: &Pool) -> Vec<u8> {
    let operation = Operation::Read { sector: 0, sectors: Table::FRONT_SECTORS as u32 };
    let request = BlockRequest { tag: 0, operation, buffer: blocks.allocate() };
    if disk.submit(request).is_err() {
        refuse(Exit::Device, &"the disk takes no requests");
    }
    let ended = loop {
        match disk.poll() {
            Some(ended) => break ended,
            None => core::hint::spin_loop(),
        }
    };
    match (ended.result, ended.buffer) {
        (Ok(()), Some(buffer)) => buffer[..Table::FRONT_SECTORS as usize * SECTOR_BYTES].to_vec(),
        (Err(error), _) => refuse(Exit::Disk, &error),
        (Ok(()), None) => refuse(Exit::Disk, &"the disk has kept a buffer"),
    }
}

/// Prints why the node cannot run, in one line, and stops the machine.
fn refuse(exit: Exit, reason: &dyn Display) -> ! {
    // Errors on the serial port are ignored: there is no other way to report them.
    let _ = writeln!(Serial::new(), "coterie: {reason}");
    power::exit(exit)
}
