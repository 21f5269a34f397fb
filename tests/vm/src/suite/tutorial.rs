//! The commands of the tutorial work, and print what it says.
//!
//! In its `console` blocks, a line that begins with `$ ` is a command, and the lines below are its output,
//! including standard error. `...` matches any text in a line, or, on a line of its own, any number of lines.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, program};

use super::{World, require};

const TUTORIAL: &str = "docs/use/tutorial.md";
/// Follows the output of each command that succeeds.
const SEPARATOR: char = '\x1e';
/// Provides the command `coterie` in the way that the manual recommends for a checkout: as a symbolic link
/// in a folder on `PATH`.
const LINK_COMMAND: &str = r#"ln -sf "$PWD/scripts/cluster" "$LINK_FOLDER/coterie" || exit
PATH=$LINK_FOLDER:$PATH
"#;

/// Runs all commands in one shell, on a cluster with its own name and ports.
pub fn works(world: &mut World) -> Result<()> {
    require(program::is_installed("clang"), "clang: run scripts/setup --guests")?;
    let cluster = world.cluster()?;
    follow(world, &cluster, "", &fs::read_to_string(TUTORIAL).context(TUTORIAL)?)
}

/// Runs the commands of a text from the manual in one shell, after the lines of `prelude`.
pub(super) fn follow(world: &World, cluster: &Cluster, prelude: &str, text: &str) -> Result<()> {
    follow_verbatim(world, cluster, prelude, &with_ports(text, cluster))
}

/// As [`follow`], for a text that has the cluster's own ports already.
pub(super) fn follow_verbatim(
    world: &World,
    cluster: &Cluster,
    prelude: &str,
    text: &str,
) -> Result<()> {
    let steps = steps(text)?;
    let lines =
        steps.iter().map(|(command, _)| format!("{{ {command}\n}} || exit; printf {SEPARATOR}\n"));
    let path = world.folder.join("output.log");
    let log = File::create(&path)?;
    let link_folder = world.folder.join("bin");
    fs::create_dir_all(&link_folder)?;
    let script = format!("{LINK_COMMAND}{prelude}{}", lines.collect::<String>());
    let mut bash = Command::new("bash");
    bash.args(["-o", "pipefail", "-c", &script]);
    bash.env("LINK_FOLDER", fs::canonicalize(&link_folder)?);
    bash.env("COTERIE_CLUSTER", &cluster.name).env("no_proxy", "*");
    bash.stdout(log.try_clone()?).stderr(log).status()?;

    let printed = fs::read_to_string(path)?;
    let mut rest = printed.as_str();
    for (command, expected) in steps {
        let split = rest.split_once(SEPARATOR);
        let (output, after) = split.with_context(|| format!("'{command}' has failed:\n{rest}"))?;
        let found: Vec<_> = output.lines().map(str::trim_end).collect();
        ensure!(lines_match(&expected, &found), "{output}'{command}' should print {expected:?}");
        rest = after;
    }
    Ok(())
}

/// Replaces the default ports, at which the user's own cluster may listen.
fn with_ports(page: &str, cluster: &Cluster) -> String {
    let runs = page.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let runs = runs.map(String::from_utf8_lossy).map(|run| match run.parse::<u16>() {
        Ok(port @ (7100..7200 | 8100..8200 | 9100..9200)) => {
            (cluster.port_base + port - 7100).to_string()
        }
        // The etcd ports of nodes 1 to 3.
        Ok(port @ 2379..=2381) => cluster.etcd_port(port - 2378).to_string(),
        _ => run.into_owned(),
    });
    let up = "coterie up";
    runs.collect::<String>().replace(up, &format!("{up} --port-base {}", cluster.port_base))
}

/// The commands, each with its expected lines.
fn steps(page: &str) -> Result<Vec<(&str, Vec<&str>)>> {
    let mut steps = Vec::new();
    let blocks = page.split("```").filter_map(|block| block.strip_prefix("console\n"));
    for line in blocks.flat_map(str::lines) {
        match line.strip_prefix("$ ") {
            Some(command) => steps.push((command, Vec::new())),
            None => steps.last_mut().context("output before the first command")?.1.push(line),
        }
    }
    ensure!(!steps.is_empty(), "the text has no commands");
    Ok(steps)
}

fn lines_match(expected: &[&str], found: &[&str]) -> bool {
    match (expected, found) {
        (["...", rest @ ..], _) => (0..=found.len()).any(|at| lines_match(rest, &found[at..])),
        ([pattern, rest @ ..], [line, more @ ..]) => {
            line_matches(pattern, line) && lines_match(rest, more)
        }
        _ => expected.is_empty() && found.is_empty(),
    }
}

fn line_matches(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once("...") else { return pattern == line };
    let mut ends = (start.len()..=line.len()).filter_map(|at| line.get(at..));
    line.starts_with(start) && ends.any(|end| line_matches(rest, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dots_stand_for_other_text() {
        let expected = ["...", "node ... is up", "done"];
        assert!(lines_match(&expected, &["node 1 is up", "done"]));
        assert!(lines_match(&expected, &["a", "b", "node é is up", "done"]));
        assert!(!lines_match(&expected, &["node 1 is up?", "done"]));
        assert!(!lines_match(&expected, &["node 1 is up"]));
        assert!(!lines_match(&[], &["error"]));
    }
}
