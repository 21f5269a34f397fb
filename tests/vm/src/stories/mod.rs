//! The list of all stories, and what they share.

mod absence;
mod alone;
mod audit;
mod backups;
mod browser;
mod captures;
mod clock;
mod containers;
mod crowded;
mod curl;
mod damage;
mod disk;
mod expiry;
mod failures;
mod floods;
mod gateway;
mod habits;
mod health;
mod hosts;
mod http;
mod hypervisors;
mod install;
mod leases;
mod ledger;
mod liars;
mod libraries;
mod members;
mod mesh;
mod metrics;
mod migration;
mod netio;
mod networks;
mod nonsense;
mod old_disks;
mod others;
mod packets;
mod pasting;
mod power;
mod removals;
mod rolling;
mod same_number;
mod scheduling;
mod scripts;
mod serves;
mod shell;
mod sizes;
mod snapshots;
mod startup;
mod tracing;
mod upgrade;

use std::time::Duration;

use anyhow::Context;

use crate::cluster::Cluster;

/// The result of a story that does not fail.
pub enum Ending {
    /// The story passed.
    Good,
    /// The story cannot run here, for this reason.
    Skipped(&'static str),
}

/// A story.
pub struct Story {
    /// Its name.
    pub name: &'static str,
    /// What it tests.
    pub about: &'static str,
    /// Its time limit.
    pub limit: Duration,
    /// Runs it.
    pub tell: fn(&mut World) -> anyhow::Result<Ending>,
}

/// Creates the clusters of a story.
pub struct World {
    name: String,
    story: &'static str,
    clusters: u32,
}

impl World {
    /// Uses this prefix for the names of its clusters.
    pub fn new(name: &str, story: &'static str) -> World {
        World { name: name.into(), story, clusters: 0 }
    }

    /// A cluster that has not been started.
    ///
    /// # Errors
    /// If there are no free ports.
    pub fn cluster(&mut self) -> anyhow::Result<Cluster> {
        self.clusters += 1;
        Cluster::new(format!("{}-{}", self.name, self.clusters))
    }

    /// Starts a cluster with these options for `up`.
    ///
    /// # Errors
    /// If it does not start.
    pub fn boot(&mut self, options: &[&str]) -> anyhow::Result<Cluster> {
        let cluster = self.cluster()?;
        cluster.up(options)?;
        Ok(cluster)
    }
}

const fn story(
    name: &'static str,
    limit_s: u64,
    tell: fn(&mut World) -> anyhow::Result<Ending>,
    about: &'static str,
) -> Story {
    Story { name, about, limit: Duration::from_secs(limit_s), tell }
}

/// The stories that boot the adversary's image, which takes minutes to build.
pub const WITH_ADVERSARY: [&str; 2] = ["liars", "flood"];

/// The stories that boot the packet generator.
pub const WITH_GENERATOR: [&str; 7] =
    ["packets", "queues", "virtio-user", "testpmd", "offloads", "rss", "linux"];

/// The stories that run by default: every service, failover, power loss, damaged disks and old data. They use
/// nothing but their own clusters and ports, and assert no speed, so two of them can run at the same time.
/// All others run alone.
pub const BY_DEFAULT: &[&str] = &[
    "refusals",
    "instructions",
    "serves",
    "trace-error",
    "leader-killed",
    "leader-paused",
    "slow-disk",
    "partition",
    "power-failure",
    "snapshots",
    "backup",
    "recover-old",
    "upgrade",
    "rolling-last",
    "grows",
    "leader-removed",
    "wiped",
    "resized",
    "damaged-disk",
    "states-recalled",
    "ledger",
    "audit",
    "shell",
    "health",
    "token",
    "curl",
    "mesh",
    "containers",
    "migration",
    "scheduling",
    "netio",
    "nonsense",
    "metrics",
    "old-disk",
    "gateway",
    "microvm",
    "up-twice",
];

/// All stories, in the order in which they run.
pub const ALL: &[Story] = &[
    story("refusals", 40, alone::refusals, "invalid settings and damaged disks end the boot"),
    story("moved", 40, alone::moved, "a disk works on another machine type"),
    story(
        "instructions",
        60,
        alone::instructions,
        "checksums by the processor and by tables agree",
    ),
    story("firecracker", 90, hypervisors::like_firecracker, "QEMU imitates this hypervisor"),
    story("cloud-hypervisor", 90, hypervisors::like_cloud_hypervisor, "QEMU imitates this one"),
    story("much-memory", 60, hypervisors::much_memory, "a machine with 4 GiB"),
    story("lease-saved", 120, hypervisors::leader_saved, "no stale read after save and restore"),
    story("packets", 150, packets::arrive, "packet generator: frames arrive without being copied"),
    story("queues", 150, packets::queues, "two processors: each flow stays on one queue pair"),
    story("virtio-user", 120, others::virtio_user, "our switch with DPDK's driver on both sides"),
    story(
        "testpmd",
        120,
        others::testpmd,
        "our driver with DPDK's device, split and packed virtqueues",
    ),
    story("offloads", 60, others::offloads, "TCP offloads between a machine and the host's kernel"),
    story("rss", 60, others::rss, "QEMU's card distributes flows among two queue pairs"),
    story("linux", 90, others::linux, "TCP offloads between a machine and a Linux guest"),
    story("clock", 60, clock::rate, "the nodes' clocks run at the right speed"),
    story(
        "one-core",
        240,
        crowded::one_core,
        "32 nodes on one core serve the store and the ledger",
    ),
    story("wrong-date", 90, expiry::wrong_date, "a leader 400 days ahead expires no key"),
    story("suspended", 120, expiry::suspended, "locks outlast a suspension of all machines"),
    story("serves", 40, serves::every_node, "every node accepts writes, and all nodes read them"),
    story("redis-py", 120, libraries::redis_py, "this client in a failover and a restart"),
    story("node-redis", 120, libraries::node_redis, "this client in a failover and a restart"),
    story("ioredis", 120, libraries::ioredis, "this client in a failover and a restart"),
    story("hiredis", 120, libraries::hiredis, "this client in a failover and a restart"),
    story("redis-rs", 60, libraries::redis_rs, "the crate redis in a failover"),
    story("redis-benchmark", 420, libraries::benchmark, "50 connections in a failover"),
    story(
        "trace-error",
        60,
        tracing::error,
        "a failed request is traced afterwards, with its stack",
    ),
    story("otel-sdk", 240, tracing::sdk, "OpenTelemetry's SDK and messages, through nginx"),
    story(
        "collector",
        240,
        tracing::collector,
        "export to rotel under load, while a node is killed",
    ),
    story("leader-killed", 60, failures::leader_killed, "failover, and the old leader catches up"),
    story(
        "leader-paused",
        60,
        failures::leader_paused,
        "no stale read after a paused leader resumes",
    ),
    story(
        "lease",
        60,
        leases::leader_suspended,
        "no stale read by lease after a leader was suspended",
    ),
    story(
        "partition",
        60,
        failures::partition,
        "a leader in a minority reports it, and follows later",
    ),
    story(
        "power-failure",
        90,
        power::all_at_once,
        "all nodes die under load: no acknowledged write is lost",
    ),
    story("snapshots", 90, snapshots::in_place_of_the_log, "a node far behind is sent a snapshot"),
    story("backup", 180, backups::restored, "a backup under load is restored with everything"),
    story("recover", 120, backups::recovered, "two of three disks are lost for good"),
    story(
        "recover-old",
        90,
        backups::from_first_release,
        "a disk of an earlier release is recovered",
    ),
    story("upgrade", 90, upgrade::from_first_release, "data of an earlier release can be read"),
    story(
        "rolling",
        240,
        rolling::from_release,
        "a released cluster is upgraded under load, and rolled back",
    ),
    story(
        "rolling-last",
        120,
        rolling::from_last_release,
        "the last release and this image work together",
    ),
    story("rolling-ledger", 300, rolling::large_ledger, "the same for a ledger of twelve nodes"),
    story(
        "bad-upgrade",
        180,
        rolling::failures,
        "an upgrade stops at a node that does not come back",
    ),
    story("grows", 120, members::grows, "a fourth node joins under load"),
    story(
        "leader-removed",
        120,
        members::leader_removed,
        "the leader is removed; its number is not reused",
    ),
    story("wiped", 120, members::wiped, "a node with a lost disk is replaced"),
    story("add-interrupted", 120, members::add_interrupted, "Ctrl-C during 'add'"),
    story("founders", 180, removals::founders, "replacing founders keeps the ledger's quorum"),
    story("ledger-gaps", 180, removals::gaps, "'remove' keeps entries that other founders skipped"),
    story("no-majority", 120, removals::without_majority, "a refused removal never takes effect"),
    story("last-image", 120, removals::last_image, "'remove' keeps the last copy of an image"),
    story("bad-nodes", 120, startup::bad_nodes, "'up' starts the nodes that can start"),
    story("frozen", 90, startup::frozen, "a machine is stopped by a signal"),
    story("unmounted", 60, startup::unmounted, "the volume with the disks is not mounted"),
    story("full", 180, disk::full, "a full store rejects writes, and deleting keys makes room"),
    story("resized", 90, sizes::changed, "more and less memory, and larger disks"),
    story(
        "damaged-disk",
        60,
        damage::repaired,
        "a damaged log and snapshot are repaired from other nodes",
    ),
    story(
        "states-recalled",
        120,
        damage::recalled,
        "two nodes lose their snapshots and get the third's",
    ),
    story(
        "damaged-everywhere",
        120,
        damage::nowhere,
        "an entry is damaged on all disks: the cluster stops",
    ),
    story(
        "ledger",
        120,
        ledger::survives,
        "the ledger survives the loss of the primary and of all nodes",
    ),
    story("absence", 120, absence::comes_back, "a replica that missed many blocks catches up"),
    story("slow-disk", 90, failures::slow_disks, "an election with two writes per second"),
    story("audit", 60, audit::disks, "scripts/audit verifies disks and finds a changed byte"),
    story("liars", 240, liars::outvoted, "one Byzantine node of four is outvoted and identified"),
    story("flood", 120, floods::bounded, "a flooding node slows the others only within the bound"),
    story("shell", 60, shell::session, "the shell on the serial port, interactive and scripted"),
    story("paste", 180, pasting::loses_nothing, "1,000 pasted commands run once and in order"),
    story("console", 90, pasting::is_shared, "several users of one serial port"),
    story("health", 90, health::states, "the health pages of isolated and removed nodes"),
    story("token", 120, http::token, "the token, the link, and a node that is disconnected"),
    story("openapi", 120, http::openapi, "responses match the OpenAPI file"),
    story("curl", 60, curl::values, "values, compare-and-swap and long polls over HTTP"),
    story("browser", 420, browser::three_nodes, "the web console: views, keyboard, tabs, failover"),
    story("browser-closed", 180, browser::closed, "the web console of one node, behind a token"),
    story("browser-looks", 420, browser::looks, "every view in three sizes, light and dark"),
    story("browser-32", 600, browser::many_nodes, "the web console with 32 nodes"),
    story("mesh", 180, mesh::serves, "HTTP and TCP services through every node, and their files"),
    story(
        "mesh-failures",
        180,
        mesh::failures::hidden,
        "instances die, restart or fail as canaries",
    ),
    story("mesh-regions", 90, mesh::regions::spill_over, "traffic spills over to another cluster"),
    story("mesh-smallest", 90, mesh::smallest::serves, "1,000 clients on nodes of 32 MiB"),
    story("containers", 180, containers::serve, "programs are started, updated and contained"),
    story("containers-memory", 120, containers::share_memory, "programs and data take turns"),
    story("containers-many", 120, containers::many, "512 replicas on three nodes of 256 MiB"),
    story(
        "migration",
        90,
        migration::moves,
        "a program moves with its connections, while nodes die",
    ),
    story("scheduling", 90, scheduling::places, "GPUs, zones, preemption, draining and removing"),
    story("netio", 60, netio::numbers, "network statistics and rate limits in the shell"),
    story("captures", 60, captures::well_formed, "all captured frames are well-formed"),
    story("nonsense", 40, nonsense::from_clients, "invalid requests are rejected and harm nobody"),
    story("metrics", 60, metrics::promtool, "promtool accepts the metrics"),
    story("old-disk", 120, old_disks::yesterday, "a disk is restored from an old copy"),
    story("old-services", 120, old_disks::services, "the copy has a deleted container and service"),
    story("running-copy", 60, old_disks::ledger_only, "the copy lacks only a ledger entry"),
    story("same-number", 60, same_number::impostor, "two machines with the same node number"),
    story("twins", 60, same_number::twin, "the same, when both have started equally often"),
    story("gateway", 60, gateway::connections, "connections survive all but the end of their node"),
    story("crowd", 60, gateway::crowd, "hundreds of clients with long commands all get replies"),
    story("socket", 60, networks::socket, "--net socket"),
    story("microvm", 60, networks::microvm, "--machine microvm"),
    story("rings", 90, networks::rings, "longer and shorter virtqueues"),
    story("link", 120, networks::link, "the link of the leader's network card goes down and up"),
    story("packed", 90, networks::packed, "packed virtqueues"),
    story("bridge", 60, networks::bridge, "--net bridge"),
    story("ovs", 90, networks::ovs, "--net ovs"),
    story("hosts-files", 120, hosts::files::are_stable, "exporting again, and mistakes"),
    story("hosts-libvirt", 240, hosts::libvirt::host_dies, "libvirt on two hosts; one dies"),
    story("hosts-systemd", 240, hosts::systemd::moves, "a cluster moves to three hosts"),
    story("hosts-nomad", 120, hosts::nomad::runs, "Nomad runs an exported node"),
    story("hosts-kubevirt", 120, hosts::kubevirt::is_valid, "exported objects match their schemas"),
    story(
        "up-twice",
        40,
        scripts::up_twice,
        "a second 'up' starts only missing nodes; usage errors",
    ),
    story("habits", 120, habits::survived, "a dead switch, other ports, a deleted folder"),
    story("side-by-side", 60, scripts::side_by_side, "two clusters do not affect each other"),
    story("up-interrupted", 60, scripts::interrupted, "Ctrl-C and SIGKILL during 'up'"),
    story("package", 400, install::package, "the Debian package, without root, Rust or a checkout"),
    story("reproducible", 3_600, install::reproducible, "two clones give the same packages"),
    story("cargo-install", 1_800, install::with_cargo, "'cargo install --git' builds the image"),
];

/// The stories with these names. Without names: all of them if `is_full`, else those of [`BY_DEFAULT`].
///
/// # Errors
/// If a name is unknown.
pub fn choose(names: &[String], is_full: bool) -> anyhow::Result<Vec<&'static Story>> {
    if names.is_empty() {
        return Ok(ALL
            .iter()
            .filter(|story| is_full || BY_DEFAULT.contains(&story.name))
            .collect());
    }
    let find = |name: &String| {
        let found = ALL.iter().find(|story| story.name == name);
        found.with_context(|| format!("no test '{name}'; see --list"))
    };
    names.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stories_are_chosen_by_name() {
        assert_eq!(choose(&[], false).unwrap().len(), BY_DEFAULT.len());
        assert_eq!(choose(&[], true).unwrap().len(), ALL.len());
        assert_eq!(choose(&["serves".into()], true).unwrap()[0].name, "serves");
        assert!(choose(&["nothing".into()], false).is_err());
    }
}
