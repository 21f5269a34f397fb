//! The commands that concern the installation rather than a cluster.

use super::{Action, Arguments, usage_error};
use crate::cluster::reference::completion;

impl Arguments {
    pub(super) fn into_program_action(mut self, command: &str) -> anyhow::Result<Action> {
        match command {
            "completion" => {
                let [shell] = self.exactly(command)?;
                let unknown =
                    || usage_error(format!("unknown shell '{shell}': expected bash, zsh or fish"));
                Ok(Action::Completion { script: completion::script(&shell).ok_or_else(unknown)? })
            }
            "doctor" => self.exactly(command).map(|[]| Action::Doctor { is_json: self.is_json }),
            "manual" => self.exactly(command).map(|[]| Action::Manual),
            // As the first word, it has not come here.
            _ => Err(usage_error("'audit' must be the first argument".into())),
        }
    }
}

/// Whether an option, without its dashes, takes this value.
pub(in crate::cluster) fn accepts(option: &str, value: &str) -> bool {
    Arguments::default().take_option(option, &mut lexopt::Parser::from_args([value])).is_ok()
}
