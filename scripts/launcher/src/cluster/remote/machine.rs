//! The routes below `/v1/machine`, which stand in for the hypervisor.

use std::time::Duration;

use anyhow::{Context, bail};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::cluster::client;
use crate::cluster::state::Description;

/// Long enough for an image on a slow line.
const TIMEOUT: Duration = Duration::from_secs(600);

/// `GET /v1/machine`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub(in crate::cluster) struct Machine {
    pub(in crate::cluster) memory_bytes: u64,
    pub(in crate::cluster) disk_sectors: u64,
    pub(in crate::cluster) is_seized: bool,
    pub(in crate::cluster) has_boot_disk: bool,
    pub(in crate::cluster) image: Option<String>,
    pub(in crate::cluster) spare_image: Option<String>,
    pub(in crate::cluster) is_spare_newer: bool,
    pub(in crate::cluster) is_on_trial: bool,
    pub(in crate::cluster) is_trial_next: bool,
}

/// The machine of a node.
pub(in crate::cluster) fn of(description: &Description, node: u16) -> anyhow::Result<Machine> {
    let answer = client::request(description.http(node), "/v1/machine", None, client::PAGE_TIMEOUT);
    parse(answer).with_context(|| format!("node {node}"))
}

/// Sends a `POST` or a `PUT` to a route below `/v1/machine/`.
pub fn change<T: DeserializeOwned>(
    description: &Description,
    node: u16,
    (method, route): (&str, &str),
    content: &[u8],
) -> anyhow::Result<T> {
    let timeout = if method == "PUT" { TIMEOUT } else { client::SHELL_TIMEOUT };
    let (agent, url) =
        (client::agent(timeout), format!("http://{}/v1/machine/{route}", description.http(node)));
    let request = if method == "PUT" { agent.put(url) } else { agent.post(url) };
    parse(client::status_and_text(request.send(content))).with_context(|| format!("node {node}"))
}

fn parse<T: DeserializeOwned>(answer: anyhow::Result<(u16, String)>) -> anyhow::Result<T> {
    match answer? {
        (200..300, text) => Ok(serde_json::from_str(&text)?),
        (401 | 403, _) => bail!(super::NO_TOKEN),
        (404, _) => bail!("its image is too old for this; replace that on its host"),
        (_, text) => bail!("{}", text.trim_end()),
    }
}
