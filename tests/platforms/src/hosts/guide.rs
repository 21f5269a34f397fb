//! The commands of "Create a cluster on libvirt", as the manual prints them, on three hosts with libvirt.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::program;
use runner::World;

use super::rig::{self, Export};
use crate::hypervisors::paths::{Namespace, ip};

const GUIDE: &str = "docs/operate/platforms.md";
/// The packages are installed already, the hosts have no KVM, and `$HOST1` is the first process of host 1.
const PRELUDE: &str = r#"set -eux -o pipefail
sudo() { :; }
coterie() {
    [ "$1" != export ] || set -- "$@" --accel tcg
    "$CHECKOUT/scripts/cluster" --state state "$@"
}
ssh() {
    local process=HOST${1#root@host}
    nsenter --net --mount --pid --target "${!process}" sh -c "cd /var/lib && $2"
}
"#;

/// The cluster serves afterwards, and again when a host has lost power.
pub fn works(world: &mut World) -> Result<()> {
    rig::require_hosts(&["libvirtd", "virsh"])?;
    let export = Export::new(world, "libvirt")?;
    let laptop = Namespace::make(format!("{}-laptop", export.cluster.name))?;
    ip(&laptop.1, "link add lan type bridge; address add 192.0.2.1/24 dev lan; link set lan up")?;
    let boot = |name| {
        let host = export.boot(name)?;
        let port = format!("to{}", host.first);
        ip(&laptop.1, &format!("link add {port} type veth peer name eth netns {}", host.first))?;
        ip(&laptop.1, &format!("link set {port} master lan up"))?;
        host.run("ip link set underlay down && ip link add br0 up type bridge")?;
        host.run("ip link set eth master br0 up && tests/vm/hosts/libvirtd")?;
        anyhow::Ok(host)
    };
    let mut hosts = vec![boot('a')?, boot('b')?, boot('c')?];
    let processes = Vec::from_iter(
        (1..).zip(&hosts).map(|(at, it)| (format!("HOST{at}"), it.first.to_string())),
    );
    let run = |commands: &str| {
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("{PRELUDE}{commands}")]).current_dir(&export.directory);
        bash.env("CHECKOUT", std::env::current_dir()?).envs(processes.clone());
        laptop.0.within(|| program::run(&mut bash))
    };
    let printed = run(&commands(&fs::read_to_string(GUIDE)?)?)?;
    ensure!(printed.contains("\nOK\n") && printed.contains("192.0.2.1"), "{printed}");
    ensure!(!printed.contains("127.0.0.1"), "{printed}");
    hosts.pop();
    hosts.push(boot('c')?);
    let printed =
        run("coterie --context prod status --wait; coterie --context prod sh 3 'kv get greeting'")?;
    ensure!(printed.ends_with("hello\n"), "{printed}");
    Ok(())
}

/// The commands in the first section of the guide.
fn commands(guide: &str) -> Result<String> {
    let section =
        guide.split("\n## ").nth(1).context("the guide has no sections")?.replace("\\\n", "");
    let commands =
        Vec::from_iter(section.lines().filter_map(|line| line.trim().strip_prefix("$ ")));
    Ok(commands.join("\n"))
}
