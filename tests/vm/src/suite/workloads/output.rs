//! What programs print: with times and traces, from all replicas, and across a migration.

use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use harness::program::Program;
use harness::{Cluster, wait};
use serde_json::Value;

use super::{expect_answer, worker};
use crate::suite::migration::{WITHIN, nodes_of};
use crate::suite::{World, require_guests};

const LINES: usize = 20;

/// Each line has its time, its replica and the trace of its request.
pub fn has_stamps(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.run(&worker("web", "--replicas 2"))?;
    let path = world.folder.join("followed");
    let mut command = cluster.command(&["logs", "web", "-f"]);
    let _follower = Program(command.stdout(File::create(&path)?).spawn()?);
    cluster.shell(1, "trace sampling 100%")?;
    wait::until("both replicas serve", WITHIN, || {
        Ok(cluster.container(1, "web")?["containers"][0]["ready"] == 2)
    })?;
    for number in 0..LINES {
        expect_answer(cluster, "web", &format!("/say/{number}"), &number.to_string())?;
    }

    let before = lines(cluster)?;
    let texts = before.iter().map(|line| line["text"].as_str().unwrap_or_default());
    ensure!(texts.eq((0..LINES).map(|it| format!("WARN {it}"))), "{before:?}");
    for (number, line) in before.iter().enumerate() {
        let id = line["trace_id"].as_str().with_context(|| format!("no trace: {line}"))?;
        wait::retry("the trace has the request", WITHIN, || {
            let trace = cluster.json(1, &format!("/v1/traces/{id}"))?.to_string();
            ensure!(trace.contains(&format!("/say/{number}\"")), "{line} leads to {trace}");
            Ok(())
        })?;
    }
    let target = 6 - nodes_of(cluster, 1, "web")?.iter().sum::<u16>();
    cluster.run(&["migrate", "web/1", "--to", &target.to_string()])?;
    ensure!(lines(cluster)? == before, "a migration has changed the log");
    let usage = cluster.json(target % 3 + 1, "/v1/containers/web/usage?replica=1")?;
    ensure!(usage["memory_bytes"].as_u64() > Some(0), "{usage}");

    cluster.run(&["restart", "web"])?;
    expect_answer(cluster, "web", "/say/last", "last")?;
    wait::retry("the follower has each line once", WITHIN, || {
        let text = fs::read_to_string(&path)?;
        let has_both =
            ["web/1 | WARN", "web/2 | WARN", "| WARN last"].iter().all(|it| text.contains(it));
        ensure!(has_both && text.matches("WARN").count() == LINES + 1, "{text}");
        Ok(())
    })
}

fn lines(cluster: &Cluster) -> Result<Vec<Value>> {
    let output = cluster.run(&["logs", "web", "--all", "--json"])?;
    Ok(output.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}
