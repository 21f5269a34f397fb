//! The arguments of `export`.

use lexopt::prelude::*;

use super::{Action, Arguments, usage_error};
use crate::cluster::export::Request;

/// The options that only `export` has.
pub(super) fn is_option(option: &str) -> bool {
    "host mtu client-bridge client-net container-image move upgrade add remove"
        .split(' ')
        .any(|it| it == option)
}

impl Arguments {
    pub(super) fn take_export_option(
        &mut self,
        option: &str,
        parser: &mut lexopt::Parser,
    ) -> anyhow::Result<()> {
        let (options, changes) = (&mut self.up.export, &mut self.changes);
        match option {
            "host" => {
                options.hosts.push(parser.value()?.parse_with(|it| it.to_owned().try_into())?)
            }
            "mtu" => options.mtu = Some(parser.value()?.parse()?),
            "client-bridge" => options.client_bridge = Some(parser.value()?.string()?),
            "client-net" => {
                options.client_net =
                    Some(parser.value()?.parse_with(|it| it.to_owned().try_into())?);
            }
            "container-image" => options.container_image = Some(parser.value()?.string()?),
            "move" => changes.moves = true,
            "upgrade" => changes.upgrades = true,
            "add" => changes.add.push(parser.value()?.string()?),
            "remove" => changes.remove.push(parser.value()?.string()?),
            _ => return Err(Long(option).unexpected().into()),
        }
        Ok(())
    }

    pub(super) fn into_export_action(mut self) -> anyhow::Result<Action> {
        let [tool, folder] = self.exactly("export")?;
        let tool = tool.parse().map_err(usage_error)?;
        if folder.is_empty() || folder == "-" {
            return Err(usage_error("'export' needs the name of a folder".into()));
        }
        let (changes, is_json) = (std::mem::take(&mut self.changes), self.is_json);
        let options = self.into_up_options()?;
        Ok(Action::Export(Request { tool, folder: folder.into(), options, changes, is_json }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    #[test]
    fn mistakes() {
        for line in [
            "export",
            "export libvirt",
            "export docker a",
            "export libvirt -",
            "export libvirt a --host b",
            "export libvirt a --mtu 65536",
            "export libvirt a --client-net 192.0.2.1",
            "export libvirt a --wipe",
            "up --host a=192.0.2.1",
        ] {
            let error = parse(line.split(' ').map(Into::into).collect()).expect_err(line);
            assert!(error.downcast_ref::<lexopt::Error>().is_some(), "{line}: {error}");
        }
    }
}
