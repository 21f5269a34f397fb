//! The certificates that a company has, with `openssl`, `curl` and `redis-cli` as clients.

use std::path::Path;

use anyhow::{Result, ensure};
use harness::{Cluster, ELECTION_WITHIN, wait};

use super::hypervisors::lone::IMAGE;
use super::locked::{add_shop, expect};
use super::{World, require_file};

/// Release 0.3.0, which has only P-256 keys and host names.
const OLD_IMAGE: &str = "target/peers/coterie-c5d094d";
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const LEAF: &str = "-CA issuer.pem -CAkey issuer.key -addext basicConstraints=CA:false";
const CURL: &str = "curl -sS --noproxy '*'";
const REDIS_CLI: &str = "unset REDISCLI_AUTH; redis-cli -p $REDIS --tls --cacert ca.pem";
/// Its exit status says whether the handshake has succeeded.
const S_CLIENT: &str = "openssl s_client </dev/null -brief -connect 127.0.0.1:$REDIS \
    -CAfile ca.pem -verify_return_error";

/// A locked cluster, and the folder of the user `shop`, in which all commands run.
struct Site<'a> {
    cluster: &'a Cluster,
    folder: &'a Path,
    /// The leader, to which all clients connect.
    node: u16,
}

impl Site<'_> {
    fn expect(&self, line: &str, wanted: &str) -> Result<()> {
        expect(self.cluster, (self.folder, self.node), line, wanted)
    }

    fn path(&self, file: &str) -> String {
        self.folder.join(file).to_string_lossy().into_owned()
    }

    /// Makes `NAME.key`, `NAME.pem`, and `NAME.chain` with the certificate of `issuer` after that.
    fn make(&self, name: &str, kind: &str, options: &str) -> Result<()> {
        let files = format!("-keyout {name}.key -out {name}.pem");
        let make = format!("openssl req -x509 -nodes -days 90 -newkey {kind} {files} {options}");
        self.expect(
            &format!("{make} && echo made && cat {name}.pem issuer.pem >{name}.chain"),
            "made",
        )
    }

    fn has_logged(&self, text: &str) -> Result<()> {
        let log = self.cluster.shell(self.node, "log 200")?;
        ensure!(log.contains(text), "the log lacks '{text}': {log}");
        Ok(())
    }
}

/// TLS 1.2, further names, clients with RSA and P-384 from a trusted authority, and a P-384 key for an
/// address.
pub fn of_a_company(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let folder = add_shop(world, &cluster)?;
    let site = Site { cluster: &cluster, folder: &folder, node: cluster.leader(None)? };
    site.make("root", "rsa:4096", "-subj /CN=root")?;
    site.make("issuer", P384, "-subj /CN=issuer -CA root.pem -CAkey root.key -sha384")?;
    for (name, kind) in [("rsa", "rsa:4096"), ("p384", P384)] {
        site.make(name, kind, &format!("-subj /O=company/CN=shop {LEAF} -sha384"))?;
    }
    site.make("admin", P256, &format!("-subj /CN=admin {LEAF}"))?;
    site.make("server", P384, &format!("-subj /CN=db {LEAF} -addext subjectAltName=IP:127.0.0.1"))?;

    versions(&site)?;
    further_names(&site)?;
    clients(&site)?;
    own_address(&site)?;
    storm(&site)?;
    cluster.prints(&["client-ca", "remove", "company"], &["removed"])?;
    let as_shop = "--cacert root.pem --cert p384.chain --key p384.key -w %{http_code}";
    site.expect(&format!("{CURL} {as_shop} https://127.0.0.1:$HTTP/v1/kv/shop:a"), "401")?;
    cluster.prints(&["audit-trail"], &["set host name", "delete client authority company"])?;
    Ok(())
}

fn versions(site: &Site<'_>) -> Result<()> {
    for suite in ["ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-ECDSA-AES128-GCM-SHA256"] {
        site.expect(&format!("{S_CLIENT} -tls1_2 -cipher {suite} && echo accepted"), "accepted")?;
        let old = format!(
            "{CURL} --cacert ca.pem --tls-max 1.2 --ciphers {suite} --cert cert.pem --key key.pem"
        );
        let url = "https://127.0.0.1:$HTTP/v1/kv/shop:long";
        let both = format!("seq 20000 >long; {old} -T long {url} && {old} {url} | cmp - long");
        site.expect(&format!("{both} && echo same"), "same")?;
    }
    let weak = "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256";
    site.expect(&format!("{S_CLIENT} {weak} || echo refused"), "refused")?;
    site.has_logged("the peer needs ECDHE")
}

fn further_names(site: &Site<'_>) -> Result<()> {
    for (name, check) in [("db.example.com", "-verify_hostname"), ("192.0.2.7", "-verify_ip")] {
        let connect = format!("{S_CLIENT} {check} {name} && echo accepted || echo refused");
        site.expect(&connect, "refused")?;
        site.cluster.run(&["host-name", "set", name])?;
        site.expect(&connect, "accepted")?;
    }
    site.cluster.prints(&["host-name"], &["db.example.com", "192.0.2.7"])?;
    site.has_logged("expects another name")
}

fn clients(site: &Site<'_>) -> Result<()> {
    let who = |name| format!("{REDIS_CLI} --cert {name}.chain --key {name}.key set shop:a apple");
    site.expect(&who("rsa"), "NOAUTH")?;
    site.cluster.fails(&["client-ca", "set", "company", &site.path("rsa.pem")], &["CA:TRUE"])?;
    site.cluster.run(&["client-ca", "set", "company", &site.path("root.pem")])?;
    site.cluster.prints(&["client-ca"], &["company", "root"])?;
    for name in ["rsa", "p384"] {
        // The cluster's date may be a second behind the beginning of the certificate.
        wait::retry("the certificate is valid", ELECTION_WITHIN, || site.expect(&who(name), "OK"))?;
        for version in ["1.2", "1.3"] {
            let own = format!("--cert {name}.chain --key {name}.key --tls-max {version}");
            let curl = format!("{CURL} --cacert ca.pem {own} -w %{{http_code}}");
            site.expect(&format!("{curl} https://127.0.0.1:$HTTP/v1/kv/shop:a"), "apple")?;
            site.expect(&format!("{curl} https://127.0.0.1:$HTTP/v1/users"), "403")?;
        }
    }
    site.expect(&who("admin"), "NOAUTH")
}

fn own_address(site: &Site<'_>) -> Result<()> {
    let [rsa, rsa_key, chain, key] =
        ["rsa.chain", "rsa.key", "server.chain", "server.key"].map(|it| site.path(it));
    site.cluster
        .fails(&["certificate", "set", "own", &rsa, &rsa_key], &["do not sign with RSA"])?;
    site.cluster.run(&["certificate", "set", "own", &chain, &key])?;
    site.cluster.prints(&["certificate"], &["127.0.0.1"])?;
    for version in ["1.2", "1.3"] {
        let curl = format!("{CURL} --cacert root.pem --tls-max {version}");
        site.expect(&format!("{curl} https://127.0.0.1:$HTTP/readyz"), "healthy")?;
    }
    site.expect(&format!("{CURL} --cacert ca.pem https://localhost:$HTTP/readyz"), "healthy")?;
    site.cluster.run(&["status", "--check"]).map(drop)
}

/// Many of the slowest handshakes at once cause no election: the leader signs with P-384, and verifies three
/// signatures of P-384 and RSA.
fn storm(site: &Site<'_>) -> Result<()> {
    let term = || anyhow::Ok(site.cluster.shell_json(site.node, "raft status")?["term"].clone());
    let before = term()?;
    let many = "-Z --parallel-immediate --parallel-max 50 -H 'Connection: close' \
        $(for it in $(seq 200); do echo https://127.0.0.1:$HTTP/v1/kv/shop:a; done)";
    let curl = format!("{CURL} --cacert root.pem --cert p384.chain --key p384.key {many}");
    site.expect(&format!("echo \"<$({curl} | grep -o apple | wc -l)>\""), "<200>")?;
    ensure!(term()? == before, "there was an election");
    Ok(())
}

/// What release 0.3.0 cannot read waits for the end of an upgrade. The upgrade itself does not change which
/// certificate a client gets that connects by address.
pub fn after_upgrade(world: &mut World) -> Result<()> {
    require_file(OLD_IMAGE, "the released image: scripts/peers/release 0.3.0")?;
    let cluster = world.boot(&["--image", OLD_IMAGE])?;
    let folder = add_shop(world, &cluster)?;
    let site = Site { cluster: &cluster, folder: &folder, node: 1 };
    site.make("issuer", P256, "-subj /CN=issuer")?;
    let names = format!("-subj /CN=db {LEAF} -addext subjectAltName=DNS:db.test,IP:127.0.0.1");
    site.make("short", P256, &names)?;
    site.make("long", P384, &names)?;
    let [short, short_key, long, long_key, issuer] =
        ["short.pem", "short.key", "long.pem", "long.key", "issuer.pem"].map(|it| site.path(it));
    let renewal = ["certificate", "set", "own", &short, &short_key];
    let new: [&[&str]; 3] = [
        &["certificate", "set", "own", &long, &long_key],
        &["host-name", "set", "other.test"],
        &["client-ca", "set", "company", &issuer],
    ];
    let is_trusted = |file: &str| {
        site.expect(&format!("{CURL} --cacert {file} https://127.0.0.1:$HTTP/readyz"), "healthy")
    };
    // Release 0.3.0 allows no skew, and its date lags behind the host's just after a start.
    wait::retry("the certificate is valid", ELECTION_WITHIN, || cluster.run(&renewal))?;
    cluster.run(&["upgrade", "--hold", "--image", IMAGE])?;
    for words in new {
        cluster.fails(words, &["not all members"])?;
    }
    cluster.run(&renewal)?;
    cluster.run(&["upgrade", "--rollback"])?;
    cluster.run(&["upgrade", "--image", IMAGE])?;
    is_trusted("ca.pem")?;
    for words in new {
        wait::retry("the formats are enabled", ELECTION_WITHIN, || cluster.run(words))?;
    }
    is_trusted("issuer.pem")
}
