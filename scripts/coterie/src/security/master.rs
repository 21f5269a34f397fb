//! `key`: replaces the master key of a running cluster.
//!
//! First all nodes get link keys that both master keys have signed. Then the authority and the secrets move
//! to the new one. At last the nodes get link keys without the old one. The owner's file has both keys in
//! between, so each step can be repeated.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use launcher::arguments::absolute_path;
use launcher::cluster::launch::Progress;
use launcher::cluster::master_key::{self, MasterKey};
use launcher::cluster::state::Folder;
use launcher::cluster::{change, client, is_running, keys, link_keys, remote, trust, upgrade};
use launcher::{file, interrupt, script};
use serde_json::{Value, json};

use super::authority::{Action, ROTATION};
use super::{Cluster, REPLY_TIMEOUT, print};

const STATUS: &str = "/v1/security";
/// A node that has retired a key shakes hands with all others, and the next one waits this long for each.
const PAUSE_PER_PEER: Duration = Duration::from_millis(10);
/// After this time, no node has a session under a retired key.
const CHANGEOVER: Duration = Duration::from_secs(2);
const RESEALED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// show (default), rotate or retire
    action: Option<Action>,
    /// The file with the master key, which is updated (default: that of the cluster, or of the context)
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    key: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

struct Rotation<'a> {
    cluster: Cluster,
    given: Option<&'a Path>,
    progress: Progress,
}

impl Request {
    pub(super) fn run(&self, folder: Folder) -> anyhow::Result<()> {
        let step = match self.action {
            None | Some(Action::Show) => {
                return self.show(&Cluster::connect(&folder)?.get(STATUS)?);
            }
            Some(Action::Rotate) => Rotation::rotate,
            Some(Action::Retire) => Rotation::retire,
        };
        let (folder, _) = change(folder)?;
        upgrade::check_finished("replace the master key")?;
        let (cluster, given) = (Cluster::connect(&folder)?, self.key.as_deref());
        let key =
            master_key::current(given)?.context("name the file of the master key with --key")?;
        let status = master_key::check(&cluster.description, &key)?;
        interrupt::watch()?;
        let (report, text) =
            step(&mut Rotation { cluster, given, progress: Progress::new() }, key, &status)?;
        print(self.is_json, &report, &text)
    }

    fn show(&self, status: &Value) -> anyhow::Result<()> {
        let names = status["master_keys"].as_str().context("the cluster's nodes have no keys")?;
        let (key, previous) =
            names.split_once(' ').map_or((names, None), |(new, old)| (new, Some(old)));
        let next = if status["master_key_in_use"] == key { "key retire" } else { "key rotate" };
        let rest = previous.map(|old| {
            format!("; {old} is still valid, so go on with '{}'", script::on_this_cluster(next))
        });
        let text = format!("the master key is {key}{}", rest.unwrap_or_default());
        print(self.is_json, &json!({ "key": key, "previous": previous }), &text)
    }
}

impl Rotation<'_> {
    fn rotate(&mut self, mut key: MasterKey, status: &Value) -> anyhow::Result<(Value, String)> {
        let is_in_use = key.previous().is_some() && status["master_key_in_use"] == key.name();
        ensure!(
            is_in_use || status["is_rotating"] == false,
            "the authority is being replaced; first finish that with '{}'",
            script::on_this_cluster("ca retire")
        );
        let held = self.keys_of_nodes()?;
        if key.previous().is_none() {
            // With two successors, neither could be retired.
            ensure!(
                held.iter().all(|(_, names)| names.as_ref().is_none_or(|it| *it == key.name())),
                "a rotation was begun with another copy of the key; name that file with --key"
            );
            key = key.successor(keys::new_secret()?);
        }
        let kept = master_key::replace(self.given, &key)?;
        self.hand_out(&key, &held, Duration::ZERO)?;
        if !is_in_use {
            self.cluster.change("PUT", &format!("{ROTATION}?key={}", key.name()), &[])?;
        }
        self.cluster.follow_authority()?;
        self.wait_for_secrets(&key)?;
        let is_updated = |path: &&Path| master_key::read(path).is_ok_and(|it| it == key);
        let file =
            self.given.map(|it| Some(it).filter(is_updated).unwrap_or(&kept).to_string_lossy());
        let option = file.map(|it| format!(" --key {}", script::escaped(&it))).unwrap_or_default();
        let [show, retire] = ["ca", &format!("key retire{option}")].map(script::on_this_cluster);
        let text = format!(
            "the master key is now {}; keep a copy of {} elsewhere.\n\
             The old key is still valid: give all clients what '{show}' prints, and then run '{retire}'",
            key.name(),
            kept.display()
        );
        Ok((report(&key, "changed", Some(&kept)), text))
    }

    fn retire(&mut self, key: MasterKey, _: &Value) -> anyhow::Result<(Value, String)> {
        let Some(old) = key.previous() else {
            return Ok((report(&key, "unchanged", None), "no rotation is in progress".into()));
        };
        let held = self.keys_of_nodes()?;
        self.wait_for_secrets(&key)?;
        // A node may have been exported before the rotation, and have joined since.
        let lacks = |(_, names): &&Held| names.as_ref().is_some_and(|it| !it.contains(&key.name()));
        self.hand_out(&key, &Vec::from_iter(held.iter().filter(lacks).cloned()), Duration::ZERO)?;
        self.cluster.change("DELETE", ROTATION, &[])?;
        let (key, anchors) = (key.alone(), self.cluster.follow_authority()?);
        self.hand_out(&key, &held, PAUSE_PER_PEER * held.len() as u32)?;
        trust::restrict(&anchors, &key)?;
        let (kept_old, kept) = (master_key::keep(&old)?, master_key::replace(self.given, &key)?);
        self.progress.show("the last sessions under the old key are ending");
        std::thread::sleep(CHANGEOVER);
        let text = format!(
            "the master key {} is retired, and so are the authority and the node keys that it has signed.\n\
             Only older backups need it; it is kept as {}. Replace your copies with {}",
            old.name(),
            kept_old.display(),
            kept.display()
        );
        Ok((report(&key, "changed", Some(&kept)), text))
    }

    /// A stopped local node gets its key at its next start. Any other must answer.
    fn keys_of_nodes(&self) -> anyhow::Result<Vec<Held>> {
        let ask = |node| {
            if remote::current().is_none() && !is_running(node) {
                return Ok((node, None));
            }
            let status =
                client::page(self.cluster.description.http(node), STATUS).with_context(|| {
                    let remove = script::on_this_cluster(&format!("remove {node}"));
                    format!("node {node} must get its new key; bring it back, or run '{remove}'")
                })?;
            Ok((node, Some(status["master_keys"].as_str().unwrap_or_default().into())))
        };
        self.cluster.description.node_numbers().map(ask).collect()
    }

    fn hand_out(&mut self, key: &MasterKey, nodes: &[Held], pause: Duration) -> anyhow::Result<()> {
        const AGAIN: &str =
            "the cluster keeps serving, but the step is not finished; repeat the command";
        for (node, names) in nodes {
            interrupt::check().context(AGAIN)?;
            self.progress.show(&format!("node {node} gets its key"));
            let content = link_keys::issue(key, &self.cluster.description, *node)?;
            if names.is_some() {
                self.send(*node, &content)
                    .with_context(|| format!("node {node}"))
                    .context(AGAIN)?;
                std::thread::sleep(pause);
            }
            if remote::current().is_none() {
                file::replace(&link_keys::path(Path::new("."), *node), &content, file::PRIVATE)?;
            }
        }
        Ok(())
    }

    fn send(&self, node: u16, content: &[u8]) -> anyhow::Result<()> {
        let url = format!("http://{}{STATUS}/key", self.cluster.description.http(node));
        let (status, text) =
            client::status_and_text(client::agent(REPLY_TIMEOUT).put(url).send(content))?;
        ensure!(status == 200, "{}", text.trim_end());
        Ok(())
    }

    fn wait_for_secrets(&mut self, key: &MasterKey) -> anyhow::Result<()> {
        let began = self.progress.elapsed();
        loop {
            let status = self.cluster.get(STATUS)?;
            let left = &status["left_to_reseal"];
            ensure!(
                status["master_key_in_use"] == key.name()
                    && self.progress.elapsed() - began < RESEALED_WITHIN,
                "the cluster still needs the old key; run '{}'",
                script::on_this_cluster("key rotate")
            );
            if left == 0 {
                return Ok(());
            }
            self.progress.show(&format!("{left} secrets and certificates are left to seal again"));
            std::thread::sleep(Duration::from_millis(100));
            interrupt::check()?;
        }
    }
}

/// A node, and the names of its master keys if it is running.
type Held = (u16, Option<String>);

fn report(key: &MasterKey, result: &str, copy: Option<&Path>) -> Value {
    let (previous, copy) = (key.previous().map(|it| it.name()), copy.map(Path::to_string_lossy));
    json!({ "result": result, "key": key.name(), "previous": previous, "copy": copy })
}
