//! `doctor`: checks a cluster and its host, and names the commands that fix what is wrong.

mod machines;
mod resources;

use std::io::Write;
use std::process::ExitCode;

use api::folder::Folder;
use hostkit::script::{self, as_root};
use launcher::{Local, state};
use nix::unistd::{Uid, User};
use operations::Target;
use operations::diagnosis::{self, Finding, Status};
use serde_json::json;

/// Results, each with the name of its check.
type Findings = Vec<(&'static str, Finding)>;

/// Checks the host of a cluster if that is this computer, and the cluster if it runs. Fails if it cannot
/// serve.
///
/// # Errors
/// If the cluster's description is damaged, no node of a remote cluster answers, or the results cannot be
/// printed.
pub(crate) fn run(target: &Target, is_json: bool) -> anyhow::Result<ExitCode> {
    let (mut findings, mut start) = (Findings::new(), None);
    // Only a cluster whose hypervisor is here has a folder.
    if let Ok(folder) = target.folder() {
        let is_running;
        (findings, is_running) = check_host(folder)?;
        start = (!is_running).then(|| folder.command("up"));
    }
    if start.is_none() {
        findings.extend(diagnosis::examine(&*target.open()?));
    }
    let is_ready = findings.iter().all(|(_, finding)| finding.status != Status::Error);
    let mut out = std::io::stdout();
    if is_json {
        let checks = Vec::from_iter(findings.iter().map(|(name, finding)| {
            let mut check = json!(finding);
            check["name"] = json!(name);
            check
        }));
        writeln!(out, "{}", json!({ "ready": is_ready, "checks": checks }))?;
    } else {
        findings
            .iter()
            .try_for_each(|(name, finding)| write!(out, "{}", to_text(name, finding)))?;
        match (is_ready, start) {
            (true, Some(up)) => writeln!(out, "\nReady for '{up}'.")?,
            (true, None) => writeln!(out, "\nThe cluster serves.")?,
            (false, _) => writeln!(out, "\nThe cluster cannot run until the errors are fixed.")?,
        }
    }
    Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Checks the host for this cluster, or for a new one with the default options. Also returns whether a node
/// of the cluster is running.
fn check_host(folder: &Folder) -> anyhow::Result<(Findings, bool)> {
    let qemu = machines::qemu();
    let permissions = resources::permissions(folder);
    let known = match state::load(folder) {
        Err(_) if permissions.status == Status::Error => None,
        loaded => loaded?,
    };
    let kvm = machines::kvm(
        folder.state_dir(),
        qemu.status == Status::Ok && permissions.status == Status::Ok,
    );
    let findings = vec![
        ("qemu", qemu),
        ("kvm", kvm),
        ("permissions", permissions),
        ("ports", resources::ports(folder, known.as_ref())),
        ("disk", resources::disk(folder, known.as_ref())),
    ];
    let cluster = known.map(|description| Local::new(folder.clone(), description));
    Ok((findings, cluster.is_some_and(|it| it.nodes().any(|node| it.is_running(node)))))
}

fn to_text(name: &str, finding: &Finding) -> String {
    let status = format!("{:?}", finding.status).to_lowercase();
    let fix = finding.fix.as_ref().map(|fix| format!("{:22}fix: {fix}\n", ""));
    format!("{status:9}{name:13}{}\n{}", finding.detail, fix.unwrap_or_default())
}

/// The user's name, or else the number, as a word of a command line.
fn user() -> String {
    let user = User::from_uid(Uid::effective()).ok().flatten();
    user.map_or_else(|| Uid::effective().to_string(), |user| script::escaped(&user.name))
}
