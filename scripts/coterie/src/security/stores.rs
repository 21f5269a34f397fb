//! `secret`, `certificate`, `client-ca` and `server-ca`: files that the cluster stores under a name, and
//! never gives back.

use std::io::{IsTerminal, Read, stdin};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use hostkit::arguments::absolute_path;
use hostkit::file;
use hostkit::program::UsageError;
use operations::Target;

use super::{Outcome, Session, subject, table};
use crate::arguments::parse_name;

/// A kind of thing that is stored.
pub(super) struct Store {
    noun: &'static str,
    path: &'static str,
    columns: &'static [&'static str],
    /// What stands between the contents of several files.
    separator: &'static [u8],
}

pub(super) const SECRETS: Store =
    Store { noun: "secret", path: "/v1/secrets", columns: &["name", "bytes"], separator: b"" };
pub(super) const CERTIFICATES: Store = Store {
    noun: "certificate",
    path: "/v1/certificates",
    columns: &["name", "hosts", "days_left"],
    separator: b"\n",
};
pub(super) const CLIENT_AUTHORITIES: Store = Store {
    noun: "client authority",
    path: "/v1/client-authorities",
    columns: &["name", "subjects", "days_left"],
    separator: b"\n",
};
pub(super) const SERVER_AUTHORITIES: Store =
    Store { noun: "server authority", path: "/v1/server-authorities", ..CLIENT_AUTHORITIES };

/// More than a node takes, so that it is the one to explain its limit.
const READ_MAX_BYTES: u64 = 128 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// list (default), set or remove
    action: Option<Action>,
    /// Its name
    #[arg(value_name = "NAME", value_parser = parse_name)]
    subject: Option<String>,
    /// What to set (default: standard input)
    #[arg(value_name = "FILE", value_parser = absolute_path())]
    files: Vec<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Action {
    List,
    Set,
    Remove,
}

impl Request {
    pub(super) fn run(&self, target: &Target, store: Store) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::List);
        let noun = store.noun;
        let name = subject(self.subject.as_deref(), action == Action::List)?;
        ensure!(
            self.files.is_empty() || action == Action::Set,
            UsageError("only 'set' takes files".into())
        );
        let body =
            if action == Action::Set { self.read()?.join(store.separator) } else { Vec::new() };
        let session = Session::connect(target)?;
        let path = format!("{}/{name}", store.path);
        let outcome = match action {
            Action::List => {
                let listing = session.get(path.trim_end_matches('/'))?;
                let text = table(&listing, store.columns);
                Outcome::new(listing, text)
            }
            Action::Set => {
                Outcome::new(session.change("PUT", &path, &body)?, format!("set {noun} '{name}'"))
            }
            Action::Remove => Outcome::new(
                session.change("DELETE", &path, &[])?,
                format!("removed {noun} '{name}'"),
            ),
        };
        outcome.print(self.is_json)
    }

    fn read(&self) -> anyhow::Result<Vec<Vec<u8>>> {
        if self.files.is_empty() {
            ensure!(!stdin().is_terminal(), "name a file, or pipe the content into this command");
            let mut bytes = Vec::new();
            stdin().take(READ_MAX_BYTES).read_to_end(&mut bytes)?;
            ensure!(!bytes.is_empty(), "standard input is empty");
            return Ok(vec![bytes]);
        }
        // Somebody may have given the value in the place of a file.
        let read = |(number, path): (usize, &PathBuf)| {
            file::read_start(path, READ_MAX_BYTES)
                .with_context(|| format!("cannot read file {number} of the command line"))
        };
        (1..).zip(&self.files).map(read).collect()
    }
}
