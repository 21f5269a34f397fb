//! The scripts answer quickly: their help without a build, also in a fresh clone, and usage errors once the
//! tools are built.

mod checkout;

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use checkout::{Checkout, write_script};

const PROGRAM: &str = env!("CARGO_BIN_EXE_coterie");

/// Provides a compiler of this version that has the source of its library, and returns the `PATH` for it.
fn replace_rustc(checkout: &Checkout, version: &str) -> String {
    let library = checkout.0.join("lib/rustlib/src/rust/library/core");
    fs::create_dir_all(&library).unwrap();
    fs::write(library.join("Cargo.toml"), "").unwrap();
    let script =
        format!("[ $1 = --version ] && echo rustc {version} || echo '{}'", checkout.0.display());
    format!("{}:{}", checkout.replace("rustc", &script).display(), std::env::var("PATH").unwrap())
}

#[test]
fn the_image_names_the_rust_that_it_needs() {
    let checkout = Checkout::new("rust");
    write_script(&checkout.0.join("scripts/setup"), "");
    checkout.replace("cargo", "exit 1");
    for (version, message) in [
        ("1.9.0", "needs Rust 1.95 or later"),
        ("1.94.1", "needs Rust 1.95 or later"),
        ("1.100.0", "only tested with Rust 1.95 to"),
    ] {
        let mut command = checkout.command("image", &["--adapter"]);
        let output = command.env("PATH", replace_rustc(&checkout, version)).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(message), "{error}");
        assert!(error.contains(version) && error.contains("rustup toolchain install"), "{error}");
    }
}

/// APT is replaced by a script for which QEMU conflicts with an installed package, except from the backports.
#[test]
fn the_setup_removes_no_package() {
    const APT_GET: &str = r#"case "$*" in
        *indextargets*) echo a-mirror ;;
        *update*) ;;
        *--target-release*--simulate*) ;;
        *--simulate*qemu-system-x86*) echo 'Remv qemu-utils'; case "$*" in *--no-remove*) exit 100 ;; esac ;;
        *--simulate*) ;;
        *) echo "$*" >>"$CALLS" ;;
    esac"#;
    let checkout = Checkout::new("setup");
    checkout.replace("apt-get", APT_GET);
    checkout.replace("apt-cache", r#"case "$*" in *qemu*) echo 'Source: qemu' ;; esac"#);
    checkout.replace("id", "echo 0");
    let programs = checkout.replace("rustup", "exit 1");
    for program in ["awk", "bash", "cat", "head", "readlink", "sed", "sort"] {
        symlink(Path::new("/usr/bin").join(program), programs.join(program)).unwrap();
    }
    let calls = checkout.0.join("calls");
    let install = |version: &str| {
        checkout.replace("dpkg-query", &format!("echo '{version}'"));
        let mut command = checkout.command("setup", &[]);
        command.env("PATH", &programs).env("CALLS", &calls).output().unwrap()
    };

    let refused = install("1:9.0-own");
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && error.contains("conflict with qemu-utils"), "{error}");
    assert!(!calls.exists(), "something was installed");

    let fitted = install("1:10.0~bpo12+1");
    assert!(fitted.status.success(), "{fitted:?}");
    let calls = fs::read_to_string(calls).unwrap();
    assert!(calls.lines().all(|call| call.contains("--no-remove")), "{calls}");
    let of_qemu: Vec<_> = calls.lines().filter(|call| call.contains("qemu")).collect();
    assert!(matches!(of_qemu[..], [call] if call.contains("-backports")), "{calls}");
}

#[test]
fn the_tests_tell_a_user_without_root_and_rust_what_to_install() {
    let checkout = Checkout::new("no-root");
    let programs = checkout.replace("id", "echo 1000");
    checkout.replace("apt-get", "exit 1");
    checkout.replace("dpkg-query", "exit 1");
    let basics =
        "awk bash cat flock grep head mkdir readlink rm sed sha256sum sort tail tee touch tr";
    for program in basics.split(' ') {
        symlink(Path::new("/usr/bin").join(program), programs.join(program)).unwrap();
    }
    let output = checkout.command("test", &[]).env("PATH", programs).output().unwrap();
    let told = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success() && told.contains("sudo apt-get install"), "{told}");
    assert_eq!(told.matches("rust-web-clippy").count(), 1, "{told}");
    assert_eq!(told.matches("FAILED").count(), 1, "{told}");
}

/// Git is replaced by a script that provides a release, whose "image" is the configuration of APT.
#[test]
fn the_setup_of_a_release_removes_no_package() {
    let checkout = Checkout::new("release");
    write_script(&checkout.0.join("scripts/setup"), "");
    let release = checkout.0.join("release");
    fs::create_dir_all(release.join("scripts")).unwrap();
    let build = r#"cd "${0%/scripts/*}" && mkdir target && cp "$APT_CONFIG" target/coterie-node"#;
    write_script(&release.join("scripts/image"), build);
    let archive = format!("[ $1 != archive ] || tar -c -C '{}' scripts", release.display());
    let path = [checkout.replace("git", &archive), "/usr/bin".into()];

    let mut command = Command::new(checkout.0.join("scripts/peers/release"));
    command.arg("abc").env("PATH", std::env::join_paths(path).unwrap()).env_remove("APT_CONFIG");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let told = fs::read_to_string(checkout.0.join("target/peers/coterie-abc")).unwrap();
    assert_eq!(told, "APT::Get::Remove \"false\";\n");
}

/// With `CDPATH`, `cd images` may change to the images of another checkout.
#[test]
fn the_image_is_built_in_the_right_checkout() {
    let checkout = Checkout::new("two words");
    write_script(&checkout.0.join("scripts/setup"), "");
    // The kernel is already staged.
    fs::create_dir_all(checkout.0.join("target/staged")).unwrap();
    fs::copy(checkout.0.join("scripts/image"), checkout.0.join("target/staged/stamp")).unwrap();

    replace_rustc(&checkout, "1.95.0");
    checkout.replace("strip", "cp \"$3\" \"$2\"");
    let built = "target/x86_64-coterie/release";
    let build = format!("mkdir -p {built} && touch {built}/coterie-node {built}/coterie-pktgen");
    let programs = checkout.replace("cargo", &build);
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());

    let other = checkout.0.join("another checkout");
    fs::create_dir_all(other.join("images")).unwrap();
    let output = checkout.command("image", &[]).env("PATH", path).env("CDPATH", &other).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(checkout.0.join("target/coterie-node").exists());
    assert_eq!(fs::read_dir(other.join("images")).unwrap().count(), 0);
}

#[test]
fn help_needs_no_build() {
    let checkout = Checkout::new("help");
    for (script, arguments) in [
        ("cluster", &["--help"] as &[&str]),
        ("cluster", &["up", "--nodes", "5", "-h"]),
        ("cluster", &[]),
        ("audit", &["--help"]),
        ("bench", &["--help"]),
        ("bench", &["--list"]),
        ("fuzz", &["--help"]),
        ("image", &["--help"]),
        ("package", &["--help"]),
        ("setup", &["--help"]),
        ("test", &["--help"]),
    ] {
        let output = checkout.run(script, arguments);
        assert!(output.status.success() && output.stderr.is_empty(), "{script}: {output:?}");
        assert!(output.stdout.len() > 200, "{script}: {output:?}");
    }
    assert!(!checkout.0.join("target").exists(), "something was built");
}

#[test]
fn usage_errors_need_no_build() {
    let checkout = Checkout::new("usage").with_tool(PROGRAM);
    for (script, arguments, message) in [
        ("cluster", &["dance"] as &[&str], "unknown command 'dance'"),
        ("cluster", &["sh", "1"], "link-to-cluster sh <NODE> <COMMAND>"),
        ("cluster", &["up", "--nodes", "many"], "many"),
        ("cluster", &["up", "--nodes=-1"], "1 to 64 nodes"),
        ("cluster", &["up", "--port-base", "70000"], "1024 to 59999"),
        ("audit", &[], "\n  <DISK-IMAGE>"),
    ] {
        let output = checkout.run(script, arguments);
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{script}: {error}");
        assert!(error.contains(message), "{script}: {error}");
        let link = checkout.0.join(format!("link-to-{script}"));
        assert!(error.contains(&format!("Try '{} --help'", link.display())), "{error}");
    }
}

/// A suggested command can be typed as it is printed: it names the script as it was called, and the cluster.
#[test]
fn suggested_commands_are_complete() {
    let checkout = Checkout::new("two words suggested").with_tool(PROGRAM);
    let script = checkout.0.join("link-to-cluster").display().to_string().replace(' ', "\\ ");
    for (option, variable, suggested) in [
        (None, None, format!("'{script} up'")),
        (Some("other"), None, format!("'{script} --name other up'")),
        (None, Some("other"), format!("'{script} --name other up'")),
        (Some("default"), Some("other"), format!("'{script} --name default up'")),
    ] {
        let mut command = checkout.command("cluster", &["status"]);
        command.args(option.map(|name| format!("--name={name}")));
        command.env_remove("COTERIE_CLUSTER").envs(variable.map(|name| ("COTERIE_CLUSTER", name)));
        let error = String::from_utf8(command.output().unwrap().stderr).unwrap();
        assert!(error.contains(&suggested), "{error}");
    }
}

/// Deletes a running cluster's folder, as `cargo clean` did. A shell takes the place of QEMU.
#[test]
fn machines_of_a_deleted_cluster_can_be_stopped() {
    let checkout = Checkout::new("deleted").with_tool(PROGRAM);
    let name = format!("deleted-{}", std::process::id());
    let folder = checkout.0.join("state/coterie").join(&name);
    fs::create_dir_all(&folder).unwrap();
    let program = checkout.0.join("qemu-system-test");
    symlink(fs::canonicalize("/bin/sh").unwrap(), &program).unwrap();
    let mut machine = Command::new(&program)
        .args(["-c", "read line", "-name", "coterie-node-1"])
        .current_dir(&folder)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    fs::remove_dir_all(&folder).unwrap();

    let said = |arguments: &[&str]| {
        let output = checkout.command("cluster", arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let listed = said(&["list"]);
    let line = format!("{name}: 1 node running in the deleted folder {}", folder.display());
    assert!(listed.contains(&line), "{listed}");
    assert!(said(&["down", "--name", "another"]).contains("does not exist"));
    assert!(machine.try_wait().unwrap().is_none(), "it belongs to another cluster");
    assert!(said(&["down", "--name", &name]).contains("stopped 1 node"));
    assert!(!machine.wait().unwrap().success());
}

/// The program prints the same help as the scripts, except for its own name.
#[test]
fn the_program_and_the_scripts_have_the_same_help() {
    let checkout = Checkout::new("same");
    for (script, name, words) in [
        ("cluster", "coterie", &["--help"] as &[&str]),
        ("cluster", "coterie", &["--name", "up", "--wipe", "down", "-h"]),
        ("cluster", "coterie", &["help", "run"]),
        ("audit", "coterie audit", &["--help"]),
    ] {
        let mut direct = Command::new(PROGRAM);
        direct.arg0("coterie").args(name.split(' ').skip(1)).args(words);
        let direct = String::from_utf8(direct.output().unwrap().stdout).unwrap();
        assert!(direct.contains(&format!("Usage: {name} ")), "{direct}");
        let link = checkout.0.join(format!("link-to-{script}"));
        let printed = String::from_utf8(checkout.run(script, words).stdout).unwrap();
        assert_eq!(printed.replace(link.to_str().unwrap(), name), direct, "{words:?}");
    }
}

#[test]
fn tests_run_again_after_a_failure_or_a_change() {
    let checkout = Checkout::new("quick");
    let program = checkout.0.join("program");
    let build = || write_script(&program, "echo >>../runs; wc -l <../runs; [ ! -f ../fails ]");
    // Whether the program has passed, and how often it has run.
    let test = || {
        let mut command = checkout.command("test-if-changed", &[program.to_str().unwrap()]);
        command.env("TEST_RESULTS", checkout.0.join("results"));
        let output = command.current_dir(checkout.0.join("apps")).output().unwrap();
        // The times of files are coarse.
        std::thread::sleep(std::time::Duration::from_millis(20));
        let text = String::from_utf8(output.stdout).unwrap();
        (output.status.success(), text.lines().last().unwrap().parse::<u32>().unwrap())
    };
    build();
    assert_eq!([test(), test()], [(true, 1), (true, 1)]);
    fs::write(checkout.0.join("apps/transcript"), "").unwrap();
    assert_eq!([test(), test()], [(true, 2), (true, 2)]);
    build();
    fs::write(checkout.0.join("fails"), "").unwrap();
    assert_eq!([test(), test()], [(false, 3), (false, 4)]);
}
