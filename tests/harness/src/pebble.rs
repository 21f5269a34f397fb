//! Pebble, the ACME server for tests, on the loopback interface. It really validates its challenges.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde_json::json;

use crate::outside::{Authority, await_port};
use crate::{Cluster, Program, program};

const HOST: &str = "acme.test";
/// The spare ports of the cluster that Pebble uses: for ACME, and for its own management.
const ACME_PORT: u16 = 20;
const MANAGEMENT_PORT: u16 = 21;
/// The spare ports at which Pebble expects the front door: for HTTP, and for HTTPS.
const DOOR_PORTS: [u16; 2] = [22, 23];

/// The ports of the host that lead to the front door.
#[derive(Clone, Copy, Debug)]
pub struct Door {
    /// For HTTP.
    pub http_port: u16,
    /// For HTTPS.
    pub https_port: u16,
}

impl Door {
    /// The ports for a cluster.
    pub fn of(cluster: &Cluster) -> Door {
        let [http_port, https_port] = DOOR_PORTS.map(|it| cluster.spare_port(it));
        Door { http_port, https_port }
    }

    /// The value for `front-door open --expose`.
    pub fn ports(self) -> String {
        format!("{},{}", self.http_port, self.https_port)
    }

    /// A call of `curl` that reaches every host name at these ports, and trusts the authorities in a file.
    pub fn curl(self, authorities: &Path) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "-m20", "--noproxy", "*", "--cacert"]).arg(authorities);
        let Door { http_port, https_port } = self;
        for (asked, port) in [(80, http_port), (443, https_port), (https_port, https_port)] {
            curl.args(["--connect-to", &format!(":{asked}:127.0.0.1:{port}")]);
        }
        curl
    }
}

/// A running Pebble, which is killed when this is dropped.
pub struct Pebble {
    /// The URL for `acme set`.
    pub directory: String,
    /// The file with the root of the certificates that it issues.
    pub root: PathBuf,
    _program: Program,
}

impl Pebble {
    /// Starts Pebble, and allows its port. Its own certificate comes from `authority`, which the cluster must
    /// trust. The cluster must use the same [`name_server`](crate::outside::start_name_server), and have its
    /// front door at the ports of [`Door::of`]. Certificates are valid for `lifetime_seconds`.
    pub fn start(
        cluster: &Cluster,
        authority: &Authority,
        name_server: &str,
        lifetime_seconds: u64,
    ) -> Result<Pebble> {
        let (port, management) = (cluster.allow(ACME_PORT)?, cluster.spare_port(MANAGEMENT_PORT));
        let ([chain, key], door) = (authority.issue(HOST)?, Door::of(cluster));
        let [file, root] = ["pebble.json", "pebble-root.pem"].map(|it| key.with_file_name(it));
        let settings = json!({
            "listenAddress": format!("127.0.0.1:{port}"),
            "managementListenAddress": format!("127.0.0.1:{management}"),
            "certificate": chain,
            "privateKey": key,
            "httpPort": door.http_port,
            "tlsPort": door.https_port,
            "certificateValidityPeriod": lifetime_seconds,
        });
        fs::write(&file, json!({ "pebble": settings }).to_string())?;
        let mut pebble = Command::new("pebble");
        pebble
            .args(["-strict", "-dnsserver", name_server, "-config"])
            .arg(file)
            .stdin(Stdio::null());
        // It validates every order at once, and still refuses some nonces, as real authorities do.
        pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_AUTHZREUSE", "0")]);
        let program = Program(pebble.spawn().context("no pebble; run scripts/setup --clients")?);
        [port, management].into_iter().try_for_each(await_port)?;
        let mut curl = Door { https_port: management, ..door }.curl(&authority.root());
        fs::write(&root, program::run(curl.arg(format!("https://{HOST}/roots/0")))?)?;
        Ok(Pebble { directory: format!("https://{HOST}:{port}/dir"), root, _program: program })
    }
}
