//! The commands that keep strangers out of a cluster. They always talk to it with TLS.

mod acme;
mod authority;
mod front_door;
mod host_names;
mod identity;
mod lock;
mod master;
mod proxy;
mod stores;
mod token;
mod trail;
mod users;

use std::io::{Write, stdout};
use std::time::Duration;

use api::cluster::TrustChange;
use api::transport::Reply;
use api::{Cluster, trust};
use hostkit::program::UsageError;
use hostkit::text;
use operations::Target;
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
    /// trace and security, each also with -read at its end, and metrics, backup and machine.
    User(users::Request),
    /// List, set or remove secrets, which containers get with 'run --secret'
    ///
    /// The value is the content of the file, or of standard input.
    Secret(stores::Request),
    /// List, set or remove your own certificates, which nodes show for the names and addresses in them
    ///
    /// The files, or standard input, have the certificate, its issuers, and its P-256 or P-384 key in PEM.
    Certificate(stores::Request),
    /// Show, open or close the front door, at which visitors reach the route tables with 'public = true'
    ///
    /// It serves HTTPS on port 443 of every node, and redirects from port 80. Management has port 80 too, so
    /// the cluster must be locked, or the front door needs another --http-port.
    FrontDoor(front_door::Request),
    /// List, order or renew certificates for the front door, from an authority with ACME
    ///
    /// 'set' names the authority, and 'add' a host name, whose port 80 must lead to the front door. The
    /// cluster renews each certificate when a third of its time is left.
    Acme(acme::Request),
    /// List, set or remove further host names and addresses in the nodes' built-in certificates
    ///
    /// Clients need them to reach the nodes through a load balancer, or by a name of your own.
    HostName(host_names::Request),
    /// List, set or remove authorities whose client certificates log in users
    ///
    /// The files, or standard input, have the authority's certificates in PEM. The common name of a client's
    /// certificate is the name of its user, which must exist, and cannot be 'admin' or 'default'.
    ClientCa(stores::Request),
    /// List, set or remove further authorities that nodes trust for outside servers
    ///
    /// The files, or standard input, have the authority's certificates in PEM. Nodes always trust the public
    /// authorities that browsers trust.
    ServerCa(stores::Request),
    /// Print the certificate of the cluster's authority, or replace the authority
    ///
    /// After 'rotate', clients may trust the old authority or the new one. Give them the new file, and then
    /// 'retire' the old authority.
    Ca(authority::Request),
    /// Show or replace the master key, and with it the keys of all nodes, the secrets and the authority
    ///
    /// After 'rotate', the old key and the new one are both valid. Give all clients what 'ca' prints, and
    /// then 'retire' the old key. No node restarts. If a step is interrupted, repeat it. 'public' prints the
    /// key for 'backup --public-key'.
    Key(master::Request),
    /// Replace the cluster's token, which is the password of 'admin'
    ///
    /// After 'rotate', the old token and the new one are both valid. Give the new one to those who need it,
    /// and then 'retire' the old one.
    Token(token::Request),
    /// Write a certificate and a key by which a program outside the cluster is a service of the mesh
    ///
    /// Callers need it for the rules in 'callers', and instances for 'instance_tls'. A user gets the identity
    /// with its own name.
    Identity(identity::Options),
    /// List and verify the latest changes of users, secrets and members
    AuditTrail(trail::Options),
}

impl Command {
    pub(crate) fn run(self, target: &Target) -> anyhow::Result<()> {
        match self {
            Self::Secure(options) => lock::run(&Session::connect(target)?, &options),
            Self::User(request) => request.run(target),
            Self::Secret(request) => request.run(target, stores::SECRETS),
            Self::Certificate(request) => request.run(target, stores::CERTIFICATES),
            Self::FrontDoor(request) => request.run(target),
            Self::Acme(request) => request.run(target),
            Self::HostName(request) => request.run(target),
            Self::ClientCa(request) => request.run(target, stores::CLIENT_AUTHORITIES),
            Self::ServerCa(request) => request.run(target, stores::SERVER_AUTHORITIES),
            Self::Ca(request) => request.run(&Session::connect(target)?),
            Self::Key(request) => request.run(target),
            Self::Token(request) => request.run(&Session::connect(target)?),
            Self::Identity(options) => options.run(target),
            Self::AuditTrail(options) => trail::show(&Session::connect(target)?, &options),
        }
    }
}

/// The requests of one command to a cluster whose authorities are known.
struct Session {
    cluster: Box<dyn Cluster>,
    /// The authorities that the cluster had when the session began.
    anchors: Vec<Certificate>,
}

impl Session {
    fn connect(target: &Target) -> anyhow::Result<Session> {
        Session::new(target.open()?)
    }

    fn new(cluster: Box<dyn Cluster>) -> anyhow::Result<Session> {
        Ok(Session { anchors: trust::fetch(&*cluster)?, cluster })
    }

    fn cluster(&self) -> &dyn Cluster {
        &*self.cluster
    }

    /// A command line for the cluster, for a message.
    fn command(&self, words: &str) -> String {
        self.cluster.command(words)
    }

    /// Lets later commands trust the authorities that the cluster has now, and returns them.
    fn follow_authority(&self) -> anyhow::Result<Vec<Certificate>> {
        let anchors = trust::fetch(self.cluster())?;
        self.cluster.record_trust(TrustChange::Rotated(&anchors))?;
        Ok(anchors)
    }

    fn get(&self, path: &str) -> anyhow::Result<Value> {
        api::document(api::ask(self.cluster(), path, None)?)
    }

    /// Sends a request that changes something, and fails if it is refused.
    fn change(&self, method: &str, path: &str, body: &[u8]) -> anyhow::Result<Value> {
        api::document(self.send(method, path, &[], body)?)
    }

    /// Sends a request with these further header fields, and warns of nodes that have missed the change.
    fn send(
        &self,
        method: &str,
        path: &str,
        fields: &[(&str, &str)],
        body: &[u8],
    ) -> anyhow::Result<api::Answer> {
        let answer = api::send(self.cluster(), |port| {
            let mut request = Request::builder().method(method).uri(format!("http://{port}{path}"));
            for (name, value) in fields {
                request = request.header(*name, *value);
            }
            Reply::read(self.cluster.agent(REPLY_TIMEOUT).run(request.body(body)?))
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

/// A table with these columns of a listing.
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
    text::align(&lines)
}

fn rows(listing: &Value) -> &[Value] {
    listing.as_array().map_or(&[], Vec::as_slice)
}

/// The result of a command in both of its forms.
struct Outcome {
    json: Value,
    text: String,
}

impl Outcome {
    fn new(json: Value, text: impl Into<String>) -> Outcome {
        Outcome { json, text: text.into() }
    }

    fn print(&self, is_json: bool) -> anyhow::Result<()> {
        match is_json {
            true => writeln!(stdout(), "{}", self.json)?,
            false => writeln!(stdout(), "{}", self.text.trim_end())?,
        }
        Ok(())
    }
}
