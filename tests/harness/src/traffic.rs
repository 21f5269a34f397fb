//! Clients that keep sending requests through the mesh of three nodes while something else happens.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::threads::{self, Stop};
use crate::{Cluster, TIMEOUT, http, wait};

/// The nodes of a default cluster.
const NODES: [u16; 3] = [1, 2, 3];
const CLIENTS_PER_NODE: usize = 2;
/// The wait after a failure, so that quick failures do not take the processors from the machines.
const PAUSE: Duration = Duration::from_millis(10);
/// How many failures an error quotes.
const FAILURES_SHOWN: usize = 5;

/// The results of the clients so far.
#[derive(Default)]
pub struct Load {
    successes: AtomicU64,
    failures: Mutex<Vec<String>>,
    /// What the test is doing, for the messages of failures.
    activity: Mutex<String>,
}

impl Load {
    /// Sends requests to a service for as long as `meanwhile` runs.
    ///
    /// # Errors
    /// If `meanwhile` fails.
    pub fn run(
        cluster: &Cluster,
        method: &str,
        service: &str,
        meanwhile: impl FnOnce(&Load) -> Result<()>,
    ) -> Result<Load> {
        let load = Load::default();
        let send = |node, stop: &Stop| {
            load.send(&cluster.service(node, service), node, method, stop);
            Ok(())
        };
        let result = threads::during(NODES.repeat(CLIENTS_PER_NODE), send, || meanwhile(&load));
        match (result, load.ensure_no_failure()) {
            (Err(error), Err(failures)) => bail!("{error:#}; also, {failures}"),
            (result, _) => result.map(|_| load),
        }
    }

    fn send(&self, client: &http::Client, node: u16, method: &str, stop: &Stop) {
        while !stop.is_set() {
            let failure =
                match client.request(method, "/work", "an order").and_then(http::Reply::ok) {
                    Ok(_) => {
                        self.successes.fetch_add(1, Ordering::SeqCst);
                        continue;
                    }
                    Err(error) => format!("{error:#}"),
                };
            let activity = self.activity.lock().expect("no client panics").clone();
            let line = format!("node {node}, {activity}: {failure}");
            self.failures.lock().expect("no client panics").push(line);
            thread::sleep(PAUSE);
        }
    }

    /// Says what the test does from now on.
    pub fn note(&self, activity: &str) {
        activity.clone_into(&mut self.activity.lock().expect("no client panics"));
    }

    /// How many requests have succeeded.
    pub fn successes(&self) -> u64 {
        self.successes.load(Ordering::SeqCst)
    }

    /// Waits until so many further requests have succeeded.
    ///
    /// # Errors
    /// On a timeout.
    pub fn wait_for(&self, requests: u64) -> Result<()> {
        let goal = self.successes() + requests;
        wait::until(&format!("{requests} requests succeed"), TIMEOUT, || {
            Ok(self.successes() >= goal)
        })
    }

    /// Checks that all requests have succeeded.
    ///
    /// # Errors
    /// The first failures.
    pub fn ensure_no_failure(&self) -> Result<()> {
        let failures = self.failures.lock().expect("no client panics");
        ensure!(
            failures.is_empty(),
            "{} requests have failed and {} have succeeded; the first failures:\n{}",
            failures.len(),
            self.successes(),
            failures[..failures.len().min(FAILURES_SHOWN)].join("\n")
        );
        Ok(())
    }
}
