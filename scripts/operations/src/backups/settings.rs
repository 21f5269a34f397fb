//! The part of a cluster's description that a backup contains. The rest depends on the host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::time::Duration;

use api::cluster::MachineSize;
use api::description::{Description, Exposure, Http, Reads, Services};
use launcher::creation::Options;
use launcher::network::resolver;
use launcher::settings::{append, tracing};
use launcher::{Local, ports};
use serde::{Deserialize, Serialize};

/// A supervisor that was just stopped may hold its ports a little longer.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// The fields are those of [`Description`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    nodes: BTreeSet<u16>,
    services: Services,
    pub(super) memory_mib: u32,
    pub(super) disk_mib: u32,
    reads: Reads,
    trace: Option<String>,
    otlp: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dns: Option<SocketAddrV4>,
    append: String,
    #[serde(default)]
    http: Http,
    allowed_ports: BTreeSet<u16>,
    exposed: BTreeMap<u16, Exposure>,
}

impl Settings {
    pub(super) fn of(
        description: &Description,
        MachineSize { memory_mib, disk_mib }: MachineSize,
    ) -> Settings {
        let Description {
            nodes,
            services,
            reads,
            trace,
            otlp,
            dns,
            append,
            http,
            allowed_ports,
            exposed,
            ..
        } = description.clone();
        Settings {
            nodes,
            services,
            memory_mib,
            disk_mib,
            reads,
            trace,
            otlp,
            dns,
            append,
            http,
            allowed_ports,
            exposed,
        }
    }

    /// The options for a cluster like the old one.
    pub(super) fn to_options(&self) -> Result<Options, String> {
        Ok(Options {
            nodes: u16::try_from(self.nodes.len()).ok(),
            services: Some(self.services),
            memory_mib: Some(self.memory_mib),
            disk_mib: Some(self.disk_mib),
            reads: Some(self.reads),
            http: Some(self.http),
            trace: self.trace.clone().map(tracing::check_sampling).transpose()?,
            otlp: self.otlp.clone().map(tracing::check_collector).transpose()?,
            dns: self.dns.map(|address| resolver::Server(Some(address))),
            append: Some(append::renumber(&self.append, &self.nodes)),
            ..Options::default()
        })
    }

    /// Whether the old cluster had more nodes or memory than this one.
    pub(super) fn is_larger_than(&self, new: &Description) -> bool {
        self.nodes.len() > new.nodes.len() || self.memory_mib > new.machine_mib()
    }

    /// Allows and exposes the ports in a new cluster. Returns a warning for each that it cannot have.
    pub(super) fn open_ports(&self, cluster: &mut Local) -> Vec<String> {
        let Local { folder, description: new, .. } = cluster;
        if !new.has_gateway() && self.allowed_ports.len() + self.exposed.len() > 0 {
            return vec!["no ports are allowed or exposed, because that needs the gateway".into()];
        }
        new.allowed_ports.extend(&self.allowed_ports);
        let mut warnings = Vec::new();
        for (port, exposure) in &self.exposed {
            if !new.requires_port(*port) && ports::is_free(*port, RELEASE_TIMEOUT) {
                new.exposed.insert(*port, exposure.clone());
                continue;
            }
            let service = &exposure.service;
            warnings.push(format!(
                "service '{service}' is not exposed, because port {port} is in use; when it is free, run \
                 '{}'",
                folder.command(&format!("expose {service} {port}"))
            ));
        }
        warnings
    }
}
