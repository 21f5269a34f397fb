//! Containers as people build and operate them, through the command line. These tests need the guests.

pub mod calls;
pub mod compiler;
pub mod example;
pub mod files;
pub mod history;
pub mod interfaces;
pub mod isolation;
pub mod jobs;
pub mod languages;
pub mod layout;
pub mod output;
mod pools;
pub mod processors;
pub mod registry;
pub mod shipping;
pub mod spreading;
pub mod updates;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, wait};

use super::WORKER;
use super::migration::WITHIN;

/// The command that runs `worker.wasm`. Spaces separate the options.
fn worker<'a>(name: &'a str, options: &'a str) -> Vec<&'a str> {
    ["run", WORKER, "--name", name].into_iter().chain(options.split_whitespace()).collect()
}

/// Checks the answer to one request through node 1.
fn expect_answer(cluster: &Cluster, service: &str, path: &str, expected: &str) -> Result<()> {
    let found = cluster.proxy(1, service, path)?.ok()?;
    ensure!(found == expected, "{service}{path} answers {found:?} instead of {expected:?}");
    Ok(())
}

/// Repeats a command until it prints this text.
fn wait_for_output(cluster: &Cluster, words: &[&str], text: &str) -> Result<()> {
    wait::retry(text, WITHIN, || cluster.prints(words, &[text]))
}

fn ensure_no_restart(cluster: &Cluster, name: &str) -> Result<()> {
    let status = cluster.container(1, name)?;
    let replicas = status["replicas"].as_array().context("no replicas")?;
    ensure!(replicas.iter().all(|it| it["restarts"] == 0), "it has restarted: {status}");
    Ok(())
}
