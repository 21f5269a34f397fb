//! The commands of the guides for operators, on a locked cluster, from a computer that has only the folder of
//! the export. Recovery, credentials and settings have their own tests.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::NODES;
use harness::{program, wait};
use runner::needs::SERVER;

use super::World;
use super::guest::BOOTS_WITHIN;
use super::lone::IMAGE;
use super::recovery::{await_status, in_production, run};
use super::routed::start;
use super::site::Site;

/// The commands that refuse a remote cluster.
const NEED_HYPERVISOR: [&str; 9] =
    ["up", "down", "add", "start", "stop", "kill", "pause", "resume", "shell"];

/// Commands that succeed, and something that they print.
const STEPS: &[(&str, &str)] = &[
    ("status --check", "healthy"),
    ("doctor", "The cluster serves"),
    ("logs 3", "the address is"),
    ("sh 3 'raft status'", "term"),
    ("sh 1 'raft formats'", "enabled"),
    ("sh 1 'security status'", "locked"),
    ("sh 1 'security refusals'", "reason"),
    ("settings", "network"),
    ("user add prometheus --allow metrics", "created user"),
    ("user set shop --keys shop:* --read-keys prices:*", "changed the rights"),
    ("user add deployer --allow containers", "coterie-deployer"),
    ("user list", "prometheus"),
    ("user remove prometheus", "removed user"),
    ("user renew shop --output shop-new", "renewed user"),
    ("secure --undo", "no longer need"),
    ("secure --force", "clients now need TLS"),
    ("host-name set db.example.com", "set host name"),
    ("host-name remove db.example.com", "removed"),
    ("secret set db password.txt", "set secret"),
    ("run server.wasm --name shop --user shop --secret db", "is running"),
    ("restart shop", "is running"),
    ("ps", "shop"),
    ("logs shop", "restarted on request"),
    ("get", "shop"),
    ("audit-trail", "set secret db"),
    ("identity billing", "spiffe://"),
    ("backup prod.backup", "wrote and verified"),
    ("token retire", "only one token"),
    ("key", "the master key is"),
    ("key public", "age1"),
    ("ca rotate", "a new authority"),
    ("ca retire", "is retired"),
    ("upgrade --image coterie-node", "already run"),
    ("reboot 2", "restarted node 2"),
    ("drain 3", "drained"),
];

/// Commands that fail, and something that they print.
const MISTAKES: &[(&str, &str)] = &[
    ("up", "needs the hypervisor"),
    ("add", "needs the hypervisor"),
    ("stop 1", "needs the hypervisor"),
    ("restore prod.backup", "--in-place"),
    ("upgrade --rollback", "no upgrade to roll back"),
    ("user add shop --keys * --output again", "already"),
    ("logs 9", "has nodes 1, 2, 3"),
    ("remove 9", "has nodes 1, 2, 3"),
    ("run server.wasm --name other --secret unknown", "secret"),
    ("settings set memory=256", "one of the names"),
];

/// Day-to-day commands, common mistakes, maintenance, and the replacement of a node.
pub fn from_second_computer(world: &mut World) -> Result<()> {
    let mut site = in_production(world)?;
    move_to_second_computer(&site)?;
    for (steps, is_success) in [(STEPS, true), (MISTAKES, false)] {
        for (line, text) in steps {
            run(&site, &format!("--context prod {line}"), is_success, text)?;
        }
    }
    try_as_advised(&site, "reader --read-keys shop:*", "shop:key")?;
    try_as_advised(&site, "scraper --allow metrics", "coterie_raft_term")?;
    // The first long answer of a node is lost, because the path has a smaller MTU than its card.
    wait::retry("all nodes answer", BOOTS_WITHIN, || {
        ensure!(
            !run(&site, "--context prod trace", true, "TRACE")?.contains("missing"),
            "some do not"
        );
        Ok(())
    })?;
    run(&site, "--context prod sh 3 poweroff", true, "")?;
    await_status(&site, "prod", "healthy", 2)?;
    run(&site, "--context prod doctor", true, "start it at the hypervisor")?;
    start(&mut site, 3)?;
    run(&site, "--context prod status --wait", true, "")?;
    run(&site, "--context prod drain 3 --undo", true, "takes replicas")?;
    replace_lost_node(&mut site)
}

fn move_to_second_computer(site: &Site) -> Result<()> {
    fs::remove_dir_all(site.path("owner"))?;
    for node in NODES {
        fs::remove_dir_all(site.path(&format!("prod/node-{node}")))?;
    }
    fs::write(site.path("password.txt"), "secret")?;
    fs::copy(SERVER, site.path("server.wasm"))?;
    fs::copy(IMAGE, site.path("coterie-node"))?;
    let add =
        format!("context add prod --endpoint {} --token-file prod/http-token", site.address(2));
    run(site, &add, false, "--ca-file")?;
    run(site, &format!("{add} --key prod/keys/master"), true, "added context").map(drop)
}

/// Runs the lines that `user add` suggests. They must print this text.
fn try_as_advised(site: &Site, user: &str, text: &str) -> Result<()> {
    let printed = run(site, &format!("--context prod user add {user}"), true, "Try: ")?;
    let (_, lines) = printed.split_once("Try: ").context("no advice")?;
    let mut shell = Command::new("sh");
    shell.args(["-ec", lines]).current_dir(&site.folder).env("no_proxy", "*");
    let answers = site.on_laptop(|| program::run(&mut shell))?;
    ensure!(answers.contains(text) && !answers.contains("NOPERM"), "{answers}");
    Ok(())
}

fn replace_lost_node(site: &mut Site) -> Result<()> {
    site.guests.remove(&2);
    let export = format!("export cloud prod --node {} --image coterie-node", site.address(4));
    run(site, &format!("--context prod {export}"), true, "node-4")?;
    site.install(4, "prod", 4)?;
    start(site, 4)?;
    await_status(site, "prod", "healthy", 3)?;
    run(site, "--context prod remove 2", true, "removed node 2")?;
    run(site, "--context prod status --check", true, "")?;
    run(site, "--context prod sh 4 'ledger append last'", true, "").map(drop)
}

/// Checks that what a command has printed fits a remote cluster. `tool` is how the command was called.
pub(super) fn check_output(printed: &str, tool: &str) -> Result<()> {
    for local in ["127.0.0.1", "localhost", ":7101", ":8101", ".local/state", "'coterie "] {
        ensure!(!printed.contains(local), "it has printed {local}");
    }
    for hint in printed.split(tool).skip(1) {
        let hint = hint.split(['\'', '\n']).next().unwrap_or_default();
        let mut words = hint.split_whitespace();
        let mut has_cluster = false;
        let command = loop {
            match words.next() {
                Some(option) if option.starts_with("--") && option != "--help" => {
                    has_cluster |= matches!(option, "--context" | "--endpoint");
                    words.next();
                }
                word => break word.unwrap_or_default(),
            }
        };
        let needs_cluster =
            !matches!(command, "--help" | "context" | "export" | "audit" | "backup" | "restore");
        ensure!(has_cluster || !needs_cluster, "the advice '{hint}' is for another cluster");
        ensure!(!NEED_HYPERVISOR.contains(&command), "the advice '{hint}' needs the hypervisor");
    }
    Ok(())
}
