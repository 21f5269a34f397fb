//! Clients that keep sending requests through all nodes while something else happens.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::ensure;

use super::rig::{NODES, Rig, agent, fetch};
use crate::{client, clock};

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
    /// What the story is doing, for the messages of failures.
    activity: Mutex<String>,
    is_over: AtomicBool,
}

impl Load {
    /// Sends requests to a service for as long as `meanwhile` runs.
    ///
    /// # Errors
    /// If `meanwhile` fails.
    pub fn run(
        rig: &Rig,
        method: &str,
        service: &str,
        meanwhile: impl FnOnce(&Load) -> anyhow::Result<()>,
    ) -> anyhow::Result<Load> {
        let load = Load::default();
        let result = thread::scope(|scope| {
            for node in NODES.repeat(CLIENTS_PER_NODE) {
                let load = &load;
                scope.spawn(move || load.send(rig, node, method, service));
            }
            let result = meanwhile(&load);
            load.is_over.store(true, Ordering::SeqCst);
            result
        });
        match (result, load.ensure_no_failure()) {
            (Err(error), Err(failures)) => anyhow::bail!("{error:#}; also, {failures}"),
            (result, _) => result.map(|()| load),
        }
    }

    fn send(&self, rig: &Rig, node: u16, method: &str, service: &str) {
        let (agent, port) = (agent(), rig.cluster.mesh_port(node));
        while !self.is_over.load(Ordering::SeqCst) {
            let failure = match fetch(&agent, method, port, service, "/work", "an order") {
                Ok(reply) if reply.status == 200 => {
                    self.successes.fetch_add(1, Ordering::SeqCst);
                    continue;
                }
                Ok(reply) => reply.to_string(),
                Err(error) => format!("{error:#}"),
            };
            let activity = self.activity.lock().expect("no client panics").clone();
            let line = format!("node {node}, {activity}: {failure}");
            self.failures.lock().expect("no client panics").push(line);
            thread::sleep(PAUSE);
        }
    }

    /// Says what the story does from now on.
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
    pub fn wait_for(&self, requests: u64) -> anyhow::Result<()> {
        let goal = self.successes() + requests;
        clock::wait(&format!("{requests} requests succeed"), client::TIMEOUT, || {
            Ok(self.successes() >= goal)
        })
    }

    /// Checks that all requests have succeeded.
    ///
    /// # Errors
    /// The first failures.
    pub fn ensure_no_failure(&self) -> anyhow::Result<()> {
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
