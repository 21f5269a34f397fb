//! The QEMU command line of a node.

use std::path::{Path, PathBuf};
use std::process::Command;

use api::description::{Accel, Description, Machine, Net, Reads, Services};
use api::folder::Relative;
use api::keys;
use base::limits;
use gateway::Forward;
use hostkit::clock;
use hostkit::image::{self, Feature};

use crate::disks::{self, Format};
use crate::host::{accel, process};
use crate::network::{self, resolver};
use crate::ports::{self, etcd_ports};
use crate::secrets::{anchors, link_keys, token};
use crate::settings::{append, tracing};
use crate::{Local, confinement, layout};

/// QEMU's options for a clock that advances by a nanosecond with each instruction. From version 9 on, QEMU
/// offers an x2APIC, but stops with "Bad icount read" when the guest reads its timer.
pub const COUNT_INSTRUCTIONS: [&str; 4] =
    ["-icount", "shift=0,sleep=on,align=off", "-global", "x86_64-cpu.x2apic=off"];

/// The emulator's cache for translated code, in MiB. The host only provides the part that is used. When it is
/// full, QEMU empties it, and a leader is then so slow for a moment that it may be replaced.
pub const TRANSLATION_CACHE_MIB: u32 = 128;

/// The oldest version of QEMU that is known not to [crash](crashes_with_messages).
const QEMU_WITH_MESSAGES: (u32, u32) = (10, 0);

/// The smallest ring size that QEMU's NIC supports.
pub const RING_SIZE_MIN_QEMU: u16 = 256;

/// QEMU separates options by commas; a comma in a value is doubled.
fn quoted(path: &Path) -> String {
    path.to_string_lossy().replace(',', ",,")
}

/// The command that starts a node's machine in the cluster's folder. `taps` are the open queues of a TAP
/// device for [`Net::Bridge`]; `contact` is the member that a joining node asks.
pub fn command(
    cluster: &Local,
    node: u16,
    taps: &[i32],
    format: Format,
    contact: Option<u16>,
) -> Command {
    let description = &cluster.description;
    let mut command = Command::new(accel::QEMU);
    command.current_dir(cluster.folder.path()).args(["-name", &process::qemu_name(node)]);
    let launched_ms = clock::since_1970().as_millis();
    let settings = settings(cluster, node, format, contact);
    let settings = token::urls(description, &settings) + &settings;
    let settings = etcd_ports::setting(cluster, node, &settings) + &settings;
    let settings = resolver::setting(cluster, &settings) + &settings;
    for words in [
        board(description, &cluster.image(), Ram::Shared),
        serial_port(node, layout::serial_log(node).as_seen_inside()),
        boot(description, node, &format!("coterie.wall_ms={launched_ms} {settings}")),
        cluster_nic(cluster, node, taps),
        client_nic(cluster, node),
        drive(description, node),
        entropy(description),
        confinement::sandbox(),
    ] {
        command.args(words);
    }
    for socket in [layout::qmp_socket(node), layout::events_socket(node)] {
        command.arg("-qmp").arg(format!("unix:{socket},server=on,wait=off"));
    }
    command
}

/// The device through which a node sets QEMU's exit status.
pub const EXIT_DEVICE: &str = "isa-debug-exit,iobase=0xf4,iosize=0x04";

/// How the host provides the memory of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ram {
    /// In a file without a name, which vhost-user needs. It takes only the small pages that were touched.
    Shared,
    /// In huge pages where the host has them. Even an idle node then takes most of its memory.
    Private,
}

/// The options for the processor, the memory and the machine type. `image` is where this process finds the
/// cluster's image.
pub fn board(description: &Description, image: &Path, ram: Ram) -> Vec<String> {
    let mut options = Vec::new();
    let mut add = |words: &[&str]| options.extend(words.iter().copied().map(String::from));
    add(&["-nodefaults", "-no-user-config", "-display", "none"]);
    match description.accel {
        // By default QEMU hides whether the time-stamp counter is invariant.
        Accel::Kvm if description.reads == Reads::Lease => {
            add(&["-accel", "kvm", "-cpu", "host,+invtsc"]);
        }
        Accel::Kvm => add(&["-accel", "kvm", "-cpu", "host"]),
        Accel::Tcg => {
            let threads = if description.cpus > 1 { "multi" } else { "single" };
            let accel = format!("tcg,thread={threads},tb-size={TRANSLATION_CACHE_MIB}");
            add(&["-accel", &accel, "-cpu", "max"]);
        }
    }
    if description.cpus > 1 {
        add(&["-smp", &description.cpus.to_string()]);
    }
    if description.counts_instructions {
        add(&COUNT_INSTRUCTIONS);
    }
    let memory = format!("{}M", description.machine_mib());
    add(&["-m", &memory]);
    let shared = ram == Ram::Shared;
    let machine = match description.machine {
        // A node uses none of these, but they take memory, and the firmware would set them up.
        Machine::Q35 => "q35,sata=off,smbus=off,smm=off,vmport=off",
        // ACPI brings the power button, but older images then find no devices.
        Machine::Microvm if image::has_feature(image, Feature::PowerButton) => "microvm",
        Machine::Microvm => "microvm,acpi=off",
    };
    let backend = if shared { ",memory-backend=m" } else { "" };
    add(&["-M", &format!("{machine}{backend}")]);
    if shared {
        let object = format!("memory-backend-memfd,id=m,size={memory},share=on");
        add(&["-object", &object]);
    }
    if description.machine == Machine::Microvm {
        add(&["-global", "virtio-mmio.force-legacy=off"]);
    }
    add(&["-device", EXIT_DEVICE]);
    options
}

/// The options for a node's serial port, which also writes to this log.
pub fn serial_port(node: u16, log: &Path) -> Vec<String> {
    let serial = format!(
        "socket,id=serial,path={},server=on,wait=off,logfile={},logappend=on",
        layout::serial_socket(node),
        log.display()
    );
    ["-chardev", &serial, "-serial", "chardev:serial"].map(String::from).into()
}

/// The options for the image, its settings and its secrets.
pub fn boot(description: &Description, node: u16, settings: &str) -> Vec<String> {
    let image = description.image.to_string_lossy();
    let mut words = ["-kernel", &image, "-append", settings].map(String::from).to_vec();
    for Secret { name, file } in secrets(description, node) {
        // Only the path is visible on the command line, not the secret.
        let path = quoted(file.as_seen_inside());
        words.extend(["-fw_cfg".into(), format!("name={name},file=./{path}")]);
    }
    words
}

/// A file that a node gets through fw_cfg.
#[derive(Clone, Debug)]
pub struct Secret {
    /// The name by which the node asks for the file.
    pub name: &'static str,
    /// The file in the cluster's folder.
    pub file: Relative,
}

/// The secrets of a node.
pub fn secrets(description: &Description, node: u16) -> Vec<Secret> {
    let secret = |name, path: fn(&Path, u16) -> PathBuf| Secret {
        name,
        file: Relative::new(path(Path::new(""), node)),
    };
    let mut secrets = vec![secret("opt/coterie/link-key", link_keys::path)];
    if description.has_key(node) {
        secrets.push(secret("opt/coterie/keys", keys::path));
    }
    secrets
}

/// The kernel command line, without the time of the launch.
pub fn settings(cluster: &Local, node: u16, format: Format, contact: Option<u16>) -> String {
    let description = &cluster.description;
    let beginning = match contact {
        Some(contact) if node > description.founders => format!("coterie.join={contact}"),
        // All founding nodes, including removed ones: the log starts with this configuration.
        Some(_) | None => {
            let founders: Vec<_> =
                (1..=description.founders).map(|node| node.to_string()).collect();
            format!("coterie.peers={}", founders.join(","))
        }
    };
    let format = match format {
        Format::Allowed => "coterie.format=yes ",
        Format::Forbidden => "",
    };
    let reads = match description.reads {
        Reads::Index => "",
        Reads::Lease => "coterie.reads=lease ",
    };
    let services = match description.services {
        Services::Bft if description.has_key(node) => "coterie.services=raft,bft ",
        Services::Raft | Services::Bft | Services::Both => "",
    };
    let ring = match description.ring_size {
        limits::RING_SIZE => String::new(),
        size => format!("coterie.ring={size} "),
    };
    // After a rollback, the image may be too old for it.
    let shards = match description.shards {
        count @ 2.. if image::knows_setting(&cluster.image(), "coterie.shards") => {
            format!("coterie.shards={count} ")
        }
        _ => String::new(),
    };
    let path = match description.net {
        Net::Switch | Net::Ovs => "dpdk",
        Net::Socket => "userspace",
        Net::Bridge => "kernel",
    };
    format!(
        "coterie.id={node} coterie.cluster={} {beginning} {format}{reads}{services}{ring}{shards}\
         coterie.path={path} {}{}",
        description.id,
        tracing::settings(description)
            + &token::settings(cluster)
            + &link_keys::setting(cluster, node)
            + &anchors::setting(cluster.folder.path()),
        append::of_node(&description.append, node)
    )
}

/// The `-device` option of a virtio device, on PCI or on virtio-mmio.
fn device(description: &Description, name: &str, options: &str, pci_options: &str) -> [String; 2] {
    let packed = if description.is_packed { ",packed=on" } else { "" };
    let device = match description.machine {
        Machine::Q35 => format!("{name}-pci,{options}{packed},disable-legacy=on{pci_options}"),
        Machine::Microvm => format!("{name}-device,{options}{packed}"),
    };
    ["-device".into(), device]
}

/// No boot ROM for NICs: it costs time and memory.
const NO_ROM: &str = ",romfile=";

/// The option for a node's NIC on one of its networks.
pub fn nic(description: &Description, netdev: &str, network: u8, node: u16) -> [String; 2] {
    let options = format!("netdev={netdev},mac={}", network::mac(network, node));
    device(description, "virtio-net", &options, NO_ROM)
}

fn cluster_nic(cluster: &Local, node: u16, taps: &[i32]) -> Vec<String> {
    let description = &cluster.description;
    // A machine that listens can be connected to a restarted switch.
    let (socket, server, wait) = match description.net {
        Net::Ovs => (layout::port_socket(node), "on", ""),
        _ if network::switch::is_legacy(cluster) => (layout::port_socket(node), "off", ""),
        _ => (layout::nic_socket(node), "on", ",wait=off"),
    };
    let pairs = queue_pairs(description);
    let mut words = match description.net {
        Net::Switch | Net::Ovs => vec![
            "-chardev".into(),
            format!("socket,id=cluster-port,path={socket},server={server}{wait}"),
            "-netdev".into(),
            format!("vhost-user,id=cluster,chardev=cluster-port,queues={pairs}"),
        ],
        Net::Socket => vec![
            "-netdev".into(),
            format!("stream,id=cluster,server={server},addr.type=unix,addr.path={socket}"),
        ],
        Net::Bridge => {
            let all = Vec::from_iter(taps.iter().map(i32::to_string)).join(":");
            let name = if pairs > 1 { "fds" } else { "fd" };
            vec!["-netdev".into(), format!("tap,id=cluster,{name}={all},vhost=off")]
        }
    };
    let [option, mut device] = nic(description, "cluster", network::CLUSTER, node);
    // QEMU has a minimum size, and a maximum for the transmit ring unless the rings are shared. The node uses
    // at most the size in its settings.
    let size = description.ring_size.max(RING_SIZE_MIN_QEMU);
    device.push_str(&format!(",rx_queue_size={size},tx_queue_size={size}"));
    if pairs > 1 {
        // Only QEMU's own backend has RSS. Our switch sends a flow to the pair that answers it.
        let rss = if description.net == Net::Bridge { ",rss=on" } else { "" };
        device.push_str(&format!(",mq=on,vectors={}{rss}", 2 * pairs + 2));
    } else if description.machine == Machine::Q35 && crashes_with_messages(description) {
        device.push_str(",vectors=0");
    }
    words.extend([option, device]);
    words
}

/// Without KVM, QEMU 7.2 crashes when a guest unmasks an MSI-X vector of a vhost-user device. So such a NIC
/// uses a legacy interrupt, unless it has shards and QEMU is known to work.
fn crashes_with_messages(description: &Description) -> bool {
    description.net.shares_memory() && description.accel == Accel::Tcg
}

/// The queue pairs of a node's NIC. With only one, the first processor passes the frames on to the shards.
pub fn queue_pairs(description: &Description) -> u16 {
    let wanted = description.queue_pairs();
    let is_possible = wanted > 1
        && description.machine == Machine::Q35
        && match description.net {
            Net::Switch => usize::from(wanted) <= vswitch::PAIRS_MAX,
            Net::Bridge => true,
            Net::Socket | Net::Ovs => false,
        }
        && (!crashes_with_messages(description)
            || accel::qemu_version() >= Some(QEMU_WITH_MESSAGES));
    if is_possible { wanted } else { 1 }
}

/// The NIC on QEMU's user network, which blocks outgoing connections. With the gateway it stays idle.
fn client_nic(cluster: &Local, node: u16) -> Vec<String> {
    let description = &cluster.description;
    let mut netdev = String::from("user,id=clients,restrict=on");
    if !description.has_gateway() {
        for Forward { host_port, node_port } in ports::forwards(cluster, node) {
            netdev += &format!(",hostfwd=tcp:127.0.0.1:{host_port}-:{node_port}");
        }
    }
    let mut words = vec!["-netdev".into(), netdev];
    words.extend(nic(description, "clients", network::CLIENTS, node));
    words
}

/// Random numbers, for processors that have none.
pub fn entropy(description: &Description) -> Vec<String> {
    device(description, "virtio-rng", "id=entropy", "").into()
}

/// The options for a node's disk.
pub fn drive(description: &Description, node: u16) -> Vec<String> {
    let path = quoted(disks::file_of(description, node).as_seen_inside());
    // The host caches writes until the node flushes them.
    let drive = format!("file={path},format=raw,if=none,id=disk,cache=writeback,aio=threads");
    let mut words = vec!["-drive".into(), drive];
    words.extend(device(description, "virtio-blk", "drive=disk", ""));
    words
}
