//! The parts that belong to services: users, secrets, certificates, the ledger, the mesh and containers.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64ct::{Base64, Encoding};
use harness::encrypted::User;
use harness::{ELECTION_WITHIN, program, wait};
use serde_json::{Value, json};

use super::SERVES_WITHIN;
use super::client::{Client, Place, Port};
use super::parts::{Operation, Part};
use crate::suite::SERVER;

const SECRET: &str = "a secret of 20 bytes";

pub const ALL: [Part; 9] = [
    Part::new("security", add_user, read_users),
    Part::new("secrets", add_secret, read_secrets),
    Part::new("certificates", replace_certificate, read_certificate),
    Part {
        holds: |before, after, operation| operation == Operation::Rotation || before == after,
        is_constant: true,
        ..Part::new(
            "authority",
            |_| Ok(()),
            |client| Ok(client.text("GET", "/v1/security/ca", "")?.into()),
        )
    },
    Part {
        holds: |before, after, operation| match operation {
            Operation::Secure => after == true,
            _ => before == after,
        },
        is_constant: true,
        ..Part::new("lock", |_| Ok(()), is_locked)
    },
    Part {
        holds: |before, after, _| continues(before, after),
        ..Part::new("audit trail", |_| Ok(()), |client| client.get("/v1/security/audit"))
    },
    Part {
        holds: |before, after, operation| match operation {
            Operation::Restore => follows_ledger(before, after),
            _ => continues(before, after),
        },
        ..Part::new("bft", append_entry, read_ledger)
    },
    Part::new("mesh", change_mesh, |client| client.get("/v1/mesh/config")),
    Part::new("schedule", change_containers, read_containers),
];

/// Creates a container with a user and a secret, and a route to it.
pub fn create(client: &mut Client<'_>) -> Result<()> {
    let (place, secret) = (client.place, client.file("secret"));
    fs::write(&secret, SECRET)?;
    place.run(&["user", "add", "shop", "--keys", "count", "--output", &client.file("shop")])?;
    place.run(&["secret", "set", "db", &secret])?;
    let options = "--name web --replicas 2 --user shop --secret db --env GREETING=grüße";
    place.run(&Vec::from_iter(["run", SERVER].into_iter().chain(options.split(' '))))?;
    client.put("/v1/mesh/routes/shop", &json!({"rules": [{"backends": [{"service": "web"}]}]}))
}

/// Whether a list has only grown. The cluster adds records and entries of its own.
fn continues(before: &Value, after: &Value) -> bool {
    let lists = before.as_array().zip(after.as_array());
    lists.is_some_and(|(before, after)| !before.is_empty() && after.starts_with(before))
}

fn add_user(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    client.redis(&format!("ACL SETUSER u{round} on >password{round} ~r{round}:* +get")).map(drop)
}

/// The rules of all users, and what the user `shop` may do.
fn read_users(client: &mut Client<'_>) -> Result<Value> {
    let token = User::read(client.file("shop").as_ref())?.token;
    let shop = User { token, ..client.admin.clone() };
    let mut connection = shop.connect_to(client.address(Port::Redis)?, ELECTION_WITHIN)?;
    let denial = connection.call("EXISTS counter").err().context("shop may read every key")?;
    ensure!(denial.to_string().contains("NOPERM"), "{denial}");
    let mut users: Vec<String> = serde_json::from_value(client.redis("ACL LIST")?)?;
    // `secure` turns this one off, which the part "lock" checks.
    users.retain(|rules| !rules.starts_with("user default "));
    Ok(json!([users, connection.call("EXISTS count")?]))
}

fn add_secret(client: &mut Client<'_>) -> Result<()> {
    client.text("PUT", &format!("/v1/secrets/s{}", client.round), SECRET).map(drop)
}

/// Only a program can read a secret. It gets the value again whenever it restarts.
fn read_secrets(client: &mut Client<'_>) -> Result<Value> {
    let size = client.shop("/size/run/secrets/db")?;
    ensure!(size.trim() == SECRET.len().to_string(), "the container has {size} bytes");
    client.get("/v1/secrets")
}

fn replace_certificate(client: &mut Client<'_>) -> Result<()> {
    let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=own \
        -addext subjectAltName=DNS:db.test -addext basicConstraints=CA:false";
    let [certificate, key] = ["own.pem", "own.key"].map(|name| client.file(name));
    let mut openssl = Command::new("openssl");
    program::run(openssl.args(words.split_whitespace()).args([
        "-keyout",
        &key,
        "-out",
        &certificate,
    ]))?;
    let is_current = is_current(client)?;
    // Release 0.3.0 refuses a certificate until its own clock has reached the second in which that was made.
    let patience = if is_current { Duration::ZERO } else { Duration::from_secs(5) };
    let set = || client.place.run(&["certificate", "set", "own", &certificate, &key]);
    wait::retry("the certificate is accepted", patience, set)?;
    if is_current { add_host_name_and_authority(client) } else { Ok(()) }
}

/// Whether the node runs the image of this checkout, and not that of a release.
fn is_current(client: &mut Client<'_>) -> Result<bool> {
    let own_version = concat!("coterie_version:", env!("CARGO_PKG_VERSION"));
    Ok(client.redis("INFO server")?.to_string().contains(own_version))
}

fn add_host_name_and_authority(client: &Client<'_>) -> Result<()> {
    let name = format!("r{}", client.round);
    let [certificate, key] = ["issuer.pem", "issuer.key"].map(|name| client.file(name));
    let words =
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=issuer";
    let mut openssl = Command::new("openssl");
    program::run(openssl.args(words.split(' ')).args(["-keyout", &key, "-out", &certificate]))?;
    for words in [&["host-name", "set", &name][..], &["client-ca", "set", "company", &certificate]]
    {
        match client.place.run(words) {
            // A held upgrade refuses both.
            Err(error) if format!("{error:#}").contains("not all members") => {}
            result => drop(result?),
        }
    }
    Ok(())
}

/// The node must prove that it has the key.
fn read_certificate(client: &mut Client<'_>) -> Result<Value> {
    let redirection = format!("::{}", client.address(Port::Http)?);
    let options = ["--cacert", "own.pem", "--connect-to", &redirection, "https://db.test/livez"];
    program::run(client.curl().args(options))?;
    let mut listed = client.get("/v1/certificates")?;
    listed[0]["days_left"].take();
    let mut additions = json!([[], []]);
    if is_current(client)? {
        additions = json!([client.get("/v1/host-names")?, client.get("/v1/client-authorities")?]);
        additions[1].get_mut(0).map(|authority| authority["days_left"].take());
    }
    Ok(json!([fs::read_to_string(client.file("own.pem"))?, listed, additions]))
}

fn is_locked(client: &mut Client<'_>) -> Result<Value> {
    let address = client.address(Port::Redis)?;
    let mut anonymous = redis::Client::open(format!("redis://{address}"))?.get_connection();
    let reply = anonymous.as_mut().map(|it| redis::Cmd::exists("counter").exec(it));
    match reply {
        Ok(Ok(())) => Ok(false.into()),
        refusal if format!("{refusal:?}").contains("is locked") => Ok(true.into()),
        other => anyhow::bail!("{other:?}"),
    }
}

fn append_entry(client: &mut Client<'_>) -> Result<()> {
    let line = format!("LEDGER.APPEND round-{}", client.round);
    wait::retry("the ledger takes an entry", ELECTION_WITHIN, || client.redis(&line)).map(drop)
}

/// All entries, with their digests and times.
fn read_ledger(client: &mut Client<'_>) -> Result<Value> {
    Ok(client.get("/v1/ledger?from=1&limit=100")?["entries"].take())
}

/// Whether a new ledger begins with a link to the end of the old one. `restore` has verified the old one.
fn follows_ledger(old: &Value, new: &Value) -> bool {
    let follows = || {
        let first = Base64::decode_vec(new[0]["entry_base64"].as_str()?).ok()?;
        let link = serde_json::from_slice::<Value>(&first).ok()?["previous_ledger"].take();
        let (old, length) = (old.as_array()?, link["entries"].as_u64()? as usize);
        // The audit trail may have been anchored after the old entries were read.
        Some(length > old.len() || length == old.len() && link["head"] == old.last()?["digest"])
    };
    follows() == Some(true)
}

fn change_mesh(client: &mut Client<'_>) -> Result<()> {
    // Nothing listens at either address, and both belong to the test.
    let address = match client.place {
        Place::Local(cluster) => format!("host:{}", cluster.spare_port(1)),
        Place::Remote(_) => "198.51.100.2:81".into(),
    };
    let (round, service) = (client.round, "/v1/mesh/services/orders");
    client.put(service, &json!({"balancing": "least_connection", "timeout_ms": 1_000 + round}))?;
    client.put(&format!("{service}/instances/a"), &json!({"address": address, "weight": round + 1}))
}

/// The program counts the rounds in the store.
fn change_containers(client: &mut Client<'_>) -> Result<()> {
    let round = client.round;
    client.put(&format!("/v1/groups/g{round}"), &json!({"rule": "spread"}))?;
    client.put("/v1/schedule/settings", &json!({"settle_ms": 60_000 + round}))?;
    // These settings need the latest formats. Each round adds a revision to the history.
    if client.get("/v1/schedule")?["cpu_limits"] == true {
        let job = json!({
            "image": "web",
            "schedule": "0 0 29 2 *",
            "outside_hosts": [format!("round-{round}.example.com")],
            "instances": 2,
            "resources": {"cpu_limit_millis": 100},
        });
        client.put("/v1/containers/job", &job)?;
    }
    wait::retry("the container answers", SERVES_WITHIN, || client.shop("/"))?;
    let count = client.shop("/count")?;
    ensure!(count == format!("{}\n", round + 1), "the program has counted to {count}");
    Ok(())
}

fn read_containers(client: &mut Client<'_>) -> Result<Value> {
    let mut images = client.get("/v1/images")?["images"].take();
    for image in images.as_array_mut().context("no images")? {
        // Copies follow the members.
        image["nodes"].take();
    }
    let pages =
        ["/v1/containers/web", "/v1/groups", "/v1/schedule/settings"].map(|it| client.get(it));
    let pages: Value = pages.into_iter().collect::<Result<_>>()?;
    let mut job = Value::Null;
    if client.get("/v1/containers")?["containers"][0]["name"] == "job" {
        let pages =
            ["", "/revisions", "/status"].map(|it| client.get(&format!("/v1/containers/job{it}")));
        job = pages.into_iter().collect::<Result<_>>()?;
    }
    Ok(json!([images, pages, job, client.redis("GET count")?, client.shop("/")?]))
}
