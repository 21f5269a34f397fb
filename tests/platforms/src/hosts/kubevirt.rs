//! The objects for KubeVirt, which cannot run here.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::program;
use runner::needs::require;
use runner::{SKIPPED, World};
use serde_json::Value;

use super::rig::Export;

const OPTIONS: &str = "--host a.example.org=192.0.2.1 --container-image example.org/coterie:1 --reads lease \
    --client-bridge br0 --client-net 198.51.100.10/24,198.51.100.1";
const DOMAIN: &str = "<domain type='kvm'><name>a</name><os><type>hvm</type></os></domain>";

/// They match their schemas, and the hook passes the keys to QEMU.
pub fn is_valid(world: &mut World) -> Result<()> {
    require(
        ["npm", "virt-xml-validate", "xmllint"].into_iter().all(program::is_installed),
        "npm and libvirt (scripts/setup --hosts)",
    )?;
    let export = Export::new(world, "kubevirt")?;
    export.run(&OPTIONS.split(' ').collect::<Vec<_>>())?;
    let machine = export.path(&format!("kubevirt/{}.json", export.machine(1)));
    let text = fs::read_to_string(&machine)?;
    hook_works(&export, &serde_json::from_str(&text)?)?;
    let check = || Command::new("tests/vm/hosts/kubevirt").arg(export.path("kubevirt")).output();
    let output = check()?;
    require(output.status.code() != Some(SKIPPED), "the schemas, which cannot be installed")?;
    ensure!(output.status.success(), "{output:?}");
    fs::write(machine, text.replace("kernelArgs", "kernelOptions"))?;
    ensure!(
        String::from_utf8(check()?.stdout)?.contains("kernelOptions"),
        "the check misses a mistake"
    );
    Ok(())
}

fn hook_works(export: &Export, machine: &Value) -> Result<()> {
    let common = fs::read(export.path(&format!("kubevirt/coterie-{}.json", export.cluster.name)))?;
    let common: Value = serde_json::from_slice(&common)?;
    let hook = common["items"][0]["data"]["hook.py"].as_str().context("no hook")?;
    let instance = machine["items"][1]["spec"]["template"].to_string();
    let run = |domain: &str| {
        program::run(
            Command::new("python3").args(["-c", hook, "--vmi", &instance, "--domain", domain]),
        )
    };
    let (domain, file) = (run(DOMAIN)?, export.directory.join("domain.xml"));
    ensure!(domain.contains("opt/coterie/keys,file=/var/run/kubevirt-private/secret/secrets/keys"));
    ensure!(run(&domain)? == domain, "the hook adds its options twice");
    fs::write(&file, domain)?;
    program::run(Command::new("virt-xml-validate").arg(file).arg("domain")).map(drop)
}
