//! The cluster that a command line has selected.

use api::Cluster;
use api::folder::Folder;
use launcher::Local;
use remote::{Locator, Remote};

/// Where a selected cluster is.
pub enum Location {
    /// In this folder on this host. The cluster need not exist yet.
    Local(Folder),
    /// Elsewhere.
    Remote(Box<Locator>),
}

/// The cluster that a command is for. Nothing is loaded or contacted until the command asks for it.
pub struct Target {
    /// The name of the command, for messages.
    command: String,
    location: Location,
}

impl Target {
    /// The cluster at this location, for the command of this name.
    pub fn new(command: String, location: Location) -> Target {
        Target { command, location }
    }

    /// Loads or contacts the cluster, for an operation that works wherever it runs.
    ///
    /// # Errors
    /// If the cluster does not exist, or does not answer.
    pub fn open(&self) -> anyhow::Result<Box<dyn Cluster>> {
        self.open_by(Locator::connect)
    }

    /// Like [`Target::open`], but forgets what earlier calls have found out, for a cluster that is starting.
    ///
    /// # Errors
    /// If the cluster does not exist, or does not answer.
    pub fn open_anew(&self) -> anyhow::Result<Box<dyn Cluster>> {
        self.open_by(Locator::connect_anew)
    }

    /// Like [`Target::open_anew`], for a cluster whose nodes have moved to these URLs.
    ///
    /// # Errors
    /// If the cluster does not exist, or does not answer.
    pub fn open_at(&self, urls: &[String]) -> anyhow::Result<Box<dyn Cluster>> {
        self.open_by(|locator| locator.connect_at(urls))
    }

    fn open_by(
        &self,
        connect: impl Fn(&Locator) -> anyhow::Result<Remote>,
    ) -> anyhow::Result<Box<dyn Cluster>> {
        Ok(match &self.location {
            Location::Local(folder) => Box::new(launcher::open(folder)?),
            Location::Remote(locator) => Box::new(connect(locator)?),
        })
    }

    /// The folder of the cluster, for an operation that needs the hypervisor. This is the only place at which
    /// such operations refuse a remote cluster.
    ///
    /// # Errors
    /// If the cluster is remote, with what the user can do instead.
    pub fn folder(&self) -> anyhow::Result<&Folder> {
        let locator = match &self.location {
            Location::Local(folder) => return Ok(folder),
            Location::Remote(locator) => locator,
        };
        let option = locator.option();
        let advice = match self.command.as_str() {
            "add" => {
                format!("'{}' prepares a node", locator.command("export TOOL DIR --node ADDRESS"))
            }
            "recover" => {
                "'recover --in-place' continues on its machines, and 'recover --output FILE' \
                 saves what is left of it as a backup"
                    .into()
            }
            "shell" => "'sh NODE COMMAND' runs one command".into(),
            "stop" => "'sh NODE poweroff' shuts a node down".into(),
            _ => "for a cluster on this computer, add --name NAME".into(),
        };
        anyhow::bail!(
            "'{}' needs the hypervisor, but {option} selects a cluster elsewhere; {advice}",
            self.command
        )
    }

    /// Loads the cluster, for an operation that needs the hypervisor.
    ///
    /// # Errors
    /// If the cluster is remote, or does not exist.
    pub fn open_local(&self) -> anyhow::Result<Local> {
        launcher::open(self.folder()?)
    }

    /// Where the cluster is, for the few commands whose meaning depends on that. `xtask tidy` limits their
    /// number: other differences belong into [`Cluster`].
    pub fn location(&self) -> &Location {
        &self.location
    }
}
