//! Canary releases: collects how both sides do on all nodes, and decides whether a release goes on.
//!
//! Once a second, each node sends the leader its totals for the current step. A report has both sides, so
//! they cover the same time whatever is lost, and it replaces the one before, so a new leader soon knows all
//! that the old one did. The leader judges, and answers each report with its evidence.

mod canaries;
mod confidence;
mod evidence;
mod judge;
mod message;
mod run;
mod tally;
#[cfg(test)]
mod tests;

pub use canaries::{Canaries, Output};
pub use evidence::{Evidence, Figures, Measure, Need, Verdict};

use crate::config::Phase;

/// A side of a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The instances that would get the requests without the release.
    Baseline,
    /// The new version.
    Canary,
}

/// The side that a request was routed to, and when.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// See [`Release::started`](crate::config::Release::started).
    pub started: u64,
    /// The phase of the release at that time.
    pub phase: Phase,
    /// The side.
    pub side: Side,
}
