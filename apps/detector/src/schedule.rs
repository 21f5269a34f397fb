//! Starts the probes that are due, within the limits of a node.
//!
//! Three lanes share the limits, and each leaves a part to the later ones: urgent probes, those of instances
//! that have timed out, and all others. A lane that is out of room goes on later where it has stopped, so
//! overload stretches all of its intervals alike.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::Duration;
use base::limits::{
    MESH_HANGING_PROBES_MAX, MESH_PROBES_IN_FLIGHT_MAX, MESH_PROBES_PER_TICK_MAX,
    MESH_URGENT_PROBES_MAX,
};

use super::table::{NEVER, Sweep, Table};
use super::{Detector, Output, Ticket};
use meshconfig::InstanceKey;

/// The number of probes in each tick that a lane leaves to each later one.
const RESERVE: u32 = 8;

/// Maximum number of instances that a lane looks at in one call.
const VISITS_MAX: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    Urgent,
    Hanging,
    Routine,
}

/// A probe in flight.
pub struct Flight {
    ticket: Ticket,
    lane: Lane,
    pub key: InstanceKey,
    /// The time that this node had lost when the probe started.
    pub time_lost: Duration,
    /// Whether a later probe of the instance has had an answer.
    pub is_overtaken: bool,
}

#[derive(Default)]
pub struct Schedule {
    flights: Vec<Flight>,
    last_ticket: u32,
    /// The number of probes that were started in this tick.
    started: u32,
    urgent: VecDeque<InstanceKey>,
    hanging: Sweep,
    routine: Sweep,
}

impl Schedule {
    pub fn tick(&mut self, instances: usize) {
        self.started = 0;
        self.hanging.restart(instances);
        self.routine.restart(instances);
    }

    /// Puts a probe that is due before the others.
    pub fn prefer(&mut self, key: InstanceKey) {
        if self.urgent.len() < MESH_URGENT_PROBES_MAX && !self.urgent.contains(&key) {
            self.urgent.push_back(key);
        }
    }

    /// Ends a probe, if it is in flight.
    pub fn finish(&mut self, ticket: Ticket) -> Option<Flight> {
        let index = self.flights.iter().position(|flight| flight.ticket == ticket)?;
        Some(self.flights.swap_remove(index))
    }

    /// Voids the earlier probes of an instance that has answered this one, and returns their number.
    pub fn overtake(&mut self, answered: &Flight) -> u8 {
        let mut count = 0;
        for flight in
            self.flights.iter_mut().filter(|it| it.key == answered.key && !it.is_overtaken)
        {
            flight.is_overtaken = answered.ticket.0.wrapping_sub(flight.ticket.0).cast_signed() > 0;
            count += u8::from(flight.is_overtaken);
        }
        count
    }

    pub fn keys_in_flight(&self) -> Vec<InstanceKey> {
        self.flights.iter().map(|flight| flight.key).collect()
    }

    /// Whether a lane could go on right now.
    pub fn has_work(&self) -> bool {
        (!self.hanging.is_done() && self.has_room(Lane::Hanging))
            || (!self.routine.is_done() && self.has_room(Lane::Routine))
    }

    fn has_room(&self, lane: Lane) -> bool {
        let hanging = || self.flights.iter().filter(|flight| flight.lane == Lane::Hanging).count();
        let left = MESH_PROBES_PER_TICK_MAX - self.started;
        self.flights.len() < MESH_PROBES_IN_FLIGHT_MAX
            && match lane {
                Lane::Urgent => left > 2 * RESERVE,
                Lane::Hanging => left > RESERVE && hanging() < MESH_HANGING_PROBES_MAX,
                Lane::Routine => left > 0,
            }
    }

    pub fn memory_bytes(&self) -> usize {
        self.flights.capacity() * size_of::<Flight>()
            + self.urgent.capacity() * size_of::<InstanceKey>()
    }

    pub fn check_invariants(&self, table: &Table) {
        assert!(
            self.flights.len() <= MESH_PROBES_IN_FLIGHT_MAX
                && self.urgent.len() <= MESH_URGENT_PROBES_MAX
        );
        for entry in &table.entries {
            let flights = self.flights.iter().filter(|flight| flight.key == entry.key);
            assert!(entry.probes <= 2 && flights.count() >= entry.probes.into());
            let is_planned = entry.due != NEVER || entry.probes > 0;
            assert!(is_planned || !entry.needs_probes(), "an instance is forgotten");
        }
    }
}

impl Detector {
    pub(super) fn start_probes(&mut self) {
        while self.schedule.has_room(Lane::Urgent)
            && let Some(key) = self.schedule.urgent.pop_front()
        {
            if let Some(index) = self.table.find(key)
                && self.table.entries[index].due <= self.tick
                && !self.table.entries[index].is_hanging
            {
                self.start_probe(index, Lane::Urgent);
            }
        }
        self.schedule.hanging = self.sweep(self.schedule.hanging, Lane::Hanging);
        self.schedule.routine = self.sweep(self.schedule.routine, Lane::Routine);
    }

    /// Starts a probe without waiting for a tick, if there is room.
    pub(super) fn probe_at_once(&mut self, index: usize) {
        let lane = if self.table.entries[index].is_hanging { Lane::Hanging } else { Lane::Urgent };
        if self.schedule.has_room(lane) {
            self.start_probe(index, lane);
        }
    }

    fn sweep(&mut self, mut sweep: Sweep, lane: Lane) -> Sweep {
        if sweep.is_done() || !self.schedule.has_room(lane) {
            return sweep;
        }
        for _ in 0..VISITS_MAX {
            let Some(index) = sweep.next(self.table.entries.len()) else { break };
            let entry = &self.table.entries[index];
            if entry.due <= self.tick && entry.is_hanging == (lane == Lane::Hanging) {
                self.start_probe(index, lane);
                if !self.schedule.has_room(lane) {
                    break;
                }
            }
        }
        sweep
    }

    fn start_probe(&mut self, index: usize, lane: Lane) {
        let entry = &mut self.table.entries[index];
        entry.probes += 1;
        entry.probed = self.tick as u16;
        entry.due = if core::mem::take(&mut entry.is_doubted) { self.tick + 1 } else { NEVER };
        let schedule = &mut self.schedule;
        schedule.started += 1;
        schedule.last_ticket = schedule.last_ticket.wrapping_add(1);
        let ticket = Ticket(schedule.last_ticket);
        let key = entry.key;
        schedule.flights.push(Flight {
            ticket,
            lane,
            key,
            time_lost: self.fitness.time_lost,
            is_overtaken: false,
        });
        self.counters.probes += 1;
        let service = self.table.service(index).name.clone();
        self.outputs.push_back(Output::Probe { ticket, service, key });
        // It may not be awake for the result.
        if self.role().is_starved {
            self.abstain(index);
        }
    }
}
