//! Chooses the accelerator. KVM is tested by a boot, because it may not work even if /dev/kvm opens. A
//! failure, which takes a second to find out, is remembered until the host restarts.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use api::description::Accel;
use hostkit::{clock, script};

/// The program that runs the machines.
pub const QEMU: &str = "qemu-system-x86_64";
/// The device of KVM.
pub const KVM_DEVICE: &str = "/dev/kvm";

/// Exit status of the image when a setting is invalid (see `Exit` in `unikernel/platform`).
const BAD_SETTING: i32 = 33;
const BOOT_TIMEOUT: Duration = Duration::from_secs(5);
/// KVM has at least this long, and three times as long as emulation takes at the same time.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Package managers, and how each installs QEMU.
const INSTALLERS: [(&str, &str); 3] = [
    ("/usr/bin/apt-get", "apt-get install qemu-system-x86"),
    ("/usr/bin/dnf", "dnf install qemu-system-x86"),
    ("/usr/bin/pacman", "pacman -S qemu-system-x86"),
];

/// The command that installs QEMU.
pub fn install_qemu() -> String {
    let found = INSTALLERS.iter().find(|(program, _)| Path::new(program).exists());
    script::as_root(found.unwrap_or(&INSTALLERS[0]).1)
}

/// The version in a text such as `QEMU emulator version 7.2.19 (Debian 1:7.2+dfsg-7)`, and its first two
/// numbers.
pub fn parse_qemu_version(text: &str) -> Option<(&str, (u32, u32))> {
    let version = text.split_whitespace().skip_while(|word| *word != "version").nth(1)?;
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    Some((version, (numbers.next()??, numbers.next()??)))
}

/// The first two numbers of the installed version, if QEMU tells them.
pub(crate) fn qemu_version() -> Option<(u32, u32)> {
    let output = Command::new(QEMU).arg("--version").output().ok()?;
    Some(parse_qemu_version(&String::from_utf8_lossy(&output.stdout))?.1)
}

/// Checks that QEMU is on the path, without the time that it takes to start it.
///
/// # Errors
/// If it is not, with the command that installs it.
pub(crate) fn require_qemu() -> anyhow::Result<()> {
    // Without the variable, the C library has a default.
    let Some(path) = std::env::var_os("PATH") else { return Ok(()) };
    let is_there = std::env::split_paths(&path).any(|folder| folder.join(QEMU).is_file());
    anyhow::ensure!(is_there, "{QEMU} is not installed; install it with '{}'", install_qemu());
    Ok(())
}

/// Checks that this user may use KVM.
///
/// # Errors
/// If its device cannot be opened.
pub fn open_kvm() -> std::io::Result<()> {
    fs::File::options().read(true).write(true).open(KVM_DEVICE).map(drop)
}

/// An accelerator, and why it was chosen.
#[derive(Clone, Debug)]
pub struct Choice {
    /// The accelerator.
    pub accel: Accel,
    /// The reason, as a clause for the user.
    pub reason: String,
}

impl Choice {
    fn emulation(cause: &str) -> Choice {
        Choice { accel: Accel::Tcg, reason: format!("{cause}; emulation is slower") }
    }
}

/// Chooses the fastest accelerator that works. The file `failure` remembers the ID of the host's last
/// restart, and why KVM has failed since.
pub fn choose(image: &Path, failure: &Path) -> Choice {
    if open_kvm().is_err() {
        return Choice::emulation("KVM is not available: cannot open /dev/kvm");
    }
    let test = || {
        boots_with_kvm(image).inspect_err(|reason| {
            // If it cannot be written, the next start takes longer.
            let _ = fs::write(failure, format!("{}\n{reason}\n", boot_id()));
        })
    };
    match failure_since_restart(failure).map_or_else(test, Err) {
        Ok(()) => Choice { accel: Accel::Kvm, reason: "KVM is available".into() },
        Err(reason) => Choice::emulation(&format!("KVM does not work: {reason}")),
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

/// A machine that boots the image without settings, which it must reject. It is ended on drop.
struct TestBoot(Child);

impl TestBoot {
    fn start(image: &Path, accel: &str, cpu: &str) -> Result<TestBoot, String> {
        let mut command = Command::new(QEMU);
        command.args(["-accel", accel, "-cpu", cpu, "-M", "q35", "-m", "64"]);
        command.args(["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"]);
        command.args(["-device", "isa-debug-exit,iobase=0xf4,iosize=0x04", "-kernel"]).arg(image);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(TestBoot).map_err(|error| error.to_string())
    }

    fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }
}

impl Drop for TestBoot {
    fn drop(&mut self) {
        // Neither has an effect on a child that was waited for.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An emulated machine boots at the same time. It shows how long to wait on this host, so that a KVM that
/// hangs does not delay the first start by seconds.
fn boots_with_kvm(image: &Path) -> Result<(), String> {
    let mut kvm = TestBoot::start(image, "kvm", "host")?;
    let mut emulated = TestBoot::start(image, "tcg", "max")?;
    let start = clock::now();
    let mut timeout = BOOT_TIMEOUT;
    loop {
        let elapsed = clock::now() - start;
        if emulated.status().is_some_and(|status| status.code() == Some(BAD_SETTING)) {
            timeout = timeout.min(TIMEOUT_MIN.max(3 * elapsed));
        }
        match kvm.status() {
            Some(status) if status.code() == Some(BAD_SETTING) => return Ok(()),
            Some(status) => return Err(format!("test boot failed with {status}")),
            None if elapsed < timeout => std::thread::sleep(Duration::from_millis(10)),
            None => return Err("test boot timed out".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_remembered_until_the_host_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("kvm-failure");
        assert_eq!(failure_since_restart(&file), None);
        fs::write(&file, format!("{}\nno luck\n", boot_id())).unwrap();
        assert_eq!(failure_since_restart(&file), Some("no luck".into()));
        for other in ["another-boot\nno luck\n", "", "nonsense"] {
            fs::write(&file, other).unwrap();
            assert_eq!(failure_since_restart(&file), None);
        }
    }
}
