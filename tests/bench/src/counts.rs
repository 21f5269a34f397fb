//! `scripts/bench counts`: what the guests execute, compared with the entries in `tests/bench/counts.toml`.
//!
//! Timings on a shared host hide a loss of a few percent, so QEMU counts instructions. Those also depend on
//! timing, through the size of batches and the timers that fire meanwhile. So requests are sent in fixed
//! groups to idle nodes. Each group is counted on its own, and a low percentile leaves out those that were
//! disturbed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use harness::backend::Backend;
use harness::etcd::{Client, Request};
use harness::{TIMEOUT, resp, wait};
use hostkit::{clock, image};
use launcher::creation::{AccelOption, Options};
use launcher::host::qmp::Monitor;
use launcher::layout;
use launcher::machines::launch;
use serde_json::json;

use crate::Arguments;
use crate::figures::{Figures, median, percentile};
use crate::machines::{self, Testbed};

const FILE: &str = "tests/bench/counts.toml";
/// A count may be this much above its entry.
const TOLERANCE: f64 = 1.05;
/// Small requests in a group. They fit one packet, so the node gets them at once.
pub(super) const GROUP: usize = 16;
/// A boot ends this long after all nodes know their leader.
const SETTLING: Duration = Duration::from_secs(1);
const BOOT_TIMEOUT: Duration = Duration::from_secs(120);
/// An idle node repeats nearly all of its work within this time.
const IDLE_WINDOW: Duration = Duration::from_secs(2);

/// How the groups of one kind of request are counted.
#[derive(Clone, Copy)]
pub(super) struct Method {
    /// How long the nodes go on working after the reply.
    rest: Duration,
    /// The percentile of all groups that differs least from run to run.
    percent: f64,
}

impl Method {
    /// The count that stands for those of all groups.
    pub(super) fn typical(self, counts: &[f64]) -> f64 {
        percentile(counts, self.percent)
    }
}

/// A follower gets a write up to 25 ms later. A few writes are cheaper, because they share a heartbeat.
pub(super) const WRITE: Method = Method { rest: Duration::from_millis(32), percent: 25.0 };
/// Whatever else happens only adds to a read.
const READ: Method = Method { rest: Duration::from_millis(4), percent: 5.0 };

struct Plan {
    boots: usize,
    idle_windows: usize,
    groups: usize,
}

const FULL: Plan = Plan { boots: 5, idle_windows: 13, groups: 300 };
const QUICK: Plan = Plan { boots: 1, idle_windows: 3, groups: 40 };

type Count = (&'static str, f64);

/// All figures of `scripts/bench counts`. A count that is too high makes the benchmark fail.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let (image, backend) = (args.image()?, Backend::fixed(0)?);
    let Plan { boots, idle_windows, groups } = args.choose(QUICK, FULL);
    let conditions = format!(
        "instructions of 3 nodes of 64 MiB together; the smallest of {boots} boots, until {SETTLING:?} \
         after the election; the median of {idle_windows} idle windows of {IDLE_WINDOW:?}; the 25th \
         percentile for writes and the 5th for reads, of {groups} groups at the leader, each of {GROUP} \
         SETs, traced SETs, GETs, puts or ledger entries of 16 bytes, or of one SET of 5 KB, ledger entry, \
         or GET of 1 KiB through the mesh; the largest heap of a node"
    );
    figures.condition("counts", conditions);
    let mut of_boots = Vec::new();
    for _ in 1..boots {
        of_boots.push(Meter::boot(&image, backend.port)?.read()?);
    }
    let mut meter = Meter::boot(&image, backend.port)?;
    of_boots.push(meter.read()?);
    let mut counts = vec![
        ("instructions_per_boot", percentile(&of_boots, 0.0)),
        ("instructions_per_idle_second", meter.per_idle_second(idle_windows)?),
        ("heap_after_boot_bytes", largest_heap(&meter.cluster)?),
    ];
    counts.extend(of_requests(&mut meter, groups, backend.port)?);
    judge(figures, &counts, &read_entries()?);
    Ok(())
}

/// A cluster whose machines count their instructions.
pub(super) struct Meter {
    pub(super) cluster: Testbed,
    monitors: Vec<Monitor>,
}

impl Meter {
    /// Starts a new cluster of small machines, and waits until it has booted.
    fn boot(image: &Path, backend: u16) -> Result<Meter> {
        machines::remove_all()?;
        let mut cluster = machines::prepare(machines::NAME, &emulated(image))?;
        cluster.allow_ports(&[backend])?;
        Meter::start(cluster)
    }

    /// Starts a cluster, and waits until it has booted. Only the serial logs are read meanwhile, because a
    /// request would add to the count.
    pub(super) fn start(mut cluster: Testbed) -> Result<Meter> {
        cluster.local.description.counts_instructions = true;
        let mut children = launch::start_all(&cluster.local)?;
        let knows_leader =
            |node| cluster.serial_log(node).is_ok_and(|log| log.contains("is the leader of term"));
        wait::poll("the nodes elect a leader", BOOT_TIMEOUT, Duration::from_millis(20), || {
            launch::check_machines(&cluster.local, &mut children)?;
            Ok(cluster.nodes().all(knows_leader))
        })?;
        wait::sleep(SETTLING)?;
        let monitors = cluster
            .nodes()
            .map(|node| Monitor::connect(&cluster.local.join(layout::qmp_socket(node))));
        Ok(Meter { monitors: monitors.collect::<Result<_>>()?, cluster })
    }

    /// What all machines have executed since they were started.
    pub(super) fn read(&mut self) -> Result<f64> {
        let read =
            |it: &mut Monitor| harness::number(&it.execute("query-replay", json!({}))?, "icount");
        self.monitors.iter_mut().map(read).sum()
    }

    /// The median of so many windows. It leaves out the handshakes with which nodes renew their links.
    fn per_idle_second(&mut self, windows: usize) -> Result<f64> {
        let rate = |_| {
            let (before, started) = (self.read()?, clock::now());
            wait::sleep(IDLE_WINDOW)?;
            Ok((self.read()? - before) / started.elapsed().as_secs_f64())
        };
        Ok(median(&(0..windows).map(rate).collect::<Result<Vec<_>>>()?))
    }

    /// The instructions per group of requests. `send` makes one, and waits for its replies.
    fn per_group(
        &mut self,
        groups: usize,
        method: Method,
        mut send: impl FnMut() -> Result<()>,
    ) -> Result<f64> {
        let counts = (0..groups).map(|_| self.count(method, &mut send));
        Ok(method.typical(&counts.collect::<Result<Vec<_>>>()?))
    }

    /// The instructions for one group.
    pub(super) fn count(
        &mut self,
        method: Method,
        send: impl FnOnce() -> Result<()>,
    ) -> Result<f64> {
        let before = self.read()?;
        send()?;
        wait::sleep(method.rest)?;
        Ok(self.read()? - before)
    }
}

/// The options of a cluster whose instructions can be counted.
pub(super) fn emulated(image: &Path) -> Options {
    Options { image: Some(image.into()), accel: Some(AccelOption::Tcg), ..Options::default() }
}

fn largest_heap(cluster: &Testbed) -> Result<f64> {
    cluster.nodes().try_fold(0.0, |largest, node| {
        Ok(f64::max(largest, cluster.sample(node, "coterie_heap_bytes")?))
    })
}

fn of_requests(meter: &mut Meter, groups: usize, backend: u16) -> Result<Vec<Count>> {
    let (leader, cluster) = (machines::leader(&meter.cluster)?, meter.cluster.clone());
    let mut counts = Vec::new();
    let mut count = |name, requests: usize, method, send: &mut dyn FnMut() -> Result<()>| {
        eprintln!("counting {name}");
        meter
            .per_group(groups, method, send)
            .map(|count| counts.push((name, count / requests as f64)))
    };
    let keys: Vec<_> = (0..GROUP).map(|number| format!("key:{number:02}")).collect();
    let (short, long) = ("v".repeat(16), "v".repeat(5_000));
    let (mut sets, mut gets, mut puts) = (redis::pipe(), redis::pipe(), Vec::new());
    let mut appends = redis::pipe();
    for key in &keys {
        appends.cmd("LEDGER.APPEND").arg(&short);
        sets.set(key, &short);
        gets.get(key);
        puts.push(Request::put(key.as_bytes(), short.as_bytes()));
    }
    let redis = &mut cluster.redis(leader)?;
    count("instructions_per_set", GROUP, WRITE, &mut || Ok(sets.exec(redis)?))?;
    count("instructions_per_get", GROUP, READ, &mut || Ok(gets.exec(redis)?))?;
    count("instructions_per_large_set", 1, WRITE, &mut || resp::set(redis, "long", &long))?;
    let etcd = &mut Client::connect(cluster.etcd_port(leader), TIMEOUT)?;
    count("instructions_per_etcd_put", GROUP, WRITE, &mut || call_all(etcd, &puts))?;
    cluster.mesh(leader).register("web", "only", backend)?;
    let web = cluster.service(leader, "web");
    count("instructions_per_mesh_request", 1, READ, &mut || web.get("/")?.ok().map(drop))?;
    count("instructions_per_ledger_entry", 1, WRITE, &mut || {
        resp::append(redis, &short).map(drop)
    })?;
    count("instructions_per_batched_entry", GROUP, WRITE, &mut || Ok(appends.exec(redis)?))?;
    cluster.shell(leader, "trace sampling 100%")?;
    count("instructions_per_traced_set", GROUP, WRITE, &mut || Ok(sets.exec(redis)?))?;
    Ok(counts)
}

pub(super) fn call_all(client: &mut Client, requests: &[Request]) -> Result<()> {
    ensure!(requests.iter().all(|request| client.begin(request)), "the connection is busy");
    while client.pending() > 0 {
        let replies = client.exchange()?.context("no response in time")?;
        replies.into_iter().try_for_each(|reply| reply.message.map(drop))?;
    }
    Ok(())
}

fn read_entries() -> Result<BTreeMap<String, f64>> {
    let text = std::fs::read_to_string(image::root()?.join(FILE)).context(FILE)?;
    toml::from_str(&text).context(FILE)
}

fn judge(figures: &mut Figures, counts: &[Count], entries: &BTreeMap<String, f64>) {
    for &(name, count) in counts {
        let limit = entries.get(name).map_or(0.0, |entry| (entry * TOLERANCE).round());
        figures.add(name, count.round(), "").at_most(limit);
        if count.round() > limit {
            figures
                .fail(name, &anyhow!("it is more than 5 % above its entry in {FILE}, or has none"));
        } else if count * TOLERANCE * TOLERANCE < limit {
            eprintln!("note: {name} has improved; lower its entry in {FILE}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_may_be_five_percent_above_its_entry() {
        let fails = |name, count| {
            let mut figures = Figures::default();
            judge(&mut figures, &[(name, count)], &[("a".into(), 1_000.0)].into());
            figures.is_incomplete()
        };
        assert!(!fails("a", 500.0) && !fails("a", 1_050.0));
        assert!(fails("a", 1_051.0) && fails("without an entry", 1.0));
    }
}
