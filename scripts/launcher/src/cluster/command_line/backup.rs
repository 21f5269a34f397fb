//! The arguments of `backup`, `restore` and `recover`.

use std::path::Path;

use super::{Action, Arguments, usage, usage_error};
use crate::cluster::absolute;
use crate::cluster::backup::{Command, Recover};

impl Arguments {
    pub(super) fn into_backup_action(mut self, command: &str) -> anyhow::Result<Action> {
        let is_json = self.is_json;
        let command = if command == "recover" {
            let [] = self.exactly(command)?;
            let missing = || usage_error(format!("missing option --from\n{}", usage(command)));
            let (from, into) = (self.from.take().ok_or_else(missing)?, self.into.take());
            let is_dry_run = self.apply.is_dry_run;
            Command::Recover(Recover { from, into, is_dry_run, options: self.into_up_options()? })
        } else {
            let [file] = self.exactly(command)?;
            if file.is_empty() || file == "-" {
                return Err(usage_error(format!("'{command}' needs the name of a file")));
            }
            let file = absolute(Path::new(&file))?;
            match command {
                _ if self.verifies => Command::Verify { file },
                "backup" => Command::Backup { file, is_forced: self.patience.is_forced },
                _ => Command::Restore { file, options: self.into_up_options()? },
            }
        };
        Ok(Action::Backup { command, is_json })
    }
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;

    fn command(line: &str) -> anyhow::Result<Command> {
        match parse(line.split(' ').map(Into::into).collect())?.action {
            Action::Backup { command, .. } => Ok(command),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn commands_and_mistakes() {
        for line in ["backup --verify a", "restore a --verify --json"] {
            assert!(matches!(command(line), Ok(Command::Verify { file }) if file.is_absolute()));
        }
        let Ok(Command::Restore { options, .. }) = command("restore a --nodes 5 --memory 128")
        else {
            panic!("not restore");
        };
        assert_eq!((options.nodes, options.memory_mib), (Some(5), Some(128)));
        let Ok(Command::Recover(recover)) = command("recover --from 3 --into b --dry-run") else {
            panic!("not recover");
        };
        assert!(recover.from == "3" && recover.into.as_deref() == Some("b") && recover.is_dry_run);
        for line in
            ["backup", "backup -", "backup a --nodes 3", "recover", "recover 3", "up --verify"]
        {
            let error = command(line).expect_err(line);
            assert!(error.downcast_ref::<lexopt::Error>().is_some(), "{line}: {error}");
        }
    }
}
