//! `context`: names for clusters that run elsewhere.

use std::path::PathBuf;

use api::master_key;
use hostkit::arguments::absolute_path;
use hostkit::program::UsageError;
use hostkit::state_dir::StateDir;
use operations::{Location, Target};
use remote::contexts;

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// list (default); add, with --endpoint; use, for all later commands; unset; or remove
    action: Option<Action>,
    /// The context
    #[arg(value_name = "NAME")]
    subject: Option<String>,
    /// For 'add': the file with the master key, which the context then keeps; it also replaces --ca-file
    /// until the authority is rotated
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    key: Option<PathBuf>,
    /// Print the list as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Action {
    List,
    Add,
    Use,
    Unset,
    Remove,
}

impl Request {
    /// Whether it asks the cluster of `--endpoint`.
    pub(crate) fn connects(&self) -> bool {
        self.action == Some(Action::Add)
    }

    pub(crate) fn run(&self, state: &StateDir, target: &Target) -> anyhow::Result<()> {
        if self.key.is_some() && !self.connects() {
            return Err(UsageError("only 'add' takes --key".into()).into());
        }
        match (self.action.unwrap_or(Action::List), self.subject.as_deref()) {
            (Action::List, None) => contexts::list(state, self.is_json),
            (Action::Unset, None) => contexts::set_in_use(state, None),
            (Action::Add, Some(name)) => match target.location() {
                Location::Remote(locator) => match &self.key {
                    Some(file) => {
                        locator.connect_with_key(&master_key::read(file)?)?.add_context(name)
                    }
                    None => locator.connect()?.add_context(name),
                },
                Location::Local(_) => {
                    anyhow::bail!("name a node of the cluster with --endpoint URL")
                }
            },
            (Action::Use, Some(name)) => contexts::set_in_use(state, Some(name)),
            (Action::Remove, Some(name)) => contexts::remove(state, name),
            (_, Some(_)) => Err(UsageError("'list' and 'unset' take no name".into()).into()),
            (_, None) => Err(UsageError("the name of the context is missing".into()).into()),
        }
    }
}
