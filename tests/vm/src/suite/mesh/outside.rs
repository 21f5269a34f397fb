//! Instances outside the cluster that have ordinary certificates.

use anyhow::{Result, ensure};
use harness::outside::{Authority, Newest, start_name_server};
use harness::{ELECTION_WITHIN, wait};
use serde_json::json;

use crate::suite::World;

/// The mesh reaches servers by their real names, with both versions of TLS, once it trusts their authority.
pub fn instances_with_tls(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1", "--dns", &start_name_server()?])?;
    let (authority, mesh) = (Authority::create(&world.folder.join("authority"))?, cluster.mesh(1));
    let [new, old] = [cluster.allow(0)?, cluster.allow(1)?];
    let _servers = [
        authority.serve("new.test", new, Newest::Tls13)?,
        authority.serve("old.test", old, Newest::Tls12)?,
    ];
    for (service, port) in [("new", new), ("old", old), ("wrong", new)] {
        let host = format!("{service}.test");
        mesh.put(
            &format!("services/{service}"),
            json!({ "tls_server_name": host, "check": { "path": "/" } }),
        )?;
        mesh.put(
            &format!("services/{service}/instances/a"),
            json!({ "address": format!("{host}:{port}") }),
        )?;
        mesh.put(
            &format!("routes/{service}"),
            json!({ "rules": [{ "rewrite": { "host": host } }] }),
        )?;
    }
    let reply = cluster.proxy(1, "new", "/")?;
    ensure!(
        reply.status == 502 && reply.text.contains("TLS"),
        "an unknown authority gives {reply}"
    );
    cluster.prints(&["sh", "1", "log 200"], &["UnknownIssuer"])?;
    authority.be_trusted_by(&cluster)?;
    cluster.prints(&["server-ca"], &["outside", "root"])?;
    for (service, expected) in
        [("new", "new.test TLSv1.3 new.test /a"), ("old", "old.test TLSv1.2 old.test /a")]
    {
        wait::until(expected, 2 * ELECTION_WITHIN, || {
            Ok(cluster.proxy(1, service, "/a")?.text == expected)
        })?;
    }
    let reply = cluster.proxy(1, "wrong", "/")?;
    ensure!(reply.status == 502, "a certificate for another name gives {reply}");
    Ok(())
}
