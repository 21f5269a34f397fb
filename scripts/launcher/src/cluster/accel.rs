//! Chooses the accelerator. KVM is tested by a boot, because it may not work even if /dev/kvm opens. A
//! failure, which takes seconds to find out, is remembered until the host restarts.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::state::Accel;
use crate::clock;

/// Exit status of the image when a setting is invalid (see `Exit` in `unikernel/platform`).
const BAD_SETTING: i32 = 33;
const BOOTS_WITHIN: Duration = Duration::from_secs(5);

/// The fastest accelerator that works, and the reason for the choice. The file `failure` remembers the ID of
/// the host's last restart, and why KVM has failed since.
pub fn choose(image: &Path, failure: &Path) -> (Accel, String) {
    if fs::File::options().read(true).write(true).open("/dev/kvm").is_err() {
        return (
            Accel::Tcg,
            "KVM is not available: cannot open /dev/kvm; emulation is slower".into(),
        );
    }
    let test = || {
        boots_with_kvm(image).inspect_err(|reason| {
            // If it cannot be written, the next start takes longer.
            let _ = fs::write(failure, format!("{}\n{reason}\n", boot_id()));
        })
    };
    match failure_since_restart(failure).map_or_else(test, Err) {
        Ok(()) => (Accel::Kvm, "KVM is available".into()),
        Err(reason) => (Accel::Tcg, format!("KVM does not work: {reason}; emulation is slower")),
    }
}

/// Identifies the time since the last restart of the host.
fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().into()
}

/// Why KVM has failed since the last restart, if it has.
fn failure_since_restart(failure: &Path) -> Option<String> {
    let text = fs::read_to_string(failure).ok()?;
    let (boot, reason) = text.trim_end().split_once('\n')?;
    (boot == boot_id()).then(|| reason.into())
}

/// Boots the image without settings, which it must reject.
fn boots_with_kvm(image: &Path) -> Result<(), String> {
    let mut command = Command::new("qemu-system-x86_64");
    command.args(["-accel", "kvm", "-cpu", "host", "-M", "q35", "-m", "64"]);
    command.args(["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"]);
    command.args(["-device", "isa-debug-exit,iobase=0xf4,iosize=0x04", "-kernel"]).arg(image);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|error| error.to_string())?;
    let deadline = clock::now() + BOOTS_WITHIN;
    loop {
        match child.try_wait() {
            Ok(Some(status)) if status.code() == Some(BAD_SETTING) => return Ok(()),
            Ok(Some(status)) => return Err(format!("test boot failed with {status}")),
            Ok(None) if clock::now() < deadline => std::thread::sleep(Duration::from_millis(10)),
            Ok(None) | Err(_) => {
                // The child has not been waited for, so its process ID is still valid.
                let _ = child.kill();
                let _ = child.wait();
                return Err("test boot timed out".into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_remembered_until_the_host_restarts() {
        let folder = std::env::temp_dir().join(format!("coterie-accel-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let file = folder.join("kvm-failure");
        assert_eq!(failure_since_restart(&file), None);
        fs::write(&file, format!("{}\nno luck\n", boot_id())).unwrap();
        assert_eq!(failure_since_restart(&file), Some("no luck".into()));
        for other in ["another-boot\nno luck\n", "", "nonsense"] {
            fs::write(&file, other).unwrap();
            assert_eq!(failure_since_restart(&file), None);
        }
        fs::remove_dir_all(&folder).unwrap();
    }
}
