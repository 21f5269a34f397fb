//! Runs a module in our runtime, and moves it between instances at random points.

use std::sync::Arc;

use base::Prng;
use hostbox::{HOST, OTHER_HOST, full_cache, run_twins};
use wasm::{Chunks, ExternType, Instance, Limits, Module, Restorer, Stop, Trap, Value};

use crate::{Call, Ending, Observed, host_results, visible};

/// Room for the deepest recursion of a generated module.
fn limits() -> Limits {
    Limits { stack_bytes: 4 << 20, ..Limits::default() }
}

pub struct Run {
    pub instance: Instance,
    /// If the instance is compiled: one that is not, and must be the same after each slice.
    twin: Option<Instance>,
    /// Chooses slices and snapshots. Without it there are none.
    prng: Option<Prng>,
    /// The target of a copy that is in progress.
    copy: Option<Restorer>,
    host_calls: Vec<Vec<u128>>,
    pub snapshots: u64,
}

impl Run {
    pub fn new(module: &Arc<Module>, prng: Option<Prng>) -> Run {
        let instance = Instance::new(module.clone(), limits()).unwrap();
        Run { instance, twin: None, prng, copy: None, host_calls: Vec::new(), snapshots: 0 }
    }

    pub fn compiled(module: &Arc<Module>, mut prng: Prng) -> Run {
        let cache = full_cache(module, if prng.chance(1, 2) { &HOST } else { &OTHER_HOST });
        let mut run =
            Run { twin: Some(Run::new(module, None).instance), ..Run::new(module, Some(prng)) };
        run.instance.use_code(Some(&cache));
        run
    }

    fn instances(&mut self) -> impl Iterator<Item = &mut Instance> {
        [&mut self.instance].into_iter().chain(&mut self.twin)
    }

    fn run_slice(&mut self) -> Stop {
        let Some(prng) = &mut self.prng else { return self.instance.run(u64::MAX) };
        if let Some(twin) = &mut self.twin {
            // Compiled code leaves the last hundred or so to the interpreter.
            return run_twins(&mut self.instance, twin, 128 + (prng.below(4_096) >> prng.below(8)));
        }
        let stop = self.instance.run(1 + (prng.below(512) >> prng.below(10)));
        if prng.chance(1, 3) {
            self.copy_a_round();
        }
        stop
    }

    pub fn observe(&mut self, calls: &[Call]) -> Observed {
        let mut observed = Observed { endings: vec![self.finish()], ..Observed::default() };
        if observed.endings[0].is_ok() {
            let module = self.instance.module().clone();
            for Call { name, arguments } in calls {
                let function = module.exported_function(name).unwrap();
                self.instances().for_each(|it| it.call(function, arguments).unwrap());
                observed.endings.push(self.finish());
            }
            for export in module.exports() {
                match export.ty {
                    ExternType::Global(_) => {
                        observed.globals.push(visible(self.instance.global(export.index).unwrap()));
                    }
                    ExternType::Memory(_) => {
                        observed.memory = vec![0; self.instance.memory().size() as usize];
                        self.instance.memory().read(0, &mut observed.memory).unwrap();
                    }
                    ExternType::Function(_) | ExternType::Table(_) | ExternType::Tag(_) => {}
                }
            }
        }
        Observed { host_calls: std::mem::take(&mut self.host_calls), ..observed }
    }

    fn finish(&mut self) -> Ending {
        loop {
            match self.run_slice() {
                Stop::OutOfFuel => {}
                Stop::Returned => return Ok(self.instance.results().map(visible).collect()),
                // wasmi does not tell these two apart.
                Stop::Trap(Trap::UndefinedElement) => return Err(Trap::TableOutOfBounds),
                Stop::Trap(trap) => return Err(trap),
                Stop::HostCall { import } => {
                    self.host_calls.push(self.instance.arguments().map(visible).collect());
                    let types = self.instance.module().function_type(import).unwrap().results;
                    let results: Vec<Value> = host_results(self.host_calls.len(), types);
                    self.instances().for_each(|it| it.resume(&results).unwrap());
                }
            }
        }
    }

    /// Copies all chunks the first time. The second time, copies the changed ones and switches over.
    fn copy_a_round(&mut self) {
        let which = if self.copy.is_some() { Chunks::Changed } else { Chunks::All };
        let new = || Restorer::new(self.instance.module().clone(), limits()).unwrap();
        let (mut restorer, mut next) = (self.copy.take().unwrap_or_else(new), 0);
        while let Some((index, bytes)) = self.instance.take_chunk(which, next) {
            restorer.put_chunk(index, bytes).unwrap();
            next = index + 1;
        }
        if which == Chunks::All {
            self.copy = Some(restorer);
        } else {
            self.instance = restorer.finish(&self.instance.save_state().unwrap()).unwrap();
            self.snapshots += 1;
        }
    }
}
