//! Runs the hot functions of an instance as machine code in a sandbox, by turns with the interpreter.
//!
//! Whenever the interpreter has used some fuel, the instance looks where it is. It samples a function that is
//! not compiled, and enters one that is. None of this is part of the state, or changes the fuel.

mod budget;
mod cache;
mod frames;
mod library;
mod space;
mod switch;

use alloc::boxed::Box;
use alloc::sync::Arc;

pub use budget::CodeBudget;
pub use cache::CodeCache;

use crate::compile::{FUEL_MARGIN, Site};
use crate::instance::Instance;
use crate::trap::Trap;
use cache::Costs;
use library::{Compiled, Library};
use space::Space;
use switch::{Failure, Run, Switch};

/// The fuel between two looks. It doubles while the program stays in the interpreter. Primes keep the samples
/// from following a loop.
const BURST_MIN: u32 = 23;
const BURST_MAX: u32 = 2_039;
/// The fuel between two looks until compiling has begun.
const SURVEY_BURST: u32 = 16_381;
/// The fuel between two looks while a module is cold.
const COLD_BURST: u32 = 65_521;
/// The most fuel of one run. A sandbox ends code that takes far longer than this can.
const RUN_FUEL_MAX: u64 = 100_000;
/// A run that is shorter than its switch is a loss. Earlier gains make up for up to so many [trials](trial).
const CREDIT_TRIALS: i64 = 8;
/// Without credit, the program is interpreted for as long as so many trials, and then gets one more.
const PAUSE_TRIALS: u32 = 16;
/// How much fuel is interpreted before an instance asks again for the memory of a sandbox.
const NO_ROOM_PAUSE: u32 = 10_000_000;

/// What an instance needs to use compiled code.
pub(crate) struct Native {
    cache: Arc<CodeCache>,
    /// It is created when the instance first enters compiled code.
    space: Option<Box<[Space; 1]>>,
    /// How much the interpreter may use before the next look.
    wait: u32,
    /// How much fuel the next sample stands for.
    unsampled: u32,
    burst: u32,
    /// By how much the latest runs were longer than their switches, in fuel.
    credit: i64,
}

impl Native {
    /// How much fuel the interpreter may use before [`Instance::run_natively`] is due. Above 0 after that.
    pub(crate) fn wait(&self) -> u64 {
        self.wait.into()
    }

    pub(crate) fn note_interpreted(&mut self, fuel: u64) {
        let fuel = fuel.min(self.wait.into()) as u32;
        self.wait -= fuel;
        self.unsampled = self.unsampled.saturating_add(fuel);
    }

    /// Samples or enters the current function. Sets the wait, and returns the fuel used.
    fn look(
        &mut self,
        instance: &mut Instance,
        cache: &Arc<CodeCache>,
        fuel: u64,
    ) -> Result<u64, Trap> {
        let (pc, unsampled) = (instance.registers.pc, core::mem::take(&mut self.unsampled));
        let Some(library) = cache.library() else {
            cache.warm_up(unsampled.into());
            self.wait = COLD_BURST;
            return Ok(0);
        };
        let function = cache.module.function_at(pc);
        // An import takes only a step or two, and so does the end of a call from outside.
        self.wait = 1;
        let Some(function) = function.filter(|it| *it as usize >= cache.module.imported_functions)
        else {
            return Ok(0);
        };
        let Some(compiled) = library.compiled(function) else {
            if !cache.has_begun(library, function, unsampled.min(SURVEY_BURST)) {
                self.wait = SURVEY_BURST;
                return Ok(0);
            }
            cache.sample(library, function, unsampled.min(BURST_MAX));
            self.wait = self.burst;
            self.burst = (2 * self.burst + 1).min(BURST_MAX);
            return Ok(0);
        };
        let entries = &compiled.map.entries;
        match entries.get(entries.partition_point(|entry| entry.pc < pc)) {
            _ if fuel <= FUEL_MARGIN => self.wait = fuel as u32,
            Some(entry) if entry.pc > pc => self.wait = entry.pc - pc,
            Some(entry) if instance.registers.progress == 0 => {
                return self.enter(
                    instance,
                    (cache, library),
                    (compiled, *entry),
                    fuel.min(RUN_FUEL_MAX),
                );
            }
            // A bulk operation, or the last block, which may be a loop or lead back to one.
            _ => self.wait = (cache.module.end_of(function) - pc).min(BURST_MIN),
        }
        Ok(0)
    }

    fn enter(
        &mut self,
        instance: &mut Instance,
        (cache, library): (&Arc<CodeCache>, &Library),
        (function, entry): (&Compiled, Site),
        fuel: u64,
    ) -> Result<u64, Trap> {
        if self.space.is_none() {
            self.space = Space::new(cache, library).ok();
            instance.memories[0].track_mappings(self.space.as_deref().map(|[it]| it.identity()));
        }
        let is_change = self.space.as_deref().is_some_and(|[space]| !space.is_current());
        let outcome = self.space.as_deref_mut().map_or(Err(Failure::NoRoom), |[space]| {
            Switch { instance, space, module: &cache.module, library }.run(function, entry, fuel)
        });
        let run = match outcome {
            Ok(run) => run,
            Err(Failure::NoRoom) => Run { fuel: 0, is_intact: false },
            Err(Failure::Trap(trap)) => return Err(trap),
        };
        self.account_for(run.fuel, is_change);
        if !run.is_intact {
            self.space = None;
            self.wait = NO_ROOM_PAUSE;
            instance.leave_sandbox();
        }
        Ok(run.fuel)
    }

    /// Pauses the use of compiled code if it leaves too often.
    fn account_for(&mut self, fuel: u64, is_change: bool) {
        let costs = self.cache.costs;
        let cost = costs.switch + if is_change { costs.change } else { 0 };
        self.burst = BURST_MIN;
        // A function at which the code leaves has cost the switch as well.
        self.unsampled = costs.switch;
        self.credit = (self.credit + fuel as i64 - i64::from(cost)).min(full_credit(costs));
        if self.credit < 0 {
            self.wait = PAUSE_TRIALS * trial(costs);
            self.credit = trial(costs).into();
        }
    }
}

/// The fuel that may be lost to find out whether compiled code is worthwhile.
fn trial(costs: Costs) -> u32 {
    costs.change + 4 * costs.switch
}

fn full_credit(costs: Costs) -> i64 {
    CREDIT_TRIALS * i64::from(trial(costs))
}

impl Instance {
    /// Lets it use and add to the compiled code of its module, or with `None` frees all that it has for
    /// that. This may be done at any time, and changes neither its state nor its fuel. An instance with
    /// linked modules is always interpreted.
    ///
    /// # Panics
    /// If the cache is for another module.
    pub fn use_code(&mut self, cache: Option<&Arc<CodeCache>>) {
        if cache.map(Arc::as_ptr) == self.native.as_ref().map(|it| Arc::as_ptr(&it.cache)) {
            return;
        }
        self.native = cache.filter(|_| self.members.len() == 1).map(|cache| {
            assert!(cache.is_for(self.module()), "the code is that of another module");
            let credit = full_credit(cache.costs);
            Native {
                cache: cache.clone(),
                space: None,
                wait: cache.costs.first_wait,
                unsampled: 0,
                burst: BURST_MIN,
                credit,
            }
        });
        self.leave_sandbox();
    }

    /// The part of [`Instance::fuel_used`] that compiled code has used. Unlike that, it is not saved.
    pub fn compiled_fuel(&self) -> u64 {
        self.compiled_fuel
    }

    /// Runs compiled code if the instance is at an entry of some, and returns the fuel used, which is less
    /// than it gets.
    pub(crate) fn run_natively(&mut self, fuel: u64) -> Result<u64, Trap> {
        let Some(mut native) = self.native.take() else { return Ok(0) };
        let cache = native.cache.clone();
        let before = self.registers;
        let outcome = native.look(self, &cache, fuel);
        self.native = Some(native);
        if outcome.is_err() {
            // Nothing is known about the calls since then, but the stack trace has this function.
            self.registers = before;
        }
        outcome.inspect(|used| self.compiled_fuel += used)
    }

    /// Frees what only a sandbox needs. It must have none.
    fn leave_sandbox(&mut self) {
        self.memories[0].track_mappings(None);
        self.stack.pack();
        self.globals.pack();
        self.tables.iter_mut().for_each(|table| table.elements.pack());
    }
}
