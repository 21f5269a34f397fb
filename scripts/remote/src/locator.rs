//! Which remote cluster the options and the environment of a command select.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::master_key::{self, MasterKey};
use api::{transport, trust};
use hostkit::state_dir::StateDir;
use hostkit::{file, script};

use crate::access::Access;
use crate::cluster::Remote;
use crate::contexts;

/// No file with a token is longer.
const TOKEN_FILE_MAX_BYTES: u64 = 4_096;
/// No file with the certificates of an authority is longer.
const CA_FILE_MAX_BYTES: u64 = 1 << 20;

/// How the user has named a remote cluster.
#[derive(Clone, Debug)]
pub enum Place {
    /// By the URLs of some of its nodes.
    Endpoints(Vec<String>),
    /// By the name of a context.
    Context(String),
}

/// A remote cluster that may not have been contacted yet.
pub struct Locator {
    state: StateDir,
    place: Place,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    connected: OnceCell<Remote>,
}

impl Locator {
    /// Selects a cluster. The files are those of `--token-file` and `--ca-file`; nothing is read yet.
    pub fn new(
        state: StateDir,
        place: Place,
        token_file: Option<PathBuf>,
        ca_file: Option<PathBuf>,
    ) -> Locator {
        Locator { state, place, token_file, ca_file, connected: OnceCell::new() }
    }

    /// The option that names the cluster, for commands in messages.
    pub fn option(&self) -> String {
        match &self.place {
            Place::Endpoints(urls) => format!("--endpoint {}", urls.join(",")),
            Place::Context(name) => format!("--context {}", script::escaped(name)),
        }
    }

    /// A command line for the cluster, for a message.
    pub fn command(&self, words: &str) -> String {
        self.state.command(&format!("{} {words}", self.options()))
    }

    /// All options that lead to the cluster.
    fn options(&self) -> String {
        let mut options = self.option();
        for (option, file) in [("token-file", &self.token_file), ("ca-file", &self.ca_file)] {
            if let Some(file) = file {
                options += &format!(" --{option} {}", script::word(file));
            }
        }
        options
    }

    /// Asks the cluster to describe itself. Later calls give the same cluster, which keeps the authorities
    /// and the addresses that it has learnt since.
    ///
    /// # Errors
    /// If a file cannot be read, none of the endpoints answers, or the token is refused.
    pub fn connect(&self) -> anyhow::Result<Remote> {
        if let Some(remote) = self.connected.get() {
            return Ok(remote.clone());
        }
        let remote = self.connect_anew()?;
        Ok(self.connected.get_or_init(|| remote).clone())
    }

    /// Asks the cluster to describe itself, even if it has done so before.
    ///
    /// # Errors
    /// As for [`Locator::connect`].
    pub fn connect_anew(&self) -> anyhow::Result<Remote> {
        self.connect_at(&[])
    }

    /// Like [`Locator::connect_anew`], but asks the nodes at these URLs, unless there are none.
    ///
    /// # Errors
    /// As for [`Locator::connect`].
    pub fn connect_at(&self, urls: &[String]) -> anyhow::Result<Remote> {
        let mut access = self.access()?;
        if !urls.is_empty() {
            access.endpoints = urls.into();
        }
        self.connect_with(access)
    }

    /// Like [`Locator::connect_anew`], for somebody who has the master key. Unless another authority is
    /// known, this trusts the one that the cluster had at first, which is derived from the key.
    ///
    /// # Errors
    /// As for [`Locator::connect`], or if the cluster has another key.
    pub fn connect_with_key(&self, key: &MasterKey) -> anyhow::Result<Remote> {
        let mut access = Access { key: Some(key.to_text()), ..self.access()? };
        access.ca.get_or_insert_with(|| trust::to_pem(&trust::first_anchors(key)));
        let remote = self.connect_with(access)?;
        master_key::check(&remote, key)?;
        Ok(remote)
    }

    fn context(&self) -> Option<&str> {
        match &self.place {
            Place::Endpoints(_) => None,
            Place::Context(name) => Some(name),
        }
    }

    /// What the context, the options and the environment say.
    fn access(&self) -> anyhow::Result<Access> {
        let mut access = match self.place.clone() {
            Place::Endpoints(endpoints) => Access { endpoints, ..Access::default() },
            Place::Context(name) => contexts::load(&self.state, &name)?,
        };
        // A token in the environment may be meant for another cluster than that of a context.
        if self.token_file.is_some() || access.token.is_none() {
            access.token = given_token(self.token_file.as_deref())?;
        }
        if self.ca_file.is_some() || access.ca.is_none() && self.context().is_none() {
            access.ca = given_authority(self.ca_file.as_deref())?;
        }
        Ok(access)
    }

    fn connect_with(&self, access: Access) -> anyhow::Result<Remote> {
        Remote::connect(&self.state, self.options(), self.context().map(Into::into), access)
    }
}

/// The token in the file of `--token-file`, or else in `COTERIE_TOKEN`.
///
/// # Errors
/// If that is no token. The message does not quote it.
fn given_token(file: Option<&Path>) -> anyhow::Result<Option<String>> {
    let (source, text) = match (file, std::env::var("COTERIE_TOKEN")) {
        (Some(path), _) => {
            let source = path.display().to_string();
            let start = file::read_start(path, TOKEN_FILE_MAX_BYTES).context(source.clone())?;
            (source, String::from_utf8_lossy(&start).into_owned())
        }
        (None, Ok(text)) if !text.is_empty() => ("COTERIE_TOKEN".into(), text),
        (None, _) => return Ok(None),
    };
    let text = text.trim_start_matches('\u{feff}').trim();
    ensure!(transport::is_token(text), "{source} is not {}", transport::TOKEN_RULE);
    Ok(Some(text.into()))
}

/// The certificates in the file of `--ca-file`, or else in the one that `COTERIE_CA` names.
///
/// # Errors
/// If it has none.
fn given_authority(file: Option<&Path>) -> anyhow::Result<Option<String>> {
    let named = std::env::var_os("COTERIE_CA").filter(|it| !it.is_empty()).map(PathBuf::from);
    let Some(path) = file.or(named.as_deref()) else { return Ok(None) };
    let anchors = file::read_start(path, CA_FILE_MAX_BYTES)
        .and_then(|pem| Ok(tls::Certificate::parse_all(&pem)?));
    Ok(Some(trust::to_pem(&anchors.with_context(|| format!("{}", path.display()))?)))
}
