//! Compares a new cluster with its backup, by asking it as a client would.
//!
//! The cluster already serves: keys expire, and clients and containers write. So a difference only counts if
//! the log of the new cluster does not explain it.

use std::time::Duration;

use anyhow::{Context, ensure};
use api::cluster::Protocol;
use api::transport::redis;
use api::{Answer, Cluster, Nodes, activity, client};
use backup::{Reading, State};
use base::LogIndex;
use hostkit::clock;
use serde_json::Value;

use super::collecting;
use super::continuity::Continued;
use super::files::Opened;

/// A pipeline ends after this many commands, or once its keys and replies have this many bytes.
const BATCH_COMMANDS: usize = 500;
const BATCH_BYTES: usize = 1 << 20;
/// How long a node may fail to answer, for example during an election.
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// A key is gone for clients a moment before an entry of the log says so.
const EXPLANATIONS_MAX: usize = 3;

/// Something that the cluster does not have as the backup has it.
enum Difference {
    /// A key, after its database.
    Key(u8, Vec<u8>),
    Mesh,
    Container(String),
    Image(crypto::Digest),
}

impl Difference {
    /// Whether the entries after `index` have changed it.
    fn is_explained(&self, backup: &State, now: &State, index: LogIndex) -> bool {
        match self {
            Difference::Key(database, key) => {
                let store = backup.store();
                let last = index.0 + store.entry_version().0 - store.applied().0;
                !(1..=last).contains(&now.store().version_in(*database, key).0)
            }
            Difference::Mesh => backup.registry().to_manifest() != now.registry().to_manifest(),
            Difference::Container(name) => {
                now.schedule().containers().get(name.as_str()).is_none_or(|it| it.is_deleted)
            }
            Difference::Image(digest) => !now.images().contains_key(digest),
        }
    }

    fn describe(&self) -> String {
        match self {
            Difference::Key(0, key) => format!("the key '{}'", key.escape_ascii()),
            Difference::Key(database, key) => {
                format!("the key '{}' of database {database}", key.escape_ascii())
            }
            Difference::Mesh => "the configuration of the mesh".into(),
            Difference::Container(name) => format!("the container '{name}'"),
            Difference::Image(digest) => format!("the image sha256:{digest}"),
        }
    }
}

/// Whether the keys of the store are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    /// Every key is read through the Redis ports.
    Read,
    /// The disks were read back after they had been written, so the Redis ports need not be reachable.
    Skipped,
}

/// Compares the data and the first entry of the ledger. The log of the cluster begins after `index`.
pub(super) fn compare(
    cluster: &dyn Cluster,
    backup: &Opened,
    index: LogIndex,
    keys: Keys,
    continued: Option<&Continued>,
) -> anyhow::Result<()> {
    compare_data(cluster, backup, index, keys)?;
    if let Some(continued) = continued {
        return cluster.nodes().try_for_each(|node| retry(|| continued.check_node(cluster, node)));
    }
    if let Some(last) = backup.manifest().ledgers.last().filter(|_| cluster.description().has_keys)
    {
        for node in cluster.nodes() {
            let first = retry(|| client::page(cluster, node, "/v1/ledger/1"))?;
            ensure!(first["entry"] == last.end.to_entry(), "node {node} has another first entry");
        }
    }
    Ok(())
}

/// Compares the keys, the mesh, containers and images. The log of the cluster begins after `index`.
pub(super) fn compare_data(
    cluster: &dyn Cluster,
    backup: &Opened,
    index: LogIndex,
    keys: Keys,
) -> anyhow::Result<()> {
    activity::announce("comparing the cluster with the backup");
    let mut differences =
        if keys == Keys::Read { compare_keys(cluster, backup.state())? } else { Vec::new() };
    differences.extend(compare_services(cluster, backup.state())?);
    for _ in 0..EXPLANATIONS_MAX {
        if !differences.is_empty() {
            let now = collecting::committed_state(cluster)?.replayed;
            differences.retain(|it| !it.is_explained(backup.state(), &now.state, index));
        }
    }
    let Some(first) = differences.first() else { return Ok(()) };
    anyhow::bail!(
        "it differs from the backup in {} places, first in {}",
        differences.len(),
        first.describe()
    )
}

/// The nodes take turns.
fn compare_keys(cluster: &dyn Cluster, state: &State) -> anyhow::Result<Vec<Difference>> {
    let mut items = state.store().readings();
    let mut differences = Vec::new();
    let nodes: Vec<_> = cluster.nodes().collect();
    for node in nodes.iter().cycle() {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_COMMANDS
            && bytes < BATCH_BYTES
            && let Some(readings) = items.next()
        {
            let readings = readings.ok().context("a collection in the backup is malformed")?;
            bytes += readings.iter().map(|it| it.key().len() + it.reply.len()).sum::<usize>();
            batch.extend(readings);
        }
        if batch.is_empty() {
            break;
        }
        let (commands, places) = with_selections(&batch);
        let commands: Vec<_> = commands.iter().map(Vec::as_slice).collect();
        let address = cluster
            .address(*node, Protocol::Redis)
            .with_context(|| format!("the Redis port of node {node} is unknown"))?;
        let found = retry(|| redis::replies(cluster.credentials(), address, &commands, TIMEOUT))
            .with_context(|| format!("node {node}"))?;
        let differing = batch.iter().zip(places).filter(|(it, place)| it.reply != found[*place]);
        let mut keys: Vec<_> =
            differing.map(|(reading, _)| (reading.database, reading.key())).collect();
        keys.dedup();
        differences
            .extend(keys.into_iter().map(|(database, key)| Difference::Key(database, key.into())));
        activity::advance(bytes)?;
    }
    Ok(differences)
}

/// The commands for a new connection, and the place of each reading among them.
fn with_selections(readings: &[Reading]) -> (Vec<Vec<Vec<u8>>>, Vec<usize>) {
    let mut commands = Vec::new();
    let mut places = Vec::new();
    let mut selected = 0;
    for reading in readings {
        if std::mem::replace(&mut selected, reading.database) != reading.database {
            commands.push(vec!["select".into(), reading.database.to_string().into()]);
        }
        places.push(commands.len());
        commands.push(reading.words.iter().map(|word| word.to_vec()).collect());
    }
    (commands, places)
}

fn compare_services(cluster: &dyn Cluster, state: &State) -> anyhow::Result<Vec<Difference>> {
    let mut nodes = Nodes::find(cluster)?;
    let mut differences = Vec::new();
    let mut get = |path: &str| match retry(|| nodes.ask(path, None))? {
        Answer::Document(document) => anyhow::Ok(document),
        Answer::NotFound(_) | Answer::Refused(_) => Ok(Value::Null),
    };
    // The data of the first release has neither, and the cluster may not have enabled them yet.
    if state.store().settings().version == 0 {
        return Ok(differences);
    }
    let mesh: Value = serde_json::from_str(&state.registry().to_manifest().to_json())?;
    if state.registry().version() > 0 && get("/v1/mesh/config")? != mesh {
        differences.push(Difference::Mesh);
    }
    for (name, _) in state.schedule().containers().iter().filter(|(_, it)| !it.is_deleted) {
        if get(&format!("/v1/containers/{name}"))?.is_null() {
            differences.push(Difference::Container(name.as_str().into()));
        }
    }
    let wanted = state.images();
    let listed = if wanted.is_empty() { String::new() } else { get("/v1/images")?.to_string() };
    let absent = wanted.into_keys().filter(|digest| !listed.contains(&digest.to_string()));
    differences.extend(absent.map(Difference::Image));
    Ok(differences)
}

fn retry<T>(mut ask: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = clock::now() + TIMEOUT;
    loop {
        activity::advance(0)?;
        match ask() {
            Err(_) if clock::now() < deadline => std::thread::sleep(RETRY_AFTER),
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup that an earlier version has written, with the keys `key` and `lock` and the container `t`.
    const FILE: &[u8] = include_bytes!("../../../../tests/fuzz/seeds/backup/everything");

    #[test]
    fn only_what_the_new_log_has_changed_is_explained() {
        let backup = backup::Backup::open(std::io::Cursor::new(FILE)).unwrap();
        let state = backup.state();
        let version = state.store().version(b"key");
        let image = state.images().into_keys().next();
        let key = |key: &str| Difference::Key(0, key.into());
        let container = Difference::Container("t".into());
        for unchanged in
            [key("key"), Difference::Mesh, container, Difference::Image(image.unwrap())]
        {
            assert!(!unchanged.is_explained(state, state, version), "{}", unchanged.describe());
        }
        assert!(
            key("key").is_explained(state, state, LogIndex(version.0 - 1)),
            "it is written later"
        );
        assert!(key("deleted").is_explained(state, state, version));
    }
}
