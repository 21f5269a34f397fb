//! The registry of services, instances, routes and canaries: a state machine on the replicated log.
//!
//! A [`Command`] is staged as an edit, which is checked against the limits and then installed as a whole. Two
//! protocols run beside the log: [`Leases`] keeps instances with a TTL alive, and [`Removals`] finds out when
//! a deleted instance may stop.

mod command;
mod deadlines;
mod diff;
mod edit;
mod encoding;
mod entry;
mod extensions;
mod interner;
mod leases;
mod outcome;
mod removals;
mod snapshot;
mod state;
#[cfg(test)]
mod tests;
mod usage;

pub use command::{Command, Prune};
pub use diff::{Action, Change, Difference, FieldChange, Kind};
pub use entry::{LeaseId, Route, Service};
pub use extensions::{extension_of, faces_outside, has_identity};
pub use leases::{LeaseOutput, Leases, Renewal};
pub use outcome::{Applied, Effect, Refusal, RefusalKind, decode_result, encode_result};
pub use removals::{Drain, RemovalOutput, Removals, Stragglers, TooManyRemovals, Verdict};
pub use state::Registry;
pub(crate) use state::SharedEntry;
