//! Clients in threads of their own. A panic in one of them is passed on to the caller.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, bail};

/// Tells clients when to return.
#[derive(Default)]
pub struct Stop(AtomicBool);

impl Stop {
    /// Whether the event is over.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Runs `client` for each input while `event` runs. Returns the results of the event and of all clients.
pub fn during<I: Send, C: Send, T>(
    inputs: impl IntoIterator<Item = I>,
    client: impl Fn(I, &Stop) -> Result<C> + Sync,
    event: impl FnOnce() -> Result<T>,
) -> Result<(T, Vec<C>)> {
    let (client, stop) = (&client, &Stop::default());
    std::thread::scope(|scope| {
        let start = |input| scope.spawn(move || client(input, stop));
        let threads: Vec<_> = inputs.into_iter().map(start).collect();
        let result = event();
        stop.0.store(true, Ordering::Relaxed);
        let results =
            threads.into_iter().map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)));
        match (result, results.collect::<Result<_>>()) {
            (Err(error), Err(of_client)) => bail!("{error:#}; also, in a client: {of_client:#}"),
            (result, results) => Ok((result?, results?)),
        }
    })
}

/// Runs `work` for all inputs at the same time, and returns the results in their order.
pub fn map<I: Send, T: Send>(
    inputs: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    Ok(during(inputs, |input, _| work(input), || Ok(()))?.1)
}

/// Runs `event` while `count` threads use all the processor time that they get.
pub fn while_busy<T>(count: usize, event: impl FnOnce() -> Result<T>) -> Result<T> {
    let spin = |_, stop: &Stop| {
        while !stop.is_set() {
            std::hint::spin_loop();
        }
        Ok(())
    };
    Ok(during(0..count, spin, event)?.0)
}
