//! The values of simple settings.

use alloc::vec::Vec;

use base::{ClusterId, NodeId};
use trace::otlp::Encoding;

use super::{Outside, Reads};

pub(super) fn parse_cluster(value: &str) -> Option<ClusterId> {
    let is_hex = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u64::from_str_radix(value, 16).ok().map(ClusterId)).flatten()
}

pub(super) fn parse_peers(value: &str) -> Option<Vec<NodeId>> {
    let mut peers =
        value.split(',').map(|number| number.parse().ok()).collect::<Option<Vec<NodeId>>>()?;
    let count = peers.len();
    peers.sort_unstable();
    peers.dedup();
    (peers.len() == count).then_some(peers)
}

pub(super) fn parse_outside(value: &str) -> Option<Option<Outside>> {
    if value == "none" {
        return Some(None);
    }
    let (network, gateway) = match value.split_once(',') {
        Some((network, gateway)) => (network, Some(parse_address(gateway)?)),
        None => (value, None),
    };
    let (address, prefix) = network.split_once('/')?;
    let prefix = prefix.parse().ok().filter(|prefix| *prefix <= 32)?;
    Some(Some(Outside { address: parse_address(address)?, prefix, gateway }))
}

fn parse_address(value: &str) -> Option<[u8; 4]> {
    value.parse::<core::net::Ipv4Addr>().ok().map(|address| address.octets())
}

pub(super) fn parse_format(value: &str) -> Option<bool> {
    match value {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    }
}

pub(super) fn parse_disk(value: &str) -> Option<bool> {
    match value {
        "flush" => Some(false),
        "noflush" => Some(true),
        _ => None,
    }
}

pub(super) fn parse_reads(value: &str) -> Option<Reads> {
    match value {
        "index" => Some(Reads::Index),
        "lease" => Some(Reads::Lease),
        _ => None,
    }
}

/// Raft always runs, because its log contains the cluster's membership.
pub(super) fn parse_services(value: &str) -> Option<bool> {
    match value {
        "raft" => Some(false),
        "raft,bft" | "bft,raft" => Some(true),
        _ => None,
    }
}

pub(super) fn parse_encoding(value: &str) -> Option<Encoding> {
    match value {
        "protobuf" => Some(Encoding::Protobuf),
        "json" => Some(Encoding::Json),
        _ => None,
    }
}

pub(super) fn parse_clock(value: &str) -> Option<bool> {
    match value {
        "continuous" => Some(true),
        "unknown" => Some(false),
        _ => None,
    }
}

/// Whether all requests need the token.
pub(super) fn parse_http(value: &str) -> Option<bool> {
    match value {
        "open" => Some(false),
        "token" => Some(true),
        _ => None,
    }
}

pub(super) fn parse_upgrade(value: &str) -> Option<bool> {
    ["auto", "hold"].contains(&value).then_some(value == "hold")
}
