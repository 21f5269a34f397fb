//! A rolling restart under load: each instance is removed, stopped, started and registered again.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{anyhow, ensure};

use super::Effort;
use super::backend::Backend;
use super::nodes::{self, Api};
use crate::bench::figures::Figures;
use crate::bench::figures::Target::AtMost;
use crate::bench::generator::{Generator, Pace, Tally};
use crate::bench::machines;
use launcher::cluster::state::Description;

const INSTANCES: u16 = 3;
/// To each node.
const CONNECTIONS: usize = 4;
const SERVICE: &str = "orders";

pub(super) fn measure(figures: &mut Figures, effort: Effort) -> anyhow::Result<()> {
    let ((description, ports), rounds) = (nodes::boot_three(INSTANCES)?, effort.choose(2, 20));
    eprintln!("restarting instances under load");
    figures.condition(
        "restart",
        format!(
            "{rounds} rounds of {INSTANCES} instances; POSTs, which are not retried, on {CONNECTIONS} busy \
             connections to each of 3 nodes"
        ),
    );
    let apis: Vec<_> = description.node_numbers().map(|node| Api::of(&description, node)).collect();
    let mut backends = apis
        .iter()
        .zip(ports)
        .map(|(api, port)| start(api, port))
        .collect::<Result<Vec<_>, _>>()?;
    // This waits until the node has caught up.
    apis.iter().try_for_each(|api| api.get(&format!("services/{SERVICE}")).map(drop))?;
    let tallies = under_load(&description, || {
        for turn in 0..rounds * backends.len() {
            // Each instance goes through each node in turn.
            let api = &apis[(turn + turn / backends.len()) % apis.len()];
            let old = backends.remove(0);
            backends.push(restart(api, old)?);
        }
        Ok(())
    })?;
    for failure in tallies.iter().filter_map(|tally| tally.first_failure.as_ref()) {
        eprintln!("a request has failed: {failure}");
    }
    let total = |of: fn(&Tally) -> usize| tallies.iter().map(of).sum::<usize>() as f64;
    figures.add("restart_requests", total(|tally| tally.sent), "", None);
    figures.add("restart_failed_requests", total(|tally| tally.failures), "", Some(AtMost(0.0)));
    Ok(())
}

fn start(api: &Api, port: u16) -> anyhow::Result<Backend> {
    let backend = Backend::start(port)?;
    api.register(SERVICE, &format!("i{port}"), port)?;
    Ok(backend)
}

fn restart(api: &Api, old: Backend) -> anyhow::Result<Backend> {
    let port = old.port;
    let answer = api.delete(&format!("services/{SERVICE}/instances/i{port}"))?;
    ensure!(answer["may_stop"] == true, "a removal was answered with {answer}");
    drop(old);
    let new = start(api, port)?;
    machines::wait_until("a restarted instance gets requests", || Ok(new.requests() > 0))?;
    Ok(new)
}

/// Keeps all nodes busy during `work`, and returns what their clients have seen.
fn under_load(
    description: &Description,
    work: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Tally>> {
    let is_over = &AtomicBool::new(false);
    let load = |node| {
        let mut generator =
            Generator::connect(description.mesh_port(node), CONNECTIONS, "POST", SERVICE)?;
        generator.run(Pace::Closed, |_| !is_over.load(Ordering::Relaxed))
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            description.node_numbers().map(|node| scope.spawn(move || load(node))).collect();
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        result?;
        threads
            .into_iter()
            .map(|it| it.join().map_err(|_| anyhow!("a client has panicked"))?)
            .collect()
    })
}
