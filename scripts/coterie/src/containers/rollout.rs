//! Waits until the replicas of containers have started, and says why if they do not.

use std::time::Duration;

use anyhow::{Context, bail};
use api::{Nodes, document};
use base::limits::SCHED_DURATION_MAX_MS;
use hostkit::progress::Progress;
use sched::spec::Specification;
use serde_json::Value;

use super::logs;
use super::status::Status;

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A program without a listener has no other way to show that it works.
const WATCH_FOR: Duration = Duration::from_millis(250);
/// How long a container may stay without room. After the first upload, nodes may still be joining.
const BLOCKED_MAX: Duration = Duration::from_millis(500);
/// Long enough to fetch and translate the largest image without KVM.
const STALL_MAX: Duration = Duration::from_secs(600);
/// The nodes end updates and drains by themselves, at the latest after this time.
pub(super) const DEADLINE_MAX: Duration = Duration::from_millis(SCHED_DURATION_MAX_MS as u64);

/// How a container is doing once it has started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// The container has no replicas.
    Stopped,
    /// The container has ended, or does not serve.
    Started,
    /// The container serves.
    Running,
    /// The container waits for the times of its schedule.
    Scheduled,
}

enum Step {
    Done(State),
    Waiting(String),
}

/// What a container has to show before routes change, or others are deleted.
pub(super) struct Proof {
    is_routed: bool,
    has_check: bool,
    within: Duration,
    /// When all its replicas had started for the first time.
    since: Option<Duration>,
}

impl Proof {
    /// `routed` are the services that routes name.
    pub(super) fn new(name: &str, container: &Specification, routed: &[&str]) -> Proof {
        let is_routed =
            container.template.ports.iter().enumerate().any(|(index, port)| match index {
                0 => routed.contains(&name),
                _ => routed.contains(&format!("{name}-{port}").as_str()),
            });
        let within = Duration::from_millis(container.policy.deadline_ms.into());
        Proof { is_routed, has_check: container.template.check.is_some(), within, since: None }
    }

    pub(super) fn must_serve(&self) -> bool {
        self.is_routed || self.has_check
    }

    /// For a container whose replicas have all started. Fails if it is too late.
    fn is_given(
        &mut self,
        status: &Status,
        has_instance: bool,
        now: Duration,
    ) -> anyhow::Result<bool> {
        let works = status.count(&["healthy"]) > 0 && (has_instance || !self.must_serve());
        let is_job = !self.is_routed && !status.keeps_running();
        if works || is_job {
            return Ok(true);
        }
        anyhow::ensure!(
            status.count(&["succeeded"]) < status.wanted(),
            "a route names it, but it has ended"
        );
        let age = now - *self.since.get_or_insert(now);
        anyhow::ensure!(
            age < self.within,
            "no replica serves after {:?} (update.deadline_ms)",
            self.within
        );
        Ok(false)
    }
}

/// A restart that was asked for.
pub(super) struct Restart {
    pub(super) replica: String,
    /// How often the replica had restarted until then.
    pub(super) before: u64,
}

/// A change of one container that is under way.
pub(super) struct Rollout {
    pub(super) name: String,
    /// The revision of the container's update.
    revision: Option<u64>,
    is_new: bool,
    /// Whether it starts only at the times of a schedule, so that there is nothing to wait for.
    pub(super) is_scheduled: bool,
    /// The replica that is to start again.
    pub(super) restarted: Option<Restart>,
    /// Without one, it is enough that its replicas start.
    pub(super) proof: Option<Proof>,
    /// How long it may take to listen, if it has a port.
    listens_within: Option<Duration>,
    /// The number of replicas that have started.
    started: usize,
    /// When `started` has last changed.
    started_since: Duration,
    has_shown_log: bool,
}

impl Rollout {
    /// `answer` is that of the node to the change.
    pub(super) fn new(name: &str, template: &sched::spec::Template, answer: &Value) -> Rollout {
        // Programs with more memory have a runtime that takes longer to start.
        let seconds = (3 * (template.resources.memory_bytes >> 20)).clamp(3, 30);
        Rollout {
            name: name.into(),
            revision: answer["revision"].as_u64(),
            is_new: answer["result"] == "created",
            is_scheduled: template.schedule.is_some(),
            restarted: None,
            proof: None,
            listens_within: (!template.ports.is_empty()).then(|| Duration::from_secs(seconds)),
            started: 0,
            started_since: Duration::ZERO,
            has_shown_log: false,
        }
    }

    pub(super) fn wait(&mut self, nodes: &mut Nodes<'_>) -> anyhow::Result<State> {
        let mut progress = Progress::new();
        loop {
            match self.poll(nodes, progress.elapsed())? {
                Step::Done(state) => return Ok(state),
                Step::Waiting(text) => progress.show(&text),
            }
            pause(&progress);
        }
    }

    fn poll(&mut self, nodes: &mut Nodes<'_>, now: Duration) -> anyhow::Result<Step> {
        if self.is_scheduled {
            return Ok(Step::Done(State::Scheduled));
        }
        let status = Status::fetch(nodes, &self.name)?.context("the container was deleted")?;
        let started = status.started();
        let wanted = status.wanted();
        if wanted == 0 {
            return Ok(Step::Done(State::Stopped));
        }
        if let Some(Restart { replica, before }) = &self.restarted
            && status.restarts(replica) == Some(*before)
        {
            return await_stop(&status, replica, now).map(Step::Waiting);
        }
        self.check(nodes, &status)?;
        if started != self.started {
            self.started = started;
            self.started_since = now;
        }
        let stall = now - self.started_since;
        if started >= wanted && !status.is_updating() {
            return self.watch(nodes, &status, now);
        }
        let is_stuck = status.lacks_nodes() && stall >= BLOCKED_MAX;
        let blockage = if is_stuck { blockage(nodes, &self.name)? } else { None };
        let count = format!("{started} of {wanted} replicas have started");
        let problem = status.problem(nodes.cluster()).unwrap_or("it makes no progress".into());
        let may_go_on = match status.is_updating() {
            // It is rolled back in the end, unless room appears.
            true => stall < DEADLINE_MAX + STALL_MAX,
            false => stall < STALL_MAX && blockage.is_none(),
        };
        anyhow::ensure!(
            may_go_on,
            "{count}: {problem}; the others wait (see '{}'){}",
            nodes.cluster().command("ps"),
            blockage.map(|prospect| format!("\n{prospect}")).unwrap_or_default()
        );
        Ok(Step::Waiting(match blockage {
            Some(_) => format!("{count}: {problem}"),
            None => format!("{count}, {} ready", status.container()["ready"]),
        }))
    }

    /// Fails if the update was given up, or a program has failed outside of one.
    fn check(&mut self, nodes: &Nodes<'_>, status: &Status) -> anyhow::Result<()> {
        let container = status.container();
        let name = &self.name;
        self.revision =
            self.revision.or(container["revision"].as_u64().filter(|_| status.is_updating()));
        let is_given_up = self.revision.is_some_and(|revision| container["revision"] != revision);
        if is_given_up || status.is_updating() {
            let failed = container["failed_replica"].as_str();
            // The nodes try a few times, and only then is the result certain.
            if let Some(replica) = failed.filter(|_| !self.has_shown_log) {
                self.has_shown_log = logs::show_last_lines(nodes, replica, true);
            }
            let problem =
                status.problem(nodes.cluster()).unwrap_or("another change has replaced it".into());
            let see = failed
                .map(|_| format!("; see '{} --previous'", logs::command(nodes.cluster(), name)));
            anyhow::ensure!(!is_given_up, "{problem}{}", see.unwrap_or_default());
        } else if let Some((replica, exit)) = status.failure(self.is_new) {
            logs::show_last_lines(nodes, replica, false);
            bail!("{replica} {exit}; see '{}'", logs::command(nodes.cluster(), replica));
        }
        Ok(())
    }

    /// All replicas have started, but may still fail.
    fn watch(
        &mut self,
        nodes: &mut Nodes<'_>,
        status: &Status,
        now: Duration,
    ) -> anyhow::Result<Step> {
        if let Some(proof) = &mut self.proof {
            let serves = proof.must_serve() && has_instance(nodes, &self.name)?;
            return match proof.is_given(status, serves, now) {
                Ok(true) => Ok(Step::Done(if serves { State::Running } else { State::Started })),
                Ok(false) => {
                    Ok(Step::Waiting("all replicas have started, but none is ready".into()))
                }
                Err(error) => {
                    bail!("{error}; see '{}'", logs::command(nodes.cluster(), &self.name))
                }
            };
        }
        let age = now - self.started_since;
        let limit = self.listens_within.filter(|_| status.keeps_running());
        if limit.is_some() && has_instance(nodes, &self.name)? {
            return Ok(Step::Done(State::Running));
        } else if age < limit.unwrap_or(WATCH_FOR) {
            let remark = limit.map_or("", |_| ", but none serves yet");
            return Ok(Step::Waiting(format!("all replicas have started{remark}")));
        } else if limit.is_some() {
            eprintln!(
                "no replica of '{}' serves yet; see '{}'",
                self.name,
                logs::command(nodes.cluster(), &self.name)
            );
        }
        Ok(Step::Done(State::Started))
    }
}

/// What a replica does that has yet to restart. A node drops the request if the program has just ended.
fn await_stop(status: &Status, replica: &str, now: Duration) -> anyhow::Result<String> {
    anyhow::ensure!(
        !status.has_phase(replica, &["succeeded", "failed"]),
        "{replica} has ended by itself meanwhile; repeat the command to run it again"
    );
    anyhow::ensure!(now < DEADLINE_MAX + STALL_MAX, "{replica} has not stopped");
    Ok(format!("{replica} finishes its connections"))
}

/// Follows all to their end, so that none hides the failure of another.
pub(super) fn wait_for_all(nodes: &mut Nodes<'_>, mut all: Vec<Rollout>) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    let mut failures = Vec::new();
    loop {
        let mut first = None;
        all.retain_mut(|rollout| {
            let step = rollout.poll(nodes, progress.elapsed());
            let name = &rollout.name;
            match &step {
                Ok(Step::Waiting(text)) => _ = first.get_or_insert(format!("{name}: {text}")),
                Ok(Step::Done(_)) => {}
                Err(error) => failures.push(format!("container '{name}': {error:#}")),
            }
            matches!(step, Ok(Step::Waiting(_)))
        });
        let Some(text) = first else { break };
        progress.show(&text);
        pause(&progress);
    }
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// What the next replica waits for, unless the scheduler is making room for it.
fn blockage(nodes: &mut Nodes<'_>, name: &str) -> anyhow::Result<Option<String>> {
    let report = document(nodes.ask(&format!("/v1/containers/{name}/explain"), None)?)?;
    Ok(report["prospect"].as_str().filter(|_| report["blocked"] == true).map(String::from))
}

/// Asks the node that links will name.
fn has_instance(nodes: &mut Nodes<'_>, name: &str) -> anyhow::Result<bool> {
    nodes.prefer_first();
    let health = document(nodes.ask(&format!("/v1/mesh/health/{name}"), None)?);
    Ok(health.is_ok_and(|health| health["instances"][0].is_object()))
}

/// Most waits are short, and long ones should not keep the nodes busy.
pub(super) fn pause(progress: &Progress) {
    std::thread::sleep((progress.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(phase: &str) -> Status {
        let replica = json!({ "replica": "a/1", "phase": phase });
        Status(json!({ "containers": [{ "wanted": 1 }], "replicas": [replica] }))
    }

    #[test]
    fn a_container_with_a_route_or_a_check_must_serve_by_its_deadline() {
        let passes = [Some(true); 3];
        let is_late = [Some(false), Some(false), None];
        for (routed, has_check, phase, has_instance, expected) in [
            ("a", false, "healthy", true, passes),
            ("a", false, "healthy", false, is_late),
            ("a-81", false, "healthy", false, is_late),
            ("a", false, "backing_off", false, is_late),
            ("a", false, "succeeded", false, [None; 3]),
            ("b", true, "running", true, is_late),
            ("b", true, "healthy", false, is_late),
            ("b", true, "succeeded", false, passes),
            ("b", false, "healthy", false, passes),
        ] {
            let mut container =
                Specification::parse(br#"{"image": "a", "ports": [80, 81]}"#).unwrap();
            container.template.check = has_check.then(Default::default);
            let mut proof = Proof::new("a", &container, &[routed]);
            let times = [5, 64, 65].map(Duration::from_secs);
            let found = times.map(|now| proof.is_given(&status(phase), has_instance, now).ok());
            assert_eq!(found, expected, "{routed} {has_check} {phase} {has_instance}");
        }
    }

    #[test]
    fn a_restart_does_not_wait_for_a_replica_that_has_ended() {
        let waits = |phase| await_stop(&status(phase), "a/1", Duration::ZERO).is_ok();
        assert_eq!(["healthy", "succeeded", "failed"].map(waits), [true, false, false]);
    }
}
