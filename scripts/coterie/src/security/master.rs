//! `key`: replaces the master key of a running cluster.
//!
//! First all nodes get link keys that both master keys have signed. Then the authority and the secrets move
//! to the new one. At last the nodes get link keys without the old one. The owner's file has both keys in
//! between, so each step can be repeated.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use api::cluster::TrustChange;
use api::transport::Reply;
use api::{client, keys, master_key};
use backup::MasterKey;
use hostkit::arguments::absolute_path;
use hostkit::progress::Progress;
use hostkit::{interrupt, script};
use launcher::secrets::link_keys;
use operations::Target;
use serde_json::{Value, json};

use super::authority::ROTATION;
use super::{Outcome, REPLY_TIMEOUT, Session};

const NO_KEY: &str = "name the file of the master key with --key";
const STATUS: &str = "/v1/security";
/// A node that has retired a key shakes hands with all others, and the next one waits this long for each.
const PAUSE_PER_PEER: Duration = Duration::from_millis(10);
/// After this time, no node has a session under a retired key.
const CHANGEOVER: Duration = Duration::from_secs(2);
const RESEALED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// show (default), rotate, retire, or public
    action: Option<Action>,
    /// The file with the master key, which is updated (default: that of the cluster, or of the context)
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    key: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Action {
    Show,
    Rotate,
    Retire,
    Public,
}

/// One step of the replacement of the master key.
struct Rotation<'a> {
    session: &'a Session,
    /// The file of `--key`.
    given: Option<&'a Path>,
    progress: Progress,
}

impl Request {
    pub(super) fn run(&self, target: &Target) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::Show);
        if action == Action::Show {
            return show(&Session::connect(target)?)?.print(self.is_json);
        }
        let cluster = target.open()?;
        if action == Action::Public {
            let key = master_key::current(&*cluster, self.key.as_deref())?.context(NO_KEY)?;
            master_key::check(&*cluster, &key)?;
            let text = key.public().to_text();
            return Outcome::new(json!({ "key": key.name(), "public_key": text }), text)
                .print(self.is_json);
        }
        let _lock = cluster.lock()?;
        cluster.check_no_upgrade("replace the master key")?;
        let session = Session::new(cluster)?;
        let given = self.key.as_deref();
        let key = master_key::current(session.cluster(), given)?;
        let key = key.context(NO_KEY)?;
        let status = master_key::check(session.cluster(), &key)?;
        interrupt::watch()?;
        let mut rotation = Rotation { session: &session, given, progress: Progress::new() };
        let outcome = match action {
            Action::Rotate => rotation.rotate(key, &status)?,
            _ => rotation.retire(key)?,
        };
        outcome.print(self.is_json)
    }
}

fn show(session: &Session) -> anyhow::Result<Outcome> {
    let status = session.get(STATUS)?;
    let names = status["master_keys"].as_str().context("the cluster's nodes have no keys")?;
    let (key, previous) =
        names.split_once(' ').map_or((names, None), |(new, old)| (new, Some(old)));
    let next = if status["master_key_in_use"] == key { "key retire" } else { "key rotate" };
    let rest = previous
        .map(|old| format!("; {old} is still valid, so go on with '{}'", session.command(next)));
    let text = format!("the master key is {key}{}", rest.unwrap_or_default());
    Ok(Outcome::new(json!({ "key": key, "previous": previous }), text))
}

impl Rotation<'_> {
    fn rotate(&mut self, mut key: MasterKey, status: &Value) -> anyhow::Result<Outcome> {
        let is_in_use = key.previous().is_some() && status["master_key_in_use"] == key.name();
        ensure!(
            is_in_use || status["is_rotating"] == false,
            "the authority is being replaced; first finish that with '{}'",
            self.session.command("ca retire")
        );
        let held = self.keys_of_nodes()?;
        if key.previous().is_none() {
            // With two successors, neither could be retired.
            ensure!(
                held.iter().all(|held| held.names.as_ref().is_none_or(|it| *it == key.name())),
                "a rotation was begun with another copy of the key; name that file with --key"
            );
            key = key.successor(keys::new_secret()?);
        }
        let kept = master_key::replace(self.session.cluster(), self.given, &key)?;
        self.hand_out(&key, &held, Duration::ZERO)?;
        if !is_in_use {
            self.session.change("PUT", &format!("{ROTATION}?key={}", key.name()), &[])?;
        }
        self.session.follow_authority()?;
        self.wait_for_secrets(&key)?;
        let is_updated = |path: &&Path| master_key::read(path).is_ok_and(|it| it == key);
        let file =
            self.given.map(|it| Some(it).filter(is_updated).unwrap_or(&kept).to_string_lossy());
        let option = file.map(|it| format!(" --key {}", script::escaped(&it))).unwrap_or_default();
        let [show, retire] =
            ["ca", &format!("key retire{option}")].map(|words| self.session.command(words));
        let text = format!(
            "the master key is now {}; keep a copy of {} elsewhere.\n\
             The old key is still valid: give all clients what '{show}' prints, and then run '{retire}'",
            key.name(),
            kept.display()
        );
        Ok(Outcome::new(report(&key, "changed", Some(&kept)), text))
    }

    fn retire(&mut self, key: MasterKey) -> anyhow::Result<Outcome> {
        let Some(old) = key.previous() else {
            return Ok(Outcome::new(report(&key, "unchanged", None), "no rotation is in progress"));
        };
        let held = self.keys_of_nodes()?;
        self.wait_for_secrets(&key)?;
        // A node may have been exported before the rotation, and have joined since.
        let lacks = |held: &&Held| held.names.as_ref().is_some_and(|it| !it.contains(&key.name()));
        self.hand_out(&key, &Vec::from_iter(held.iter().filter(lacks).cloned()), Duration::ZERO)?;
        self.session.change("DELETE", ROTATION, &[])?;
        let key = key.alone();
        let anchors = self.session.follow_authority()?;
        self.hand_out(&key, &held, PAUSE_PER_PEER * held.len() as u32)?;
        self.session
            .cluster()
            .record_trust(TrustChange::KeyRetired { anchors: &anchors, key: &key })?;
        let kept_old = master_key::keep(self.session.cluster().folder().state_dir(), &old)?;
        let kept = master_key::replace(self.session.cluster(), self.given, &key)?;
        self.progress.show("the last sessions under the old key are ending");
        std::thread::sleep(CHANGEOVER);
        let text = format!(
            "the master key {} is retired, and so are the authority and the node keys that it has signed.\n\
             Only older backups need it; it is kept as {}. Replace your copies with {}",
            old.name(),
            kept_old.display(),
            kept.display()
        );
        Ok(Outcome::new(report(&key, "changed", Some(&kept)), text))
    }

    /// Asks each node for its keys. Every node must answer, unless it gets its key at its next start.
    fn keys_of_nodes(&self) -> anyhow::Result<Vec<Held>> {
        let cluster = self.session.cluster();
        let ask = |node| {
            if cluster.gets_link_key_at_start(node) {
                return Ok(Held { node, names: None });
            }
            let status = client::page(cluster, node, STATUS).with_context(|| {
                let remove = cluster.command(&format!("remove {node}"));
                format!("node {node} must get its new key; bring it back, or run '{remove}'")
            })?;
            Ok(Held {
                node,
                names: Some(status["master_keys"].as_str().unwrap_or_default().into()),
            })
        };
        cluster.nodes().map(ask).collect()
    }

    /// Gives these nodes link keys that `key` has signed, and waits for `pause` after each that runs.
    fn hand_out(&mut self, key: &MasterKey, nodes: &[Held], pause: Duration) -> anyhow::Result<()> {
        const AGAIN: &str =
            "the cluster keeps serving, but the step is not finished; repeat the command";
        for Held { node, names } in nodes {
            interrupt::check().context(AGAIN)?;
            self.progress.show(&format!("node {node} gets its key"));
            let content = link_keys::issue(key, self.session.cluster().description(), *node)?;
            if names.is_some() {
                self.send(*node, &content)
                    .with_context(|| format!("node {node}"))
                    .context(AGAIN)?;
                std::thread::sleep(pause);
            }
            self.session.cluster().store_link_key(*node, &content)?;
        }
        Ok(())
    }

    fn send(&self, node: u16, content: &[u8]) -> anyhow::Result<()> {
        let url = format!("http://{}{STATUS}/key", self.session.cluster().http(node));
        let Reply { status, text } =
            Reply::read(self.session.cluster().agent(REPLY_TIMEOUT).put(url).send(content))?;
        ensure!(status == 200, "{}", text.trim_end());
        Ok(())
    }

    fn wait_for_secrets(&mut self, key: &MasterKey) -> anyhow::Result<()> {
        let began = self.progress.elapsed();
        loop {
            let status = self.session.get(STATUS)?;
            let left = &status["left_to_reseal"];
            ensure!(
                status["master_key_in_use"] == key.name()
                    && self.progress.elapsed() - began < RESEALED_WITHIN,
                "the cluster still needs the old key; run '{}'",
                self.session.command("key rotate")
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

/// The master keys that a node accepts.
#[derive(Clone)]
struct Held {
    node: u16,
    /// The names of the keys, separated by spaces; `None` if the node is off.
    names: Option<String>,
}

fn report(key: &MasterKey, result: &str, copy: Option<&Path>) -> Value {
    let previous = key.previous().map(|it| it.name());
    let copy = copy.map(Path::to_string_lossy);
    json!({ "result": result, "key": key.name(), "previous": previous, "copy": copy })
}
