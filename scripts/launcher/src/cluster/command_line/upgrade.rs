//! The arguments of `upgrade`.

use super::{Action, Arguments, usage_error};
use crate::cluster::upgrade::Options;

impl Arguments {
    pub(super) fn into_upgrade_action(mut self) -> anyhow::Result<Action> {
        let [] = self.exactly("upgrade")?;
        let Arguments { holds, is_rollback, is_json, patience, .. } = self;
        if holds && is_rollback {
            return Err(usage_error("--hold and --rollback do not go together".into()));
        }
        let (image, timeout_s) = (self.up.image, self.apply.timeout_s);
        Ok(Action::Upgrade(Options { image, holds, is_rollback, is_json, timeout_s, patience }))
    }
}
