//! A local cluster is operated as if it ran elsewhere.

use std::fs::{self, File};
use std::process::{Command, Output, Stdio};

use anyhow::{Result, ensure};
use harness::program;

use super::World;

/// The commands of a user who has only this state directory.
struct User(String);

impl User {
    fn command(&self, line: &str) -> Command {
        println!("$ coterie {line}");
        let mut command = Command::new("scripts/cluster");
        command.args(["--state", &self.0]).args(line.split('|')).stdin(Stdio::null());
        command
    }

    /// Runs a command, whose words are separated by `|`, and checks its status and a part of its output.
    fn expect(&self, line: &str, status: i32, text: &str) -> Result<Output> {
        let output = self.command(line).output()?;
        let printed = program::text(&output);
        ensure!(
            output.status.code() == Some(status) && printed.contains(text),
            "{}: {printed}",
            output.status
        );
        Ok(output)
    }
}

pub fn local_cluster(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--http", "token"])?;
    cluster.write(1, "key", "value")?;
    cluster.append(1, "entry")?;
    let user = User(world.folder.join("state").to_string_lossy().into_owned());
    let (token, wrong) = (cluster.folder().join("http-token"), world.folder.join("wrong"));
    fs::write(&wrong, "0123456789abcdef")?;
    let endpoint = format!("--endpoint|127.0.0.1:{}", cluster.http_port(1));
    user.expect(&format!("{endpoint}|status"), 1, "--token-file")?;
    user.expect(
        &format!("{endpoint}|--token-file|{}|status", wrong.display()),
        1,
        "not that of this cluster",
    )?;
    user.expect(
        &format!("context|add|far|{endpoint}|--token-file|{}", token.display()),
        0,
        "added",
    )?;
    user.expect("--context|near|status", 1, "no context 'near'")?;
    user.expect("--context|far|--name|far|status", 2, "only one of")?;
    user.expect("context|use|far", 0, "far")?;
    let listed = program::text(&user.expect("context|--json", 0, r#""is_in_use":true"#)?);
    ensure!(!listed.contains(fs::read_to_string(&token)?.trim()), "the token is shown");
    user.expect("down|--wipe", 1, "needs the hypervisor")?;
    user.expect("upgrade|--image|target/coterie-node", 1, "upgrade it on its host")?;

    // The context knows all nodes.
    cluster.control("kill", 1)?;
    cluster.leader(Some(1))?;
    user.expect("status|--check", 0, "node 1 is unreachable")?;
    user.expect("sh|2|kv get key", 0, "value")?;
    user.expect("sh|2|no such command", 1, "")?;
    user.expect("sh|1|kv get key", 1, "was not run")?;
    user.expect("logs|3", 0, "leader")?;
    let file = world.folder.join("backup");
    fs::write(&file, user.expect("backup|-", 0, "verified")?.stdout)?;
    user.expect(&format!("restore|{}", file.display()), 1, "all nodes must be running")?;
    user.expect("context|remove|far", 0, "removed")?;
    user.expect("status", 1, "does not exist")?;

    cluster.run(&["down"])?;
    let copy = world.cluster()?;
    let words = ["restore", "-", "--nodes", "1", "--port-base", &copy.port_base.to_string()];
    program::run(copy.command(&words).stdin(File::open(&file)?))?;
    copy.expect(&[1], "key", "value")
}
