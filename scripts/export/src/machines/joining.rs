//! The files of further nodes for a running cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::description::{NODES_MAX, NUMBER_MAX};
use api::{Cluster, keys, master_key, status};
use backup::MasterKey;
use base::NodeId;
use crypto::{Signature, VerifyingKey};
use hex::FromHex;
use hostkit::file;
use launcher::secrets::master;
use remote::{Remote, access, contexts};
use serde_json::Value;

use super::{NextSteps, Plan, Request, entries};

/// Writes the files of new nodes, and adds their addresses to the cluster's context if it has one.
pub(crate) fn join(running: &Remote, request: &Request) -> anyhow::Result<()> {
    let next_steps = |_: &Plan<'_>| NextSteps {
        status: running.command("status"),
        with_secrets: "Delete them once the machines exist.".into(),
    };
    super::export(request, next_steps, |folder| {
        let mut plan = plan(running, folder, request)?;
        plan.write(folder, &|id| invite(running, id, folder))?;
        // Without a context, the name of a remote cluster is its ID.
        if let Some(known) = contexts::find(plan.state, &plan.cluster.name)? {
            plan.save_context(known)?;
        }
        Ok(plan)
    })
}

/// The numbers of the new nodes follow those of the cluster, and those of the nodes in the folder, which may
/// not have joined yet.
fn plan<'a>(running: &'a Remote, folder: &Path, request: &'a Request) -> anyhow::Result<Plan<'a>> {
    let mut cluster = running.description().clone();
    let token = running.credentials().token.context(access::NO_TOKEN)?;
    // A new node would take any other password for a token that cannot be revoked.
    ensure!(
        api::document(api::ask(running, "/v1/console", None)?)?["is_token"] != false,
        "new nodes need the cluster's token, and not the password of a user; name its file with --token-file"
    );
    let members = running.hosts()?;
    let number =
        |path: PathBuf| path.file_name()?.to_str()?.strip_prefix("node-")?.parse::<u8>().ok();
    let numbers = entries(folder)?.into_iter().filter_map(number);
    cluster.next_node = numbers.map(|it| u16::from(it) + 1).fold(cluster.next_node, u16::max);
    let count = request.machines.addresses.len();
    ensure!(
        cluster.nodes.len() + count <= NODES_MAX.into(),
        "a cluster can have up to {NODES_MAX} nodes"
    );
    ensure!(
        usize::from(cluster.next_node) + count <= usize::from(NUMBER_MAX) + 1,
        "all {NUMBER_MAX} node numbers have been used; numbers are never reused"
    );
    let own = keys::read_public(&keys::public_path(folder)).ok();
    ensure!(
        own.is_none_or(|it| it.cluster.to_string() == cluster.id),
        "{} belongs to another cluster",
        folder.display()
    );
    let reports = Vec::from_iter(status::of(running).into_iter().filter_map(|it| it.raft));
    let is_encrypted = reports.iter().any(|it| it["links"] == "encrypted");
    let key = is_encrypted.then(|| find_key(running, folder, request)).transpose()?;
    let is_locked = is_encrypted && reports.iter().any(|it| it["clients"] == "locked");
    let state = running.folder().state_dir();
    Ok(Plan { state, request, cluster, token, key, is_locked, members, nodes: Vec::new() })
}

/// Finds and checks the master key of the cluster.
fn find_key(running: &Remote, folder: &Path, request: &Request) -> anyhow::Result<MasterKey> {
    // The copy in the folder may be older than that of the context.
    let given = request.machines.key.as_deref();
    let own = || master_key::read(&folder.join(master::FILE)).ok();
    let key = master_key::current(running, given)?.or_else(own).context(
        "new nodes need the cluster's master key; name keys/master of its first export with --key",
    )?;
    master_key::check(running, &key)?;
    Ok(key)
}

/// Makes the keys of a node that joins.
fn invite(running: &Remote, id: u16, folder: &Path) -> anyhow::Result<()> {
    let ask = |founder: NodeId, key: &VerifyingKey| {
        let route = format!("ledger/invitation?node={id}&key={}", hex::encode(key.to_bytes()));
        let answer: Value = remote::machine::post(running, founder.get(), &route, &[]).ok()?;
        FromHex::from_hex(answer["signature"].as_str()?).ok().map(Signature)
    };
    let founders = keys::read_public(&keys::public_path(running.folder().path()))?;
    file::create_private_folder(&folder.join("keys"))?;
    file::replace(&keys::public_path(folder), founders.to_toml().as_bytes(), file::SHARED)?;
    keys::invite_with(folder, &founders, id, &ask).context(
            "too few founders of the ledger are running to invite a node; export into the folder of the \
             first export, which has their keys",
        )
}
