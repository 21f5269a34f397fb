//! The routes below `/v1/machine`, which stand in for the hypervisor.

use std::time::Duration;

use anyhow::{Context, bail};
use api::cluster::SHELL_TIMEOUT;
use api::description::NOT_HEAP_BYTES;
use api::transport::Reply;
use api::{Cluster, client};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::access;

/// Long enough for an image on a slow line.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The answer to `GET /v1/machine`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub struct Machine {
    /// The size of the node's heap.
    pub memory_bytes: u64,
    /// The size of the part of the disk that has the node's data.
    pub disk_sectors: u64,
    /// Whether the node has stopped using its disk, so that the owner can write it.
    pub is_seized: bool,
    /// Whether the node boots from its own disk, which has room for two images.
    pub has_boot_disk: bool,
    /// The ID of the image that runs.
    pub image: Option<String>,
    /// The ID of the other image on the disk.
    pub spare_image: Option<String>,
    /// Whether the other image was written later than the one that runs.
    pub is_spare_newer: bool,
    /// Whether the image that runs has yet to be confirmed.
    pub is_on_trial: bool,
    /// Whether the next start tries the other image.
    pub is_trial_next: bool,
    /// Why the previous run has failed, if it has.
    pub last_failure: Option<String>,
}

impl Machine {
    /// About the memory of the whole machine.
    pub fn memory_mib(&self) -> u32 {
        to_mib(self.memory_bytes.saturating_add(NOT_HEAP_BYTES as u64))
    }
}

/// Rounds a size up to MiB.
pub(crate) fn to_mib(bytes: u64) -> u32 {
    bytes.div_ceil(1 << 20).try_into().unwrap_or(u32::MAX)
}

/// Asks a node about its machine.
///
/// # Errors
/// If the node does not answer, refuses the token, or is too old.
pub fn of(cluster: &dyn Cluster, node: u16) -> anyhow::Result<Machine> {
    let reply =
        client::request(cluster, cluster.http(node), "/v1/machine", None, client::PAGE_TIMEOUT);
    parse(reply).with_context(|| format!("node {node}"))
}

/// Gets a report below `/v1/machine/`.
///
/// # Errors
/// If the node does not answer, or refuses the request.
pub fn get<T: DeserializeOwned>(
    cluster: &dyn Cluster,
    node: u16,
    route: &str,
) -> anyhow::Result<T> {
    let path = format!("/v1/machine/{route}");
    let reply = client::request(cluster, cluster.http(node), &path, None, client::PAGE_TIMEOUT);
    parse(reply).with_context(|| format!("node {node}"))
}

/// Sends a `POST` to a route below `/v1/machine/`.
///
/// # Errors
/// If the node does not answer, or refuses the request.
pub fn post<T: DeserializeOwned>(
    cluster: &dyn Cluster,
    node: u16,
    route: &str,
    content: &[u8],
) -> anyhow::Result<T> {
    let request = cluster.agent(SHELL_TIMEOUT).post(url(cluster, node, route));
    parse(Reply::read(request.send(content))).with_context(|| format!("node {node}"))
}

/// Uploads something large to a route below `/v1/machine/`.
pub(crate) fn put<T: DeserializeOwned>(
    cluster: &dyn Cluster,
    node: u16,
    route: &str,
    content: &[u8],
) -> anyhow::Result<T> {
    let request = cluster.agent(UPLOAD_TIMEOUT).put(url(cluster, node, route));
    parse(Reply::read(request.send(content))).with_context(|| format!("node {node}"))
}

fn url(cluster: &dyn Cluster, node: u16, route: &str) -> String {
    format!("http://{}/v1/machine/{route}", cluster.http(node))
}

fn parse<T: DeserializeOwned>(reply: anyhow::Result<Reply>) -> anyhow::Result<T> {
    let Reply { status, text } = reply?;
    match status {
        200..300 => Ok(serde_json::from_str(&text)?),
        401 => bail!(access::NO_TOKEN),
        404 if text.starts_with("no such page") => {
            bail!("its image is too old for this; upgrade it first")
        }
        _ => bail!("{}", text.trim_end()),
    }
}
