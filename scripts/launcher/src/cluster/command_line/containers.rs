//! The arguments of the commands for containers.

use std::num::NonZeroU16;
use std::path::Path;

use lexopt::prelude::*;
use mesh::config::Name;
use serde_json::json;

use super::{Arguments, usage_error};
use crate::cluster::absolute;
use crate::cluster::containers::{Command, Drain, Migrate, Run, Snapshot};

/// The options of `run` that are one number of the JSON: their fields, and what their unit is worth there.
const NUMBERS: [(&str, &[&str], u64); 10] = [
    ("replicas", &["replicas"], 1),
    ("cpu", &["resources", "cpu_millis"], 1),
    ("storage", &["resources", "storage_bytes"], 1 << 20),
    ("bandwidth", &["resources", "bandwidth_bytes_per_second"], 1 << 10),
    ("gpus", &["resources", "gpus"], 1),
    ("gpu-share", &["resources", "gpu_millis"], 1),
    ("priority", &["priority"], 1),
    ("reserved", &["reserved"], 1),
    ("partition", &["placement", "partition"], 1),
    ("disruptions", &["placement", "disruptions_max"], 1),
];

pub(super) fn is_run_option(option: &str) -> bool {
    let others = "env restart check-path no-port files strategy group label gpu-model no-move";
    others.split(' ').chain(NUMBERS.map(|(name, ..)| name)).any(|name| name == option)
}

impl Arguments {
    pub(super) fn take_run_option(
        &mut self,
        option: &str,
        parser: &mut lexopt::Parser,
    ) -> anyhow::Result<()> {
        let run = &mut self.run;
        if let Some((_, field, unit)) = NUMBERS.iter().find(|(name, ..)| *name == option) {
            *run.field(field) = (u64::from(parser.value()?.parse::<u32>()?) * unit).into();
            return Ok(());
        }
        match option {
            "no-port" => *run.field(&["ports"]) = json!([]),
            "no-move" => *run.field(&["placement", "movable"]) = false.into(),
            "files" => run.files = Some(absolute(Path::new(&parser.value()?))?),
            "restart" => *run.field(&["restart"]) = parser.value()?.string()?.into(),
            "check-path" => *run.field(&["check", "path"]) = parser.value()?.string()?.into(),
            "strategy" => *run.field(&["placement", "strategy"]) = parser.value()?.string()?.into(),
            "group" => run.push(&["placement", "groups"], parser.value()?.string()?),
            "gpu-model" => run.push(&["placement", "gpu_models"], parser.value()?.string()?),
            "label" => {
                let (key, value) = parser.value()?.parse_with(parse_variable)?;
                run.push(&["placement", "labels", &key], value);
            }
            _ => {
                let (name, value) = parser.value()?.parse_with(parse_variable)?;
                *run.field(&["environment", &name]) = value.into();
            }
        }
        Ok(())
    }

    /// Nodes have numbers, and containers have names.
    pub(super) fn is_for_containers(&self, command: &str) -> bool {
        let is_name = |value: &String| {
            value.contains(|letter: char| letter.is_ascii_lowercase() || letter == '/')
        };
        matches!(command, "run" | "ps" | "rm" | "images" | "snapshot" | "migrate" | "drain")
            || command == "logs" && self.values.first().is_some_and(is_name)
    }

    pub(super) fn into_container_command(mut self, command: &str) -> anyhow::Result<Command> {
        let (is_json, is_dry_run) = (self.is_json, self.apply.is_dry_run);
        Ok(match command {
            "run" => {
                let arguments = self.values.split_off(self.values.len().min(1));
                let [file] = self.exactly(command)?;
                let stem = Path::new(&file).file_stem().unwrap_or_default().to_string_lossy();
                let name = match &self.run.name {
                    Some(name) => parse_name(name)?,
                    None => stem.parse().map_err(|_| {
                        usage_error(format!("'{stem}' cannot name a container; add --name NAME"))
                    })?,
                };
                let mut run = Run { is_dry_run, ..self.run };
                *run.field(&["arguments"]) = arguments.into();
                let memory_bytes = self.up.memory_mib.map(|mib| u64::from(mib) << 20);
                *run.field(&["resources", "memory_bytes"]) = memory_bytes.into();
                Command::Run { file: absolute(Path::new(&file))?, name, run }
            }
            "logs" => {
                let [target] = self.exactly(command)?;
                let (name, replica) = parse_replica(&target)?;
                Command::Logs { name, replica, follow: self.follow }
            }
            "snapshot" => {
                let [target] = self.exactly(command)?;
                let (name, replica) = parse_replica(&target)?;
                if self.output.as_ref().is_some_and(|file| file == "-") {
                    return Err(usage_error("a snapshot is not printed; name a file".into()));
                }
                let output = self.output.as_deref().map(absolute).transpose()?;
                Command::Snapshot(Snapshot { name, replica, output, is_json: self.is_json })
            }
            "migrate" => {
                let [target] = self.exactly(command)?;
                let (name, replica) = parse_replica(&target)?;
                Command::Migrate(Migrate { name, replica, to: self.to, is_dry_run, is_json })
            }
            "drain" => {
                let [node] = self.exactly(command)?;
                let (wait_s, undo) = (self.patience.wait_s, self.undo);
                Command::Drain(Drain { node, wait_s, undo, is_dry_run, is_json })
            }
            "rm" => {
                let [name] = self.exactly(command)?;
                Command::Remove(parse_name(&name)?)
            }
            _ => {
                let [] = self.exactly(command)?;
                let path = if command == "ps" { "/v1/containers" } else { "/v1/images" };
                Command::List { path, is_json: self.is_json }
            }
        })
    }
}

fn parse_name(name: &str) -> anyhow::Result<Name> {
    name.parse().map_err(|rule| usage_error(format!("invalid container '{name}': {rule}")))
}

fn parse_replica(text: &str) -> anyhow::Result<(Name, Option<u16>)> {
    let (name, number) = text.split_once('/').map_or((text, None), |(name, it)| (name, Some(it)));
    let invalid =
        |_| usage_error(format!("invalid replica '{text}': expected NAME/NUMBER, from 1 on"));
    let number = number.map(str::parse).transpose().map_err(invalid)?;
    Ok((parse_name(name)?, number.map(NonZeroU16::get)))
}

fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, value)| (name.into(), value.into()))
        .ok_or("expected NAME=VALUE")
}

#[cfg(test)]
mod tests {
    use super::super::{Action, Invocation, parse};
    use super::*;

    fn invoke(line: &str) -> anyhow::Result<Invocation> {
        parse(line.split(' ').map(Into::into).collect())
    }

    #[test]
    fn the_place_of_a_name_decides_what_it_names() {
        let Invocation { name: cluster, action, .. } =
            invoke("--name east run a.wasm --name web --env A=b=c -- -x y").unwrap();
        let Action::Containers(Command::Run { name, run, .. }) = action else {
            panic!("{action:?}")
        };
        assert_eq!((cluster.as_str(), name.as_str()), ("east", "web"));
        assert_eq!(run.fields["arguments"], json!(["-x", "y"]));
        assert_eq!(run.fields["environment"], json!({"A": "b=c"}));
        let action = invoke("run out/hello.wasm").unwrap().action;
        assert!(
            matches!(action, Action::Containers(Command::Run { name, .. }) if name.as_str() == "hello")
        );
    }

    #[test]
    fn the_options_of_run_are_a_specification() {
        let line = "run a.wasm --replicas 2 --cpu 3 --memory 4 --storage 5 --bandwidth 6 --gpu-share 250 \
            --gpu-model t4 --priority 7 --reserved 8 --group x --group y --partition 9 --label zone=a \
            --label zone=b --strategy bin_pack --no-move --disruptions 0 --no-port --restart never --dry-run";
        let Action::Containers(Command::Run { run, .. }) = invoke(line).unwrap().action else {
            panic!("not run")
        };
        let expected = json!({
            "image": "a", "arguments": [], "ports": [], "restart": "never", "replicas": 2, "priority": 7,
            "reserved": 8,
            "resources": {
                "cpu_millis": 3, "memory_bytes": 4 << 20, "storage_bytes": 5 << 20,
                "bandwidth_bytes_per_second": 6 << 10, "gpus": 1, "gpu_millis": 250,
            },
            "placement": {
                "strategy": "bin_pack", "labels": {"zone": ["a", "b"]}, "gpu_models": ["t4"],
                "groups": ["x", "y"], "partition": 9, "movable": false, "disruptions_max": 0,
            },
        });
        assert_eq!((run.specification("a".into()), run.is_dry_run), (expected, true));
    }

    #[test]
    fn moving_and_draining() {
        let Action::Containers(Command::Migrate(it)) =
            invoke("migrate web/2 --to 3").unwrap().action
        else {
            panic!("not migrate")
        };
        assert_eq!((it.replica, it.to.as_deref(), it.is_dry_run), (Some(2), Some("3"), false));
        let Action::Containers(Command::Drain(it)) =
            invoke("drain 2 --wait 0 --json").unwrap().action
        else {
            panic!("not drain")
        };
        assert_eq!((it.node.as_str(), it.wait_s, it.undo, it.is_json), ("2", 0, false, true));
        let Action::Remove { options, .. } = invoke("remove 2 --force").unwrap().action else {
            panic!("not remove")
        };
        assert_eq!((options.patience.wait_s, options.patience.is_forced), (60, true));
        assert!(!options.abandons_ledger);
    }

    #[test]
    fn logs_are_of_a_node_or_of_a_replica() {
        assert!(matches!(invoke("logs 2").unwrap().action, Action::Logs { .. }));
        let action = invoke("logs web/2 -f").unwrap().action;
        assert!(matches!(
            action,
            Action::Containers(Command::Logs { replica: Some(2), follow: true, .. })
        ));
    }

    #[test]
    fn mistakes() {
        for line in [
            "run My_App.wasm",
            "run a.wasm --env A",
            "run a.wasm --nodes 2",
            "logs web/x",
            "snapshot web/0",
            "snapshot web --output -",
            "snapshot web --files a",
            "rm ../x",
            "ps --cpu 1",
            "run a.wasm --gpus -1",
            "run a.wasm --label zone",
            "migrate web/0",
            "migrate web --undo",
            "drain",
            "drain 1 --wait soon",
            "drain 1 --force",
        ] {
            assert!(invoke(line).is_err(), "{line}");
        }
    }
}
