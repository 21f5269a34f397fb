//! A machine that boots from its disk, as on a platform that knows nothing about Coterie.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use harness::qmp::Monitor;
use harness::{Program, program, wait};
use launcher::machines::machine::TRANSLATION_CACHE_MIB;
use runner::needs::{require, require_file};

/// From power on until a node serves, with UEFI on a busy host.
pub const BOOTS_WITHIN: Duration = Duration::from_secs(60);
const OVMF: &str = "/usr/share/ovmf/OVMF.fd";

pub const BIOS: &str = "";
pub const UEFI: &str = "-bios /usr/share/ovmf/OVMF.fd";
/// The devices for the drive `disk`.
pub const BLK: &str = "-device virtio-blk-pci,drive=disk,bootindex=1";
pub const SCSI: &str = "-device virtio-scsi-pci,id=scsi -device scsi-hd,drive=disk,bootindex=1";

pub fn require_grub() -> Result<()> {
    let is_installed = ["grub-mkimage", "qemu-img"].into_iter().all(program::is_installed);
    require(is_installed, "GRUB and qemu-img (scripts/setup)")
}

pub fn require_uefi() -> Result<()> {
    require_grub()?;
    require_file(OVMF, "the firmware OVMF (scripts/setup --hosts)")
}

/// A running machine, which is killed on drop.
pub struct Guest {
    folder: PathBuf,
    pub qemu: Program,
}

impl Guest {
    /// Runs QEMU in a folder with these further options. Of those that are given twice, it takes the last.
    pub fn start(folder: &Path, options: &str) -> Result<Guest> {
        let line = format!(
            "-M q35 -accel tcg,tb-size={TRANSLATION_CACHE_MIB} -cpu max -m 256 -nodefaults -no-user-config \
             -display none -serial stdio -qmp unix:qmp.sock,server=on,wait=off \
             -global virtio-net-pci.romfile= {options}"
        );
        println!("$ qemu-system-x86_64 {line}");
        let mut command = Command::new("qemu-system-x86_64");
        command.args(line.split_whitespace()).current_dir(folder).stdin(Stdio::null());
        command.stdout(File::create(folder.join("serial.log"))?);
        Ok(Guest { folder: folder.into(), qemu: Program(command.spawn().context("QEMU")?) })
    }

    /// Its serial output so far.
    pub fn printed(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.join("serial.log")).unwrap_or_default())
            .into_owned()
    }

    /// Waits until it has printed this.
    pub fn expect(&self, text: &str) -> Result<()> {
        wait::until(text, BOOTS_WITHIN, || Ok(self.printed().contains(text)))
            .with_context(|| self.printed())
    }

    pub fn monitor(&self) -> Result<Monitor> {
        Monitor::connect(&self.folder.join("qmp.sock"))
    }
}
