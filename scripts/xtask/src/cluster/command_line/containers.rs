//! The arguments of the commands for containers.

use std::num::NonZeroU16;
use std::path::Path;

use lexopt::prelude::*;
use mesh::config::Name;

use super::{Arguments, usage_error};
use crate::cluster::absolute;
use crate::cluster::containers::{Command, Run, Snapshot};

impl Arguments {
    pub(super) fn take_run_option(
        &mut self,
        option: &str,
        parser: &mut lexopt::Parser,
    ) -> anyhow::Result<()> {
        let run = &mut self.run;
        match option {
            "replicas" => run.replicas = Some(parser.value()?.parse()?),
            "cpu" => run.cpu_millis = Some(parser.value()?.parse()?),
            "env" => run.environment.push(parser.value()?.parse_with(parse_variable)?),
            "restart" => run.restart = Some(parser.value()?.string()?),
            "check-path" => run.check_path = Some(parser.value()?.string()?),
            "files" => run.files = Some(absolute(Path::new(&parser.value()?))?),
            _ => run.has_no_port = true,
        }
        Ok(())
    }

    /// Nodes have numbers, and containers have names.
    pub(super) fn is_for_containers(&self, command: &str) -> bool {
        let is_name = |value: &String| {
            value.contains(|letter: char| letter.is_ascii_lowercase() || letter == '/')
        };
        matches!(command, "run" | "ps" | "rm" | "images" | "snapshot")
            || command == "logs" && self.values.first().is_some_and(is_name)
    }

    pub(super) fn into_container_command(mut self, command: &str) -> anyhow::Result<Command> {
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
                let run = Run { arguments, memory_mib: self.up.memory_mib, ..self.run };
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
        let Invocation { name: cluster, action } =
            invoke("--name east run a.wasm --name web --env A=b=c -- -x y").unwrap();
        let Action::Containers(Command::Run { name, run, .. }) = action else {
            panic!("{action:?}")
        };
        assert_eq!((cluster.as_str(), name.as_str()), ("east", "web"));
        assert_eq!(
            (run.arguments, run.environment),
            (vec!["-x".into(), "y".into()], vec![("A".into(), "b=c".into())])
        );
        let action = invoke("run out/hello.wasm").unwrap().action;
        assert!(
            matches!(action, Action::Containers(Command::Run { name, .. }) if name.as_str() == "hello")
        );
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
        ] {
            assert!(invoke(line).is_err(), "{line}");
        }
    }
}
