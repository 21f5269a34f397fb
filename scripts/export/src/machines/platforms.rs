//! What each platform needs to create the machine of a node.

use std::fs;
use std::path::Path;

use anyhow::Context;
use hostkit::file::{PRIVATE, SHARED};
use hostkit::image;
use hostkit::state_dir::StateDir;
use launcher::creation::AccelOption;

use super::{Node, Request, Tool};
use crate::disk_image::{self, Format, Maker};
use crate::files::{EXECUTABLE, replace};
use crate::plan::IMAGE;

/// The disk image for all rented machines.
pub(super) const SHARED_DISK: &str = "coterie.qcow2";

/// Writes the folders of nodes.
pub(super) struct Writer<'a> {
    request: &'a Request,
    boot: Boot,
}

/// What a machine starts from.
enum Boot {
    /// A disk for each machine, with its user data.
    OwnDisk(Maker),
    /// A disk that is the same for all.
    SharedDisk,
    /// This image, without a boot loader.
    Kernel(Vec<u8>),
}

impl<'a> Writer<'a> {
    /// Prepares the platform, and writes what all nodes share.
    pub(super) fn new(
        state: &StateDir,
        request: &'a Request,
        folder: &Path,
    ) -> anyhow::Result<Writer<'a>> {
        let image = request.options.image.as_deref();
        let shared = folder.join(SHARED_DISK);
        let maker = || Maker::new(state, image, request.disk_mib());
        let boot = match request.tool {
            Tool::Firecracker => Boot::Kernel(image::read_bootable(state, image)?),
            Tool::Cloud if shared.exists() => {
                eprintln!(
                    "{} is kept; delete it first if the cluster was upgraded since",
                    shared.display()
                );
                Boot::SharedDisk
            }
            Tool::Cloud => {
                maker()?.write(&shared, Format::Qcow2, None).map(|()| Boot::SharedDisk)?
            }
            _ => Boot::OwnDisk(maker()?),
        };
        Ok(Writer { request, boot })
    }

    pub(super) fn write(&self, node: &Node, folder: &Path) -> anyhow::Result<()> {
        fs::create_dir(folder).with_context(|| format!("{}", folder.display()))?;
        let user_data = node.user_data.as_bytes();
        replace(&folder.join(bootdisk::USER_DATA_FILE), user_data, PRIVATE)?;
        match &self.boot {
            Boot::OwnDisk(maker) => {
                maker.write(&folder.join("disk.qcow2"), Format::Qcow2, Some(user_data))?
            }
            _ => replace(
                &folder.join("seed.img"),
                &disk_image::seed(&node.name, user_data)?,
                PRIVATE,
            )?,
        }
        if let Boot::Kernel(image) = &self.boot {
            replace(&folder.join(IMAGE), image, SHARED)?;
        }
        let mut files = templates(self.request.tool).iter();
        files.try_for_each(|(name, text, mode)| {
            replace(&folder.join(name), self.fill(text, node).as_bytes(), *mode)
        })
    }

    /// No value has a character that means something to a shell, or in XML or JSON.
    fn fill(&self, template: &str, node: &Node) -> String {
        let request = self.request;
        let bridge = if request.tool == Tool::Proxmox { "vmbr0" } else { "br0" };
        let is_emulated = request.options.accel == Some(AccelOption::Tcg);
        let values = [
            ("@NAME@", node.name.clone()),
            ("@MAC@", node.mac.clone()),
            ("@TAP@", format!("cot{}", &node.mac.replace(':', "")[2..])),
            ("@BRIDGE@", request.machines.bridge.as_deref().unwrap_or(bridge).into()),
            ("@CPUS@", request.options.cpus.unwrap_or(1).to_string()),
            ("@MEMORY_MIB@", request.memory_mib().to_string()),
            ("@DISK_MIB@", request.disk_mib().to_string()),
            ("@DOMAIN@", if is_emulated { "qemu" } else { "kvm" }.into()),
            ("@CPU@", if is_emulated { "maximum" } else { "host-model" }.into()),
        ];
        values.iter().fold(template.into(), |text, (name, value)| text.replace(name, value))
    }
}

fn templates(tool: Tool) -> &'static [(&'static str, &'static str, u32)] {
    match tool {
        Tool::Proxmox => &[("create", include_str!("proxmox.sh"), EXECUTABLE)],
        Tool::Libvirt => &[
            ("create", include_str!("libvirt.sh"), EXECUTABLE),
            ("domain.xml", include_str!("libvirt.xml"), SHARED),
        ],
        Tool::Firecracker => &[
            ("run", include_str!("firecracker.sh"), EXECUTABLE),
            ("firecracker.json", include_str!("firecracker.json"), SHARED),
        ],
        _ => &[],
    }
}

/// What the user does next.
pub(super) fn advice(tool: Tool, shared_disk: &str) -> String {
    match tool {
        Tool::Cloud => format!(
            "Boot each machine from {shared_disk}, with the file user-data of its node as user data."
        ),
        Tool::Firecracker => {
            "Move the folder of each node to its host, and start its script 'run' as root.".into()
        }
        _ => {
            "Move the folder of each node to its host, and run its script 'create' as root.".into()
        }
    }
}
