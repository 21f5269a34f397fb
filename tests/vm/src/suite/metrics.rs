//! The metrics page and the manual's files for Prometheus, checked by Prometheus's own tool.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, TIMEOUT, program, wait};

use super::{World, require};

/// The folder with the scrape configuration, the alert rules and their unit tests.
const EXAMPLES: &str = "docs/examples/prometheus";
/// The arguments with which `openssl` writes a certificate and its key for `coterie certificate set`.
const MAKE_CERTIFICATE: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20 \
    -subj /CN=own -addext subjectAltName=DNS:own.test -addext basicConstraints=CA:false \
    -keyout own.key -out own.pem";

/// `promtool check metrics` accepts the page of a node that has served a request. The example files are
/// valid, the alert rules pass their unit tests, and a node has every metric that the rules name.
pub fn promtool(world: &mut World) -> Result<()> {
    require(
        run(&["--version"], "")?,
        "promtool, which is neither installed nor available as a package",
    )?;
    let cluster = world.boot(&["--nodes", "1"])?;
    cluster.write(1, "x", "1")?;
    let (_, page) = cluster.page(1, "/metrics")?;
    ensure!(run(&["check", "metrics"], &page)?, "promtool finds fault with /metrics");

    // The configuration expects the files of its user in a folder beside it.
    let folder = world.folder.display().to_string();
    let user_folder = format!("{folder}/coterie-prometheus");
    cluster.run(&["user", "add", "prometheus", "--allow", "metrics", "--output", &user_folder])?;
    check_examples(&folder)?;
    check_metrics_of_rules(&cluster, &folder)
}

/// Copies the example files into a folder that has the user's files, and lets promtool check them there.
fn check_examples(folder: &str) -> Result<()> {
    for (command, subject, name) in [
        ("check", "rules", "alerts.yml"),
        ("check", "config", "prometheus.yml"),
        ("test", "rules", "alerts_test.yml"),
    ] {
        let copy = format!("{folder}/{name}");
        fs::copy(format!("{EXAMPLES}/{name}"), &copy)?;
        ensure!(run(&[command, subject, &copy], "")?, "promtool finds fault with {name}");
    }
    Ok(())
}

/// Checks that node 1 has a sample of every metric that the alert rules name. Writes a certificate and its
/// key into `folder`.
fn check_metrics_of_rules(cluster: &Cluster, folder: &str) -> Result<()> {
    // Some metrics only exist once backups, the mesh, the scheduler and a certificate of the owner are in
    // use.
    cluster.run(&["backup", &format!("{folder}/backup"), "--force"])?;
    cluster.mesh(1).register("shop", "a", cluster.spare_port(1))?;
    cluster.http(1).call("PUT", "/v1/groups/shop", "{}")?;
    let mut openssl = Command::new("openssl");
    program::run(openssl.args(MAKE_CERTIFICATE.split_whitespace()).current_dir(folder))?;
    let certificate = format!("{folder}/own.pem");
    let key = format!("{folder}/own.key");
    cluster.run(&["certificate", "set", "own", &certificate, &key])?;

    let rules = fs::read_to_string(format!("{EXAMPLES}/alerts.yml"))?;
    let words = rules.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let names: Vec<&str> = words.filter(|word| word.starts_with("coterie_")).collect();
    ensure!(!names.is_empty(), "the alert rules name no metric");
    wait::retry("the node has every metric of the alert rules", TIMEOUT, || {
        let (_, page) = cluster.page(1, "/metrics")?;
        for name in &names {
            let has_sample = page.lines().any(|line| line.split(['{', ' ']).next() == Some(*name));
            ensure!(has_sample, "the node has no metric {name}");
        }
        Ok(())
    })
}

/// Runs promtool. Returns whether it succeeds.
fn run(words: &[&str], input: &str) -> Result<bool> {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/promtool");
    let mut child = Command::new(program).args(words).stdin(Stdio::piped()).spawn()?;
    child.stdin.take().context("its input")?.write_all(input.as_bytes())?;
    Ok(child.wait()?.success())
}
