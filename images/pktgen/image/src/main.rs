//! The image of the packet generator: a NIC, a console, and a worker of the library `pktgen`.
#![no_std]
#![no_main]

extern crate alloc;

mod terminal;
mod workers;

use alloc::collections::VecDeque;
use core::fmt::{Display, Write};

use base::limits::packet_buffers;
use base::{Duration, Instant};
use net::device::{FrameDevice, Offloads};
use pktgen::nic::Nic;
use pktgen::role::Role;
use pktgen::settings::{Offloading, Settings};
use pktgen::tcp::Tcp;
use pktgen::worker::Seed;
use pktgen::{BURST, Worker};
use platform::clock::Clock;
use platform::devices::{self, DiscoveryError};
use platform::idle::Idle;
use platform::interrupts::Interrupts;
use platform::pci::ConfigurationPorts;
use platform::power::{self, Exit};
use platform::serial::Serial;
use platform::{boot, entropy, memory};
use pool::{LARGE_BUFFER_BYTES, PAGE_BYTES, Pool, Region};
use virtio::VirtioNet;
use virtio::net::{Checksum, LinkState, NetConfig, Outgoing};
use virtio::queue::RingFormat;
use virtio::transport::{DeviceType, Transport};

use crate::terminal::Terminal;

/// Number of buffers for segments of 64 KiB: they take the memory accessible to devices that is left, minus
/// the rings.
const LARGE_BUFFERS: usize = 56;
/// This many large buffers are for receiving, so that received segments do not have to be reassembled.
const LARGE_RECEIVE_BUFFERS: u16 = 36;
/// During traffic, the console is served in one of this many turns.
const ITERATIONS_BETWEEN_KEYS: u32 = 1024;
/// Interval for checking whether the NIC needs a reset, and for flushing the TLB.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Called by the kernel on its first task.
#[unsafe(no_mangle)]
extern "C" fn main(_argc: i32, _argv: *const *const u8, _env: *const *const u8) {
    // SAFETY: this is the first task, and this its first statement.
    let mut interrupts = unsafe { Interrupts::install() };
    let clock = Clock::new();
    let mut arena = memory::take_arena();
    let line = boot::command_line().unwrap_or_default();
    let settings = Settings::parse(line).unwrap_or_else(|word| refuse(&word));
    match ConfigurationPorts::take() {
        Some(ports) => {
            let mut first = None;
            let found = devices::on_pci(ports, &mut interrupts, |kind, device| {
                keep_nic(kind, device, &mut first)
            });
            if found.is_ok() && settings.offloading == Offloading::None {
                workers::start_several(&mut first, settings.ring_size, &mut arena);
            }
            start(found.map(drop), first, settings, &mut arena, clock)
        }
        None => {
            let mut first = None;
            let found = devices::on_board(line, &mut interrupts, |kind, device| {
                keep_nic(kind, device, &mut first)
            });
            start(found.map(drop), first, settings, &mut arena, clock)
        }
    }
}

/// The first NIC is measured.
fn keep_nic<T>(kind: DeviceType, device: T, first: &mut Option<T>) -> Result<(), DiscoveryError> {
    if kind == DeviceType::Network && first.is_none() {
        *first = Some(device);
    }
    Ok(())
}

/// The buffer pools.
struct Pools {
    settings: Settings,
    packets: Pool,
    templates: Pool,
    /// For segments of 64 KiB, if TCP uses offloads.
    large: Option<Pool>,
}

impl Pools {
    fn cut(arena: &mut Option<Region>, settings: Settings) -> Pools {
        let mut pool = |buffers, bytes| cut_pool(arena, buffers, bytes);
        // The same number as for a node.
        let buffers = packet_buffers(settings.ring_size);
        Pools {
            settings,
            packets: pool(buffers, PAGE_BYTES),
            templates: pool(buffers, PAGE_BYTES),
            large: (settings.offloading != Offloading::None)
                .then(|| pool(LARGE_BUFFERS, LARGE_BUFFER_BYTES)),
        }
    }

    /// The configuration of the NIC, and the pool for its receive buffers.
    fn nic(&self) -> (NetConfig, &Pool) {
        let Settings { offloading, ring_size: queue_size_max } = self.settings;
        let (receive_buffers, pool) = match (offloading, &self.large) {
            (Offloading::All, Some(large)) => (LARGE_RECEIVE_BUFFERS, large),
            _ => (queue_size_max, &self.packets),
        };
        (NetConfig { queue_size_max, receive_buffers, offloads: offloading.wanted() }, pool)
    }

    /// The TCP/IP stack of this NIC.
    fn tcp<T: Transport>(&self, nic: &VirtioNet<T>, now: Instant) -> Tcp {
        let offered = nic.offloads().offered;
        let Settings { offloading, .. } = self.settings;
        let is_large = offloading == Offloading::All;
        let offloads = self.large.clone().map(|large| {
            let wanted = offloading.wanted();
            Offloads::new(offered, wanted, self.packets.clone(), large, is_large)
        });
        let device = FrameDevice::new(self.packets.clone(), nic.mtu().into(), offloads);
        Tcp::new(nic.mac().0, device, random()[0], now)
    }
}

fn cut_pool(arena: &mut Option<Region>, buffers: usize, bytes: usize) -> Pool {
    match devices::cut(arena, buffers * bytes) {
        Some(region) => Pool::new(region, bytes),
        None => refuse(&"not enough memory: give the machine 64 MiB, or 128 MiB for long rings"),
    }
}

fn start<T: Transport>(
    found: Result<(), DiscoveryError>,
    nic: Option<T>,
    settings: Settings,
    arena: &mut Option<Region>,
    clock: Clock,
) -> ! {
    if let Err(error) = found {
        refuse(&error);
    }
    let Some(nic) = nic else { refuse(&"no virtio network card found; attach one") };
    let pools = Pools::cut(arena, settings);
    let (config, pool) = pools.nic();
    let nic = VirtioNet::new(nic, config, pool.clone(), |bytes| devices::cut(arena, bytes));
    match nic {
        Ok(nic) => run(nic, &pools, clock),
        Err(error) => refuse(&error),
    }
}

fn random() -> entropy::Seed {
    entropy::gather(None).unwrap_or_else(|| refuse(&"the processor has neither RDSEED nor RDRAND"))
}

/// Random, so that it differs from that of an earlier worker with the same address.
fn seed() -> Seed {
    let [_, run, hash_key @ ..] = random();
    Seed { run: run as u32, hash_key }
}

/// Passes received frames to the worker. Without offloads the NIC returns plain frames, which is faster.
fn receive<T: Transport>(
    nic: &mut VirtioNet<T>,
    worker: &mut Worker,
    offloading: Offloading,
    now: Instant,
) -> usize {
    match offloading {
        Offloading::None if worker.role() == Role::Forwarder => forward(nic, worker),
        Offloading::None => nic.receive_burst(BURST, |frame| worker.handle_frame(frame, now)),
        Offloading::Checksums | Offloading::All => nic.receive_packets(BURST, |packet| {
            let is_verified = packet.checksum != Checksum::Unknown;
            worker.handle_packet(packet.frames, is_verified, now);
        }),
    }
}

/// A function of its own, so that its loop has all registers: QEMU translates each access to the stack into
/// ten instructions.
#[inline(never)]
fn forward<T: Transport>(nic: &mut VirtioNet<T>, worker: &mut Worker) -> usize {
    nic.receive_burst(BURST, |frame| worker.forward(frame))
}

/// Transmits the frames of the worker, and then those of TCP.
fn send<T: Transport>(
    nic: &mut VirtioNet<T>,
    worker: &mut Worker,
    waiting: &mut VecDeque<Outgoing>,
) -> usize {
    let sent = nic.send_burst(worker.outgoing());
    while waiting.len() < BURST {
        let Some(outgoing) = worker.poll_tcp() else { break };
        waiting.push_back(outgoing);
    }
    if waiting.is_empty() { sent } else { sent + nic.send_packets(waiting) }
}

/// The main loop: receives a burst, processes it, and transmits a burst; sleeps when there is nothing to do.
fn run<T: Transport>(mut nic: VirtioNet<T>, pools: &Pools, clock: Clock) -> ! {
    let tcp = pools.tcp(&nic, clock.now());
    let (packets, templates) = (pools.packets.clone(), pools.templates.clone());
    let mut worker = Worker::new(nic.mac().0, packets, templates, tcp, seed());
    let mut link = nic.check_link();
    let mut waiting = VecDeque::with_capacity(BURST);
    let mut terminal = Terminal::new(&format_args!("network card {}", nic.mac()));
    let mut idle = Idle::new(clock);
    let mut iterations = 0_u32;
    let mut check_at = clock.now() + CHECK_EVERY;
    loop {
        iterations = iterations.wrapping_add(1);
        let now = clock.now();
        let received = receive(&mut nic, &mut worker, pools.settings.offloading, now);
        if worker.is_short_of_buffers() {
            // The next burst needs the buffers of transmitted frames.
            nic.reclaim();
        }
        worker.poll(now);
        let sent = send(&mut nic, &mut worker, &mut waiting);
        let moved = received.max(sent);
        if moved > 0 {
            let end = clock.now();
            worker.record_iteration(moved, end.since(now), end);
        }
        let is_awake = worker.is_awake(now);
        if is_awake && !iterations.is_multiple_of(ITERATIONS_BETWEEN_KEYS) {
            continue;
        }
        worker.set_nic(nic_status(&nic, link));
        let is_console_quiet = terminal.serve(&mut worker, clock);
        if now >= check_at {
            check_at = now + CHECK_EVERY;
            if is_awake {
                // Every buffer is a page of its own, which is more than QEMU's TLB initially holds.
                memory::flush_translations();
            }
            link = nic.check_link();
            if let Some(fault) = nic.fault() {
                refuse(&fault);
            }
        }
        if !is_awake && is_console_quiet && !nic.arm_interrupts() {
            let due = [worker.poll_timeout(now), terminal.poll_timeout(now), Some(check_at)];
            idle.wait(Instant::earliest(due));
            nic.disarm_interrupts();
        }
    }
}

/// The status of the NIC for the worker.
fn nic_status<T: Transport>(nic: &VirtioNet<T>, link: LinkState) -> Nic {
    Nic {
        statistics: nic.statistics(),
        is_link_up: Some(link == LinkState::Up),
        is_packed: Some(nic.ring_format() == RingFormat::Packed),
    }
}

/// Reports in one line why the worker does not run, and stops the machine.
fn refuse(reason: &dyn Display) -> ! {
    // Errors are ignored: there is nobody left to report them to.
    let _ = writeln!(Serial::new(), "pktgen: {reason}");
    power::exit(Exit::Device)
}
