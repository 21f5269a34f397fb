//! `run`: uploads a program, creates or updates its container, and waits until that runs.

use std::io::{Write, stdout};
use std::time::Duration;

use anyhow::Context;
use crypto::Digest;
use launcher::cluster::api::{Answer, Nodes};
use launcher::cluster::launch::Progress;
use launcher::cluster::state::Folder;
use launcher::cluster::{client, enter};
use launcher::script;
use serde_json::json;

use super::specification::Run;
use super::{REPLY_TIMEOUT, document, image, show_dry_run};
use crate::mesh::link;

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A program without a listener has no other way to show that it works.
const WATCH_FOR: Duration = Duration::from_millis(250);
/// How long a container may stay without room. After the first upload, nodes may still be joining.
const BLOCKED_MAX: Duration = Duration::from_millis(500);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than an update takes to be rolled back.
const STALL_MAX: Duration = Duration::from_secs(90);

pub(super) fn run(folder: &Folder, run: &Run) -> anyhow::Result<()> {
    let (name, file) = (&run.name()?, &run.file);
    let description = &enter(folder)?;
    let image = image::build(file, run.files.as_deref())?;
    let nodes = &mut Nodes::find(description)?;
    if run.is_dry_run {
        let path = format!("/v1/containers/{name}?dry_run=true&image_bytes={}", image.len());
        let body = run.specification(format!("{name}@sha256:{}", Digest::of(&image))).to_string();
        return show_dry_run(&document(nodes.ask(&path, Some(&body))?)?, run.is_json);
    }
    let digest = upload(nodes, &image, name).with_context(|| match &run.files {
        Some(files) => format!("{} with the files in {}", file.display(), files.display()),
        None => file.display().to_string(),
    })?;
    let body = run.specification(format!("{name}@{digest}")).to_string();
    let answer = document(nodes.ask(&format!("/v1/containers/{name}"), Some(&body))?)?;
    let show = |state: &str, link: Option<String>, text: &str| {
        let json = json!({ "name": name, "state": state, "link": link }).to_string();
        let text = if run.is_json { json } else { format!("container '{name}' {text}") };
        Ok(writeln!(stdout(), "{text}")?)
    };
    if run.replicas == Some(0) {
        return show("stopped", None, "has no replicas");
    }
    let (update, has_port) = (answer["revision"].as_u64(), !run.no_port);
    if wait(nodes, name, update)? && has_port {
        // The node that is suggested is one that knows an instance.
        nodes.prefer_first();
        wait_for_instance(nodes, name)?;
    } else {
        std::thread::sleep(WATCH_FOR);
    }
    // It may have failed right after its start.
    if !(wait(nodes, name, update)? && has_port) {
        return show("started", None, &format!("has started\n\nTry: {}", logs_of(name)));
    }
    let Some(port) = nodes.mesh_port(description).filter(|_| speaks_http(nodes, name)) else {
        return show("running", None, &format!("is running\n\nTry: {}", logs_of(name)));
    };
    // Not every program resolves the name in the link.
    let (link, curl) = (link(name, port, "/"), format!("curl -H 'Host: {name}' 127.0.0.1:{port}/"));
    show("running", Some(link.clone()), &format!("is running\n\nOpen: {link}\nTry: {curl}"))
}

/// It does, unless its service was given another protocol.
fn speaks_http(nodes: &mut Nodes, name: &str) -> bool {
    let service = nodes.ask(&format!("/v1/mesh/services/{name}"), None);
    !matches!(service, Ok(Answer::Document(it)) if it["policy"]["protocol"] != "http")
}

/// Returns the digest of the image.
fn upload(nodes: &mut Nodes, image: &[u8], name: &str) -> anyhow::Result<String> {
    if image.len() > 1 << 20 {
        eprintln!("uploading {} KiB", image.len() >> 10);
    }
    let url = |port| format!("http://127.0.0.1:{port}/v1/images/{name}");
    let request =
        |port| client::status_and_text(client::agent(REPLY_TIMEOUT).put(url(port)).send(image));
    let answer = document(nodes.send(request)?)?;
    Ok(answer["digest"].as_str().context("the node has named no digest")?.into())
}

/// Waits until all replicas have started, or the update to this revision is over. Returns whether any runs.
fn wait(nodes: &mut Nodes, name: &str, update: Option<u64>) -> anyhow::Result<bool> {
    let (mut progress, mut last_change) = (Progress::new(), (0, Duration::ZERO));
    loop {
        let status = document(nodes.ask(&format!("/v1/containers/{name}/status"), None)?)?;
        let container = &status["containers"][0];
        let replicas = status["replicas"].as_array().into_iter().flatten();
        let current: Vec<_> =
            replicas.filter(|it| it["revision"] == container["revision"]).collect();
        let count = |phases: &[&str]| {
            current.iter().filter(|it| phases.iter().any(|phase| it["phase"] == *phase)).count()
        };
        let (running, wanted) =
            (count(&["running", "healthy"]), container["wanted"].as_u64().unwrap_or(0) as usize);
        let exits = || current.iter().filter_map(|it| it["last_exit"].as_str());
        let problem = container["problem"].as_str().unwrap_or("it makes no progress");
        if update.is_some_and(|revision| container["revision"] != revision) {
            anyhow::bail!("{problem}");
        }
        let started = running + count(&["succeeded", "backing_off"]);
        if container["condition"] != "updating" {
            if let Some(exit) =
                exits().find(|exit| !exit.ends_with("code 0")).filter(|_| running < wanted)
            {
                anyhow::bail!("the program has {exit}; see '{}'", logs_of(name));
            }
            if started >= wanted {
                return Ok(running > 0 && exits().next().is_none());
            }
        }
        if started != last_change.0 {
            last_change = (started, progress.elapsed());
        }
        let stall = progress.elapsed() - last_change.1;
        let is_pending = container["problem"].is_string() && current.len() < wanted;
        let blockage =
            if is_pending && stall >= BLOCKED_MAX { blockage(nodes, name)? } else { None };
        // An update is rolled back in the end, unless room appears.
        anyhow::ensure!(
            stall < STALL_MAX && (blockage.is_none() || update.is_some()),
            "{started} of {wanted} replicas have started: {problem}; the others wait (see '{}'){}",
            script::on_this_cluster("ps"),
            blockage.as_ref().map(|prospect| format!("\n{prospect}")).unwrap_or_default()
        );
        let cause = blockage.map(|_| format!(": {problem}")).unwrap_or_default();
        progress.show(&format!("{started} of {wanted} replicas have started{cause}"));
        pause(&progress);
    }
}

/// What the next replica waits for, unless the scheduler is making room for it.
fn blockage(nodes: &mut Nodes, name: &str) -> anyhow::Result<Option<String>> {
    let report = document(nodes.ask(&format!("/v1/containers/{name}/explain"), None)?)?;
    Ok(report["prospect"].as_str().filter(|_| report["blocked"] == true).map(String::from))
}

/// A replica gets requests once it has passed its check. One that never does shows in `ps`.
fn wait_for_instance(nodes: &mut Nodes, name: &str) -> anyhow::Result<()> {
    let progress = Progress::new();
    while progress.elapsed() < HEALTH_TIMEOUT {
        if let Answer::Document(health) = nodes.ask(&format!("/v1/mesh/health/{name}"), None)?
            && health["instances"][0].is_object()
        {
            return Ok(());
        }
        pause(&progress);
    }
    eprintln!("no replica is healthy yet; see '{}'", logs_of(name));
    Ok(())
}

/// Most waits are short, and long ones should not keep the nodes busy.
fn pause(progress: &Progress) {
    std::thread::sleep((progress.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
}

fn logs_of(name: &str) -> String {
    script::on_this_cluster(&format!("logs {name}"))
}
