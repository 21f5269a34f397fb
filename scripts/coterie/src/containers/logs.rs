//! `logs NAME`: prints the output of a replica, and follows it across restarts and nodes.

use std::io::{Write, stdout};
use std::time::Duration;

use anyhow::Context;
use launcher::cluster::state::Description;
use launcher::cluster::{api, client};

use super::{Replica, refusal, stacks};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// Longer than a node waits for the owner of a replica.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

struct Excerpt {
    epoch: u64,
    offset: u64,
    bytes: Vec<u8>,
}

pub(crate) fn show(
    description: &Description,
    Replica { name, number }: &Replica,
    follow: bool,
) -> anyhow::Result<()> {
    let replica = number.map(|number| format!("&replica={number}")).unwrap_or_default();
    let (mut ports, mut epoch, mut from) = (api::ports(description)?, None, 0);
    loop {
        match fetch(ports[0], &format!("/v1/containers/{name}/logs?from={from}{replica}")) {
            Ok(excerpt) if epoch.replace(excerpt.epoch).is_some_and(|it| it != excerpt.epoch) => {
                eprintln!("(another replica has taken its place)");
                from = 0;
            }
            Ok(Excerpt { offset, bytes, .. }) => {
                if offset > from {
                    eprintln!("({} bytes are no longer kept)", offset - from);
                }
                stdout().write_all(&stacks::demangle(&bytes))?;
                stdout().flush()?;
                from = offset + bytes.len() as u64;
            }
            Err(error) if epoch.is_none() || error.to_string() == "no such container" => {
                return Err(error);
            }
            Err(_) => ports = api::ports(description)?,
        }
        if !follow {
            return Ok(());
        }
        std::thread::sleep(POLL_EVERY);
    }
}

fn fetch(port: u16, path: &str) -> anyhow::Result<Excerpt> {
    let response =
        client::agent(REPLY_TIMEOUT).get(format!("http://127.0.0.1:{port}{path}")).call();
    let (head, mut body) = response.context("no answer on the node's HTTP port")?.into_parts();
    let bytes = body.read_to_vec()?;
    if !head.status.is_success() {
        return Err(refusal(&String::from_utf8_lossy(&bytes)));
    }
    let number = |field| head.headers.get(field)?.to_str().ok()?.parse().ok();
    let (epoch, offset) =
        number("coterie-epoch").zip(number("coterie-offset")).context("invalid response")?;
    Ok(Excerpt { epoch, offset, bytes })
}
