//! `up`: creates a cluster, or starts an existing one.

pub(crate) mod boot;

use std::io::Write;
use std::path::Path;

use anyhow::Context;
use api::cluster::Protocol;
use api::description::Description;
use api::folder::Folder;
use api::{Cluster, membership, status};
use hostkit::image::{self, Feature, Variant};
use hostkit::interrupt;
use hostkit::state_dir::StateDir;
use launcher::creation::{self, Options};
use launcher::host::process::Role;
use launcher::machines::paused;
use launcher::state::{self, moved};
use launcher::{Local, confinement, disks, ports, supervisor};

use crate::host_ports::{allowed, exposed};
use crate::members::removal;
use crate::{report, restart};

/// Starts every node that can start, waits until the cluster serves, and prints its addresses.
///
/// # Errors
/// If an option is invalid or cannot change, or no majority starts.
pub fn up(folder: &Folder, options: &Options) -> anyhow::Result<()> {
    creation::check(options).map_err(anyhow::Error::msg)?;
    // A cluster that has an image of its own needs none to be built.
    let state = folder.state_dir();
    let foreign_image =
        state::load(folder)?.map(|it| it.image).filter(|it| !is_own_image(state, it));
    let image = options.image.clone().or(foreign_image);
    creation::prepare_host(state, &Options { image, ..options.clone() })?;
    let _lock = folder.lock()?;
    let known = state::load(folder)?;
    let description = match &known {
        Some(known) => {
            options.configure_tracing(creation::reconfigure(folder, known.clone(), options)?)?
        }
        None => creation::create(folder, options)?,
    };
    let cluster = &mut Local::new(folder.clone(), description);
    confinement::protect(cluster);
    if options.image.is_some() {
        cluster.check_no_upgrade("change the image")?;
    }
    interrupt::watch()?;
    let before = cluster.running();
    let mut running: Vec<_> =
        cluster.nodes().filter(|node| before.contains_key(&Role::Node(*node))).collect();
    boot::check_volume(cluster, &running)?;
    paused::recover(cluster, &mut running)?;
    if running.len() == cluster.description.nodes.len() {
        writeln!(std::io::stdout(), "cluster '{}' is already running", cluster.description.name)?;
    } else if !running.is_empty() {
        let names = membership::names(running.iter().copied());
        writeln!(std::io::stdout(), "already running: {names}; starting the others")?;
    }
    if let Some(base) = options.port_base {
        for other in ports::sharing(folder, base)? {
            eprintln!(
                "cluster '{other}' has the same ports, so only one of them can run at a time"
            );
        }
    }
    let grows = known.as_ref().is_some_and(|it| it.disk_mib != cluster.description.disk_mib);
    if let Some(known) = known {
        change_stopped(cluster, known, running.is_empty())?;
    }
    if cluster.description.dns.is_some() && !cluster.description.has_gateway() {
        eprintln!("warning: without the gateway, nodes do not reach the server of --dns");
    }
    exposed::warn_of_busy_ports(cluster);
    note_other_image(cluster);
    let has_new_options = state::load(folder)?.as_ref() != Some(&cluster.description);
    let outcome = boot::boot(cluster, &running, has_new_options)?;
    if outcome.have_options_worked {
        // They also apply to nodes that are started or added later.
        state::save(folder, &cluster.description)?;
    }
    let first = outcome.first_serving?;
    removal::catch_up(cluster)?;
    if grows {
        restart::Options::default().for_cluster(cluster).restart(&running).with_context(|| {
            format!("some nodes do not use the new space yet; run '{}'", cluster.command("reboot"))
        })?;
    }
    write!(std::io::stdout(), "{}", report::to_table(cluster, &status::of(cluster)))?;
    show_next_steps(cluster, first)
}

/// Whether this command builds or unpacks the image at this path.
fn is_own_image(state: &StateDir, image: &Path) -> bool {
    Variant::ALL
        .into_iter()
        .any(|variant| image::path(state, variant).is_ok_and(|own| own == image))
}

fn show_next_steps(cluster: &Local, node: u16) -> anyhow::Result<()> {
    let mut out = std::io::stdout();
    let command = |words: &str| cluster.command(words);
    let shell = command(&format!("shell {node}"));
    if cluster.remembers_trust() {
        writeln!(
            out,
            "\nClients need TLS and a user.\nTry: {}\n     {shell}",
            command("user add NAME --keys 'PREFIX*'")
        )?;
        return Ok(writeln!(out, "\nWeb console: {}", command("console"))?);
    }
    let etcdctl = match cluster.address(node, Protocol::Etcd) {
        Some(address) if address.port() == node::ETCD_PORT => "etcdctl get greeting\n     ".into(),
        Some(address) => format!("etcdctl --endpoints {address} get greeting\n     "),
        None => String::new(),
    };
    writeln!(
        out,
        "\nTry: redis-cli -p {} set greeting hello\n     {etcdctl}{shell}",
        cluster.description.resp_port(node)
    )?;
    writeln!(
        out,
        "\nRedis clients on this host need no password; '{}' changes that.",
        command("secure")
    )?;
    match launcher::web_console_link(cluster, node) {
        Ok(link) => writeln!(out, "\nWeb console: {link}")?,
        Err(reason) => eprintln!("note: {reason}"),
    }
    Ok(())
}

/// Installing another version does not change a cluster, which may come as a surprise.
fn note_other_image(cluster: &Local) {
    let image = &cluster.description.image;
    let is_other = |own: image::embedded::Embedded| !image.ends_with(own.file_name());
    if moved::is_unpacked(image) && image.exists() && image::embedded().is_some_and(is_other) {
        let upgrade = cluster.command("upgrade");
        eprintln!("note: the cluster keeps the image of another version; '{upgrade}' replaces it");
    }
}

/// Changes what cannot change while nodes are running. `known` is the saved description, and the cluster has
/// the new one.
fn change_stopped(cluster: &Local, mut known: Description, is_stopped: bool) -> anyhow::Result<()> {
    let new = &cluster.description;
    let moves = (known.port_base, known.etcd_port) != (new.port_base, new.etcd_port);
    let grows = known.disk_mib != new.disk_mib;
    if known.ledger_members != new.ledger_members {
        cluster.check_no_upgrade("let the ledger's replicas change")?;
    }
    if grows {
        check_growth(cluster)?;
    }
    let retraces = (&known.trace, &known.otlp) != (&new.trace, &new.otlp);
    anyhow::ensure!(
        is_stopped || known.http == new.http,
        "stop the cluster with '{}' before changing --http",
        cluster.command("down")
    );
    let reroutes = known.clients != new.clients || retraces;
    anyhow::ensure!(
        is_stopped || !(moves || reroutes),
        "stop the cluster with '{}' before changing {}",
        cluster.command("down"),
        if moves {
            "its ports"
        } else if retraces {
            "--trace or --otlp"
        } else {
            "--clients"
        }
    );
    if reroutes {
        // A supervisor decides at its start whether it runs a gateway, and reads the allowed ports.
        supervisor::stop(cluster)?;
    }
    if moves || reroutes {
        known.port_base = new.port_base;
        known.clients = new.clients;
        known.etcd_port = new.etcd_port;
        known.otlp = new.otlp.clone();
        known.allowed_ports = new.allowed_ports.clone();
        state::save(&cluster.folder, &known)?;
    }
    if known.dns != new.dns {
        known.dns = new.dns;
        allowed::apply(&cluster.with(known.clone()))?;
    }
    if grows { enlarge_disks(&cluster.with(known), new.disk_mib) } else { Ok(()) }
}

/// The image of the first release refuses disks whose size has changed.
fn check_growth(cluster: &Local) -> anyhow::Result<()> {
    let image = cluster.image();
    cluster.check_no_upgrade("enlarge the disks")?;
    anyhow::ensure!(
        !image.exists() || image::has_feature(&image, Feature::GrowingDisks),
        "the cluster's image is too old for larger disks; run '{}' and '{}' first",
        cluster.command("up"),
        cluster.command("upgrade")
    );
    Ok(())
}

fn enlarge_disks(cluster: &Local, disk_mib: u32) -> anyhow::Result<()> {
    disks::enlarge(cluster, disk_mib)?;
    let before = cluster.description.disk_mib;
    state::save(&cluster.folder, &Description { disk_mib, ..cluster.description.clone() })?;
    writeln!(std::io::stdout(), "enlarged the disks from {before} to {disk_mib} MiB")?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_cluster_moves_to_other_ports() {
        let state = tempfile::tempdir().unwrap();
        let folder = Folder::within(&StateDir::default(), state.path(), "moves").unwrap();
        let _lock = folder.lock().unwrap();
        let known = Description::example("moves");
        let options = Options { port_base: Some(7_300), ..Options::default() };
        let new = creation::reconfigure(&folder, known.clone(), &options).unwrap();
        assert_eq!(new, Description { port_base: 7_300, ..known.clone() });
        let cluster = Local::new(folder.clone(), new.clone());
        let error = change_stopped(&cluster, known.clone(), false).unwrap_err().to_string();
        assert!(error.contains("before changing its ports"), "{error}");
        assert!(state::load(&folder).unwrap().is_none(), "nothing was changed");
        change_stopped(&cluster, known, true).unwrap();
        assert_eq!(state::load(&folder).unwrap(), Some(new));
    }
}
