//! The tests on virtual machines that start nodes in other ways than `coterie up` does.
//! `vm` lists and runs them.
#![forbid(unsafe_code)]

pub mod hosts;
pub mod hypervisors;
