//! The arguments of the commands for the service mesh.

use super::{Arguments, parse_port, usage_error};
use crate::cluster::mesh::{Apply, Command, Syntax};

impl Arguments {
    pub(super) fn into_mesh_command(mut self, command: &str) -> anyhow::Result<Command> {
        Ok(match command {
            "apply" => {
                let [file] = self.exactly(command)?;
                Command::Apply(Apply { file: file.into(), is_json: self.is_json, ..self.apply })
            }
            "get" => {
                let [] = self.exactly(command)?;
                Command::Get(self.syntax()?)
            }
            "expose" => {
                let [name, port] = self.exactly(command)?;
                let invalid = |rule| usage_error(format!("invalid service '{name}': {rule}"));
                Command::Expose {
                    service: name.parse().map_err(invalid)?,
                    port: parse_port(&port)?,
                }
            }
            "unexpose" => Command::Unexpose { port: self.port(command)? },
            _ => {
                let [] = self.exactly(command)?;
                Command::Exposed { is_json: self.is_json }
            }
        })
    }

    fn syntax(&self) -> anyhow::Result<Syntax> {
        let default = if self.is_json { "json" } else { "toml" };
        match self.output.as_ref().map_or(default.into(), |name| name.to_string_lossy()).as_ref() {
            "toml" => Ok(Syntax::Toml),
            "json" => Ok(Syntax::Json),
            other => Err(usage_error(format!("invalid output '{other}': expected toml or json"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Action, parse};
    use super::*;

    fn command(line: &str) -> anyhow::Result<Command> {
        match parse(line.split(' ').map(Into::into).collect())?.action {
            Action::Mesh(command) => Ok(command),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn commands_and_their_options() {
        let Ok(Command::Apply(apply)) = command("--prune apply - --json") else {
            panic!("not apply")
        };
        assert!(
            apply.file.as_os_str() == "-" && apply.prunes && apply.is_json && !apply.is_dry_run
        );
        assert!(matches!(
            command("apply a --dry-run"),
            Ok(Command::Apply(Apply { is_dry_run: true, .. }))
        ));
        for line in ["get", "get -o toml", "get --output=toml"] {
            assert!(matches!(command(line), Ok(Command::Get(Syntax::Toml))), "{line}");
        }
        for line in ["get -ojson", "-o json get", "get --json"] {
            assert!(matches!(command(line), Ok(Command::Get(Syntax::Json))), "{line}");
        }
        assert!(matches!(command("expose db 5432"), Ok(Command::Expose { port: 5_432, .. })));
        assert!(matches!(command("unexpose 5432"), Ok(Command::Unexpose { port: 5_432 })));
        assert!(matches!(command("exposed --json"), Ok(Command::Exposed { is_json: true })));
    }

    #[test]
    fn mistakes() {
        let files = ["apply", "apply a -o json", "get -o yaml", "get --prune"];
        let ports = ["expose db", "expose db 0", "expose a/b 1", "unexpose db"];
        let timeouts = ["apply a --timeout 0", "apply a --timeout 301", "get --timeout 1"];
        assert!(command("apply a --timeout 300").is_ok());
        for line in files.into_iter().chain(ports).chain(timeouts) {
            let error = command(line).expect_err(line);
            assert!(error.downcast_ref::<lexopt::Error>().is_some(), "{line}: {error}");
        }
    }
}
