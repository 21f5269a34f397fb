//! The machines, the network between them, and the queue of what happens next. Time is in milliseconds.

use std::collections::BTreeMap;

use base::{Instant, Prng};
use crypto::Digest;
use sched::{Epoch, Name, NodeKey, Ticket};
use simkit::{Conditions, Counts, Queue};

use super::log::Log;
use super::machine::Machine;
use super::programs::Signal;

/// Loss and duplication while the network is noisy.
const NOISY: Conditions =
    Conditions { loss_per_mille: 200, duplicate_per_mille: 200, ..Conditions::calm() };

/// An input of a machine. It waits while the machine is paused, and is lost if the machine restarts.
#[derive(Clone, Debug)]
pub(super) enum Input {
    Timeout,
    Message {
        from: NodeKey,
        message: Vec<u8>,
    },
    Leader(Option<usize>),
    /// Applies the log up to a length, and then tells the outcome for a ticket.
    Entries {
        length: usize,
        outcome: Option<(Ticket, bool)>,
    },
    Program {
        epoch: Epoch,
        signal: Signal,
    },
    Fetched {
        digest: Digest,
        from: usize,
    },
}

#[derive(Clone, Debug)]
pub(super) enum SimEvent {
    Input {
        machine: usize,
        boot: u64,
        input: Input,
    },
    /// A command tries to reach the log. Its proposer waits for the outcome until `deadline`.
    Commit {
        machine: usize,
        boot: u64,
        ticket: Option<Ticket>,
        command: Vec<u8>,
        deadline: u64,
    },
    Heartbeat,
    /// A fault in the midst of a migration.
    Strike {
        machine: usize,
    },
    Recover {
        machine: usize,
    },
}

pub(super) struct World {
    pub(super) prng: Prng,
    pub(super) now: u64,
    pub(super) machines: Vec<Machine>,
    pub(super) log: Log,
    /// Whether no fault is ever injected, and no program fails after it has been healthy for long.
    pub(super) is_calm: bool,
    /// Whether messages are lost, duplicated and delayed, and commands and fetches are unreliable.
    pub(super) is_noisy: bool,
    /// How many replicas of each container must serve.
    pub(super) floors: BTreeMap<Name, usize>,
    /// Whether faults are aimed at the steps of migrations.
    pub(super) is_hostile: bool,
    /// The number of messages that clients have had answered by each start of a program, wherever it was.
    pub(super) answers: BTreeMap<u64, u64>,
    /// How often the program of each run of a schedule has started, by the number of the run.
    pub(super) job_starts: BTreeMap<u32, u16>,
    /// Since when each replica that should run does not, by its first epoch.
    pub(super) stalls: BTreeMap<Epoch, u64>,
    /// The most that CPU was ever oversubscribed. A machine may not know yet that this has ended.
    pub(super) cpu_percent_max: u16,
    pub(super) counts: Counts<&'static str>,
    /// Whether a member lacks the extensions of the format.
    pub(super) has_old_member: bool,
    /// Whether images have large code, and the user restarts, scales and lets replicas keep running.
    pub(super) is_operated: bool,
    pub(super) is_verbose: bool,
    queue: Queue<SimEvent>,
    serial: u64,
}

impl World {
    pub(super) fn new(seed: u64, size: usize) -> World {
        let mut prng = Prng::new(seed);
        let mut world = World {
            machines: (0..size).map(|_| Machine::new(&mut prng)).collect(),
            prng,
            now: 0,
            log: Log::new(),
            is_calm: true,
            is_noisy: false,
            floors: BTreeMap::new(),
            is_hostile: false,
            answers: BTreeMap::new(),
            job_starts: BTreeMap::new(),
            stalls: BTreeMap::new(),
            cpu_percent_max: 100,
            has_old_member: false,
            is_operated: false,
            counts: Counts::default(),
            is_verbose: std::env::var_os("SIM_LOG").is_some(),
            queue: Queue::default(),
            serial: 0,
        };
        (0..size).for_each(|machine| world.boot(machine));
        world.schedule(0, SimEvent::Heartbeat);
        world
    }

    pub(super) fn count(&mut self, what: &'static str) {
        self.counts.increment(what);
    }

    pub(super) fn trace(&self, text: std::fmt::Arguments<'_>) {
        if self.is_verbose {
            println!("{:>7} {text}", self.now);
        }
    }

    pub(super) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.prng.below(self.machines.len() as u64) as usize
    }

    pub(super) fn schedule(&mut self, delay: u64, event: SimEvent) {
        self.queue.push(Instant::from_millis(self.now + delay), event);
    }

    pub(super) fn send_input(&mut self, machine: usize, delay: u64, input: Input) {
        let boot = self.machines[machine].boot;
        self.schedule(delay, SimEvent::Input { machine, boot, input });
    }

    pub(super) fn delay(&mut self) -> u64 {
        let longest = if self.is_noisy && self.prng.chance(1, 8) { 3_000 } else { 5 };
        self.prng.between(1, longest)
    }

    pub(super) fn transmit(&mut self, from: usize, to: usize, input: Input) {
        let [sender, receiver] = [from, to].map(|index| &self.machines[index]);
        let is_cut = sender.is_cut_off != receiver.is_cut_off || sender.is_mute;
        let copies = if self.is_noisy && !is_cut { NOISY.draw_copies(&mut self.prng) } else { 1 };
        if is_cut || copies == 0 {
            return self.count("lost message");
        }
        for _ in 0..copies {
            let delay = self.delay();
            self.send_input(to, delay, input.clone());
        }
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        let end = self.now + millis;
        while let Some((at, event)) = self.queue.pop(Instant::from_millis(end)) {
            self.now = at.as_millis();
            match event {
                SimEvent::Input { machine, boot, input } => self.deliver(machine, boot, input),
                SimEvent::Commit { .. } => self.try_commit(event),
                SimEvent::Heartbeat => self.heartbeat(),
                SimEvent::Strike { machine } => self.strike(machine),
                SimEvent::Recover { machine } => self.recover(machine),
            }
        }
        self.now = end;
    }
}

pub(super) fn key(machine: usize) -> NodeKey {
    NodeKey(machine as u16 + 1)
}

pub(super) fn index_of(node: NodeKey) -> usize {
    usize::from(node.0) - 1
}
