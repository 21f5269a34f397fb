//! Work for another processor.

use alloc::boxed::Box;
use core::any::Any;
use core::fmt::Debug;

use base::Duration;

/// A value that a service lends to a *worker*, which is one of the node's further processors. It owns all
/// that it changes, so the node does not depend on when it runs, or for how long.
pub trait Job: Any + Send + Debug {
    /// Does the work, which must end by itself within some milliseconds. `elapsed` is the time since its
    /// beginning.
    fn run(&mut self, elapsed: &dyn Fn() -> Duration);
}

/// A job that returns from its worker.
#[derive(Debug)]
pub struct FinishedJob {
    /// The value that was lent.
    pub job: Box<dyn Job>,
    /// The number of the worker's processor.
    pub processor: usize,
    /// How long the job has run.
    pub took: Duration,
}
