//! All benchmarks, with their options and what is done before and after each.

use anyhow::{Context, Result, bail, ensure};
use hostkit::image::{self, Image};
use hostkit::{clock, interrupt, script};

use crate::figures::Figures;
use crate::net::{self, interop};
use crate::{
    Arguments, bft, clients, cluster, collections, compare, conditions, console, containers, core,
    counts, defaults, etcd, hosts, instructions, lookup, machines, mesh, migrate, native, overload,
    package, raft, sched, security, setting, signers, sim, sizes, soak, speed, tracing, upgrade,
    wasm,
};

/// Adds the figures of a benchmark, or of a part of it.
pub type Measure = fn(&mut Figures, &Arguments) -> Result<()>;

/// What a benchmark runs on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The clusters of [`machines`].
    Clusters,
    /// Packet generators.
    Packets,
    /// Packet generators, as a test of interoperability: the hardware does not matter.
    Interop,
    /// The host, or machines that it builds and stops itself.
    Host,
}

/// A benchmark whose command line is valid.
pub struct Benchmark {
    kind: Kind,
    image: Option<Image>,
    measure: Measure,
}

impl Benchmark {
    /// The one that the command line names. An error is a usage error.
    pub fn of(args: &Arguments) -> Result<Benchmark> {
        use Kind::{Clusters, Host, Interop, Packets};
        let hint = format!("'{} --list' shows all", script::call("bench"));
        let name = args.name.as_deref().with_context(|| format!("name a benchmark; {hint}"))?;
        let (kind, measure): (Kind, Measure) = match name {
            "compare" => (Clusters, compare::measure),
            "counts" => (Clusters, counts::measure),
            "collections" => (Clusters, collections::measure),
            "defaults" => (Clusters, defaults::measure),
            "native" => (Clusters, native::measure),
            "overload" => (Clusters, overload::measure),
            "conditions" => (Clusters, conditions::measure),
            "cluster" => (Clusters, cluster::measure),
            "clients" => (Clusters, clients::measure),
            "raft" => (Clusters, raft::measure),
            "etcd" => (Clusters, etcd::measure),
            "bft" => (Clusters, bft::measure),
            "lookup" => (Clusters, lookup::measure),
            "signers" => (Clusters, signers::measure),
            "sizes" => (Clusters, sizes::measure),
            "upgrade" => (Clusters, upgrade::measure),
            "hosts" => (Clusters, hosts::measure),
            "security" => (Clusters, security::measure),
            "backup" => (Clusters, sizes::backups::measure),
            "latency" => (Clusters, sizes::measure_latency),
            "instructions" => (Clusters, instructions::measure),
            "speed" => (Clusters, speed::measure),
            "trace" => (Clusters, tracing::measure),
            "mesh" => (Clusters, mesh::measure),
            "containers" => (Clusters, containers::measure),
            "migrate" => (Clusters, migrate::measure),
            "console" => (Clusters, console::measure),
            "package" => (Host, package::measure),
            "wasm" => (Host, wasm::measure),
            "differential" => (Host, wasm::differential::measure),
            "sched" => (Host, sched::measure),
            "core" => (Host, core::measure),
            "sim" => (Host, sim::measure),
            "soak" => (Host, soak::measure),
            "net" if args.smp => (Packets, net::queues::measure),
            "net" => (Packets, net::measure),
            "loss" => (Packets, net::losses::measure),
            "capture" => (Packets, net::captures::measure),
            "peers" => (Packets, net::peers::measure),
            "virtio-user" => (Interop, interop::virtio_user::measure),
            "testpmd" => (Interop, interop::testpmd::measure),
            "tap" => (Interop, interop::tap::measure),
            "linux" => (Interop, interop::linux::measure),
            "rss" => (Interop, interop::rss::measure),
            _ => bail!("unknown benchmark '{name}'; {hint}"),
        };
        check_options(name, args)?;
        let image = match (kind, name) {
            (Host, _) => None,
            (Packets | Interop, _) | (_, "trace") => Some(Image::Generator),
            (Clusters, _) => args.image.is_none().then_some(Image::Release),
        };
        Ok(Benchmark { kind, image, measure })
    }

    /// Builds what it boots, and measures. All machines are stopped in any case.
    pub fn run(self, args: &Arguments) -> Result<Figures> {
        self.image.map(image::build).transpose()?;
        if self.kind != Kind::Host {
            interrupt::watch()?;
        }
        let mut figures = Figures::default();
        if self.kind != Kind::Interop {
            setting::note(&mut figures);
        }
        let result = (self.measure)(&mut figures, args);
        if self.kind == Kind::Clusters {
            machines::remove_all()?;
        }
        result.map(|()| figures)
    }
}

fn check_options(name: &str, args: &Arguments) -> Result<()> {
    let with_image = [
        "collections",
        "compare",
        "conditions",
        "console",
        "containers",
        "counts",
        "defaults",
        "etcd",
        "migrate",
        "native",
        "overload",
    ];
    for (option, is_given, applies) in [
        ("image", args.image.is_some(), with_image.contains(&name)),
        ("data", args.data.is_some(), name == "sched"),
        ("modules", args.modules.is_some(), name == "differential"),
        ("migrations", args.migrations.is_some(), name == "migrate"),
        ("containers", args.containers.is_some(), name == "migrate"),
    ] {
        ensure!(applies || !is_given, "'{name}' has no option --{option}");
    }
    let parts: &[&str] = match (name, &args.operands[..]) {
        (_, []) | ("package", [_]) => return Ok(()),
        ("compare", _) => &compare::PARTS.map(|part| part.name),
        ("conditions", _) => &conditions::parts(),
        ("containers", _) => &containers::PARTS.map(|(name, _)| name),
        ("mesh", _) => &mesh::PARTS.map(|(name, _)| name),
        ("migrate", _) => &migrate::PARTS.map(|(name, _)| name),
        ("native", _) => &native::PARTS.map(|(name, _)| name),
        ("sched", _) => &sched::PARTS,
        (_, [.., last]) => bail!("unexpected argument '{last}'"),
    };
    match args.operands.iter().find(|part| !parts.contains(&part.as_str())) {
        Some(part) => bail!("unknown part '{part}'; the parts are {}", parts.join(", ")),
        None => Ok(()),
    }
}

/// Runs the selected parts. One that fails is recorded in the figures, and the others still run.
pub fn run_parts(figures: &mut Figures, args: &Arguments, parts: &[(&str, Measure)]) -> Result<()> {
    for (name, measure) in parts.iter().filter(|(name, _)| args.selects(name)) {
        machines::remove_all()?;
        let started = clock::now();
        let result = measure(figures, args);
        interrupt::check()?;
        match result {
            Ok(()) => eprintln!("the part '{name}' took {} s", started.elapsed().as_secs()),
            Err(error) => figures.fail(name, &error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn all_listed_benchmarks_exist_and_take_only_their_own_options() {
        let is_valid = |line: &str| {
            Benchmark::of(&Arguments::parse_from(format!("bench {line}").split(' '))).is_ok()
        };
        assert!(crate::LIST.lines().all(|line| is_valid(line.split(' ').next().unwrap())));
        assert!(["compare store --quick mesh", "migrate --migrations 3"].into_iter().all(is_valid));
        assert!(!["compare gaps", "raft store", "raft --migrations 3"].into_iter().any(is_valid));
    }
}
