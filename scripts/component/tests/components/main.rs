//! Joins components, and runs them as a node does.

mod commands;
mod guest;
mod http;
mod interfaces;
mod joining;
mod pools;
mod support;
