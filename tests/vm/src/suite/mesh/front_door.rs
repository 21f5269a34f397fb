//! The front door as visitors see it, with certificates from Pebble.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::backend::{Backend, Kind};
use harness::outside::{Authority, start_name_server};
use harness::pebble::{Door, Pebble};
use harness::{Cluster, ELECTION_WITHIN, program, wait};

use crate::suite::{NODES, World};

const SHOP: &str = "shop.test";
/// Certificates are renewed after two thirds of this.
const LIFETIME: Duration = Duration::from_secs(45);

/// Puts a server on the host behind the public table `shop.test`.
fn publish(cluster: &Cluster) -> Result<Backend> {
    let (backend, file) =
        (cluster.backend("a", 0, Kind::Http)?, cluster.folder().join("shop.toml"));
    let text = format!(
        "instances.web.a.address = 'host:{}'
         routes.'{SHOP}' = {{ public = true, rules = [{{ backends = [{{ service = 'web' }}] }}] }}",
        backend.port
    );
    fs::write(&file, text)?;
    cluster.run(&["apply", &file.to_string_lossy()]).map(|_| backend)
}

/// Runs `curl` with these words, whose output and status must have all of `wanted`. Returns the output.
fn visit(door: Door, trusted: &Path, words: &str, wanted: &[&str]) -> Result<String> {
    let output = program::text(
        &door.curl(trusted).args(["-w", "|%{http_code}"]).args(words.split(' ')).output()?,
    );
    ensure!(
        wanted.iter().all(|it| output.contains(it)),
        "'curl {words}' lacks {wanted:?}: {output}"
    );
    Ok(output)
}

/// Visitors get the shop and never management, on ports of their own and on port 80 of a locked cluster.
pub fn serves(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let (_backend, door, trusted) =
        (publish(&cluster)?, Door::of(&cluster), world.folder.join("ca.pem"));
    fs::write(&trusted, cluster.run(&["ca"])?)?;
    let visit = |words: &str, wanted: &[&str]| visit(door, &trusted, words, wanted).map(drop);
    let gets_shop = || {
        visit(
            "-I http://shop.test/a?b",
            &[&format!("https://shop.test:{}/a?b", door.https_port), "|308"],
        )?;
        for version in ["--http1.1", "--http2"] {
            let words = format!("{version} -L -HX-Forwarded-For:192.0.2.1 http://shop.test/head");
            visit(&words, &["x-forwarded-for: 10.77.0.0\r", "x-forwarded-proto: https", "|200"])?;
        }
        visit("http://web/", &["|404"])?;
        visit("-HHost:127.0.0.1 https://shop.test/v1/mesh", &["|404"])
    };
    cluster.prints(&["front-door"], &["closed"])?;
    cluster
        .fails(&["front-door", "open", "--expose", &door.ports()], &["only in a locked cluster"])?;
    cluster.prints(
        &["front-door", "open", "--http-port", "8000", "--expose", &door.ports()],
        &["leads to port 8000"],
    )?;
    gets_shop()?;
    visit("http://127.0.0.1/v1/mesh", &["|404"])?;

    cluster.run(&["secure", "--force"])?;
    cluster.prints(&["front-door", "open", "--expose", &door.ports()], &["ports 80 and 443"])?;
    gets_shop().context("on port 80")?;
    visit("http://127.0.0.1/healthz", &["|200"])?;
    visit("http://127.0.0.1/v1/mesh", &["|403"])?;
    cluster.fails(&["secure", "--undo"], &["keep it locked"])?;
    cluster.run(&["front-door", "close"])?;
    cluster.run(&["secure", "--undo"])?;
    visit("http://127.0.0.1/v1/mesh", &["|000"])
}

/// A certificate is issued. It is renewed by another leader, after a restart, and after a restore.
pub fn certificates(world: &mut World) -> Result<()> {
    let names = start_name_server()?;
    let cluster = world.boot(&["--secure", "--dns", &names])?;
    let (_backend, door) = (publish(&cluster)?, Door::of(&cluster));
    let authority = Authority::create(&world.folder.join("authority"))?;
    let pebble = Pebble::start(&cluster, &authority, &names, LIFETIME.as_secs())?;
    cluster.run(&["front-door", "open", "--expose", &door.ports()])?;
    failures(&cluster, &authority, &pebble).context("orders that fail")?;
    cluster.prints(&["acme", "renew", SHOP], &["has a certificate"])?;
    // The nodes take turns with the connections.
    let is_served = || {
        NODES
            .iter()
            .try_for_each(|_| visit(door, &pebble.root, "https://shop.test/", &["a|200"]).map(drop))
    };
    is_served()?;
    for node in NODES {
        let url = format!(
            "http://127.0.0.1:{}/.well-known/acme-challenge/token",
            cluster.http_port(node)
        );
        visit(door, &pebble.root, &format!("-HHost:{SHOP} {url}"), &["token.", "|200"])?;
    }

    let expires =
        || anyhow::Ok(cluster.run_json(&["acme"])?["hosts"][0]["expires_unix_seconds"].as_u64());
    let is_renewed = || {
        let before = wait::retry("the status", ELECTION_WITHIN, expires)?;
        wait::until("the certificate is renewed", 2 * LIFETIME, || {
            wait::sleep(Duration::from_secs(1))?;
            Ok(expires().is_ok_and(|it| it > before))
        })?;
        wait::retry("all nodes show it", ELECTION_WITHIN, is_served)
    };
    let leader = cluster.leader(None)?;
    cluster.run(&["acme", "renew", SHOP, "--no-wait"])?;
    cluster.control("kill", leader)?;
    is_renewed().context("after the leader has died in an order")?;
    cluster.run(&["down"])?;
    cluster.up(&[])?;
    wait::retry("the stored certificate is shown", ELECTION_WITHIN, is_served)?;
    is_renewed().context("by its date, after a restart")?;
    cluster
        .prints(&["audit-trail"], &["add ACME host shop.test", "set certificate acme-shop-test"])?;
    let restored = restore(world, &cluster, &names)?;
    restored.prints(&["acme", "renew", SHOP], &["has a certificate"])?;
    wait::retry("the restored cluster shows it", ELECTION_WITHIN, is_served)?;
    expiry_is_reported_once_renewals_end(&restored)
}

/// Replaces the cluster with one from its backup, which has the same front door and DNS server.
fn restore(world: &mut World, old: &Cluster, name_server: &str) -> Result<Cluster> {
    let file = world.folder.join("backup").to_string_lossy().into_owned();
    old.run(&["backup", &file])?;
    old.run(&["down"])?;
    let new = world.cluster()?;
    new.restore(&file)?;
    let description = fs::read_to_string(new.folder().join("cluster.json"))?;
    ensure!(description.contains(name_server), "the DNS server is not in {description}");
    Ok(new)
}

/// However short a certificate's life is, nobody has to replace it while the cluster renews it.
fn expiry_is_reported_once_renewals_end(cluster: &Cluster) -> Result<()> {
    let reports = || {
        let outputs = ["status", "doctor"].map(|command| cluster.command(&[command]).output());
        outputs.into_iter().map(|it| anyhow::Ok(program::text(&it?))).collect::<Result<Vec<_>>>()
    };
    let warns = |text: &String| text.contains("the certificate 'acme-");
    let texts = reports()?;
    ensure!(!texts.iter().any(warns), "{texts:?}");
    cluster.run(&["acme", "remove", SHOP])?;
    let texts = reports()?;
    ensure!(texts.iter().all(warns), "{texts:?}");
    Ok(())
}

/// An operator sees why there is no certificate. Leaves the account and `shop.test` in place.
fn failures(cluster: &Cluster, authority: &Authority, pebble: &Pebble) -> Result<()> {
    let set =
        |url: &str| cluster.run(&["acme", "set", url, "--agree-terms", "--email", "ops@shop.test"]);
    cluster.fails(&["acme", "add", SHOP], &["no authority is set"])?;
    // Calls to outside hosts do not reach the cluster's own ports, even if those are allowed.
    for (port, reason) in
        [(cluster.http_port(2), "a node of this cluster"), (cluster.resp_port(2), "stay closed")]
    {
        cluster.run(&["allow", &port.to_string()])?;
        set(&format!("https://acme.test:{port}/"))?;
        cluster.fails(&["acme", "add", SHOP], &[reason])?;
    }
    set(&pebble.directory)?;
    cluster.fails(&["acme", "add", SHOP], &["not trusted", "tries again in"])?;
    authority.be_trusted_by(cluster)?;
    cluster
        .fails(&["acme", "add", "nowhere.example"], &["the validation has failed", "resolve"])?;
    cluster.prints(&["acme"], &["nowhere.example", "failing"])?;
    let (_, health) = cluster.page(1, "/healthz")?;
    ensure!(health.contains("ACME gives no certificate"), "the health page is {health}");
    cluster.run(&["acme", "remove", "nowhere.example"]).map(drop)
}
