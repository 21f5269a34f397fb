//! The machines, the network between them, and the queue of what happens next. Time is in milliseconds.

use std::collections::BTreeMap;

use base::Prng;
use crypto::Digest;

use super::log::Log;
use super::machine::Machine;
use super::programs::Signal;
use crate::{Epoch, Name, NodeKey, Ticket};

/// What a machine is told. It waits while the machine is paused, and is lost if the machine restarts.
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
pub(super) enum Happening {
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
    /// Since when each replica that should run does not, by its first epoch.
    pub(super) stalls: BTreeMap<Epoch, u64>,
    /// The most that CPU was ever oversubscribed. A machine may not know yet that this has ended.
    pub(super) cpu_percent_max: u16,
    pub(super) tally: BTreeMap<&'static str, u64>,
    pub(super) is_verbose: bool,
    queue: BTreeMap<(u64, u64), Happening>,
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
            stalls: BTreeMap::new(),
            cpu_percent_max: 100,
            tally: BTreeMap::new(),
            is_verbose: std::env::var_os("SCHED_LOG").is_some(),
            queue: BTreeMap::new(),
            serial: 0,
        };
        (0..size).for_each(|machine| world.boot(machine));
        world.schedule(0, Happening::Heartbeat);
        world
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_insert(0) += 1;
    }

    pub(super) fn note(&self, text: std::fmt::Arguments<'_>) {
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

    pub(super) fn schedule(&mut self, delay: u64, happening: Happening) {
        let serial = self.next_serial();
        self.queue.insert((self.now + delay, serial), happening);
    }

    pub(super) fn tell(&mut self, machine: usize, delay: u64, input: Input) {
        let boot = self.machines[machine].boot;
        self.schedule(delay, Happening::Input { machine, boot, input });
    }

    pub(super) fn delay(&mut self) -> u64 {
        let longest = if self.is_noisy && self.prng.chance(1, 8) { 3_000 } else { 5 };
        self.prng.between(1, longest)
    }

    pub(super) fn transmit(&mut self, from: usize, to: usize, input: Input) {
        let [sender, receiver] = [from, to].map(|index| &self.machines[index]);
        let is_cut = sender.is_cut_off != receiver.is_cut_off || sender.is_mute;
        if is_cut || (self.is_noisy && self.prng.chance(1, 5)) {
            return self.count("lost message");
        }
        for _ in 0..1 + u8::from(self.is_noisy && self.prng.chance(1, 5)) {
            let delay = self.delay();
            self.tell(to, delay, input.clone());
        }
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        let end = self.now + millis;
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let happening;
            ((self.now, _), happening) = next.remove_entry();
            match happening {
                Happening::Input { machine, boot, input } => self.deliver(machine, boot, input),
                Happening::Commit { .. } => self.try_commit(happening),
                Happening::Heartbeat => self.heartbeat(),
                Happening::Strike { machine } => self.strike(machine),
                Happening::Recover { machine } => self.recover(machine),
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
