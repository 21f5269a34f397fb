//! The system interface, through a program that makes any call, and through real programs.

mod arguments;
mod captures;
mod files;
mod guests;
mod keys;
mod programs;
mod resources;
mod snapshots;
mod streams;
mod support;
