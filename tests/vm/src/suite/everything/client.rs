//! A client of one node of a local or remote cluster, for all protocols. It uses TLS and the cluster's token,
//! which work whether or not the cluster is locked.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use harness::encrypted::{Connection, User};
use harness::{Cluster, ELECTION_WITHIN, program, wait};
use serde_json::Value;

use crate::suite::hypervisors::site::Site;

/// Where the cluster runs.
#[derive(Clone, Copy)]
pub enum Place<'a> {
    Local(&'a Cluster),
    Remote(&'a Site),
}

/// A port of a node. Its value is the number in the node itself.
#[derive(Clone, Copy)]
pub enum Port {
    Redis = 6379,
    Http = 80,
    Etcd = 2379,
    Mesh = 8080,
}

impl Place<'_> {
    /// Runs a function on the computer from which the nodes can be reached.
    pub fn on_client<T: Send>(self, function: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        match self {
            Place::Local(_) => function(),
            Place::Remote(site) => site.on_laptop(function),
        }
    }

    /// Runs a command of `coterie` that must succeed.
    pub fn run(self, words: &[&str]) -> Result<String> {
        match self {
            Place::Local(cluster) => cluster.run(words),
            Place::Remote(site) => site.expect(words, true, ""),
        }
    }

    /// The nodes that run.
    pub fn nodes(self) -> Result<Vec<u16>> {
        Ok(match self {
            Place::Local(cluster) => cluster.machines()?.iter().map(|(node, _)| *node).collect(),
            Place::Remote(site) => site.guests.keys().copied().collect(),
        })
    }

    fn address(self, node: u16, port: Port) -> Result<SocketAddr> {
        let cluster = match self {
            Place::Local(cluster) => cluster,
            Place::Remote(site) => {
                return Ok(SocketAddr::new(site.address(node).parse()?, port as u16));
            }
        };
        let forwarded = match port {
            Port::Redis => cluster.resp_port(node),
            Port::Http => cluster.http_port(node),
            Port::Etcd => cluster.etcd_port(node),
            Port::Mesh => cluster.mesh_port(node),
        };
        Ok(([127, 0, 0, 1], forwarded).into())
    }

    fn token(self) -> Result<String> {
        let file = match self {
            Place::Local(cluster) => cluster.folder().join("http-token"),
            Place::Remote(site) => site.folder.join("export/http-token"),
        };
        Ok(fs::read_to_string(file)?.trim().into())
    }
}

pub struct Client<'a> {
    pub place: Place<'a>,
    /// How often the parts have been changed before.
    pub round: u32,
    pub admin: User,
    node: u16,
    folder: PathBuf,
    connection: Connection,
}

impl<'a> Client<'a> {
    /// Waits until the node has applied everything that was acknowledged so far.
    pub fn new(place: Place<'a>, folder: &Path, node: u16, round: u32) -> Result<Client<'a>> {
        let (authority, token) = (place.run(&["ca"])?, place.token()?);
        fs::write(folder.join("ca.pem"), &authority)?;
        // In a file, because every user of the host can read a command line.
        fs::write(folder.join("headers"), format!("Authorization: Bearer {token}\n"))?;
        let admin = User { anchors: tls::Certificate::parse_all(authority.as_bytes())?, token };
        let connection =
            wait::retry(&format!("node {node} takes a write"), 2 * ELECTION_WITHIN, || {
                let mut connection =
                    admin.connect_to(place.address(node, Port::Redis)?, ELECTION_WITHIN)?;
                connection.call("SET filler x").map(|_| connection)
            })?;
        Ok(Client { place, round, admin, node, folder: folder.into(), connection })
    }

    pub fn address(&self, port: Port) -> Result<SocketAddr> {
        self.place.address(self.node, port)
    }

    /// The path of one of the client's files.
    pub fn file(&self, name: &str) -> String {
        self.folder.join(name).to_string_lossy().into_owned()
    }

    /// Sends a Redis command, whose words are separated by spaces.
    pub fn redis(&mut self, line: &str) -> Result<Value> {
        let mut command = redis::Cmd::new();
        self.query(command.arg(Vec::from_iter(line.split(' ')))).with_context(|| line.to_owned())
    }

    /// Sends any Redis command. Strings in its reply are escaped.
    pub fn query(&mut self, command: &redis::Cmd) -> Result<Value> {
        self.connection.query(command).map(to_json)
    }

    /// A call of curl, in the client's folder, that fails unless the status is a success.
    pub fn curl(&self) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--max-time", "15", "--noproxy", "*"]);
        curl.current_dir(&self.folder);
        curl
    }

    fn request(&self, port: Port, method: &str, path: &str, body: &str) -> Result<String> {
        let mut curl = self.curl();
        curl.args(["--cacert", "ca.pem", "-H", "@headers", "-X", method]);
        if method != "GET" {
            curl.args(["-H", "Content-Type: application/json", "--data-raw", body]);
        }
        program::run(curl.arg(format!("https://{}{path}", self.address(port)?)))
    }

    /// Sends a request to the HTTP port.
    pub fn text(&self, method: &str, path: &str, body: &str) -> Result<String> {
        self.request(Port::Http, method, path, body)
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text("GET", path, "")?)?)
    }

    pub fn put(&self, path: &str, document: &Value) -> Result<()> {
        self.text("PUT", path, &document.to_string()).map(drop)
    }

    /// Calls a method of etcd's JSON gateway.
    pub fn etcd(&self, method: &str, request: &Value) -> Result<Value> {
        let text =
            self.request(Port::Etcd, "POST", &format!("/v3/{method}"), &request.to_string())?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Asks the container, through the route table `shop`.
    pub fn shop(&self, path: &str) -> Result<String> {
        let url = format!("http://{}{path}", self.address(Port::Mesh)?);
        program::run(self.curl().args(["-H", "Host: shop", &url]))
    }
}

fn to_json(reply: redis::Value) -> Value {
    match reply {
        redis::Value::Int(number) => number.into(),
        redis::Value::BulkString(bytes) => bytes.escape_ascii().to_string().into(),
        redis::Value::Array(replies) => replies.into_iter().map(to_json).collect(),
        other => format!("{other:?}").into(),
    }
}
