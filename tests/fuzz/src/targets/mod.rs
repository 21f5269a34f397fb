//! The targets, by the layer of what they run. Each module says what must hold.

mod admission;
mod backup;
mod bft;
mod blobs;
mod clock;
mod connection;
mod console;
mod control;
mod entry;
mod envelope;
mod flow;
mod forward;
mod header;
mod histogram;
mod http;
mod links;
mod member;
mod members;
mod mesh_config;
mod mesh_messages;
mod mesh_registry;
mod nic;
mod node;
mod notice;
mod offload;
mod otlp;
mod pci;
mod proxy;
mod raft;
mod resp;
mod sched;
mod settings;
mod store;
mod stream;
mod traceparent;
mod tunnel;
mod vhost;
mod volume;
mod wasi_calls;
mod wasi_snapshot;
mod wasm_module;
mod wasm_snapshot;

use crate::Target;

pub(crate) const ALL: &[Target] = &[
    // drivers
    target("nic", 10_000, nic::run),
    target("header", 100_000, header::run),
    target("volume", 10_000, volume::run),
    target("pci", 15_000, pci::run),
    target("control", 1_500, control::run),
    target("stream", 5_000, stream::run),
    target("vhost", 150, vhost::run),
    target("flow", 100_000, flow::run),
    target("offload", 3_000, offload::run),
    target("notice", 100_000, notice::run),
    // unikernel
    target("envelope", 100_000, envelope::run),
    target("links", 5_000, links::run),
    target("http", 100_000, http::run),
    target("store", 1_500, store::run),
    target("console", 15_000, console::run),
    target("wasm_module", 5_000, wasm_module::run),
    target("wasm_snapshot", 5_000, wasm_snapshot::run),
    target("wasi_calls", 300, wasi_calls::run),
    target("wasi_snapshot", 1_000, wasi_snapshot::run),
    // apps
    target("resp", 50_000, resp::run),
    target("connection", 2_500, connection::run),
    target("entry", 25_000, entry::run),
    target("bft", 50_000, bft::run),
    target("raft", 100_000, raft::run),
    target("forward", 10_000, forward::run),
    target("clock", 20_000, clock::run),
    target("members", 100_000, members::run),
    target("admission", 50_000, admission::run),
    target("member", 10_000, member::run),
    target("traceparent", 50_000, traceparent::run),
    target("histogram", 10_000, histogram::run),
    target("otlp", 20_000, otlp::run),
    target("proxy", 2_500, proxy::run),
    target("mesh_config", 20_000, mesh_config::run),
    target("mesh_registry", 5_000, mesh_registry::run),
    target("mesh_messages", 500, mesh_messages::run),
    target("blobs", 1_000, blobs::run),
    target("tunnel", 5_000, tunnel::run),
    target("sched", 500, sched::run),
    // images
    target("settings", 50_000, settings::run),
    target("node", 300, node::run),
    // scripts
    target("backup", 1_000, backup::run),
];

const fn target(name: &'static str, rounds: u32, run: fn(&[u8])) -> Target {
    Target { name, rounds, run }
}
