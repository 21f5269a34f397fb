//! The checks of QEMU and KVM.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use api::description::Accel;
use hostkit::image::{self, Variant};
use hostkit::state_dir::StateDir;
use launcher::host::accel::{self, Choice, KVM_DEVICE, QEMU, install_qemu};
use launcher::state;
use nix::unistd::{Gid, Group};

use super::{Finding, Status, as_root, user};

/// The first version with `-netdev stream`, and the one that is tested.
const VERSION_MIN: (u32, u32) = (7, 2);

pub(super) fn qemu() -> Finding {
    let problem = match Command::new(QEMU).arg("--version").output() {
        Ok(output) if output.status.success() => {
            return judge_version(&String::from_utf8_lossy(&output.stdout));
        }
        Ok(output) => format!("{QEMU} fails: {}", String::from_utf8_lossy(&output.stderr).trim()),
        Err(error) if error.kind() == ErrorKind::NotFound => format!("{QEMU} is not installed"),
        Err(error) => format!("cannot run {QEMU}: {error}"),
    };
    Finding::new(Status::Error, problem).with_fix(install_qemu())
}

/// Judges a text such as `QEMU emulator version 7.2.19 (Debian 1:7.2+dfsg-7)`.
fn judge_version(text: &str) -> Finding {
    match launcher::host::accel::parse_qemu_version(text) {
        Some((version, found)) if found >= VERSION_MIN => {
            Finding::new(Status::Ok, format!("QEMU {version}"))
        }
        Some((version, _)) => {
            let (major, minor) = VERSION_MIN;
            let detail = format!("QEMU {version} is too old; {major}.{minor} or later is needed");
            Finding::new(Status::Error, detail).with_fix(install_qemu())
        }
        None => Finding::new(Status::Warning, format!("{QEMU} does not tell its version")),
    }
}

/// KVM is optional. The test boot needs QEMU, and a place for the image.
pub(super) fn kvm(state: &StateDir, can_boot: bool) -> Finding {
    match accel::open_kvm() {
        Ok(()) if can_boot => {
            test_boot(state).unwrap_or_else(|error| untested(&format!("{error:#}")))
        }
        Ok(()) => untested("other errors prevent a boot"),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            without_device(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default())
        }
        Err(error) => {
            let finding = emulated(&format!("cannot open {KVM_DEVICE}: {error}"));
            let is_denied = error.kind() == ErrorKind::PermissionDenied && user() != "root";
            if is_denied { grant_access(finding) } else { finding }
        }
    }
}

fn emulated(reason: &str) -> Finding {
    Finding::new(Status::Warning, format!("{reason}; machines are emulated, which is slower"))
}

fn untested(reason: &str) -> Finding {
    Finding::new(Status::Warning, format!("{KVM_DEVICE} opens, but was not tested: {reason}"))
}

/// Tests KVM again, also for the next `up`.
fn test_boot(state: &StateDir) -> anyhow::Result<Finding> {
    // In a checkout, the image would take minutes to build.
    let image = if image::embedded_id().is_some() {
        image::prepare(state, Variant::Standard)
    } else {
        image::path(state, Variant::Standard)
    }?;
    anyhow::ensure!(image.exists(), "the image is not built yet");
    let failure = state::kvm_failure(state)?;
    // It may not exist.
    let _ = fs::remove_file(&failure);
    let Choice { accel, reason } = accel::choose(&image, &failure);
    Ok(Finding::new(if accel == Accel::Kvm { Status::Ok } else { Status::Warning }, reason))
}

fn without_device(cpuinfo: &str) -> Finding {
    let has = |flag: &str| cpuinfo.split_whitespace().any(|word| word == flag);
    match [("vmx", "kvm_intel"), ("svm", "kvm_amd")].iter().find(|(flag, _)| has(flag)) {
        Some((_, module)) => emulated(&format!("there is no {KVM_DEVICE}"))
            .with_fix(as_root(&format!("modprobe {module}"))),
        None => emulated(
            "the processor offers no virtualisation: enable it in the firmware, or nested virtualisation \
             in the hypervisor",
        ),
    }
}

/// Joining the device's group is permanent, but only helps if it has a group of its own.
fn grant_access(mut finding: Finding) -> Finding {
    let device = fs::metadata(KVM_DEVICE).ok();
    let device = device.filter(|device| device.gid() != 0 && device.mode() & 0o060 == 0o060);
    match device.and_then(|device| Group::from_gid(Gid::from_raw(device.gid())).ok()?) {
        Some(group) => {
            finding.detail += ". Log in again after the fix";
            finding.with_fix(as_root(&format!("usermod -aG {} {}", group.name, user())))
        }
        None => finding.with_fix(as_root(&format!("setfacl -m u:{}:rw {KVM_DEVICE}", user()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_versions_of_qemu_are_refused() {
        for (version, status) in [
            ("6.2.0 (Debian 1:6.2+dfsg-2ubuntu6)", Status::Error),
            ("7.1.94", Status::Error),
            ("7.2.0\nCopyright", Status::Ok),
            ("10.0.2", Status::Ok),
            ("unknown", Status::Warning),
            ("", Status::Warning),
        ] {
            let finding = judge_version(&format!("QEMU emulator version {version}"));
            assert_eq!(finding.status, status, "{version}");
            assert_eq!(finding.fix.is_some(), status == Status::Error, "{version}");
        }
    }

    #[test]
    fn the_module_of_kvm_depends_on_the_processor() {
        let fix = |flags| without_device(flags).fix.unwrap_or_default();
        assert!(fix("flags : fpu vmx sse").ends_with("modprobe kvm_intel"));
        assert!(fix("flags : fpu svm svm_lock").ends_with("modprobe kvm_amd"));
        assert_eq!(fix("flags : fpu hypervisor"), "");
    }
}
