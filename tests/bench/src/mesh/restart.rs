//! A rolling restart under load: each instance is removed, stopped, started and registered again.

use anyhow::{Result, ensure};
use harness::backend::Backend;
use harness::cluster::MeshApi;
use harness::http::{Generator, Pace, Tally};
use harness::threads::{self, Stop};

use crate::Arguments;
use crate::figures::Figures;
use crate::machines::{self, Testbed};

const INSTANCES: u16 = 3;
/// To each node.
const CONNECTIONS: usize = 4;
const SERVICE: &str = "orders";

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let ((cluster, ports), rounds) = (super::boot_three(INSTANCES)?, args.choose(2, 20));
    eprintln!("restarting instances under load");
    figures.condition(
        "restart",
        format!(
            "{rounds} rounds of {INSTANCES} instances; POSTs, which are not retried, on {CONNECTIONS} busy \
             connections to each of 3 nodes"
        ),
    );
    let apis: Vec<_> = cluster.nodes().map(|node| cluster.mesh(node)).collect();
    let mut backends = apis
        .iter()
        .zip(ports)
        .map(|(api, port)| start(api, port))
        .collect::<Result<Vec<_>, _>>()?;
    // This waits until the node has caught up.
    apis.iter().try_for_each(|api| api.get(&format!("services/{SERVICE}")).map(drop))?;
    let tallies = under_load(&cluster, || {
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
    figures.add("restart_requests", total(|tally| tally.sent), "");
    figures.add("restart_failed_requests", total(|tally| tally.failures), "").at_most(0.0);
    Ok(())
}

fn start(api: &MeshApi, port: u16) -> Result<Backend> {
    let backend = Backend::fixed(port)?;
    api.register(SERVICE, &format!("i{port}"), port)?;
    Ok(backend)
}

fn restart(api: &MeshApi, old: Backend) -> Result<Backend> {
    let port = old.port;
    let answer = api.delete(&format!("services/{SERVICE}/instances/i{port}"))?;
    ensure!(answer["may_stop"] == true, "a removal was answered with {answer}");
    drop(old);
    let new = start(api, port)?;
    machines::wait_until("a restarted instance gets requests", || Ok(new.requests() > 0))?;
    Ok(new)
}

/// Keeps all nodes busy during `work`, and returns what their clients have seen.
fn under_load(cluster: &Testbed, work: impl FnOnce() -> Result<()>) -> Result<Vec<Tally>> {
    let load = |node, stop: &Stop| {
        let mut generator =
            Generator::connect(cluster.mesh_port(node), CONNECTIONS, "POST", SERVICE)?;
        generator.run(Pace::Closed, |_| !stop.is_set())
    };
    Ok(threads::during(cluster.nodes(), load, work)?.1)
}
