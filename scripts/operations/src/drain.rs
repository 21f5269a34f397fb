//! `drain NODE`: moves replicas, images and connections off a node. `remove` does the same first.

use std::fs;
use std::io::{Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use api::folder::Relative;
use api::transport::Reply;
use api::{Answer, Cluster, Nodes, client, document, status};
use base::notation::Unit;
use hostkit::arguments::amount;
use hostkit::progress::Progress;
use hostkit::{file, interrupt};
use serde_json::{Value, json};

use crate::containers::{rows, sentence, show_dry_run};

const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);
const WAIT_DEFAULT_S: u32 = 60;
/// Without `--wait`, jobs get this time first. Some never end.
const JOBS_WAIT_S: u32 = 3_600;
/// An error names at most this many replicas and images.
const NAMED_MAX: usize = 10;

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Drain {
    /// The number of the node
    node: String,
    /// After this time, close its connections, and fail if replicas are left (default: 60, after up to an
    /// hour for jobs that may not move)
    #[arg(long = "wait", value_name = "SECONDS", value_parser = amount(Unit::SECONDS))]
    wait_s: Option<u32>,
    /// End the draining
    #[arg(long)]
    undo: bool,
    /// Only show where the replicas would go
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

/// How a node is drained before it is removed or restarted.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct DrainPolicy {
    /// How long to wait for replicas and connections to leave a node
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = WAIT_DEFAULT_S)]
    #[arg(value_parser = amount(Unit::SECONDS))]
    wait_s: u32,
    /// Go on even if replicas or the last copy of an image are lost
    #[arg(long = "force")]
    is_forced: bool,
}

impl Default for DrainPolicy {
    fn default() -> DrainPolicy {
        DrainPolicy { wait_s: WAIT_DEFAULT_S, is_forced: false }
    }
}

/// The node that is drained, and those that can be asked about it.
struct Drained<'a> {
    node: u16,
    cluster: &'a dyn Cluster,
    nodes: Nodes<'a>,
}

impl<'a> Drained<'a> {
    fn find(cluster: &'a dyn Cluster, node: u16) -> anyhow::Result<Drained<'a>> {
        Ok(Drained { node, cluster, nodes: Nodes::find(cluster)? })
    }

    /// Only the node itself knows its connections, so it is asked first.
    fn ask(&mut self, method: &str, query: &str) -> anyhow::Result<Answer> {
        let path = format!("/v1/schedule/nodes/{}/drain{query}", self.node);
        self.nodes.prefer(self.cluster.http(self.node));
        match method {
            "GET" => self.nodes.ask(&path, None),
            _ => self.nodes.call(method, &path, REPLY_TIMEOUT),
        }
    }

    /// Waits until enough has left the node or the time is up, and returns what is left then.
    fn wait(&mut self, wait_s: u32, is_done: fn(&Value) -> bool) -> anyhow::Result<Value> {
        let mut progress = Progress::new();
        let mut shown_s = 0;
        loop {
            interrupt::check()?;
            let status = document(self.ask("GET", "")?)?;
            anyhow::ensure!(status["draining"] == true, "someone else has ended the draining");
            if is_done(&status) || progress.elapsed().as_secs() >= wait_s.into() {
                return Ok(status);
            }
            // The counts change all the time.
            if std::mem::replace(&mut shown_s, progress.elapsed().as_secs()) != shown_s {
                progress.show(&summary(self.cluster, &status));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Drains the node until enough has left it or the time is up, and returns what is left then.
    fn drain(&mut self, wait_s: u32, is_done: fn(&Value) -> bool) -> anyhow::Result<Value> {
        document(self.ask("PUT", "")?)?;
        self.wait(wait_s, is_done)
    }

    /// Ends the draining, or tells the user how to. Returns whether it has ended.
    fn undo(&mut self) -> bool {
        let result = self.ask("DELETE", "");
        if result.is_err() {
            let undo = self.command("drain", " --undo");
            eprintln!("node {} may still be draining; '{undo}' ends that", self.node);
        }
        result.is_ok()
    }

    fn command(&self, name: &str, options: &str) -> String {
        self.cluster.command(&format!("{name} {}{options}", self.node))
    }

    /// Fails unless the node can go without a loss, or the user accepts that.
    fn check_removal(&self, status: &Value, is_forced: bool) -> anyhow::Result<()> {
        let (node, Some(losses)) = (self.node, leftovers(self.cluster, status, Images::LastCopies))
        else {
            return Ok(());
        };
        let remedy = if status["live"] == true { "make room for that" } else { "start the node" };
        anyhow::ensure!(
            is_forced,
            "node {node} is not removed, because this would be lost:{losses}\nEither {remedy}, or add --force"
        );
        eprintln!("this is lost with node {node}:{losses}");
        Ok(())
    }
}

/// The clients of Redis Sentinel use the leader, and leave it when another node takes over.
fn give_up_leadership(cluster: &dyn Cluster, node: u16) -> anyhow::Result<()> {
    let leads = || status::of_one(cluster, node).raft.is_some_and(|raft| raft["role"] == "leader");
    if !leads() {
        return Ok(());
    }
    let is_fit =
        |other: &u16| *other != node && status::of_one(cluster, *other).health.name == "healthy";
    let Some(successor) = cluster.nodes().find(is_fit) else { return Ok(()) };
    cluster.run(node, &format!("raft transfer {successor}"))?;
    let mut progress = Progress::new();
    while leads() && progress.elapsed() < TRANSFER_TIMEOUT {
        progress.pause(&format!("node {node} hands over leadership to node {successor}"))?;
    }
    if leads() {
        eprintln!(
            "warning: node {successor} has not taken over, so clients of Sentinel stay with node {node}"
        );
    }
    Ok(())
}

/// Drains a node, or ends that.
///
/// # Errors
/// If replicas or images are left when the time is up.
pub fn run(cluster: &dyn Cluster, command: &Drain) -> anyhow::Result<()> {
    let node = cluster.description().parse_node(&command.node)?;
    let mut drained = Drained::find(cluster, node)?;
    let say = |report: &Value, text: String| {
        writeln!(stdout(), "{}", if command.is_json { report.to_string() } else { text })
    };
    let method = if command.undo { "DELETE" } else { "PUT" };
    let answer = drained.ask(method, &format!("?dry_run={}", command.is_dry_run))?;
    let is_accepted = matches!(answer, Answer::Document(_) | Answer::NotFound(_));
    if is_accepted && !command.undo && !command.is_dry_run {
        give_up_leadership(cluster, node)?;
    }
    let answer = match answer {
        Answer::NotFound(text) if text.contains("nothing to drain") => {
            let report = json!({ "node": node, "draining": false, "done": true });
            return Ok(say(
                &report,
                format!("node {node} has nothing to drain: it has never run containers"),
            )?);
        }
        answer => document(answer)?,
    };
    if command.is_dry_run {
        return show_dry_run(cluster, &answer, command.is_json);
    } else if command.undo {
        let state = if answer["result"] == "unchanged" {
            "was not drained"
        } else {
            "takes replicas again"
        };
        return Ok(say(&answer, format!("node {node} {state}"))?);
    }
    interrupt::watch()?;
    let undo = drained.command("drain", " --undo");
    let (jobs_s, wait_s) =
        command.wait_s.map_or((JOBS_WAIT_S, WAIT_DEFAULT_S), |wait_s| (0, wait_s));
    let mut status = drained
        .wait(jobs_s, |status| job(status).is_none())
        .and_then(|_| drained.wait(wait_s, is_empty))
        .with_context(|| format!("node {node} may still be draining ('{undo}' ends that)"))?;
    let closed = status["connections"].as_u64().unwrap_or(0);
    if closed > 0 {
        document(drained.ask("PUT", "?close=true")?)?;
        eprintln!("closed {} after {wait_s} s", count(closed as usize, "connection"));
        status["connections"] = 0.into();
    }
    let left = leftovers(cluster, &status, Images::All);
    status["closed_connections"] = closed.into();
    status["done"] = left.is_none().into();
    if command.is_json || left.is_none() {
        say(&status, format!("drained node {node}; it gets no replicas until '{undo}'"))?;
    }
    left.map_or(Ok(()), |left| {
        anyhow::bail!(
            "after {} s, node {node} still has:{left}\nIt goes on draining. Wait with '{}', make room with \
             '{}', or give up with '{undo}'",
            wait_s,
            drained.command("drain", ""),
            cluster.command("add")
        )
    })
}

/// Drains a node if it has a lease, and then removes it with `remove`. `asked` is another member that runs.
pub(crate) fn and_then(
    cluster: &dyn Cluster,
    asked: u16,
    node: u16,
    policy: DrainPolicy,
    remove: &dyn Fn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    if matches!(has_joined(cluster, asked, client::PAGE_TIMEOUT), Ok(false)) {
        return remove();
    }
    let mut drained = Drained::find(cluster, node)?;
    let before = match drained.ask("GET", "") {
        Ok(Answer::Document(status)) => status,
        Err(error) if !policy.is_forced => return Err(error),
        _ => return remove(),
    };
    if before["live"] != true || !cluster.is_running(node) {
        // Its replicas have ended with it, and start elsewhere in any case.
        drained.check_removal(&json!({ "images": before["images"] }), policy.is_forced)?;
        return remove();
    }
    let result = drained.drain(policy.wait_s, is_empty).and_then(|status| {
        drained.check_removal(&status, policy.is_forced)?;
        if let Some(open @ 1..) = status["connections"].as_u64() {
            eprintln!("closing {}", count(open as usize, "connection"));
            document(drained.ask("PUT", "?close=true")?)?;
        }
        remove()
    });
    if result.is_err() && before["draining"] != true {
        drained.undo();
    }
    result
}

/// Moves the replicas and connections off a node while `restart` runs. Images stay, as its disk does.
///
/// # Errors
/// If replicas cannot be moved in time, unless the user accepts that they start anew.
pub(crate) fn during<T>(
    cluster: &dyn Cluster,
    node: u16,
    policy: DrainPolicy,
    restart: &mut dyn FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    match has_joined(cluster, node, REPLY_TIMEOUT) {
        Ok(true) => {}
        Err(error) if !policy.is_forced => anyhow::bail!(
            "node {node} is not restarted, because it does not say whether it runs containers: {error:#}\n\
             Either try again, or add --force"
        ),
        _ => return restart(),
    }
    let mut drained = Drained::find(cluster, node)?;
    if document(drained.ask("GET", "")?)?["draining"] != true {
        file::replace(&marker(cluster, node), b"", file::SHARED)
            .context("cannot record the draining")?;
    }
    let is_idle =
        |status: &Value| rows(status, "replicas").is_empty() && status["connections"] == 0;
    let result = drained.drain(policy.wait_s, is_idle).and_then(|status| {
        if let Some(left) = leftovers(cluster, &json!({ "replicas": status["replicas"] }), Images::All) {
            anyhow::ensure!(
                policy.is_forced,
                "node {node} is not restarted, because these would lose their memory:{left}\nEither make \
                 room for them, or add --force"
            );
            eprintln!("these start anew with node {node}:{left}");
        }
        restart()
    });
    end_after_restarts(cluster);
    result
}

/// This file exists while a node is drained for a restart, and not because the user has asked for it.
fn marker(cluster: &dyn Cluster, node: u16) -> PathBuf {
    cluster.folder().join(Relative::of_node(node, "drained-for-restart"))
}

/// Ends the draining that [`during`] has started, also in a command that was killed.
pub(crate) fn end_after_restarts(cluster: &dyn Cluster) {
    for node in cluster.nodes().filter(|node| marker(cluster, *node).exists()) {
        end(cluster, node);
    }
}

/// Ends the draining of one node after its restart, also if another computer has started the draining.
pub(crate) fn end(cluster: &dyn Cluster, node: u16) {
    if Drained::find(cluster, node).is_ok_and(|mut drained| drained.undo()) {
        // If it stays, the next upgrade repeats this.
        let _ = fs::remove_file(marker(cluster, node));
    }
}

/// Whether a node takes part in scheduling. The answer needs no majority.
fn has_joined(cluster: &dyn Cluster, node: u16, timeout: Duration) -> anyhow::Result<bool> {
    match client::request(cluster, cluster.http(node), "/v1/schedule", None, timeout)? {
        Reply { status: 200, text } => Ok(serde_json::from_str::<Value>(&text)?["joined"] == true),
        // The first release has no scheduler.
        Reply { status: 404, .. } => Ok(false),
        Reply { text, .. } => anyhow::bail!("{}", text.trim_end()),
    }
}

/// Whether nothing is left on a node.
fn is_empty(status: &Value) -> bool {
    status["done"] == true
}

/// A replica that stays until its program ends.
fn job(status: &Value) -> Option<&Value> {
    rows(status, "replicas").iter().find(|replica| replica["finishing"] == true)
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// What a node is waiting for, in one line.
fn summary(cluster: &dyn Cluster, status: &Value) -> String {
    let replicas = rows(status, "replicas");
    let connections = status["connections"].as_u64().unwrap_or(0);
    let counts = [
        (replicas.len(), "replica"),
        (rows(status, "images").len(), "image"),
        (connections as usize, "connection"),
    ];
    let counts: Vec<_> = counts.iter().filter(|it| it.0 > 0).map(|it| count(it.0, it.1)).collect();
    let stuck = replicas.iter().find(|it| it["problem"].is_string()).or(job(status));
    let stuck =
        stuck.map(|it| format!(" ({})", sentence(cluster, it, "replica"))).unwrap_or_default();
    format!("waiting for {}{stuck}", counts.join(", "))
}

/// Which of the images that lack copies on other nodes count as left over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Images {
    All,
    /// Only the images of which no other node has a copy.
    LastCopies,
}

/// A line for each replica and each image that is left on a node.
fn leftovers(cluster: &dyn Cluster, status: &Value, counted: Images) -> Option<String> {
    let replicas = rows(status, "replicas")
        .iter()
        .map(|it| format!("replica {}", sentence(cluster, it, "replica")));
    let images = rows(status, "images")
        .iter()
        .filter(|it| counted == Images::All || it["other_copies"] == 0);
    let mut lines: Vec<_> = replicas
        .chain(images.map(|it| format!("image {}", sentence(cluster, it, "image"))))
        .collect();
    if let more @ 1.. = lines.len().saturating_sub(NAMED_MAX) {
        lines.splice(NAMED_MAX.., [format!("and {more} more")]);
    }
    (!lines.is_empty()).then(|| lines.iter().flat_map(|line| ["\n  ", line]).collect())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    use launcher::Local;

    use super::*;

    /// Whether a node that sends this response is restarted.
    fn is_restarted(response: &str, is_forced: bool) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut cluster = Local::example("a");
        cluster.description.port_base +=
            listener.local_addr().unwrap().port() - cluster.http(1).port();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                stream.write_all(response.as_bytes()).unwrap();
            });
            during(&cluster, 1, DrainPolicy { wait_s: 0, is_forced }, &mut || Ok(())).is_ok()
        })
    }

    #[test]
    fn a_node_that_may_run_containers_is_not_restarted() {
        for (response, has_none) in [
            ("HTTP/1.1 200 OK\r\n\r\n{\"joined\":false}", true),
            ("HTTP/1.1 404 Not Found\r\n\r\n", true),
            ("HTTP/1.1 200 OK\r\n\r\n{\"joi", false),
            ("HTTP/1.1 503 Service Unavailable\r\n\r\n", false),
            ("HTTP/1.1 401 Unauthorized\r\n\r\n", false),
            ("", false),
        ] {
            assert_eq!(is_restarted(response, false), has_none, "{response}");
            assert!(is_restarted(response, true), "{response}");
        }
    }

    #[test]
    fn the_progress_names_a_job_that_is_left_to_finish() {
        let cluster = &Local::example("a");
        let job = json!({"replica": "b/1", "finishing": true, "progress": "runs until it ends"});
        let status = json!({"replicas": [{"replica": "a/1", "finishing": false}, job]});
        assert_eq!(summary(cluster, &status), "waiting for 2 replicas (b/1: runs until it ends)");
    }

    #[test]
    fn what_is_left_is_named_with_its_problem() {
        let cluster = &Local::example("a");
        let mut status = json!({
            "connections": 2,
            "replicas": [{"replica": "a/1", "problem": null}, {"replica": "b/1", "problem": "no room"}],
            "images": [{"image": "a", "other_copies": 1, "problem": "too few"}],
        });
        assert_eq!(
            summary(cluster, &status),
            "waiting for 2 replicas, 1 image, 2 connections (b/1: no room)"
        );
        let replicas = "\n  replica a/1: not done yet\n  replica b/1: no room";
        assert_eq!(leftovers(cluster, &status, Images::LastCopies).unwrap(), replicas);
        assert_eq!(
            leftovers(cluster, &status, Images::All).unwrap(),
            format!("{replicas}\n  image a: too few")
        );
        for (replicas, lines) in [(0, 0), (NAMED_MAX, NAMED_MAX), (500, NAMED_MAX + 1)] {
            status["replicas"] = vec![json!({"replica": "a/1"}); replicas].into();
            assert_eq!(
                leftovers(cluster, &status, Images::LastCopies)
                    .unwrap_or_default()
                    .matches('\n')
                    .count(),
                lines
            );
        }
    }
}
