//! Measures how the shards of node 1 share the requests of the mesh.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::http::{Generator, Pace, Tally};
use crate::{Cluster, qmp, wait};

/// The number of clients.
pub const CONNECTIONS: usize = 64;
/// The service that they ask. It must have an instance.
pub const SERVICE: &str = "orders";
/// [`Spread::measure`] sends at least so many requests.
pub const REQUESTS: usize = 10_000;
/// A hash assigns the connections, so one set of them is uneven by 15 % in one run of 60.
const SETS_OF_CONNECTIONS: usize = 3;
/// A shard has reported its figures after this time.
const REPORTED: Duration = Duration::from_millis(1_200);

/// Connects the clients to a node.
///
/// # Errors
/// If a connection is refused.
pub fn connect(cluster: &Cluster, node: u16) -> Result<Generator> {
    Generator::connect(cluster.mesh_port(node), CONNECTIONS, "GET", SERVICE)
}

/// Sends requests as fast as they are answered, for so many seconds.
///
/// # Errors
/// If a request fails.
pub fn load(clients: &mut Generator, seconds: u64) -> Result<Tally> {
    clients.run(Pace::Closed, |tally| tally.elapsed.as_secs() < seconds)?.without_failures()
}

/// One column of a table, with 0 for what is no number.
pub fn column(rows: &Value, name: &str) -> Vec<f64> {
    let rows = rows.as_array().into_iter().flatten();
    rows.map(|row| row[name].as_f64().unwrap_or_default()).collect()
}

/// What a new node with two processors and two shards has done with its first requests.
#[derive(Debug)]
pub struct Spread {
    /// The worker's part of the requests, from 0 to 1.
    pub of_worker: f64,
    /// The part of the received frames that have crossed processors, from 0 to 1.
    pub crossed: f64,
    /// The number of frames that were dropped between processors, or arrived out of order.
    pub disturbed: f64,
    /// Whether the worker has a queue pair.
    pub has_queue: bool,
}

impl Spread {
    /// Sends the requests.
    ///
    /// # Errors
    /// If one fails, or is not counted by exactly one shard.
    pub fn measure(cluster: &Cluster) -> Result<Spread> {
        let mut sent = 0;
        for set in 1..=SETS_OF_CONNECTIONS {
            let mut clients = connect(cluster, 1)?;
            while sent < set * REQUESTS {
                sent += load(&mut clients, 1)?.sent;
            }
        }
        wait::sleep(REPORTED)?;
        let requests = column(&cluster.shell_json(1, "mesh status")?["shards"], "requests");
        ensure!(
            requests.len() == 2 && requests.iter().sum::<f64>() as usize == sent,
            "{sent} requests are counted as {requests:?}"
        );
        let processors = cluster.shell_json(1, "netio status")?["processors"].take();
        let sum = |name| column(&processors, name).iter().sum::<f64>();
        Ok(Spread {
            of_worker: requests[1] / sent as f64,
            crossed: sum("passed") / sum("received"),
            disturbed: sum("out_of_order") + sum("dropped"),
            has_queue: processors[1]["queue"] == 1,
        })
    }
}

/// The microseconds of the host's processor time that the first processor takes for a request. This is the
/// median of three runs of 3 s, after the emulator has translated the code.
///
/// # Errors
/// If a request fails.
pub fn first_processor_us(cluster: &Cluster) -> Result<f64> {
    let mut clients = connect(cluster, 1)?;
    load(&mut clients, 2)?;
    let measure = |_| {
        let before = qmp::first_processor_time(cluster, 1)?;
        let requests = load(&mut clients, 3)?.sent as f64;
        Ok((qmp::first_processor_time(cluster, 1)? - before).as_secs_f64() * 1e6 / requests)
    };
    let mut all = (0..3).map(measure).collect::<Result<Vec<f64>>>()?;
    all.sort_by(f64::total_cmp);
    Ok(all[1])
}
