//! The test set-up of a network benchmark: machines and a switch or bridge, removed on drop.

use std::fs;
use std::os::fd::{AsRawFd, RawFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::Context;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::Pid;
use serde_json::{Value, json};
use vswitch::client::Client;
use vswitch::control::Request;

use super::guest::kernel;
pub(super) use super::guest::{Backend, Guest, Pace, SMP_IMAGE, mac};
use launcher::cluster::network::Bridge;
use launcher::cluster::{console, process, qmp};
use launcher::{clock, image, interrupt};

/// Timeouts of a boot and of a measurement.
const BOOTS_WITHIN: Duration = Duration::from_secs(30);
const ENDS_WITHIN: Duration = Duration::from_secs(300);

/// A switch, or a program in its place, and machines.
pub(super) struct Rig {
    folder: PathBuf,
    /// Our switch, or the program in its place.
    switch: Option<Child>,
    bridge: Option<Bridge>,
    machines: Vec<Child>,
}

impl Drop for Rig {
    fn drop(&mut self) {
        let children = self.machines.iter_mut().chain(&mut self.switch);
        for child in children {
            // It may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
        if let Some(bridge) = &self.bridge {
            bridge.remove();
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

impl Rig {
    /// An empty set-up with a folder for its sockets. The folder belongs to this process, because several
    /// benchmarks can run at the same time.
    pub(super) fn new() -> anyhow::Result<Rig> {
        let root = image::root()?;
        let name = format!("target/net-bench.{}", std::process::id());
        let folder = root.join(name);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder)?;
        Ok(Rig { folder, switch: None, bridge: None, machines: Vec::new() })
    }

    /// Starts the network and machines with our packet generator.
    pub(super) fn with_machines(count: usize, pace: Pace, backend: Backend) -> anyhow::Result<Rig> {
        Rig::with_guests(count, Guest::Ours(pace), backend)
    }

    /// Starts the network and machines with this guest, which must have our shell.
    pub(super) fn with_guests(
        count: usize,
        guest: Guest<'_>,
        backend: Backend,
    ) -> anyhow::Result<Rig> {
        let mut rig = Rig::new()?;
        match backend.port_kind() {
            Some(_) => rig.start_switch(count, backend)?,
            None => {
                rig.bridge = Some(Bridge::make(&format!("coterie-bench-{}", std::process::id()))?)
            }
        }
        for number in 1..=count {
            rig.start_machine(number, guest, backend)?;
        }
        for number in 1..=count {
            rig.wait_until_booted(number)?;
        }
        Ok(rig)
    }

    /// Starts our switch.
    pub(super) fn start_switch(&mut self, ports: usize, backend: Backend) -> anyhow::Result<()> {
        let program = std::env::current_exe()?.with_file_name("vswitch");
        let mut command = Command::new(program);
        command.arg("--control").arg(self.control());
        let kind = backend.port_kind().context("our switch does not support this backend")?;
        for number in 1..=ports {
            let port = format!("{number}={kind}:{}", self.port(number).display());
            command.args(["--port", &port]);
        }
        self.switch = Some(process::start(&mut command, &self.folder.join("switch.log"))?);
        let deadline = clock::now() + Duration::from_secs(5);
        while Client::connect(&self.control()).is_err() {
            anyhow::ensure!(clock::now() < deadline, "no answer from the switch");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Starts a program in the place of our switch, and waits for the sockets of its ports.
    pub(super) fn start_other(
        &mut self,
        command: &mut Command,
        ports: usize,
    ) -> anyhow::Result<()> {
        let log = self.folder.join("other.log");
        let mut child = process::start(command, &log)?;
        let deadline = clock::now() + BOOTS_WITHIN;
        while !(1..=ports).all(|number| self.port(number).exists()) {
            interrupt::check()?;
            let is_over = child.try_wait()?.is_some() || clock::now() >= deadline;
            anyhow::ensure!(
                !is_over,
                "{} failed to start: {}",
                command.get_program().display(),
                tail(&log)
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        self.switch = Some(child);
        Ok(())
    }

    /// Stops the program in the place of our switch, and returns its output.
    pub(super) fn end_other(&self) -> anyhow::Result<String> {
        process::end(&[self.switch()?], true)?;
        Ok(self.other_said())
    }

    /// Starts a program in the place of a machine.
    pub(super) fn start_in_place(
        &mut self,
        number: usize,
        command: &mut Command,
    ) -> anyhow::Result<()> {
        self.machines.push(process::start(command, &self.log(number))?);
        let deadline = clock::now() + BOOTS_WITHIN;
        while self.ports()?[number - 1]["plugged"] != true {
            interrupt::check()?;
            let said = tail(&self.log(number));
            anyhow::ensure!(
                clock::now() < deadline,
                "the program did not connect to the switch: {said}"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Stops that program, and returns its output.
    pub(super) fn end_in_place(&self, number: usize) -> anyhow::Result<String> {
        process::end(&[self.machine(number)?], true)?;
        Ok(fs::read_to_string(self.log(number))?)
    }

    /// The output of the program in the place of our switch.
    pub(super) fn other_said(&self) -> String {
        fs::read_to_string(self.folder.join("other.log")).unwrap_or_default()
    }

    fn control(&self) -> PathBuf {
        self.folder.join("switch.sock")
    }

    /// The socket that connects a machine to the switch.
    pub(super) fn port(&self, number: usize) -> PathBuf {
        self.folder.join(format!("{number}.port"))
    }

    fn serial(&self, number: usize) -> PathBuf {
        self.folder.join(format!("{number}.serial"))
    }

    /// The QMP socket of a machine.
    fn qmp(&self, number: usize) -> PathBuf {
        self.folder.join(format!("{number}.qmp"))
    }

    /// The log of a machine's process.
    fn log(&self, number: usize) -> PathBuf {
        self.folder.join(format!("{number}.log"))
    }

    /// The log of a machine's serial port.
    fn said(&self, number: usize) -> PathBuf {
        self.folder.join(format!("{number}.said"))
    }

    /// Starts a machine. Its port must be open already.
    pub(super) fn start_machine(
        &mut self,
        number: usize,
        guest: Guest<'_>,
        backend: Backend,
    ) -> anyhow::Result<()> {
        let (memory_mib, processors) = (guest.memory_mib(), guest.processors());
        let threads = if processors > 1 { "multi" } else { "single" };
        let mut command = Command::new("qemu-system-x86_64");
        command.args(["-accel", &format!("tcg,thread={threads},tb-size=32"), "-cpu", "max"]);
        // The kernel reads the processors from a firmware table that has one entry per socket.
        command.args(["-smp", &format!("{processors},sockets={processors}")]);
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
        command.args(self.card(number, guest, backend, &tap_numbers)?);
        let serial = format!(
            "socket,id=serial,path={},server=on,wait=off,logfile={}",
            self.serial(number).display(),
            self.said(number).display()
        );
        let qmp = format!("unix:{},server=on,wait=off", self.qmp(number).display());
        command.args(["-qmp", &qmp]);
        command.args(["-chardev", &serial, "-serial", "chardev:serial"]).args(kernel(guest)?);
        self.machines.push(process::start(&mut command, &self.log(number))?);
        Ok(())
    }

    fn card(
        &self,
        number: usize,
        guest: Guest<'_>,
        backend: Backend,
        taps: &[RawFd],
    ) -> anyhow::Result<Vec<String>> {
        let port = self.port(number);
        let netdev = match backend {
            Backend::VhostUser => {
                format!("vhost-user,id=net,chardev=port,queues={}", guest.processors())
            }
            Backend::Stream => {
                format!("stream,id=net,server=off,addr.type=unix,addr.path={}", port.display())
            }
            Backend::Tap => {
                anyhow::ensure!(!taps.is_empty(), "this set-up has no bridge");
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
        // Without vectors: see `scripts/launcher/src/cluster/machine.rs`.
        let mut card =
            format!("virtio-net-pci,id=card,netdev=net,mac={},disable-legacy=on", mac(number));
        if let Guest::Ringed(size) = guest {
            card += &format!(",rx_queue_size={size},tx_queue_size={size}");
        }
        if guest == Guest::Packed {
            card += ",packed=on";
        }
        card += match (guest.processors(), backend) {
            (1, _) => "",
            // QEMU's own card supports receive-side scaling.
            (_, Backend::Tap) => ",mq=on,rss=on",
            _ => ",mq=on",
        };
        words.push(card + ",romfile=,vectors=0");
        Ok(words)
    }

    /// Waits until a machine answers on its shell.
    pub(super) fn wait_until_booted(&self, number: usize) -> anyhow::Result<()> {
        let deadline = clock::now() + BOOTS_WITHIN;
        // Input that arrives before the first output is lost.
        while fs::metadata(self.said(number)).map_or(0, |said| said.len()) == 0 {
            anyhow::ensure!(clock::now() < deadline, "machine {number} did not boot in time");
            std::thread::sleep(Duration::from_millis(20));
        }
        self.ask(number, "status").map(drop)
    }

    /// Waits until a text appears in a machine's log.
    pub(super) fn wait_until_said(&self, number: usize, words: &str) -> anyhow::Result<()> {
        let deadline = clock::now() + BOOTS_WITHIN;
        while !self.everything_said(number).contains(words) {
            interrupt::check()?;
            anyhow::ensure!(
                clock::now() < deadline,
                "machine {number} did not print '{words}' in time"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// The log of a machine's serial port.
    pub(super) fn everything_said(&self, number: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.said(number)).unwrap_or_default()).into_owned()
    }

    /// Runs a shell command on a machine and returns its JSON output.
    pub(super) fn ask(&self, number: usize, command: &str) -> anyhow::Result<Value> {
        interrupt::check()?;
        let answer = console::run(&self.serial(number), &format!("{command} --json"))?;
        anyhow::ensure!(answer.status == 0, "machine {number}: {}", answer.output.trim());
        Ok(serde_json::from_str(&answer.output)?)
    }

    /// Starts a measurement on a machine and waits for the result.
    pub(super) fn measure(&self, number: usize, command: &str) -> anyhow::Result<Value> {
        self.ask(number, command)?;
        self.finished(number).with_context(|| command.to_owned())
    }

    /// Waits until a machine's measurement has finished, and returns the result.
    pub(super) fn finished(&self, number: usize) -> anyhow::Result<Value> {
        let deadline = clock::now() + ENDS_WITHIN;
        loop {
            std::thread::sleep(Duration::from_millis(200));
            let status = self.ask(number, "status")?;
            if status["busy"] == false {
                return self.ask(number, "result");
            }
            anyhow::ensure!(clock::now() < deadline, "the measurement did not finish in time");
        }
    }

    /// The number of frames from a machine, as counted by the switch.
    pub(super) fn frames_in(&self, number: usize) -> anyhow::Result<u64> {
        let ports = self.ports()?;
        ports[number - 1]["statistics"]["frames_in"].as_u64().context("no counters for this port")
    }

    /// The switch's ports with their counters, in the order of the machines.
    pub(super) fn ports(&self) -> anyhow::Result<Value> {
        Ok(Client::connect(&self.control())?.request(&Request::Ports)?["ports"].take())
    }

    /// The Linux bridge, if the set-up has one.
    pub(super) fn bridge(&self) -> anyhow::Result<&Bridge> {
        self.bridge.as_ref().context("this set-up has no bridge")
    }

    /// The virtio features that a machine's driver has negotiated, by QEMU's names.
    pub(super) fn negotiated(&self, number: usize) -> anyhow::Result<Vec<String>> {
        let card = json!({ "path": "/machine/peripheral/card/virtio-backend" });
        let status = qmp::execute_with(&self.qmp(number), "x-query-virtio-status", &card)?;
        let names = status["guest-features"]["dev-features"]
            .as_array()
            .context("no features in QEMU's answer")?;
        Ok(names.iter().filter_map(|name| Some(name.as_str()?.to_owned())).collect())
    }

    /// The number of frames from all machines, and of the switch's system calls for waiting and
    /// notifications.
    pub(super) fn switch_work(&self) -> anyhow::Result<(u64, u64)> {
        let answer = Client::connect(&self.control())?.request(&Request::Ports)?;
        let ports = answer["ports"].as_array().context("no ports in the switch's answer")?;
        let sum = |name: &str| {
            ports.iter().filter_map(|port| port["statistics"][name].as_u64()).sum::<u64>()
        };
        let rests = ["waits", "naps"].iter().filter_map(|name| answer[*name].as_u64());
        Ok((sum("frames_in"), rests.sum::<u64>() + sum("kicks") + sum("calls")))
    }

    /// The process of a machine.
    pub(super) fn machine(&self, number: usize) -> anyhow::Result<Pid> {
        let machine = self.machines.get(number - 1).context("this machine was not started")?;
        Ok(Pid::from_raw(i32::try_from(machine.id())?))
    }

    /// The process of the switch.
    pub(super) fn switch(&self) -> anyhow::Result<Pid> {
        let switch = self.switch.as_ref().context("this set-up has no switch")?;
        Ok(Pid::from_raw(i32::try_from(switch.id())?))
    }
}

/// The last line of a log.
fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    text.lines().last().unwrap_or("its log is empty").to_owned()
}
