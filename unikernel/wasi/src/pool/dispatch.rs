//! Decides which worker runs, which one gets a connection, and when a worker is added.
//!
//! Turns are measured in fuel, so the state of a pool does not depend on the owner's slices.

use base::limits::WASI_INSTANCES_MAX;
use wasm::CHUNK_BYTES;

use super::Slots;
use crate::heap::{self, OutOfMemory};
use crate::process::Process;
use crate::worker::{Phase, Slot, Worker};

/// A worker that computes lets the next one run after this much fuel.
const TURN_FUEL: u64 = 100_000;
/// A further worker does not make short requests faster. One is added once the others have computed for
/// this many turns.
const PATIENCE_TURNS: u64 = 10;
/// Until a request has been served, nobody knows how much memory a worker needs, so the pool waits longer.
const FIRST_PATIENCE_TURNS: u64 = 500;
/// Creating a worker costs one unit of fuel for so many bytes of its tables.
const TABLE_BYTES_PER_FUEL: u64 = 16;

const WAIT_NOTE: &str =
    "requests are waiting because all instances are busy; see --instances and --memory";

impl Process {
    /// In how many nanoseconds the pool has something to do.
    pub(crate) fn pool_delay(&self) -> Option<u64> {
        let system = &self.system;
        if system.streams.has_changed || self.worker().can_run(system) {
            return Some(0);
        }
        let assignments = self.workers.iter().filter_map(|worker| worker.task.assignment);
        let deadlines =
            assignments.filter_map(|it| it.deadline()).chain(system.streams.idle_deadline());
        let timers = deadlines.map(|deadline| deadline.saturating_sub(system.clock.monotonic));
        self.workers.iter().filter_map(|worker| worker.delay(system)).chain(timers).min()
    }

    /// Does one step of the current worker, or else finds the worker that goes next.
    pub(crate) fn step_pool(&mut self, fuel: u64) {
        let turn_left = self.system.pool.turn_end.saturating_sub(self.fuel_used());
        if self.system.streams.has_changed || turn_left == 0 || !self.worker().can_run(&self.system)
        {
            return self.dispatch();
        }
        let worker = &mut self.workers[self.current];
        let assignment = worker.task.assignment;
        self.system.streams.serving = assignment.map(|it| it.client);
        worker.step(&self.program, &mut self.system, fuel.min(turn_left));
        if assignment.is_some() && worker.task.assignment.is_none() {
            self.system.pool.typical_bytes = worker.written_bytes();
            self.system.pool.is_growth_paused = false;
        }
        // A worker that waits may be the reason to add another.
        self.system.streams.has_changed |= !worker.can_run(&self.system);
        self.handle_end_of_worker();
    }

    fn dispatch(&mut self) {
        let system = &mut self.system;
        system.streams.has_changed = false;
        let visited = system.descriptors.end() + system.streams.len() + 4 * self.workers.len();
        system.meter.call_fuel += visited as u64;
        system.streams.close_idle(system.clock.monotonic);
        // Health checks tell from this whether the program hangs, so it is left to a worker if all compute.
        if self.workers.iter().any(|worker| !worker.can_run(system)) {
            system.streams.close_ended();
        }
        self.wake_for_streams();
        let is_overloaded = self.offer_connections();
        self.end_abandoned_worker(is_overloaded);
        self.choose_worker();
    }

    fn wake_for_streams(&mut self) {
        let streams = &mut self.system.streams;
        let changed = self.system.descriptors.streams().filter(|(_, id)| streams.take_change(*id));
        let slots: Slots = changed.map(|(slot, _)| slot).collect();
        self.workers.iter_mut().filter(|it| slots.has(it.task.slot)).for_each(Worker::wake);
    }

    /// The indices of all workers, beginning after the current one.
    fn round(&self) -> impl Iterator<Item = usize> + use<> {
        (self.current + 1..self.workers.len()).chain(0..=self.current)
    }

    /// Finds a worker for a connection that has input. Returns whether there is such a connection, but no
    /// worker for it.
    fn offer_connections(&mut self) -> bool {
        let has_input = self.system.streams.ready_count() > 0;
        let busy = self.system.workers_with_clients();
        let has_free = self.workers.iter().any(|it| it.is_free(busy));
        let is_crowded = !has_free && !self.can_grow();
        self.system.pool.is_crowded = is_crowded;
        if has_input && is_crowded {
            self.workers
                .iter_mut()
                .filter(|it| it.task.call.wants_connection)
                .for_each(Worker::wake);
        } else if has_input
            && !self.workers.iter().any(|it| it.is_free(busy) && it.can_run(&self.system))
            && let Some(worker) =
                self.workers.iter_mut().find(|it| it.is_free(busy) && it.task.call.wants_connection)
        {
            worker.wake();
        }
        let needs_worker = has_input && !has_free && self.would_a_worker_help();
        if needs_worker && !is_crowded && self.add_worker().is_err() {
            self.system.pool.is_growth_paused = true;
            self.system.streams.has_changed = true;
        }
        self.count_waiting(needs_worker && is_crowded);
        has_input && is_crowded
    }

    /// Whether all workers wait for something, or compute for long.
    fn would_a_worker_help(&self) -> bool {
        let is_first = self.system.pool.typical_bytes == 0;
        let patience = if is_first { FIRST_PATIENCE_TURNS } else { PATIENCE_TURNS };
        let is_slow = |it: &Worker| it.task.assignment.is_some_and(|it| it.turns >= patience);
        self.workers.iter().all(|worker| !worker.can_run(&self.system) || is_slow(worker))
    }

    fn count_waiting(&mut self, is_holding_up: bool) {
        let pool = &mut self.system.pool;
        if !core::mem::replace(&mut pool.is_holding_up, is_holding_up) && is_holding_up {
            pool.waits += 1;
            if pool.waits == 1 {
                self.system.log.attribute(None);
                self.system.note(WAIT_NOTE);
            }
        }
    }

    /// Whether there is room for a further worker, even if all workers become somewhat larger than usual.
    fn can_grow(&self) -> bool {
        let pool = &self.system.pool;
        let is_exiting = matches!(self.worker().phase, Phase::Exiting(_));
        if self.workers.len() >= pool.instances_max() || pool.is_growth_paused || is_exiting {
            return false;
        }
        let sizes = self.workers.iter().map(Worker::written_bytes);
        let typical = match pool.typical_bytes {
            0 => sizes.clone().max().unwrap_or(0),
            bytes => bytes,
        };
        let expected = typical + typical / 4;
        let growth =
            sizes.map(|size| expected.saturating_sub(size)).fold(expected, u64::saturating_add);
        let room = pool.limits.map_or(0, |it| it.memory_bytes);
        let tables = self.workers.iter().map(Worker::table_bytes).max().unwrap_or(0);
        (self.usage().total_bytes() + tables).saturating_add(growth) <= room
    }

    /// Adds a worker that is about to start. The current worker keeps its turn.
    pub(super) fn add_worker(&mut self) -> Result<(), OutOfMemory> {
        let pool = &mut self.system.pool;
        let used: Slots = self.workers.iter().map(|worker| worker.task.slot).collect();
        let slot = (1..=WASI_INSTANCES_MAX as Slot).find(|it| !used.has(*it)).ok_or(OutOfMemory)?;
        let worker = Worker::new(&self.program, pool.runtime, slot, pool.last_serial + 1);
        let mut worker = worker.map_err(|_| OutOfMemory)?;
        worker.instance.use_code(self.code.as_ref());
        heap::reserve(&mut self.workers, 1)?;
        if pool.directory.is_empty() {
            pool.directory = heap::zeros(CHUNK_BYTES)?;
        }
        pool.last_serial += 1;
        pool.has_directory_changed = true;
        self.system.meter.call_fuel += worker.table_bytes() / TABLE_BYTES_PER_FUEL;
        let index = self.workers.partition_point(|it| it.task.slot < slot);
        self.workers.insert(index, worker);
        self.current += usize::from(index <= self.current);
        Ok(())
    }

    /// Begins the turn of the next worker that can run, unless the current turn goes on.
    fn choose_worker(&mut self) {
        if self.worker().can_run(&self.system) {
            if self.fuel_used() < self.system.pool.turn_end {
                return;
            }
            if let Some(assignment) = &mut self.workers[self.current].task.assignment {
                assignment.turns += 1;
            }
        }
        if let Some(index) = self.round().find(|it| self.workers[*it].can_run(&self.system)) {
            self.current = index;
            self.system.pool.turn_end = self.fuel_used() + TURN_FUEL;
        }
    }
}
