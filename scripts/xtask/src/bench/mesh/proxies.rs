//! The proxies that are compared. Each is the only node of a cluster, so the machine, the switch and the
//! gateway are the same for all of them, and only the guest differs.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, ensure};
use nix::unistd::Pid;

use super::nodes::{self, Api};
use crate::bench::figures::Figures;
use crate::bench::generator::{Generator, Pace};
use crate::bench::machines;
use launcher::cluster::process::{self, Role};
use launcher::cluster::state::Description;
use launcher::cluster::up::Options;
use launcher::cluster::{disks, launch, machine, network, supervisor};
use launcher::image;

const SERVICE: &str = "orders";
/// Linux without the protections that a node lacks too, and with the cheapest clock and page tables. A panic
/// ends the machine.
const LINUX_PARAMETERS: &str = "console=ttyS0 quiet panic=-1 oops=panic sysctl.vm.panic_on_oom=1 \
    mitigations=off nokaslr no5lvl init_on_alloc=0 hardened_usercopy=off randomize_kstack_offset=off audit=0 \
    apparmor=0 tsc=reliable no_timer_check cryptomgr.notests ipv6.disable=1";

/// A guest with a proxy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Guest {
    Node,
    Nginx,
    Haproxy,
}

impl Guest {
    pub(super) const ALL: [Guest; 3] = [Guest::Node, Guest::Nginx, Guest::Haproxy];

    pub(super) fn name(self) -> &'static str {
        ["node", "nginx", "haproxy"][self as usize]
    }

    /// Creates its cluster, which may connect to the backend, and changes to its folder.
    pub(super) fn prepare(self, options: Options, backend: u16) -> anyhow::Result<Description> {
        let name = [machines::NAME, machines::OTHER, machines::THIRD][self as usize];
        let mut description = machines::prepare(name, &Options { nodes: Some(1), ..options })?;
        nodes::allow(&mut description, &[backend])?;
        Ok(description)
    }
}

/// Builds the Linux guests unless they exist, and returns the versions of their proxies.
fn make_guests() -> anyhow::Result<String> {
    let root = image::root()?;
    let made = Command::new(root.join("scripts/peers/proxies")).current_dir(&root).status()?;
    ensure!(made.success(), "cannot build the Linux guests: scripts/peers/proxies failed");
    let version =
        |name| fs::read_to_string(root.join(format!("target/peers/proxies/{name}.version")));
    Ok(format!("nginx {}, HAProxy {}", version("nginx")?.trim(), version("haproxy")?.trim()))
}

/// Builds the Linux guests unless they exist, and describes them in a condition with this name.
pub(super) fn provide_guests(figures: &mut Figures, condition: &str) -> anyhow::Result<()> {
    let versions = make_guests()?;
    figures.condition(
        condition,
        format!("{versions}; Debian's cloud kernel without mitigations; see scripts/peers"),
    );
    Ok(())
}

/// A running proxy.
pub(super) struct Proxy {
    port: u16,
    pub(super) machine: Pid,
    /// The switch and the gateway.
    pub(super) network: Vec<Pid>,
}

impl Proxy {
    /// Boots a guest in its cluster, which must be the current one, and waits until it forwards a request.
    pub(super) fn start(
        guest: Guest,
        description: &Description,
        backend: u16,
    ) -> anyhow::Result<Proxy> {
        let mut children = Vec::new();
        if guest == Guest::Node {
            machines::start(description)?;
            Api::of(description, 1).register(SERVICE, "a", backend)?;
        } else {
            children.push((1, start_linux(guest, description, backend)?));
        }
        let port = description.mesh_port(1);
        machines::wait_until(&format!("{} forwards a request", guest.name()), || {
            launch::check_machines(&mut children)?;
            let has_booted = || {
                fs::read_to_string(machine::serial_log(1)).is_ok_and(|log| log.contains("linux: "))
            };
            let request = || {
                Generator::connect(port, 1, "GET", SERVICE)?.run(Pace::Closed, |it| it.sent == 0)
            };
            Ok((guest == Guest::Node || has_booted())
                && request().is_ok_and(|tally| tally.failures == 0))
        })?;
        let mut running = process::running(Path::new("."));
        let machine = running.remove(&Role::Node(1)).context("the machine has stopped")?;
        Ok(Proxy { port, machine, network: running.into_values().collect() })
    }

    /// Opens so many connections to it.
    pub(super) fn connect(&self, count: usize) -> anyhow::Result<Generator> {
        Generator::connect(self.port, count, "GET", SERVICE)
    }
}

fn start_linux(guest: Guest, description: &Description, backend: u16) -> anyhow::Result<Child> {
    let peers = image::root()?.join("target/peers");
    let description = Description { image: peers.join("linux/kernel"), ..description.clone() };
    fs::create_dir_all(machine::node_folder(1))?;
    network::start(&description)?;
    supervisor::reload(Some(1))?;
    let mut command =
        machine::command(&description, 1, None, disks::prepare(&description, 1)?, None);
    // The last `-append` counts.
    command.arg("-append").arg(format!("{LINUX_PARAMETERS} backend={backend}"));
    command.arg("-no-reboot").arg("-initrd").arg(peers.join("proxies").join(guest.name()));
    process::start(&mut command, &machine::node_folder(1).join("qemu.log"))
}
