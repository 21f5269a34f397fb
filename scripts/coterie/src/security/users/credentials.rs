//! The folder with all that a client needs.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use api::cluster::Protocol;
use api::{keys, status, trust};
use crypto::Digest;
use hostkit::{file, script};
use tls::{Certificate, Key};

use crate::security::Session;

/// The name by which clients of Sentinel ask for the primary.
const SERVICE: &str = "coterie";
const FILES: [&str; 5] = ["token", "ca.pem", "cert.pem", "key.pem", "env"];

/// A new password and a new certificate.
pub(super) struct UserFiles {
    pub(super) folder: PathBuf,
    /// The rules that make nodes accept them.
    pub(super) rules: String,
    /// A node's port for Redis clients. It is unknown if the ports of a remote cluster are forwarded.
    redis: Option<SocketAddr>,
    /// The database that the user's clients select.
    database: u8,
    /// The known Redis ports of all nodes, separated by commas.
    sentinels: String,
}

impl UserFiles {
    pub(super) fn write(
        session: &Session,
        user: &str,
        folder: PathBuf,
        database: u8,
    ) -> anyhow::Result<UserFiles> {
        ensure!(
            fs::read_dir(&folder).map_or(!folder.exists(), |mut it| it.next().is_none()),
            "{} exists, and is never overwritten; name another folder with --output",
            folder.display()
        );
        let password = hex::encode(keys::new_secret()?);
        let key = Key::of_secret(keys::new_secret()?);
        let certificate = Certificate::of_user(&key);
        let cluster = session.cluster();
        let node = status::of(cluster)
            .iter()
            .find(|it| it.raft.is_some())
            .context("no node answers")?
            .node;
        let redis = cluster.address(node, Protocol::Redis);
        let http = cluster.http(node);
        let path = |name: &str| script::escaped(&folder.join(name).to_string_lossy());
        let variables = [
            ("COTERIE_USER", user.into()),
            ("COTERIE_TOKEN", password.clone()),
            ("COTERIE_URL", format!("https://{http}")),
            ("COTERIE_CA", path("ca.pem")),
            ("COTERIE_CERT", path("cert.pem")),
            ("COTERIE_CERT_KEY", path("key.pem")),
            ("REDISCLI_AUTH", password.clone()),
        ];
        let selected = if database == 0 { String::new() } else { format!("/{database}") };
        let redis_url =
            redis.map(|it| ("REDIS_URL", format!("rediss://{user}:{password}@{it}{selected}")));
        let sentinels = cluster.nodes().filter_map(|it| cluster.address(it, Protocol::Redis));
        let sentinels = Vec::from_iter(sentinels.map(|it| it.to_string())).join(",");
        let for_sentinel =
            [("REDIS_SENTINELS", sentinels.clone()), ("REDIS_SENTINEL_SERVICE", SERVICE.into())];
        let for_sentinel = for_sentinel.into_iter().filter(|_| redis.is_some());
        // Not etcdctl's own variables: it refuses options that one of them sets, too.
        let etcd = cluster
            .address(node, Protocol::Etcd)
            .map(|it| ("COTERIE_ETCD", format!("https://{it}")));
        let variables = variables.into_iter().chain(redis_url).chain(for_sentinel).chain(etcd);
        let env = variables.map(|(name, value)| format!("export {name}={value}\n")).collect();
        let contents = [
            format!("{password}\n"),
            trust::to_pem(&session.anchors),
            certificate.to_pem(),
            key.to_pem(),
            env,
        ];
        let rules =
            format!("#{} cert={}", Digest::of(password.as_bytes()), certificate.fingerprint());
        let this = UserFiles { folder, rules, redis, database, sentinels };
        let write = |(name, content): (&str, String)| {
            file::replace(&this.folder.join(name), content.as_bytes(), file::PRIVATE)
        };
        let written = file::create_private_folder(&this.folder)
            .and_then(|()| FILES.into_iter().zip(contents).try_for_each(write));
        written
            .inspect_err(|_| this.delete())
            .with_context(|| format!("{}", this.folder.display()))?;
        Ok(this)
    }

    pub(super) fn delete(&self) {
        // Some may not exist.
        FILES.iter().for_each(|name| drop(fs::remove_file(self.folder.join(name))));
        let _ = fs::remove_dir(&self.folder);
    }

    /// How to use them, for a user with these rules.
    pub(super) fn advice(&self, rules: &str) -> String {
        let has_keys = rules.contains('~');
        if !has_keys && !rules.contains("+@metrics") {
            return format!("Its password and its certificate are in {}.\n", self.folder.display());
        }
        let env = script::escaped(&self.folder.join("env").to_string_lossy());
        let mut lines = vec![format!("Try: . {env}")];
        let select =
            if self.database == 0 { String::new() } else { format!(" -n {}", self.database) };
        lines.extend(self.redis.filter(|_| has_keys).map(|address| {
            format!(
                "redis-cli -h {} -p {}{select} --tls --cacert \"$COTERIE_CA\" \
                 --user \"$COTERIE_USER\" acl whoami",
                address.ip(),
                address.port()
            )
        }));
        let path = if has_keys { "v1/kv" } else { "metrics" };
        if self.database == 0 || !has_keys {
            lines.push(format!(
                "curl --cacert \"$COTERIE_CA\" --cert \"$COTERIE_CERT\" --key \"$COTERIE_CERT_KEY\" \
                 \"$COTERIE_URL/{path}\""
            ));
        }
        let sentinel = self.redis.filter(|_| has_keys).map(|_| self.sentinel_advice());
        sentinel.unwrap_or_default() + &lines.join("\n     ") + "\n"
    }

    fn sentinel_advice(&self) -> String {
        let UserFiles { sentinels, database, .. } = self;
        format!(
            "To survive the loss of a node, configure Redis libraries for Sentinel:\n  \
             sentinels  {sentinels}\n  service    {SERVICE}\n  database   {database}\n\
             Give the user, its password and the TLS options both for the sentinels and for the primary.\n\n"
        )
    }
}
