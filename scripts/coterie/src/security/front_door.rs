//! `front-door`: the ports on which nodes serve public route tables.

use std::net::TcpListener;

use anyhow::{Context, ensure};
use api::Cluster;
use api::description::Exposure;
use hostkit::program::UsageError;
use launcher::{Local, state, supervisor};
use operations::Target;
use serde_json::{Value, json};

use super::{Outcome, Session};

const PATH: &str = "/v1/front-door";
/// What `exposed` shows in place of a service. No service can have this name.
const EXPOSED_AS: &str = "(front door)";

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// show (default), open or close
    action: Option<Action>,
    /// The nodes' port for HTTP (default: 80, which needs a locked cluster)
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// The nodes' port for HTTPS (default: 443)
    #[arg(long, value_name = "PORT")]
    https_port: Option<u16>,
    /// The port in redirects to HTTPS (default: that of --expose, or 443)
    #[arg(long, value_name = "PORT")]
    redirect_port: Option<u16>,
    /// For a local cluster: the two ports of the host that lead to the front door, such as 8000,8443
    #[arg(long, value_name = "HTTP,HTTPS", value_parser = parse_ports)]
    expose: Option<[u16; 2]>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Action {
    Show,
    Open,
    Close,
}

fn parse_ports(text: &str) -> Result<[u16; 2], &'static str> {
    let ports = text
        .split_once(',')
        .and_then(|(http, https)| Some([http.parse::<u16>().ok()?, https.parse().ok()?]));
    ports
        .filter(|[http, https]| http != https && *http.min(https) > 0)
        .ok_or("expected two different ports, such as 8000,8443")
}

impl Request {
    pub(super) fn run(&self, target: &Target) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::Show);
        let has_ports = self.http_port.or(self.https_port).or(self.redirect_port).is_some()
            || self.expose.is_some();
        ensure!(action == Action::Open || !has_ports, UsageError("only 'open' takes ports".into()));
        let session = Session::connect(target)?;
        match action {
            Action::Show => {}
            Action::Open => self.open(target, &session)?,
            Action::Close => _ = session.change("DELETE", PATH, &[])?,
        }
        let door = session.get(PATH)?;
        let mut text = match door["is_open"] == true {
            true => format!(
                "the front door is open on ports {} and {} of the nodes\n",
                door["http_port"], door["https_port"]
            ),
            false => "the front door is closed\n".into(),
        };
        if target.folder().is_ok() {
            let mut cluster = target.open_local()?;
            if action != Action::Show {
                forward(&mut cluster, self.expose, &door)?;
            }
            for (port, node_port) in exposed(&cluster) {
                text += &format!("127.0.0.1:{port} leads to port {node_port}\n");
            }
        }
        Outcome::new(door, text).print(self.is_json)
    }

    fn open(&self, target: &Target, session: &Session) -> anyhow::Result<()> {
        for port in self.expose.into_iter().flatten() {
            check_port(&target.open_local()?, port)?;
        }
        let mut body = json!({});
        let redirect_port = self.redirect_port.or(self.expose.map(|[_, https]| https));
        for (name, port) in [
            ("http_port", self.http_port),
            ("https_port", self.https_port),
            ("redirect_port", redirect_port),
        ] {
            if let Some(port) = port {
                body[name] = port.into();
            }
        }
        session.change("PUT", PATH, body.to_string().as_bytes()).map(drop)
    }
}

/// The ports of the host that lead to the front door, each with the port of the nodes.
fn exposed(cluster: &Local) -> impl Iterator<Item = (u16, u16)> {
    let all = cluster.description.exposed.iter();
    all.filter(|(_, it)| it.service == EXPOSED_AS).map(|(port, it)| (*port, it.node_port))
}

fn check_port(cluster: &Local, port: u16) -> anyhow::Result<()> {
    let description = &cluster.description;
    ensure!(
        description.has_gateway(),
        "--expose needs the gateway; see '{}'",
        cluster.command("up --help")
    );
    if exposed(cluster).any(|(known, _)| known == port) {
        return Ok(());
    }
    ensure!(
        !description.requires_port(port) && !description.exposed.contains_key(&port),
        "port {port} belongs to a node or a service; choose another one"
    );
    let listener = TcpListener::bind(("127.0.0.1", port));
    listener.map(drop).with_context(|| format!("cannot listen on port {port}; choose another one"))
}

/// Lets these ports of the host, and no others, lead to the door. A port that was left over from a shared
/// port 80 would lead to management.
fn forward(cluster: &mut Local, ports: Option<[u16; 2]>, door: &Value) -> anyhow::Result<()> {
    if ports.is_none() && exposed(cluster).next().is_none() {
        return Ok(());
    }
    let _lock = cluster.lock()?;
    let all = &mut cluster.description.exposed;
    all.retain(|_, it| it.service != EXPOSED_AS);
    for (port, name) in ports.into_iter().flatten().zip(["http_port", "https_port"]) {
        let node_port = door[name]
            .as_u64()
            .and_then(|it| it.try_into().ok())
            .context("the front door was closed meanwhile")?;
        all.insert(port, Exposure { service: EXPOSED_AS.into(), node_port });
    }
    state::save(&cluster.folder, &cluster.description)?;
    supervisor::reload(cluster, None)
}
