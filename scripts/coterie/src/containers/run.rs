//! `run`, `restart`, `scale` and `rollback`: change one container, and wait until it runs.

use std::io::{Write, stdout};
use std::num::NonZeroU32;

use anyhow::Context;
use api::transport::Reply;
use api::{Answer, Cluster, Nodes, document};
use hostkit::program::UsageError;
use operations::Target;
use operations::containers::show_dry_run;
use sched::Name;
use sched::spec::{ImageReference, Specification};
use serde_json::{Value, json};

use super::catalog::{self, Catalog};
use super::image::Image;
use super::options::{Run, name_options};
use super::rollout::{Restart, Rollout, State};
use super::source::Source;
use super::status::Status;
use super::{REPLY_TIMEOUT, Replica, TOO_FEW_NODES, fit, logs, needs, settings};
use crate::browser::{link, local_port};

/// The container of a command.
struct Container<'a> {
    cluster: &'a dyn Cluster,
    nodes: Nodes<'a>,
    name: Name,
}

pub(super) fn run(target: &Target, run: &Run) -> anyhow::Result<()> {
    let source = Source::find(&run.program)?;
    let name = run.name.clone().or_else(|| source.name()).ok_or_else(|| {
        UsageError(format!("'{}' cannot name a container; add --name NAME", run.program.display()))
    })?;
    if run.files.is_some() && matches!(source, Source::Uploaded(_)) {
        return Err(UsageError("--files needs a program, not an uploaded image".into()).into());
    }
    let wanted = settings::parse(&run.specification(name.clone())).map_err(anyhow::Error::new);
    wanted
        .and_then(|it| Container::find(&*target.open()?, &name)?.run(run, &source, it))
        .map_err(name_options)
}

pub(super) fn restart(target: &Target, replica: &Replica, is_json: bool) -> anyhow::Result<()> {
    let Replica { name, number } = replica;
    let cluster = &*target.open()?;
    let mut container = Container::find(cluster, name)?;
    let (status, settings) = container.existing()?;
    let mut rollout = Rollout::new(name, &settings.template, &container.restart(*number)?);
    rollout.is_scheduled = false;
    let replica = number.map(|number| format!("{name}/{number}"));
    // One that still waits for its image does not count this as a restart.
    let replica = replica.filter(|it| !status.has_phase(it, &["starting"]));
    rollout.restarted =
        replica.and_then(|replica| Some(Restart { before: status.restarts(&replica)?, replica }));
    container.conclude(rollout, is_json.then(|| json!({})))
}

pub(super) fn scale(target: &Target, name: &str, count: u16, is_json: bool) -> anyhow::Result<()> {
    let cluster = &*target.open()?;
    let mut container = Container::find(cluster, name)?;
    let (_, old) = container.existing()?;
    let mut new = old.clone();
    let body = json!({ "replicas": count }).to_string();
    new.policy.replicas = count;
    let answer = document(container.nodes.send(|port| {
        let url = format!("http://{port}/v1/containers/{name}/scale");
        Reply::read(cluster.agent(REPLY_TIMEOUT).post(url).send(&body))
    })?)?;
    let report = show_change(name, Some(&old), &new, is_json)?;
    container.conclude(Rollout::new(name, &new.template, &answer), report)
}

pub(super) fn roll_back(
    target: &Target,
    name: &str,
    revision: Option<NonZeroU32>,
    is_json: bool,
) -> anyhow::Result<()> {
    let cluster = &*target.open()?;
    let mut container = Container::find(cluster, name)?;
    let (_, old) = container.existing()?;
    let mut path = format!("/v1/containers/{name}/rollback");
    path.extend(revision.map(|revision| format!("?revision={revision}")));
    // A second request would undo the first.
    let answer = super::post_once(&container.nodes, &path, REPLY_TIMEOUT).map_err(|error| {
        anyhow::anyhow!("{error:#}; see '{}'", cluster.command(&format!("history {name}")))
    })?;
    let (_, new) = container.existing()?;
    let report = show_change(name, Some(&old), &new, is_json)?;
    container.conclude(Rollout::new(name, &new.template, &answer), report)
}

/// The dry run of a container whose image is not uploaded yet.
fn forecast(
    image: &Image,
    nodes: &mut Nodes<'_>,
    name: &str,
    wanted: &Specification,
) -> anyhow::Result<Value> {
    let (body, translated_bytes) = (settings::shortest(wanted).to_string(), image.validate()?);
    match image.suppose(nodes, name, &body, Some(translated_bytes))? {
        Answer::Refused(refusal) if refusal.starts_with(TOO_FEW_NODES) => {
            fit::require(nodes, wanted, image, translated_bytes)?;
            eprintln!(
                "note: no placement was tried, because nodes only report their resources once the \
                 cluster has an image"
            );
            // Without an image, there cannot be a container of that name.
            Ok(json!({ "result": "created", "steps": [], "problems": [] }))
        }
        answer => document(answer),
    }
}

/// Prints what changes, or returns the beginning of the JSON.
fn show_change(
    name: &str,
    old: Option<&Specification>,
    new: &Specification,
    is_json: bool,
) -> anyhow::Result<Option<Value>> {
    let change = settings::change(name, old, new);
    if let Some(change) = change.as_ref().filter(|_| old.is_some() && !is_json) {
        write!(stdout(), "{change}")?;
    }
    Ok(is_json.then(|| json!({ "changes": change.as_slice() })))
}

impl<'a> Container<'a> {
    fn find(cluster: &'a dyn Cluster, name: &str) -> anyhow::Result<Container<'a>> {
        let name = name.parse().map_err(anyhow::Error::msg)?;
        Ok(Container { nodes: Nodes::find(cluster)?, cluster, name })
    }

    fn fetch(&mut self) -> anyhow::Result<Option<(Status, Specification)>> {
        let nodes = &mut self.nodes;
        let name = self.name.as_str();
        let Some(status) = Status::fetch(nodes, name)? else { return Ok(None) };
        Ok(settings::fetch(nodes, name)?.map(|settings| (status, settings)))
    }

    fn existing(&mut self) -> anyhow::Result<(Status, Specification)> {
        let ps = self.cluster.command("ps");
        self.fetch()?.with_context(|| format!("no container '{}'; see '{ps}'", self.name))
    }

    fn run(&mut self, run: &Run, source: &Source, mut wanted: Specification) -> anyhow::Result<()> {
        let image = self.resolve(run, source, &mut wanted)?;
        if needs::has_cpu_limits(&mut self.nodes)? {
            needs::lift_cpu_limit(&mut wanted.template, run.given());
        }
        if let Some(warning) = needs::cpu_warning(self.name.as_str(), &wanted.template) {
            eprintln!("{warning}");
        }
        if let Some(image) = image.as_ref().filter(|_| !run.is_dry_run) {
            fit::check(&mut self.nodes, &self.name, &wanted, image)?;
            image.upload(&mut self.nodes, &self.name)?;
        }
        let (status, old) = self.fetch()?.unzip();
        let name = &self.name.to_string();
        let path = format!("/v1/containers/{name}?dry_run={}", run.is_dry_run);
        let body = settings::shortest(&wanted).to_string();
        let mut answer = match image.filter(|_| run.is_dry_run) {
            Some(image) => forecast(&image, &mut self.nodes, name, &wanted)?,
            None => document(self.nodes.ask(&path, Some(&body))?)?,
        };
        let report = show_change(name, old.as_ref(), &wanted, run.is_json)?;
        if run.is_dry_run {
            answer["changes"] = report.unwrap_or_default()["changes"].take();
            return show_dry_run(self.cluster, &answer, run.is_json);
        }
        let had_or_has_schedule =
            old.iter().chain([&wanted]).any(|it| it.template.schedule.is_some());
        if let Some(before) =
            status.filter(|_| answer["revision"].is_null() && !had_or_has_schedule)
        {
            for number in before.reruns(wanted.policy.replicas.into()) {
                answer = self.restart(number)?;
            }
        }
        self.conclude(Rollout::new(name, &wanted.template, &answer), report)
    }

    /// Fills in the digest and what follows from the image. Returns the image if the cluster lacks it.
    fn resolve(
        &mut self,
        run: &Run,
        source: &Source,
        wanted: &mut Specification,
    ) -> anyhow::Result<Option<Image>> {
        let catalog = Catalog::fetch(&mut self.nodes)?;
        match source {
            Source::New(origin) => {
                let image = Image::build(origin, run.files.as_deref())?;
                settings::inherit(wanted, &image.start)?;
                needs::derive(&mut wanted.template, run.given(), &mut |at| {
                    Ok(needs::header_at(&image.bytes, at))
                })?;
                let name = Some(self.name.clone());
                let digest = image.digest;
                wanted.image = ImageReference::Pinned { name, digest };
                Ok((!catalog.has(&self.name, digest)).then_some(image))
            }
            Source::Uploaded(image) => {
                let entry = catalog.find(image).with_context(|| {
                    format!("no file or image '{image}'; see '{}'", self.cluster.command("images"))
                })?;
                needs::derive(&mut wanted.template, run.given(), &mut |at| {
                    entry.header_at(self.cluster, at)
                })?;
                wanted.image = catalog::pinned(image, entry.digest);
                Ok(None)
            }
        }
    }

    /// Sends the request once, to the node that has just answered, because a job must not run twice.
    fn restart(&mut self, number: Option<u16>) -> anyhow::Result<Value> {
        let mut path = format!("/v1/containers/{}/restart", self.name);
        path.extend(number.map(|number| format!("?replica={number}")));
        super::post_once(&self.nodes, &path, REPLY_TIMEOUT)
    }

    /// Waits, and prints the result: as JSON if there is a report to add it to.
    fn conclude(&mut self, mut rollout: Rollout, report: Option<Value>) -> anyhow::Result<()> {
        let state = rollout.wait(&mut self.nodes)?;
        let name = self.name.as_str();
        let has_link = state == State::Running && speaks_http(&mut self.nodes, name);
        let port = has_link.then(|| self.nodes.mesh_port()).flatten();
        if let Some(mut report) = report {
            report["name"] = json!(name);
            report["state"] = json!(state);
            report["link"] = json!(port.and_then(local_port).map(|port| link(name, port, "/")));
            return Ok(writeln!(stdout(), "{report}")?);
        }
        let text = match (state, port) {
            (State::Stopped, _) => "has no replicas".into(),
            (State::Scheduled, _) => {
                let status =
                    Status::fetch(&mut self.nodes, name)?.context("the container was deleted")?;
                let next = status.container()["next_run_at"].as_str().unwrap_or_default();
                format!(
                    "runs next at {next}\n\nTry it now: {}",
                    self.cluster.command(&format!("restart {name}"))
                )
            }
            (State::Started, _) => {
                format!("has started\n\nTry: {}", logs::command(self.cluster, name))
            }
            (State::Running, None) => {
                format!("is running\n\nTry: {}", logs::command(self.cluster, name))
            }
            // Not every program resolves the name in the link.
            (State::Running, Some(address)) => {
                let open =
                    local_port(address).map(|port| format!("Open: {}\n", link(name, port, "/")));
                format!(
                    "is running\n\n{}Try: curl -H 'Host: {name}' {address}/",
                    open.unwrap_or_default()
                )
            }
        };
        Ok(writeln!(stdout(), "container '{name}' {text}")?)
    }
}

/// Whether a container speaks HTTP, which it does unless its service was given another protocol.
fn speaks_http(nodes: &mut Nodes<'_>, name: &str) -> bool {
    let service = nodes.ask(&format!("/v1/mesh/services/{name}"), None);
    !matches!(service, Ok(Answer::Document(it)) if it["policy"]["protocol"] != "http")
}
