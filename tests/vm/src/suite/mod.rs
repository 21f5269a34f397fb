//! The list of all tests, and what they share.

mod absence;
mod alone;
mod audit;
mod backups;
mod browser;
mod byzantine;
mod captures;
mod clock;
mod containers;
mod crowded;
mod curl;
mod damage;
mod disk;
mod dns;
mod endpoint;
mod etcd;
mod etcd_import;
mod expiry;
mod failures;
mod floods;
mod gateway;
mod health;
mod hosts;
mod http;
mod hypervisors;
mod install;
mod interop;
mod invalid_requests;
mod leases;
mod ledger;
mod ledger_disks;
mod ledger_members;
mod libraries;
mod locked;
mod members;
mod mesh;
mod metrics;
mod migration;
mod mishaps;
mod netio;
mod networks;
mod old_disks;
mod otlp;
mod packets;
mod pasting;
mod power;
mod removals;
mod rolling;
mod same_number;
mod scheduling;
mod scripts;
mod security;
mod serves;
mod shell;
mod sizes;
mod snapshots;
mod startup;
mod tracing;
mod tutorial;
mod upgrade;
mod workloads;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

pub use crate::world::World;

/// The nodes of a cluster of the default size.
const NODES: [u16; 3] = [1, 2, 3];
const SERVER: &str = "target/guests/server.wasm";
const CHURN: &str = "target/guests/churn.wasm";
const WORKER: &str = "target/guests/worker.wasm";

/// The exit status of a test or a script for which the host lacks something. Its last line says what.
pub const SKIPPED: i32 = 77;

/// When a test runs.
#[derive(PartialEq, Eq)]
pub enum Tier {
    /// Always: every service, failover, power loss, damaged disks and old data. These tests use nothing but
    /// their own clusters and ports, and assert no speed, so two of them can run at the same time.
    Default,
    /// With `--full` or by name, and alone.
    Full,
}

/// An entry of [`ALL`].
pub struct Test {
    pub name: &'static str,
    pub tier: Tier,
    /// It fails if it takes longer.
    pub limit: Duration,
    pub run: fn(&mut World) -> Result<()>,
}

const fn default(name: &'static str, limit_s: u64, run: fn(&mut World) -> Result<()>) -> Test {
    Test { name, tier: Tier::Default, limit: Duration::from_secs(limit_s), run }
}

const fn full(name: &'static str, limit_s: u64, run: fn(&mut World) -> Result<()>) -> Test {
    Test { tier: Tier::Full, ..default(name, limit_s, run) }
}

/// The error that skips a test, with what the host lacks.
#[derive(Debug, thiserror::Error)]
#[error("needs {0}")]
pub struct Skip(&'static str);

/// Skips the test unless the host has `what`.
fn require(is_there: bool, what: &'static str) -> Result<()> {
    if is_there { Ok(()) } else { Err(Skip(what).into()) }
}

fn require_file(path: &str, what: &'static str) -> Result<()> {
    require(Path::new(path).exists(), what)
}

fn require_guests() -> Result<()> {
    [SERVER, CHURN, WORKER].iter().try_for_each(|file| require_file(file, "tests/guests/build"))
}

fn require_root() -> Result<()> {
    require(nix::unistd::geteuid().is_root(), "root")
}

/// The other two of [`NODES`], in ascending order.
fn other_nodes(node: u16) -> [u16; 2] {
    [[2, 3], [1, 3], [1, 2]][usize::from(node) - 1]
}

/// The tests that boot the adversary's image, which takes minutes to build.
pub const WITH_ADVERSARY: [&str; 2] = ["liars", "flood"];

/// The tests that boot the packet generator.
pub const WITH_GENERATOR: [&str; 9] = [
    "packets",
    "tcp-loss",
    "slow-capture",
    "queues",
    "virtio-user",
    "testpmd",
    "offloads",
    "rss",
    "linux",
];

/// All tests, with their time limits in seconds.
pub const ALL: &[Test] = &[
    default("refusals", 40, alone::refusals),
    full("moved", 40, alone::moved),
    full("etcd-import", 240, etcd_import::import),
    full("etcd-import-locked", 90, etcd_import::locked),
    full("etcd-ports", 120, etcd_import::ports),
    default("instructions", 60, alone::instructions),
    full("firecracker", 90, hypervisors::like_firecracker),
    full("cloud-hypervisor", 90, hypervisors::like_cloud_hypervisor),
    full("much-memory", 90, hypervisors::machines::much_memory),
    full("processors", 120, hypervisors::machines::processors),
    default("several-disks", 60, hypervisors::machines::disks),
    full("slow-election", 90, hypervisors::machines::slow_disk),
    full("buttons", 90, hypervisors::buttons::of_boards),
    default("power-button", 60, hypervisors::buttons::of_leader),
    full("narrow-path", 90, hypervisors::paths::between_nodes),
    full("routed-clients", 120, hypervisors::paths::to_clients),
    default("boot-disk", 90, hypervisors::boot_disk::grows),
    full("boot-firmwares", 180, hypervisors::boot_disk::firmwares),
    full("boot-seeds", 120, hypervisors::boot_disk::seeds),
    full("boot-screen", 120, hypervisors::boot_disk::screen),
    full("boot-trial", 120, hypervisors::boot_disk::trial),
    full("platforms", 180, hypervisors::boot_disk::platforms),
    full("routed-cluster", 600, hypervisors::routed::operated),
    full("routed-restore", 300, hypervisors::routed::restored),
    full("routed-etcd", 240, hypervisors::routed::etcd_clients),
    full("routed-locked", 240, hypervisors::routed::locked),
    default("endpoint", 90, endpoint::local_cluster),
    full("kvm-q35", 600, hypervisors::kvm::q35),
    full("kvm-microvm", 600, hypervisors::kvm::microvm),
    full("kvm-firecracker", 600, hypervisors::kvm::firecracker),
    full("lease-saved", 120, hypervisors::leader_saved),
    full("packets", 150, packets::arrive),
    full("tcp-loss", 180, packets::losses),
    full("slow-capture", 60, packets::captured),
    full("queues", 150, packets::queues),
    full("virtio-user", 120, interop::virtio_user),
    full("testpmd", 120, interop::testpmd),
    full("offloads", 60, interop::offloads),
    full("rss", 60, interop::rss),
    full("linux", 90, interop::linux),
    full("clock", 60, clock::rate),
    full("one-core", 240, crowded::one_core),
    full("wrong-date", 90, expiry::wrong_date),
    full("wrong-majority", 120, expiry::wrong_majority),
    full("suspended", 120, expiry::suspended),
    default("serves", 40, serves::every_node),
    default("tutorial", 120, tutorial::works),
    full("redis-py", 120, libraries::redis_py),
    full("node-redis", 120, libraries::node_redis),
    full("ioredis", 120, libraries::ioredis),
    full("hiredis", 120, libraries::hiredis),
    full("redis-rs", 60, libraries::redis_rs),
    full("redis-benchmark", 420, libraries::benchmark),
    default("key-space", 60, etcd::key_space::is_shared),
    full("etcd-differential", 3_600, |world| etcd::program(world, "differential")),
    full("store-overload", 300, |world| etcd::overload(world, "64")),
    full("store-overload-smallest", 300, |world| etcd::overload(world, "32")),
    full("etcd-abandoned", 900, |world| etcd::program(world, "abandoned")),
    full("etcd-operations", 240, etcd::key_space::outlasts_operations),
    full("etcdctl", 300, |world| etcd::program(world, "etcdctl")),
    full("etcdctl-locked", 180, etcd::locked),
    full("etcd-libraries", 240, |world| etcd::program(world, "etcd_libraries")),
    full("etcd-rust", 900, |world| etcd::program(world, "etcd_rust")),
    full("redis-locks", 240, |world| etcd::program(world, "redis_libraries")),
    full("kube-apiserver", 600, |world| etcd::program(world, "kubernetes")),
    full("kube-import", 600, |world| etcd::program(world, "kubernetes_import")),
    full("patroni", 600, |world| etcd::program(world, "postgres")),
    full("coredns", 240, |world| etcd::program(world, "coredns")),
    full("traefik-etcd", 300, |world| etcd::traefik(world, "etcd")),
    full("traefik-redis", 300, |world| etcd::traefik(world, "redis")),
    default("trace-error", 60, tracing::error),
    full("otel-sdk", 240, tracing::sdk),
    full("otel-express", 240, otlp::express),
    full("otel-instrument", 240, otlp::instrument),
    full("otel-load", 420, otlp::load),
    full("otel-outage", 240, otlp::outage),
    full("otel-fields", 120, otlp::fields),
    full("mesh-flask", 240, |world| tracing::behind_mesh(world, "flask")),
    full("mesh-grpc-spans", 240, |world| tracing::behind_mesh(world, "grpc")),
    full("container-trace", 240, |world| tracing::behind_mesh(world, "container")),
    full("collector", 240, tracing::collector),
    default("leader-killed", 60, failures::leader_killed),
    default("leader-paused", 60, failures::leader_paused),
    full("lease", 60, leases::leader_suspended),
    default("partition", 60, failures::partition),
    default("power-failure", 90, power::all_at_once),
    default("snapshots", 90, snapshots::in_place_of_the_log),
    default("backup", 180, backups::restored),
    full("recover", 120, backups::recovered),
    default("recover-old", 90, backups::from_first_release),
    default("upgrade", 90, upgrade::from_first_release),
    full("rolling", 240, rolling::from_release),
    default("rolling-last", 120, rolling::from_last_release),
    full("rolling-ledger", 300, rolling::large_ledger),
    full("bad-upgrade", 180, rolling::failures),
    default("grows", 120, members::grows),
    default("leader-removed", 120, members::leader_removed),
    default("wiped", 120, members::wiped),
    full("add-interrupted", 120, members::add_interrupted),
    full("founders", 180, removals::founders),
    full("ledger-gaps", 180, removals::gaps),
    full("no-majority", 120, removals::without_majority),
    full("last-image", 120, removals::last_image),
    full("bad-nodes", 120, startup::bad_nodes),
    full("frozen", 90, startup::frozen),
    full("unmounted", 60, startup::unmounted),
    full("full", 180, disk::full),
    default("resized", 90, sizes::changed),
    default("damaged-disk", 60, damage::repaired),
    default("states-recalled", 120, damage::recalled),
    full("damaged-everywhere", 120, damage::nowhere),
    default("ledger", 120, ledger::survives),
    full("ledger-damaged", 120, ledger_disks::damaged),
    full("ledger-reads", 120, ledger_members::reads),
    full("ledger-grown", 180, ledger_disks::grown),
    full("ledger-replaced", 400, ledger_members::replaced),
    default("ledger-shrunk", 120, ledger_members::shrunk),
    full("ledger-released", 400, ledger_members::released),
    full("ledger-small", 120, ledger_disks::small),
    full("absence", 120, absence::comes_back),
    default("slow-disk", 90, failures::slow_disks),
    default("audit", 60, audit::disks),
    full("liars", 240, byzantine::outvoted),
    full("flood", 120, floods::bounded),
    default("shell", 60, shell::session),
    full("paste", 180, pasting::loses_nothing),
    full("console", 90, pasting::is_shared),
    default("health", 90, health::states),
    default("token", 120, http::token),
    full("openapi", 120, http::openapi),
    default("curl", 60, curl::values),
    full("browser", 420, browser::three_nodes),
    full("browser-closed", 180, browser::closed),
    full("browser-locked", 180, browser::locked),
    full("browser-looks", 420, browser::looks),
    full("browser-names", 120, browser::names),
    full("browser-32", 600, browser::many_nodes),
    default("mesh", 180, mesh::serves),
    full("mesh-failures", 180, mesh::failures::hidden),
    full("mesh-regions", 90, mesh::regions::spill_over),
    default("mesh-identity", 120, mesh::identity::callers),
    full("mesh-regions-tls", 120, mesh::identity::regions),
    full("mesh-smallest", 90, mesh::smallest::serves),
    full("apps-requests", 180, |world| mesh::applications::run(world, "requests")),
    full("apps-frames", 120, |world| mesh::applications::run(world, "frames")),
    full("apps-streams", 300, |world| mesh::applications::run(world, "streams")),
    full("apps-transfers", 420, |world| mesh::applications::run(world, "transfers")),
    full("apps-long", 480, |world| mesh::applications::run(world, "long")),
    full("apps-churn", 1_800, |world| mesh::applications::run(world, "churn")),
    default("containers", 180, containers::serve),
    full("containers-memory", 120, containers::share_memory),
    full("containers-many", 120, containers::many),
    default("migration", 90, migration::moves),
    default("scheduling", 90, scheduling::places),
    default("updates", 120, workloads::updates::cannot_hurt),
    default("jobs", 90, workloads::jobs::run_again),
    default("apply", 90, workloads::files::are_applied),
    default("code-layout", 30, workloads::layout::functions_stay_in_pages),
    full("hangs", 90, workloads::updates::hangs),
    full("spreading", 180, workloads::spreading::by_default),
    full("keep-running", 180, workloads::isolation::without_majority),
    full("busy-host", 420, workloads::isolation::busy_host),
    full("registry", 120, workloads::registry::is_pulled),
    full("language-rust", 900, workloads::languages::rust),
    full("language-go", 900, workloads::languages::go),
    full("language-c", 900, workloads::languages::c),
    full("language-zig", 900, workloads::languages::zig),
    full("language-javascript", 900, workloads::languages::javascript),
    full("language-python", 900, workloads::languages::python),
    default("netio", 60, netio::numbers),
    full("captures", 60, captures::well_formed),
    default("observed", 60, captures::observed),
    full("long-output", 90, netio::long_output),
    default("nonsense", 40, invalid_requests::from_clients),
    default("metrics", 60, metrics::promtool),
    default("old-disk", 120, old_disks::yesterday),
    full("old-services", 120, old_disks::services),
    full("running-copy", 60, old_disks::ledger_only),
    default("private-files", 60, security::private),
    default("encrypted-links", 90, security::links),
    default("locked", 120, locked::from_open),
    full("locked-containers", 120, locked::containers),
    full("locked-life", 240, locked::life),
    full("locked-rotation", 180, locked::rotation),
    full("locked-master-key", 240, locked::master_key),
    full("locked-without-ledger", 180, locked::without_ledger),
    full("locked-out", 120, locked::locked_out),
    full("locked-storm", 180, locked::storm),
    full("locked-libraries", 180, locked::libraries),
    full("same-number", 60, same_number::impostor),
    full("twins", 60, same_number::twin),
    default("gateway", 60, gateway::connections),
    full("crowd", 60, gateway::crowd),
    full("dns", 120, dns::names),
    full("socket", 60, networks::socket),
    default("microvm", 60, networks::microvm),
    full("rings", 90, networks::rings),
    full("link", 120, networks::link),
    full("packed", 90, networks::packed),
    full("bridge", 60, networks::bridge),
    full("ovs", 90, networks::ovs),
    full("shared-ovs", 150, networks::shared_ovs),
    full("hosts-files", 120, hosts::files::are_stable),
    full("hosts-libvirt", 240, hosts::libvirt::host_dies),
    full("hosts-systemd", 240, hosts::systemd::moves),
    full("hosts-locked", 120, hosts::systemd::locked),
    full("hosts-nomad", 120, hosts::nomad::runs),
    full("hosts-kubevirt", 120, hosts::kubevirt::is_valid),
    default("up-twice", 40, scripts::up_twice),
    full("habits", 120, mishaps::survived),
    full("side-by-side", 60, scripts::side_by_side),
    full("up-interrupted", 60, scripts::interrupted),
    full("package", 400, install::package),
    full("reproducible", 3_600, install::reproducible),
    full("cargo-install", 1_800, install::with_cargo),
];

/// The tests that these filters select. Without filters: all of them if `is_full`, else the default tier.
///
/// # Errors
/// If a filter selects nothing.
pub fn choose(filters: &[String], is_full: bool) -> Result<Vec<&'static Test>> {
    if filters.is_empty() {
        return Ok(ALL.iter().filter(|test| is_full || test.tier == Tier::Default).collect());
    }
    let selects = |filter: &str, test: &Test| {
        let is_name = ALL.iter().any(|test| test.name == filter);
        if is_name { test.name == filter } else { test.name.contains(filter) }
    };
    for filter in filters {
        ensure!(ALL.iter().any(|it| selects(filter, it)), "no test '{filter}'; see --list --full");
    }
    Ok(ALL.iter().filter(|test| filters.iter().any(|filter| selects(filter, test))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_chosen_by_name() {
        let default_tier = ALL.iter().filter(|test| test.tier == Tier::Default);
        assert_eq!(choose(&[], false).unwrap().len(), default_tier.count());
        assert_eq!(choose(&["mesh".into(), "hosts-".into()], false).unwrap().len(), 1 + 6);
        assert_eq!(choose(&[], true).unwrap().len(), ALL.len());
        assert_eq!(choose(&["serves".into()], true).unwrap()[0].name, "serves");
        assert!(choose(&["nothing".into()], false).is_err());
    }
}
