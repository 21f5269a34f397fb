//! The targets, by the layer of what they run.

mod acme;
mod acpi;
mod admission;
mod backup;
mod bft;
mod blobs;
mod bootdisk;
mod card;
mod clock;
mod component;
mod config_file;
mod connection;
mod console;
mod control;
mod dns;
mod entry;
mod envelope;
mod etcd;
mod flow;
mod forward;
mod grpc;
mod header;
mod histogram;
mod http;
mod links;
mod member;
mod members;
mod mesh_config;
mod mesh_messages;
mod mesh_registry;
mod node;
mod notice;
mod oci;
mod offload;
mod ordered;
mod otlp;
mod pci;
mod proxy;
mod raft;
mod resp;
mod routed;
mod sched;
mod scsi;
mod sealed;
mod security;
mod settings;
mod store;
mod stream;
mod traceparent;
mod tunnel;
mod vhost;
mod volume;
mod wasi_calls;
mod wasi_snapshot;
mod wasm_compiler;
mod wasm_module;
mod wasm_snapshot;

use crate::Target;

pub(crate) const ALL: &[Target] = &[
    // drivers
    target("card", "a faulty NIC: no buffer is lost", 10_000, card::run),
    target(
        "header",
        "headers of a NIC's packets: what is read is written back",
        100_000,
        header::run,
    ),
    target("volume", "a faulty disk: each request ends once", 10_000, volume::run),
    target(
        "scsi",
        "what a SCSI controller says of its units: refused, or usable",
        3_000,
        scsi::run,
    ),
    target("pci", "what a device says of itself: refused, or usable", 15_000, pci::run),
    target(
        "control",
        "commands for the switch: answered, and those that fail change nothing",
        1_500,
        control::run,
    ),
    target(
        "stream",
        "frames in a stream: cut anywhere they are the same, memory is bounded",
        5_000,
        stream::run,
    ),
    target("vhost", "a machine at the switch: it harms nobody else", 150, vhost::run),
    target("flow", "which flow a frame is of: its beginning says so", 100_000, flow::run),
    target(
        "offload",
        "segments, cut and merged: the same bytes, and no buffer is lost",
        3_000,
        offload::run,
    ),
    target("acpi", "tables of the firmware", 20_000, acpi::run),
    target("notice", "words of the switch: what is read is written back", 100_000, notice::run),
    // unikernel
    target(
        "envelope",
        "frames between nodes: what is read is written back",
        100_000,
        envelope::run,
    ),
    target(
        "sealed",
        "encrypted links under attack: only what was sent arrives, once",
        300,
        sealed::run,
    ),
    target(
        "tls",
        "handshakes under attack: both sides agree, or one fails",
        150,
        security::handshake,
    ),
    target(
        "certificates",
        "damaged certificates and keys: refused, or usable",
        3_000,
        security::certificates,
    ),
    target(
        "acl",
        "rules and changes of users: what is read is written back",
        20_000,
        security::changes,
    ),
    target("encrypted_backup", "damaged files of age: none opens", 1_000, security::envelope),
    target("links", "frames in any order: no buffer is lost, memory is bounded", 5_000, links::run),
    target(
        "routed",
        "DHCP, ICMP and ARP from anybody: only usable leases are taken",
        10_000,
        routed::run,
    ),
    target(
        "bootdisk",
        "damaged FAT and ISO volumes, user data, the record of the loader",
        10_000,
        bootdisk::run,
    ),
    target("http", "requests: cut anywhere they are the same", 100_000, http::run),
    target("grpc", "clients of gRPC and its gateway: no call is left", 10_000, grpc::connection),
    target("protobuf", "messages as JSON: what is read is written back", 20_000, grpc::json),
    target("store", "a disk image: read back or reported, never anything else", 1_500, store::run),
    target("console", "keys and requests: the screen stays in order", 15_000, console::run),
    target(
        "wasm_module",
        "WebAssembly binaries: refused, or they run the same in slices and from snapshots",
        5_000,
        wasm_module::run,
    ),
    target(
        "wasm_compiler",
        "valid programs: compiled code has the interpreter's state after each slice",
        1_500,
        wasm_compiler::run,
    ),
    target(
        "wasm_snapshot",
        "forged snapshots: refused, or they run within their limits",
        5_000,
        wasm_snapshot::run,
    ),
    target(
        "wasi_calls",
        "any system call: slices and snapshots cannot be observed",
        300,
        wasi_calls::run,
    ),
    target(
        "wasi_pool",
        "the same for a pool whose instances come and go",
        300,
        wasi_calls::run_in_pool,
    ),
    target(
        "wasi_snapshot",
        "forged snapshots of a process: refused, or it stays sound",
        1_000,
        wasi_snapshot::run,
    ),
    // apps
    target("resp", "commands of clients: cut anywhere they are the same", 50_000, resp::run),
    target(
        "connection",
        "a client: every command has one well-formed answer, in order",
        2_500,
        connection::run,
    ),
    target(
        "entry",
        "entries of the log: read and written back, and applied alike",
        25_000,
        entry::run,
    ),
    target("etcd", "clients of etcd's API: no call and no memory is left", 1_000, etcd::run),
    target("ordered", "entries of etcd and Redis: applied alike", 1_000, ordered::entries),
    target(
        "snapshot",
        "forged snapshots of the store: refused, or usable",
        5_000,
        ordered::snapshot,
    ),
    target("script", "Lua scripts: they end, and alike on all nodes", 300, ordered::script),
    target("bft", "messages of Byzantine replicas: what is read is written back", 50_000, bft::run),
    target("raft", "messages of peers: what is read is written back", 100_000, raft::run),
    target(
        "forward",
        "the service, with peers that send anything: it goes on",
        10_000,
        forward::run,
    ),
    target("clock", "polls of clocks: what is read is written back", 20_000, clock::run),
    target(
        "members",
        "questions about members: what is read is written back",
        100_000,
        members::run,
    ),
    target(
        "admission",
        "greetings and notes: what is read is written back",
        50_000,
        admission::run,
    ),
    target("member", "a member whose peers say anything: it stays sound", 10_000, member::run),
    target("traceparent", "tracing headers: what is passed on is valid", 50_000, traceparent::run),
    target("histogram", "another node's latencies: they can be merged", 10_000, histogram::run),
    target("otlp", "imported spans, and responses of a collector", 20_000, otlp::run),
    target(
        "proxy",
        "clients and instances that send anything: nothing is left behind",
        2_500,
        proxy::run,
    ),
    target(
        "mesh_config",
        "settings of the mesh: what is accepted survives its compact form",
        20_000,
        mesh_config::run,
    ),
    target(
        "mesh_registry",
        "commands and snapshots: refused without a change, or saved and restored",
        5_000,
        mesh_registry::run,
    ),
    target(
        "mesh_messages",
        "meshes whose messages are forged: they stay sound",
        500,
        mesh_messages::run,
    ),
    target(
        "dns",
        "queries and responses: answers are bounded, and never answered",
        10_000,
        dns::run,
    ),
    target(
        "acme",
        "responses of an authority: an order ends, and its requests are valid",
        1_000,
        acme::run,
    ),
    target("blobs", "images with forged entries and messages: no space is lost", 1_000, blobs::run),
    target("tunnel", "forged segments and states: an end stays bounded", 5_000, tunnel::run),
    target(
        "sched",
        "a scheduler with forged commands, snapshots, messages and JSON: it stays sound",
        500,
        sched::run,
    ),
    // images
    target(
        "settings",
        "the kernel's command line: refused by name, or written back",
        50_000,
        settings::run,
    ),
    target("node", "a whole node: frames, keys and pages", 300, node::run),
    // scripts
    target("backup", "the file of a backup: refused, or restored", 1_000, backup::run),
    target("component", "components: refused, or joined the same each time", 2_000, component::run),
    target("config_file", "TOML, YAML and JSON: refused, or written back", 5_000, config_file::run),
    target("oci", "what a registry sends: sizes and paths stay in bounds", 3_000, oci::run),
];

const fn target(name: &'static str, summary: &'static str, rounds: u32, run: fn(&[u8])) -> Target {
    Target { name, summary, rounds, run }
}
