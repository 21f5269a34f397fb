//! WASI preview 1 for containers: arguments, clocks, randomness, output, files, streams and the replicated
//! store, as plain data that is saved and restored together with the program's memory.
//!
//! It has no clock and does no I/O, and each call does a bounded amount of work.
//!
//! - A [`Program`] is a checked module with its files. All containers of an image share it.
//! - A [`Process`] runs for a given amount of fuel. What it needs from outside is an [`Output`].
//! - A process that serves HTTP may have a pool of instances, within [`PoolLimits`].
//! - Its [`Streams`] are numbered byte streams, which its owner connects to clients and services.
//! - [`Process::take_chunk`] and [`Process::save_state`] produce a snapshot, and a [`Restorer`] checks it.
//! - A [`Capture`] takes one from a running process in parts, and an [`Archive`] is one as a file.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod archive;
mod calls;
mod capture;
mod clock;
mod config;
mod descriptors;
mod errno;
mod exchange;
mod files;
mod heap;
mod log;
mod meter;
mod pool;
mod process;
mod program;
mod random;
mod record;
mod rights;
mod snapshot;
mod store;
mod streams;
mod system;
#[cfg(feature = "testing")]
pub mod testing;
mod worker;

pub use archive::Archive;
pub use capture::Capture;
pub use config::{Config, Limits, StartError};
pub use files::{ImageError, append_files};
pub use log::Log;
pub use meter::{Rate, Usage};
pub use pool::{PoolLimits, PoolStatus};
pub use process::{Output, Process, Status};
pub use program::{Program, ProgramError};
pub use snapshot::Restorer;
pub use store::{Operation, Reply, ReplyError, Request, Ticket};
pub use streams::{Refusal, StreamId, Streams};
