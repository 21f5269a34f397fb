//! Decides which functions of a module are compiled, and compiles them in steps.
//!
//! The interpreter counts nothing. An instance samples where it is, and a function is compiled once it has
//! cost the interpreter somewhat more than compiling it costs.

use alloc::sync::Arc;
use core::fmt;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU64};

use once_cell::race::OnceBox;
use sandbox::{Processor, Sandboxes};
use spin::Mutex;

use super::budget::{CodeBudget, Share};
use super::library::Library;
use crate::compile::{INSTRUCTIONS_MAX, Job, Target};
use crate::heap::{self, OutOfMemory};
use crate::module::Module;

/// A step of the compiler looks at one instruction for so much fuel of the interpreter.
const FUEL_PER_WORK: u64 = 16;
/// Compiling a function costs as much as so many further instructions.
const OVERHEAD_INSTRUCTIONS: u64 = 24;

/// What things cost on a processor, in the fuel that the interpreter uses in the same time.
#[derive(Clone, Copy)]
pub(super) struct Costs {
    /// A module is not even sampled before it has used this much.
    warm_up: u64,
    /// A function is compiled when it has used this much for each of its instructions.
    per_instruction: u64,
    /// The first function has to use this much more. A program that spreads its work over many functions
    /// gains nothing until most of them are compiled, and thus has to run longer before that begins.
    start: u64,
    /// Entering compiled code, and leaving it.
    pub(super) switch: u32,
    /// What that costs more if the processor has run another sandbox in between.
    pub(super) change: u32,
    /// An instance uses no code before it has used this much, so that a quiet one needs no sandbox.
    pub(super) first_wait: u32,
}

const REAL: Costs = Costs {
    warm_up: 1_000_000,
    per_instruction: 150,
    start: 0,
    switch: 150,
    change: 1_000,
    first_wait: 250_000,
};
/// QEMU has to translate the compiler, and then all that it produces. It slows the interpreter down more than
/// the compiler.
const EMULATED: Costs = Costs {
    warm_up: 1_000_000,
    per_instruction: 100,
    start: 1_500_000,
    switch: 300,
    change: 4_000,
    first_wait: 500_000,
};
/// For a module that is compiled as a whole.
const NONE: Costs =
    Costs { warm_up: 0, per_instruction: 0, start: 0, switch: 0, change: 0, first_wait: 0 };

/// What only the processor that compiles uses.
#[derive(Default)]
struct Workshop {
    /// The memory of the library.
    share: Option<Share>,
    job: Option<(Job, Share)>,
}

/// The compiled code of a module, which its instances share on all processors. It is empty and small until
/// they have run for a while. Dropping it loses nothing but time.
pub struct CodeCache {
    pub(super) module: Arc<Module>,
    pub(super) sandboxes: &'static dyn Sandboxes,
    pub(super) budget: Arc<CodeBudget>,
    pub(super) costs: Costs,
    processor: Processor,
    /// The fuel that was used without a library.
    warmth: AtomicU64,
    /// Whether a function has been hot enough to be the first.
    begun: AtomicBool,
    library: OnceBox<[Library; 1]>,
    /// Nobody waits for it, because the host may have suspended its holder.
    workshop: Mutex<Workshop>,
}

impl CodeCache {
    /// An empty cache for the [instances](crate::Instance::use_code) of a module.
    pub fn new(
        module: Arc<Module>,
        sandboxes: &'static dyn Sandboxes,
        budget: Arc<CodeBudget>,
    ) -> CodeCache {
        let processor = sandboxes.processor();
        CodeCache {
            module,
            sandboxes,
            budget,
            costs: if processor.is_emulated { EMULATED } else { REAL },
            processor,
            warmth: AtomicU64::new(0),
            begun: AtomicBool::new(false),
            library: OnceBox::new(),
            workshop: Mutex::default(),
        }
    }

    /// For tests: compiles all functions now, and has instances use their code even where that is slower.
    /// Returns `None` if there is no memory for one.
    pub fn filled(mut self) -> Option<CodeCache> {
        self.costs = NONE;
        *self.begun.get_mut() = true;
        let mut workshop = self.workshop.lock();
        let library = self.open_library(&mut workshop).ok()?;
        for function in (0..self.module.function_count()).filter(|it| self.threshold(*it).is_some())
        {
            self.begin(function, &mut workshop).ok()?;
            self.advance(library, usize::MAX, &mut workshop).ok()?;
        }
        drop(workshop);
        Some(self)
    }

    /// Whether it is for this very module.
    pub fn is_for(&self, module: &Arc<Module>) -> bool {
        Arc::ptr_eq(&self.module, module)
    }

    #[inline]
    pub(super) fn library(&self) -> Option<&Library> {
        Some(&self.library.get()?[0])
    }

    /// Takes fuel that was used while there is no library, and creates that when it is worthwhile.
    pub(super) fn warm_up(&self, fuel: u64) {
        if self.warmth.fetch_add(fuel, Relaxed) >= self.costs.warm_up
            && let Some(mut workshop) = self.workshop.try_lock()
        {
            self.warmth.store(0, Relaxed);
            // It is tried again after as much fuel.
            _ = self.open_library(&mut workshop);
        }
    }

    fn open_library(&self, workshop: &mut Workshop) -> Result<&Library, OutOfMemory> {
        let library = self.library.get_or_try_init(|| {
            let mut share = Share::new(&self.budget, 0)?;
            let library =
                heap::boxed(Library::new(&self.module, self.sandboxes.exit_code(), &mut share)?)?;
            workshop.share = Some(share);
            Ok(library)
        });
        library.map(|it| &it[0])
    }

    /// The heat at which a function is compiled, if it ever is.
    fn threshold(&self, function: u32) -> Option<u64> {
        let is_defined = (self.module.imported_functions as u32..self.module.function_count())
            .contains(&function);
        let length = self.module.code_of(function).len();
        let heat = (length as u64 + OVERHEAD_INSTRUCTIONS) * self.costs.per_instruction;
        (is_defined && length <= INSTRUCTIONS_MAX).then_some(heat)
    }

    /// Adds a sample to a function's heat, and returns whether that exceeds its threshold by `margin`.
    fn add_heat(&self, library: &Library, function: u32, fuel: u32, margin: u64) -> bool {
        let heat = library.heat(function);
        // A sample of another processor may get lost.
        let sum = heat.load(Relaxed).saturating_add(fuel);
        heat.store(sum, Relaxed);
        self.threshold(function).is_some_and(|threshold| u64::from(sum) >= threshold + margin)
    }

    /// Whether compiling has begun. Until then, this takes the samples, which may be rare.
    pub(super) fn has_begun(&self, library: &Library, function: u32, fuel: u32) -> bool {
        if !self.begun.load(Relaxed) && self.add_heat(library, function, fuel, self.costs.start) {
            self.begun.store(true, Relaxed);
        }
        self.begun.load(Relaxed)
    }

    /// Takes a sample in a function that is not compiled, which stands for so much fuel. Then it compiles,
    /// for a time in proportion to that.
    pub(super) fn sample(&self, library: &Library, function: u32, fuel: u32) {
        if !self.add_heat(library, function, fuel, 0) {
            return;
        }
        let Some(mut workshop) = self.workshop.try_lock() else { return };
        if workshop.job.is_none()
            && (library.compiled(function).is_some()
                || self.begin(function, &mut workshop).is_err())
        {
            return library.heat(function).store(0, Relaxed);
        }
        let current = workshop.job.as_ref().map_or(function, |(job, _)| job.function);
        let work = u64::from(fuel).div_ceil(FUEL_PER_WORK) as usize;
        if self.advance(library, work, &mut workshop).is_err() {
            workshop.job = None;
            library.heat(current).store(0, Relaxed);
        }
    }

    fn begin(&self, function: u32, workshop: &mut Workshop) -> Result<(), OutOfMemory> {
        // Failing late would waste the work, again and again.
        let share = Share::new(&self.budget, Job::likely_bytes(&self.module, function))?;
        workshop.job = Some((Job::new(&self.module, function)?, share));
        Ok(())
    }

    fn advance(
        &self,
        library: &Library,
        work: usize,
        workshop: &mut Workshop,
    ) -> Result<(), OutOfMemory> {
        let Workshop { share: Some(share), job: Some((job, scratch)) } = workshop else {
            return Ok(());
        };
        let offset_of = &|function| Some(library.compiled(function)?.offset);
        let target = Target {
            module: &self.module,
            processor: self.processor,
            stubs: &library.stubs,
            offset_of,
        };
        if !job.advance(target, work)? {
            return scratch
                .resize(job.heap_bytes().max(Job::likely_bytes(&self.module, job.function)));
        }
        // The job's memory is free after this call, so the library may take it over.
        let job = workshop.job.take().map(|(job, _)| job);
        job.map_or(Ok(()), |job| library.publish(&self.module, job, share))
    }
}

impl fmt::Debug for CodeCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CodeCache({:?})", self.module)
    }
}
