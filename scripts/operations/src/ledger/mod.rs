//! Archives of the ledger, and what changes of the membership mean for it.

mod archiving;
pub(crate) mod copies;
pub(crate) mod handover;
mod proving;
pub(crate) mod replicas;
mod shelf;

pub use archiving::{Archive, archive};
pub use proving::{Prove, prove};
