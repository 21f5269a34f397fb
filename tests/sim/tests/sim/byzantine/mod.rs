//! Scenarios of the ledger's consensus, most of them with Byzantine replicas. `sim --byzantine` runs random
//! ones.

mod groups;
mod limits;
#[cfg(feature = "mutants")]
mod mutants;
mod recovery;
mod seeds;
mod service;
mod twins;
mod views;
mod vouching;
