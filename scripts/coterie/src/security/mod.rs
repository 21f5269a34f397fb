//! The commands that keep strangers out of a cluster. They always talk to it with TLS.

mod authority;
mod identity;
mod lock;
mod master;
mod proxy;
mod stores;
mod trail;
mod users;

use std::io::{Write, stdout};
use std::time::Duration;

use launcher::cluster::state::{Description, Folder};
use launcher::cluster::{api, client, containers, enter, remote, status, trust};
use launcher::program::UsageError;
use serde_json::Value;
use tls::Certificate;
use ureq::http::Request;

pub(crate) use proxy::show_console;

const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Lock the cluster: clients then need TLS and a user
    ///
    /// It first lists the clients of the last ten minutes that would be locked out. This command, the health
    /// pages and the serial shell keep working. The ports of the service mesh stay open.
    Secure(lock::Options),
    /// List, add, change or remove users
    ///
    /// 'add' and 'renew' write a folder with the password, a certificate, and a file 'env' for shells. A
    /// pattern is a name, or a prefix and *. The areas of --allow are mesh, containers, ledger, members,
    /// trace and security, each also with -read at its end, and metrics and machine.
    User(users::Request),
    /// List, set or remove secrets, which containers get with 'run --secret'
    ///
    /// The value is the content of the file, or of standard input.
    Secret(stores::Request),
    /// List, set or remove your own certificates, which nodes show for the host names in them
    ///
    /// The files, or standard input, have the certificate, its issuers, and its P-256 key in PEM.
    Certificate(stores::Request),
    /// Print the certificate of the cluster's authority, or replace the authority
    ///
    /// After 'rotate', clients may trust the old authority or the new one. Give them the new file, and then
    /// 'retire' the old authority.
    Ca(authority::Request),
    /// Show or replace the master key, and with it the keys of all nodes, the secrets and the authority
    ///
    /// After 'rotate', the old key and the new one are both valid. Give all clients what 'ca' prints, and
    /// then 'retire' the old key. No node restarts. If a step is interrupted, repeat it.
    Key(master::Request),
    /// Write a certificate and a key by which a program outside the cluster is a service of the mesh
    ///
    /// Callers need it for the rules in 'callers', and instances for 'instance_tls'. A user gets the identity
    /// with its own name.
    Identity(identity::Options),
    /// List and verify the latest changes of users, secrets and members
    AuditTrail(trail::Options),
}

impl Command {
    pub(crate) fn run(self, selected: Folder) -> anyhow::Result<()> {
        let folder = &selected;
        match self {
            Self::Secure(options) => lock::run(&Cluster::connect(folder)?, &options),
            Self::User(request) => request.run(folder),
            Self::Secret(request) => request.run(folder, stores::SECRETS),
            Self::Certificate(request) => request.run(folder, stores::CERTIFICATES),
            Self::Ca(request) => request.run(&Cluster::connect(folder)?),
            Self::Key(request) => request.run(selected),
            Self::Identity(options) => options.run(folder),
            Self::AuditTrail(options) => trail::show(&Cluster::connect(folder)?, &options),
        }
    }
}

/// A cluster whose authority is known.
struct Cluster {
    description: Description,
    anchors: Vec<Certificate>,
}

impl Cluster {
    fn connect(folder: &Folder) -> anyhow::Result<Cluster> {
        let description = enter(folder)?;
        Ok(Cluster { anchors: trust::fetch(&description)?, description })
    }

    /// Lets later commands trust the authorities that the cluster has now, and returns them.
    fn follow_authority(&self) -> anyhow::Result<Vec<Certificate>> {
        let anchors = trust::fetch(&self.description)?;
        if trust::is_remembered() || remote::current().is_some() {
            trust::remember(&anchors)?;
        }
        Ok(anchors)
    }

    fn get(&self, path: &str) -> anyhow::Result<Value> {
        containers::document(api::ask(&self.description, path, None)?)
    }

    fn change(&self, method: &str, path: &str, body: &[u8]) -> anyhow::Result<Value> {
        containers::document(self.send((method, path), &[], body)?)
    }

    fn send(
        &self,
        (method, path): (&str, &str),
        fields: &[(&str, &str)],
        body: &[u8],
    ) -> anyhow::Result<api::Answer> {
        let answer = api::send(&self.description, |port| {
            let request = Request::builder().method(method).uri(format!("http://{port}{path}"));
            let request = fields.iter().fold(request, |it, (name, value)| it.header(*name, *value));
            client::status_and_text(client::agent(REPLY_TIMEOUT).run(request.body(body)?))
        })?;
        if let api::Answer::Document(report) = &answer
            && let Some(nodes) = report["unconfirmed_nodes"].as_str()
        {
            eprintln!(
                "warning: these nodes have not confirmed the change; \
                 they apply it when they are back: {nodes}"
            );
        }
        Ok(answer)
    }
}

/// The name that all actions but `list` need.
fn subject(name: Option<&str>, is_listing: bool) -> Result<&str, UsageError> {
    match (name, is_listing) {
        (Some(_), true) => Err(UsageError("'list' takes no name".into())),
        (None, false) => Err(UsageError("the name is missing".into())),
        (name, _) => Ok(name.unwrap_or_default()),
    }
}

/// These columns of a listing.
fn table(listing: &Value, columns: &[&str]) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".into(),
        Value::Bool(it) => if *it { "yes" } else { "no" }.into(),
        Value::String(text) => text.replace(char::is_control, "?"),
        other => other.to_string(),
    };
    let heading = |it: &&str| {
        it.trim_start_matches("is_").trim_start_matches("has_").replace('_', " ").to_uppercase()
    };
    let mut lines = vec![Vec::from_iter(columns.iter().map(heading))];
    lines.extend(rows(listing).iter().map(|row| columns.iter().map(|it| cell(&row[it])).collect()));
    status::align(&lines)
}

fn rows(listing: &Value) -> &[Value] {
    listing.as_array().map_or(&[], Vec::as_slice)
}

fn print(is_json: bool, json: &Value, text: &str) -> anyhow::Result<()> {
    Ok(if is_json {
        writeln!(stdout(), "{json}")
    } else {
        writeln!(stdout(), "{}", text.trim_end())
    }?)
}
