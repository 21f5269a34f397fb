//! One node that boots from the disk of `disk-image`, or from the files of `export`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use api::transport::{Credentials, Reply};
use harness::{Cluster, program, wait};
use launcher::machines::machine::EXIT_DEVICE;
use runner::needs::require;
use serde_json::{Value, json};

use super::World;
use super::guest::{BIOS, BLK, BOOTS_WITHIN, Guest, SCSI, UEFI, require_grub, require_uefi};
use super::lone::IMAGE;

const TOKEN: &str = "0123456789abcdef";
/// With the hash of the token, and as an editor on Windows saves it.
const USER_DATA: &str = "\u{feff}# one node\r\ncoterie.id=1 coterie.cluster=c0ffee\r\ncoterie.peers=1\r\n\
    coterie.network=dhcp coterie.secure=no\r\n\
    coterie.token_sha256=9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f\r\n";
const RAW: &str = "-drive file=disk.img,format=raw,if=none,id=disk";

/// The folder and the ports of the node.
struct Bench {
    cluster: Cluster,
    folder: PathBuf,
}

impl Bench {
    fn new(world: &mut World) -> Result<Bench> {
        let cluster = world.cluster()?;
        let folder = cluster.folder();
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("user-data"), USER_DATA)?;
        Ok(Bench { cluster, folder })
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).to_string_lossy().into_owned()
    }

    /// Writes a new disk, perhaps with the user data.
    fn write_disk(&self, name: &str, has_settings: bool) -> Result<Value> {
        let (path, user_data) = (self.path(name), self.path("user-data"));
        let _ = fs::remove_file(&path);
        let mut words = vec!["disk-image", &path, "--image", IMAGE, "--disk-size", "32"];
        words.extend(["--user-data", &user_data].into_iter().filter(|_| has_settings));
        self.cluster.run_json(&words)
    }

    /// The user network of QEMU has a DHCP server.
    fn network(&self) -> String {
        let (resp, http) = (self.cluster.resp_port(1), self.cluster.http_port(1));
        format!(
            "-netdev user,id=net,restrict=on,\
             hostfwd=tcp:127.0.0.1:{resp}-:6379,hostfwd=tcp:127.0.0.1:{http}-:80"
        )
    }

    fn start(&self, options: &str) -> Result<Guest> {
        Guest::start(
            &self.folder,
            &format!("{} -device virtio-net-pci,netdev=net {options}", self.network()),
        )
    }

    /// Checks that a machine serves, and is the `count`th to do so with its disk.
    fn expect_start(&self, guest: Guest, count: u64) -> Result<Guest> {
        let leads = || {
            Ok(self
                .cluster
                .redis(1)
                .and_then(|mut it| harness::resp::get(&mut it, "starts"))
                .is_ok())
        };
        wait::until("the node serves", BOOTS_WITHIN, leads).with_context(|| guest.printed())?;
        let found: u64 = redis::cmd("INCR").arg("starts").query(&mut self.cluster.redis(1)?)?;
        ensure!(found == count, "the disk has seen {found} starts, not {count}");
        Ok(guest)
    }

    /// Sends a request with the token. Returns the status and the text.
    fn request(&self, method: &str, path: &str, body: &[u8]) -> Result<(u16, String)> {
        let url = format!("http://127.0.0.1:{}{path}", self.cluster.http_port(1));
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = request.header("Authorization", format!("Bearer {TOKEN}")).body(body)?;
        let reply = Reply::read(Credentials::default().agent(harness::TIMEOUT).run(request))?;
        Ok((reply.status, reply.text))
    }

    fn machine(&self, method: &str, route: &str, body: &[u8]) -> Result<Value> {
        let (status, text) = self.request(method, &format!("/v1/machine{route}"), body)?;
        ensure!(status == 200, "{method} {route}: {status} {text}");
        Ok(serde_json::from_str(&text)?)
    }

    /// Like [`Self::machine`], and checks the response against the OpenAPI file.
    fn as_documented(&self, method: &str, route: &str, body: &[u8]) -> Result<Value> {
        let response = self.machine(method, route, body)?;
        let mut check = Command::new("/usr/bin/python3");
        check.args(["tests/vm/clients/openapi.py", "--response", method]);
        let status = check.args([format!("/v1/machine{route}"), response.to_string()]).status()?;
        runner::needs::require(status.code() != Some(runner::SKIPPED), "scripts/setup --openapi")?;
        ensure!(status.success(), "{method} {route} is not as documented: {response}");
        Ok(response)
    }
}

/// The image is written to a larger disk that was used before, which is enlarged later. Each machine is
/// killed.
pub fn grows(world: &mut World) -> Result<()> {
    require_grub()?;
    let bench = Bench::new(world)?;
    let bytes = bench.write_disk("disk.qcow2", false)?["file_bytes"].as_u64();
    ensure!(bytes.is_some_and(|it| it <= 16 << 20), "the compressed disk has {bytes:?} bytes");
    bench.write_disk("disk.img", true)?;
    bench.cluster.fails(&["disk-image", &bench.path("disk.img")], &["never overwritten"])?;
    let disk = File::options().write(true).open(bench.path("disk.img"))?;
    disk.write_all_at(&vec![0xa5; 64 << 20], 64 << 20)?;
    for (count, disk_mib) in [(1, 128), (2, 512)] {
        disk.set_len(disk_mib << 20)?;
        let _guest = bench.expect_start(bench.start(&format!("{RAW} {BLK} -m 64"))?, count)?;
        let machine = bench.machine("GET", "", &[])?;
        ensure!(machine["disk_sectors"] == (disk_mib - 32) << 11, "{machine}");
        let (status, _) = bench.cluster.page(1, "/v1/machine/disk?sector=0")?;
        ensure!(status == 401, "a request without the token gets {status}");
    }
    Ok(())
}

/// One disk boots with every firmware, board and controller.
pub fn firmwares(world: &mut World) -> Result<()> {
    require_uefi()?;
    let bench = Bench::new(world)?;
    bench.write_disk("disk.qcow2", true)?;
    let (mut count, drive) = (0, "-drive file=disk.qcow2,if=none,id=disk");
    for firmware in [BIOS, UEFI] {
        for (board, controller) in [("q35", BLK), ("q35", SCSI), ("pc", BLK), ("pc", SCSI)] {
            count += 1;
            let processors = if controller == BLK { 1 } else { 2 };
            let options = format!("-M {board} {firmware} {drive} {controller} -smp {processors}");
            let mut guest = bench.expect_start(bench.start(&options)?, count)?;
            let found = bench.cluster.metric(1, "coterie_processors")?;
            ensure!(found == processors, "it uses {found} processors: {}", guest.printed());
            guest.monitor()?.execute("system_powerdown", json!({}))?;
            wait::exit("it powers off", harness::TIMEOUT, &mut guest.qemu.0)?;
        }
    }
    Ok(())
}

/// Volumes with user data, made by the usual tools.
pub fn seeds(world: &mut World) -> Result<()> {
    require_grub()?;
    let has_tools = ["xorrisofs", "mkfs.vfat", "mcopy"].into_iter().all(program::is_installed);
    require(has_tools, "xorriso, dosfstools and mtools (scripts/setup --hosts)")?;
    let bench = Bench::new(world)?;
    bench.write_disk("disk.img", false)?;
    fs::create_dir_all(bench.folder.join("drive/openstack/latest"))?;
    fs::write(bench.folder.join("drive/openstack/latest/user_data"), USER_DATA)?;
    let cd = "-device virtio-scsi-pci -device scsi-cd,drive=seed";
    let cases = [
        ("xorrisofs -quiet -o seed -V cidata -J -r user-data", cd),
        ("xorrisofs -quiet -o seed -V config-2 -r drive", "-device virtio-blk-pci,drive=seed"),
        (
            "mkfs.vfat -C -n CIDATA seed 1024 && mcopy -i seed user-data ::",
            "-device virtio-blk-pci,drive=seed",
        ),
        ("mkfs.vfat -C -F 32 -n config-2 seed 65536 && mcopy -s -i seed drive/openstack ::", cd),
    ];
    for (count, (command, device)) in (1..).zip(cases) {
        program::run(
            Command::new("sh")
                .args(["-c", &format!("rm -f seed && {command}")])
                .current_dir(&bench.folder),
        )?;
        let options =
            format!("-drive file=seed,format=raw,if=none,id=seed,readonly=on {device} {RAW} {BLK}");
        bench.expect_start(bench.start(&options)?, count).context(command)?;
    }
    Ok(())
}

/// A node without settings says so on the screen.
pub fn screen(world: &mut World) -> Result<()> {
    require_uefi()?;
    let bench = Bench::new(world)?;
    bench.write_disk("disk.img", false)?;
    let reason = "there are no settings";
    let guest = bench.start(&format!("{RAW} {BLK} -vga std"))?;
    guest.expect(reason)?;
    guest
        .monitor()?
        .execute("pmemsave", json!({ "val": 0xb8000, "size": 4_000, "filename": "text" }))?;
    let text = String::from_iter(
        fs::read(bench.path("text"))?.iter().step_by(2).map(|it| char::from(*it)),
    );
    ensure!(text.contains(reason), "the screen shows: {text}");
    drop(guest);

    // With UEFI there are only pixels. Each message lights another number of them.
    let lit = |options: &str, reason: &str| {
        let guest = bench.start(&format!("{UEFI} {RAW} {BLK} -vga std {options}"))?;
        guest.expect(reason)?;
        wait::sleep(std::time::Duration::from_secs(1))?;
        guest.monitor()?.execute("screendump", json!({ "filename": "screen.ppm" }))?;
        anyhow::Ok(fs::read(bench.path("screen.ppm"))?.iter().filter(|it| **it > 127).count())
    };
    let one = lit("", reason)?;
    bench.write_disk("disk.img", true)?;
    let other = lit("-cpu qemu64", "no source of random numbers")?;
    ensure!(one.min(other) > 0 && one != other, "{one} and {other} dots");
    Ok(())
}

/// A machine with devices that there is no driver for names them.
pub fn foreign_devices(world: &mut World) -> Result<()> {
    require_grub()?;
    let bench = Bench::new(world)?;
    let refuses = |options: &str, status: i32, texts: [&str; 2]| {
        let options = format!("-netdev user,id=net,restrict=on -device {EXIT_DEVICE} {options}");
        let mut guest = Guest::start(&bench.folder, &options)?;
        let ended = wait::exit("it ends", BOOTS_WITHIN, &mut guest.qemu.0);
        let printed = guest.printed();
        let is_named = texts.iter().all(|text| printed.contains(text));
        ensure!(is_named && ended?.code() == Some(status), "not {status}, {texts:?}: {printed}");
        Ok(())
    };
    bench.write_disk("disk.img", true)?;
    let (nic, drive) = ("-device virtio-net-pci,netdev=net", "drive=disk,bootindex=1");
    for (devices, name) in [
        (format!("-device nvme,serial=1,{drive}"), "the NVMe controller"),
        (format!("-device pvscsi -device scsi-hd,{drive}"), "the PVSCSI controller"),
        (format!("-device ide-hd,{drive}"), "the SATA controller"),
        (format!("-M pc -device ide-hd,{drive}"), "the IDE controller"),
        (format!("{BLK},disable-modern=on"), "the legacy virtio-blk device"),
    ] {
        refuses(&format!("{RAW} {nic} {devices}"), 35, ["there is no bootable disk", name])?;
    }
    for (model, name) in [
        ("e1000", "the e1000 NIC"),
        ("vmxnet3", "the vmxnet3 NIC"),
        ("virtio-net-pci,disable-modern=on", "the legacy virtio-net device"),
    ] {
        let options = format!("{RAW} {BLK} -device {model},netdev=net,romfile=");
        refuses(&options, 35, ["there is no NIC", name])?;
    }
    let board = format!("-M microvm -kernel {}", std::path::absolute(IMAGE)?.display());
    let devices = "-device virtio-blk-device,drive=disk -append coterie.boot=a";
    refuses(&format!("{board} {RAW} {devices}"), 35, ["legacy virtio-blk", "force-legacy=off"])?;
    bench.write_disk("disk.img", false)?;
    refuses(&format!("{RAW} {BLK} {nic}"), 33, ["there are no settings", "the SATA controller"])
}

/// An image that nobody confirms is given up by the node itself, and by a power failure.
pub fn trial(world: &mut World) -> Result<()> {
    require_grub()?;
    let bench = Bench::new(world)?;
    let old = bench.write_disk("disk.img", true)?["image"].clone();
    let boot = |count| bench.expect_start(bench.start(&format!("{RAW} {SCSI}"))?, count);
    let mut guest = boot(1)?;
    let image = [fs::read(IMAGE)?, b"another".to_vec()].concat();
    let route = format!("/image?sha256={}", crypto::Digest::of(&image));
    let (status, text) =
        bench.request("PUT", &format!("/v1/machine{route}"), &image[..image.len() - 1])?;
    ensure!(
        status == 400 && bench.machine("GET", "", &[])?["spare_image"].is_null(),
        "{status} {text}"
    );
    let new = bench.as_documented("PUT", &route, &image)?["spare_image"].clone();
    let runs = |id: &Value| {
        wait::until("it runs the image", BOOTS_WITHIN, || {
            Ok(bench.machine("GET", "", &[])?["image"] == *id)
        })
    };
    let begin = |seconds: u32| {
        bench.as_documented("POST", &format!("/image/try?seconds={seconds}"), &[])?;
        let _ = bench.request("POST", "/v1/shell", b"reboot");
        runs(&new)
    };
    begin(8).and_then(|()| runs(&old)).with_context(|| guest.printed())?;
    begin(600)?;
    drop(guest);
    guest = boot(2)?;
    runs(&old).and_then(|()| begin(8))?;
    bench.as_documented("POST", "/image/confirm", &[])?;
    wait::sleep(std::time::Duration::from_secs(10))?;
    ensure!(guest.printed().matches("on trial").count() == 1, "{}", guest.printed());
    runs(&new)?;
    drop(guest);
    let _guest = boot(3)?;
    runs(&new)
}

/// The files of `export`, on QEMU with the devices that each platform gives a machine.
pub fn platforms(world: &mut World) -> Result<()> {
    require_grub()?;
    require(program::is_installed("virt-xml-validate"), "libvirt (scripts/setup --hosts)")?;
    let bench = Bench::new(world)?;
    let export = |tool: &str| {
        let (folder, state) = (bench.path(tool), bench.path(&format!("state-{tool}")));
        let words = [
            "export",
            tool,
            &folder,
            "--open",
            "--append",
            "coterie.founding=unanimous",
            "--node",
            "10.0.2.15",
            "--image",
            IMAGE,
            "--state",
            &state,
        ];
        bench.cluster.run(&words).map(|_| Path::new(&folder).join("node-1"))
    };
    let check = |folder: &Path, options: &str| {
        let guest = bench
            .expect_start(Guest::start(folder, &format!("{} {options}", bench.network()))?, 1)?;
        ensure!(bench.cluster.append(1, "entry")? == 1, "{}", guest.printed());
        Ok(())
    };

    let (folder, state) = (bench.path("warned"), bench.path("state-warned"));
    let words =
        ["export", "cloud", &folder, "--node", "10.0.2.15", "--image", IMAGE, "--state", &state];
    let unused = ["--disk-dir", "/srv", "--ledger-members", "fixed"];
    bench.cluster.warns(&[&words[..], &unused].concat(), &["--disk-dir has no", "fixed has no"])?;

    // What `qm` makes of the script's options: x86-64-v2-AES, and transitional devices behind bridges.
    let folder = export("proxmox")?;
    check(
        &folder,
        "-M pc -cpu qemu64,+aes,+pni,+popcnt,+sse4.1,+sse4.2,+ssse3 -vga std -device vmgenid \
         -device pci-bridge,id=pci.1,chassis_nr=1,addr=0x1e \
         -device pci-bridge,id=pci.3,chassis_nr=3,addr=0x5 \
         -device virtio-rng-pci,bus=pci.1,addr=0x1d,max-bytes=1024,period=1000 \
         -device piix3-usb-uhci -device usb-tablet -device virtio-scsi-pci,bus=pci.3,addr=0x1 \
         -drive file=disk.qcow2,if=none,id=disk -device scsi-hd,drive=disk,bootindex=100 \
         -device virtio-net-pci,netdev=net,addr=0x12,rx_queue_size=1024",
    )?;
    run_with_mocks(&folder, "create", "--scsi0 local-lvm:0,import-from=/")?;
    ensure!(run_with_mocks(&folder, "create", "").is_err(), "a node is created twice");

    // libvirt puts each device behind a port of its own.
    let folder = export("libvirt")?;
    program::run(Command::new("virt-xml-validate").arg(folder.join("domain.xml")))?;
    let ports = String::from_iter(
        (1..=3).map(|it| format!("-device pcie-root-port,id=p{it},chassis={it} ")),
    );
    let devices = "-drive file=disk.qcow2,if=none,id=disk -device virtio-net-pci,netdev=net,bus=p1 \
         -device virtio-blk-pci,drive=disk,bus=p2,bootindex=1 -device virtio-rng-pci,bus=p3";
    check(&folder, &(ports + devices))?;

    let folder = export("firecracker")?;
    run_with_mocks(&folder, "run", "--config-file firecracker.json")?;
    let file: Value = serde_json::from_slice(&fs::read(folder.join("firecracker.json"))?)?;
    let text = |path: &str| file.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let options = format!(
        "-M microvm,acpi=off,rtc=off -global virtio-mmio.force-legacy=off -kernel {} \
         -drive file={},format=raw,if=none,id=disk -device virtio-blk-device,drive=disk \
         -drive file={},format=raw,if=none,id=seed,readonly=on -device virtio-blk-device,drive=seed \
         -device virtio-net-device,netdev=net,mac={} -device virtio-rng-device",
        text("/boot-source/kernel_image_path"),
        text("/drives/0/path_on_host"),
        text("/drives/1/path_on_host"),
        text("/network-interfaces/0/guest_mac"),
    );
    check(&folder, &options)
}

/// Runs a script whose commands for the platform only print their arguments, which must include `expected`.
fn run_with_mocks(folder: &Path, script: &str, expected: &str) -> Result<()> {
    let mocks = std::path::absolute(folder.with_file_name("mocks"))?;
    if fs::create_dir(&mocks).is_ok() {
        let echo = program::find("echo").context("no echo")?;
        for name in ["qm", "pvesh", "ip", "firecracker"] {
            std::os::unix::fs::symlink(&echo, mocks.join(name))?;
        }
    }
    let path = format!("{}:{}", mocks.display(), std::env::var("PATH")?);
    let printed = program::run(Command::new(folder.join(script)).env("PATH", path))?;
    ensure!(printed.contains(expected) && !printed.contains('@'), "{printed}");
    Ok(())
}
