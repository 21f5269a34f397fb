//! The files of a new cluster, which also gets a context.

use std::path::Path;

use anyhow::{Context, ensure};
use api::description::{Description, Http};
use api::folder::Folder;
use api::{keys, master_key, trust};
use hostkit::script;
use launcher::creation;
use launcher::secrets::{master, token};
use remote::access::Access;
use remote::contexts;

use super::{NextSteps, Plan, Request};

/// Writes the files of a new cluster. `selected` is the folder of the cluster of `--name`.
pub(crate) fn found(selected: &Folder, request: &Request) -> anyhow::Result<()> {
    let next_steps = |plan: &Plan<'_>| NextSteps {
        status: plan.state.command(&format!("--context {} status --wait", plan.cluster.name)),
        with_secrets: format!(
            "Keep a copy of {}: backups and new nodes need it.",
            script::explicit_word(&request.folder.join(master::FILE))
        ),
    };
    super::export(request, next_steps, |folder| {
        ensure!(
            super::entries(folder)?.is_empty(),
            "{} is not empty; name a new folder, or add nodes to a running cluster with --context NAME",
            folder.display()
        );
        let mut plan = plan(selected, folder, request)?;
        // The founders have their keys already.
        plan.write(folder, &|_| Ok(()))?;
        let key = plan.key.as_ref().filter(|_| plan.is_locked);
        let ca = key.map(|key| trust::to_pem(&trust::first_anchors(key)));
        plan.save_context(Access {
            cluster: Some(plan.cluster.id.clone()),
            ca,
            is_unfounded: true,
            ..Access::default()
        })?;
        Ok(plan)
    })
}

/// Creates the secrets of the cluster in `folder`. It is named like its folder, unless it is given a name.
fn plan<'a>(selected: &'a Folder, folder: &Path, request: &'a Request) -> anyhow::Result<Plan<'a>> {
    let state = selected.state_dir();
    let like_folder =
        folder.file_name().and_then(|it| Folder::within(state, folder, it.to_str()?).ok());
    let named = like_folder
        .as_ref()
        .filter(|_| selected.name() == script::DEFAULT_CLUSTER)
        .unwrap_or(selected);
    contexts::check_vacant(state, named.name(), None)?;
    let addresses = &request.machines.addresses;
    let founders = creation::check_nodes(addresses.len().try_into().unwrap_or(u16::MAX))
        .map_err(anyhow::Error::msg)?;
    let cluster = Description {
        id: creation::random_id()?,
        next_node: 1,
        has_keys: creation::has_ledger(request.options.services.unwrap_or_default(), founders)?,
        http: Http::Token,
        ..Description::example(named.name())
    };
    if cluster.has_keys {
        keys::make(folder, &cluster.id, founders)?;
    }
    token::ensure(folder)?;
    let members = (1..).zip(addresses.iter().map(|it| it.host.clone())).collect();
    let token = token::read(folder).context("the token cannot be read")?;
    if let Some(path) = &request.machines.key {
        master::install(folder, &master_key::read(path)?)?;
    }
    let is_locked = !request.machines.is_open && request.options.is_secure != Some(false);
    let key = Some(master::ensure(folder)?);
    Ok(Plan { state, request, cluster, token, key, is_locked, members, nodes: Vec::new() })
}
