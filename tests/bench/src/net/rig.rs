//! The test set-up of a network benchmark: machines and a switch or bridge, removed on drop.

use std::fs;
use std::os::fd::{AsRawFd, RawFd};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Program, wait};
use hostkit::{clock, interrupt};
use launcher::console;
use launcher::host::{process, qmp};
use launcher::machines::machine::TRANSLATION_CACHE_MIB;
use launcher::network::Bridge;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::Pid;
use serde_json::{Value, json};
use vswitch::client::Client;
use vswitch::control::Request;

use super::guest::kernel;

pub(super) use super::guest::{Backend, Guest, Pace, mac};

/// Timeouts of a boot and of a measurement.
const BOOTS_WITHIN: Duration = Duration::from_secs(30);
const ENDS_WITHIN: Duration = Duration::from_secs(300);
/// How long machines need to set up their rings before testpmd forwards frames.
pub(super) const SETTLES: Duration = Duration::from_secs(2);
/// QEMU's names of the offloads of a NIC.
const OFFLOADS: [&str; 10] = [
    "csum",
    "guest_csum",
    "host_tso4",
    "host_tso6",
    "host_ecn",
    "host_ufo",
    "guest_tso4",
    "guest_tso6",
    "guest_ecn",
    "guest_ufo",
];

/// A switch, or a program that replaces it, and machines.
pub(super) struct Rig {
    machines: Vec<Program>,
    /// Our switch, or the program that replaces it.
    switch: Option<Program>,
    bridge: Option<Bridge>,
    folder: tempfile::TempDir,
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.machines.clear();
        if let Some(bridge) = &self.bridge {
            bridge.remove();
        }
    }
}

impl Rig {
    /// An empty set-up with a folder for its sockets.
    pub(super) fn new() -> Result<Rig> {
        let folder = tempfile::TempDir::with_prefix("coterie-net-")?;
        Ok(Rig { folder, switch: None, bridge: None, machines: Vec::new() })
    }

    /// Starts the network and machines with our packet generator.
    pub(super) fn with_machines(count: usize, pace: Pace, backend: Backend) -> Result<Rig> {
        Rig::with_guests(count, Guest::Ours(pace), backend)
    }

    /// Starts the network and machines with this guest, which must have our shell.
    pub(super) fn with_guests(count: usize, guest: Guest<'_>, backend: Backend) -> Result<Rig> {
        let mut rig = Rig::new()?;
        match backend.port_kind() {
            Some(_) => rig.start_switch(count, backend)?,
            None => {
                rig.bridge = Some(Bridge::make(&format!("coterie-bench-{}", std::process::id()))?)
            }
        }
        rig.boot(count, guest, backend).map(|()| rig)
    }

    /// Starts machines, and waits until they answer.
    pub(super) fn boot(&mut self, count: usize, guest: Guest<'_>, backend: Backend) -> Result<()> {
        (1..=count).try_for_each(|number| self.start_machine(number, guest, backend))?;
        (1..=count).try_for_each(|number| self.wait_until_booted(number))
    }

    /// Lets the network learn the addresses of the first two machines, so that no later frame is flooded.
    pub(super) fn learn_addresses(&self) -> Result<()> {
        self.measure(1, &format!("echo {} count=10", mac(2))).map(drop)
    }

    /// Starts our switch.
    pub(super) fn start_switch(&mut self, ports: usize, backend: Backend) -> Result<()> {
        let program = std::env::current_exe()?.with_file_name("vswitch");
        let mut command = Command::new(program);
        command.arg("--control").arg(self.control());
        let kind = backend.port_kind().context("our switch does not support this backend")?;
        for number in 1..=ports {
            let port = format!("{number}={kind}:{}", self.port(number).display());
            command.args(["--port", &port]);
        }
        self.switch =
            Some(Program(process::start(&mut command, &self.folder.path().join("switch.log"))?));
        poll("the switch answers", || Ok(Client::connect(&self.control()).is_ok()))
    }

    /// Starts DPDK's testpmd instead of our switch, and machines with this guest. It drops frames (`rxonly`)
    /// or forwards them (`io`).
    pub(super) fn with_testpmd(count: usize, guest: Guest<'_>, mode: &str) -> Result<Rig> {
        let mut rig = Rig::new()?;
        let log = rig.folder.path().join("other.log");
        let mut testpmd =
            Program(process::start(&mut super::testpmd::device(&rig, count, mode), &log)?);
        let started = poll("it opens its ports", || {
            ensure!(testpmd.0.try_wait()?.is_none(), "it has exited");
            Ok((1..=count).all(|number| rig.port(number).exists()))
        });
        started.with_context(|| format!("testpmd failed to start: {}", tail(&log)))?;
        rig.switch = Some(testpmd);
        rig.boot(count, guest, Backend::VhostUser)?;
        std::thread::sleep(SETTLES);
        Ok(rig)
    }

    /// Stops the program that replaces our switch, and returns its output.
    pub(super) fn stop_testpmd(&self) -> Result<String> {
        process::terminate(&[self.switch()?])?;
        Ok(self.testpmd_output())
    }

    /// Starts a program that replaces a machine.
    pub(super) fn start_driver(&mut self, number: usize, command: &mut Command) -> Result<()> {
        self.machines.push(Program(process::start(command, &self.log(number))?));
        poll("the program connects", || Ok(self.ports()?[number - 1]["plugged"] == true))
            .with_context(|| tail(&self.log(number)))
    }

    /// Stops that program, and returns its output.
    pub(super) fn stop_driver(&self, number: usize) -> Result<String> {
        process::terminate(&[self.machine(number)?])?;
        Ok(fs::read_to_string(self.log(number))?)
    }

    /// The output of the program that replaces our switch.
    pub(super) fn testpmd_output(&self) -> String {
        fs::read_to_string(self.folder.path().join("other.log")).unwrap_or_default()
    }

    fn control(&self) -> PathBuf {
        self.folder.path().join("switch.sock")
    }

    /// The socket that connects a machine to the switch.
    pub(super) fn port(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.port"))
    }

    fn serial(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.serial"))
    }

    /// The QMP socket of a machine.
    fn qmp(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.qmp"))
    }

    /// The log of a machine's process.
    fn log(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.log"))
    }

    /// The log of a machine's serial port.
    fn serial_log_file(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.said"))
    }

    /// Starts a machine. Its port must be open already.
    pub(super) fn start_machine(
        &mut self,
        number: usize,
        guest: Guest<'_>,
        backend: Backend,
    ) -> Result<()> {
        let (memory_mib, processors) = (guest.memory_mib(), guest.processors());
        let threads = if processors > 1 { "multi" } else { "single" };
        let mut command = Command::new("qemu-system-x86_64");
        let accelerator = format!("tcg,thread={threads},tb-size={TRANSLATION_CACHE_MIB}");
        command.args(["-accel", &accelerator, "-cpu", "max"]);
        command.args(["-smp", &processors.to_string()]);
        command.args(["-m", &memory_mib.to_string(), "-M", "q35,memory-backend=m"]);
        let memory = format!("memory-backend-memfd,id=m,size={memory_mib}M,share=on");
        command.args(["-object", &memory, "-nodefaults", "-no-user-config"]);
        command.args(["-display", "none", "-no-reboot"]);
        command.args(["-device", "isa-debug-exit,iobase=0xf4,iosize=0x04"]);
        let taps =
            self.bridge.as_ref().map(|bridge| bridge.taps(&format!("card{number}"), processors));
        let taps = taps.transpose()?.unwrap_or_default();
        for tap in &taps {
            // QEMU inherits it.
            fcntl(tap, FcntlArg::F_SETFD(FdFlag::empty()))?;
        }
        let tap_numbers: Vec<_> = taps.iter().map(AsRawFd::as_raw_fd).collect();
        command.args(self.nic(number, guest, backend, &tap_numbers)?);
        let serial = format!(
            "socket,id=serial,path={},server=on,wait=off,logfile={}",
            self.serial(number).display(),
            self.serial_log_file(number).display()
        );
        let qmp = format!("unix:{},server=on,wait=off", self.qmp(number).display());
        command.args(["-qmp", &qmp]);
        command.args(["-chardev", &serial, "-serial", "chardev:serial"]).args(kernel(guest)?);
        self.machines.push(Program(process::start(&mut command, &self.log(number))?));
        Ok(())
    }

    fn nic(
        &self,
        number: usize,
        guest: Guest<'_>,
        backend: Backend,
        taps: &[RawFd],
    ) -> Result<Vec<String>> {
        let port = self.port(number);
        let netdev = match backend {
            Backend::VhostUser => {
                format!("vhost-user,id=net,chardev=port,queues={}", guest.processors())
            }
            Backend::Stream => {
                format!("stream,id=net,server=off,addr.type=unix,addr.path={}", port.display())
            }
            Backend::Tap => {
                ensure!(!taps.is_empty(), "this set-up has no bridge");
                let taps: Vec<_> = taps.iter().map(RawFd::to_string).collect();
                let option = if taps.len() > 1 { "fds" } else { "fd" };
                format!("tap,id=net,{option}={},vhost=off", taps.join(":"))
            }
        };
        let mut words = vec!["-netdev".into(), netdev, "-device".into()];
        if backend == Backend::VhostUser {
            let chardev = format!("socket,id=port,path={}", port.display());
            words.splice(0..0, ["-chardev".into(), chardev]);
        }
        // Without vectors: see `scripts/launcher/src/machines/machine.rs`.
        let mut nic =
            format!("virtio-net-pci,id=card,netdev=net,mac={},disable-legacy=on", mac(number));
        if let Guest::Ringed(size) = guest {
            nic += &format!(",rx_queue_size={size},tx_queue_size={size}");
        }
        if guest == Guest::Packed {
            nic += ",packed=on";
        }
        if let Guest::LinuxStream(_) = guest {
            nic.extend(OFFLOADS.map(|offload| format!(",{offload}=off")));
        }
        nic += match (guest.processors(), backend) {
            (1, _) => "",
            // QEMU's own NIC supports receive-side scaling.
            (_, Backend::Tap) => ",mq=on,rss=on",
            _ => ",mq=on",
        };
        words.push(nic + ",romfile=,vectors=0");
        Ok(words)
    }

    /// Waits until a machine answers on its shell.
    pub(super) fn wait_until_booted(&self, number: usize) -> Result<()> {
        // Input that arrives before the first output is lost.
        poll(&format!("machine {number} boots"), || Ok(!self.serial_log(number).is_empty()))?;
        self.ask(number, "status").map(drop)
    }

    /// Waits until a text appears in a machine's log.
    pub(super) fn wait_for_output(&self, number: usize, words: &str) -> Result<()> {
        let what = format!("machine {number} prints '{words}'");
        poll(&what, || Ok(self.serial_log(number).contains(words)))
    }

    /// The log of a machine's serial port.
    pub(super) fn serial_log(&self, number: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.serial_log_file(number)).unwrap_or_default())
            .into_owned()
    }

    /// Runs a shell command on a machine and returns its JSON output.
    pub(super) fn ask(&self, number: usize, command: &str) -> Result<Value> {
        interrupt::check()?;
        let answer = console::run(&self.serial(number), &format!("{command} --json"))?;
        ensure!(answer.status == 0, "machine {number}: {}", answer.output.trim());
        Ok(serde_json::from_str(&answer.output)?)
    }

    /// Starts a measurement on a machine and waits for the result.
    pub(super) fn measure(&self, number: usize, command: &str) -> Result<Value> {
        self.ask(number, command)?;
        self.finished(number).with_context(|| command.to_owned())
    }

    /// Waits until a machine's measurement has finished, and returns the result.
    pub(super) fn finished(&self, number: usize) -> Result<Value> {
        let deadline = clock::now() + ENDS_WITHIN;
        loop {
            std::thread::sleep(Duration::from_millis(200));
            let status = self.ask(number, "status")?;
            if status["busy"] == false {
                return self.ask(number, "result");
            }
            ensure!(clock::now() < deadline, "the measurement did not finish in time");
        }
    }

    /// The number of frames from a machine, as counted by the switch.
    pub(super) fn frames_in(&self, number: usize) -> Result<u64> {
        let ports = self.ports()?;
        ports[number - 1]["statistics"]["frames_in"].as_u64().context("no counters for this port")
    }

    /// Sends a command to the switch, and returns its answer.
    pub(super) fn request(&self, request: &Request) -> Result<Value> {
        Client::connect(&self.control())?.request(request)
    }

    /// The switch's ports with their counters, in the order of the machines.
    pub(super) fn ports(&self) -> Result<Value> {
        Ok(self.request(&Request::Ports)?["ports"].take())
    }

    /// The Linux bridge, if the set-up has one.
    pub(super) fn bridge(&self) -> Result<&Bridge> {
        self.bridge.as_ref().context("this set-up has no bridge")
    }

    /// The virtio features that a machine's driver has negotiated, by QEMU's names.
    pub(super) fn negotiated(&self, number: usize) -> Result<Vec<String>> {
        let nic = json!({ "path": "/machine/peripheral/card/virtio-backend" });
        let status = qmp::execute_with(&self.qmp(number), "x-query-virtio-status", &nic)?;
        let names = status["guest-features"]["dev-features"]
            .as_array()
            .context("no features in QEMU's answer")?;
        Ok(names.iter().filter_map(|name| Some(name.as_str()?.to_owned())).collect())
    }

    /// The number of frames from all machines, and of the switch's system calls for waiting and
    /// notifications.
    pub(super) fn switch_work(&self) -> Result<(u64, u64)> {
        let answer = self.request(&Request::Ports)?;
        let ports = answer["ports"].as_array().context("no ports in the switch's answer")?;
        let sum = |name: &str| {
            ports.iter().filter_map(|port| port["statistics"][name].as_u64()).sum::<u64>()
        };
        let rests = ["waits", "naps"].iter().filter_map(|name| answer[*name].as_u64());
        Ok((sum("frames_in"), rests.sum::<u64>() + sum("kicks") + sum("calls")))
    }

    /// The process of a machine.
    pub(super) fn machine(&self, number: usize) -> Result<Pid> {
        let machine = self.machines.get(number - 1).context("this machine was not started")?;
        Ok(Pid::from_raw(i32::try_from(machine.0.id())?))
    }

    /// The process of the switch.
    pub(super) fn switch(&self) -> Result<Pid> {
        let switch = self.switch.as_ref().context("this set-up has no switch")?;
        Ok(Pid::from_raw(i32::try_from(switch.0.id())?))
    }
}

fn poll(what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
    wait::poll(what, BOOTS_WITHIN, Duration::from_millis(20), holds)
}

/// The last line of a log.
fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    text.lines().last().unwrap_or("its log is empty").to_owned()
}
