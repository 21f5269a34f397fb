//! Tests of whole nodes, through their ports.

mod admission;
mod calls;
mod containers;
mod failover;
mod founding;
mod front_door;
mod group;
mod health;
mod keys;
mod mesh;
mod mesh_names;
mod pacing;
mod security;
mod sentinel;
mod shards;
mod subscribers;
mod trace;
mod workers;
pub(crate) mod world;
