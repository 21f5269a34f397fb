//! The values of options.

use std::ffi::OsString;
use std::path::PathBuf;

use base::limits::MESH_REMOVAL_TIMEOUT_MAX_MS;

use crate::cluster::state::{Clients, Machine, Net, Reads, Services};
use crate::cluster::traces::Format;
use crate::cluster::up::AccelOption;

/// The directory of `--state`. An empty one is probably a variable that was not set.
pub(super) fn parse_state(text: OsString) -> Result<PathBuf, lexopt::Error> {
    std::path::absolute(text).map_err(|error| format!("invalid --state: {error}").into())
}

pub(super) fn parse_groups(text: &str) -> Vec<Vec<String>> {
    let group = |group: &str| {
        let names = group.split(',').map(str::trim).filter(|name| !name.is_empty());
        names.map(String::from).collect()
    };
    text.split('|').map(group).collect()
}

/// A probability, such as `0.05` or `5%`, in thousandths.
pub(super) fn parse_probability(text: &str) -> Result<u16, String> {
    let invalid = || "expected a probability from 0 to 1, or from 0% to 100%".to_string();
    let probability: f64 = match text.strip_suffix('%') {
        Some(percent) => percent.parse::<f64>().map_err(|_| invalid())? / 100.0,
        None => text.parse().map_err(|_| invalid())?,
    };
    if !(0.0..=1.0).contains(&probability) {
        return Err(invalid());
    }
    // Between 0 and 1000.
    Ok((probability * 1_000.0).round() as u16)
}

/// How many seconds to wait for removed instances.
pub(super) fn parse_timeout(text: &str) -> Result<u64, String> {
    let most = MESH_REMOVAL_TIMEOUT_MAX_MS / 1_000;
    let seconds = text.parse().ok().filter(|seconds| (1..=most).contains(seconds));
    seconds.ok_or_else(|| format!("expected seconds from 1 to {most}"))
}

pub(super) fn parse_net(text: &str) -> Result<Net, String> {
    match text {
        "switch" => Ok(Net::Switch),
        "socket" => Ok(Net::Socket),
        "bridge" => Ok(Net::Bridge),
        "ovs" => Ok(Net::Ovs),
        _ => Err("expected switch, socket, bridge or ovs".into()),
    }
}

pub(super) fn parse_clients(text: &str) -> Result<Clients, String> {
    match text {
        "gateway" => Ok(Clients::Gateway),
        "user" => Ok(Clients::User),
        _ => Err("expected gateway or user".into()),
    }
}

pub(super) fn parse_services(text: &str) -> Result<Services, String> {
    match text {
        "raft" => Ok(Services::Raft),
        "bft" => Ok(Services::Bft),
        "both" => Ok(Services::Both),
        _ => Err("expected raft, bft or both".into()),
    }
}

pub(super) fn parse_accel(text: &str) -> Result<AccelOption, String> {
    match text {
        "auto" => Ok(AccelOption::Auto),
        "kvm" => Ok(AccelOption::Kvm),
        "tcg" => Ok(AccelOption::Tcg),
        _ => Err("expected auto, kvm or tcg".into()),
    }
}

pub(super) fn parse_reads(text: &str) -> Result<Reads, String> {
    match text {
        "index" => Ok(Reads::Index),
        "lease" => Ok(Reads::Lease),
        _ => Err("expected index or lease".into()),
    }
}

pub(super) fn parse_machine(text: &str) -> Result<Machine, String> {
    match text {
        "q35" => Ok(Machine::Q35),
        "microvm" => Ok(Machine::Microvm),
        _ => Err("expected q35 or microvm".into()),
    }
}

pub(super) fn parse_format(text: &str) -> Result<Format, String> {
    match text {
        "text" => Ok(Format::Text),
        "json" => Ok(Format::Json),
        "perfetto" => Ok(Format::Perfetto),
        "otlp" => Ok(Format::Otlp),
        _ => Err("expected text, json, perfetto or otlp".into()),
    }
}
