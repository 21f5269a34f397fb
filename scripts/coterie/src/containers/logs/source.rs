//! Fetches the log of one replica from a node.

use std::time::Duration;

use anyhow::Context;
use api::{Nodes, refusal, transport};
use serde::Deserialize;

use crate::containers::Replica;

/// Longer than a node waits for the owner of a replica.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How nodes begin to refuse `lines=true` while release 0.3.0 is among them.
const NO_LINES: [&str; 2] = ["the parameters are", "the cluster still has the formats"];

#[derive(Deserialize)]
pub(super) struct Line {
    pub(super) time: Option<String>,
    pub(super) trace_id: Option<String>,
    pub(super) text: String,
}

impl Line {
    /// A line of which only the text is known.
    pub(super) fn of(bytes: &[u8]) -> Line {
        Line { time: None, trace_id: None, text: String::from_utf8_lossy(bytes).into() }
    }
}

/// A part of a log.
#[derive(Deserialize)]
pub(super) struct Excerpt {
    /// The first epoch of the replica.
    pub(super) epoch: u64,
    /// Where it begins, and where the next part does.
    pub(super) offset: u64,
    pub(super) next: u64,
    /// Whether the next part is there already.
    pub(super) more: bool,
    pub(super) lines: Vec<Line>,
    /// The bytes that follow the lines.
    #[serde(deserialize_with = "text_as_bytes")]
    pub(super) rest: Vec<u8>,
}

fn text_as_bytes<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Vec<u8>, D::Error> {
    String::deserialize(field).map(String::into_bytes)
}

impl Excerpt {
    /// Turns all bytes but those of an unfinished line into lines.
    fn into_lines(mut self) -> Excerpt {
        let end = self.rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines = self.rest[..end].split_inclusive(|byte| *byte == b'\n');
        self.lines = lines.map(|line| Line::of(&line[..line.len() - 1])).collect();
        self.rest.drain(..end);
        self.next = self.offset + end as u64;
        self
    }
}

pub(super) struct Source<'a> {
    pub(super) nodes: &'a Nodes<'a>,
    pub(super) replica: &'a Replica,
    pub(super) is_previous: bool,
}

impl Source<'_> {
    /// The log from an offset on, as lines or only as bytes.
    pub(super) fn fetch(&self, from: u64, wants_lines: bool) -> anyhow::Result<Excerpt> {
        match self.request(from, wants_lines) {
            Err(error)
                if wants_lines && NO_LINES.iter().any(|it| error.to_string().starts_with(it)) =>
            {
                self.request(from, false).map(Excerpt::into_lines)
            }
            result => result,
        }
    }

    fn request(&self, from: u64, wants_lines: bool) -> anyhow::Result<Excerpt> {
        let cluster = self.nodes.cluster();
        let mut url = format!(
            "http://{}/v1/containers/{}/logs?from={from}",
            self.nodes.latest(),
            self.replica.name
        );
        url.extend(self.replica.number.map(|number| format!("&replica={number}")));
        url.extend(self.is_previous.then_some("&previous=true"));
        url.extend(wants_lines.then_some("&lines=true"));
        let response = cluster.agent(REPLY_TIMEOUT).get(url).call();
        let (head, mut body) = response.map_err(transport::explain)?.into_parts();
        let bytes = body.read_to_vec()?;
        if !head.status.is_success() {
            return Err(refusal(cluster, &String::from_utf8_lossy(&bytes)));
        }
        if wants_lines {
            return serde_json::from_slice(&bytes).context("invalid response");
        }
        let number = |field| head.headers.get(field)?.to_str().ok()?.parse().ok();
        let (epoch, offset) =
            number("coterie-epoch").zip(number("coterie-offset")).context("invalid response")?;
        let next = offset + bytes.len() as u64;
        Ok(Excerpt { epoch, offset, next, more: false, lines: Vec::new(), rest: bytes })
    }
}
