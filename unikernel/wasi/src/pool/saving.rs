//! The parts of a record that only a pool has: the list of its workers, and its own state.

use alloc::vec::Vec;

use base::limits::WASI_INSTANCES_MAX;
use wasm::CHUNK_BYTES;

use super::{Assignment, PoolChunks, PoolLimits, Slots};
use crate::config::Limits;
use crate::exchange::Exchange;
use crate::heap;
use crate::process::Process;
use crate::program::Program;
use crate::record::{Loader, Result, Saver, check};
use crate::store::Ticket;
use crate::streams::StreamId;
use crate::worker::{Call, Slot, Task, Worker};

fn load_slot(l: &mut Loader<'_>) -> Slot {
    l.count(WASI_INSTANCES_MAX, "instances") as Slot
}

impl Process {
    pub(crate) fn save_workers(&mut self, s: &mut Saver) -> Result<()> {
        s.count(self.workers.len());
        for worker in &mut self.workers {
            s.number(worker.task.slot.into()).number(worker.serial);
            worker.save_execution(s)?;
            worker.task.save(s);
        }
        Ok(())
    }

    pub(crate) fn load_workers(
        l: &mut Loader<'_>,
        program: &Program,
        chunks: &mut PoolChunks,
        limits: &Limits,
    ) -> Result<Vec<Worker>> {
        let mut workers = Vec::new();
        for _ in 0..l.count(WASI_INSTANCES_MAX, "instances") {
            let (slot, serial) = (load_slot(l), l.counter());
            l.outcome()?;
            let worker = Worker::load_execution(l, chunks.take(program, slot, serial)?)?;
            let task = Task::load(l, slot, limits)?;
            heap::push(&mut workers, Worker { task, serial, ..worker })?;
        }
        Ok(workers)
    }

    pub(crate) fn save_pool(&self, s: &mut Saver) {
        let system = &self.system;
        let pool = &system.pool;
        let instances = pool.limits.and_then(|it| it.instances).map(|it| it as u64);
        s.optional(instances).number(pool.limits.map_or(0, |it| it.memory_bytes));
        s.flag(pool.is_stateless).flag(pool.is_crowded);
        s.flag(pool.is_holding_up).flag(pool.is_growth_paused);
        s.number(pool.typical_bytes).number(pool.last_serial).number(pool.turn_end);
        s.number(pool.failures).number(pool.waits);
        s.count(self.current).number(system.meter.instruction_fuel);
        system.store.save_requests(s);
        system.streams.save_parking(s);
        for descriptor in system.descriptors.iter() {
            s.number(descriptor.opener.into());
        }
    }

    pub(crate) fn load_pool(&mut self, l: &mut Loader<'_>) -> Result<()> {
        let system = &mut self.system;
        let pool = &mut system.pool;
        let instances = l.optional().map(|it| it as usize);
        pool.limits = Some(PoolLimits { instances, memory_bytes: l.number() });
        pool.is_stateless = l.flag();
        pool.is_crowded = l.flag();
        pool.is_holding_up = l.flag();
        pool.is_growth_paused = l.flag();
        pool.typical_bytes = l.counter();
        pool.last_serial = l.counter();
        pool.turn_end = l.number();
        pool.failures = l.counter();
        pool.waits = l.counter();
        if pool.last_serial > 0 {
            pool.directory = heap::zeros(CHUNK_BYTES)?;
        }
        self.current = l.count(WASI_INSTANCES_MAX, "instances");
        system.meter.instruction_fuel = l.counter();
        system.store.load_requests(l)?;
        system.streams.load_parking(l);
        system.descriptors.iter_mut().for_each(|descriptor| descriptor.opener = load_slot(l));
        Ok(())
    }

    /// Checks what holds for the workers together, with or without a pool.
    pub(crate) fn check_workers(&self) -> Result<()> {
        let system = &self.system;
        let is_sorted = self.workers.is_sorted_by(|a, b| a.task.slot < b.task.slot);
        check(is_sorted && self.current < self.workers.len(), "instance")?;
        for worker in &self.workers {
            let is_first = worker.task.slot == 0;
            let is_known =
                is_first == (worker.serial == 0) && worker.serial <= system.pool.last_serial;
            check(is_known, "instance")?;
            check(system.descriptors.room_for_values(worker.task.slot).is_some(), "descriptor")?;
            worker.check(system)?;
        }
        check(self.has_no_failed_worker(), "instance")?;
        let slots: Slots = self.workers.iter().map(|worker| worker.task.slot).collect();
        check(
            system.descriptors.iter().all(|it| it.is_shared() || slots.has(it.opener)),
            "descriptor",
        )
    }
}

impl Task {
    fn save(&self, s: &mut Saver) {
        self.call.save(s);
        s.flag(self.call.wants_connection).flag(self.call.wants_store);
        s.flag(self.assignment.is_some());
        if let Some(it) = self.assignment {
            s.number(it.client.0).flag(it.allows_body).flag(it.is_answered);
            s.number(it.turns).optional(it.abandoned_at).flag(it.is_overdue);
        }
        self.exchange.save(s, &|s, ticket| _ = s.number(ticket.0));
    }

    fn load(l: &mut Loader<'_>, slot: Slot, limits: &Limits) -> Result<Task> {
        let call = Call::load(l);
        let call = Call { wants_connection: l.flag(), wants_store: l.flag(), ..call };
        let assignment = l.flag().then(|| Assignment {
            client: StreamId(l.number()),
            allows_body: l.flag(),
            is_answered: l.flag(),
            turns: l.counter(),
            abandoned_at: l.optional(),
            is_overdue: l.flag(),
        });
        let exchange = Exchange::load(l, limits.value_bytes(), &mut |l| Ok(Ticket(l.counter())))?;
        Ok(Task { slot, call, assignment, exchange })
    }
}
