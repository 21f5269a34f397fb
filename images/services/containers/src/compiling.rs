//! Gives programs their compiled code, and takes it away when its memory is needed.
//!
//! The code has what [small programs](super::programs) leave of their budget, and some of the memory that
//! replicas have not written yet. Only the processes of an image hold its cache, so that goes when the last
//! of them lets go.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use base::{Duration, Instant};
use sandbox::Sandboxes;
use service::{Compile, Start};
use wasm::{CodeBudget, CodeCache};

use super::runs::{RunningReplica, RunningReplicas};

/// A program that has not used its code for so long loses it if another finds no room.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// How often that is checked.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Compiler {
    /// Or else why the node does not compile.
    sandboxes: Result<&'static dyn Sandboxes, &'static str>,
    pub(super) budget: Arc<CodeBudget>,
    /// Beyond this, code is dropped. The budget is lower, so that a replica can grow a while before that.
    bytes_max: usize,
    caches: Vec<Weak<CodeCache>>,
    /// The budget's refusals at the last sweep, and the earliest time for the next.
    refusals: u64,
    sweep_at: Instant,
}

impl Compiler {
    pub(super) fn new(start: &Start<'_>) -> Compiler {
        let sandboxes = match (start.compile, start.sandboxes) {
            (Compile::Off, _) | (_, None) => Err("off"),
            (Compile::Auto, Some(it)) if it.processor().may_have_meltdown => Err("off: Meltdown"),
            (_, Some(sandboxes)) => Ok(sandboxes),
        };
        Compiler {
            sandboxes,
            budget: Arc::default(),
            bytes_max: 0,
            caches: Vec::new(),
            refusals: 0,
            sweep_at: Instant::ORIGIN,
        }
    }

    /// Whether the node compiles, for reports.
    pub(super) fn status(&self) -> &'static str {
        self.sandboxes.err().unwrap_or("on")
    }

    fn is_over_budget(&self) -> bool {
        self.budget.used_bytes() > self.bytes_max
    }

    /// Gives a program the code of its image before a turn, if it may have that.
    pub(super) fn equip(&mut self, run: &mut RunningReplica, now: Instant) {
        let Ok(sandboxes) = self.sandboxes else { return };
        if run.process.has_code()
            || !run.assignment.revision.template.compile
            || self.is_over_budget()
        {
            return;
        }
        let module = run.process.program().module();
        self.caches.retain(|cache| cache.strong_count() > 0);
        let shared = self.caches.iter().filter_map(Weak::upgrade).find(|it| it.is_for(module));
        let cache = shared.unwrap_or_else(|| {
            let cache = Arc::new(CodeCache::new(module.clone(), sandboxes, self.budget.clone()));
            self.caches.push(Arc::downgrade(&cache));
            cache
        });
        run.process.use_code(Some(cache));
        run.used_code_at = now;
    }

    /// Makes the code fit into so much memory and what replicas spare, and makes room for programs that have
    /// found none. A process that is lent keeps its code until a later call.
    pub(super) fn keep_within(&mut self, bytes: usize, runs: &mut RunningReplicas, now: Instant) {
        let of_replicas = runs.spare_bytes() as usize;
        self.bytes_max = bytes + of_replicas;
        self.budget.set_limit(bytes + of_replicas / 2);
        let refusals = self.budget.refusals();
        let is_contended = refusals != self.refusals && now >= self.sweep_at;
        if is_contended || self.is_over_budget() {
            self.refusals = refusals;
            self.sweep_at = now + SWEEP_EVERY;
            runs.drop_code(&|run| now.since(run.used_code_at) >= IDLE_AFTER);
        }
        if self.is_over_budget() {
            runs.drop_code(&|_| true);
        }
    }
}
