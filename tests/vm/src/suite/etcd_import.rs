//! Moving from etcd: `import` from a real one, and ports that it has taken.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use base::limits::{KEY_MAX_BYTES, STORED_KEY_MAX_BYTES, VALUE_MAX_BYTES};
use harness::{Cluster, ELECTION_WITHIN, Program, program, threads, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::{World, require};

/// More than can be renewed one after the other on slow links.
const SHORT_LEASES: std::ops::RangeInclusive<u32> = 1..=100;

/// etcdctl with the options for one server. Spaces separate words.
struct Etcdctl(String);

impl Etcdctl {
    fn of(cluster: &Cluster, node: u16) -> Etcdctl {
        Etcdctl(format!("--endpoints 127.0.0.1:{}", cluster.etcd_port(node)))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("etcdctl");
        command.args(self.0.split(' ')).args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> Result<String> {
        program::run(&mut self.command(line))
    }

    fn json(&self, line: &str) -> Result<Value> {
        program::json(self.command(line).arg("--write-out=json"))
    }

    fn feed(&self, line: &str, input: impl AsRef<[u8]>) -> Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, input)?;
        program::run(self.command(line).stdin(file.reopen()?)).map(drop)
    }

    fn grant(&self, seconds: u32) -> Result<String> {
        Ok(self.run(&format!("lease grant {seconds}"))?.split(' ').skip(1).take(1).collect())
    }

    /// Writes so many hundred keys, with further options of `put`.
    fn fill(&self, prefix: &str, hundreds: usize, options: &str) -> Result<()> {
        (0..hundreds).try_for_each(|high| {
            let puts = (0..100).map(|low| format!("put {prefix}{high}.{low} v{low}{options}\n"));
            self.feed("txn", format!("\n{}\n\n", puts.collect::<String>()))
        })
    }

    fn contents(&self, prefix: &str) -> Result<Vec<[Value; 3]>> {
        let page = self.json(&format!("get --prefix {prefix}"))?;
        let items = page["kvs"].as_array().into_iter().flatten();
        Ok(items.map(|it| ["key", "value", "lease"].map(|field| it[field].clone())).collect())
    }
}

struct Etcd {
    url: String,
    client: Etcdctl,
    _process: Program,
}

impl Etcd {
    /// With the options of clients for TLS, it uses the files that [`make_certificate`] has written.
    fn start(folder: &Path, cluster: &Cluster, tls: &str) -> Result<Etcd> {
        let scheme = if tls.is_empty() { "http" } else { "https" };
        let url = format!("{scheme}://127.0.0.1:{}", cluster.spare_port(0));
        let peer = format!("http://127.0.0.1:{}", cluster.spare_port(1));
        let mut words = format!(
            "--listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peer} \
             --initial-advertise-peer-urls {peer} --initial-cluster default={peer}"
        );
        if !tls.is_empty() {
            words += " --cert-file cert --key-file key --trusted-ca-file cert --client-cert-auth";
        }
        let mut command = Command::new("etcd");
        command.args(words.split(' ')).current_dir(folder);
        let _process = Program(command.stderr(File::create(folder.join("etcd.log"))?).spawn()?);
        let client = Etcdctl(format!("--endpoints {url}{tls}"));
        wait::retry("etcd serves", ELECTION_WITHIN, || client.run("get ready"))?;
        Ok(Etcd { url, client, _process })
    }

    fn command(&self, cluster: &Cluster, options: &str) -> Command {
        let words = ["import", &self.url, "--json"].into_iter().chain(options.split_whitespace());
        cluster.command(&words.collect::<Vec<_>>())
    }

    /// Imports, and checks the exit status and fields of the report, which are named by JSON pointers.
    fn import(
        &self,
        cluster: &Cluster,
        options: &str,
        status: i32,
        fields: Value,
    ) -> Result<Value> {
        let output = self.command(cluster, options).output()?;
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut fields = fields.as_object().into_iter().flatten();
        let has_fields = fields.all(|(path, value)| report.pointer(path) == Some(value));
        print!("{}", program::text(&output));
        ensure!(
            output.status.code() == Some(status) && has_fields,
            "unexpected, {}",
            output.status
        );
        Ok(report)
    }
}

fn require_etcd() -> Result<()> {
    let has_all = ["etcd", "etcdctl", "openssl"].into_iter().all(program::is_installed);
    require(has_all, "etcd, etcdctl and openssl: run scripts/setup --clients")
}

pub fn import(world: &mut World) -> Result<()> {
    require_etcd()?;
    let cluster = &world.boot(&[])?;
    let etcd = &Etcd::start(&world.folder, cluster, "")?;
    everything(etcd, cluster)?;
    differences(etcd, cluster)?;
    with_short_leases(etcd, || disturbed(etcd, cluster))?;
    limits(etcd, cluster)
}

fn everything(etcd: &Etcd, cluster: &Cluster) -> Result<()> {
    let (source, target) = (&etcd.client, Etcdctl::of(cluster, 2));
    source.fill("a/", 20, "")?;
    source.feed("txn", "\nput \"a/\\xff\\x00\" \"\"\n\n\n")?;
    let unused = source.grant(900)?;
    for name in ["z", "x", "y"] {
        source.run(&format!("put a/lock/{name} {name} --lease {}", source.grant(600)?))?;
    }
    etcd.import(cluster, "--dry-run", 0, json!({ "/outcome": "checked", "/written": 2_004 }))?;
    cluster.write(1, "pruned", &"x".repeat(1_000_000))?;
    etcd.import(cluster, "--dry-run --prune", 0, json!({ "/needed_bytes": 0, "/unchecked": 1 }))?;
    cluster.http(1).request("DELETE", "/v1/kv/pruned", "")?.ok()?;
    let revision = cluster.sample::<f64>(cluster.leader(None)?, "coterie_etcd_revision");
    ensure!(revision.is_err(), "a dry run has ordered the keys");
    ensure!(target.contents("a/")?.is_empty(), "a dry run has written");
    let memory = || cluster.sample::<f64>(cluster.leader(None)?, "coterie_kv_memory_bytes");
    let before = memory()?;
    let report = etcd.import(cluster, "", 0, json!({ "/written": 2_004, "/leases": 4 }))?;
    let share = (memory()? - before) / harness::number(&report, "needed_bytes")?;
    ensure!((0.9..1.05).contains(&share), "the keys take {share} of the estimate");
    ensure!(source.contents("a/")? == target.contents("a/")?, "the copy differs");
    ensure!(target.json(&format!("lease timetolive {unused}"))?["granted-ttl"] == 900, "the TTL");
    let last = harness::number(&report, "revision")?;
    let resumed = target.command(&format!("get a/0.0 --rev {}", last + 1_000.0)).output()?;
    ensure!(program::text(&resumed).contains("compacted"), "a revision of etcd is still to come");
    let queue = target.run("get --prefix a/lock/ --sort-by CREATE --print-value-only")?;
    ensure!(queue == "z\nx\ny\n", "the lock has the queue {queue}");
    etcd.import(cluster, "", 0, json!({ "/keys": 2_004, "/written": 0 })).map(drop)
}

fn differences(etcd: &Etcd, cluster: &Cluster) -> Result<()> {
    let (source, target) = (&etcd.client, Etcdctl::of(cluster, 2));
    cluster.write(1, "own", "kept")?;
    for line in ["put a/0.0 other", "del a/0.1", "put a/new 1"] {
        source.run(line)?;
    }
    etcd.import(cluster, "", 1, json!({ "/problems/existing_keys/examples": ["a/0.0"] }))?;
    ensure!(target.contents("a/new")?.is_empty(), "a refused import has written");
    etcd.import(cluster, "--overwrite", 0, json!({ "/written": 2, "/extra": 2 }))?;
    etcd.import(cluster, "--prefix a/ --prune", 0, json!({ "/deleted": 1 }))?;
    ensure!(source.contents("a/")? == target.contents("a/")?, "the copy differs");
    ensure!(target.contents("own")?.len() == 1, "a key without the prefix is gone");
    Ok(())
}

/// Grants leases of four seconds in etcd, and renews them during `test`.
fn with_short_leases(etcd: &Etcd, test: impl FnOnce() -> Result<()>) -> Result<()> {
    let agent: ureq::Agent = ureq::Agent::config_builder().proxy(None).build().into();
    let for_all = |method: &str| {
        for id in SHORT_LEASES {
            let request = agent.post(format!("{}/v3/lease/{method}", etcd.url));
            request.send(json!({ "ID": id, "TTL": 4 }).to_string())?.into_body().read_to_vec()?;
        }
        anyhow::Ok(())
    };
    for_all("grant")?;
    let renew = |(), stop: &threads::Stop| {
        while !stop.is_set() {
            for_all("keepalive")?;
            wait::sleep(Duration::from_millis(500))?;
        }
        Ok(())
    };
    threads::during([()], renew, test).map(drop)
}

/// A copy that takes longer than a lease is interrupted. While it is repeated, etcd changes and a node dies.
fn disturbed(etcd: &Etcd, cluster: &Cluster) -> Result<()> {
    let (source, target) = (&etcd.client, Etcdctl::of(cluster, 2));
    let puts = SHORT_LEASES.map(|id| format!("put b/short/{id} 1 --lease={id:x}\n"));
    source.feed("txn", format!("\n{}\n\n", puts.collect::<String>()))?;
    source.fill("b/", 3, &format!(" --lease={}", source.grant(600)?))?;
    for [one, other] in [["1", "2"], ["1", "3"], ["2", "3"]] {
        cluster.run(&["link", one, other, "--delay", "10ms"])?;
    }
    let copied = || anyhow::Ok(target.contents("b/")?.len());
    let exceeds =
        |count| wait::until("keys arrive", Duration::from_secs(60), || Ok(copied()? > count));
    let mut first = Program(etcd.command(cluster, "--prefix b/").spawn()?);
    exceeds(1)?;
    kill(Pid::from_raw(first.0.id().try_into()?), Signal::SIGINT)?;
    ensure!(first.0.wait()?.code() == Some(1), "Ctrl-C is not handled");
    let (before, leader) = (copied()?, cluster.leader(None)?);
    let expected = json!({ "/keys": 400, "/problems": {
        "created_in_source": { "count": 1, "examples": ["b/new"] },
        "changed_in_source": { "count": 1, "examples": ["b/0.0"] },
        "deleted_in_source": { "count": 1, "examples": ["b/0.1"] },
    }});
    let disturb = || {
        exceeds(before + 1)?;
        source.feed("txn", "\nput b/new 1\nput b/0.0 other\ndel b/0.1\nput elsewhere 1\n\n\n")?;
        cluster.control("kill", leader)
    };
    threads::during([expected], |it, _| etcd.import(cluster, "--prefix b/", 3, it), disturb)?;
    cluster.run(&["heal"])?;
    cluster.control("start", leader)?;
    wait::until("the short leases end", ELECTION_WITHIN, || Ok(copied()? == 300))
}

fn limits(etcd: &Etcd, cluster: &Cluster) -> Result<()> {
    let (source, target) = (&etcd.client, Etcdctl::of(cluster, 2));
    let put = |key: &str, bytes| source.feed(&format!("put {key}"), vec![0xfe; bytes]);
    put(&"c".repeat(KEY_MAX_BYTES), VALUE_MAX_BYTES)?;
    (0..4).try_for_each(|number| put(&format!("c{number}"), VALUE_MAX_BYTES))?;
    etcd.import(cluster, "--prefix c", 0, json!({ "/written": 5 }))?;
    put(&"d".repeat(STORED_KEY_MAX_BYTES + 1), 1)?;
    put("d/small", 1)?;
    let expected = json!({ "/problems/long_keys/bytes": [STORED_KEY_MAX_BYTES + 1] });
    etcd.import(cluster, "--prefix d", 1, expected)?;
    (0..25).try_for_each(|number| put(&format!("d/{number}"), VALUE_MAX_BYTES))?;
    cluster.fails(
        &["import", &etcd.url, "--prefix", "d/"],
        &["nothing was written", "MiB are free"],
    )?;
    ensure!(target.contents("d")?.is_empty(), "a refused import has written");
    Ok(())
}

/// Writes an RSA certificate for both ends, and returns the options of clients.
fn make_certificate(folder: &Path) -> Result<String> {
    let words = "req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /O=test \
        -addext subjectAltName=IP:127.0.0.1";
    program::run(Command::new("openssl").args(words.split(' ')).current_dir(folder))?;
    Ok(format!(" --cacert {0}/cert --cert {0}/cert --key {0}/key", folder.display()))
}

/// From an etcd with TLS and users to a locked cluster, also as a remote one.
pub fn locked(world: &mut World) -> Result<()> {
    require_etcd()?;
    let cluster = &world.boot(&["--secure", "--nodes", "1"])?;
    let tls = make_certificate(&world.folder)?;
    let etcd = Etcd::start(&world.folder, cluster, &tls)?;
    let (file, password) = (world.folder.join("password"), "a\"b\\c\n");
    etcd.client.run(&format!("put a 1 --lease {}", etcd.client.grant(600)?))?;
    etcd.client.run("put b 2")?;
    etcd.client.feed("user add root --interactive=false", password)?;
    etcd.client.run("auth enable")?;
    cluster.fails(&["import", &etcd.url], &["certificate"])?;
    etcd.import(cluster, "--user root:", 2, Value::Null)?;
    let login = format!("{tls} --user root --password-file {}", file.display());
    fs::write(&file, "wrong")?;
    etcd.import(cluster, &login, 1, Value::Null)?;
    fs::write(&file, password)?;
    etcd.import(
        cluster,
        &format!("{login} --prefix a"),
        0,
        json!({ "/written": 1, "/leases": 1 }),
    )?;

    let (authority, mut remote) = (world.folder.join("ca.pem"), Command::new("scripts/cluster"));
    fs::write(&authority, cluster.run(&["ca"])?)?;
    remote.arg("--state").arg(world.folder.join("state")).arg("--ca-file").arg(authority);
    remote.arg("--token-file").arg(cluster.folder().join("http-token"));
    remote.arg(format!("--endpoint=127.0.0.1:{}", cluster.http_port(1)));
    remote.args(["import", &etcd.url, "--json"]).args(login.split_whitespace());
    ensure!(program::text(&remote.output()?).contains("with --to"), "it has guessed a port");
    let report = program::json(remote.arg(format!("--to=127.0.0.1:{}", cluster.etcd_port(1))))?;
    ensure!(report["keys"] == 2 && report["written"] == 1, "{report}");
    Ok(())
}

/// The member list names the ports of the nodes, whatever is taken.
pub fn ports(world: &mut World) -> Result<()> {
    require_etcd()?;
    let cluster = &world.boot(&["--nodes", "2"])?;
    check_members(cluster)?;
    let take = |port: u16| {
        wait::retry("a port", ELECTION_WITHIN, || Ok(TcpListener::bind(("127.0.0.1", port))?))
    };
    cluster.fails(&["up", "--etcd-port", "30000"], &["before changing its ports"])?;
    cluster.run(&["down"])?;
    let wanted = cluster.spare_port(0);
    let taken = take(wanted + 1)?;
    cluster.warns(&["up", "--etcd-port", &wanted.to_string()], &["is in use", "--etcd-port"])?;
    ensure!(cluster.etcd_port(1) != wanted, "only one node has moved");
    check_members(cluster)?;
    drop(taken);
    cluster.run(&["down"])?;
    cluster.prints(&["up", "--clients", "user"], &[&format!("127.0.0.1:{wanted}")])?;
    let taken = take(wanted + 2)?;
    cluster.fails(&["add"], &["node 3 needs it for etcd clients"])?;
    drop(taken);
    cluster.run(&["add"])?;
    check_members(cluster)?;
    cluster.control("kill", 3)?;
    let _taken = take(wanted + 2)?;
    cluster.warns(&["start", "3"], &["without its etcd port"])?;
    ensure!(cluster.status()?["nodes"][2]["etcd"].is_null(), "status names another program");
    Ok(())
}

fn check_members(cluster: &Cluster) -> Result<()> {
    let (members, status) = (Etcdctl::of(cluster, 1).run("member list")?, cluster.status()?);
    for node in status["nodes"].as_array().into_iter().flatten() {
        let url = format!("http://{}", node["etcd"].as_str().unwrap_or("none"));
        ensure!(members.contains(&url), "{url} is not in {members}");
        Etcdctl(format!("--endpoints {url}")).run("put key value")?;
    }
    Ok(())
}
