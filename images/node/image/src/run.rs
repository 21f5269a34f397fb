//! The event loop of the node. A single thread receives input, processes it to completion and sends the
//! output. Then containers get a slice; when there is nothing to do, it halts the processor.

use alloc::collections::VecDeque;
use core::mem::ManuallyDrop;

use base::limits::{CLUSTER_NODES_MAX, CLUSTER_TRANSMIT_FRAMES_MAX, OUTSIDE_TRANSMIT_FRAMES_MAX};
use base::{Duration, Instant};
use block::BlockRequest;
use node::{MachineReport, Nic, NicReport, Node, Output, Stop};
use platform::buttons::Button;
use platform::clock::{self, Clock};
use platform::idle::Idle;
use platform::interrupts;
use platform::{heap, memory};
use pool::Frame;
use virtio::VirtioNet;
use virtio::transport::Transport;

use crate::devices::Devices;
use crate::moment::Moment;
use crate::overseer::Overseer;
use crate::terminal::Terminal;
use crate::workers::Workers;

/// Maximum number of frames received from a NIC per iteration. Clients work on the first answers while the
/// node reads on; with larger batches, they and the node would take turns at waiting.
const BURST: usize = 32;
/// Replaces [`BURST`] while iterations are long, as on a busy host. Only large batches make up for that.
const LARGE_BURST: usize = 64;
/// Batches stay large for this time after a long iteration.
const LARGE_BURST_FOR: Duration = Duration::from_secs(1);
/// Maximum number of frames of other nodes that are received per iteration. A leader that reads fewer answers
/// than it sends heartbeats falls further and further behind.
const PEER_FRAMES_MAX: usize = 4 * CLUSTER_NODES_MAX;
/// An iteration that takes longer than this is cut short, so that heartbeats get their turn.
const ITERATION_MAX: Duration = Duration::from_millis(10);
/// The time is checked after this many outputs.
const OUTPUTS_PER_CHECK: usize = 32;
/// Interval at which devices are checked for faults, and NICs for the state of their link, if they do not
/// signal changes themselves.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The check may wait this long for another reason to wake up.
const CHECK_SLACK: Duration = Duration::from_millis(100);
/// With more iterations than this between two checks, the node is under load.
const BUSY_ITERATIONS: u32 = 500;

/// Output that the devices have not accepted yet.
#[derive(Default)]
struct Waiting {
    cluster: VecDeque<Frame>,
    outside: VecDeque<Frame>,
    disk: VecDeque<BlockRequest>,
    /// What is added to the sectors of requests.
    first_sector: u64,
}

/// Runs the node until it stops.
#[inline(never)] // Its caller is optimised for size.
pub fn run<T: Transport>(
    mut node: ManuallyDrop<Node>,
    devices: &mut Devices<T>,
    clock: Clock,
    mut moment: Moment,
    loaded: Option<bootdisk::Start>,
) -> Stop {
    devices.workers.start(node.take_shards());
    memory::enlarge_translations();
    let mut idle = Idle::new(clock);
    let mut overseer = Overseer::new(loaded, &idle, clock.now());
    let mut terminal = Terminal::default();
    let mut waiting = Waiting { first_sector: devices.first_sector, ..Waiting::default() };
    let mut check_at = clock.now() + CHECK_EVERY;
    let mut wall_at = clock.now();
    let mut changes = interrupts::changes();
    let mut turns = 0_u32;
    let mut large_burst_until = clock.now();
    let mut due = Some(clock.now());
    // A client may ask before the first check.
    tell_of_machine(&mut node);
    loop {
        turns = turns.saturating_add(1);
        let mut now = clock.now();
        if now >= wall_at {
            now = read_wall_clock(&mut node, clock);
            wall_at = now + Node::WALL_CLOCK_EVERY;
        }
        moment.now = now;
        let burst = if now < large_burst_until { LARGE_BURST } else { BURST };
        let received = take_input(&mut node, devices, &mut terminal, burst, &mut moment);
        if let Some(stop) = moment.failure() {
            return stop;
        }
        let began = core::mem::replace(&mut now, moment.now);
        if due.is_some_and(|due| due <= now) {
            node.handle_deadline(now);
        }
        tell_room(&mut node, devices, &waiting);
        let is_late = || clock.now().since(began) > ITERATION_MAX;
        let workers = &mut devices.workers;
        let mut stop = take_output(&mut node, &mut waiting, &mut terminal, workers, is_late, now);
        // What shards have answered meanwhile would otherwise wait for a whole iteration.
        if stop.is_none() && workers.exchange_parcels(&mut node, &mut moment) {
            now = moment.now;
            stop = take_output(&mut node, &mut waiting, &mut terminal, workers, is_late, now);
        }
        devices.disk.follow(&node);
        if let Some(stop) = stop {
            terminal.finish();
            return stop;
        }
        let sent = give_output(&node, devices, &mut waiting);
        let has_console_work = terminal.send(&mut node);
        let took = clock.now().since(began);
        node.handle_iteration((received + sent) as u64, took);
        if took > ITERATION_MAX {
            large_burst_until = now + LARGE_BURST_FOR;
        }
        if now >= check_at || changes != interrupts::changes() || is_changed(devices) {
            check_at = now + CHECK_EVERY;
            changes = interrupts::changes();
            if let Some(stop) = check(devices) {
                return stop;
            }
            let button = devices.buttons.poll();
            if let Some(button) = button {
                node.handle_button(
                    if button == Button::Power { Stop::PowerOff } else { Stop::Restart },
                    now,
                );
            }
            overseer.look(&node, &idle, now);
            devices.disk.record(now);
            tell_of_machine(&mut node);
            tell_of_nics(&mut node, devices, now);
            if turns > BUSY_ITERATIONS {
                memory::flush_translations();
            }
            turns = 0;
            if button.is_some() {
                continue;
            }
        }
        due = node.poll_deadline(now);
        if node.wants_slice() {
            // It is no part of the iteration, so a program cannot delay output.
            let elapsed = || clock.now().since(began + took);
            node.run_slice(&elapsed, &|| has_input(devices), took, due, now);
            node.handle_iteration(0, elapsed());
            continue;
        }
        if took > ITERATION_MAX || has_console_work || has_input(devices) {
            continue;
        }
        let console_at = terminal.poll_timeout(now);
        let next = Instant::earliest([due, console_at, Some(check_at + CHECK_SLACK)]);
        if next.is_some_and(|next| next > now) {
            rest(devices, &mut idle, next);
        }
    }
}

/// Tells the node what the real-time clock shows. Returns the time after the reading, so that the date is
/// never ahead.
#[optimize(size)]
#[inline(never)]
fn read_wall_clock(node: &mut Node, clock: Clock) -> Instant {
    let (reading, now) = (clock::unix_seconds(), clock.now());
    if let Some(unix_seconds) = reading {
        node.handle_wall_clock(unix_seconds, now);
    }
    now
}

/// Halts until a device has input, but no longer than until `deadline`. Interrupts are only enabled here:
/// while there is work, and whenever it is finished, checking the rings in memory is sufficient, and an
/// unneeded interrupt would end the next halt.
fn rest<T: Transport>(devices: &mut Devices<T>, idle: &mut Idle, deadline: Option<Instant>) {
    if !arm(devices) {
        idle.wait(deadline);
    }
    disarm(devices);
}

/// Processes new input, with about `burst` frames of clients from each NIC. Returns the number of frames.
fn take_input<T: Transport>(
    node: &mut Node,
    devices: &mut Devices<T>,
    terminal: &mut Terminal,
    burst: usize,
    moment: &mut Moment,
) -> usize {
    let mut receive = |node: &mut Node, name, nic: &mut VirtioNet<T>| {
        nic.receive_burst(burst, |frame| {
            let now = moment.of_input(node);
            node.handle_frame(name, frame, now);
        })
    };
    let (before, mut frames) = (node.frames_from_peers(), 0);
    loop {
        let received = receive(node, Nic::Cluster, &mut devices.cluster);
        frames += received;
        let of_peers = node.frames_from_peers().saturating_sub(before) as usize;
        if received < burst || frames >= of_peers + burst || of_peers >= PEER_FRAMES_MAX {
            break;
        }
    }
    if let Some(outside) = &mut devices.outside {
        frames += receive(node, Nic::Outside, outside);
    }
    while let Some(mut completion) = devices.disk.poll() {
        completion.operation = completion.operation.shifted(devices.first_sector.wrapping_neg());
        node.handle_completion(completion, moment.now);
    }
    devices.workers.exchange_parcels(node, moment);
    devices.workers.return_jobs(node, moment.now);
    let typed = terminal.receive(node);
    // Also without input, so that a doubt is settled by the next heartbeat rather than by a read.
    let now = moment.of_input(node);
    if !typed.is_empty() {
        // The input may be a command that shows these statistics.
        tell_of_machine(node);
        tell_of_nics(node, devices, now);
        node.handle_console(typed, now);
    }
    frames
}

/// Lets the node work until it rests or the iteration `is_late`, and queues all that it has produced by then.
/// Returns why it stops, if it does.
fn take_output(
    node: &mut Node,
    waiting: &mut Waiting,
    terminal: &mut Terminal,
    workers: &mut Workers,
    is_late: impl Fn() -> bool,
    now: Instant,
) -> Option<Stop> {
    let (mut outputs, mut is_cut_short) = (0, false);
    loop {
        let output = if is_cut_short { node.next_output(now) } else { node.poll_output(now) };
        match output? {
            Output::Transmit(Nic::Cluster, frame) => waiting.cluster.push_back(frame),
            Output::Transmit(Nic::Outside, frame) => waiting.outside.push_back(frame),
            Output::Disk(mut request) => {
                request.operation = request.operation.shifted(waiting.first_sector);
                waiting.disk.push_back(request);
            }
            Output::Job(processor, job) => workers.lend(processor, job),
            Output::Parcel(processor, parcel) => workers.send(processor, parcel),
            Output::Console(bytes) => terminal.queue(&bytes),
            // Only the simulator makes such requests.
            Output::Answer(..) => {}
            Output::Stop(stop) => return Some(stop),
        }
        outputs += 1;
        is_cut_short |= outputs % OUTPUTS_PER_CHECK == 0 && is_late();
    }
}

/// Tells the node how many frames each NIC accepts now. Buffers of sent frames are reclaimed first, before
/// the pool runs out.
fn tell_room<T: Transport>(node: &mut Node, devices: &mut Devices<T>, waiting: &Waiting) {
    let mut tell = |name, nic: &mut VirtioNet<T>, frames_max: usize, waiting: usize| {
        nic.reclaim();
        let taken = usize::from(nic.in_flight()) + waiting;
        node.handle_room(name, frames_max.saturating_sub(taken));
    };
    let waits = waiting.cluster.len();
    tell(Nic::Cluster, &mut devices.cluster, CLUSTER_TRANSMIT_FRAMES_MAX, waits);
    if let Some(outside) = &mut devices.outside {
        tell(Nic::Outside, outside, OUTSIDE_TRANSMIT_FRAMES_MAX, waiting.outside.len());
    }
}

/// Passes the heap and interrupt statistics to the node.
fn tell_of_machine(node: &mut Node) {
    let (device_interrupts, timer_interrupts) = interrupts::counts();
    let heap::Status { in_use, peak, capacity } = heap::status();
    let heap::Contention { waited, standby_allocations } = heap::contention();
    node.handle_machine(MachineReport {
        heap_bytes: in_use as u64,
        heap_peak_bytes: peak as u64,
        heap_capacity_bytes: capacity as u64,
        heap_wait: Duration::from_nanos(waited.as_nanos() as u64),
        heap_standby_allocations: standby_allocations,
        device_interrupts,
        timer_interrupts,
    });
}

#[optimize(size)]
fn tell_of_nics<T: Transport>(node: &mut Node, devices: &Devices<T>, now: Instant) {
    let report =
        |nic: &VirtioNet<T>| NicReport { statistics: nic.statistics(), offloads: nic.offloads() };
    node.handle_nic(Nic::Cluster, report(&devices.cluster), now);
    if let Some(outside) = &devices.outside {
        node.handle_nic(Nic::Outside, report(outside), now);
    }
}

/// Passes output to the devices, as much as they accept. Returns the number of frames sent.
fn give_output<T: Transport>(
    node: &Node,
    devices: &mut Devices<T>,
    waiting: &mut Waiting,
) -> usize {
    devices.workers.flush();
    devices.disk.driver().submit_burst(&mut waiting.disk);
    let mut sent =
        send(&mut devices.cluster, &mut waiting.cluster, node.is_congested(Nic::Cluster));
    if let Some(outside) = &mut devices.outside {
        sent += send(outside, &mut waiting.outside, node.is_congested(Nic::Outside));
    }
    sent
}

fn send<T: Transport>(
    nic: &mut VirtioNet<T>,
    frames: &mut VecDeque<Frame>,
    is_congested: bool,
) -> usize {
    let sent = if frames.is_empty() { 0 } else { nic.send_burst(frames) };
    if is_congested {
        nic.await_departures();
    }
    sent
}

/// Whether a device has input. This reads no device registers, and does not enable interrupts.
fn has_input<T: Transport>(devices: &Devices<T>) -> bool {
    let outside = devices.outside.as_ref().is_some_and(VirtioNet::has_input);
    devices.cluster.has_input()
        || outside
        || devices.disk.driver().has_completions()
        || devices.workers.has_input()
}

/// Enables interrupts, then checks once more: returns whether there is input.
fn arm<T: Transport>(devices: &mut Devices<T>) -> bool {
    let cluster = devices.cluster.arm_interrupts();
    let outside = devices.outside.as_mut().is_some_and(VirtioNet::arm_interrupts);
    let disk = devices.disk.driver().arm_interrupts();
    cluster || outside || disk || devices.workers.arm()
}

fn disarm<T: Transport>(devices: &mut Devices<T>) {
    devices.cluster.disarm_interrupts();
    if let Some(outside) = &mut devices.outside {
        outside.disarm_interrupts();
    }
    devices.disk.driver().disarm_interrupts();
    devices.workers.disarm();
}

/// Whether a NIC has signalled a change by its configuration interrupt.
fn is_changed<T: Transport>(devices: &Devices<T>) -> bool {
    devices.cluster.is_changed() || devices.outside.as_ref().is_some_and(VirtioNet::is_changed)
}

/// Stops the node if a device has failed: the cluster works better without it.
fn check<T: Transport>(devices: &mut Devices<T>) -> Option<Stop> {
    devices.cluster.check_link();
    if let Some(outside) = &mut devices.outside {
        outside.check_link();
    }
    devices.disk.driver().check_device();
    let outside = devices.outside.as_ref().and_then(VirtioNet::fault);
    let nic = devices.cluster.fault().or(outside);
    let nic = nic.map(|fault| Stop::Device(alloc::format!("a NIC failed: {fault}")));
    let disk = devices.disk.driver().fault();
    disk.map(|fault| Stop::Device(alloc::format!("the disk failed: {fault}"))).or(nic)
}
