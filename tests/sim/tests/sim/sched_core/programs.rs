//! Programs that do what their argument says, and count messages. A migration copies that count in rounds,
//! and freezes the program before the last one.

use std::collections::VecDeque;
use std::rc::Rc;

use sched::spec::RestartPolicy;
use sched::state::{Ending, Exit, Revision};
use sched::{Epoch, Event, NodeKey, ReplicaId, Scheduler};

use super::world::{Input, World, index_of};

/// A source repeats a round after this time, and gives up after that one.
const REPEAT_AFTER: u64 = 100;
const GIVE_UP_AFTER: u64 = 1_000;

/// What a migration copies.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    /// Identifies the start from which it stems.
    pub(super) life: u64,
    /// The messages that it has answered since.
    pub(super) messages: u64,
    /// Whether it is in the mesh.
    pub(super) is_serving: bool,
    is_healthy: bool,
    /// What it is going to do, and when.
    script: VecDeque<(u64, Event)>,
}

pub(super) struct Program {
    pub(super) id: ReplicaId,
    pub(super) revision: Rc<Revision>,
    pub(super) memory: Memory,
    /// It has no effect: its last round was sent, or it has not been resumed.
    pub(super) is_frozen: bool,
    /// Whether all of its memory is here.
    pub(super) is_complete: bool,
    emigration: Option<Emigration>,
    /// Tells apart the starts of an epoch.
    pub(super) serial: u64,
}

#[derive(Clone, Copy)]
struct Emigration {
    next: Epoch,
    to: usize,
    /// The number of rounds after the current one.
    rounds_left: u64,
    heard_at: u64,
}

/// What happens to the program with some epoch.
#[derive(Clone, Debug)]
pub(super) enum Signal {
    /// It is time for the next event of its script.
    Script,
    /// Its node tells its scheduler something, if it is still the same start.
    Event {
        serial: u64,
        event: Event,
    },
    /// It is time to repeat a round of the migration to this epoch.
    Repeat {
        next: Epoch,
    },
    Round {
        from: usize,
        epoch: Epoch,
        rounds_left: u64,
        memory: Memory,
    },
    Acknowledgement {
        next: Epoch,
        rounds_left: u64,
    },
}

impl World {
    fn program(&mut self, index: usize, epoch: Epoch) -> &mut Program {
        self.machines[index].programs.get_mut(&epoch).expect("only what was started is referred to")
    }

    pub(super) fn signal(&mut self, index: usize, delay: u64, epoch: Epoch, signal: Signal) {
        self.send_input(index, delay, Input::Program { epoch, signal });
    }

    /// Creates a program, which has no memory yet.
    pub(super) fn load(
        &mut self,
        index: usize,
        id: ReplicaId,
        epoch: Epoch,
        revision: Rc<Revision>,
    ) {
        let serial = self.next_serial();
        let memory = Memory::default();
        let program = Program {
            id,
            revision,
            memory,
            is_frozen: true,
            is_complete: false,
            emigration: None,
            serial,
        };
        let before = self.machines[index].programs.insert(epoch, program);
        assert!(before.is_none(), "it is started once");
        self.check_load(index, epoch);
    }

    pub(super) fn start(&mut self, index: usize, epoch: Epoch) {
        let now = self.now;
        self.check_job_start(index, epoch);
        let later = self.prng.between(2_000, 20_000);
        let healthy = (self.prng.between(2, 200), Event::Healthy);
        let started = (1, Event::Started);
        let program = self.program(index, epoch);
        let script = match behaviour(&program.revision) {
            "good" | "deaf" => vec![started, healthy],
            "greedy" => vec![started, (50, Event::Failed(Exit::OutOfMemory))],
            "sick" => vec![started, (50, Event::Unhealthy)],
            "broken" => vec![(1, Event::Trapped)],
            "brief" => vec![started, healthy, (300, Event::Exited(1))],
            "job" => vec![started, healthy, (later / 10, Event::Exited(0))],
            "flaky" => {
                vec![started, healthy, (later / 2, Event::Unhealthy), (later, Event::Trapped)]
            }
            other => panic!("no program is called {other}"),
        };
        program.memory.script =
            script.into_iter().map(|(delay, event)| (now + delay, event)).collect();
        program.memory.life = program.serial;
        program.is_complete = true;
        self.thaw(index, epoch);
    }

    /// Lets a program run: for the first time, after a migration has failed, or after it has arrived.
    pub(super) fn thaw(&mut self, index: usize, epoch: Epoch) {
        let program = self.program(index, epoch);
        assert!(program.is_complete, "messages: {} runs without all of its state", program.id);
        program.is_frozen = false;
        program.emigration = None;
        let serial = program.serial;
        let is_healthy = program.memory.is_healthy;
        if !matches!(behaviour(&program.revision), "deaf" | "broken") {
            self.signal(index, 1, epoch, Signal::Event { serial, event: Event::Listening });
        }
        if is_healthy {
            self.signal(index, 10, epoch, Signal::Event { serial, event: Event::Healthy });
        }
        self.await_script(index, epoch);
        self.check_owners();
    }

    fn await_script(&mut self, index: usize, epoch: Epoch) {
        if let Some(&(at, _)) = self.program(index, epoch).memory.script.front() {
            self.signal(index, at.saturating_sub(self.now), epoch, Signal::Script);
        }
    }

    pub(super) fn emigrate(&mut self, index: usize, epoch: Epoch, next: Epoch, to: NodeKey) {
        let to = index_of(to);
        let rounds_left = self.prng.between(1, 3);
        let heard_at = self.now;
        self.program(index, epoch).emigration =
            Some(Emigration { next, to, rounds_left, heard_at });
        self.signal(index, 2, epoch, Signal::Repeat { next });
        self.maybe_fail_migration(index, to, false);
    }

    pub(super) fn handle_signal(
        &mut self,
        index: usize,
        scheduler: &mut Scheduler,
        epoch: Epoch,
        signal: Signal,
    ) {
        if !self.machines[index].programs.contains_key(&epoch) {
            return;
        }
        let event = match signal {
            Signal::Script => self.follow_script(index, epoch),
            Signal::Event { serial, event } => {
                (self.program(index, epoch).serial == serial).then_some(event)
            }
            Signal::Repeat { next } => self.repeat(index, epoch, next),
            Signal::Round { from, epoch: source, rounds_left, memory } => {
                let signal = Signal::Acknowledgement { next: epoch, rounds_left };
                self.transmit(index, from, Input::Program { epoch: source, signal });
                self.receive(index, epoch, from, rounds_left == 0, memory)
            }
            Signal::Acknowledgement { next, rounds_left } => {
                self.next_round(index, epoch, next, rounds_left)
            }
        };
        if let Some(event) = event {
            scheduler.handle_event(epoch, event, self.machines[index].clock(self.now));
        }
    }

    fn follow_script(&mut self, index: usize, epoch: Epoch) -> Option<Event> {
        let now = self.now;
        let Program { memory, is_frozen, .. } = self.program(index, epoch);
        let (_, event) = memory.script.pop_front_if(|(at, _)| *at <= now && !*is_frozen)?;
        memory.is_healthy = event == Event::Healthy;
        memory.is_serving &= !matches!(event, Event::Exited(_) | Event::Trapped);
        if matches!(event, Event::Trapped | Event::Exited(1)) {
            self.count("program failure");
        }
        self.await_script(index, epoch);
        Some(event)
    }

    fn repeat(&mut self, index: usize, epoch: Epoch, next: Epoch) -> Option<Event> {
        let now = self.now;
        let emigration = &mut self.program(index, epoch).emigration;
        if emigration.filter(|it| it.next == next)?.heard_at + GIVE_UP_AFTER <= now {
            *emigration = None;
            return Some(Event::MigrationFailed(Ending::TimedOut));
        }
        self.signal(index, REPEAT_AFTER, epoch, Signal::Repeat { next });
        self.send_round(index, epoch);
        None
    }

    fn send_round(&mut self, from: usize, epoch: Epoch) {
        let program = self.program(from, epoch);
        let Emigration { next, to, rounds_left, .. } = program.emigration.unwrap();
        let memory = program.memory.clone();
        let signal = Signal::Round { from, epoch, rounds_left, memory };
        self.transmit(from, to, Input::Program { epoch: next, signal });
    }

    fn next_round(
        &mut self,
        index: usize,
        epoch: Epoch,
        next: Epoch,
        acknowledged: u64,
    ) -> Option<Event> {
        // It answers a message in each round, so that only the last one has all.
        self.answer(index, epoch);
        let now = self.now;
        let program = self.program(index, epoch);
        let is_current = |it: &&mut Emigration| (it.next, it.rounds_left) == (next, acknowledged);
        let emigration = program.emigration.as_mut().filter(is_current)?;
        // After the last round it waits for the log, and gives up if that takes too long.
        let rounds_left = acknowledged.checked_sub(1)?;
        emigration.rounds_left = rounds_left;
        emigration.heard_at = now;
        program.is_frozen = rounds_left == 0;
        let to = emigration.to;
        self.send_round(index, epoch);
        self.maybe_fail_migration(index, to, rounds_left == 0);
        None
    }

    /// A node that runs out of memory drops the programs that are leaving it, even frozen ones.
    pub(super) fn drop_emigrants(&mut self, index: usize) {
        let programs = self.machines[index].programs.iter().filter(|(_, program)| {
            program.emigration.is_some()
                && program.revision.template.restart != RestartPolicy::Never
        });
        for (epoch, serial) in programs.map(|(epoch, it)| (*epoch, it.serial)).collect::<Vec<_>>() {
            self.signal(index, 0, epoch, Signal::Event { serial, event: Event::Trapped });
        }
    }

    fn receive(
        &mut self,
        index: usize,
        epoch: Epoch,
        from: usize,
        is_last: bool,
        memory: Memory,
    ) -> Option<Event> {
        if self.program(index, epoch).is_complete {
            return None;
        } else if self.prng.chance(1, 20) {
            return Some(Event::MigrationFailed(Ending::Rejected));
        }
        let program = self.program(index, epoch);
        program.memory = memory;
        program.is_complete = is_last;
        self.maybe_fail_migration(from, index, is_last);
        is_last.then_some(Event::Received)
    }
}

pub(super) fn behaviour(revision: &Revision) -> &str {
    &revision.template.arguments[0]
}
