//! Compares two clusters that run at the same time. They take turns, because the speed of a shared host
//! changes from minute to minute.

use redis::Connection;

use super::figures::percentile;
use launcher::{clock, interrupt};

/// The commands per second of each cluster in each of its turns.
pub(super) struct Rates(Vec<Vec<f64>>);

impl Rates {
    /// Gives each cluster this many turns, after one to warm up. `execute` returns its number of commands.
    pub(super) fn measure(
        clusters: &mut [Vec<Connection>],
        turns: usize,
        execute: impl Fn(&mut [Connection]) -> anyhow::Result<usize>,
    ) -> anyhow::Result<Rates> {
        let count = clusters.len();
        let mut rates = vec![Vec::new(); count];
        for turn in 0..=turns {
            for cluster in (0..count).map(|place| (turn + place) % count) {
                interrupt::check()?;
                let started = clock::now();
                let executed = execute(&mut clusters[cluster])?;
                if turn > 0 {
                    rates[cluster].push(executed as f64 / started.elapsed().as_secs_f64());
                }
            }
        }
        Ok(Rates(rates))
    }

    pub(super) fn median(&self, cluster: usize) -> f64 {
        percentile(&mut self.0[cluster].clone(), 50.0)
    }

    /// How much faster the first cluster is than the second: the median over all turns.
    pub(super) fn faster_percent(&self) -> f64 {
        let pairs = self.0[0].iter().zip(&self.0[1]);
        let mut percents: Vec<_> = pairs.map(|(own, other)| (own / other - 1.0) * 100.0).collect();
        percentile(&mut percents, 50.0)
    }
}
