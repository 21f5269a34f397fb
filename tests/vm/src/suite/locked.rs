//! Locked clusters, with the programs that people use.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::encrypted::User;
use harness::threads::{self, Stop};
use harness::{Cluster, ELECTION_WITHIN, program, wait};
use hostkit::clock;

use super::{NODES, SERVER, SKIPPED, World, other_nodes, require, require_guests};

const MARK: &str = "a-marked-secret-value";
const REDIS_CLI: &str = r#"redis-cli -p $REDIS --tls --cacert "$COTERIE_CA""#;
const CURL: &str = r#"curl -sS --noproxy '*' --cacert "$COTERIE_CA""#;
const WITH_CERTIFICATE: &str = r#"--cert "$COTERIE_CERT" --key "$COTERIE_CERT_KEY""#;
const ASK_OWN: &str = "curl -sS --noproxy '*' --cacert own.pem --resolve db.test:$HTTP:127.0.0.1 \
    https://db.test:$HTTP/readyz";

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Adds the user `shop`, and returns its folder.
pub fn add_shop(world: &World, cluster: &Cluster) -> Result<PathBuf> {
    let folder = world.folder.join("the shop's files");
    cluster.run(&["user", "add", "shop", "--keys", "shop:*", "--output", &text(&folder)])?;
    Ok(folder)
}

/// Runs a line in a shell with the variables of a user, and checks what it prints.
pub fn expect(
    cluster: &Cluster,
    (user, node): (&Path, u16),
    line: &str,
    wanted: &str,
) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.current_dir(user).args(["-c", &format!(". ./env; {line}")]);
    shell
        .env("REDIS", cluster.resp_port(node).to_string())
        .env("HTTP", cluster.http_port(node).to_string());
    let printed = program::text(&shell.output()?);
    ensure!(printed.contains(wanted), "{line}: {printed}");
    Ok(())
}

/// The user reaches its keys, and no others, by password and by certificate.
fn expect_access(cluster: &Cluster, at: (&Path, u16)) -> Result<()> {
    let (as_shop, url) = (format!("{REDIS_CLI} --user shop"), "https://localhost:$HTTP/v1/kv");
    for (line, wanted) in [
        (format!("{as_shop} set shop:a apple"), "OK"),
        (format!("{as_shop} get greeting"), "NOPERM"),
        (format!("{as_shop} flushall"), "NOPERM"),
        (format!("unset REDISCLI_AUTH; {REDIS_CLI} {WITH_CERTIFICATE} get shop:a"), "apple"),
        (format!("unset REDISCLI_AUTH; {REDIS_CLI} get shop:a"), "NOAUTH"),
        ("redis-cli -p $REDIS --user shop get shop:a".into(), "connect with TLS"),
        (format!("{CURL} {WITH_CERTIFICATE} {url}/shop:a"), "apple"),
        (format!("echo \"oauth2-bearer=$COTERIE_TOKEN\" | {CURL} -K- {url}/shop:a"), "apple"),
        (
            format!(
                "{CURL} {WITH_CERTIFICATE} -w %{{http_code}} https://127.0.0.1:$HTTP/v1/containers"
            ),
            "403",
        ),
        (format!("{CURL} -w %{{http_code}} {url}/shop:a"), "401"),
    ] {
        expect(cluster, at, &line, wanted)?;
    }
    Ok(())
}

/// Two commands lock a cluster. The second says whom that keeps out.
pub fn from_open(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    cluster.write(2, "greeting", "hello")?;
    let shop = add_shop(world, &cluster)?;
    cluster.fails(
        &["user", "add", "shop", "--keys", "*", "--output", &text(&world.folder.join("b"))],
        &["already"],
    )?;
    ensure!(!world.folder.join("b").exists(), "files are left that open nothing");
    cluster.fails(&["secure"], &["was not locked", "redis", "default", "secure --force"])?;
    cluster.expect(&[1], "greeting", "hello")?;
    cluster.prints(&["secure", "--force"], &["now need TLS"])?;
    expect_access(&cluster, (&shop, 2))?;
    // What RFC 8446 requires, and the checks of Python 3.13.
    let plain =
        format!("{CURL} --tls13-ciphers TLS_AES_128_GCM_SHA256 --curves P-256 $COTERIE_URL/readyz");
    expect(&cluster, (&shop, 1), &plain, "healthy")?;
    let strict = "import os, socket, ssl; it = ssl.create_default_context(cafile='ca.pem'); \
        it.verify_flags |= ssl.VERIFY_X509_STRICT; port = ('127.0.0.1', int(os.environ['REDIS'])); \
        print(it.wrap_socket(socket.create_connection(port), server_hostname=port[0]).version())";
    expect(&cluster, (&shop, 3), &format!("python3 -c \"{strict}\""), "TLSv1.3")?;

    // The commands find out by themselves that they need TLS.
    fs::remove_file(cluster.folder().join("keys/trusted.pem"))?;
    cluster.run(&["status", "--check"])?;
    cluster.run(&["user", "remove", "shop"])?;
    for node in NODES {
        expect(
            &cluster,
            (&shop, node),
            &format!("{REDIS_CLI} {WITH_CERTIFICATE} get shop:a"),
            "NOAUTH",
        )?;
    }
    cluster.prints(&["audit-trail"], &["admin", "shop", "lock"])?;
    cluster.run(&["secure", "--undo"])?;
    cluster.expect(&NODES, "shop:a", "apple")
}

/// `secure` stops for a container without a user, and names no other.
pub fn containers(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = world.boot(&[])?;
    add_shop(world, &cluster)?;
    cluster.run(&["run", SERVER, "--name", "web"])?;
    cluster.run(&["run", SERVER, "--name", "till", "--user", "shop"])?;
    cluster.fails(&["secure"], &["was not locked", "lose the store: web."])?;
    Ok(())
}

/// Secrets, new nodes, a loss of power, backups and their restoration.
pub fn life(world: &mut World) -> Result<()> {
    require_guests()?;
    require(program::is_installed("age"), "age (scripts/setup --clients)")?;
    let cluster = world.boot(&["--secure", "--trace", "100%"])?;
    let shop = add_shop(world, &cluster)?;
    let (secret, capture) = (world.folder.join("secret"), cluster.folder().join("node.pcap"));
    fs::write(&secret, MARK)?;
    cluster.run(&["capture", "1", &text(&capture)])?;
    cluster.run(&["secret", "set", "db", &text(&secret)])?;
    cluster.run(&["run", SERVER, "--name", "web", "--user", "shop", "--secret", "db"])?;
    expect_secret(&cluster)?;
    ensure!(
        cluster.proxy(1, "web", "/count")?.status == 502,
        "the container has the keys of others"
    );
    cluster.run(&["add"])?;
    expect_access(&cluster, (&shop, 4))?;
    cluster.run(&["capture", "1", "--stop"])?;
    wait::until("the trail is anchored", 3 * ELECTION_WITHIN, || {
        Ok(cluster.run(&["audit-trail"])?.contains("are anchored in entry"))
    })?;
    cluster.control_each("kill", &[1, 2, 3, 4])?;
    cluster.run(&["up"])?;
    expect_secret(&cluster)?;
    own_certificate(&cluster, &shop)?;
    cluster.run(&["ca", "rotate"])?;

    let restored = back_up_and_restore(world, &cluster)?;
    expect_access(&restored, (&shop, 1))?;
    expect_secret(&restored)?;
    let password = User::read(&shop)?.token;
    for secret in [MARK, &password] {
        let patterns = world.folder.join("patterns");
        fs::write(&patterns, secret)?;
        let mut search = Command::new("grep");
        search.arg("-rlaFf").arg(patterns).args([
            restored.folder(),
            cluster.folder(),
            world.folder.join("plain.tar"),
        ]);
        let found = search.output()?;
        ensure!(found.status.code() == Some(1), "a secret is in {}", program::text(&found));
    }
    Ok(())
}

fn expect_secret(cluster: &Cluster) -> Result<()> {
    wait::until("the container has the secret", 6 * ELECTION_WITHIN, || {
        Ok(cluster.proxy(1, "web", "/size/run/secrets/db")?.text.trim() == MARK.len().to_string())
    })
}

fn own_certificate(cluster: &Cluster, shop: &Path) -> Result<()> {
    let make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20 -subj /CN=own \
        -addext subjectAltName=DNS:db.test -addext basicConstraints=CA:false \
         -keyout own.key -out own.pem && echo done";
    expect(cluster, (shop, 1), make, "done")?;
    let [certificate, key, other] =
        ["own.pem", "own.key", "key.pem"].map(|it| text(&shop.join(it)));
    cluster.fails(&["certificate", "set", "own", &certificate, &other], &["does not belong"])?;
    cluster.run(&["certificate", "set", "own", &certificate, &key])?;
    expect(cluster, (shop, 2), ASK_OWN, "healthy")?;
    cluster.prints(&["status"], &["warning", "'own' expires"])
}

fn back_up_and_restore(world: &mut World, cluster: &Cluster) -> Result<Cluster> {
    let [file, plain, changed] =
        ["backup", "plain.tar", "changed"].map(|it| text(&world.folder.join(it)));
    let key = text(&cluster.folder().join("keys/master"));
    for _ in 0..2 {
        cluster.prints(&["backup", &file], &["encrypted and signed", "Keep a copy"])?;
    }
    let mut bytes = fs::read(&file)?;
    ensure!(!String::from_utf8_lossy(&bytes).contains("apple"), "a value is in the backup");
    *bytes.last_mut().context("it is empty")? ^= 1;
    fs::write(&changed, bytes)?;
    program::run(Command::new("age").args(["-d", "-i", &key, "-o", &plain, &file]))?;
    cluster.run(&["down"])?;
    let new = world.cluster()?;
    new.fails(&["restore", &changed], &["damaged"])?;
    new.fails(&["restore", &plain], &["signature"])?;
    new.fails(&["restore", &plain, "--key", &key], &["not signed"])?;
    new.restore(&file)?;
    Ok(new)
}

/// Counts through a node on ever new connections. Returns the longest gap between two writes.
fn count(cluster: &Cluster, user: &User, node: u16, stop: &Stop) -> Result<Duration> {
    let (mut last, mut gap, mut number) = (clock::now(), Duration::ZERO, 0);
    while !stop.is_set() {
        let mut connection = user.connect(cluster.resp_port(node), ELECTION_WITHIN)?;
        for _ in 0..20 {
            let next: u64 = connection.call(&format!("INCR shop:{node}"))?.parse()?;
            ensure!(number == 0 || next == number + 1, "{next} follows {number}");
            gap = gap.max(last.elapsed());
            last = clock::now();
            number = next;
        }
    }
    Ok(gap)
}

/// No write fails while the authority is replaced, the leader is killed at each step, and a node is off.
pub fn rotation(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure", "--nodes", "5"])?;
    let mut user = User::read(&add_shop(world, &cluster)?)?;
    let old = user.clone();
    cluster.control("kill", 5)?;
    for step in ["rotate", "retire"] {
        let leader = cluster.leader(Some(5))?;
        let others = Vec::from_iter((1..=4).filter(|node| *node != leader));
        let write = |node, stop: &Stop| count(&cluster, &user, node, stop);
        let change =
            || cluster.run(&["ca", step]).and_then(|_| wait::sleep(Duration::from_millis(500)));
        println!("{step}: gaps of {:?}", threads::during(others.clone(), write, change)?.1);
        threads::during(others, write, || {
            cluster.control("kill", leader).and_then(|()| cluster.leader(Some(leader)))
        })?;
        cluster.control("start", leader)?;
        user.anchors = tls::Certificate::parse_all(cluster.run(&["ca"])?.as_bytes())?;
        user.anchors.truncate(1);
    }
    cluster.control("start", 5)?;
    // The new authority alone only shows that it has applied the first step. A write comes after both.
    wait::retry("node 5 has the new authority, and has caught up", ELECTION_WITHIN, || {
        user.connect(cluster.resp_port(5), ELECTION_WITHIN)?.call("SET shop:a 1")
    })?;
    ensure!(
        old.connect(cluster.resp_port(5), ELECTION_WITHIN).is_err(),
        "the old authority still vouches"
    );
    cluster.run(&["status", "--check"]).map(drop)
}

/// No write fails while the master key is replaced and a node is off. Then nothing of the old key works.
pub fn master_key(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = world.boot(&["--secure", "--nodes", "4", "--services", "raft"])?;
    let shop = add_shop(world, &cluster)?;
    let (mut user, secret) = (User::read(&shop)?, world.folder.join("secret"));
    fs::write(&secret, MARK)?;
    cluster.run(&["secret", "set", "db", &text(&secret)])?;
    own_certificate(&cluster, &shop)?;
    let [old_backup, old_key] = ["old-backup", "old-key"].map(|it| text(&world.folder.join(it)));
    let link = cluster.folder().join("keys/node-4.link");
    let (old_user, old_link) = (user.clone(), fs::read(&link)?);
    fs::copy(cluster.folder().join("keys/master"), &old_key)?;
    cluster.run(&["backup", &old_backup])?;
    cluster.prints(&["key", "retire"], &["no rotation"])?;
    cluster.control("kill", 4)?;
    let before = cluster.shell_json(cluster.leader(Some(4))?, "raft status")?["term"].clone();
    for step in ["rotate", "rotate", "retire"] {
        let write = |node, stop: &Stop| count(&cluster, &user, node, stop);
        println!(
            "{step}: gaps of {:?}",
            threads::during(NODES, write, || cluster.run(&["key", step]))?.1
        );
        user.anchors = tls::Certificate::parse_all(cluster.run(&["ca"])?.as_bytes())?;
    }
    ensure!(cluster.shell_json(1, "raft status")?["term"] == before, "there was an election");
    ensure!(
        old_user.connect(cluster.resp_port(1), ELECTION_WITHIN).is_err(),
        "the old authority vouches"
    );
    cluster.fails(&["key", "rotate", "--key", &old_key], &["the cluster has the master key"])?;
    cluster.prints(&["audit-trail"], &["under the master key"])?;

    let new_link = fs::read(&link)?;
    fs::write(&link, old_link)?;
    let mut start = harness::Program(cluster.command(&["start", "4"]).spawn()?);
    wait::until("the old link key is refused", 3 * ELECTION_WITHIN, || {
        let counts = cluster.shell(1, "net")?;
        Ok(counts.lines().any(|it| it.starts_with("forged") && !it.trim_end().ends_with(" 0")))
    })?;
    wait::until("it says why", ELECTION_WITHIN, || {
        Ok(cluster.shell(4, "raft status")?.contains("another master key"))
    })?;
    start.0.kill().and_then(|()| start.0.wait())?;
    cluster.control_each("kill", &[1, 2, 3, 4])?;
    fs::write(&link, new_link)?;
    cluster.run(&["up"])?;
    cluster.run(&["add"])?;
    cluster.run(&["status", "--check"])?;
    fs::write(shop.join("ca.pem"), cluster.run(&["ca"])?)?;
    [4, 5].into_iter().try_for_each(|node| expect_access(&cluster, (&shop, node)))?;
    expect(&cluster, (&shop, 5), ASK_OWN, "healthy")?;
    cluster.run(&["run", SERVER, "--name", "web", "--user", "shop", "--secret", "db"])?;
    cluster.run(&["backup", "--verify", &old_backup])?;
    let restored = back_up_and_restore(world, &cluster)?;
    expect_access(&restored, (&shop, 1))?;
    expect_secret(&restored)
}

/// A ledger that is full, or has no quorum, cannot anchor the audit trail. Users are revoked all the same.
pub fn without_ledger(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "5", "--disk-size", "16"])?;
    let mut connection = cluster.redis(1)?;
    for bytes in [30_000, 1_000, 1] {
        let entry = "x".repeat(bytes);
        let full = (0..).find_map(|_| harness::resp::append(&mut connection, &entry).err());
        ensure!(format!("{full:?}").contains("full"), "{full:?}");
    }
    cluster.run(&["secure", "--force"])?;
    for off in [&[][..], &[4, 5]] {
        cluster.control_each("kill", off)?;
        let shop = add_shop(world, &cluster)?;
        let user = User::read(&shop)?;
        user.connect(cluster.resp_port(2), ELECTION_WITHIN)?;
        wait::sleep(Duration::from_secs(2))?;
        cluster.run(&["user", "remove", "shop"])?;
        for node in NODES {
            let refusal = user.connect(cluster.resp_port(node), ELECTION_WITHIN).err();
            ensure!(format!("{refusal:?}").contains("WRONGPASS"), "{refusal:?}");
        }
        fs::remove_dir_all(shop)?;
    }
    let trail = cluster.run(&["audit-trail"])?;
    ensure!(
        trail.matches("delete user shop").count() == 2 && !trail.contains("are anchored"),
        "{trail}"
    );
    Ok(())
}

/// A thousand clients connect to the leader at once, half of them with a wrong password.
pub fn storm(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let user = User::read(&add_shop(world, &cluster)?)?;
    let users = [User { token: "wrong".repeat(4), ..user.clone() }, user];
    let (leader, started) = (cluster.leader(None)?, clock::now());
    let terms =
        || threads::map(NODES, |node| Ok(cluster.shell_json(node, "raft status")?["term"].clone()));
    let before = terms()?;
    let connect = |first: usize| {
        let attempts = (first..first + 10)
            .map(|it| users[it % 2].connect(cluster.resp_port(leader), 3 * ELECTION_WITHIN));
        Ok(Vec::from_iter(attempts))
    };
    let results =
        Vec::from_iter(threads::map((0..1_000).step_by(10), connect)?.into_iter().flatten());
    println!("1,000 handshakes in {:?}", started.elapsed());
    for (number, result) in results.into_iter().enumerate() {
        match result {
            Err(error) if number % 2 == 0 => {
                ensure!(error.to_string().contains("WRONGPASS"), "{error:#}")
            }
            result => ensure!(
                result?.call("PING")? == "PONG" && number % 2 == 1,
                "client {number} was let in"
            ),
        }
    }
    ensure!(terms()? == before, "there was an election");
    users[1]
        .connect(cluster.resp_port(other_nodes(leader)[0]), ELECTION_WITHIN)?
        .call("SET shop:a 1")
        .map(drop)
}

/// redis-py and node-redis work with the files of a user.
pub fn libraries(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure", "--nodes", "1"])?;
    let shop = add_shop(world, &cluster)?;
    let mut shell = Command::new("sh");
    let status =
        shell.args(["-c", r#". "$0/env"; exec tests/vm/clients/run locked"#]).arg(shop).status()?;
    require(status.code() != Some(SKIPPED), "pip, and Node.js 20 or later")?;
    ensure!(status.success(), "a client has failed: {status}");
    Ok(())
}

/// Without `admin`, the cluster still starts and tells whether it serves, and the serial shell repairs it.
/// Then `recover` keeps the lock, the users and the secrets.
pub fn locked_out(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let shop = add_shop(world, &cluster)?;
    cluster.run(&["secret", "set", "db", &text(&shop.join("ca.pem"))])?;
    cluster.fails(&["user", "remove", "admin"], &["could not undo"])?;
    cluster.shell(1, "user remove admin")?;
    cluster.fails(&["user"], &["token"])?;
    cluster.run(&["down"])?;
    cluster.run(&["up"])?;
    cluster.control_each("kill", &[2, 3])?;
    wait::until("it does not serve", ELECTION_WITHIN, || {
        Ok(!cluster.attempt(&["status", "--check"])?.status.success())
    })?;
    cluster.control("start", 2)?;
    cluster.shell(1, "user set admin on token ~* &* +@all")?;
    cluster.prints(&["audit-trail"], &["(serial shell)"])?;
    cluster.control("kill", 2)?;
    let into = world.cluster()?;
    cluster.run(&[
        "recover",
        "--from",
        "1",
        "--into",
        &into.name,
        "--port-base",
        &into.resp_port(0).to_string(),
    ])?;
    into.prints(&["secret"], &["db"])?;
    expect_access(&into, (&shop, 3))
}
