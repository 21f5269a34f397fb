//! `settings` and `relocate`: change the settings of nodes without their hypervisor.
//!
//! A node tries new settings for one start, and goes back by itself unless they are confirmed. So a command
//! that is cut off from the node, or is killed, leaves nothing to repair.

use std::collections::BTreeMap;
use std::io::{Write, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use api::cluster::upgrade::Before;
use api::readiness::Readiness;
use api::{Cluster, membership};
use hostkit::program::UsageError;
use hostkit::{interrupt, text};
use remote::{access, machine};
use serde_json::{Value, json};

use crate::Target;
use crate::restart::{self, Restarts};

const PREFIX: &str = "coterie.";
const WITNESSES: &str = "witnesses";
/// A trial lasts this much longer than the command waits, so that it does not end while it is confirmed.
const TRIAL_MARGIN: Duration = Duration::from_secs(5);

/// New values by the names of their settings, without `coterie.`. `None` stands for the hypervisor's value.
pub type Changes = BTreeMap<String, Option<String>>;

/// The answer to `GET /v1/machine/settings`. The texts are words, as on a command line.
#[derive(serde::Deserialize)]
struct Stored {
    given: String,
    confirmed: String,
    in_use: String,
    is_on_trial: bool,
    is_trial_next: bool,
}

impl Stored {
    fn of(cluster: &dyn Cluster, node: u16) -> anyhow::Result<Stored> {
        machine::get(cluster, node, "settings")
    }

    /// The words that make these changes, if the node would start with them.
    fn with(&self, changes: &Changes) -> anyhow::Result<String> {
        let mut values = parse(&self.confirmed);
        values.retain(|name, _| !changes.contains_key(*name));
        values.extend(
            changes.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?))),
        );
        let words =
            Vec::from_iter(values.iter().map(|(name, value)| format!("{PREFIX}{name}={value}")))
                .join(" ");
        // The node does not tell the hash of its token, which other settings require.
        let token = format!("{PREFIX}token_sha256={}", crypto::Digest::default());
        let given = Vec::from_iter(self.given.split(' ').map(String::from).chain([token]));
        node::Settings::with_overrides(&given, &words).map_err(anyhow::Error::msg)?;
        Ok(words)
    }
}

/// The values of the settings that can be changed. A later word replaces an earlier one.
fn parse(words: &str) -> BTreeMap<&str, &str> {
    let pairs = words.split(' ').filter_map(|word| word.strip_prefix(PREFIX)?.split_once('='));
    pairs.filter(|(name, _)| is_changeable(name)).collect()
}

fn is_changeable(name: &str) -> bool {
    node::CHANGEABLE.split(' ').any(|known| known == name)
}

/// Reads the arguments of `settings set`, or without `has_values` those of `settings unset`.
///
/// # Errors
/// If there is none, or one is not a setting that can be changed.
pub fn parse_changes(words: &[String], has_values: bool) -> Result<Changes, UsageError> {
    let form = if has_values { "NAME=VALUE" } else { "NAME" };
    let expected = || {
        UsageError(format!(
            "expected {form}, with one of the names {}",
            node::CHANGEABLE.replace(' ', ", ")
        ))
    };
    let change = |word: &String| {
        let word = word.strip_prefix(PREFIX).unwrap_or(word);
        let (name, value) =
            word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        let is_valid = is_changeable(name)
            && value.is_some() == has_values
            && !word.contains(char::is_whitespace);
        is_valid.then(|| (name.into(), value.map(String::from))).ok_or_else(expected)
    };
    if words.is_empty() { Err(expected()) } else { words.iter().map(change).collect() }
}

/// Prints the settings of these nodes that can be changed, or of all nodes if there are none.
///
/// # Errors
/// If a node does not answer.
pub fn list(cluster: &dyn Cluster, nodes: &[String], is_json: bool) -> anyhow::Result<()> {
    let mut rows = vec![["NODE", "SETTING", "VALUE", "SOURCE"].map(String::from)];
    for node in restart::select(cluster, nodes)? {
        let stored = Stored::of(cluster, node)?;
        let (mut values, changed) = (parse(&stored.given), parse(&stored.in_use));
        values.extend(changed.clone());
        for (name, value) in values {
            let source = match changed.contains_key(name) {
                true if stored.is_on_trial => "trial",
                true => "changed",
                false => "hypervisor",
            };
            rows.push(
                [&node.to_string(), name, &value.replace(char::is_control, "?"), source]
                    .map(String::from),
            );
        }
    }
    let object = |[node, name, value, source]: &[String; 4]| {
        let node = node.parse::<u16>().ok();
        json!({ "node": node, "setting": name, "value": value, "source": source })
    };
    match is_json {
        true => writeln!(stdout(), "{}", Value::from_iter(rows[1..].iter().map(object)))?,
        false => write!(stdout(), "{}", text::align(&rows))?,
    }
    Ok(())
}

/// Changes settings of these nodes, or of all nodes if there are none.
///
/// # Errors
/// If a value is wrong, or a node is not healthy with it. That node then has its earlier settings.
pub fn change(
    cluster: &dyn Cluster,
    nodes: &[String],
    changes: &Changes,
    options: &restart::Options,
) -> anyhow::Result<()> {
    let nodes = restart::select(cluster, nodes)?;
    ensure!(
        nodes.len() == 1
            || changes.get("network").and_then(|it| fixed_address(it.as_deref()?)).is_none(),
        UsageError("each node needs an address of its own; name one node with --node".into())
    );
    let _lock = cluster.lock()?;
    let restarts = options.for_cluster(cluster);
    let changed = apply(restarts, &nodes, changes)?;
    for node in &changed {
        if let Some(problem) = restarts.readiness.problem(*node) {
            eprintln!("warning: the new settings stay, although {problem}");
        }
    }
    let text = match changed.is_empty() {
        true => "the nodes have these settings already".into(),
        false => format!("changed the settings of {}", membership::names(changed.iter().copied())),
    };
    print(&changed, &text, options.is_json)
}

/// Gives a new node the witnesses that were set for the others. Otherwise the ledger would lose its witnesses
/// while its nodes are replaced. A failure is a warning.
pub(crate) fn inherit_witnesses(cluster: &dyn Cluster, node: u16) {
    let of = |node, words: fn(&Stored) -> &str| {
        let stored = Stored::of(cluster, node).ok()?;
        parse(words(&stored)).get(WITNESSES).map(|value| value.to_string())
    };
    let mut running = cluster.nodes().filter(|it| cluster.is_running(*it));
    let Some(value) = running.find_map(|other| of(other, |it| &it.confirmed)) else { return };
    if of(node, |it| &it.given).is_some() {
        return;
    }
    let hint = cluster.command(&format!("settings set --node {node} {WITNESSES}=..."));
    let changes = Changes::from([(WITNESSES.into(), Some(value))]);
    if let Err(error) = apply(restart::Options::default().for_cluster(cluster), &[node], &changes) {
        eprintln!("warning: node {node} lacks the ledger's witnesses: {error:#}; run '{hint}'");
    }
}

/// Tells the nodes at these URLs where the others are, and waits until the cluster is healthy.
///
/// # Errors
/// If no node of the cluster is at one of the URLs, or the nodes do not find each other.
pub fn relocate(
    target: &Target,
    urls: &[String],
    options: &restart::Options,
) -> anyhow::Result<()> {
    let cluster = &*target.open_at(urls)?;
    let _lock = cluster.lock()?;
    let resolve = |url: &String| access::resolve(url).context(url.clone());
    let addresses = urls.iter().map(resolve).collect::<anyhow::Result<Vec<_>>>()?;
    for node in cluster.nodes().filter(|node| !addresses.contains(&cluster.http(*node))) {
        cluster.look_for(node, &addresses);
    }
    let (found, absent): (Vec<_>, Vec<_>) =
        cluster.nodes().partition(|node| cluster.is_running(*node));
    if let Some(address) =
        addresses.iter().find(|it| found.iter().all(|node| cluster.http(*node) != **it))
    {
        anyhow::bail!("no member of the cluster answers at {}; nothing was changed", address.ip());
    }
    cluster.record_addresses()?;
    let hosts =
        Vec::from_iter(found.iter().map(|node| format!("{node}@{}", cluster.http(*node).ip())));
    let restarts = options.for_cluster(cluster);
    let is_healthy = |node: &u16| restarts.readiness.problem(*node).is_none();
    let changes = Changes::from([("hosts".into(), Some(hosts.join(",")))]);
    let mut changed = Vec::new();
    // One node that knows where the others are usually brings them all together.
    for node in &found {
        if !is_healthy(node) {
            changed.extend(apply(restarts, &[*node], &changes)?);
            let briefly =
                Readiness { timeout: api::readiness::OTHERS_TIMEOUT, ..restarts.readiness };
            // Otherwise the next node is told.
            let _ = briefly.wait_until(*node, Before::default(), &mut || Ok(true));
        }
    }
    for node in &found {
        restarts.readiness.wait_until(*node, Before::default(), &mut || Ok(true))?;
    }
    if !absent.is_empty() {
        eprintln!("warning: no answer from {}", membership::names(absent.into_iter()));
    }
    print(
        &changed,
        &format!("the nodes have found each other: {}", hosts.join(", ")),
        options.is_json,
    )
}

fn print(changed: &[u16], text: &str, is_json: bool) -> anyhow::Result<()> {
    let json = json!({ "changed": changed }).to_string();
    Ok(writeln!(stdout(), "{}", if is_json { &json } else { text })?)
}

/// The address in a value of the setting `network`, unless that is `dhcp`.
fn fixed_address(value: &str) -> Option<Ipv4Addr> {
    value.split('/').next()?.parse().ok()
}

/// Restarts those of the nodes whose settings differ, and returns them. All values are checked first.
fn apply(restarts: Restarts<'_>, nodes: &[u16], changes: &Changes) -> anyhow::Result<Vec<u16>> {
    let cluster = restarts.readiness.cluster;
    let mut trials = BTreeMap::new();
    for node in nodes.iter().copied() {
        let stored = Stored::of(cluster, node)?;
        let words = stored.with(changes).with_context(|| format!("node {node}"))?;
        if words != stored.confirmed || stored.is_on_trial || stored.is_trial_next {
            let network =
                parse(&words).get("network").or(parse(&stored.given).get("network")).copied();
            let new =
                network.and_then(fixed_address).map(|it| SocketAddr::from((it, node::HTTP_PORT)));
            if let Some(other) =
                cluster.nodes().find(|it| *it != node && Some(cluster.http(*it)) == new)
            {
                anyhow::bail!("node {other} has the address {} already", cluster.http(other).ip());
            }
            let addresses = new.into_iter().chain([cluster.http(node)]).collect();
            trials.insert(node, Trial { restarts, node, words, addresses });
        }
    }
    interrupt::watch()?;
    let nodes = Vec::from_iter(trials.keys().copied());
    restarts.in_turn(&nodes, &mut |node, before| trials[&node].run(before))?;
    Ok(nodes)
}

/// The change of one node.
struct Trial<'a> {
    restarts: Restarts<'a>,
    node: u16,
    words: String,
    /// Where the node may answer with the new settings, and where it does with the old ones.
    addresses: Vec<SocketAddr>,
}

impl Trial<'_> {
    fn run(&self, before: Option<Before>) -> anyhow::Result<()> {
        let (Readiness { cluster, timeout }, node) = (self.restarts.readiness, self.node);
        let seconds = (timeout + TRIAL_MARGIN).as_secs().min(bootdisk::TRIAL_SECONDS_MAX.into());
        machine::post::<Value>(
            cluster,
            node,
            &format!("settings/try?seconds={seconds}"),
            self.words.as_bytes(),
        )?;
        // Otherwise the node would try these settings at some later start.
        cluster.restart(node).inspect_err(|_| self.withdraw())?;
        let waited = self.restarts.wait(node, before, &mut || match self.glance() {
            Some(it) if it.is_trial_next => Ok(false),
            Some(it) if !it.is_on_trial => anyhow::bail!("it has restarted once more"),
            stored => Ok(stored.is_some()),
        });
        let confirmed =
            waited.and_then(|()| machine::post::<Value>(cluster, node, "settings/confirm", &[]));
        let Err(error) = confirmed else { return cluster.record_addresses() };
        interrupt::check()
            .with_context(|| format!("node {node} returns to its earlier settings by itself"))?;
        let failure = format!("the new settings do not work for node {node}: {error:#}");
        match self.fall_back(before).and_then(|()| Stored::of(cluster, node)) {
            // Only the reply to the confirmation was lost.
            Ok(stored) if stored.confirmed == self.words => cluster.record_addresses(),
            Ok(_) => Err(anyhow!("{failure}\nIt has its earlier settings again")),
            Err(error) => Err(anyhow!(
                "{failure}\nReset its machine; it then has its earlier settings ({error:#})"
            )),
        }
    }

    /// Confirms the settings with which the node runs, unless these are on trial themselves.
    fn withdraw(&self) {
        let cluster = self.restarts.readiness.cluster;
        if Stored::of(cluster, self.node).is_ok_and(|it| !it.is_on_trial) {
            // The caller reports that the node is out of reach.
            let _ = machine::post::<Value>(cluster, self.node, "settings/confirm", &[]);
        }
    }

    /// The settings of the node, if it answers.
    fn glance(&self) -> Option<Stored> {
        let cluster = self.restarts.readiness.cluster;
        let stored = Stored::of(cluster, self.node).ok();
        if stored.is_none() {
            cluster.look_for(self.node, &self.addresses);
        }
        stored
    }

    /// Waits until the node runs with its confirmed settings. One that does not answer ends its trial itself.
    fn fall_back(&self, before: Option<Before>) -> anyhow::Result<()> {
        let Readiness { cluster, timeout } = self.restarts.readiness;
        let timeout = (timeout + TRIAL_MARGIN).max(api::readiness::READY_TIMEOUT);
        let patient = Restarts { readiness: Readiness { cluster, timeout }, ..self.restarts };
        let mut has_asked = false;
        patient.wait(self.node, before, &mut || {
            let stored = self.glance();
            if stored.as_ref().is_some_and(|it| it.is_on_trial) && !has_asked {
                has_asked = cluster.restart(self.node).is_ok();
            }
            Ok(stored.is_some_and(|it| !it.is_on_trial))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(line: &str, has_values: bool) -> Result<Changes, UsageError> {
        parse_changes(&Vec::from_iter(line.split_terminator(';').map(String::from)), has_values)
    }

    #[test]
    fn a_change_keeps_the_earlier_ones_and_is_checked_before_any_restart() {
        let stored = Stored {
            given: "coterie.secure=yes coterie.id=1 coterie.cluster=1 coterie.peers=1@a \
                    coterie.secure=yes"
                .into(),
            confirmed: "coterie.dns=192.0.2.1 coterie.zone=a".into(),
            in_use: String::new(),
            is_on_trial: false,
            is_trial_next: false,
        };
        let with = |line, has_values| stored.with(&changes(line, has_values).unwrap());
        let both = with("coterie.zone=b;labels=a:b", true).unwrap();
        assert_eq!(both, "coterie.dns=192.0.2.1 coterie.labels=a:b coterie.zone=b");
        assert_eq!(with("dns;mtu", false).unwrap(), "coterie.zone=a");
        assert!(with("mtu=9", true).unwrap_err().to_string().contains("1280 to 1500"));
        for (line, has_values) in [
            ("", true),
            ("dns", true),
            ("id=2", true),
            ("zone=a coterie.id=2", true),
            ("zone=a", false),
        ] {
            assert!(changes(line, has_values).is_err(), "{line}");
        }
    }
}
