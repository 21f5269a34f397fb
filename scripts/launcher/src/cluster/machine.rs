//! The QEMU command line of a node.

use std::path::{Path, PathBuf};
use std::process::Command;

use base::limits;
use gateway::Forward;

use super::disks::{self, Format};
use super::network;
use super::process;
use super::state::{Accel, Description, Machine, Net, Reads, Services};
use super::{confinement, keys, link_keys};
use crate::{clock, image};

/// The program that runs a machine.
pub(super) const QEMU: &str = "qemu-system-x86_64";

/// QEMU's options for a clock that advances by a nanosecond with each instruction. From version 9 on, QEMU
/// offers an x2APIC, but stops with "Bad icount read" when the guest reads its timer.
pub const COUNT_INSTRUCTIONS: [&str; 4] =
    ["-icount", "shift=0,sleep=on,align=off", "-global", "x86_64-cpu.x2apic=off"];

/// The cache for translated code, in MiB: enough for a small image.
const TRANSLATION_CACHE_MIB: u32 = 32;

/// The smallest ring size that QEMU's NIC supports.
pub const RING_SIZE_MIN_QEMU: u16 = 256;

/// The folder of a node, within the cluster's.
pub fn node_folder(node: u16) -> PathBuf {
    PathBuf::from(format!("node-{node}"))
}

/// The socket of a node's serial port.
pub fn serial_socket(node: u16) -> PathBuf {
    node_folder(node).join("serial.sock")
}

/// The log of a node's serial port.
pub fn serial_log(node: u16) -> PathBuf {
    node_folder(node).join("serial.log")
}

/// The file that says why the last start of a node has failed, if it has.
pub fn start_failure(node: u16) -> PathBuf {
    node_folder(node).join("start-failure")
}

/// The QMP socket of a node's machine.
pub fn qmp_socket(node: u16) -> PathBuf {
    node_folder(node).join("qmp.sock")
}

/// The socket that connects a node to the switch.
pub fn port_socket(node: u16) -> PathBuf {
    node_folder(node).join("net.sock")
}

/// The socket on which a node's machine waits for our switch.
pub fn nic_socket(node: u16) -> PathBuf {
    node_folder(node).join("card.sock")
}

/// A second QMP socket, for the supervisor: each serves one client at a time.
pub fn events_socket(node: u16) -> PathBuf {
    node_folder(node).join("events.sock")
}

/// All sockets in a node's folder.
pub fn sockets(node: u16) -> [PathBuf; 5] {
    [serial_socket, qmp_socket, port_socket, nic_socket, events_socket].map(|socket| socket(node))
}

/// QEMU separates options by commas; a comma in a value is doubled.
fn quoted(path: &Path) -> String {
    path.to_string_lossy().replace(',', ",,")
}

/// The command that starts a node's machine, to be run in the cluster's folder. `tap` is an open TAP device
/// for [`Net::Bridge`]; `contact` is the member that a joining node asks.
pub fn command(
    description: &Description,
    node: u16,
    tap: Option<i32>,
    format: Format,
    contact: Option<u16>,
) -> Command {
    let mut command = Command::new(QEMU);
    command.args(["-name", &process::qemu_name(node)]);
    let launched_ms = clock::since_1970().as_millis();
    let settings = settings(description, node, format, contact);
    let settings = super::token::urls(description, &settings) + &settings;
    let settings = super::etcd_ports::setting(description, node, &settings) + &settings;
    let settings = super::resolver::setting(description, &settings) + &settings;
    for words in [
        board(description),
        serial_port(node, &serial_log(node)),
        boot(description, node, &format!("coterie.wall_ms={launched_ms} {settings}")),
        cluster_nic(description, node, tap),
        client_nic(description, node),
        drive(description, node),
        entropy(description),
        confinement::sandbox(),
    ] {
        command.args(words);
    }
    for socket in [qmp_socket(node), events_socket(node)] {
        command.arg("-qmp").arg(format!("unix:{},server=on,wait=off", socket.display()));
    }
    command
}

/// The device through which a node sets QEMU's exit status.
pub const EXIT_DEVICE: &str = "isa-debug-exit,iobase=0xf4,iosize=0x04";

/// The options for the processor, the memory and the machine type.
pub fn board(description: &Description) -> Vec<String> {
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
            let accel = format!("tcg,thread=single,tb-size={TRANSLATION_CACHE_MIB}");
            add(&["-accel", &accel, "-cpu", "max"]);
        }
    }
    if description.counts_instructions {
        add(&COUNT_INSTRUCTIONS);
    }
    let memory = format!("{}M", description.memory_mib);
    add(&["-m", &memory]);
    let shared = description.net.shares_memory();
    let machine = match description.machine {
        // A node uses none of these, but they take memory, and the firmware would set them up.
        Machine::Q35 => "q35,sata=off,smbus=off,smm=off,vmport=off",
        // ACPI brings the power button, but older images then find no devices.
        Machine::Microvm if image::knows_setting(&description.image, "coterie.boot") => "microvm",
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
        serial_socket(node).display(),
        log.display()
    );
    ["-chardev", &serial, "-serial", "chardev:serial"].map(String::from).into()
}

/// The options for the image, its settings and its secrets.
pub fn boot(description: &Description, node: u16, settings: &str) -> Vec<String> {
    let image = description.image.to_string_lossy();
    let mut words = ["-kernel", &image, "-append", settings].map(String::from).to_vec();
    for (name, path) in secrets(description, node) {
        // Only the path is visible on the command line, not the secret.
        words.extend(["-fw_cfg".into(), format!("name={name},file={}", quoted(&path))]);
    }
    words
}

/// The files that a node gets through fw_cfg: their names there, and their paths in the cluster's folder.
pub fn secrets(description: &Description, node: u16) -> Vec<(&'static str, PathBuf)> {
    let mut files = vec![("opt/coterie/link-key", link_keys::path(Path::new("."), node))];
    if description.has_key(node) {
        files.push(("opt/coterie/keys", keys::path(Path::new("."), node)));
    }
    files
}

/// The kernel command line, without the time of the launch.
pub fn settings(
    description: &Description,
    node: u16,
    format: Format,
    contact: Option<u16>,
) -> String {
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
    let path = match description.net {
        Net::Switch | Net::Ovs => "dpdk",
        Net::Socket => "userspace",
        Net::Bridge => "kernel",
    };
    format!(
        "coterie.id={node} coterie.cluster={} {beginning} {format}{reads}{services}{ring}coterie.path={path} \
         {}{}",
        description.id,
        super::tracing::settings(description)
            + &super::token::settings(description, Path::new("."))
            + &link_keys::setting(description, node)
            + &super::trust::setting(),
        super::append::of_node(&description.append, node)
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

fn cluster_nic(description: &Description, node: u16, tap: Option<i32>) -> Vec<String> {
    // A machine that listens can be connected to a restarted switch.
    let (socket, server, wait) = match description.net {
        Net::Ovs => (port_socket(node), "on", ""),
        _ if network::switch::is_legacy() => (port_socket(node), "off", ""),
        _ => (nic_socket(node), "on", ",wait=off"),
    };
    let socket = socket.display();
    let mut words = match description.net {
        Net::Switch | Net::Ovs => vec![
            "-chardev".into(),
            format!("socket,id=cluster-port,path={socket},server={server}{wait}"),
            "-netdev".into(),
            "vhost-user,id=cluster,chardev=cluster-port".into(),
        ],
        Net::Socket => vec![
            "-netdev".into(),
            format!("stream,id=cluster,server={server},addr.type=unix,addr.path={socket}"),
        ],
        Net::Bridge => {
            let fd = tap.map_or_else(String::new, |fd| fd.to_string());
            vec!["-netdev".into(), format!("tap,id=cluster,fd={fd},vhost=off")]
        }
    };
    let [option, mut device] = nic(description, "cluster", network::CLUSTER, node);
    // QEMU has a minimum size, and a maximum for the transmit ring unless the rings are shared. The node uses
    // at most the size in its settings.
    let size = description.ring_size.max(RING_SIZE_MIN_QEMU);
    device.push_str(&format!(",rx_queue_size={size},tx_queue_size={size}"));
    let (net, machine) = (description.net, description.machine);
    if net.shares_memory() && (description.accel, machine) == (Accel::Tcg, Machine::Q35) {
        // Without KVM, QEMU 7.2 crashes when a guest unmasks an MSI-X vector of a vhost-user device, so the
        // NIC uses a legacy interrupt.
        device.push_str(",vectors=0");
    }
    words.extend([option, device]);
    words
}

/// The NIC on QEMU's user network, which blocks outgoing connections. With the gateway it stays idle.
fn client_nic(description: &Description, node: u16) -> Vec<String> {
    let mut netdev = String::from("user,id=clients,restrict=on");
    if !description.has_gateway() {
        for Forward { host_port, node_port } in description.forwards(node) {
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
    let path = disks::path(description, node);
    // The host caches writes until the node flushes them.
    let drive =
        format!("file={},format=raw,if=none,id=disk,cache=writeback,aio=threads", quoted(&path));
    let mut words = vec!["-drive".into(), drive];
    words.extend(device(description, "virtio-blk", "drive=disk", ""));
    words
}
