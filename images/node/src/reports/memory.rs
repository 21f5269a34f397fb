//! The memory budget of each component, and its usage.

use alloc::vec::Vec;

use service::Account;
use shell::{Listing, Record, Value};

use crate::services::SERVICES;
use crate::view::View;

/// The memory budget of a component, and its current usage, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    pub(crate) component: &'static str,
    pub(crate) budget: usize,
    pub(crate) used: usize,
}

/// Budget and usage of all components.
pub(crate) fn shares(view: &View<'_>) -> Vec<Share> {
    let (plan, lent) = (view.memory, view.data.lent_bytes());
    let share = |component, budget, used| Share { component, budget, used };
    let mut clients =
        view.kv.map_or(0, |kv| kv.buffered_bytes + kv.write_bytes) + view.clients.connection_bytes;
    let (mut shared, mut own, mut borrowed) = (view.clients.http_bytes, Vec::new(), Vec::new());
    for &service in SERVICES {
        let running = view.services.running().find(|(definition, _)| *definition == service);
        let used = running.map_or(0, |(_, running)| running.memory_bytes());
        match service.account {
            Account::Shared => shared += used,
            Account::Clients => clients += used,
            Account::Own(name, _) => own.push(share(name, plan.own_bytes(service), used)),
            Account::Store(name) => {
                borrowed.push(share(name, lent.saturating_sub(plan.spare_lent), used))
            }
        }
    }
    let core = [
        share("store", plan.store - lent, view.kv.map_or(0, |kv| kv.store_bytes)),
        share("log", plan.log, view.raft.map_or(0, |raft| raft.status(view.now).cached_bytes)),
        share("snapshots", plan.snapshots, view.snapshot_activity.waiting_bytes()),
        share("clients", plan.clients + plan.writes + plan.connections.bytes, clients),
        share("links", plan.links, view.links.map_or(0, |links| links.memory().used)),
    ];
    let tracing = plan.tracing.bytes() + plan.spare_lent;
    let rest = [share("services", plan.services, shared), share("tracing", tracing, tracing)];
    let shards =
        view.shards.map(|it| it.layout().memory_bytes()).map(|bytes| share("shards", bytes, bytes));
    [&core[..], &own, &rest, shards.as_slice(), &borrowed].concat()
}

/// `node memory`.
pub(crate) fn show(view: &View<'_>) -> Record {
    let mut components = Listing::new(&["component", "budget_bytes", "used_bytes"]);
    for Share { component, budget, used } in shares(view) {
        components.push([Value::text(component), budget.into(), used.into()]);
    }
    let machine = view.machine;
    Record::default()
        .with("heap_bytes", machine.heap_capacity_bytes)
        .with("heap_used_bytes", machine.heap_bytes)
        .with("heap_peak_bytes", machine.heap_peak_bytes)
        .with("components", components)
}
