//! Tests of the store with a disk that crashes, gets damaged, fills up and returns wrong data.

mod crash;
mod damage;
mod disk;
mod format_3;
mod growth;
mod headers;
mod install;
mod model;
mod notes;
mod ring;
mod snapshot;
mod streaming;
