//! Nomad validates the jobs, and runs them on one host.

use anyhow::{Result, ensure};
use harness::{program, wait};
use runner::World;
use runner::needs::require;

use super::rig::{self, Export, SERVES_WITHIN};

/// A node runs as a job, and keeps its data when the job is restarted.
pub fn runs(world: &mut World) -> Result<()> {
    rig::require_hosts(&[])?;
    require(program::is_installed("nomad"), "the program 'nomad' in PATH")?;
    let export = Export::new(world, "nomad")?;
    let disks = "/var/lib/100% \"$a\" \\";
    let options = "--host a=192.0.2.1 --nodes 1 --accel tcg --disk-size 32 --disk-dir";
    let with = |disks| options.split(' ').chain([disks]).collect::<Vec<_>>();
    ensure!(export.run(&with("/%{if}")).is_err() && export.run(&with("/${a}")).is_err());
    export.run(&with(disks))?;
    let a = export.boot('a')?;
    program::run(a.command("mkdir \"$0\"").arg(disks))?;
    a.install()?;
    a.run("tests/vm/hosts/nomad a")?;
    wait::until("Nomad is ready", SERVES_WITHIN, || {
        Ok(a.run("nomad node status")?.contains("ready"))
    })?;
    let job = export.installed(&format!("{}.nomad.hcl", export.machine(1)));
    let verdict = a.run(&format!("nomad job validate {job} 2>&1"))?;
    ensure!(verdict.trim() == "Job validation successful", "{verdict}");
    a.script("start")?;
    a.expect(1, &["set", "greeting", "hello"], "OK")?;
    let log = a.run(&format!("nomad alloc logs -job {}", export.machine(1)))?;
    ensure!(log.contains("leader"), "Nomad lacks the node's log: {log}");
    a.script("restart")?;
    a.expect(1, &["get", "greeting"], "hello")
}
