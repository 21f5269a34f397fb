//! The system interface, through a program that makes any call, and through real programs.

mod arguments;
mod captures;
mod devices;
mod files;
mod guests;
mod keys;
mod keyvalue;
mod links;
mod programs;
mod resources;
mod rights;
mod snapshots;
mod streams;
mod support;
